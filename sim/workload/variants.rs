//! The richer variants of event commands, and their reduction to the elementary commands that the models follow.

use chronon_core::types::Op;
use chronon_db::events::{
    Declaration, Disposition, EventStatus, EventsAnswer, EventsCommand, InheritedGroup, PastEnd, Published,
    Succession,
};
use chronon_db::model::PartitionName;

use crate::random::Draw;

/// Returns a richer variant of about half of the commands that have one. `offsets` holds the
/// offsets of recently accepted events.
pub(super) fn vary(command: &EventsCommand, offsets: &[u64], draw: &mut Draw) -> Option<EventsCommand> {
    if draw.coin() {
        return None;
    }
    Some(match command.clone() {
        EventsCommand::Settle { topic, group, member, settlements, after, mut notes } => {
            for settlement in &settlements {
                notes.filtered.push(settlement.disposition == Disposition::Ack && draw.below(3) == 0);
            }
            EventsCommand::Settle { topic, group, member, settlements, after, notes }
        }
        EventsCommand::CancelHolder { topic, event } => EventsCommand::Cancel { topic, event },
        EventsCommand::RescheduleHolder { topic, event, due } if !offsets.is_empty() => {
            let offset = *draw.pick(offsets);
            let ttl_ms = draw.coin().then(|| draw.between(1, TTL_MS_MAX));
            EventsCommand::Reschedule { topic, event, offset, due, ttl_ms }
        }
        EventsCommand::Publish { topic, mut events } if !events.is_empty() && draw.below(3) == 0 => {
            EventsCommand::Replace { topic, event: events.swap_remove(0), rearms: events.len() % 2 == 1 }
        }
        EventsCommand::Recur { topic, schedule, rule, event, .. } => {
            // No schedule has this revision, so a conditional change must be refused.
            let revision = (draw.below(4) == 0).then_some(Op::GENESIS);
            EventsCommand::Recur {
                topic,
                schedule,
                rule,
                event,
                succession: Succession::KeepsPause(revision),
            }
        }
        EventsCommand::Restore { topic, events } => {
            let with_statuses = events.into_iter().map(|(restored, _)| {
                let statuses = restored.endings.iter().map(|_| *draw.pick(&ENDINGS)).collect();
                (restored, statuses)
            });
            EventsCommand::Restore { topic, events: with_statuses.collect() }
        }
        EventsCommand::Remember { topic, names } => {
            let with_status = names.into_iter().map(|(past, _)| match past.end {
                PastEnd::Settled => (past, *draw.pick(&ENDINGS)),
                PastEnd::Cancelled => (past, EventStatus::Cancelled),
                PastEnd::Expired => (past, EventStatus::Expired),
            });
            EventsCommand::Remember { topic, names: with_status.collect() }
        }
        _ => return None,
    })
}

/// Returns the elementary commands and replies that have the same effect on offsets, grants and due times.
pub(crate) fn elementary(command: EventsCommand, answer: EventsAnswer) -> Vec<(EventsCommand, EventsAnswer)> {
    let cancels = |topic: &PartitionName, event: &_, offsets: Vec<u64>| -> Vec<_> {
        let cancel = EventsCommand::CancelHolder { topic: topic.clone(), event: Clone::clone(event) };
        offsets.into_iter().map(|offset| (cancel.clone(), EventsAnswer::CancelledHolder { offset })).collect()
    };
    match (command, answer) {
        (EventsCommand::Cancel { topic, event }, EventsAnswer::Cancelled(offsets)) => {
            cancels(&topic, &event, offsets)
        }
        (
            EventsCommand::Replace { topic, mut event, .. },
            EventsAnswer::Replaced { published, cancelled },
        ) => {
            let mut steps = cancels(&topic, &event.name, cancelled);
            event.allow_duplicate = matches!(published, Published::Accepted { .. });
            let publish = EventsCommand::Publish { topic, events: vec![event] };
            steps.insert(0, (publish, EventsAnswer::Published(vec![published])));
            steps
        }
        (EventsCommand::Inherit { topic, groups, .. }, EventsAnswer::Inherited(true)) => {
            groups.into_iter().flat_map(|group| inherited(&topic, group)).collect()
        }
        (
            EventsCommand::Inherit { .. } | EventsCommand::Fence { .. } | EventsCommand::NoteStale { .. },
            _,
        ) => Vec::new(),
        (EventsCommand::Reschedule { topic, event, due, .. }, answer) => {
            vec![(EventsCommand::RescheduleHolder { topic, event, due }, answer)]
        }
        (EventsCommand::Declare(Declaration { topic, schedule, rule, event, revision, .. }), answer) => {
            let succession = Succession::KeepsPause(revision);
            vec![(EventsCommand::Recur { topic, schedule, rule, event, succession }, answer)]
        }
        said => vec![said],
    }
}

fn inherited(
    topic: &PartitionName,
    InheritedGroup { name, options, is_paused }: InheritedGroup,
) -> Vec<(EventsCommand, EventsAnswer)> {
    let make =
        EventsCommand::MakeGroup { topic: topic.clone(), group: name.clone(), options: options.clone() };
    let pause = EventsCommand::PauseGroup { topic: topic.clone(), group: name, pauses: true };
    let paused = is_paused.then_some((pause, EventsAnswer::GroupChanged { options, is_paused }));
    [(make, EventsAnswer::GroupMade)].into_iter().chain(paused).collect()
}

/// The statuses that a backup can give a finished delivery.
const ENDINGS: [EventStatus; 5] = [
    EventStatus::Processed,
    EventStatus::Skipped,
    EventStatus::Filtered,
    EventStatus::Discarded,
    EventStatus::Dropped,
];
const TTL_MS_MAX: u64 = 3000;
