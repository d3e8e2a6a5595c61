//! Encodes the final statuses of events in a backup.
//!
//! Format 1 has no field for them. There, an ending without attempts carries the status word in `why`, and a
//! message id carries a number above the `BackedUpEnd` values in `end`. Version 0.1.0 treats both as "settled".

use bytes::Bytes;
use chronon_core::events::{DeadLetter, Ending, EventStatus, NameHash, PastEnd, PastName};

use super::Format;
use crate::shared::convert::{at_ms, millis};
use crate::shared::fates::read_status;
use chronon_broker::api::internal::Refused;
use chronon_wire::internal::ext::{BackedUpEnd, BackedUpEnding, BackedUpName};

pub(super) fn write_ending(
    Ending { group, dead }: Ending,
    status: EventStatus,
    format: Format,
) -> BackedUpEnding {
    let mut ending = BackedUpEnding { consumer_group: group, ..BackedUpEnding::default() };
    match format {
        Format::First if status == EventStatus::Processed => {}
        Format::First => ending.why = status.word().to_owned(),
        Format::Second => ending.status = status.word().to_owned(),
    }
    match dead {
        Some(DeadLetter { attempts, at, why }) => {
            BackedUpEnding { attempts, died_ts: millis(at), why, ..ending }
        }
        None => ending,
    }
}

pub(super) fn read_ending(ending: BackedUpEnding) -> Result<(Ending, EventStatus), Refused> {
    let BackedUpEnding { consumer_group: group, attempts, died_ts, why, status } = ending;
    let implied = match attempts {
        0 => read_status(&why).unwrap_or(EventStatus::Processed),
        _ => EventStatus::Dead,
    };
    let dead = (attempts > 0).then(|| DeadLetter { attempts, at: at_ms(died_ts), why });
    Ok((Ending { group, dead }, stated_or(&status, implied)?))
}

pub(super) fn write_name(past: &PastName, status: EventStatus, format: Format) -> BackedUpName {
    let end = match status {
        EventStatus::Cancelled => PastEnd::Cancelled,
        EventStatus::Expired => PastEnd::Expired,
        _ => PastEnd::Settled,
    };
    let name = past_name(&PastName { end, ..*past });
    match format {
        Format::First => {
            let number = END_NUMBERS.iter().find(|(_, known)| *known == status);
            BackedUpName { end: number.map_or(name.end, |(number, _)| *number), ..name }
        }
        Format::Second => BackedUpName { status: status.word().to_owned(), ..name },
    }
}

pub(super) fn read_name(name: &BackedUpName) -> Result<(PastName, EventStatus), Refused> {
    let past = read_past_name(name)?;
    let implied = match (END_NUMBERS.iter().find(|(number, _)| *number == name.end), past.end) {
        (Some((_, status)), _) => *status,
        (None, PastEnd::Settled) => EventStatus::Processed,
        (None, PastEnd::Cancelled) => EventStatus::Cancelled,
        (None, PastEnd::Expired) => EventStatus::Expired,
    };
    Ok((past, stated_or(&name.status, implied)?))
}

/// Returns the status that format 2 states, or else the one that format 1 implies.
fn stated_or(word: &str, implied: EventStatus) -> Result<EventStatus, Refused> {
    if word.is_empty() {
        return Ok(implied);
    }
    read_status(word).ok_or_else(|| {
        Refused::invalid(format!(
            "the backup has the unknown status {word:?}; restore it with a newer version"
        ))
    })
}

/// Converts a retained message id for a backup.
fn past_name(past: &PastName) -> BackedUpName {
    let end = match past.end {
        PastEnd::Settled => BackedUpEnd::Settled,
        PastEnd::Cancelled => BackedUpEnd::TakenBack,
        PastEnd::Expired => BackedUpEnd::LetGo,
    };
    let hash = Bytes::copy_from_slice(&past.name.to_bytes());
    BackedUpName { hash, accepted_ts: millis(past.accepted_at), end: end.into(), status: String::new() }
}

/// Reverses [`past_name`].
fn read_past_name(told: &BackedUpName) -> Result<PastName, Refused> {
    let BackedUpName { hash, accepted_ts, .. } = told;
    let end = match told.end() {
        BackedUpEnd::Settled => PastEnd::Settled,
        BackedUpEnd::TakenBack => PastEnd::Cancelled,
        BackedUpEnd::LetGo => PastEnd::Expired,
    };
    let hash = <[u8; 16]>::try_from(hash.as_ref()).map_err(|_| {
        Refused::invalid(format!("a message id hash in the backup has {} bytes; it must have 16", hash.len()))
    })?;
    Ok(PastName { name: NameHash::from_bytes(hash), accepted_at: at_ms(*accepted_ts), end })
}

const END_NUMBERS: [(i32, EventStatus); 4] = [
    (3, EventStatus::Skipped),
    (4, EventStatus::Filtered),
    (5, EventStatus::Discarded),
    (6, EventStatus::Dropped),
];
