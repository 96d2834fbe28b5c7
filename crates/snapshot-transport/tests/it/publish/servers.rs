//! Starts real servers, each on a free port of this machine, and stops them when the test ends.
//!
//! If a server is missing or too old, its function returns `None` and the test is skipped. In CI
//! the test fails instead, because `.ci/run` installs all servers.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// How long a server may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// A server that runs until this is dropped.
pub(crate) struct Server {
    process: Child,
    /// The signal that stops the server.
    stop_signal: Signal,
    /// Host and port, such as `127.0.0.1:8080`.
    pub(crate) address: String,
    /// The directory with the server's configuration.
    _scratch: Option<TempDir>,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.process), self.stop_signal);
        let _ = self.process.wait();
    }
}

/// Runs `rclone serve` for a directory, with the protocol `http`, `webdav` or `s3`. For `s3`, each
/// subdirectory is a bucket. Without a `key`, the server requires no credentials.
pub(crate) fn rclone(protocol: &str, key: Option<&str>, dir: &Path) -> Option<Server> {
    if !test_support::has_rclone_or_skip() {
        return None;
    }

    let mut command = Command::new("rclone");
    command.args(["serve", protocol, "--addr", "127.0.0.1:0", "--config", ""]);
    if let Some(key) = key {
        command.args(["--auth-key", key]);
    }
    start(command.arg(dir), &|line| {
        let (_, rest) = line.split_once("http://")?;
        Some(rest.split(['/', ']']).next()?.to_owned())
    })
}

/// An S3 server that keeps everything in memory, and supports conditional writes.
pub(crate) fn moto() -> Option<Server> {
    let mut command = Command::new("moto_server");
    start(command.args(["-H", "127.0.0.1", "-p", "0"]), &|line| {
        let (_, rest) = line.split_once("http://")?;
        Some(rest.split_whitespace().next()?.to_owned())
    })
}

/// Runs nginx for a directory. To imitate other servers, it also serves the directory under these
/// paths:
///
/// - `compressing` compresses every response, even if the client did not ask for compression.
/// - `packed` sends `FILE.gz`, if it exists, instead of `FILE`.
/// - `signed` requires the query `sig=s3cret`.
/// - `site` sends a web page with status 200 for a missing file.
pub(crate) fn nginx(dir: &Path) -> Option<Server> {
    let root = dir.display();
    nginx_with(|port, work_dir| {
        format!(
            r#"server {{
                listen 127.0.0.1:{port}; root {root};
                location /compressing/ {{
                    proxy_pass http://unix:{work_dir}/compressing:/;
                    proxy_http_version 1.1; proxy_set_header Accept-Encoding gzip;
                }}
                location /packed/ {{ alias {root}/; gzip_static always; }}
                location /signed/ {{ alias {root}/; if ($arg_sig != s3cret) {{ return 403; }} }}
                location /site/ {{ alias {root}/; error_page 404 =200 /page; }}
                location = /page {{
                    default_type text/html;
                    return 200 "<!DOCTYPE html><title>Our site</title><p>Welcome";
                }}
            }}
            server {{ listen unix:{work_dir}/compressing; root {root}; gzip on; gzip_types *; }}"#
        )
    })
}

/// Runs nginx as a cache for the URL `origin`, with further `directives`.
pub(crate) fn nginx_cache(origin: &str, directives: &str) -> Option<Server> {
    nginx_with(|port, work_dir| {
        format!(
            "proxy_cache_path {work_dir}/cache keys_zone=blobs:1m;
            server {{
                listen 127.0.0.1:{port};
                location / {{ proxy_pass {origin}; proxy_cache blobs; proxy_cache_valid 200 206 \
                1h; {directives} }}
            }}"
        )
    })
}

/// Runs nginx. `servers` receives the port and a scratch directory, and returns the `server` blocks
/// of the configuration.
fn nginx_with(servers: impl Fn(u16, &str) -> String) -> Option<Server> {
    let scratch = tempfile::tempdir().expect("a directory");
    // nginx cannot choose a free port by itself.
    let port = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
    let port = port.expect("a free port").port();

    let work_dir = scratch.path().display().to_string();
    let servers = servers(port, &work_dir);
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let paths = paths.map(|name| format!("{name}_temp_path {work_dir}/{name};"));
    let paths = paths.join(" ");
    // As root, nginx needs the option `user`: by default it would run as a user who cannot read the
    // directory of a test.
    let configuration = format!(
        "user root root; daemon off; pid {work_dir}/pid; error_log stderr notice; events {{}}
        http {{ access_log off; {paths} {servers} }}"
    );
    let file = scratch.path().join("nginx.conf");
    fs::write(&file, configuration).expect("written");

    let mut command = Command::new("nginx");
    command.args(["-e", "stderr", "-p"]).arg(scratch.path());
    let mut server = start(command.arg("-c").arg(file), &|line| {
        let is_ready = line.contains("start worker process ");
        is_ready.then(|| format!("127.0.0.1:{port}"))
    })?;
    // SIGKILL would leave the worker process running.
    server.stop_signal = Signal::TERM;
    server._scratch = Some(scratch);
    Some(server)
}

/// Starts a server, and waits until `parse_address` finds its address in a line of standard error.
fn start(command: &mut Command, parse_address: &dyn Fn(&str) -> Option<String>) -> Option<Server> {
    let name = command.get_program().to_string_lossy().into_owned();
    let started = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
    let mut process = match started {
        Ok(process) => process,
        Err(error) => {
            test_support::skip(&format!("{name} cannot start: {error}"));
            return None;
        }
    };

    let lines = BufReader::new(process.stderr.take().expect("piped")).lines();
    let (sender, receiver) = mpsc::channel();
    // The output is read to its end, as a server whose pipe is full would block.
    thread::spawn(move || {
        for line in lines.map_while(Result::ok) {
            let _ = sender.send(line);
        }
    });

    let mut lines = Vec::new();
    loop {
        match receiver.recv_timeout(START_TIMEOUT) {
            Ok(line) => {
                if let Some(address) = parse_address(&line) {
                    return Some(Server {
                        process,
                        stop_signal: Signal::KILL,
                        address,
                        _scratch: None,
                    });
                }
                lines.push(line);
            }
            Err(_) => {
                let _ = process.kill();
                panic!("{name} did not start: {}", lines.join("\n"));
            }
        }
    }
}
