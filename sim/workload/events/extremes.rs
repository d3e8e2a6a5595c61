//! Changes a command so that one of its values is at a limit or just beyond it, or so that it uses
//! an option that the clients otherwise leave alone.

use chronon_core::types::Nanos;
use chronon_db::events::{
    CLAIM_MAX, CREDITS_MAX, Disposition, EventsCommand, GroupOptions, KEY_BYTES_MAX, NewEvent, WHY_BYTES_MAX,
};

use crate::random::Draw;

/// Changes one value of `command`, if it has one with a limit. The result fits the smallest limit
/// on a command's size.
pub(super) fn stretch(command: &mut EventsCommand, draw: &mut Draw) {
    use EventsCommand as C;
    let beyond = u32::from(draw.coin());
    match (&mut *command, draw.below(4)) {
        (C::Publish { events, .. }, 0) => events.clear(),
        (C::Publish { events, .. }, _) => {
            events.truncate(1);
            stretch_event(&mut events[0], beyond, draw);
        }
        (C::Attach { topic, group, options, .. } | C::Claim { topic, group, options, .. }, 0) => {
            *command = C::MakeGroup { topic: topic.clone(), group: group.clone(), options: options.clone() };
        }
        (C::Attach { options, .. } | C::Claim { options, .. }, 1) => stretch_options(options, draw),
        (C::Attach { lease, .. } | C::Claim { lease, .. }, 2) => {
            *lease = Nanos::from_millis(*draw.pick(&[99, 100, 3_600_001]));
        }
        (C::Attach { credits, .. }, _) => *credits = CREDITS_MAX + beyond,
        (C::Claim { count, .. }, _) => *count = *draw.pick(&[0, CLAIM_MAX, CLAIM_MAX + 1]),
        (C::AlterGroup { change, .. }, _) => {
            change.ack_timeout = Some(Nanos::from_millis(*draw.pick(&[9, 10, 12 * 3_600_000 + 1])));
        }
        (C::Redrive { letters, .. } | C::Discard { letters, .. }, 0) => letters.clear(),
        (C::Settle { settlements, .. }, _) => {
            settlements.truncate(SETTLEMENTS_MAX);
            let mut reasons = settlements.iter_mut().filter_map(|one| match &mut one.disposition {
                Disposition::Nack { why, .. } | Disposition::Term { why } => Some(why),
                _ => None,
            });
            if let Some(why) = reasons.next() {
                // The limit falls inside the last character.
                *why = "x".to_owned() + &"é".repeat(WHY_BYTES_MAX / 2);
            }
        }
        _ => {}
    }
}

fn stretch_event(event: &mut NewEvent, beyond: u32, draw: &mut Draw) {
    event.payload.0.truncate(PAYLOAD_BYTES_MAX);
    let long = "k".repeat((KEY_BYTES_MAX + beyond) as usize);
    match draw.below(4) {
        0 => event.ordering_key = long,
        1 => event.name.partition_key = long,
        2 => {
            event.ordering_key.clear();
            event.name.partition_key.clear();
        }
        _ => event.meta.push(("long".to_owned(), long)),
    }
}

fn stretch_options(options: &mut GroupOptions, draw: &mut Draw) {
    if draw.coin() {
        options.ack_timeout = Nanos::from_millis(9);
    } else {
        options.filter.push(("of".to_owned(), "sim".to_owned()));
    }
}

/// The most settlements that fit a command beside a long reason.
const SETTLEMENTS_MAX: usize = 8;
/// The longest payload that fits a command beside a long key.
const PAYLOAD_BYTES_MAX: usize = 200;
