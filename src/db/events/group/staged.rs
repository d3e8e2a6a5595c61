//! Acknowledgements that wait for the decision of a transaction.
//!
//! The transaction takes the delivery over from its member. The delivery then has no deadline, and
//! neither the member's settlements nor its departure affect it.

use super::{Ended, Group, GroupKey, Moment, Open};
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::log_values::StagedAck;
use crate::events::api::trail::AttemptOutcome;
use crate::events::api::values::{Disposition, GrantId, MemberId, Settlement};
use chronon_core::types::Timestamp;

impl Group {
    /// Hands a delivery to a transaction. Returns false unless the member or the transaction holds it.
    pub(in crate::events) fn stage(
        &mut self,
        GroupKey { topic, group }: GroupKey,
        transaction: u64,
        ack: &StagedAck,
        agenda: &mut Agenda,
    ) -> bool {
        let GrantId { op, seq } = ack.grant;
        let member = holder(transaction);
        let is_held = |open: &Open| {
            (open.attempt, open.granted) == (ack.attempt, op) && [ack.member, member].contains(&open.member)
        };
        let Some(open) = self.open.get(&seq).copied().filter(is_held) else { return false };
        self.take_from_member(open.member, op, seq);
        self.set_late(open.member, false);
        agenda.clear(open.until, Alarm::Unsettled { topic, group, seq });
        agenda.set(NEVER, Alarm::Unsettled { topic, group, seq });
        self.open.insert(seq, Open { member, until: NEVER, ..open });
        true
    }

    pub(in crate::events) fn is_staged_by(&self, transaction: u64, seq: u64) -> bool {
        !self.retiring() && self.open.get(&seq).is_some_and(|open| open.member == holder(transaction))
    }

    /// Settles a transaction's delivery, unless its event has expired meanwhile. An abort uses the attempt,
    /// so that a transaction which always fails ends in a dead letter.
    pub(in crate::events) fn resolve(
        &mut self,
        place: GroupKey,
        (transaction, commits): (u64, bool),
        seq: u64,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Option<Ended> {
        let Open { attempt, granted, .. } = *self.open.get(&seq)?;
        let disposition = if commits {
            Disposition::Ack
        } else {
            Disposition::Nack { rest: None, why: "its transaction was aborted".into() }
        };
        // A stale settlement means that a new group has taken this one's number.
        let ended = self
            .settle(
                place,
                holder(transaction),
                Settlement { seq, attempt, granted, disposition },
                moment,
                agenda,
            )
            .ok()??;
        self.note_attempt(seq, (attempt, AttemptOutcome::Succeeded), "", moment.now);
        Some(ended)
    }
}

/// Returns the id under which a transaction holds deliveries. Members' ids are hashes.
fn holder(transaction: u64) -> MemberId {
    MemberId(u128::from(u64::from_be_bytes(*b"transact")) << 64 | u128::from(transaction))
}

const NEVER: Timestamp = Timestamp::from_nanos(u64::MAX);
