//! The options that name a Walrus network and its Sui full nodes, and reading that chain.
//!
//! The network comes from the command line or from the node's configuration; if both name one, they
//! must agree. The *endpoints*, the URLs of full nodes, come from `--sui-rpc`, or else from the
//! configuration. Without any, `snapshot-transport` uses the network's public full node.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use std::{env, slice};

use clap::{Args, ValueHint};
use snapshot_format::ObjectId;
use snapshot_transport::{Chain, ChainError, ChainFault, ChainState, Location};
use snapshot_trust::Network;
use snapshot_trust::chain::SnapshotState;

use super::peers_file::PeersFile;
use crate::advice::command_line::HEADER_VARIABLE;
use crate::advice::hint::{Advice, quoted_path};
use crate::args::short_help::ShortHelp as _;
use crate::error::{CliError, FailureKind, Result};
use crate::input::node::config::NodeConfig;
use crate::output::{Output, quoted};

/// The node's configuration in the official installation.
const DEFAULT_CONFIG: &str = "/opt/walrus/config/walrus-node.yaml";

const HEADING: &str = "Chain options";

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct ChainArgs {
    /// The node's walrus-node.yaml, which names the storage path, the network and its full nodes
    /// [default without other chain options: /opt/walrus/config/walrus-node.yaml]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    #[arg(short_help = "The node's walrus-node.yaml")]
    config: Option<PathBuf>,
    /// Walrus network: mainnet or testnet
    #[arg(long, value_name = "NETWORK", help_heading = HEADING)]
    #[arg(short_help = "Walrus network")]
    network: Option<Network>,
    /// System object of the Walrus network, for example a private one
    #[arg(long, value_name = "ID", conflicts_with = "network", help_heading = HEADING)]
    system_object: Option<ObjectId>,
    /// gRPC endpoint of a Sui full node that you trust; repeat for fallbacks. The first endpoint
    /// gets the header in BLOB_SNAPSHOT_SUI_HEADER, such as 'x-api-key: TOKEN' [default: from the
    /// configuration, or the public full node]
    #[arg(long, value_name = "URL", value_hint = ValueHint::Url, help_heading = HEADING)]
    #[arg(short_help = "gRPC endpoint of a Sui full node that you trust")]
    sui_rpc: Vec<String>,
    /// The contents of `config`, which may be a pipe or change during a run. Clones share them.
    #[arg(skip)]
    parsed: Arc<OnceLock<NodeConfig>>,
    /// The public full node that a lone `--network` stands for. It is asked after the full nodes of
    /// the default configuration.
    #[arg(skip)]
    public_fallback: Option<String>,
}

impl ChainArgs {
    /// The options `--config PATH`.
    pub(crate) fn of_config(path: &Path) -> Self {
        Self {
            config: Some(path.to_owned()),
            ..Self::default()
        }
    }

    pub(crate) const fn is_given(&self) -> bool {
        self.config.is_some()
            || self.network.is_some()
            || self.system_object.is_some()
            || !self.sui_rpc.is_empty()
    }

    /// These options, with the configuration of the official installation if they name none.
    pub(in crate::input) fn or_default_node(&self) -> Self {
        let mut args = self.clone();
        if self.config.is_some() {
            return args;
        }

        args.config = Some(DEFAULT_CONFIG.into());
        if self.sui_rpc.is_empty()
            && let Some(network) = self.named_network()
            && let Ok(public) = Chain::new(network, &[])
        {
            args.public_fallback = public.hosts().next();
        }
        args
    }

    /// As [`Self::or_default_node`], for a command that needs only a network.
    pub(in crate::input) fn or_default_network(&self) -> Self {
        match self.named_network() {
            Some(_) => self.clone(),
            None => self.or_default_node(),
        }
    }

    /// The `--config` among [`Self::as_options`]. It is left out if it would keep another command
    /// from asking the public full node.
    pub(crate) fn config_option(&self) -> Option<&Path> {
        if self.public_fallback.is_some() {
            return None;
        }
        self.config_path()
    }

    pub(crate) fn config_path(&self) -> Option<&Path> {
        self.config.as_deref()
    }

