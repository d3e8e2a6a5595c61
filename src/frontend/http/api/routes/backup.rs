//! Downloads and restores the files of `chronon cluster backup`.

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::{StreamExt as _, stream};
use serde::{Deserialize, Serialize};

use crate::format::{
    Decoder, Encoder, FileError, Format, Latest, RecordStream, Restoring, read_encoded, read_into,
};
use crate::http::api::context::Context;
use crate::http::api::model::numbers::Count;
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::{self, Json, Reply};
use crate::http::api::route::{Nothing, Route};
#[cfg(test)]
use crate::http::api::schemas::{Schemas, described, file_schema};
use crate::shared::outage::name_left_out;
use chronon_broker::api::{Backup, Refused, RestoreBatch, RestoreProgress};
use chronon_wire::proto::ext::backup_record::What;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new("GET /v1/backup", "backUp", "Download a backup, which includes secrets", back_up),
        Route::upload("POST /v1/restore", "restore", "Restore a backup of up to 16 MiB", restore).job(),
    ]
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct BackupQuery {
    /// The only topic to back up.
    topic: Option<String>,
    /// The backup format, which can only be 2.
    format: Option<u32>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct RestoreQuery {
    /// True to pause the restored topics.
    paused: Option<bool>,
    /// True to leave out identities, tokens and the issuer of JWTs, and not to turn access control on.
    without_access: Option<bool>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Restored {
    topics: Count,
    events: Count,
    /// The events that were left out because they have expired.
    expired: Count,
    /// The ids of earlier events, which are restored for deduplication.
    ids: Count,
    /// True if the restore has left something out or changed it, which `warning` names.
    incomplete: bool,
    /// Something that the restore has left for the operator to do.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// A backup whose first bytes are ready, so that a refusal still gets its status.
struct Download {
    first: Vec<u8>,
    rest: BackupStream,
}

struct BackupStream {
    records: RecordStream,
    encoder: Encoder,
}

async fn back_up(cx: Context, query: BackupQuery, _: Nothing) -> Result<Download, Problem> {
    query.format.map_or(Ok(()), Format::check_written)?;
    let call = Backup { topics: query.topic.into_iter().collect(), coverage: cx.coverage() };
    let records = RecordStream::start(call, &cx.gateway().status, |call| cx.stream(call));
    let mut rest = BackupStream { records, encoder: Encoder::default() };
    let first = rest.next().await.ok_or_else(Problem::unexpected)??;
    Ok(Download { first, rest })
}

async fn restore(cx: Context, query: RestoreQuery, file: Vec<u8>) -> Result<Json<Restored>, Problem> {
    let mut batch = RestoreBatch::default();
    // An empty call checks the caller's right before the file is read.
    let mut progress = cx.call(batch.take(RestoreProgress::default(), false)).await?;
    let mut restoring = Restoring::new(verify(&cx, &file)?, query.paused.unwrap_or(false));
    if query.without_access == Some(true) {
        restoring.leave_out_access();
    }
    let mut decoder = Decoder::open(&file[..])?;
    while let Some(message) = decoder.next_message()? {
        for what in restoring.records(message).into_iter().filter_map(|record| record.what) {
            read_into(&mut batch, what)?;
        }
        if batch.is_full() {
            progress = cx.call(batch.take(progress, false)).await?;
        }
    }
    let progress = cx.call(batch.take(progress, true)).await?;
    let RestoreProgress { topics, events, expired, ids, .. } = progress;
    let [topics, events, expired, ids] = [topics.into(), events, expired, ids].map(Count);
    Ok(Json(Restored {
        topics,
        events,
        expired,
        ids,
        incomplete: progress.is_incomplete(),
        warning: progress.warning(),
    }))
}

/// Checks the whole file. Each record must keep to the limits of a gRPC restore before it is decoded.
fn verify(cx: &Context, file: &[u8]) -> Result<Latest, Problem> {
    let check_counts = |encoded: &[u8]| {
        let counted = cx.gateway().schema.count_request(RESTORE_METHOD, encoded);
        counted.map(drop).map_err(|status| FileError::Corrupt(status.message().to_owned()))
    };
    let mut decoder = Decoder::open(file)?;
    let mut latest = Latest::default();
    // A damaged record looks like one of a newer version, so the checksum is judged first.
    let mut refusal = None;
    while let Some(message) = decoder.next_checked(&check_counts)? {
        latest.note(&message);
        refusal = refusal.or_else(|| match &message.what {
            Some(What::Encoded(encoded)) => read_encoded(encoded).err().map(Problem::from),
            Some(_) => None,
            None => Some(Problem::new(Code::Invalid, UNKNOWN_RECORD)),
        });
    }
    refusal.map_or(Ok(latest), Err)
}

impl BackupStream {
    async fn next(&mut self) -> Option<Result<Vec<u8>, Refused>> {
        let record = self.records.next().await?;
        Some(record.and_then(|record| self.encoder.encode(&record)))
    }
}

impl Reply for Download {
    /// A later error breaks the connection, and the file has no checksum.
    fn respond(self, cx: &Context) -> Response {
        let left_out = self.rest.records.left_out().to_vec();
        let first = cx.charged(self.first);
        let rest = stream::unfold((self.rest, cx.clone()), |(mut backup, cx)| async {
            let bytes = backup.next().await?.map(|bytes| cx.charged(bytes));
            let bytes = bytes.inspect_err(|error| tracing::warn!(%error, "a backup over HTTP has failed"));
            Some((bytes.map_err(|error| error.to_string()), (backup, cx)))
        });
        let body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
        let mut response = reply::response(StatusCode::OK, reply::FILE, body);
        name_left_out(response.headers_mut(), &left_out);
        response
    }

    #[cfg(test)]
    fn describe(_: &mut Schemas) -> serde_json::Value {
        serde_json::json!({ "200": described("The backup.", reply::FILE, file_schema()) })
    }
}

impl From<FileError> for Problem {
    fn from(error: FileError) -> Self {
        let advice = match error {
            FileError::NoBackup => ADVICE,
            _ => "",
        };
        Self::new(Code::Invalid, format!("{error}{advice}"))
    }
}

const RESTORE_METHOD: &str = "/cronos_db.ext.v1.ClusterService/Restore";
const ADVICE: &str =
    "; send it with `curl --data-binary`. An encrypted backup needs `chronon cluster restore`";
const UNKNOWN_RECORD: &str =
    "the backup has a record of an unknown kind; restore it with the version that wrote it, or a newer one";
