//! The part of backups and restores that concerns prepared transactions.
//!
//! A transaction returns with all its work, or the restore names it as left out. Open deliveries are in no backup, so
//! the restore grants the transaction the events that it acknowledges.
//!
//! A restore stages the events in an unnamed transaction. The command that ends the restore names and prepares them
//! all, so no client can commit one that a later attempt would restore again.

mod restored_acks;

use std::collections::BTreeMap;
use std::sync::Arc;

use chronon_core::types::GroupId;
use chronon_db::coordinator::{CoordinatorAnswer, CoordinatorQuery, PreparedTransaction, TransactionKey};
use chronon_db::events::{Due, EventData, Expires, StagedRow};

use super::cut::{Cut, Topics};
use super::emit::{RECORD_BYTES, emit, item, write};
use super::resume;
use crate::api::{
    BackupRecord, CallId, KnownTopic, Refused, RestoreProgress, SavedAck, StagedWork, Transact,
    TransactionRecord, event_bytes,
};
use crate::coordination::transactions;
use crate::task::{Catch, Context, Next, Step};
use crate::units::u64_of;

/// The backup of one transaction.
struct Reading<'a> {
    call: CallId,
    cut: &'a Cut,
    topics: &'a Topics,
    transaction: &'a PreparedTransaction,
}