    /// The node's configuration, which is read once. Fails if the options name another network.
    pub(crate) fn config(&self) -> Result<Option<&NodeConfig>> {
        let Some(path) = self.config_path() else {
            return Ok(None);
        };
        let config = match self.parsed.get() {
            Some(config) => config,
            None => {
                let config = NodeConfig::read(path)?;
                self.parsed.get_or_init(|| config)
            }
        };

        if let Some(named) = self.named_network()
            && let Some(configured) = config.network
            && named != configured
        {
            return Err(CliError::usage(format!(
                "the command line names the network {named}, but {} is for {configured}: \
                 remove --network or --system-object, or pass that network's configuration",
                path.display()
            )));
        }
        Ok(Some(config))
    }

    /// The advice to use peers, for a chain that cannot be the proof.
    fn advice_on_peers(&self) -> Advice {
        let how = PeersFile::next_to(self.config_path()).how_to_name_peers();
        let text = format!(
            "to trust peers in place of the chain, {how}, and omit any --certified; if no operator \
             publishes, see docs/recovery.md, \"Without peers\""
        );
        Advice::with("peer", text)
    }

    fn named_network(&self) -> Option<Network> {
        self.network.or(self.system_object.map(Network::new))
    }

    /// The chain that the options or the configuration name, if any. Nothing is contacted.
    pub(crate) fn chain(&self) -> Result<Option<Chain>> {
        let Some((network, endpoints)) = self.network_and_endpoints()? else {
            return Ok(None);
        };
        endpoints
            .chain(network, &endpoints.usable(network))
            .map(Some)
    }

    /// Reads the chain from the first full node that answers, and shows the progress. All commands
    /// read it here. Full nodes whose answers can be forged are asked last, or not at all.
    pub(crate) fn read(
        &self,
        endpoint: Endpoint,
        deadline: Option<Instant>,
        out: &mut Output,
    ) -> Result<ChainAnswer> {
        let mut faults = BTreeSet::new();
        let mut failure = None;
        for chain in self.chains_in_order(endpoint, out)? {
            let is_trusted = chain.hosts().all(|host| is_authenticated(&host));
            if !is_trusted {
                let consequence = "cannot be a proof for a recovery";
                out.warn_all(chain.hosts().map(|host| forgeable(&host, consequence)));
            }

            let chain = chain.until(deadline);
            let mut on_fault = |fault| {
                faults.insert(fault);
            };
            let read = out
                .meter()
                .stages(|progress| chain.read_reporting(progress, &mut on_fault));
            match read {
                Ok(state) => return Ok(ChainAnswer { state, is_trusted }),
                Err(error) => failure = Some(after_failure(failure, error)),
            }
            if !matches!(failure, Some(ChainError::Unanswered { .. })) {
                break;
            }
        }

        // Each kind of fault gets its advice once, however many full nodes had it.
        let advice = faults
            .into_iter()
            .map(advice_on_fault)
            .fold(Advice::default(), Advice::and);
        let error = failure.expect("there is at least one chain to ask");
        Err(CliError::new(FailureKind::Chain, error).advise(advice))
    }

    /// The chain with the trusted full nodes, and then the chain with the others if they may be
    /// asked. One of the two may be missing.
    fn chains_in_order(&self, endpoint: Endpoint, out: &mut Output) -> Result<Vec<Chain>> {
        let (network, endpoints) = self.network_and_endpoints()?.ok_or_else(no_network)?;
        let urls = endpoints.usable(network);
        let all = endpoints.chain(network, &urls)?;

        let mut trusted = Vec::new();
        let mut untrusted = Vec::new();
        let mut untrusted_hosts = Vec::new();
        for (url, host) in urls.into_iter().zip(all.hosts()) {
            if is_authenticated(&host) {
                trusted.push(url);
            } else {
                untrusted.push(url);
                untrusted_hosts.push(host);
            }
        }
        let Some(first_untrusted) = untrusted_hosts.first() else {
            return Ok(vec![all]);
        };

        if endpoint == Endpoint::Trusted {
            if trusted.is_empty() {
                let message = forgeable(first_untrusted, "cannot be a proof");
                return Err(CliError::usage(message).advise(
                    "pass an https:// full node with --sui-rpc, or reach this one through a tunnel \
                     on localhost",
                ));
            }
            out.warn_all(
                untrusted_hosts
                    .iter()
                    .map(|host| forgeable(host, "is not used")),
            );
            untrusted.clear();
        }
        [trusted, untrusted]
            .iter()
            .filter(|urls| !urls.is_empty())
            .map(|urls| endpoints.chain(network, urls))
            .collect()
    }

