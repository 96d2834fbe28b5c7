//! An S3 server that keeps its files in memory, and has the [`Fault`] that a test chooses for each
//! request.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read, Write as _};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use test_support::scripted::{Answer, Request, answer, listen, with_header};
use test_support::server::{read_after_pause, read_slowly};
use twox_hash::XxHash3_64;

use crate::server::Files;
use crate::sockets::{limit_receive_buffer, reset};

pub(crate) const URL: &str = "s3://bucket";

const WANTS_CHECKSUM: &str = "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR \
    x-amz-checksum- HTTP header is required for Put requests with Object Lock parameters</Message>\
    </Error>";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Nothing,
    /// It answers with this status and error code, and does not carry out the request.
    Rejects(u16, &'static str),
    /// It resets the connection, and does not carry out the request.
    Reset,
    /// It never answers, and does not carry out the request.
    Silent,
    /// It carries out the request, and resets the connection.
    LostAnswer,
    /// It carries out the request, but a gateway answers with the status 504.
    GatewayTimeout,
    /// It closes the connection in the middle of the answer's body.
    CutBody,
    /// It stops sending in the middle of the answer's body.
    SilentInBody,
    /// It takes this much real time to read the request's body.
    SlowReading(Duration),
    /// It waits for this much real time before it reads the request's body.
    Queued(Duration),
    /// It rejects the request for lack of a checksum, as Amazon does with Object Lock.
    WantsChecksum,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) files: Files,
    /// The requests so far, without their bodies.
    pub(crate) requests: Vec<Request>,
    /// The parts of the upload that is in progress, by their number.
    upload: Option<BTreeMap<u32, Vec<u8>>>,
}

pub(crate) struct FaultyBucket {
    pub(crate) host: String,
    state: Arc<Mutex<State>>,
}

impl FaultyBucket {
    /// Starts a server with `files`. `script` chooses the fault for a request, and may change the
    /// files as another client would.
    pub(crate) fn start(
        files: Files,
        script: impl Fn(&Request, &mut Files) -> Fault + Send + Sync + 'static,
    ) -> Self {
        let state = Arc::new(Mutex::new(State {
            files,
            ..State::default()
        }));
        let shared = Arc::clone(&state);
        let host = listen(move |client| serve(client, &shared, &script));
        Self { host, state }
    }

