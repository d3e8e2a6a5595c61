//! Acknowledgements that wait for the decision of a transaction.

use chronon_db::events::{DeliveryState, Disposition, Settlement, StagedAck};

use super::{Consumers, is_held};
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::fate::EventFate;
use crate::oracle::event_fates::times::Times;

impl Consumers {
    /// Records and checks that a transaction has taken a delivery over from its member.
    pub(in crate::oracle::event_fates) fn staged(
        &mut self,
        transaction: u64,
        ack: &StagedAck,
        times: Times,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let seq = ack.grant.seq;
        let settlement =
            Settlement { seq, attempt: ack.attempt, granted: ack.grant.op, disposition: Disposition::Ack };
        if self.held.get(&seq).is_some_and(|(holder, held)| *holder == transaction && *held == settlement) {
            return Ok(());
        }
        self.lose(times.woken, compared);
        self.check_not_void(&settlement, compared)?;
        self.check_open(ack.member, &settlement, compared)?;
        self.attempts.staged(&settlement, times)?;
        self.ended.insert((seq, ack.attempt));
        self.free_credit(ack.member, &settlement);
        self.held.insert(seq, (transaction, settlement));
        Ok(())
    }

    /// Ends the deliveries that a transaction holds. Returns their sequence numbers.
    pub(in crate::oracle::event_fates) fn resolved(&mut self, transaction: u64) -> Vec<u64> {
        self.held.remove_where(|_, (holder, _)| *holder == transaction).map(|(seq, _)| seq).collect()
    }

    /// Records an acknowledgement whose transaction has committed.
    pub(in crate::oracle::event_fates) fn committed(&mut self, seq: u64, compared: &mut Compared) {
        self.acked.insert(seq);
        compared.fate(EventFate::Acknowledged);
    }

    /// Returns the transactions that hold deliveries.
    pub(in crate::oracle::event_fates) fn holders(&self) -> impl Iterator<Item = u64> {
        self.held.values().map(|(transaction, _)| *transaction)
    }

    /// Checks that a delivery is with a transaction exactly from its staging to the decision.
    pub(super) fn check_held(&self, seq: u64, state: &DeliveryState) -> Result<(), Broken> {
        let holder = self.held.get(&seq).map(|(transaction, _)| transaction);
        if is_held(state) == holder.is_some() || *state == DeliveryState::Expired {
            return Ok(());
        }
        let what = format!(
            "expected the delivery of event {seq} to wait for a decision exactly while a transaction holds \
             it (the holder is {holder:?}), but it is in state {state:?}"
        );
        Err(Broken::new("OwnerOnly", what))
    }
}