    /// `None` if nothing names a network.
    fn network_and_endpoints(&self) -> Result<Option<(Network, Endpoints<'_>)>> {
        let config = self.config()?;
        let configured_network = config.and_then(|config| config.network);
        let Some(network) = self.named_network().or(configured_network) else {
            if !self.sui_rpc.is_empty() {
                return Err(no_network());
            }
            return Ok(None);
        };
        Ok(Some((network, self.endpoints(config))))
    }

    fn endpoints<'a>(&'a self, config: Option<&'a NodeConfig>) -> Endpoints<'a> {
        match config {
            Some(config) if self.sui_rpc.is_empty() => Endpoints {
                urls: &config.endpoints,
                config_path: self.config_path(),
                fallback: self.public_fallback.as_ref(),
            },
            _ => Endpoints {
                urls: &self.sui_rpc,
                config_path: None,
                fallback: None,
            },
        }
    }

    /// The options that name the same chain in another command. A URL that may contain a token is
    /// left to fill in.
    pub(crate) fn as_options(&self) -> String {
        let mut options = String::new();
        if let Some(path) = self.config_option() {
            options += &format!(" --config {}", quoted_path(path));
        }
        if let Some(network) = self.named_network() {
            options += &format!(" --network {network}");
        }
        for url in &self.sui_rpc {
            let shown = if is_only_host(url) { url } else { "URL" };
            options += &format!(" --sui-rpc {}", quoted(shown));
        }
        options
    }

    /// Reads the chain as a proof. A chain that has certified no snapshot is an error.
    pub(crate) fn certified(
        &self,
        deadline: Option<Instant>,
        out: &mut Output,
    ) -> Result<(ChainState, SnapshotState)> {
        let Some(chain) = self.chain()? else {
            return Err(no_network().advise(self.advice_on_peers()));
        };
        let mut state = self.read(Endpoint::Trusted, deadline, out)?.state;

        let cause = match state.snapshots.take() {
            Some(snapshots) if !snapshots.certified.is_empty() => return Ok((state, snapshots)),
            Some(_) => "its nodes have not certified any snapshot yet",
            None => "its contract does not certify snapshots",
        };
        Err(nothing_certified(
            chain.network,
            cause,
            self.advice_on_peers(),
        ))
    }
}

/// Which full nodes may be asked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Endpoint {
    /// Only full nodes whose answers cannot be forged on the way.
    Trusted,
    /// The others too, if no trusted one answers.
    Any,
}

pub(crate) struct ChainAnswer {
    pub(crate) state: ChainState,
    /// Whether the answer cannot have been forged on the way, so that it can be a proof.
    pub(crate) is_trusted: bool,
}

/// Adds the causes of the `earlier` failure to `error`.
fn after_failure(earlier: Option<ChainError>, mut error: ChainError) -> ChainError {
    if let Some(ChainError::Unanswered {
        causes: earlier, ..
    }) = earlier
        && let ChainError::Unanswered { causes, .. } = &mut error
    {
        causes.insert_str(0, &earlier);
    }
    error
}

/// The URLs of full nodes, in the order in which they are tried.
struct Endpoints<'a> {
    urls: &'a [String],
    /// The configuration that lists them. `None` if they are from `--sui-rpc`.
    config_path: Option<&'a Path>,
    fallback: Option<&'a String>,
}