    /// Starts a server that has `fault` in the first request for which `is_chosen` is true.
    pub(crate) fn with_one_fault(
        files: Files,
        fault: Fault,
        is_chosen: impl Fn(&Request) -> bool + Send + Sync + 'static,
    ) -> Self {
        let unused = Mutex::new(Some(fault));
        Self::start(files, move |request, _| {
            let fault = unused.lock().unwrap().take_if(|_| is_chosen(request));
            fault.unwrap_or(Fault::Nothing)
        })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// The number of requests so far for which `is_counted` is true.
    pub(crate) fn count(&self, is_counted: impl Fn(&Request) -> bool) -> usize {
        let state = self.state();
        state.requests.iter().filter(|it| is_counted(it)).count()
    }
}

/// Answers one request. Returns `None` if the client hangs up.
fn serve(
    client: TcpStream,
    state: &Mutex<State>,
    script: impl Fn(&Request, &mut Files) -> Fault,
) -> Option<()> {
    let mut reader = BufReader::new(&client);
    let mut request = Request::read(&mut reader)?;
    let fault = {
        let mut state = state.lock().unwrap();
        request.number = state.requests.len();
        state.requests.push(request.clone());
        script(&request, &mut state.files)
    };

    let length = request.header("content-length").unwrap_or("0");
    request.body = vec![0; length.parse().ok()?];
    match fault {
        Fault::SlowReading(duration) => {
            limit_receive_buffer(&client).ok()?;
            read_slowly(&mut reader, &mut request.body, duration).ok()?;
        }
        Fault::Queued(duration) => {
            read_after_pause(&mut reader, &mut request.body, duration).ok()?;
        }
        _ => reader.read_exact(&mut request.body).ok()?,
    }

    let carry_out = || state.lock().unwrap().carry_out(&request);
    let answer = match fault {
        Fault::Rejects(status, code) => error(status, code),
        Fault::WantsChecksum => answer(400, WANTS_CHECKSUM),
        Fault::Reset => return reset(client).ok(),
        Fault::Silent => return wait_for_hang_up(reader),
        Fault::LostAnswer => {
            carry_out();
            return reset(client).ok();
        }
        Fault::GatewayTimeout => {
            carry_out();
            answer(504, "")
        }
        _ => carry_out(),
    };

    let Answer(_, _, body) = &answer;
    let sent = match fault {
        _ if request.method == "HEAD" => 0,
        Fault::CutBody | Fault::SilentInBody => body.len() / 2,
        _ => body.len(),
    };
    (&client).write_all(answer.head().as_bytes()).ok()?;
    (&client).write_all(&body[..sent]).ok()?;
    if fault == Fault::SilentInBody {
        wait_for_hang_up(reader)?;
    }
    Some(())
}

fn wait_for_hang_up(mut client: impl Read) -> Option<()> {
    io::copy(&mut client, &mut io::sink()).ok().map(drop)
}

impl State {
    fn carry_out(&mut self, request: &Request) -> Answer {
        let name = request.path.trim_start_matches("bucket/");
        if request.query.contains("list-type") {
            return self.list();
        }
        if request.query.contains("upload") {
            return self.continue_upload(name, request);
        }

        let stored = self.files.get(name);
        match (request.method.as_str(), stored) {
            ("PUT", _) => {
                let tag = stored.map(|file| tag_of(file));
                let is_rejected = match request.header("if-match") {
                    Some(expected) => tag.as_deref() != Some(expected),
                    None => request.header("if-none-match").is_some() && tag.is_some(),
                };
                if is_rejected {
                    return error(412, "PreconditionFailed");
                }
                self.files.insert(name.to_owned(), request.body.clone());
                with_header(200, &format!("ETag: {}", tag_of(&request.body)))
            }
            ("DELETE", _) => {
                self.files.remove(name);
                answer(204, "")
            }
            (_, Some(file)) => download(file, request),
            (_, None) => error(404, "NoSuchKey"),
        }
    }

    fn list(&self) -> Answer {
        let mut xml = "<ListBucketResult>".to_owned();
        for (name, file) in &self.files {
            xml += &format!(
                "<Contents><Key>{name}</Key><Size>{}</Size>\
                 <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                file.len()
            );
        }
        answer(200, &(xml + "</ListBucketResult>"))
    }

    /// Starts an upload, adds a part, completes the upload or aborts it.
    fn continue_upload(&mut self, name: &str, request: &Request) -> Answer {
        if !request.query.contains("uploadId") {
            self.upload = Some(BTreeMap::new());
            return answer(200, "<Result><UploadId>1</UploadId></Result>");
        }
        let Some(parts) = &mut self.upload else {
            return error(404, "NoSuchUpload");
        };

        let mut pairs = request.query.split('&');
        if let Some(number) = pairs.find_map(|pair| pair.strip_prefix("partNumber=")) {
            parts.insert(number.parse().unwrap(), request.body.clone());
            return with_header(200, "ETag: \"1\"");
        }
        if request.method == "POST" {
            let file = parts.values().flatten().copied().collect();
            self.files.insert(name.to_owned(), file);
        }
        self.upload = None;
        answer(200, "<Result><ETag>\"1\"</ETag></Result>")
    }
}

fn download(file: &[u8], request: &Request) -> Answer {
    let tag = tag_of(file);
    let headers = format!("ETag: {tag}\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n");
    let Some((start, end)) = request.range else {
        return Answer(200, headers, file.into());
    };

    let end = end.min(file.len());
    let range = format!(
        "Content-Range: bytes {start}-{}/{}\r\n",
        end - 1,
        file.len()
    );
    Answer(206, headers + &range, file[start..end].into())
}

fn tag_of(file: &[u8]) -> String {
    format!("\"{:x}\"", XxHash3_64::oneshot(file))
}

fn error(status: u16, code: &str) -> Answer {
    answer(status, &format!("<Error><Code>{code}</Code></Error>"))
}