/// Writes the prepared transactions that concern some topics. `is_whole` is true if those are all.
pub(super) fn write_all(
    cx: &mut Context<'_>,
    call: CallId,
    cut: &Cut,
    topics: &Topics,
    is_whole: bool,
) -> Step<()> {
    cx.repeat(0, |cx, after| {
        let page = match cut.ask_coordinator(cx, &CoordinatorQuery::PreparedAfter(*after))? {
            CoordinatorAnswer::Prepared(page) => page,
            other => return Err(Refused::unexpected(&other).into()),
        };
        let Some(last) = page.last() else { return Ok(Next::Done) };
        cx.each(&page, |cx, transaction| Reading { call, cut, topics, transaction }.write(cx, is_whole))?;
        *after = last.number;
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Keeps a record for [`prepare_all`].
pub(super) fn hold(progress: &mut RestoreProgress, record: &TransactionRecord) {
    match record {
        TransactionRecord::Event { topic, event, .. } => {
            // The old cluster has accepted it, but a restored older event may hold its id again.
            hold_work(
                progress,
                StagedWork::Event(topic.clone(), EventData { allow_duplicate: true, ..event.clone() }),
            );
        }
        TransactionRecord::Ack { ack, .. } => hold_work(progress, StagedWork::Ack(ack.clone())),
        TransactionRecord::Prepared { id, owner } => {
            let events = std::mem::take(&mut progress.staged);
            if progress.staged_bytes > STAGED_MIB_MAX << 20 || progress.prepared.len() >= PREPARED_MAX {
                let held = progress.prepared.values().flat_map(|(_, events)| events);
                progress.staged_bytes = held.map(bytes_of).sum();
                let limits = format!(
                    "a restore prepares at most {PREPARED_MAX} transactions, with {STAGED_MIB_MAX} MiB of events"
                );
                return note_left_out(progress, id, &limits);
            }
            progress.prepared.insert(id.clone(), (owner.clone(), events.values().cloned().collect()));
        }
        TransactionRecord::LeftOut { id, reason } => note_left_out(progress, id, reason),
    }
}

fn hold_work(progress: &mut RestoreProgress, work: StagedWork) {
    progress.staged_bytes += bytes_of(&work);
    if progress.staged_bytes <= STAGED_MIB_MAX << 20 {
        progress.staged.insert(u64_of(progress.staged.len()), work);
    }
}

fn bytes_of(work: &StagedWork) -> u64 {
    u64_of(
        RECORD_BYTES
            + match work {
                StagedWork::Event(_, event) => event_bytes(event),
                StagedWork::Ack(ack) => ack.group.len(),
            },
    )
}

fn events_of(work: &[StagedWork]) -> impl Iterator<Item = (&String, &EventData)> {
    work.iter().filter_map(|part| {
        if let StagedWork::Event(topic, event) = part { Some((topic, event)) } else { None }
    })
}

/// Prepares the transactions and ends the restore, in one command. Until then no client can end one, so a resumed
/// restore finds none of them.
pub(super) fn prepare_all(cx: &mut Context<'_>, progress: &mut RestoreProgress) -> Step<()> {
    let mut held = std::mem::take(&mut progress.prepared);
    let displaced = cx.once(|_| {
        let affected =
            held.iter().filter(|(_, (_, work))| restored_acks::has_displaced_input(progress, work));
        Vec::from_iter(affected.map(|(id, _)| id.clone()))
    })?;
    for id in &displaced {
        held.remove(id);
        note_left_out(progress, id, "another event has taken the message id of one that it acknowledges");
    }
    if held.is_empty() {
        return resume::end(cx, progress);
    }
    let now_ms = cx.wall_ms()?;
    let is_live =
        |(_, event): &(&String, &EventData)| !matches!(event.expires, Some(Expires::At(ms)) if ms <= now_ms);
    let bytes_max = cx.config().limits.bulk_bytes();
    let works = cx.once(|_| {
        Arc::new(Vec::from_iter(
            held.iter()
                .map(|(id, (_, work))| (id.clone(), divide(events_of(work).filter(is_live), bytes_max))),
        ))
    })?;
    let inputs = cx.once(|_| {
        Arc::new(restored_acks::locate(progress, held.values().map(|(_, work)| work.as_slice())))
    })?;
    let step_count = works.iter().map(|(_, parts)| parts.len() + 1).sum::<usize>()
        + 2 * inputs.iter().map(Vec::len).sum::<usize>();
    // Staging may time out, which another attempt can overcome.
    let failed = |error| {
        Refused::Unavailable(format!("cannot prepare the transactions ({error}); run the restore again"))
    };
    let staged = cx
        .each(&Vec::from_iter(works.iter().zip(inputs.iter())), |cx, ((id, parts), inputs)| {
            let reserve = |cx: &mut Context<'_>, index: usize| restored_acks::reserve(cx, id, &inputs[index]);
            transactions::stage_restored(cx, id, parts, (inputs.len(), &reserve), step_count)
        })
        .catch()?;

    let mut adopted = BTreeMap::new();
    for ((id, (owner, events)), number) in held.iter().zip(staged.map_err(failed)?.iter()) {
        match number {
            Ok(number) => {
                progress.expired += u64_of(events_of(events).filter(|event| !is_live(event)).count());
                adopted
                    .insert(id.clone(), (*number, owner.as_ref().map(|name| new_owner(progress, id, name))));
            }
            Err(obstacle) => note_left_out(progress, id, obstacle),
        }
    }
    let attempt = progress.mark.take().map(|mark| mark.attempt);
    Ok(transactions::adopt(cx, adopted, attempt).catch()?.map_err(failed)?)
}

fn note_left_out(progress: &mut RestoreProgress, id: &str, obstacle: &str) {
    progress.notices.add(&format!("the prepared transaction {id} is left out, because {obstacle}"));
}

impl Reading<'_> {
    fn write(&self, cx: &mut Context<'_>, is_whole: bool) -> Step<()> {
        let PreparedTransaction { number, id, owner, .. } = self.transaction;
        let query = CoordinatorQuery::Transaction(TransactionKey::Named(id.clone()));
        let groups = match self.cut.ask_coordinator(cx, &query)? {
            CoordinatorAnswer::Transaction(view) => Vec::from_iter(view.groups),
            other => return Err(Refused::unexpected(&other).into()),
        };
        if groups.iter().any(|group| self.cut.outage.has_group(*group)) {
            return leave_out(
                cx,
                self.call,
                self.transaction,
                "it has work in a consensus group that was down",
            );
        }
        let pages = cx.each(&groups, |cx, group| self.cut.staged(cx, *group, *number, None))?;
        // A backup of all topics lacks only deleted ones, whose work is void.
        if !is_whole {
            let topic_ids = || pages.iter().flatten().flat_map(|page| &page.topic_ids);
            if topic_ids().all(|id| self.topic(*id).is_none()) {
                return Ok(());
            }
            if pages.contains(&None) || topic_ids().any(|id| self.topic(*id).is_none()) {
                return leave_out(
                    cx,
                    self.call,
                    self.transaction,
                    "it has work in topics outside the backup",
                );
            }
        }
        cx.each(&groups, |cx, group| self.write_events(cx, *group))?;
        cx.each(&groups, |cx, group| self.write_acks(cx, *group))?;
        let record = TransactionRecord::Prepared { id: id.clone(), owner: owner.clone() };
        write(cx, self.call, BackupRecord::Transaction(record))
    }

    fn write_events(&self, cx: &mut Context<'_>, group: GroupId) -> Step<()> {
        cx.repeat(None, |cx, after| {
            let page = self.cut.staged(cx, group, self.transaction.number, *after)?.unwrap_or_default();
            cx.each(&page.rows, |cx, row| self.write_event(cx, group, row))?;
            *after = page.rows.last().map(|last| (last.partition_number, last.offset));
            Ok(Next::again_if(after.is_some()))
        })?;
        Ok(())
    }

    fn write_acks(&self, cx: &mut Context<'_>, group: GroupId) -> Step<()> {
        cx.repeat(None, |cx, after| {
            let rows = self.cut.staged_acks(cx, group, self.transaction.number, *after)?;
            cx.each(&rows, |cx, row| {
                let Some(known) = self.topic(row.log.id) else { return Ok(()) };
                let partition = cx.placement().partition_in(known, group, &row.log.topic);
                let partition_id = partition.ok_or_else(|| Refused::unexpected(row))?.id;
                let ack = SavedAck { group: row.group.clone(), partition_id, offset: row.offset };
                write(
                    cx,
                    self.call,
                    BackupRecord::Transaction(TransactionRecord::Ack {
                        id: self.transaction.id.clone(),
                        ack,
                    }),
                )
            })?;
            *after = rows.last().map(|last| last.cursor);
            Ok(Next::again_if(after.is_some()))
        })?;
        Ok(())
    }

    fn write_event(&self, cx: &mut Context<'_>, group: GroupId, row: &StagedRow) -> Step<()> {
        let Some(known) = self.topic(row.log.id) else { return Ok(()) };
        let partition = cx.placement().partition_in(known, group, &row.log.topic);
        let partition = partition.ok_or_else(|| Refused::unexpected(row))?;
        emit(cx, self.call, |cx| {
            let (accepted_at, mut event) = cx.next_event(group, row.stored, [])?;
            let origin = partition.origin_of(row.offset, accepted_at, &event);
            event.fields_mut().origin = Some(origin);
            event.due = Due::At(row.due_ms);
            event.expires = row.expires_ms.map(Expires::At);
            let bytes = event_bytes(&event) + RECORD_BYTES;
            let record = TransactionRecord::Event {
                id: self.transaction.id.clone(),
                topic: known.name.clone(),
                event,
            };
            Ok((item(BackupRecord::Transaction(record)), bytes))
        })
    }

    fn topic(&self, number: u32) -> Option<&Arc<KnownTopic>> {
        self.topics.iter().find(|known| known.topic.number == number)
    }
}

fn leave_out(
    cx: &mut Context<'_>,
    call: CallId,
    transaction: &PreparedTransaction,
    reason: &str,
) -> Step<()> {
    let record = TransactionRecord::LeftOut { id: transaction.id.clone(), reason: reason.to_owned() };
    write(cx, call, BackupRecord::Transaction(record))
}

fn new_owner(progress: &mut RestoreProgress, id: &str, name: &String) -> String {
    if !progress.namesakes.contains_key(name) {
        return name.clone();
    }
    progress.notices.add(&format!(
        "only an administrator can end transaction {id} now, because its owner {name} has other rights in this cluster"
    ));
    NOBODY.to_owned()
}

/// Divides events into the work of commands. The overhead of each also bounds their number.
fn divide<'a>(events: impl Iterator<Item = (&'a String, &'a EventData)>, bytes_max: usize) -> Vec<Transact> {
    let mut parts: Vec<Transact> = Vec::new();
    let mut part_bytes = 0;
    for (topic, event) in events {
        let staged = (topic.clone(), event.clone());
        let bytes = event_bytes(event) + RECORD_BYTES;
        part_bytes += bytes;
        match parts.last_mut() {
            Some(part) if part_bytes <= bytes_max => part.events.push(staged),
            _ => {
                parts.push(Transact { acks: Vec::new(), events: vec![staged] });
                part_bytes = bytes;
            }
        }
    }
    parts
}

/// The size of the events that a restore holds in memory for its transactions.
const STAGED_MIB_MAX: u64 = 256;
/// The ids and owners of this many transactions fit into one command.
const PREPARED_MAX: usize = 1000;
/// An owner that no identity can be, because of the tab. Any caller could end a transaction without an owner.
const NOBODY: &str = "administrators\tonly";
