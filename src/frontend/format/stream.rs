//! Encodes the items of a backup call, and adds the header and the last record, which counts the others.

use chronon_broker::api::{self as api, Backup, Item, Refused};
use chronon_broker::format::backup::{self, Format, Source};
use chronon_server::broker::Items;
use chronon_server::status_cell::StatusCell;
use chronon_wire::proto::ext::backup_record::What;
use chronon_wire::proto::ext::{BackupEnd, BackupHeader, BackupRecord};

pub(crate) struct RecordStream {
    /// `None` after the last record or an error.
    items: Option<Items>,
    /// The node's status, until the first topic has got the backup's [`Source`].
    status: Option<StatusCell>,
    has_all_topics: bool,
    /// The records so far, without the header.
    count: u64,
    /// The broker's first record, while the header goes before it.
    held: Option<What>,
    left_out: Vec<i32>,
}

impl RecordStream {
    /// Starts a backup through `begin`.
    pub(crate) fn start(call: Backup, status: &StatusCell, begin: impl FnOnce(Backup) -> Items) -> Self {
        Self {
            status: Some(status.clone()),
            has_all_topics: call.topics.is_empty(),
            items: Some(begin(call)),
            count: 0,
            held: None,
            left_out: Vec::new(),
        }
    }

    /// Returns the partitions that the backup lacks. They are known after the first message.
    pub(crate) fn left_out(&self) -> &[i32] {
        &self.left_out
    }

    pub(crate) async fn next(&mut self) -> Option<Result<BackupRecord, Refused>> {
        if let Some(held) = self.held.take() {
            return Some(Ok(held.into()));
        }
        let mut what = match self.next_of_broker().await? {
            Ok(what) => what,
            Err(error) => return Some(Err(error)),
        };
        // The header waits for the broker's first record, so that a refused backup yields only its error.
        if self.count == 0 {
            self.held = Some(what);
            what = What::Header(BackupHeader { format: Format::Second.number() });
        }
        self.count += 1;
        Some(Ok(what.into()))
    }

    async fn next_of_broker(&mut self) -> Option<Result<What, Refused>> {
        let mut items = self.items.take()?;
        let record = match items.next().await {
            Some(Ok(Item::Record(record))) => record,
            Some(Ok(_)) => return Some(Err(Refused::Unavailable(WRONG_ITEM.to_owned()))),
            Some(Err(error)) => return Some(Err(error)),
            None => return Some(Ok(What::End(BackupEnd { records: self.count, ..BackupEnd::default() }))),
        };
        self.items = Some(items);
        if let api::BackupRecord::LeftOut(partitions) = &*record {
            self.left_out = partitions.ids();
        }
        let mut encoded = backup::encode(&record);
        if matches!(*record, api::BackupRecord::Topic { .. })
            && let Some(status) = self.status.take()
        {
            let report = status.get();
            let positions = report.groups.iter().map(|group| (group.group, group.applied)).collect();
            let source = Source { cluster: report.cluster, has_all_topics: self.has_all_topics, positions };
            source.append_to(&mut encoded);
        }
        Some(Ok(What::Encoded(encoded.into())))
    }
}

const WRONG_ITEM: &str = "the broker sent an answer of another kind of call";
