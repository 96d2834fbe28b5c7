//! A mirror that serves files from memory and misbehaves on request.

use std::collections::BTreeMap;
use std::io::{BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

pub use crate::scripted::Request;
use crate::scripted::{Answer, answer, listen, with_header};

/// Files by their path, without the first slash.
pub type Files = BTreeMap<String, Vec<u8>>;

/// What is wrong with an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Nothing,
    /// The connection ends in the middle.
    Cut,
    /// It sends this many bytes at a time, with a pause after each time.
    Drip(usize),
    /// One byte is wrong.
    WrongByte,
    /// It sends the whole file, whatever was asked for.
    Whole,
    /// It sends the whole file in chunks and without its length, as a program that generates its
    /// answers.
    Chunked,
    /// It sends the range with the status of a whole file.
    PartAsWhole,
    /// It sends the block of this many bytes in which the range begins, as a cache does.
    Block(usize),
    /// The header says that the file is compressed in this way.
    Encoded(&'static str),
    /// It refuses a range that ends behind the end of the file.
    StrictRange,
    /// It sends a login page in place of every file.
    Page,
    /// The header says that the file is longer than any can be.
    Huge,
    /// The header says that the range begins one byte later.
    WrongRange,
    Missing,
    /// It answers with this status, 429 or 503, and asks to be tried again at once.
    Busy(u16),
    /// It answers with this status and the XML of a provider, whether it has the file or not.
    Says(&'static str, &'static str),
    /// It redirects to another URL, which has the file.
    Redirect,
    /// It sends endless bytes after the right ones.
    EndlessBody,
    EndlessHeaders,
    /// All bytes are zero, as if they were of another file.
    Replaced,
    /// The byte at this position of the status line and headers is changed, if there is one.
    Head(usize, Change),
}

/// What happens to a byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// One bit is flipped, another one at each position.
    Flipped,
    Removed,
    Doubled,
}

const LOGIN_PAGE: &str = "\u{feff}\n<!DOCTYPE html><html><head><title>Wi-Fi</title><style>a > b \
    {}</style><script>if (a < b) {}</script></head><body>\n  Please <b>log in</b></body></html>";

/// A server that answers until it is dropped.
pub struct Server {
    pub address: String,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    files: Files,
    requests: Mutex<Vec<Request>>,
    has_changed_head: AtomicBool,
}

impl Server {
    pub fn start(
        files: Files,
        behaviour: impl Fn(&Request) -> Fault + Send + Sync + 'static,
    ) -> Self {
        let shared = Arc::new(Shared {
            files,
            ..Shared::default()
        });
        let weak = Arc::downgrade(&shared);
        let address = listen(move |stream| weak.upgrade()?.serve(&stream, &behaviour));
        Self { address, shared }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Whether any answer was long enough for [`Fault::Head`] to change a byte.
    pub fn has_changed_head(&self) -> bool {
        self.shared.has_changed_head.load(Ordering::Relaxed)
    }

    pub fn requests(&self) -> Vec<Request> {
        self.shared.requests.lock().expect("no panic").clone()
    }
}

impl Shared {
    fn serve(&self, mut stream: &TcpStream, behaviour: impl Fn(&Request) -> Fault) -> Option<()> {
        let mut first = [0];
        stream.peek(&mut first).ok()?;
        // The start of a TLS handshake, which is a bad request for a web server without TLS.
        if first == [22] {
            answer(400, "").send(&mut stream)?;
            // Closing with unread bytes would reset the connection.
            return stream.read_to_end(&mut Vec::new()).ok().map(drop);
        }
        // The version of SOCKS. As a proxy, this server connects to itself, whatever address it is
        // asked for.
        if first == [5] {
            stream.read_exact(&mut [0; 3]).ok()?;
            stream.write_all(&[5, 0]).ok()?;
            stream.read_exact(&mut [0; 10]).ok()?;
            stream.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).ok()?;
        }
        let mut request = Request::read(&mut BufReader::new(stream))?;
        request.record(&self.requests);
        let fault = match request.query.as_str() {
            "redirected" => Fault::Nothing,
            _ => behaviour(&request),
        };
        let answer = match (fault, self.files.get(&request.path)) {
            (Fault::Says(status, body), _) => answer(status[..3].parse().ok()?, body),
            (Fault::Missing, _) | (_, None) => answer(404, ""),
            (Fault::Page, _) => {
                Answer(200, "Content-Type: text/html\r\n".into(), LOGIN_PAGE.into())
            }
            (Fault::Busy(status), _) => with_header(status, "Retry-After: 0"),
            (Fault::Redirect, _) => {
                with_header(302, &format!("Location: /{}?redirected", request.path))
            }
            (_, Some(file)) => match part(file, request.range, fault) {
                Some(part) => return self.send(stream, part, fault),
                None => with_header(416, &format!("Content-Range: bytes */{}", file.len())),
            },
        };
        answer.send(&mut stream)
    }

