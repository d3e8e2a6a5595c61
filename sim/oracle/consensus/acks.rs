//! Checks that a commit is based on acknowledgements from its own view (`OwnAcks`).
//!
//! An acknowledgement from an earlier view refers to a different log. If it arrives late, it must
//! not count for the entry that now has that op (Liskov and Cowling 2012, section 4.1).
//!
//! The oracle records an acknowledgement when it reaches any node, and keeps each voter's highest
//! op. It therefore counts at least as many acknowledgements as a correct primary does.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{GroupInit, NodeId};

use crate::oracle::storage::shadow::Broken;

/// The acknowledgements in one group.
#[derive(Clone, Debug)]
pub(in crate::oracle) struct Acks {
    nodes: Vec<NodeId>,
    voters: Vec<NodeId>,
    /// The highest op that each node acknowledged in each view, in the order of `nodes`.
    heard: SortedMap<u64, Vec<u64>>,
    /// The latest view whose acknowledgements were dropped.
    forgotten: Option<u64>,
    /// Number of commits checked.
    pub compared: u64,
}

impl Acks {
    pub(in crate::oracle) fn new(init: &GroupInit, nodes: &[NodeId]) -> Self {
        Self {
            nodes: nodes.to_vec(),
            voters: init.voters.clone(),
            heard: SortedMap::new(),
            forgotten: None,
            compared: 0,
        }
    }

    /// Records that an acknowledgement by `from` of the ops up to `op` in `view` reached a node.
    pub(in crate::oracle) fn hear(&mut self, from: NodeId, view: u64, op: u64) {
        let Some(place) = self.nodes.iter().position(|voter| *voter == from) else { return };
        let heard = self.heard.entry(view).or_insert_with(|| vec![0; self.nodes.len()]);
        heard[place] = heard[place].max(op);
        while self.heard.len() > VIEWS_KEPT {
            self.forgotten = self.heard.pop_first().map(|(view, _)| view);
        }
    }

    /// Returns true if `voter` acknowledged `op` in `view`, or is that view's `primary`. Also
    /// returns true if the view is so old that its acknowledgements were dropped.
    pub(in crate::oracle) fn backs(&self, voter: NodeId, primary: NodeId, view: u64, op: u64) -> bool {
        let forgotten = self.forgotten.is_some_and(|forgotten| view <= forgotten);
        let place = self.nodes.iter().position(|other| *other == voter);
        let said = self.heard.get(&view).zip(place).map(|(heard, place)| heard[place]);
        voter == primary || forgotten || said.is_some_and(|highest| highest >= op)
    }

    /// Checks a new commit of `op` by `node`, the primary of `view`.
    ///
    /// If the entry changes the membership, `next` holds the new voters, and a majority of them is
    /// required too. If `lone` is true, a forced reconfiguration lets the primary commit without
    /// the other of the two voters.
    pub(in crate::oracle) fn commit(
        &mut self,
        node: NodeId,
        (view, op): (u64, u64),
        next: Option<&[NodeId]>,
        lone: bool,
    ) -> Result<(), Broken> {
        for voters in [Some(&*self.voters), next].into_iter().flatten() {
            if !(lone && voters == self.voters) {
                self.majority_backs(node, (view, op), voters)?;
            }
        }
        self.compared += 1;
        Ok(())
    }

    /// Switches to the voters of a new epoch.
    pub(in crate::oracle) fn enter(&mut self, voters: &[NodeId]) {
        self.voters = voters.to_vec();
    }

    fn majority_backs(&self, node: NodeId, (view, op): (u64, u64), voters: &[NodeId]) -> Result<(), Broken> {
        let acks = voters.iter().filter(|voter| self.backs(**voter, node, view, op)).count();
        if acks > voters.len() / 2 {
            return Ok(());
        }
        let voters = voters.len();
        let what = format!(
            "expected a majority to acknowledge op {op} in view {view} before it was committed, but only \
             {acks} of {voters} voters did so in that view"
        );
        Err(Broken::new("OwnAcks", what))
    }
}

/// Number of views whose acknowledgements and logs are retained. A deposed primary may commit late.
pub(in crate::oracle) const VIEWS_KEPT: usize = 16;
