//! A web server on loopback that answers as a closure says, and records the requests.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::{fs, thread};

pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) query: String,
    /// The request line and the headers.
    pub(crate) head: String,
    pub(crate) body: Vec<u8>,
    /// The number of earlier requests to this server.
    pub(crate) number: usize,
}

impl Request {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        Some(headers.find(|it| it.0.eq_ignore_ascii_case(name))?.1)
    }
}

/// The status, lines of headers, and body. The status 0 stands for silence.
pub(crate) struct Answer(pub(crate) u16, pub(crate) String, pub(crate) Vec<u8>);

pub(crate) fn answer(status: u16, body: &str) -> Answer {
    Answer(status, String::new(), body.into())
}

pub(crate) fn with_header(status: u16, header: &str) -> Answer {
    Answer(status, format!("{header}\r\n"), Vec::new())
}

/// The file at `path`, or the requested range of it. Its ETag is its length.
pub(crate) fn file(request: &Request, path: &Path) -> Answer {
    let Ok(bytes) = fs::read(path) else {
        return answer(404, "");
    };
    let length = bytes.len();
    let headers = format!("ETag: \"{length}\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n");
    let range = request.header("range");
    let Some((first, last)) = range.and_then(|it| it.strip_prefix("bytes=")?.split_once('-'))
    else {
        return Answer(200, headers, bytes);
    };
    let [first, last] =
        [first, last].map(|it| it.parse::<usize>().expect("a number").min(length - 1));
    let headers = format!("{headers}Content-Range: bytes {first}-{last}/{length}\r\n");
    Answer(206, headers, bytes[first..=last].to_vec())
}

pub(crate) struct Scripted {
    /// Host and port.
    pub(crate) host: String,
    heads: Arc<Mutex<Vec<String>>>,
}

impl Scripted {
    pub(crate) fn start(script: impl Fn(&Request) -> Answer + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let host = listener.local_addr().expect("bound").to_string();
        let (heads, script) = (Arc::default(), Arc::new(script));
        let recorded = Arc::clone(&heads);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (heads, script) = (Arc::clone(&recorded), Arc::clone(&script));
                thread::spawn(move || serve(&stream, &heads, &*script));
            }
        });
        Self { host, heads }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.host)
    }

    /// The request line and headers of each request so far.
    pub(crate) fn heads(&self) -> Vec<String> {
        self.heads.lock().expect("no panic").clone()
    }
}

fn serve(
    mut stream: &TcpStream,
    heads: &Mutex<Vec<String>>,
    script: &dyn Fn(&Request) -> Answer,
) -> Option<()> {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut head).ok()? > 2 {}
    let mut words = head.split(' ');
    let (method, target) = (words.next()?, words.next()?);
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let mut heads = heads.lock().expect("no panic");
    let mut request = Request {
        method: method.to_owned(),
        path: path.trim_start_matches('/').to_owned(),
        query: query.to_owned(),
        head: head.clone(),
        body: Vec::new(),
        number: heads.len(),
    };
    heads.push(head);
    drop(heads);
    request.body = vec![
        0;
        request
            .header("content-length")
            .unwrap_or("0")
            .parse()
            .ok()?
    ];
    reader.read_exact(&mut request.body).ok()?;
    let Answer(status, headers, body) = script(&request);
    if status == 0 {
        return reader.read_to_end(&mut Vec::new()).ok().map(drop);
    }
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} -\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).ok()?;
    (request.method != "HEAD").then(|| stream.write_all(&body).ok())?
}
