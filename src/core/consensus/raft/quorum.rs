//! Counts match indexes and votes. Each function takes one or more sets of voters, and needs a
//! majority of every set. Empty sets are ignored.

use crate::types::Op;

/// The state of an election.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum Tally {
    /// So many voters refused that a majority is impossible.
    Lost,
    /// More answers are needed.
    Pending,
    /// A majority voted for the candidate.
    Won,
}

/// Returns the highest op that a majority of every set has matched, or `None` without any voter.
pub fn quorum_index<V: Copy>(sets: &[&[V]], matched: impl Fn(V) -> Op) -> Option<Op> {
    let of_set = |voters: &&[V]| {
        let ops = || voters.iter().map(|voter| matched(*voter));
        ops().filter(|op| ops().filter(|other| other >= op).count() > voters.len() / 2).max()
    };
    sets.iter().filter_map(of_set).min()
}

/// Counts the votes. `answer` returns `None` for a voter that has not answered.
pub fn tally<V: Copy>(sets: &[&[V]], answer: impl Fn(V) -> Option<bool>) -> Tally {
    let of_set = |voters: &&[V]| {
        let count = |wanted| voters.iter().filter(|voter| answer(**voter) == wanted).count();
        let majority = voters.len() / 2 + 1;
        match count(Some(true)) {
            granted if granted >= majority => Tally::Won,
            granted if granted + count(None) >= majority => Tally::Pending,
            _ => Tally::Lost,
        }
    };
    sets.iter().filter(|voters| !voters.is_empty()).map(of_set).min().unwrap_or(Tally::Won)
}
