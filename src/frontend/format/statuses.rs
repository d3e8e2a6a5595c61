//! Reads the final statuses of events in backup format 1.
//!
//! It has no field for them. An ending without attempts carries the status word in `why`, and a
//! message id carries a number above the `BackedUpEnd` values in `end`. Version 0.1.0 treats both as "settled".

use chronon_db::events::{DeadLetter, Ending, EventStatus, NameHash, PastEnd, PastName};

use crate::shared::convert::at_ms;
use crate::shared::fates::read_status;
use chronon_broker::api::Refused;
use chronon_wire::proto::ext::{BackedUpEnd, BackedUpEnding, BackedUpName};

pub(super) fn read_ending(ending: BackedUpEnding) -> (Ending, EventStatus) {
    let BackedUpEnding { consumer_group: group, attempts, died_ts, why } = ending;
    let status = match attempts {
        0 => read_status(&why).unwrap_or(EventStatus::Processed),
        _ => EventStatus::Dead,
    };
    let dead = (attempts > 0).then(|| DeadLetter { attempts, at: at_ms(died_ts), why });
    (Ending { group, dead }, status)
}

pub(super) fn read_name(name: &BackedUpName) -> Result<(PastName, EventStatus), Refused> {
    let past = read_past_name(name)?;
    let status = match (END_NUMBERS.iter().find(|(number, _)| *number == name.end), past.end) {
        (Some((_, status)), _) => *status,
        (None, PastEnd::Settled) => EventStatus::Processed,
        (None, PastEnd::Cancelled) => EventStatus::Cancelled,
        (None, PastEnd::Expired) => EventStatus::Expired,
    };
    Ok((past, status))
}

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
