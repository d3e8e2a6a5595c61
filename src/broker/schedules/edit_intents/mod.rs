//! Finishes an edit of a schedule under schema 1 or 2, even if its call has broken off.
//!
//! Those schemas' edit withdraws each occurrence that has not fired, and plans only later due times. It cannot refuse
//! to commit late. So the broker first stores an *intent*, which names the instants at risk. After the commit, any
//! broker publishes those whose ids are missing.
//!
//! The command of schema 1 replaces any version, even that of its own retry. While it may still commit, a broker that
//! sees a new version therefore stores a *successor*, which names the instants at risk in that version.

mod at_risk;
mod holder;

use std::sync::Arc;
use std::time::Duration;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::events::RecurringView;
use chronon_core::types::Op;

use super::definition::{COMMIT_MS_MAX, Definition};
use super::moves::settle_schedule;
use super::records::ScheduleRecord;
use crate::api::{INTENT_TOPIC_PREFIX, KnownTopic, Partition, Refused};
use crate::report::{Report, ScheduleNotice};
use crate::task::{Catch, Context, Next, Step};
use crate::topics::decide_schema;
use crate::units::span_ms;
pub(crate) use at_risk::{AtRisk, publish_unplanned};
use holder::Appended;
pub(crate) use holder::{discard_intents, store_intent};

/// The version of a schedule that an edit may replace.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(crate) struct EditIntent {
    pub topic: String,
    pub topic_id: u32,
    pub schedule: String,
    /// The number of earlier intents of this edit.
    pub number: u32,
    /// A time of the log before the first intent.
    pub started_ms: i64,
    /// True if the edit's command fails once the schedule has another version. That of schema 1 replaces any.
    pub is_fenced: bool,
    /// `None` if the schedule does not exist.
    pub version: Option<Version>,
    /// The instants that a replacement of this version may drop.
    pub at_risk: Option<AtRisk>,
    /// The instants that earlier replacements may have dropped, and that the topic has refused so far.
    pub owed: Vec<AtRisk>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(crate) struct Version {
    /// A pause and a resumption change it too.
    revision: Op,
    /// The op that has stored the rule and the template.
    made: Op,
}

/// The result of an attempt to publish what an edit has dropped.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Repair {
    Done,
    /// The topic refuses the occurrences, or this node cannot evaluate the rule. The intent stays.
    Refused,
}

/// Tells whether the command of an edit may still commit.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum EditStage {
    Open,
    /// It has been answered, or is too old.
    Ended,
}

/// Brings the intents of one schedule up to date. A call does that before it changes the schedule, because only the
/// current version shows when an edit has committed.
pub(crate) fn finish_edits(cx: &mut Context<'_>, topic: &str, schedule: &str) -> Step<()> {
    let holders = holder::list(cx, topic, schedule)?;
    cx.each(&holders, |cx, holder| finish_edit(cx, holder, EditStage::Open)).map(drop)
}

/// Like [`finish_edits`], for many schedules. Returns the name of one whose dropped occurrences are still missing.
pub(crate) fn finish_edits_of_all(
    cx: &mut Context<'_>,
    topic: &str,
    schedules: &[RecurringView],
) -> Step<Option<String>> {
    let holders = holder::list_by_prefix(cx, INTENT_TOPIC_PREFIX)?;
    let unfinished = cx.each(&holders, |cx, holder| {
        let is_meant = |view: &&RecurringView| holder.name.starts_with(&holder::prefix_of(topic, &view.name));
        let Some(name) = cx.once(|_| schedules.iter().find(is_meant).map(|view| view.name.clone()))? else {
            return Ok(None);
        };
        Ok((finish_edit(cx, holder, EditStage::Open)? == Repair::Refused).then_some(name))
    })?;
    Ok(unfinished.iter().flatten().next().cloned())
}

/// Stores the successors that a change needs under schema 1, before its caller can count on the new version.
pub(crate) fn follow_change(cx: &mut Context<'_>, partition: &Partition, schedule: &str) -> Step<()> {
    if cx.once(|shared| shared.knows_tagged_group())? || decide_schema(cx, partition.group)? {
        return Ok(());
    }
    finish_edits(cx, &partition.topic.name, schedule)
}

