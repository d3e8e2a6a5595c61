//! Finishes an edit of a schedule that an earlier release began under schema 1 or 2.
//!
//! Those schemas' edit withdraws each occurrence that has not fired, and plans only later due times. So that release
//! first stored an *intent*, which names the instants at risk. Any broker publishes those whose ids are missing.
//! If the topic refuses some, a *successor* keeps them for a later attempt.

mod at_risk;
mod holder;

use std::sync::Arc;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Op;
use chronon_db::events::RecurringView;

use super::definition::Definition;
use super::moves::settle_schedule;
use super::records::ScheduleRecord;
use crate::api::{KnownTopic, Refused};
use crate::report::{Report, ScheduleNotice};
use crate::task::{Catch, Context, Next, Step};
use at_risk::AtRisk;
use holder::Appended;

/// The version of a schedule that an edit may replace.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
struct EditIntent {
    topic: String,
    topic_id: u32,
    schedule: String,
    /// The number of earlier intents of this edit.
    number: u32,
    /// A time of the log before the first intent.
    started_ms: i64,
    /// True if the edit's command fails once the schedule has another version. That of schema 1 replaces any.
    is_fenced: bool,
    /// `None` if the schedule does not exist.
    version: Option<Version>,
    /// The instants that a replacement of this version may drop.
    at_risk: Option<AtRisk>,
    /// The instants that earlier replacements may have dropped, and that the topic has refused so far.
    owed: Vec<AtRisk>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
struct Version {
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

/// Brings the intents of one schedule up to date. A call does that before it changes the schedule, because only the
/// current version shows when an edit has committed.
pub(crate) fn finish_edits(cx: &mut Context<'_>, topic: &str, schedule: &str) -> Step<()> {
    let holders = holder::list(cx, topic, schedule)?;
    cx.each(&holders, finish_edit).map(drop)
}

/// Publishes what an edit has dropped. Deletes the topic of its intents unless they are still needed.
///
/// The edit's command cannot commit later: all nodes of that release have stopped since.
pub(crate) fn finish_edit(cx: &mut Context<'_>, holder: &Arc<KnownTopic>) -> Step<Repair> {
    let (repair, _) = cx.repeat((Repair::Done, None), |cx, (repair, handled)| {
        let Some(intent) = holder::read_last(cx, holder)? else {
            return holder::discard(cx, holder).map(|()| Next::Done);
        };
        // An administrator has cancelled the event of the successor, whose id stays taken.
        if handled.replace(intent.number) == Some(intent.number) {
            return Ok(Next::Done);
        }
        let record = intent.locate(cx)?;
        let version = record.as_ref().map(|record| Version::of(&record.view));
        let is_current = version == intent.version;
        // After a delay of this broker, the record may be several versions newer than the intent.
        if !is_current && holder::read_last(cx, holder)?.is_none_or(|last| last.number != intent.number) {
            return Ok(Next::Again);
        }
        let owed = match &record {
            Some(record) => intent.make_up(cx, record)?,
            None => Vec::new(),
        };
        if owed.is_empty() {
            *repair = Repair::Done;
            return holder::discard(cx, holder).map(|()| Next::Done);
        }
        *repair = Repair::Refused;
        if is_current {
            return Ok(Next::Done);
        }
        let successor = EditIntent { number: intent.number + 1, version, at_risk: None, owed, ..intent };
        Ok(Next::again_if(holder::append(cx, holder, &successor)? == Appended::Overtaken))
    })?;
    Ok(repair)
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
}

impl Version {
    fn of(view: &RecurringView) -> Self {
        Self { revision: view.revision, made: view.made.op }
    }
}

pub(crate) const FINISH_EDIT: &str = "finish the edit of a schedule";
