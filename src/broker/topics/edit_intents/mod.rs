//! Finishes an edit of a schedule under schema 1 or 2, even if its call has broken off.
//!
//! Those schemas' edit withdraws each occurrence that has not fired, and plans only later due times. It cannot refuse
//! to commit late. So the broker first stores an *intent*, which names the instants at risk. After the commit, any
//! broker publishes those whose ids are missing. An intent is the only event of a hidden topic, because older
//! versions replicate that like any other.

mod at_risk;

use std::sync::Arc;
use std::time::Duration;

use chronon_core::catalog::CatalogCommand;
use chronon_core::codec;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::events::internal::EventData;
use chronon_core::events::{
    Due, EventName, EventView, EventsQuery, EventsView, Published, RecurringView, TopicConfig,
};
use chronon_core::types::{Hash, Op};

use super::catalog::{change, close_partitions, create, free_name, list_with_prefix};
use super::partition::prompt_views;
use super::publish::publish_all;
use super::schedule_moves::settle_schedule;
use super::schedules::COMMIT_MS_MAX;
use crate::api::internal::{INTENT_TOPIC_PREFIX, KnownTopic, Receipt, Refused};
use crate::recurrence;
use crate::report::{Report, ScheduleNotice};
use crate::scheduler::id_of;
use crate::task::{Catch, Context, Step, encoded};
use crate::units::span_ms;
pub(crate) use at_risk::{AtRisk, publish_unplanned};

/// The version of a schedule that an edit is about to replace.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(crate) struct EditIntent {
    pub topic: String,
    pub topic_id: u32,
    pub schedule: String,
    pub revision: Op,
    /// The op that has stored this version.
    pub made: Op,
    /// True if the edit's command fails once the schedule has another revision. That of schema 1 replaces any.
    pub is_fenced: bool,
    pub at_risk: AtRisk,
}

/// Finishes the edits of one schedule. A call does that before it changes the schedule, because only the current
/// version shows when an edit has committed.
pub(crate) fn finish_edits(cx: &mut Context<'_>, topic: &str, schedule: &str) -> Step<()> {
    let prefix = prefix_of(topic, schedule);
    // The first group activates schema 3 when all nodes are upgraded, so no call needs to ask the catalog afterwards.
    let holders = match cx.once(|shared| shared.knows_tagged_group())? {
        true => cx.once(|shared| Arc::new(shared.catalog.with_prefix(&prefix).cloned().collect()))?,
        false => list_with_prefix(cx, &prefix)?,
    };
    cx.each(&holders, |cx, holder| finish_edit(cx, holder, Duration::ZERO)).map(drop)
}

/// Finishes the edit of a topic that is at least `age` old. Deletes the topic unless the edit may still commit.
pub(crate) fn finish_edit(cx: &mut Context<'_>, holder: &Arc<KnownTopic>, age: Duration) -> Step<()> {
    let is_expired = span_ms(age) > COMMIT_MS_MAX;
    let Some(intent) = EditIntent::read(cx, holder)? else {
        return if is_expired { discard_intent(cx, holder) } else { Ok(()) };
    };
    let may_commit = match intent.make_up(cx).catch()? {
        Ok(found) => found.is_some_and(|found| intent.may_commit(&found)),
        // The topic refuses the occurrences, or this node cannot evaluate the rule. Neither may block other edits.
        Err(error @ Refused::Invalid(_)) if is_expired => {
            let notice = ScheduleNotice::NotMadeUp(error);
            cx.report(Report::Schedule { topic: intent.topic, schedule: intent.schedule, notice })?;
            false
        }
        Err(error @ Refused::Invalid(_)) => {
            return cx.report(Report::Retrying { action: FINISH_EDIT, error });
        }
        Err(error) => return Err(error.into()),
    };
    if may_commit && !is_expired { Ok(()) } else { discard_intent(cx, holder) }
}

/// Deletes the topic of an intent. Its name is never used again, so no cache has to forget it first.
pub(crate) fn discard_intent(cx: &mut Context<'_>, holder: &KnownTopic) -> Step<()> {
    let deleted =
        match change(cx, &holder.name, &CatalogCommand::Delete { name: holder.name.clone() }).catch()? {
            Err(Refused::NotFound(_)) => return Ok(()),
            result => result?,
        };
    close_partitions(cx, &deleted)?;
    free_name(cx, &deleted)
}

