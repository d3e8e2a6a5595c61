//! Keeps fencing tokens rising across a restore.
//!
//! A token is its topic's base plus the op of the grant. The old cluster may go on granting after the backup,
//! so no number in the backup bounds its tokens. The clock does: a group commits less than one op in a
//! microsecond. A restored topic therefore gets the time of the restore as its base, in microseconds.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

use crate::api::Refused;

/// The highest fencing token that a topic can have issued by some time.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct TokenMark {
    pub highest: u64,
    /// In milliseconds since the Unix epoch.
    pub at_ms: i64,
}

/// Returns the base for a topic that is restored at `now_ms`. The tokens of a topic that was restored before
/// may be ahead of this cluster's clock, so its mark raises the base.
pub(crate) fn token_base(mark: Option<TokenMark>, now_ms: i64) -> Result<u64, Refused> {
    let micros = |ms: u64| ms.saturating_add(1).saturating_mul(1000);
    let by_clock = micros(now_ms.max(0).unsigned_abs());
    let by_mark = mark.map_or(0, |mark| mark.highest.saturating_add(micros(now_ms.abs_diff(mark.at_ms))));
    let base = by_clock.max(by_mark);
    if base > BASE_MAX {
        return Err(Refused::invalid(format!(
            "the topic's fencing tokens would start at {base}, and the limit is {BASE_MAX}; use another backup"
        )));
    }
    Ok(base)
}

/// Leaves room for the ops within a signed number of 64 bits, in which receivers store tokens.
const BASE_MAX: u64 = 1 << 62;
