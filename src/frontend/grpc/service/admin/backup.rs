//! Streams backups and restores. The last record counts the others, so that a restore can tell a
//! truncated or damaged backup from a whole one.

use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use tonic::{Response, Status, Streaming};

use crate::format::records;
use crate::grpc::service::{Answers, Api, status, wrong_item};
use chronon_broker::api::{Backup, Item, Restore, RestoreProgress};
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::{BackupEnd, BackupRecord, RestoreResponse};

impl Api {
    pub(super) fn back_up(&self, topics: Vec<String>) -> Answers<BackupRecord> {
        let records = stream::unfold(Some((self.stream(Backup { topics }), 0)), |state| async {
            let (mut items, records) = state?;
            let (what, next) = match items.next().await {
                Some(Ok(Item::Record(record))) => (Ok(records::write(*record)), Some((items, records + 1))),
                Some(Ok(_)) => (Err(wrong_item()), None),
                Some(Err(error)) => (Err(status(&error)), None),
                None => (Ok(What::End(BackupEnd { records })), None),
            };
            Some((what.map(|what| BackupRecord { what: Some(what) }), next))
        });
        records.boxed()
    }

    pub(super) async fn restore_all(
        &self,
        mut incoming: Streaming<BackupRecord>,
    ) -> Result<Response<RestoreResponse>, Status> {
        let (mut progress, mut records, mut bytes) = (RestoreProgress::default(), Vec::new(), 0);
        for count in 0.. {
            // Restore the records so far when enough have come, or no further one is ready.
            let ready = if bytes < records::BATCH_BYTES { incoming.next().now_or_never() } else { None };
            if ready.is_none() && !records.is_empty() {
                progress = self
                    .ask(Restore { progress, records: std::mem::take(&mut records), is_last: false })
                    .await?;
                bytes = 0;
            }
            let record = match ready {
                Some(record) => record,
                None => incoming.next().await,
            };
            let what = record
                .transpose()?
                .ok_or_else(|| truncated(count))
                .and_then(|record| record.what.ok_or_else(|| unknown(count)));
            let end = match what {
                Ok(What::End(BackupEnd { records })) if records == count => Ok(()),
                Ok(What::End(BackupEnd { records })) => Err(Status::data_loss(format!(
                    "the backup is damaged: it should have {records} records, but has {count}"
                ))),
                Ok(what) => {
                    bytes += what.encoded_len() + records::DECODED_BYTES;
                    records.extend(records::read(what).map_err(|error| status(&error))?);
                    continue;
                }
                Err(error) => Err(error),
            };
            progress = self.ask(Restore { progress, records, is_last: end.is_ok() }).await?;
            end?;
            break;
        }
        let RestoreProgress { topics, events, expired, ids, .. } = progress;
        let mut response = Response::new(RestoreResponse { topics, events, expired, names: ids });
        if let Some(warning) = progress.warning() {
            response.metadata_mut().insert("warning", warning.parse().expect("the text is ASCII"));
        }
        Ok(response)
    }
}

fn truncated(count: u64) -> Status {
    Status::data_loss(format!(
        "the backup is truncated after {count} records, so the restore is incomplete; delete the restored \
         topics, and restore a complete backup"
    ))
}

fn unknown(count: u64) -> Status {
    Status::invalid_argument(format!(
        "record {count} of the backup is empty or of an unknown kind; restore with the Chronon version that \
         wrote the backup, or a newer one"
    ))
}
