//! Hands each command to the part of the state that executes it.

use alloc::vec::Vec;
use core::iter::repeat;

use crate::events::api::answer::{EventsAnswer, Settled};
use crate::events::api::command::{EventsCommand, SettleNotes, Succession};
use crate::events::api::error::{EventsError, check_name};
use crate::events::api::job_values::NoticeSubject;
use crate::events::api::jobs::DeclaredTask;
use crate::events::api::portions::SCOPES_MAX;
use crate::events::api::split::SPLIT_DEPTH_MAX;
use crate::events::api::values::{GrantId, Stored};
use crate::events::bounds::Bounds;
use crate::events::event::FieldTable;
use crate::events::fates::{check_final, check_notice, check_result, out_of_range};
use crate::events::group::Moment;
use crate::events::in_place::PublishInPlace;
use crate::events::log::{PAGE_BYTES_MAX, SEQ_MAX};
use crate::events::name::NameHash;
use crate::events::recurring::Plan;
use crate::events::schedule::Slot;
use crate::events::topic::WHY_BYTES_MAX;
use crate::events::{
    BATCH_MAX, CLAIM_MAX, CREDITS_MAX, EventsState, LEASE_MS_MAX, LEASE_MS_MIN, OCCURRENCES_MAX, check_range,
    ms,
};
use crate::model::Feature;
use chronon_core::types::{u64_of, usize_of};

