//! Records the state digests that a group's replicas report, so that they can be compared at each
//! applied op.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Hash;

/// The first digest reported for each op.
#[derive(Clone, Debug, Default)]
pub(in crate::oracle) struct Digests {
    /// Digests of committed ops, indexed from op 0.
    dense: Vec<Option<Hash>>,
    /// Digests of ops that were not known to be committed. These op numbers can be arbitrarily
    /// large.
    ahead: SortedMap<u64, Hash>,
}

impl Digests {
    /// Returns the digest first reported at `op`, or records `digest` as the first and returns
    /// `None`. `commit` is the highest op known to be committed.
    pub(in crate::oracle) fn first(&mut self, op: u64, digest: Hash, commit: u64) -> Option<Hash> {
        let Some(place) = usize::try_from(op).ok().filter(|_| op <= commit) else {
            let before = self.ahead.get(&op).copied();
            self.ahead.entry(op).or_insert(digest);
            return before;
        };
        if self.dense.len() <= place {
            self.dense.resize(place + 1, None);
        }
        let shown = &mut self.dense[place];
        if shown.is_none() && !self.ahead.is_empty() {
            *shown = self.ahead.remove(&op);
        }
        let before = *shown;
        shown.get_or_insert(digest);
        before
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::types::Hash;

    use super::Digests;

    #[test]
    fn the_first_digest_is_kept_even_if_ahead_of_the_commit() {
        let [one, other] = [1, 2].map(|byte| Hash::from_bytes([byte; 32]));
        let mut digests = Digests::default();
        assert_eq!(digests.first(3, one, 3), None);
        assert_eq!(digests.first(3, other, 9), Some(one));
        assert_eq!(digests.first(u64::MAX, one, 9), None);
        assert_eq!(digests.first(u64::MAX, other, 9), Some(one));
        assert_eq!(digests.first(5, other, 4), None);
        assert_eq!(digests.first(5, one, 5), Some(other));
        assert_eq!(digests.first(5, one, 5), Some(other));
        assert_eq!(digests.first(4, one, 5), None);
    }
}
