//! Streams backups and restores. The last record counts the others, so that a restore can tell a
//! truncated or damaged backup from a whole one.

use axum::http::HeaderMap;
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Response, Status, Streaming};

use crate::format::{Format, RecordStream, read_into};
use crate::grpc::service::{Answers, Api, status};
use crate::shared::outage::name_left_out;
use chronon_broker::api::{Backup, Coverage, DamagedBackup, RestoreBatch, RestoreProgress};
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::{BackupRecord, BackupRequest, RestoreResponse};

impl Api {
    pub(super) async fn back_up(
        &self,
        request: BackupRequest,
    ) -> Result<Response<Answers<BackupRecord>>, Status> {
        if request.format != 0 {
            Format::check_written(request.format).map_err(|error| status(&error))?;
        }
        let coverage = Self::coverage();
        let call = Backup { topics: request.topics, coverage };
        let mut records = RecordStream::start(call, &self.0.status, |call| self.stream(call));
        // The head of the response names the partitions that are left out, so it waits for the first record.
        let first = if coverage == Coverage::Partial { records.next().await } else { None };
        let first = first.transpose().map_err(|error| status(&error))?;
        let mut headers = HeaderMap::new();
        name_left_out(&mut headers, records.left_out());
        let answers = stream::unfold(records, |mut records| async {
            let record = records.next().await?;
            Some((record.map_err(|error| status(&error)), records))
        });
        let mut response = Response::new(stream::iter(first.map(Ok)).chain(answers).boxed());
        *response.metadata_mut() = MetadataMap::from_headers(headers);
        Ok(response)
    }

    pub(super) async fn restore_all(
        &self,
        mut incoming: Streaming<BackupRecord>,
    ) -> Result<Response<RestoreResponse>, Status> {
        let mut progress = RestoreProgress::default();
        let mut batch = RestoreBatch::default();
        let data_loss = |damage: DamagedBackup| Status::data_loss(damage.to_string());
        let end = loop {
            // Restore the records so far when enough have come, or no further one is ready.
            let ready = if batch.is_full() { None } else { incoming.next().now_or_never() };
            if ready.is_none() && !batch.is_empty() {
                progress = self.ask(batch.take(progress, false)).await?;
            }
            let record = match ready {
                Some(record) => record,
                None => incoming.next().await,
            };
            let Some(record) = record.transpose()? else { break batch.check_end(None).map_err(data_loss) };
            match record.what {
                Some(What::End(end)) => break batch.check_end(Some(end.records)).map_err(data_loss),
                Some(what) => read_into(&mut batch, what).map_err(|error| status(&error))?,
                None => break Err(unknown(batch.total())),
            }
        };
        let progress = self.ask(batch.take(progress, end.is_ok())).await?;
        end?;
        let RestoreProgress { topics, events, expired, ids, .. } = progress;
        let mut response = Response::new(RestoreResponse { topics, events, expired, names: ids });
        if let Some(warning) = progress.warning() {
            response.metadata_mut().insert("warning", warning.parse().expect("the text is ASCII"));
        }
        if progress.is_incomplete() {
            response.metadata_mut().insert("chronon-incomplete", MetadataValue::from_static("true"));
        }
        Ok(response)
    }
}

fn unknown(count: u64) -> Status {
    Status::invalid_argument(format!(
        "record {count} of the backup is empty or of an unknown kind; restore with the Chronon version that \
         wrote the backup, or a newer one"
    ))
}