/// Publishes what an edit has dropped. Deletes the topic of its intents unless they are still needed.
pub(crate) fn finish_edit(cx: &mut Context<'_>, holder: &Arc<KnownTopic>, stage: EditStage) -> Step<Repair> {
    let (repair, _) = cx.repeat((Repair::Done, None), |cx, (repair, handled)| {
        let Some(intent) = holder::read_last(cx, holder)? else {
            if stage == EditStage::Ended {
                discard_intents(cx, holder)?;
            }
            return Ok(Next::Done);
        };
        // An administrator has cancelled the event of the successor, whose id stays taken.
        if handled.replace(intent.number) == Some(intent.number) {
            return Ok(Next::Done);
        }
        let record = intent.locate(cx)?;
        let is_current = record.as_ref().map(|record| Version::of(&record.view)) == intent.version;
        // After a delay of this broker, the record may be several versions newer than the intent.
        if !is_current && holder::read_last(cx, holder)?.is_none_or(|last| last.number != intent.number) {
            return Ok(Next::Again);
        }
        let owed = match &record {
            Some(record) => intent.make_up(cx, record)?,
            None => Vec::new(),
        };
        *repair = if owed.is_empty() { Repair::Done } else { Repair::Refused };
        let may_commit = stage == EditStage::Open && (is_current || !intent.is_fenced);
        if !may_commit && owed.is_empty() {
            return discard_intents(cx, holder).map(|()| Next::Done);
        }
        if is_current {
            return Ok(Next::Done);
        }
        let successor = EditIntent {
            number: intent.number + 1,
            version: record.as_ref().map(|record| Version::of(&record.view)),
            at_risk: match record.as_ref().filter(|_| may_commit) {
                Some(record) => intent.next_at_risk(cx, record)?,
                None => None,
            },
            owed,
            ..intent
        };
        Ok(Next::again_if(holder::append(cx, holder, &successor)? == Appended::Overtaken))
    })?;
    Ok(repair)
}

impl EditStage {
    /// Returns the stage of an unanswered edit that is at least `age` old.
    pub(crate) fn at(age: Duration) -> Self {
        if span_ms(age) > COMMIT_MS_MAX { Self::Ended } else { Self::Open }
    }
}

impl EditIntent {
    fn locate(&self, cx: &mut Context<'_>) -> Step<Option<ScheduleRecord>> {
        Ok(match settle_schedule(cx, &self.topic, &self.schedule).catch()? {
            Err(Refused::NotFound(_)) => None,
            result => result?.filter(|record| record.partition.topic.topic.number == self.topic_id),
        })
    }

    /// Publishes what replacements of the schedule have dropped, and returns what is still owed. This is idempotent.
    fn make_up(&self, cx: &mut Context<'_>, record: &ScheduleRecord) -> Step<Vec<AtRisk>> {
        let mut owed = self.owed.clone();
        let is_replaced = self.version.is_some_and(|version| version.made != record.view.made.op);
        if is_replaced && let Some(at_risk) = &self.at_risk {
            // A later pause may leave out the instants after the replacement.
            let declared_ms = Definition::read(cx, record.partition.group, &record.view)?.declared_ms;
            owed.push(AtRisk { last_ms: at_risk.last_ms.min(declared_ms), ..at_risk.clone() });
        }
        match cx.each(&owed, |cx, range| range.publish_dropped(cx, record)).catch()? {
            Ok(_) => Ok(Vec::new()),
            Err(error @ Refused::Invalid(_)) => {
                let notice = ScheduleNotice::NotMadeUp(error);
                cx.report(Report::Schedule {
                    topic: self.topic.clone(),
                    schedule: self.schedule.clone(),
                    notice,
                })?;
                Ok(owed)
            }
            Err(error) => Err(error.into()),
        }
    }

    fn next_at_risk(&self, cx: &mut Context<'_>, record: &ScheduleRecord) -> Step<Option<AtRisk>> {
        // The new version has been planned since the start, unless it has taken over a plan.
        let accepted_ms =
            self.at_risk.iter().map(|at_risk| at_risk.accepted_ms).fold(self.started_ms, i64::min);
        AtRisk::of_unfired(cx, record, accepted_ms, self.started_ms + COMMIT_MS_MAX)
    }
}

impl Version {
    pub(crate) fn of(view: &RecurringView) -> Self {
        Self { revision: view.revision, made: view.made.op }
    }
}

pub(crate) const FINISH_EDIT: &str = "finish the edit of a schedule";
