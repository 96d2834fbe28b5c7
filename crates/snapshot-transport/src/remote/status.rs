//! Turns an answer with an error status into an error with the server's own reason.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use reqwest::{Response, StatusCode};
use serde_json::Value;
use tokio::time::timeout;

use super::answer::Encoding;
use super::error::{Asked, SourceError};
use super::text::{quoted, text_of};
use crate::markup::xml_element;
use crate::net::retry_after;

/// Reading an error's body stops after this many bytes.
const MAX_BODY: usize = 4096;

/// How long an error's body may take.
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

/// The start of an error's body. It stays with its response, whose body can be read only once.
#[derive(Clone)]
struct ErrorBody(Bytes);

/// Fails unless the status is 200, or 206 in answer to a range request.
pub(super) async fn check_status(
    response: &mut Response,
    asked: &Asked,
) -> Result<(), SourceError> {
    let status = match response.status() {
        StatusCode::OK => return Ok(()),
        StatusCode::PARTIAL_CONTENT if asked.bytes.is_some() => return Ok(()),
        StatusCode::NOT_FOUND | StatusCode::GONE => return Err(SourceError::Absent(asked.clone())),
        status => status.as_u16(),
    };

    let asked = asked.clone();
    let retry_after = retry_after(response.headers());
    let mut body = error_body(response).await;
    if let Ok(Some(encoding)) = Encoding::of(&asked, response) {
        body = decompressed_start(&body, encoding).await.unwrap_or(body);
    }
    Err(match reason_in(&body) {
        Some(reason) => SourceError::Declined {
            asked,
            status,
            retry_after,
            reason,
        },
        None => SourceError::Status {
            asked,
            status,
            retry_after,
        },
    })
}

/// Whether the start of an error's body has `word`.
pub(super) async fn mentions(response: &mut Response, word: &[u8]) -> bool {
    let body = error_body(response).await;
    body.windows(word.len()).any(|window| window == word)
}

async fn error_body(response: &mut Response) -> Bytes {
    if let Some(ErrorBody(body)) = response.extensions().get() {
        return body.clone();
    }

    let mut body = Vec::new();
    let read = async {
        while body.len() < MAX_BODY
            && let Ok(Some(piece)) = response.chunk().await
        {
            body.extend(piece);
        }
    };
    // After a timeout, the part that was received is used.
    let _ = timeout(BODY_TIMEOUT, read).await;

    let body = Bytes::from(body);
    response.extensions_mut().insert(ErrorBody(body.clone()));
    body
}

async fn decompressed_start(body: &Bytes, encoding: Encoding) -> Option<Bytes> {
    let encoded = stream::iter([Ok(body.clone())]).boxed();
    let mut start = encoding.decode(encoded).await.next().await?.ok()?;
    start.truncate(MAX_BODY);
    Some(start)
}

/// The code and message in an aggregator's JSON or a bucket's XML, or else the start of a text. A
/// web page has no reason, because it usually only repeats the status.
fn reason_in(body: &[u8]) -> Option<String> {
    let text = &text_of(body);
    let json: Value = serde_json::from_str(text).unwrap_or_default();

    let parts = if let Some(error) = json.get("error") {
        code_and_message(error)
    } else if text.starts_with('<') {
        let elements = [xml_element(text, "Code"), xml_element(text, "Message")];
        elements.into_iter().flatten().map(str::to_owned).collect()
    } else {
        vec![text.to_owned()]
    };

    let parts: Vec<String> = parts.iter().map(|part| quoted(part)).collect();
    let reason = parts.join(": ");
    (!reason.is_empty()).then_some(reason)
}

/// The reason code and the message in the `error` of a Walrus service, or else all of its JSON.
pub(crate) fn code_and_message(error: &Value) -> Vec<String> {
    let mut details = error["details"].as_array().into_iter().flatten();
    let code = details.find_map(|detail| detail["reason"].as_str());
    let message = error["message"].as_str().or(error.as_str());
    if code.is_none() && message.is_none() {
        return vec![error.to_string()];
    }
    code.into_iter().chain(message).map(str::to_owned).collect()
}