impl Endpoints<'_> {
    /// The chain with these `urls`, which are some of the endpoints.
    fn chain(&self, network: Network, urls: &[String]) -> Result<Chain> {
        let mut chain = Chain::new(network, urls).map_err(|error| self.invalid(error))?;
        // The headers are for the first endpoint's provider, and must not go to a fallback.
        if urls.first() == self.urls.first() {
            add_provider_headers(&mut chain)?;
        }
        Ok(chain)
    }

    /// The URLs to give to [`Chain::new`].
    fn usable(&self, network: Network) -> Vec<String> {
        // A node runs with an invalid endpoint next to a valid one, so a configured URL is skipped.
        // A URL from the command line is kept, so that it causes an error.
        let is_kept = |url: &&String| {
            self.config_path.is_none() || Chain::new(network, slice::from_ref(url)).is_ok()
        };
        let mut usable: Vec<String> = self.urls.iter().filter(is_kept).cloned().collect();
        usable.extend(self.fallback.cloned());

        // An empty list would select the public full node, and hide that every URL is invalid.
        if usable.is_empty() {
            return self.urls.to_vec();
        }
        usable
    }

    /// The error of an invalid list, with the place where the operator can correct it.
    fn invalid(&self, error: ChainError) -> CliError {
        match self.config_path {
            Some(path) => CliError::new(FailureKind::Config, error).context(path.display()),
            None => CliError::usage(error).context("--sui-rpc"),
        }
    }
}

/// Adds the headers in [`HEADER_VARIABLE`], which `chain` sends to its first endpoint.
fn add_provider_headers(chain: &mut Chain) -> Result<()> {
    let headers = env::var(HEADER_VARIABLE).unwrap_or_default();
    for line in headers.lines().filter(|line| !line.trim().is_empty()) {
        chain
            .add_header(line)
            .map_err(|error| CliError::usage(error).context(HEADER_VARIABLE))?;
    }
    Ok(())
}

fn nothing_certified(network: Network, cause: &str, use_peers: Advice) -> CliError {
    let message = format!("there is no certified snapshot on {network}: {cause}");
    let advice = use_peers.and(
        "pass a blob ID from operators you trust with --expect-blob-id; for a certificate, pass \
         --committee",
    );
    CliError::new(FailureKind::Chain, message).advise(advice)
}

/// Whether `url` has no user, path or query, any of which may be a token.
fn is_only_host(url: &str) -> bool {
    let Some((_, address)) = url.split_once("://") else {
        return false;
    };
    !address.trim_end_matches('/').contains(['/', '?', '@', '#'])
}

fn no_network() -> CliError {
    CliError::usage(
        "the network is unknown: pass --network, --system-object, or a --config that has \
         sui.system_object",
    )
}

fn is_authenticated(host: &str) -> bool {
    host.parse::<Location>()
        .is_ok_and(|location| location.is_authenticated())
}

fn forgeable(host: &str, consequence: &str) -> String {
    format!(
        "the full node {host} {consequence}: without https://, its answers can be forged on the way"
    )
}

fn advice_on_fault(fault: ChainFault) -> Advice {
    let key = format!(
        "put the provider's API key in the URL, or for the first full node in {HEADER_VARIABLE}, \
         as in `x-api-key: KEY`"
    );
    let other = "or name another full node with --sui-rpc";
    let or_other = |step| Advice::with("sui-rpc", format!("{step}, {other}"));
    match fault {
        ChainFault::Denied => key.into(),
        ChainFault::NoService => {
            let grpc = "pass the gRPC endpoint of a Sui full node with --sui-rpc";
            Advice::with("sui-rpc", format!("{grpc}, or {key}"))
        }
        ChainFault::Clock => "check the clock of this machine with `timedatectl`".into(),
        ChainFault::Unavailable => or_other("retry later"),
        _ => or_other("correct the cause"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A test of the binary would contact the public full node.
    #[test]
    fn network_option_keeps_public_full_node_unless_config_is_given() {
        let file = tempfile::NamedTempFile::new().expect("created");
        std::fs::write(&file, "sui:\n  rpc: http://127.0.0.1:1\n").expect("written");
        let config = NodeConfig::read(file.path()).expect("valid");
        let mut args = ChainArgs {
            network: "testnet".parse().ok(),
            parsed: Arc::new(config.into()),
            ..ChainArgs::default()
        };
        let hosts = |args: &ChainArgs| -> Vec<String> {
            let chain = args.or_default_node().chain().expect("valid");
            chain.expect("a network").hosts().collect()
        };

        assert_eq!(
            hosts(&args),
            ["http://127.0.0.1:1", "https://fullnode.testnet.sui.io"]
        );
        assert_eq!(args.or_default_node().as_options(), " --network testnet");
        args.config = Some(DEFAULT_CONFIG.into());
        assert_eq!(hosts(&args), ["http://127.0.0.1:1"]);
    }
}
