//! Encodes the items of a backup call, and adds the last record, which counts the others.

use super::records;
use chronon_broker::api::{Item, Refused};
use chronon_server::broker::Items;
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::{BackupEnd, BackupRecord};

pub(crate) struct RecordStream {
    /// `None` after the last record or an error.
    items: Option<Items>,
    count: u64,
}

impl RecordStream {
    pub(crate) fn new(items: Items) -> Self {
        Self { items: Some(items), count: 0 }
    }

    pub(crate) async fn next(&mut self) -> Option<Result<BackupRecord, Refused>> {
        let mut items = self.items.take()?;
        Some(match items.next().await {
            Some(Ok(Item::Record(record))) => {
                self.items = Some(items);
                self.count += 1;
                Ok(records::write(*record).into())
            }
            Some(Ok(_)) => Err(Refused::Unavailable(WRONG_ITEM.to_owned())),
            Some(Err(error)) => Err(error),
            None => Ok(What::End(BackupEnd { records: self.count }).into()),
        })
    }
}

const WRONG_ITEM: &str = "the broker sent an answer of another kind of call";
