//! Converts event commands between their base and extended forms.

use chronon_core::events::{
    Declaration, Disposition, EventStatus, EventsAnswer, EventsCommand, ExtendedAnswer, ExtendedCommand,
    InheritedGroup, PastEnd, Published,
};
use chronon_core::types::Op;

use crate::random::Draw;

/// Returns the extended form of about half of the commands that have one. `offsets` holds the
/// offsets of recently accepted events.
pub(super) fn extend(command: &EventsCommand, offsets: &[u64], draw: &mut Draw) -> Option<ExtendedCommand> {
    if draw.coin() {
        return None;
    }
    Some(match command.clone() {
        EventsCommand::Settle { topic, group, member, settlements, after } => {
            let marked = settlements.into_iter().map(|settlement| {
                let is_filtered = settlement.disposition == Disposition::Ack && draw.below(3) == 0;
                (settlement, is_filtered)
            });
            ExtendedCommand::Settle {
                topic,
                group,
                member,
                settlements: marked.collect(),
                statuses: Vec::new(),
                after,
            }
        }
        EventsCommand::Cancel { topic, event } => ExtendedCommand::Cancel { topic, event },
        EventsCommand::Reschedule { topic, event, due } if !offsets.is_empty() => {
            let offset = *draw.pick(offsets);
            let ttl_ms = draw.coin().then(|| draw.between(1, TTL_MS_MAX));
            ExtendedCommand::Reschedule { topic, event, offset, due, ttl_ms }
        }
        EventsCommand::Publish { topic, mut events } if !events.is_empty() && draw.below(3) == 0 => {
            ExtendedCommand::Replace { topic, event: events.swap_remove(0), rearms: events.len() % 2 == 1 }
        }
        EventsCommand::Recur { topic, schedule, rule, event } => {
            // No schedule has this revision, so a conditional change must be refused.
            let revision = (draw.below(4) == 0).then_some(Op::GENESIS);
            ExtendedCommand::Recur { topic, schedule, rule, event, revision }
        }
        EventsCommand::Restore { topic, events } => {
            let with_statuses = events.into_iter().map(|restored| {
                let statuses = restored.endings.iter().map(|_| *draw.pick(&ENDINGS)).collect();
                (restored, statuses)
            });
            ExtendedCommand::Restore { topic, events: with_statuses.collect() }
        }
        EventsCommand::Remember { topic, names } => {
            let with_status = names.into_iter().map(|past| match past.end {
                PastEnd::Settled => (past, *draw.pick(&ENDINGS)),
                PastEnd::Cancelled => (past, EventStatus::Cancelled),
                PastEnd::Expired => (past, EventStatus::Expired),
            });
            ExtendedCommand::Remember { topic, names: with_status.collect() }
        }
        _ => return None,
    })
}

/// Returns the base commands and replies that have the same effect on offsets, grants and due
/// times.
pub(crate) fn as_base(
    command: ExtendedCommand,
    answer: ExtendedAnswer,
) -> Vec<(EventsCommand, EventsAnswer)> {
    let cancels = |topic: &String, event: &_, offsets: Vec<u64>| -> Vec<_> {
        let cancel = EventsCommand::Cancel { topic: topic.clone(), event: Clone::clone(event) };
        offsets.into_iter().map(|offset| (cancel.clone(), EventsAnswer::Cancelled { offset })).collect()
    };
    match (command, answer) {
        (ExtendedCommand::Cancel { topic, event }, ExtendedAnswer::Cancelled(offsets)) => {
            cancels(&topic, &event, offsets)
        }
        (
            ExtendedCommand::Replace { topic, mut event, .. },
            ExtendedAnswer::Replaced { published, cancelled },
        ) => {
            let mut base = cancels(&topic, &event.name, cancelled);
            event.allow_duplicate = matches!(published, Published::Accepted { .. });
            let publish = EventsCommand::Publish { topic, events: vec![event] };
            base.insert(0, (publish, EventsAnswer::Published(vec![published])));
            base
        }
        (ExtendedCommand::Inherit { topic, groups, .. }, ExtendedAnswer::Inherited(true)) => {
            groups.into_iter().flat_map(|group| inherited(&topic, group)).collect()
        }
        (command, ExtendedAnswer::Base(answer)) => {
            base_command(command).map(|base| (base, answer)).into_iter().collect()
        }
        _ => Vec::new(),
    }
}

fn inherited(
    topic: &str,
    InheritedGroup { name, options, is_paused }: InheritedGroup,
) -> Vec<(EventsCommand, EventsAnswer)> {
    let make =
        EventsCommand::MakeGroup { topic: topic.to_owned(), group: name.clone(), options: options.clone() };
    let pause = EventsCommand::PauseGroup { topic: topic.to_owned(), group: name, pauses: true };
    let paused = is_paused.then_some((pause, EventsAnswer::GroupChanged { options, is_paused }));
    [(make, EventsAnswer::GroupMade)].into_iter().chain(paused).collect()
}

/// Returns the base command of the same name.
pub(super) fn base_command(command: ExtendedCommand) -> Option<EventsCommand> {
    fn firsts<A, B>(pairs: Vec<(A, B)>) -> Vec<A> {
        pairs.into_iter().map(|(first, _)| first).collect()
    }
    Some(match command {
        ExtendedCommand::Settle { topic, group, member, settlements, after, .. } => {
            EventsCommand::Settle { topic, group, member, settlements: firsts(settlements), after }
        }
        ExtendedCommand::Reschedule { topic, event, due, .. } => {
            EventsCommand::Reschedule { topic, event, due }
        }
        ExtendedCommand::Recur { topic, schedule, rule, event, .. }
        | ExtendedCommand::Declare(Declaration { topic, schedule, rule, event, .. }) => {
            EventsCommand::Recur { topic, schedule, rule, event }
        }
        ExtendedCommand::Restore { topic, events } => {
            EventsCommand::Restore { topic, events: firsts(events) }
        }
        ExtendedCommand::Remember { topic, names } => EventsCommand::Remember { topic, names: firsts(names) },
        _ => return None,
    })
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
