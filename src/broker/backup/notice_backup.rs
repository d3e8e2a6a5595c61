//! Saves and restores the notices of failures that wait for their failure topics.
//!
//! A restored notice keeps its message id. The cut may lie between its publish and its removal, so the restore queues it
//! only after the failure topic has its events and ids.

use chronon_db::events::{WrittenNotice, command, query};

use super::cut::Cut;
use super::emit::{RECORD_BYTES, emit, item};
use super::resume;
use crate::api::{BackupRecord, CallId, Partition, RestoreProgress, SavedNotice};
use crate::task::{Context, Next, Step};
use crate::{notices, topics};

pub(super) fn write_all(cx: &mut Context<'_>, call: CallId, cut: &Cut, partition: &Partition) -> Step<()> {
    cx.repeat(0, |cx, number| {
        let query = query::NoticesFrom { topic: partition.name(), number: *number };
        let page = cut.ask(cx, partition, query)?.1.unwrap_or_default();
        let rows = page.as_ref().as_ref().map_or(&[][..], |page| &page.rows);
        let Some((last, ..)) = rows.last() else { return Ok(Next::Done) };
        *number = last + 1;
        let written = notices::write_all(cx, partition, rows)?;
        cx.each(&Vec::from_iter(written.iter().flatten()), |cx, &notice| {
            emit(cx, call, |_| {
                let topic = partition.topic.name.clone();
                let saved = SavedNotice { topic, position: partition.position(), notice: notice.clone() };
                Ok((item(BackupRecord::Notice(saved)), bytes_of(notice)))
            })
        })?;
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Restores the leading notices of `records` that belong to the partition of the first and fit into one command.
/// Returns their number.
pub(super) fn restore(
    cx: &mut Context<'_>,
    progress: &RestoreProgress,
    first: &SavedNotice,
    records: &[BackupRecord],
) -> Step<usize> {
    let notices = batch(first, records, cx.config().limits.bulk_bytes());
    let count = notices.len();
    let known = resume::own_topic(cx, progress, &first.topic)?;
    // The topic may have fewer partitions here. Any of them can publish a notice.
    let partition = cx.placement().nth(&known, first.position % known.topic.partitions);
    topics::command(cx, &partition, &command::RestoreNotices { topic: partition.name(), notices })?;
    Ok(count)
}

fn batch(first: &SavedNotice, records: &[BackupRecord], bytes_max: usize) -> Vec<WrittenNotice> {
    let mut notices = Vec::new();
    let mut bytes = 0;
    for record in records {
        let BackupRecord::Notice(next) = record else { break };
        bytes += bytes_of(&next.notice);
        let is_elsewhere = next.topic != first.topic || next.position != first.position;
        if is_elsewhere || (bytes > bytes_max && !notices.is_empty()) {
            break;
        }
        notices.push(next.notice.clone());
    }
    notices
}

/// The overhead also keeps the number of notices within a command's limit.
fn bytes_of(WrittenNotice { target, message_id, kind, body }: &WrittenNotice) -> usize {
    target.len() + message_id.len() + kind.len() + body.len() + RECORD_BYTES
}
