//! Reads the body of a request within the limits of size, time and memory.
//!
//! Memory is charged as bytes arrive, so a client that declares a long body and sends little holds
//! little.

use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::http::{HeaderMap, header};
use http_body_util::BodyExt as _;
use tokio::time::{Instant, timeout_at};

use super::decode::json;
use super::problem::{Code, Problem};
use super::route::Route;
use crate::shared::budget::Charge;

/// Reads a body, and charges the memory that decoding it will need. `unread` becomes `None`
/// once the body has been read to its end.
pub(super) async fn read(
    headers: &HeaderMap,
    unread: &mut Option<Body>,
    route: &Route,
    charge: &Charge,
) -> Result<Vec<u8>, Problem> {
    let Some(body) = unread else { return Ok(Vec::new()) };
    check_encoding(headers)?;
    if !route.is_upload {
        check_type(headers)?;
    }
    let bytes_max = route.body_bytes_max;
    let too_long =
        || Problem::new(Code::TooLarge, format!("the body of this request may have {bytes_max} bytes"));
    let charge = |bytes| charge.set(bytes).map_err(|full| Problem::new(Code::Overloaded, full.message()));
    let declared = body.size_hint().exact().map_or(Ok(bytes_max), usize::try_from).unwrap_or(usize::MAX);
    if declared > bytes_max {
        return Err(too_long());
    }
    let mut bytes = Vec::new();
    let deadline = Instant::now() + BODY_TIMEOUT;
    while let Some(frame) = timeout_at(deadline.min(Instant::now() + SILENCE_TIMEOUT), body.frame())
        .await
        .map_err(|_| too_slow())?
    {
        let frame =
            frame.map_err(|error| Problem::new(Code::Invalid, format!("the body is broken: {error}")))?;
        let Some(data) = frame.data_ref() else { continue };
        let length = bytes.len() + data.len();
        if length > bytes_max {
            return Err(too_long());
        }
        if length > bytes.capacity() {
            let capacity = (2 * bytes.capacity()).min(declared).max(length);
            charge(capacity)?;
            bytes.reserve_exact(capacity - bytes.len());
        }
        bytes.extend_from_slice(data);
    }
    *unread = None;
    let values = if route.is_upload { 0 } else { json::measure(&bytes)? };
    charge(bytes.capacity() + bytes.len() + values * VALUE_BYTES)?;
    Ok(bytes)
}

fn check_encoding(headers: &HeaderMap) -> Result<(), Problem> {
    let encoding = headers.get(header::CONTENT_ENCODING).filter(|encoding| *encoding != "identity");
    let Some(encoding) = encoding else { return Ok(()) };
    let why = format!("the content encoding {encoding:?} is not supported; send the body uncompressed");
    Err(Problem::new(Code::UnsupportedMediaType, why))
}

/// Accepts JSON, and the types that `curl -d` and `fetch` send for a string unless told otherwise.
fn check_type(headers: &HeaderMap) -> Result<(), Problem> {
    let Some(value) = headers.get(header::CONTENT_TYPE) else { return Ok(()) };
    let essence = value.to_str().unwrap_or_default().split(';').next().unwrap_or_default();
    let essence = essence.trim().to_ascii_lowercase();
    if essence.ends_with("+json") || READ_AS_JSON.contains(&essence.as_str()) {
        return Ok(());
    }
    let why = format!("the content type {value:?} is not supported; send a JSON object as application/json");
    Err(Problem::new(Code::UnsupportedMediaType, why))
}

fn too_slow() -> Problem {
    let why = format!("a body must arrive within {BODY_TIMEOUT:?}, without a pause of {SILENCE_TIMEOUT:?}");
    Problem::new(Code::RequestTimeout, why)
}

const READ_AS_JSON: [&str; 3] = ["application/json", "application/x-www-form-urlencoded", "text/plain"];
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The memory of a decoded field or element, beside its text.
const VALUE_BYTES: usize = 64;
