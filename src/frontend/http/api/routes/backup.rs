//! Downloads and restores the files of `chronon cluster backup`.

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::{StreamExt as _, stream};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::format::records;
use crate::format::{Decoder, Encoder, FileError, Latest, Restoring, decode};
use crate::http::api::context::Context;
use crate::http::api::model::numbers::Count;
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::{self, Json, Reply, Schemas};
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::{Backup, Item, Refused, Restore, RestoreProgress};
use chronon_server::broker::Items;
use chronon_wire::proto::ext::BackupEnd;
use chronon_wire::proto::ext::backup_record::What;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new("GET /v1/backup", "backUp", "Download a backup, which includes secrets", back_up),
        Route::upload("POST /v1/restore", "restore", "Restore a backup of up to 16 MiB", restore).job(),
    ]
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct BackupQuery {
    /// The only topic to back up.
    topic: Option<String>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RestoreQuery {
    /// True to pause the restored topics.
    paused: Option<bool>,
}

#[derive(Serialize, ToSchema)]
struct Restored {
    topics: Count,
    events: Count,
    /// The events that were left out because they have expired.
    expired: Count,
    /// The ids of earlier events, which are restored for deduplication.
    ids: Count,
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
    /// `None` after the last record.
    items: Option<Items>,
    encoder: Encoder,
    records: u64,
}

async fn back_up(cx: Context, query: BackupQuery, _: Nothing) -> Result<Download, Problem> {
    let items = Some(cx.stream(Backup { topics: query.topic.into_iter().collect() }));
    let mut rest = BackupStream { items, encoder: Encoder::default(), records: 0 };
    let first = rest.next().await.ok_or_else(Problem::unexpected)??;
    Ok(Download { first, rest })
}

async fn restore(cx: Context, query: RestoreQuery, file: Vec<u8>) -> Result<Json<Restored>, Problem> {
    // An empty call checks the caller's right before the file is read.
    let mut progress = cx
        .call(Restore { progress: RestoreProgress::default(), records: Vec::new(), is_last: false })
        .await?;
    let mut restoring = Restoring::new(verify(&cx, &file)?, query.paused.unwrap_or(false));
    let mut decoder = Decoder::open(&file[..])?;
    let (mut records, mut bytes) = (Vec::new(), 0);
    while let Some(encoded) = decoder.next_encoded()? {
        for what in restoring.records(decode(&encoded)?).into_iter().filter_map(|record| record.what) {
            records.extend(records::read(what)?);
        }
        bytes += encoded.len() + records::DECODED_BYTES;
        if bytes >= records::BATCH_BYTES {
            progress =
                cx.call(Restore { progress, records: std::mem::take(&mut records), is_last: false }).await?;
            bytes = 0;
        }
    }
    let progress = cx.call(Restore { progress, records, is_last: true }).await?;
    let RestoreProgress { topics, events, expired, ids, .. } = progress;
    let [topics, events, expired, ids] = [topics.into(), events, expired, ids].map(Count);
    Ok(Json(Restored { topics, events, expired, ids, warning: progress.warning() }))
}

/// Checks the whole file. Each record must keep to the limits of a gRPC restore before it is decoded.
fn verify(cx: &Context, file: &[u8]) -> Result<Latest, Problem> {
    let (mut decoder, mut latest) = (Decoder::open(file)?, Latest::default());
    while let Some(encoded) = decoder.next_encoded()? {
        let counted = cx.gateway().schema.count_request(RESTORE_METHOD, &encoded);
        counted.map_err(|status| FileError::Corrupt(status.message().to_owned()))?;
        let record = decode(&encoded)?;
        if record.what.is_none() {
            return Err(Problem::new(Code::Invalid, UNKNOWN_RECORD));
        }
        latest.note(&record);
    }
    Ok(latest)
}

impl BackupStream {
    async fn next(&mut self) -> Option<Result<Vec<u8>, Refused>> {
        let mut items = self.items.take()?;
        let what = match items.next().await {
            Some(Ok(Item::Record(record))) => {
                (self.items, self.records) = (Some(items), self.records + 1);
                records::write(*record)
            }
            Some(Ok(_)) => return Some(Err(Refused::Unavailable(WRONG_ITEM.to_owned()))),
            Some(Err(error)) => return Some(Err(error)),
            None => What::End(BackupEnd { records: self.records }),
        };
        Some(Ok(self.encoder.encode(&what.into())))
    }
}

impl Reply for Download {
    /// A later error breaks the connection, and the file has no checksum.
    fn respond(self, cx: &Context) -> Response {
        let first = cx.charged(self.first);
        let rest = stream::unfold((self.rest, cx.clone()), |(mut backup, cx)| async {
            let bytes = backup.next().await?.map(|bytes| cx.charged(bytes));
            let bytes = bytes.inspect_err(|error| tracing::warn!(%error, "a backup over HTTP has failed"));
            Some((bytes.map_err(|error| error.to_string()), (backup, cx)))
        });
        reply::response(StatusCode::OK, reply::FILE, Body::from_stream(stream::iter([Ok(first)]).chain(rest)))
    }

    fn describe(_: &mut Schemas) -> Value {
        json!({ "200": reply::described("The backup.", reply::FILE, reply::file_schema()) })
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
const WRONG_ITEM: &str = "the broker sent an answer of another kind of call";
const UNKNOWN_RECORD: &str =
    "the backup has a record of an unknown kind; restore it with the version that wrote it, or a newer one";
