//! The options that name a network's chain, and what the chain proves.

use std::env;
use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use snapshot_format::ObjectId;
use snapshot_transport::{Chain, ChainError, ChainState};
use snapshot_trust::Network;
use snapshot_trust::chain::SnapshotState;

use super::node_config::NodeConfig;
use crate::error::{CliError, Result};
use crate::output::{Output, quoted};

/// The node's configuration in the official installation.
const DEFAULT_CONFIG: &str = "/opt/walrus/config/walrus-node.yaml";

/// The variable with a provider's headers, one per line. An option would show the token in the process list.
pub(crate) const HEADER_VARIABLE: &str = "BLOB_SNAPSHOT_SUI_HEADER";

const HEADING: &str = "Chain options";

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct ChainArgs {
    /// The node's walrus-node.yaml, which names the storage path, the network and its full nodes [default without other
    /// chain options: /opt/walrus/config/walrus-node.yaml]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    config: Option<PathBuf>,
    /// Walrus network: mainnet or testnet
    #[arg(long, value_name = "NETWORK", help_heading = HEADING)]
    network: Option<Network>,
    /// System object of the Walrus network, for example a private one
    #[arg(long, value_name = "ID", conflicts_with = "network", help_heading = HEADING)]
    system_object: Option<ObjectId>,
    /// gRPC endpoint of a Sui full node that you trust; repeat for fallbacks. The first endpoint gets the header in
    /// BLOB_SNAPSHOT_SUI_HEADER, such as 'x-api-key: TOKEN' [default: from the configuration, or the public full node]
    #[arg(long, value_name = "URL", value_hint = ValueHint::Url, help_heading = HEADING)]
    sui_rpc: Vec<String>,
}

impl ChainArgs {
    pub(crate) const fn is_given(&self) -> bool {
        self.config.is_some()
            || self.network.is_some()
            || self.system_object.is_some()
            || !self.sui_rpc.is_empty()
    }

    /// These options, with the configuration of the official installation if they name no network.
    pub(crate) fn or_default_config(&self) -> Self {
        let mut args = self.clone();
        if self.network.is_none() && self.system_object.is_none() {
            args.config.get_or_insert_with(|| DEFAULT_CONFIG.into());
        }
        args
    }

    pub(crate) fn config_path(&self) -> Option<&Path> {
        self.config.as_deref()
    }

    pub(crate) fn config(&self) -> Result<Option<NodeConfig>> {
        self.config_path().map(NodeConfig::read).transpose()
    }

    /// The chain that the options or the configuration name, if any. Nothing is contacted.
    pub(crate) fn chain(&self) -> Result<Option<Chain>> {
        let (configured, endpoints) = self.config()?.map_or((None, Vec::new()), |config| {
            (config.network, config.endpoints)
        });
        let Some(network) = self
            .network
            .or(self.system_object.map(Network::new))
            .or(configured)
        else {
            return if self.sui_rpc.is_empty() {
                Ok(None)
            } else {
                Err(no_network())
            };
        };
        let mut chain = match self.config_path() {
            Some(path) if self.sui_rpc.is_empty() => Chain::new(network, &endpoints)
                .map_err(|error| CliError::new("config", error).context(path.display())),
            _ => Chain::new(network, &self.sui_rpc)
                .map_err(|error| CliError::usage(error).context("--sui-rpc")),
        }?;
        for line in env::var(HEADER_VARIABLE)
            .unwrap_or_default()
            .lines()
            .filter(|line| !line.trim().is_empty())
        {
            chain
                .add_header(line)
                .map_err(|error| CliError::usage(error).context(HEADER_VARIABLE))?;
        }
        Ok(Some(chain))
    }

    /// The options that name the same chain in another command. A URL that may contain a token is left to fill in.
    pub(crate) fn as_options(&self) -> String {
        let config = self
            .config_path()
            .map(|path| format!(" --config {}", quoted(&path.to_string_lossy())));
        let network = self
            .network
            .or(self.system_object.map(Network::new))
            .map(|network| format!(" --network {network}"));
        let endpoints = self.sui_rpc.iter().map(|url| {
            let is_host = url.split_once("://").is_some_and(|(_, rest)| {
                !rest.trim_end_matches('/').contains(['/', '?', '@', '#'])
            });
            format!(" --sui-rpc {}", quoted(if is_host { url } else { "URL" }))
        });
        config.into_iter().chain(network).chain(endpoints).collect()
    }

    /// Reads the chain as a proof. A chain that has certified no snapshot is an error.
    pub(crate) fn certified(&self, out: &mut Output) -> Result<(Chain, ChainState, SnapshotState)> {
        let chain = self.or_default_config().chain()?.ok_or_else(no_network)?;
        let mut state = read_chain(&chain, out)?;
        let cause = match state.snapshots.take() {
            Some(snapshots) if !snapshots.certified.is_empty() => {
                return Ok((chain, state, snapshots));
            }
            Some(_) => "its nodes have not certified any snapshot yet",
            None => "its contract does not certify snapshots",
        };
        Err(CliError::new("chain", format!("there is no certified snapshot on {}: {cause}", chain.network)).advise(
            "get the blob ID from operators you trust, and pass it with --expect-blob-id, without --certified: see \
             \"Without the chain\" in docs/recovery.md; for a certificate, pass --committee",
        ))
    }
}

fn no_network() -> CliError {
    CliError::usage(
        "the network is unknown: pass --network, --system-object, or a --config that has sui.system_object",
    )
}

pub(crate) fn read_chain(chain: &Chain, out: &mut Output) -> Result<ChainState> {
    out.meter()
        .stages(|progress| chain.read(progress))
        .map_err(|error| {
            let advice = match error {
                ChainError::Unanswered { .. } => {
                    "retry later, or name another full node with --sui-rpc"
                }
                _ => "",
            };
            CliError::new("chain", error).advise(advice)
        })
}
