//! A minimal HTTP/1.1 server for tests, on the loopback interface. It records each request, and
//! gets the answer from a closure, its *script*.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Read as _, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::{fs, thread};

thread_local! {
    /// The ports that this thread has opened. They must not pile up in the process, because each
    /// command that looks for a running node reads the open files of all processes.
    static PORTS: RefCell<Vec<Port>> = const { RefCell::new(Vec::new()) };
}

/// A port that accepts connections until this value is dropped.
struct Port {
    host: String,
    is_closed: Arc<AtomicBool>,
}

impl Drop for Port {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::SeqCst);
        // This wakes the thread that waits for a connection.
        let _ = TcpStream::connect(&self.host);
    }
}

/// Accepts connections until the calling thread ends, usually with its test, and serves each on a
/// new thread. Returns the host and port.
///
/// The result of `serve` is ignored, because clients hang up after a bad answer.
pub fn listen<T>(serve: impl Fn(TcpStream) -> T + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let host = listener.local_addr().expect("bound").to_string();
    let is_closed = Arc::new(AtomicBool::new(false));
    PORTS.with_borrow_mut(|ports| {
        ports.push(Port {
            host: host.clone(),
            is_closed: Arc::clone(&is_closed),
        });
    });

    let serve = Arc::new(serve);
    thread::spawn(move || {
        let connections = listener.incoming();
        let until_closed = connections.take_while(|_| !is_closed.load(Ordering::SeqCst));
        for stream in until_closed.flatten() {
            let serve = Arc::clone(&serve);
            thread::spawn(move || drop(serve(stream)));
        }
    });
    host
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    pub method: String,
    /// The path, without the leading slash.
    pub path: String,
    pub query: String,
    /// The request line and the headers.
    pub head: String,
    /// The start and the exclusive end of the bytes that the `Range` header requests.
    pub range: Option<(usize, usize)>,
    pub body: Vec<u8>,
    /// The number of earlier requests to this server.
    pub number: usize,
    /// The number of earlier requests for this path.
    pub before: usize,
}

impl Request {
    /// Reads the request line and the headers, but not the body.
    pub fn read(stream: &mut impl BufRead) -> Option<Self> {
        let mut request = Self::default();
        // The head ends with an empty line, which has only the two bytes CR and LF.
        while stream.read_line(&mut request.head).ok()? > 2 {}

        let mut words = request.head.split(' ');
        let method = words.next()?;
        let target = words.next()?.trim_start_matches('/');
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        request.method = method.into();
        request.path = path.into();
        request.query = query.into();
        request.range = request.header("range").and_then(|range| {
            let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
            Some((first.parse().ok()?, last.parse::<usize>().ok()? + 1))
        });
        Some(request)
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        let (_, value) = headers.find(|(key, _)| key.eq_ignore_ascii_case(name))?;
        Some(value)
    }

    /// Numbers this request, and appends it to the earlier ones.
    pub(crate) fn record(&mut self, requests: &Mutex<Vec<Self>>) {
        let mut requests = requests.lock().expect("no panic");
        self.number = requests.len();
        self.before = requests
            .iter()
            .filter(|earlier| earlier.path == self.path)
            .count();
        requests.push(self.clone());
    }
}

/// An HTTP response: the status, the header lines with their line ends, and the body.
///
/// If the status is 0, [`Scripted`] sends nothing and waits until the client hangs up.
pub struct Answer(pub u16, pub String, pub Vec<u8>);

impl Answer {
    pub fn head(&self) -> String {
        let Self(status, headers, body) = self;
        let length = body.len();
        format!(
            "HTTP/1.1 {status} -\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n"
        )
    }

    pub fn send(&self, stream: &mut impl Write) -> Option<()> {
        let Self(_, _, body) = self;
        stream.write_all(self.head().as_bytes()).ok()?;
        stream.write_all(body).ok()?;
        stream.flush().ok()
    }
}

pub fn answer(status: u16, body: &str) -> Answer {
    Answer(status, String::new(), body.into())
}

pub fn with_header(status: u16, header: &str) -> Answer {
    Answer(status, format!("{header}\r\n"), Vec::new())
}

/// The file at `path`, or the requested range of it. Its ETag is its length.
pub fn file(request: &Request, path: &Path) -> Answer {
    let Ok(bytes) = fs::read(path) else {
        return answer(404, "");
    };
    let length = bytes.len();
    let headers = format!("ETag: \"{length}\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n");
    let Some((start, end)) = request.range else {
        return Answer(200, headers, bytes);
    };
    if start >= length {
        return with_header(416, &format!("Content-Range: bytes */{length}"));
    }
    let last = (end - 1).min(length - 1);
    let headers = format!("{headers}Content-Range: bytes {start}-{last}/{length}\r\n");
    Answer(206, headers, bytes[start..=last].to_vec())
}

/// A server that answers with a script until the process ends.
pub struct Scripted {
    /// Host and port.
    pub host: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Scripted {
    pub fn start(script: impl Fn(&Request) -> Answer + Send + Sync + 'static) -> Self {
        let requests = Arc::default();
        let recorded = Arc::clone(&requests);
        let host = listen(move |stream| {
            let mut reader = BufReader::new(&stream);
            let mut request = Request::read(&mut reader)?;
            request.record(&recorded);
            let length = request.header("content-length").unwrap_or("0");
            request.body = vec![0; length.parse().ok()?];
            reader.read_exact(&mut request.body).ok()?;
            match script(&request) {
                Answer(0, ..) => reader.read_to_end(&mut Vec::new()).ok().map(drop),
                answer if request.method == "HEAD" => write!(&stream, "{}", answer.head()).ok(),
                answer => answer.send(&mut &stream),
            }
        });
        Self { host, requests }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.host)
    }

    /// The request line and headers of each request so far.
    pub fn heads(&self) -> Vec<String> {
        let requests = self.requests.lock().expect("no panic");
        requests
            .iter()
            .map(|request| request.head.clone())
            .collect()
    }
}