    /// Sends the part of a file with the faults that concern its bytes.
    fn send(&self, mut stream: &TcpStream, part: Answer, fault: Fault) -> Option<()> {
        let mut head = part.head().into_bytes();
        let Answer(status, headers, mut body) = part;
        let (open_head, middle) = (format!("HTTP/1.1 {status} -\r\n{headers}"), body.len() / 2);
        let (mut piece, mut endless) = (usize::MAX, Vec::new());
        match fault {
            Fault::Cut => body.truncate(body.len() - middle),
            Fault::Drip(bytes) => piece = bytes,
            Fault::WrongByte => *body.get_mut(middle)? ^= 1,
            Fault::Replaced => body.fill(0),
            Fault::Chunked => {
                head =
                    (open_head + "Transfer-Encoding: chunked\r\nConnection: close\r\n\r\n").into();
                let chunk =
                    |it: &[u8]| [format!("{:x}\r\n", it.len()).as_bytes(), it, b"\r\n"].concat();
                body = body
                    .chunks(10_000)
                    .chain([&[][..]])
                    .flat_map(chunk)
                    .collect();
            }
            Fault::EndlessBody => (head, endless) = ((open_head + "\r\n").into(), vec![0; 4096]),
            Fault::EndlessHeaders => {
                (head, body) = (open_head.into(), Vec::new());
                endless = format!("X-Padding: {}\r\n", "x".repeat(4000)).into();
            }
            Fault::Head(at, change) if at < head.len() => {
                match change {
                    Change::Flipped => head[at] ^= 1 << (at % 8),
                    Change::Removed => _ = head.remove(at),
                    Change::Doubled => head.insert(at, head[at]),
                }
                self.has_changed_head.store(true, Ordering::Relaxed);
            }
            _ => {}
        }
        stream.write_all(&head).ok()?;
        for piece in body.chunks(piece) {
            stream.write_all(piece).ok()?;
            if let Fault::Drip(_) = fault {
                #[expect(clippy::disallowed_methods, reason = "the slowness is simulated")]
                thread::sleep(Duration::from_millis(5));
            }
        }
        while !endless.is_empty() {
            stream.write_all(&endless).ok()?;
        }
        Some(())
    }
}

/// The answer to a request for `range`, with the faults that concern its headers. `None` if the
/// range is unsatisfiable.
fn part(file: &[u8], range: Option<(usize, usize)>, fault: Fault) -> Option<Answer> {
    let encoding = match fault {
        Fault::Encoded(name) => format!("Content-Encoding: {name}\r\n"),
        _ => String::new(),
    };
    let (start, end) = match (range, fault) {
        (None, _) | (_, Fault::Whole | Fault::Chunked) => {
            return Some(Answer(
                200,
                encoding + "Accept-Ranges: none\r\n",
                file.into(),
            ));
        }
        (Some((_, end)), Fault::StrictRange) if end > file.len() => return None,
        (Some((start, _)), Fault::Block(size)) => (start / size * size, (start / size + 1) * size),
        (Some(range), _) => range,
    };
    let body = file.get(start..end.min(file.len()))?;
    let (first, size) = match fault {
        Fault::WrongRange => (start + 1, file.len() + 1),
        Fault::Huge => (start, 1 << 40),
        _ => (start, file.len()),
    };
    let last = first + body.len() - 1;
    let headers = format!("Content-Range: bytes {first}-{last}/{size}\r\n{encoding}");
    let status = if fault == Fault::PartAsWhole {
        200
    } else {
        206
    };
    Some(Answer(status, headers, body.into()))
}
