//! Encodes the items of a backup call, and adds the header and the last record, which counts the others.

use super::{Format, records};
use chronon_broker::api::internal::{Item, Refused};
use chronon_server::broker::internal::Items;
use chronon_wire::internal::ext::backup_record::What;
use chronon_wire::internal::ext::{BackupEnd, BackupHeader, BackupRecord};

pub(crate) struct RecordStream {
    /// `None` after the last record or an error.
    items: Option<Items>,
    format: Format,
    count: u64,
    /// The broker's first record, while the header goes before it.
    held: Option<What>,
}

impl RecordStream {
    pub(crate) fn new(items: Items, format: Format) -> Self {
        Self { items: Some(items), format, count: 0, held: None }
    }

    pub(crate) async fn next(&mut self) -> Option<Result<BackupRecord, Refused>> {
        let mut what = match self.held.take() {
            Some(held) => held,
            None => match self.next_of_broker().await? {
                Ok(what) => what,
                Err(error) => return Some(Err(error)),
            },
        };
        // The header waits for the broker's first record, so that a refused backup yields only its error.
        if self.count == 0 && self.format == Format::Second {
            self.held = Some(what);
            what = What::Header(BackupHeader { format: self.format as u32 });
        }
        if let What::End(end) = &mut what {
            end.records = self.count;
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
                None => return Some(Ok(What::End(BackupEnd::default()))),
            };
            if let Some(what) = records::write(*record, self.format) {
                self.items = Some(items);
                return Some(Ok(what));
            }
        }
    }
}

const WRONG_ITEM: &str = "the broker sent an answer of another kind of call";
