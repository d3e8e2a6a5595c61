//! The request metadata of named transactions. New fields would break the Rust programs that construct
//! ChronosDB's messages.

use axum::http::HeaderMap;
use chronon_core::types::Nanos;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::shared::convert::span;
use chronon_broker::api::Refused;

/// Refuses transaction metadata on a call that would ignore it, and so act outside the transaction.
pub(crate) fn check_use(path: &str, headers: &HeaderMap) -> Result<(), Refused> {
    for name in headers.keys().filter(|name| name.as_str().starts_with(PREFIX)) {
        let why = match name.as_str() {
            _ if headers.get_all(name).iter().count() > 1 => "is given more than once".to_owned(),
            ID if STAGING.contains(&path) => continue,
            TIMEOUT if path == BEGIN => continue,
            ID => "applies only to the gRPC calls Publish, PublishBatch and Ack".to_owned(),
            TIMEOUT => "applies only to the gRPC call BeginTransaction".to_owned(),
            _ => format!("is unknown; use {ID} or {TIMEOUT}"),
        };
        return Err(Refused::invalid(format!("{name} {why}")));
    }
    Ok(())
}

/// Returns the id of the transaction in which a call takes part.
pub(crate) fn transaction_id(metadata: &MetadataMap) -> Result<Option<String>, Status> {
    let id =
        metadata.get(ID).map(|id| checked_id(String::from_utf8_lossy(id.as_encoded_bytes()).into_owned()));
    id.transpose().map_err(|error| Status::invalid_argument(format!("{ID}: {error}")))
}

/// Accepts the ids that metadata can carry unchanged.
pub(crate) fn checked_id(id: String) -> Result<String, Refused> {
    if (1..=ID_BYTES_MAX).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(id);
    }
    Err(Refused::invalid(format!(
        "a transaction id must have 1 to {ID_BYTES_MAX} printable ASCII characters, without spaces"
    )))
}

pub(crate) fn timeout(metadata: &MetadataMap) -> Result<Nanos, Refused> {
    let Some(given) = metadata.get(TIMEOUT) else { return Ok(TIMEOUT_DEFAULT) };
    let ms = given.to_str().ok().and_then(|text| text.parse().ok());
    ms.map(span).ok_or_else(|| Refused::invalid(format!("{TIMEOUT} must be a whole number, such as 60000")))
}

const PREFIX: &str = "chronon-transaction";
const ID: &str = "chronon-transaction-id";
const TIMEOUT: &str = "chronon-transaction-timeout-ms";
const BEGIN: &str = "/cronos_db.TransactionService/BeginTransaction";
const STAGING: [&str; 3] = [
    "/cronos_db.EventService/Publish",
    "/cronos_db.EventService/PublishBatch",
    "/cronos_db.EventService/Ack",
];
const ID_BYTES_MAX: usize = 255;
const TIMEOUT_DEFAULT: Nanos = Nanos::from_secs(60);