impl EditIntent {
    /// Returns the topic that holds the intent.
    pub(crate) fn store(&self, cx: &mut Context<'_>) -> Step<Arc<KnownTopic>> {
        let id = cx.once(|shared| shared.scheduler.random_id())?;
        let name = format!("{}{id:032x}", prefix_of(&self.topic, &self.schedule));
        let holder = create(cx, &name, 1, TopicConfig::default())?;
        let event = EventData {
            name: event_name(),
            ordering_key: String::new(),
            due: Due::In(KEPT_MS),
            expires: None,
            payload: encoded(self),
            meta: Vec::new(),
            allow_duplicate: false,
            fields: None,
        };
        let partition = cx.placement().nth(&holder, 0);
        let error = match publish_all(cx, &partition, vec![event]).catch()?.as_deref() {
            Ok([Receipt { published: Published::Accepted { .. }, .. }]) => return Ok(holder),
            Ok(receipts) => Refused::unexpected(&receipts),
            Err(error) => error.clone(),
        };
        // Its group may be down, and the topic of a retry gets another.
        cx.attempt(FINISH_EDIT, |cx| change(cx, &name, &CatalogCommand::Delete { name: name.clone() }))?;
        Err(error.into())
    }

    /// Follows the commit of the edit's command.
    pub(crate) fn finish(&self, cx: &mut Context<'_>, holder: &KnownTopic) -> Step<()> {
        self.make_up(cx)?;
        discard_intent(cx, holder)
    }

    fn read(cx: &mut Context<'_>, holder: &Arc<KnownTopic>) -> Step<Option<Self>> {
        let partition = cx.placement().nth(holder, 0);
        let query = |topic| EventsQuery::Event { topic, event: event_name() };
        let view = prompt_views(cx, std::slice::from_ref(&partition), query)?[0].clone()?;
        let EventsView::Event(Some(EventView { open: Some((_, stored)), .. })) = view else {
            return Ok(None);
        };
        let payload = cx.event(partition.group, stored)?.payload;
        cx.attempt(FINISH_EDIT, |_| {
            let unreadable =
                |error| Refused::invalid(format!("topic {} holds no intent: {error}", holder.name));
            Ok(codec::decode(payload.as_slice()).map_err(unreadable)?)
        })
    }

    /// Returns true if the edit's command may yet withdraw these instants from a schedule that has this state.
    fn may_commit(&self, found: &RecurringView) -> bool {
        // Under schema 1, the current version may be that of a concurrent edit or a retry.
        let is_continued =
            found.revision == found.made.op && recurrence::is_same(&found.rule, &self.at_risk.rule);
        found.revision == self.revision || (!self.is_fenced && is_continued)
    }

    /// Publishes what a replacement of the schedule has dropped, and returns the schedule. This is idempotent.
    fn make_up(&self, cx: &mut Context<'_>) -> Step<Option<RecurringView>> {
        let record = match settle_schedule(cx, &self.topic, &self.schedule).catch()? {
            Err(Refused::NotFound(_)) => None,
            result => result?.filter(|record| record.partition.topic.topic.number == self.topic_id),
        };
        let Some(record) = record else { return Ok(None) };
        if record.view.made.op != self.made {
            self.at_risk.publish_dropped(cx, &record)?;
        }
        Ok(Some(record.view))
    }
}

/// Returns the start of the names of the topics that hold the intents of one schedule.
fn prefix_of(topic: &str, schedule: &str) -> String {
    let hash = id_of(&Hash::of_pieces(&[topic.as_bytes(), b"\0", schedule.as_bytes()]));
    format!("{INTENT_TOPIC_PREFIX}{hash:032x}.")
}

fn event_name() -> EventName {
    EventName { partition_key: String::new(), message_id: "intent".to_owned() }
}

pub(crate) const FINISH_EDIT: &str = "finish the edit of a schedule";
/// An intent stays scheduled, so that no consumer receives it.
const KEPT_MS: u64 = 365 * 24 * 3_600_000;
