//! Encodes the items of a backup call, and adds the header and the last record, which counts the others.

use super::{losses, records};
use chronon_broker::api::internal::{self as api, Backup, Coverage, Item, Refused};
use chronon_broker::format::backup::{self, Format};
use chronon_server::broker::internal::Items;
use chronon_wire::internal::ext::backup_record::What;
use chronon_wire::internal::ext::{BackupEnd, BackupHeader, BackupRecord};

pub(crate) struct RecordStream {
    /// `None` after the last record or an error.
    items: Option<Items>,
    format: Format,
    /// The records so far, without the header.
    count: u64,
    /// The broker's first record, while the header goes before it.
    held: Option<What>,
    /// The counts of the data that the format has dropped so far.
    losses: BackupEnd,
    left_out: Vec<i32>,
}

impl RecordStream {
    /// Starts a backup through `begin`.
    pub(crate) fn start(mut call: Backup, format: Format, begin: impl FnOnce(Backup) -> Items) -> Self {
        // Format 1 cannot say that it is partial. During an outage, the broker's refusal names the other format.
        if format == Format::First && call.coverage == Coverage::Partial {
            call.coverage = Coverage::Safe;
        }
        Self {
            items: Some(begin(call)),
            format,
            count: 0,
            held: None,
            losses: BackupEnd::default(),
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
        if self.count == 0 && self.format == Format::Second {
            self.held = Some(what);
            what = What::Header(BackupHeader { format: self.format.number() });
        }
        self.count += 1;
        Some(Ok(what.into()))
    }

    async fn next_of_broker(&mut self) -> Option<Result<What, Refused>> {
        let mut items = self.items.take()?;
        loop {
            let record = match items.next().await {
                Some(Ok(Item::Record(record))) => record,
                Some(Ok(_)) => return Some(Err(Refused::Unavailable(WRONG_ITEM.to_owned()))),
                Some(Err(error)) => return Some(Err(error)),
                None => {
                    // A download, or a program with the released structs, does not show the counts.
                    if let Some(warning) = losses::loss_warning(&self.losses) {
                        tracing::warn!("a backup is incomplete: {warning}");
                    }
                    return Some(Ok(What::End(BackupEnd { records: self.count, ..self.losses })));
                }
            };
            if let api::BackupRecord::LeftOut(partitions) = &*record {
                self.left_out = partitions.ids();
            }
            let what = match self.format {
                Format::First => {
                    losses::count(&mut self.losses, &record);
                    records::write_first(*record)
                }
                Format::Second => Some(What::Encoded(backup::encode(&record).into())),
            };
            if let Some(what) = what {
                self.items = Some(items);
                return Some(Ok(what));
            }
        }
    }
}

const WRONG_ITEM: &str = "the broker sent an answer of another kind of call";
