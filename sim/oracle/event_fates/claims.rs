//! Tracks the progress that a consumer group has reported. A delivery reported as finished must
//! stay finished.

use chronon_db::events::GrantId;

/// The reported progress marks, without those that another mark implies.
#[derive(Clone, Debug, Default)]
pub(super) struct Claims(Vec<GrantId>);

impl Claims {
    /// Records that all deliveries below `claim.seq` that were granted up to `claim.op` are
    /// finished.
    pub(super) fn hear(&mut self, claim: GrantId) {
        let follows = |less: &GrantId, from: &GrantId| less.op <= from.op && less.seq <= from.seq;
        if !self.0.iter().any(|known| follows(&claim, known)) {
            self.0.retain(|known| !follows(known, &claim));
            self.0.push(claim);
        }
    }

    /// Returns true if this delivery was reported as finished.
    pub(super) fn cover(&self, grant: GrantId) -> bool {
        self.0.iter().any(|claim| grant.op <= claim.op && grant.seq < claim.seq)
    }
}
