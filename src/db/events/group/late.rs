//! Late acknowledgements, which schema 2 accepts.
//!
//! An attempt is *overdue* once its ack timeout or its member's lease has ended it. The member may
//! still finish the work, and its acknowledgement then saves a redelivery.
//!
//! Invariants:
//! * An event has at most one overdue attempt, and that is the last attempt that it used. The
//!   record outlasts a later grant only if that grant is released.
//! * An event with an overdue attempt is unfinished or a dead letter.
//! * The forwarding watermark never passes an overdue attempt. A target ignores a forwarded event
//!   below the watermark, so the acknowledgement that follows would lose the event.

use super::{Ended, Group, GroupKey, Moment, Open};
use crate::events::BATCH_MAX;
use crate::events::agenda::Agenda;
use crate::events::api::values::{Disposition, MemberId, Settlement};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Op, Timestamp};

/// An attempt that ended without a settlement from its member.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Overdue {
    member: MemberId,
    attempt: u32,
    granted: Op,
    /// The hash of the event's ordering key.
    key: u64,
    /// The time from which an acknowledgement no longer removes the event's dead letter.
    pub(super) grace_until: Timestamp,
}

impl Group {
    /// Records that the attempt `open` has just failed by a timeout.
    pub(super) fn note_overdue(&mut self, seq: u64, open: Open) {
        let Open { member, attempt, granted, until, key } = open;
        let grace = self.head.options.ack_timeout.times(GRACE_ACK_TIMEOUTS);
        let grace_until = Timestamp::from_nanos(until.as_nanos().saturating_add(grace.as_nanos()));
        self.overdue.insert(seq, Overdue { member, attempt, granted, key, grace_until });
    }

    /// Returns the overdue attempt of `member` that this settlement acknowledges, nacks or
    /// terminates.
    pub(in crate::events) fn overdue_in(&self, member: MemberId, late: &Settlement) -> Option<Overdue> {
        let overdue = *self.overdue.get(&late.seq)?;
        let is_named =
            (overdue.member, overdue.attempt, overdue.granted) == (member, late.attempt, late.granted);
        let is_verdict = late.disposition != Disposition::InProgress && !late.disposition.gives_back();
        (is_named && is_verdict).then_some(overdue)
    }

    pub(in crate::events) fn is_overdue(&self, seq: u64) -> bool {
        self.overdue.contains_key(&seq)
    }

    /// Applies a settlement if it is an acceptable late acknowledgement. A late nack or term stays
    /// stale, but the attempt can no longer be acknowledged.
    pub(super) fn settle_late(
        &mut self,
        place: GroupKey,
        (member, late): (MemberId, &Settlement),
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Option<Ended> {
        let overdue = self.overdue_in(member, late)?;
        let seq = late.seq;
        let is_past_grace = self.dead.contains_key(&seq) && overdue.grace_until <= moment.now;
        if late.disposition != Disposition::Ack || is_past_grace {
            self.overdue.remove(&seq);
            return None;
        }
        if self.open.contains_key(&seq) {
            return None;
        }
        Some(self.finish_waiting(place, seq, overdue.key, agenda))
    }

    /// Returns the sequence number below which no grant so far can be settled any more.
    pub(in crate::events) fn advance_watermark(&mut self, now: Timestamp) -> u64 {
        let unfinished = self.first_unfinished();
        // Only dead letters have overdue attempts below the first unfinished event.
        for _ in 0..BATCH_MAX {
            match self.overdue.first() {
                Some((seq, overdue)) if *seq < unfinished && overdue.grace_until <= now => {}
                _ => break,
            }
            self.overdue.pop_first();
        }
        self.overdue.first().map_or(unfinished, |(seq, _)| unfinished.min(*seq))
    }
}

/// The number of ack timeouts after its deadline for which a dead letter's last attempt can be
/// acknowledged. The limit keeps a dead letter from holding the forwarding watermark for ever.
const GRACE_ACK_TIMEOUTS: u64 = 10;
