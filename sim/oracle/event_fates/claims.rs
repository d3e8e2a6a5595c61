//! What a consumer group has said of how far it was: that stays true.

use chronon_core::events::GrantId;

/// All that it has said, but for what follows from the rest.
#[derive(Clone, Debug, Default)]
pub(super) struct Claims(Vec<GrantId>);

impl Claims {
    /// It says that of what lies below this place, all that was granted up to this op is over.
    pub(super) fn hear(&mut self, claim: GrantId) {
        let follows = |less: &GrantId, from: &GrantId| less.op <= from.op && less.seq <= from.seq;
        if !self.0.iter().any(|known| follows(&claim, known)) {
            self.0.retain(|known| !follows(known, &claim));
            self.0.push(claim);
        }
    }

    /// Whether it has said that this delivery is over.
    pub(super) fn cover(&self, grant: GrantId) -> bool {
        self.0.iter().any(|claim| grant.op <= claim.op && grant.seq < claim.seq)
    }
}