impl EventsState {
    /// `index` is the command's place in its entry.
    pub(in crate::events) fn execute(
        &mut self,
        command: EventsCommand,
        fields: &FieldTable,
        index: u32,
        moment: Moment,
    ) -> Result<EventsAnswer, EventsError> {
        let first = Stored { op: moment.op, index, item: 0 };
        match command {
            EventsCommand::Open { topic, config, id } => self.open((topic, id), config, moment),
            EventsCommand::Close { topic, id } => Ok(self.close(&topic, id, moment)),
            EventsCommand::Inherit { topic, id, groups } => {
                self.partition_with_id(topic, id)?.inherit(&groups, moment).map(EventsAnswer::Inherited)
            }
            EventsCommand::Fence { topic, id, half } => {
                check_range("a split's bit", u64::from(half.bit), 0, u64::from(SPLIT_DEPTH_MAX - 1))?;
                self.partition_with_id(topic, id)?.fence(half, moment.now);
                Ok(EventsAnswer::Fenced)
            }
            EventsCommand::BoundLostTopics { first_seq, topic_id_max } => {
                self.rebuilds.bound(first_seq, topic_id_max);
                Ok(EventsAnswer::Done)
            }
            EventsCommand::Publish { topic, events } => {
                let events = (0..).zip(&events).map(|(item, event)| fields.in_place(event, item)).collect();
                self.publish(PublishInPlace { topic, events, hashes: Vec::new() }, index, moment)
            }
            EventsCommand::Forward { topic, source, settled, events } => {
                check_range("events", u64_of(events.len()), 1, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let source = partition.advance_source(&source, settled, events.len());
                let mut results = Vec::with_capacity(events.len());
                for (item, event) in (0..).zip(&events) {
                    let stored = Stored { item, ..first };
                    results.push(partition.forward(source, event, fields, stored, moment, agenda));
                }
                partition.grant(None, moment, agenda);
                Ok(EventsAnswer::Forwarded(results))
            }
            EventsCommand::Replace { topic, event, rearms } => {
                let (partition, agenda) = self.partition(&topic)?;
                let (published, cancelled) =
                    partition.replace((&event, rearms), fields, first, moment, agenda);
                partition.grant(None, moment, agenda);
                Ok(EventsAnswer::Replaced { published, cancelled })
            }
            EventsCommand::Cancel { topic, event } => {
                let (partition, agenda) = self.partition(&topic)?;
                Ok(EventsAnswer::Cancelled(partition.cancel_named(
                    NameHash::of(&event),
                    None,
                    moment.now,
                    agenda,
                )))
            }
            EventsCommand::CancelUnfinished { topic, event } => {
                let (partition, _) = self.partition(&topic)?;
                let places = partition.unfinished_places(NameHash::of(&event));
                self.cancel_places(&topic, &places, moment)
            }
            EventsCommand::CancelAt { topic, places } => self.cancel_places(&topic, &places, moment),
            EventsCommand::Reschedule { topic, event, offset, due, ttl_ms } => {
                let (partition, agenda) = self.partition(&topic)?;
                let due_ms = partition.reschedule_one((&event, offset), (due, ttl_ms), moment, agenda)?;
                partition.grant(None, moment, agenda);
                self.note_rescheduled(&topic, Slot { due_ms, offset });
                Ok(EventsAnswer::Rescheduled { offset, due_ms })
            }
            EventsCommand::Declare(declaration) => {
                let (partition, agenda) = self.partition(&declaration.topic)?;
                partition.declare(declaration, first, moment, agenda)
            }
            EventsCommand::Occur { topic, schedule, revision, after_ms, until_ms, events } => {
                check_range("occurrences", u64_of(events.len()), 0, OCCURRENCES_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let stored = |item| Stored { item, ..first };
                let plan = Plan { revision, after_ms, until_ms };
                partition.occur(&schedule, plan, (&events, stored), fields, moment, agenda)
            }
            EventsCommand::Pause { topic, schedule, pauses } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.pause(&schedule, pauses, moment, agenda)
            }
            EventsCommand::Forget { topic, schedule } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.forget_schedule(&schedule, moment.now, agenda)
            }
            EventsCommand::MakeGroup { topic, group, options } => {
                let (partition, _) = self.partition(&topic)?;
                partition.group_or_new(&group, &options, true, moment).map(|_| EventsAnswer::GroupMade)
            }
            EventsCommand::AlterGroup { topic, group, change } => {
                let (partition, _) = self.partition(&topic)?;
                partition.alter_group(&group, &change)
            }
            EventsCommand::PauseGroup { topic, group, pauses } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.pause_group(&group, pauses, moment, agenda)
            }
            EventsCommand::Seek { topic, group, to } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.seek(&group, to, moment, agenda)
            }
            EventsCommand::DeleteGroup { topic, group, force } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition.delete_group(&group, force, moment, agenda)
            }
            EventsCommand::Limit { topic, group, limits, share, is_copy } => {
                let (partition, agenda) = self.partition(&topic)?;
                limits.check().map_err(out_of_range)?;
                let has_portions = partition.schema.has(Feature::SafeDefaults);
                let number = partition.group_named(&group)?;
                let place = partition.place(number);
                let group = partition.groups.get_mut(&number).expect("the group was just found");
                if has_portions {
                    group.prepare_division(&limits, share, is_copy);
                }
                group.set_limits(place, limits, share, is_copy, moment, agenda);
                partition.grant(Some(number), moment, agenda);
                Ok(EventsAnswer::Done)
            }
            EventsCommand::MovePortions { topic, group, change } => {
                let (partition, agenda) = self.partition(&topic)?;
                check_range("scopes", u64_of(change.amounts.len()), 0, u64_of(SCOPES_MAX))?;
                let number = partition.group_named(&group)?;
                let place = partition.place(number);
                let end = partition.stable_end();
                let group = partition.groups.get_mut(&number).expect("the group was just found");
                let moved = group.move_portions(place, &change, end, moment, agenda);
                partition.grant(Some(number), moment, agenda);
                Ok(EventsAnswer::Moved(moved))
            }
            EventsCommand::DeclareTasks { topic, group, tasks } => {
                let (partition, agenda) = self.partition(&topic)?;
                DeclaredTask::check_all(&tasks).map_err(out_of_range)?;
                let number = partition.group_named(&group)?;
                partition.groups.get_mut(&number).expect("the group was just found").declare(&tasks);
                partition.grant(Some(number), moment, agenda);
                Ok(EventsAnswer::Done)
            }
            EventsCommand::Attach { topic, group, options, insists, member, credits, lease, worker } => {
                check_range("credits", u64::from(credits), 0, u64::from(CREDITS_MAX))?;
                check_range("a member's lease in ms", ms(lease), LEASE_MS_MIN, LEASE_MS_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_or_new(&group, &options, insists, moment)?;
                let place = partition.place(number);
                let mut options = options;
                if let Some(group) = partition.groups.get_mut(&number) {
                    group.attach(place, (member, credits, lease), moment, agenda)?;
                    options.clone_from(&group.head.options);
                }
                partition.grant(Some(number), moment, agenda);
                let open = partition.deliveries(number, member, GrantId::default());
                partition.name_worker(number, member, worker.as_deref(), moment);
                Ok(EventsAnswer::Attached { options, open })
            }
            EventsCommand::Claim { topic, group, options, insists, member, count, lease, worker } => {
                check_range("count", u64::from(count), 1, u64::from(CLAIM_MAX))?;
                check_range("a member's lease in ms", ms(lease), LEASE_MS_MIN, LEASE_MS_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_or_new(&group, &options, insists, moment)?;
                let granted = partition.claim(number, (member, count, lease), moment, agenda)?;
                let made_with = partition.groups.get(&number).map(|group| group.head.options.clone());
                partition.name_worker(number, member, worker.as_deref(), moment);
                Ok(EventsAnswer::Claimed { options: made_with.unwrap_or(options), granted })
            }
            EventsCommand::Settle { topic, group, member, settlements, after, notes } => {
                let SettleNotes { filtered, statuses, reports } = notes;
                let subjects = self.subjects_of(&topic, &settlements, &reports)?;
                check_range("settlements", u64_of(settlements.len()), 0, BATCH_MAX)?;
                let flagged =
                    settlements.into_iter().zip(filtered.into_iter().chain(repeat(false))).collect();
                let (partition, agenda) = self.partition(&topic)?;
                let answer =
                    partition.settle((&group, member), (flagged, &statuses), after, moment, agenda)?;
                let EventsAnswer::Settled { results, .. } = &answer else {
                    unreachable!("settlements have results")
                };
                for (report, subject) in reports.into_iter().zip(subjects) {
                    if let Some(subject) = subject
                        && results[usize_of(u64::from(report.index))] == Settled::Done
                    {
                        partition.record_report(&group, subject, report, moment);
                    }
                }
                Ok(answer)
            }
            EventsCommand::Detach { topic, group, member, begun } => {
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_named(&group)?;
                let place = partition.place(number);
                if let Some(group) = partition.groups.get_mut(&number) {
                    group.detach(place, (member, begun), moment, agenda)?;
                }
                partition.grant(Some(number), moment, agenda);
                Ok(EventsAnswer::Detached)
            }
            EventsCommand::NoteStale { topic, group } => {
                let (partition, _) = self.partition(&topic)?;
                let number = partition.group_named(&group)?;
                partition.groups.get_mut(&number).expect("the group was just found").stale_at =
                    Some(moment.now);
                Ok(EventsAnswer::Noted)
            }
            EventsCommand::Redrive { topic, group, letters } => {
                check_range("letters", u64_of(letters.len()), 1, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_named(&group)?;
                let count = partition.redrive(number, &letters, moment.now);
                partition.grant(Some(number), moment, agenda);
                Ok(EventsAnswer::Revived(count))
            }
            EventsCommand::Discard { topic, group, letters } => {
                check_range("letters", u64_of(letters.len()), 1, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                let number = partition.group_named(&group)?;
                let mut count = 0;
                for seq in letters {
                    let group = partition.groups.get_mut(&number);
                    if let Some(ended) = group.and_then(|group| group.discard(seq)) {
                        partition.settled(&ended, moment.now);
                        count += 1;
                    }
                }
                partition.apply_retention(moment, agenda);
                Ok(EventsAnswer::Revived(count))
            }
            EventsCommand::NoticePause { topic, group, mut why } => {
                let (partition, _) = self.partition(&topic)?;
                let number = partition.group_named(&group)?;
                if !partition.groups[&number].head.is_paused {
                    why.truncate(why.floor_char_boundary(WHY_BYTES_MAX));
                    partition.queue_notice(number, NoticeSubject::PausedEndpoint, why, moment);
                }
                Ok(EventsAnswer::Done)
            }
            EventsCommand::Noticed { topic, numbers } => {
                let (partition, _) = self.partition(&topic)?;
                check_range("notices", u64_of(numbers.len()), 0, BATCH_MAX)?;
                numbers.into_iter().for_each(|number| partition.jobs.notices.remove(number));
                Ok(EventsAnswer::Done)
            }
            EventsCommand::Append { log, transaction, batches, changes } => {
                self.append(&log, transaction, &batches, &changes, first, moment)
            }
            EventsCommand::Stage { transaction, parts } => {
                self.stage(transaction, &parts, fields, first, moment)
            }
            EventsCommand::Seal(transaction) => {
                Ok(self.transactions.join(transaction).map_or(EventsAnswer::TransactionOver, |own| {
                    own.is_sealed = true;
                    EventsAnswer::Sealed(!own.has_refusal)
                }))
            }
            EventsCommand::Resolve { decisions, floor } => {
                for (transaction, commits) in decisions {
                    let partitions = self.transactions.resolve(transaction);
                    self.resolve(partitions, (transaction, commits), moment);
                }
                self.transactions.raise_floor(floor);
                Ok(EventsAnswer::Done)
            }
            EventsCommand::Truncate { log, below } => {
                let (partition, agenda) = self.log(&log)?;
                Ok(EventsAnswer::Truncated(partition.truncate(below, moment, agenda)))
            }
            EventsCommand::Compact { log, superseded, tombstones, retention } => {
                check_range("events", u64_of(superseded.len().max(tombstones.len())), 0, BATCH_MAX)?;
                let (partition, agenda) = self.log(&log)?;
                Ok(EventsAnswer::Compacted(partition.compact(
                    &superseded,
                    (&tombstones, retention),
                    moment,
                    agenda,
                )))
            }
            EventsCommand::Cleaned { log, below, has_tombstones, ended } => {
                self.log(&log)?.0.note_cleaned(below, has_tombstones, ended, moment.now);
                Ok(EventsAnswer::Done)
            }
            EventsCommand::Hold { log, change, revision } => {
                let (partition, agenda) = self.log(&log)?;
                partition.move_hold(change, revision, moment, agenda);
                Ok(EventsAnswer::Done)
            }
            EventsCommand::Readmit { log, producer_max } => {
                self.log(&log)?.0.log.producers.readmit(producer_max);
                Ok(EventsAnswer::Done)
            }
            EventsCommand::Retain { topic, age, bytes, below } => {
                let (partition, agenda) = self.partition(&topic)?;
                let bounds = Bounds::ordered(moment.now, age, bytes, below);
                let (events, bytes) = partition.evict(&bounds, BATCH_MAX, moment, agenda);
                partition.apply_retention(moment, agenda);
                Ok(EventsAnswer::Retained { events, bytes })
            }
            EventsCommand::Carry { topic, id, events, ended } => {
                check_range("events", u64_of(events.len()), 0, BATCH_MAX)?;
                check_range("events that have ended", u64_of(ended.len()), 0, BATCH_MAX)?;
                let (partition, agenda) = self.partition(&topic)?;
                if partition.id != id {
                    return Err(EventsError::OtherTopic { topic, id: partition.id });
                }
                let stored = |item| Stored { item, ..first };
                let moved =
                    (0..).zip(&events).map(|(item, carried)| partition.relocate(carried, stored(item)));
                let moved = moved.collect();
                ended.into_iter().for_each(|seq| partition.evict_ended(seq, agenda));
                Ok(EventsAnswer::Carried(moved))
            }
            EventsCommand::History(command) => {
                Ok(EventsAnswer::History(self.change_history(command, moment.op)))
            }
            EventsCommand::Restore { topic, events } => {
                let statuses = events.iter().flat_map(|(_, statuses)| statuses);
                check_final(statuses.copied())?;
                self.restore(&topic, &events, fields, index, moment)
            }
            EventsCommand::Remember { topic, names } => {
                check_range("names", u64_of(names.len()), 1, BATCH_MAX)?;
                check_final(names.iter().map(|(_, status)| *status))?;
                let (partition, _) = self.partition(&topic)?;
                let taken = names.iter().map(|(past, status)| partition.remember_as(past, *status, moment));
                Ok(EventsAnswer::Remembered(taken.collect()))
            }
            EventsCommand::RestoreLog { log, events, end } => {
                check_range("events", u64_of(events.len()), 0, BATCH_MAX)?;
                let highest = events.iter().map(|event| event.seq).fold(end, u64::max);
                check_range("a sequence number", highest, 0, SEQ_MAX)?;
                let (partition, agenda) = self.log(&log)?;
                partition
                    .restore_log(&events, fields, end, first, moment, agenda)
                    .map(EventsAnswer::Published)
            }
            EventsCommand::RestoreSavings { log, savings } => {
                check_range("savings", u64_of(savings.len()), 0, BATCH_MAX)?;
                for saving in &savings {
                    check_range("a page", saving.page, 0, SEQ_MAX)?;
                    check_range("expanded bytes", saving.expanded_bytes, saving.saved_bytes, PAGE_BYTES_MAX)?;
                }
                let partition = self.log(&log)?.0;
                savings.into_iter().for_each(|saving| partition.backlog.savings.set(saving));
                Ok(EventsAnswer::Done)
            }
            EventsCommand::RestoreNotices { topic, notices } => {
                let (partition, _) = self.partition(&topic)?;
                check_range("notices", u64_of(notices.len()), 0, BATCH_MAX)?;
                notices.iter().try_for_each(check_notice)?;
                notices
                    .into_iter()
                    .for_each(|notice| partition.jobs.notices.push_restored(notice, moment.now));
                Ok(EventsAnswer::Done)
            }
            EventsCommand::RestoreResults { topic, rows } => {
                let (partition, _) = self.partition(&topic)?;
                check_range("results", u64_of(rows.len()), 0, BATCH_MAX)?;
                for (_, group, result) in &rows {
                    check_name("a consumer group's name", group)?;
                    check_result(result)?;
                }
                partition.restore_results(rows);
                Ok(EventsAnswer::Done)
            }
            EventsCommand::Reserve { topic, group, member, offsets } => {
                let (partition, agenda) = self.partition(&topic)?;
                check_range("events", u64_of(offsets.len()), 0, BATCH_MAX)?;
                partition.reserve((&group, member), &offsets, moment, agenda).map(EventsAnswer::Reserved)
            }
            EventsCommand::CancelHolder { topic, event } => {
                let (partition, agenda) = self.partition(&topic)?;
                partition
                    .cancel(&event, moment.now, agenda)
                    .map(|offset| EventsAnswer::CancelledHolder { offset })
            }
            EventsCommand::RescheduleHolder { topic, event, due } => {
                let (partition, agenda) = self.partition(&topic)?;
                let (offset, due_ms) = partition.reschedule(&event, due, moment, agenda)?;
                partition.grant(None, moment, agenda);
                self.note_rescheduled(&topic, Slot { due_ms, offset });
                Ok(EventsAnswer::Rescheduled { offset, due_ms })
            }
            EventsCommand::Recur { topic, schedule, rule, event, succession } => {
                let (partition, agenda) = self.partition(&topic)?;
                let known = partition.recurring.named(&schedule);
                let mut stays_paused = false;
                if let Succession::KeepsPause(revision) = succession {
                    if revision.is_some() && revision != known.map(|known| known.revision) {
                        return Err(EventsError::StalePlan(schedule));
                    }
                    stays_paused = known.is_some_and(|known| known.is_paused);
                }
                let answer = partition.recur(schedule.clone(), rule, (&event, first), moment, agenda)?;
                if stays_paused {
                    partition.pause(&schedule, true, moment, agenda)?;
                }
                Ok(answer)
            }
        }
    }
}
