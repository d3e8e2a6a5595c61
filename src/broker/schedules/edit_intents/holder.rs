//! The hidden topic whose events are the intents of one edit.
//!
//! Its name is `__chronon_edit.HASH.ID`. Nodes leave it out of listings and backups, let only administrators use it,
//! and delete it when the edit is finished.

use std::sync::Arc;

use chronon_core::codec;
use chronon_core::types::Hash;
use chronon_db::catalog::CatalogCommand;
use chronon_db::events::{Due, EventData, EventName, EventView, Published, query};

use super::{EditIntent, FINISH_EDIT};
use crate::api::{INTENT_TOPIC_PREFIX, KnownTopic, Partition, Receipt, Refused};
use crate::scheduler::id_of;
use crate::task::{Catch, Context, Next, Step, encoded};
use crate::topics::ask_promptly;
use crate::topics::publish_all;
use crate::topics::{change, close_partitions, free_name, list_with_prefix};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Appended {
    Stored,
    /// Another broker has stored an intent with this number, or has deleted the topic.
    Overtaken,
}

pub(super) fn append(cx: &mut Context<'_>, holder: &Arc<KnownTopic>, intent: &EditIntent) -> Step<Appended> {
    let event = EventData {
        name: event_name(intent.number),
        ordering_key: String::new(),
        due: Due::In(KEPT_MS),
        expires: None,
        payload: encoded(intent),
        meta: Vec::new(),
        allow_duplicate: false,
        fields: None,
    };
    let partition = cx.placement().nth(holder, 0);
    match publish_all(cx, &partition, vec![event]).catch()?.as_deref() {
        Ok([Receipt { published: Published::Accepted { .. }, .. }]) => Ok(Appended::Stored),
        Ok([Receipt { published: Published::Duplicate { .. }, .. }]) | Err(Refused::NotFound(_)) => {
            Ok(Appended::Overtaken)
        }
        Ok(receipts) => Err(Refused::unexpected(&receipts).into()),
        Err(error) => Err(error.clone().into()),
    }
}

pub(super) fn read_last(cx: &mut Context<'_>, holder: &Arc<KnownTopic>) -> Step<Option<EditIntent>> {
    let partition = cx.placement().nth(holder, 0);
    let (_, last) = cx.repeat((0, None), |cx, (number, last)| {
        let query = |holder: &Partition| query::Event { topic: holder.name(), event: event_name(*number) };
        let view = ask_promptly(cx, std::slice::from_ref(&partition), query)?[0].clone()?;
        let Some(Some(EventView { open: Some((_, stored)), .. })) = view else {
            return Ok(Next::Done);
        };
        *last = Some(stored);
        *number += 1;
        Ok(Next::Again)
    })?;
    let Some(stored) = last else { return Ok(None) };
    let payload = cx.event(partition.group, stored)?.payload;
    cx.attempt(FINISH_EDIT, |_| {
        let unreadable = |error| Refused::invalid(format!("topic {} holds no intent: {error}", holder.name));
        Ok(codec::decode(payload.as_slice()).map_err(unreadable)?)
    })
}

/// Deletes the topic of an edit's intents. Its name is never used again, so no cache has to forget it first.
pub(super) fn discard(cx: &mut Context<'_>, holder: &KnownTopic) -> Step<()> {
    let deleted =
        match change(cx, &holder.name, &CatalogCommand::Delete { name: holder.name.clone() }).catch()? {
            Err(Refused::NotFound(_)) => return Ok(()),
            result => result?,
        };
    close_partitions(cx, &deleted)?;
    free_name(cx, &deleted)
}

/// Lists the topics that hold the intents of one schedule.
pub(super) fn list(cx: &mut Context<'_>, topic: &str, schedule: &str) -> Step<Arc<Vec<Arc<KnownTopic>>>> {
    list_with_prefix(cx, &prefix_of(topic, schedule))
}

fn prefix_of(topic: &str, schedule: &str) -> String {
    let hash = id_of(&Hash::of_pieces(&[topic.as_bytes(), b"\0", schedule.as_bytes()]));
    format!("{INTENT_TOPIC_PREFIX}{hash:032x}.")
}

fn event_name(number: u32) -> EventName {
    EventName { partition_key: String::new(), message_id: format!("intent-{number}") }
}

/// An intent stays scheduled, so that no consumer receives it.
const KEPT_MS: u64 = 365 * 24 * 3_600_000;
