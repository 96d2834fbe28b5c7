//! Starts real servers, each on a free port of this machine, and ends them with the test.
//!
//! A test whose server is not installed says so and passes, except in CI: `.ci/run` installs all of
//! them.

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
const PATIENCE: Duration = Duration::from_secs(120);

/// A server that runs until this is dropped.
pub(crate) struct Server {
    process: Child,
    /// The signal that stops the server.
    stop: Signal,
    /// Host and port, such as `127.0.0.1:8080`.
    pub(crate) address: String,
    /// The directory with the server's configuration.
    _scratch: Option<TempDir>,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.process), self.stop);
        let _ = self.process.wait();
    }
}

/// Runs `rclone serve` for a directory, with the protocol `http`, `webdav` or `s3`. The buckets of
/// `s3` are the directories in it. Without a `key` it is open to all.
pub(crate) fn rclone(protocol: &str, key: Option<&str>, dir: &Path) -> Option<Server> {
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

/// Runs nginx for a directory. It also serves the directory below these paths, in ways that other
/// servers have:
///
/// - `compressing`: through a proxy that has all compressed, whether its clients ask for that or
///   not,
/// - `packed`: with `FILE.gz` in place of each file that has one,
/// - `signed`: only to those who give the query `sig=s3cret`,
/// - `site`: with a page in place of what is not there.
pub(crate) fn nginx(dir: &Path) -> Option<Server> {
    let root = dir.display();
    nginx_with(|port, own| {
        format!(
            r#"server {{
                listen 127.0.0.1:{port}; root {root};
                location /compressing/ {{
                    proxy_pass http://unix:{own}/compressing:/;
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
            server {{ listen unix:{own}/compressing; root {root}; gzip on; gzip_types *; }}"#
        )
    })
}

/// Runs nginx as a cache for the URL `origin`, with further `directives`.
pub(crate) fn nginx_cache(origin: &str, directives: &str) -> Option<Server> {
    nginx_with(|port, own| {
        format!(
            "proxy_cache_path {own}/cache keys_zone=blobs:1m;
            server {{
                listen 127.0.0.1:{port};
                location / {{ proxy_pass {origin}; proxy_cache blobs; proxy_cache_valid 200 206 \
                1h; {directives} }}
            }}"
        )
    })
}

/// Runs nginx with the `servers` for a port and a scratch directory.
fn nginx_with(servers: impl Fn(u16, &str) -> String) -> Option<Server> {
    let scratch = tempfile::tempdir().expect("a directory");
    // nginx cannot choose a free port by itself.
    let port = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
    let port = port.expect("a free port").port();
    let own = scratch.path().display().to_string();
    let servers = servers(port, &own);
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let paths = paths.map(|name| format!("{name}_temp_path {own}/{name};"));
    let paths = paths.join(" ");
    // As root, nginx needs the option `user`: by default it would run as a user who cannot read the
    // directory of a test.
    let configuration = format!(
        "user root root; daemon off; pid {own}/pid; error_log stderr notice; events {{}}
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
    server.stop = Signal::TERM;
    server._scratch = Some(scratch);
    Some(server)
}

/// Starts a server, and waits for the line that says where it listens.
fn start(command: &mut Command, address: &dyn Fn(&str) -> Option<String>) -> Option<Server> {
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
        match receiver.recv_timeout(PATIENCE) {
            Ok(line) => {
                if let Some(address) = address(&line) {
                    return Some(Server {
                        process,
                        stop: Signal::KILL,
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
