//! Checks that a command is refused exactly if one of its values is outside its documented range
//! (`RefusalJustified`).

use std::ops::RangeInclusive;

use chronon_core::types::Nanos;
use chronon_db::events::{EventsCommand, EventsError, GroupOptions};

use super::acts::Said;
use crate::oracle::event_fates::broken::Broken;

/// Checks the verdict on a command. `has_group` returns true if a consumer group exists, in which
/// case a command's options create nothing and need not be valid.
pub(in crate::oracle::event_fates) fn check(
    (command, result): &Said,
    has_group: impl Fn(&str) -> bool,
) -> Result<(), Broken> {
    use EventsCommand as C;
    let creates = |group: &str, options| has_group(group) || are_valid(options);
    let is_valid = match command {
        C::Publish { events, .. } => BATCH.contains(&events.len()),
        C::Restore { events, .. } => BATCH.contains(&events.len()),
        C::Forward { events, .. } => BATCH.contains(&events.len()),
        C::Remember { names, .. } => BATCH.contains(&names.len()),
        C::Redrive { letters, .. } | C::Discard { letters, .. } => BATCH.contains(&letters.len()),
        C::Settle { settlements, .. } => settlements.len() <= *BATCH.end(),
        C::MakeGroup { group, options, .. } => creates(group, options),
        C::Attach { group, options, credits, lease, .. } => {
            CREDITS.contains(credits) && LEASE_MS.contains(&ms(*lease)) && creates(group, options)
        }
        C::Claim { group, options, count, lease, .. } => {
            CLAIM.contains(count) && LEASE_MS.contains(&ms(*lease)) && creates(group, options)
        }
        C::AlterGroup { change, .. } => {
            change.ack_timeout.is_none_or(|span| ACK_TIMEOUT_MS.contains(&ms(span)))
        }
        _ => return Ok(()),
    };
    let expected = match result {
        Ok(_) if !is_valid => "with a value outside its range to be refused",
        Err(EventsError::OutOfRange { .. }) if is_valid => {
            "with all values in their ranges not to be refused"
        }
        _ => return Ok(()),
    };
    Err(Broken::new(
        "RefusalJustified",
        format!("expected a command {expected}, but {command:?} got {result:?}"),
    ))
}

fn are_valid(options: &GroupOptions) -> bool {
    let filter_bytes: usize = options.filter.iter().map(|(key, value)| key.len() + value.len()).sum();
    ACK_TIMEOUT_MS.contains(&ms(options.ack_timeout)) && filter_bytes <= FILTER_BYTES_MAX
}

fn ms(span: Nanos) -> u64 {
    span.as_nanos() / 1_000_000
}

// The documented limits. They are repeated here, so that a change of one is noticed.
const BATCH: RangeInclusive<usize> = 1..=4096;
const CREDITS: RangeInclusive<u32> = 0..=10_000;
const CLAIM: RangeInclusive<u32> = 1..=1000;
const LEASE_MS: RangeInclusive<u64> = 100..=3_600_000;
const ACK_TIMEOUT_MS: RangeInclusive<u64> = 10..=12 * 3_600_000;
const FILTER_BYTES_MAX: usize = 4096;
