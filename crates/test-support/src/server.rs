//! An HTTP server for tests of downloads. It serves files from memory, and the test chooses a
//! [`Fault`] for each request.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

pub use crate::scripted::Request;
use crate::scripted::{Answer, answer, listen, with_header};

/// Files by their path, without the first slash.
pub type Files = BTreeMap<String, Vec<u8>>;

/// The way in which the server misbehaves in one answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Nothing,
    /// The connection ends in the middle.
    Cut,
    /// It stops sending in the middle, and keeps the connection open.
    Stall,
    /// It sends this many bytes at a time, with a pause after each time.
    Drip(usize),
    /// One byte is wrong.
    WrongByte,
    /// It sends the whole file, whatever was asked for.
    Whole,
    /// It sends the whole file in chunks and without its length, like a server that generates its
    /// answers.
    Chunked,
    /// It sends only the requested range, but with status 200 instead of 206.
    PartAsWhole,
    /// It sends the block of this many bytes in which the range begins, as a cache does.
    Block(usize),
    /// The header says that the file is compressed in this way.
    Encoded(&'static str),
    /// It refuses a range that ends after the end of the file.
    StrictRange,
    /// It sends a login page in place of every file.
    Page,
    /// The header says that the file has the implausible size of 1 TiB.
    Huge,
    /// The header says that the range begins one byte later.
    WrongRange,
    Missing,
    /// It answers with this status, 429 or 503, and asks to be tried again at once.
    Busy(u16),
    /// It answers with this status, such as "403 Forbidden", and this body, such as a storage
    /// provider's XML error, whether it has the file or not.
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
    /// One bit is flipped. The byte's position determines which bit.
    Flipped,
    Removed,
    Doubled,
}

/// The first byte that a TLS client sends.
const TLS_HANDSHAKE: u8 = 22;

/// The first byte of each SOCKS 5 message.
const SOCKS_VERSION: u8 = 5;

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
    /// Answers one request. Returns `None` if that fails, for example because the client hangs up.
    fn serve(&self, mut stream: &TcpStream, behaviour: impl Fn(&Request) -> Fault) -> Option<()> {
        let mut first = [0];
        stream.peek(&mut first).ok()?;
        // A TLS handshake is a bad request for a web server without TLS.
        if first == [TLS_HANDSHAKE] {
            answer(400, "").send(&mut stream)?;
            // Closing with unread bytes would reset the connection.
            return stream.read_to_end(&mut Vec::new()).ok().map(drop);
        }
        if first == [SOCKS_VERSION] {
            accept_socks_handshake(stream)?;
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
            (_, Some(file)) => match file_answer(file, request.range, fault) {
                Some(answer) => return self.send(stream, answer, fault),
                None => with_header(416, &format!("Content-Range: bytes */{}", file.len())),
            },
        };
        answer.send(&mut stream)
    }

    /// Sends the result of [`file_answer`], and applies `fault` if it affects the transmission.
    fn send(&self, mut stream: &TcpStream, answer: Answer, fault: Fault) -> Option<()> {
        let mut head = answer.head().into_bytes();
        let Answer(status, headers, mut body) = answer;
        // This head lacks `Content-Length` and the final empty line.
        let open_head = format!("HTTP/1.1 {status} -\r\n{headers}");
        let middle = body.len() / 2;
        let mut piece_len = usize::MAX;
        let mut endless_tail = Vec::new();

        match fault {
            Fault::Cut | Fault::Stall => body.truncate(body.len() - middle),
            Fault::Drip(bytes) => piece_len = bytes,
            Fault::WrongByte => *body.get_mut(middle)? ^= 1,
            Fault::Replaced => body.fill(0),
            Fault::Chunked => {
                head =
                    (open_head + "Transfer-Encoding: chunked\r\nConnection: close\r\n\r\n").into();
                body = chunked(&body);
            }
            Fault::EndlessBody => {
                head = (open_head + "\r\n").into();
                endless_tail = vec![0; 4096];
            }
            Fault::EndlessHeaders => {
                head = open_head.into();
                body.clear();
                endless_tail = format!("X-Padding: {}\r\n", "x".repeat(4000)).into();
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
        for piece in body.chunks(piece_len) {
            stream.write_all(piece).ok()?;
            if let Fault::Drip(_) = fault {
                #[expect(clippy::disallowed_methods, reason = "the slowness is simulated")]
                thread::sleep(Duration::from_millis(5));
            }
        }
        if fault == Fault::Stall {
            stream.read_to_end(&mut Vec::new()).ok()?;
        }
        while !endless_tail.is_empty() {
            stream.write_all(&endless_tail).ok()?;
        }
        Some(())
    }
}

/// Acts as a SOCKS 5 proxy that ignores the requested address. This server then answers the HTTP
/// request itself.
fn accept_socks_handshake(mut stream: &TcpStream) -> Option<()> {
    const NO_AUTHENTICATION: [u8; 2] = [SOCKS_VERSION, 0];
    const HAS_NAME: u8 = 3;
    const CONNECTED: [u8; 10] = [SOCKS_VERSION, 0, 0, 1, 0, 0, 0, 0, 0, 0];

    let mut greeting = [0; 3];
    stream.read_exact(&mut greeting).ok()?;
    stream.write_all(&NO_AUTHENTICATION).ok()?;

    // The request ends with an IPv4 address, or with a name after its length, and then a port.
    let mut request_start = [0; 5];
    stream.read_exact(&mut request_start).ok()?;
    let rest_of_address = match request_start {
        [.., HAS_NAME, length] => usize::from(length),
        _ => 3,
    };
    stream.read_exact(&mut vec![0; rest_of_address + 2]).ok()?;
    stream.write_all(&CONNECTED).ok()
}

/// Encodes `body` in HTTP's chunked transfer encoding, which ends with an empty chunk.
fn chunked(body: &[u8]) -> Vec<u8> {
    let empty_chunk: &[u8] = &[];
    let mut encoded = Vec::new();
    for chunk in body.chunks(10_000).chain([empty_chunk]) {
        encoded.extend(format!("{:x}\r\n", chunk.len()).as_bytes());
        encoded.extend(chunk);
        encoded.extend(b"\r\n");
    }
    encoded
}

/// Builds the answer to a request for `range` of `file`, and applies `fault` if it affects the
/// status, the headers or the range. Returns `None` if the range is unsatisfiable.
fn file_answer(file: &[u8], range: Option<(usize, usize)>, fault: Fault) -> Option<Answer> {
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
    if start >= file.len() {
        return None;
    }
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

/// Fills `buffer` after reading nothing for `duration`, like a server that has queued a request.
pub fn read_after_pause(
    reader: &mut impl io::Read,
    buffer: &mut [u8],
    duration: Duration,
) -> io::Result<()> {
    #[expect(clippy::disallowed_methods, reason = "the slowness is simulated")]
    thread::sleep(duration);
    reader.read_exact(buffer)
}

/// Fills `buffer` at a steady speed, which takes at least `duration`.
pub fn read_slowly(
    reader: &mut impl io::Read,
    buffer: &mut [u8],
    duration: Duration,
) -> io::Result<()> {
    const STEPS: u32 = 100;

    let step_size = buffer.len().div_ceil(STEPS as usize);
    for piece in buffer.chunks_mut(step_size) {
        #[expect(clippy::disallowed_methods, reason = "the slowness is simulated")]
        thread::sleep(duration / STEPS);
        reader.read_exact(piece)?;
    }
    Ok(())
}
