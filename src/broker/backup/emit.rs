//! Sends the records of a backup to its client.

use crate::api::{BackupRecord, CallId, Item};
use crate::task::{Context, Step};

pub(super) fn write(cx: &mut Context<'_>, call: CallId, record: BackupRecord) -> Step<()> {
    emit(cx, call, |_| Ok((item(record.clone()), RECORD_BYTES)))
}

pub(super) fn emit(
    cx: &mut Context<'_>,
    call: CallId,
    make: impl FnMut(&mut Context<'_>) -> Step<(Item, usize)>,
) -> Step<()> {
    cx.emit(call, make)?;
    cx.once(|shared| shared.router.note_progress(&shared.scheduler, call))
}

pub(super) fn item(record: BackupRecord) -> Item {
    Item::Record(Box::new(record))
}

/// The assumed size of a record or an ending, without its event.
pub(super) const RECORD_BYTES: usize = 256;
