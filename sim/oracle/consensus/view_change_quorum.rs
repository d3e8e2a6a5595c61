//! Checks that a view change starts only when a quorum asks for it (`Undisturbed`).
//!
//! One replica that is isolated, or that returns after an outage, must not force a view change. The
//! exception is a leadership transfer by a primary that an operator has told to transfer or to
//! drain.
//!
//! The oracle counts a StartViewChange when it is sent, so it counts at least as many as any
//! replica has received. The replica that enters the view counts without a message.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{GroupInit, NodeId, View};

use crate::oracle::storage::shadow::Broken;

/// The requests for view changes in one group.
#[derive(Clone, Debug)]
pub(in crate::oracle) struct ViewChangeRequests {
    /// The highest view for which each voter has sent StartViewChange.
    requested: SortedMap<NodeId, u64>,
    asked: SortedMap<NodeId, Asked>,
    /// The nodes that are draining.
    leaving: SortedSet<NodeId>,
    handed_over: SortedSet<u64>,
    /// The highest view that any replica has reported.
    highest: u64,
    /// Number of view changes checked.
    pub compared: u64,
}

/// The leadership transfers that operators have requested from one node. A request that the node declines does not
/// end a transfer that is running.
#[derive(Clone, Debug, Default)]
struct Asked {
    targets: SortedSet<NodeId>,
    /// True once the node has transferred to one of them. The next request replaces them all.
    is_served: bool,
}

impl ViewChangeRequests {
    pub(in crate::oracle) fn new(init: &GroupInit) -> Self {
        let requested: SortedMap<NodeId, u64> = init.voters.iter().map(|voter| (*voter, 0)).collect();
        // The first view, 1 + g mod N, starts without a view change.
        let highest = 1 + u64::from(init.group.get()) % requested.len() as u64;
        let asked = SortedMap::new();
        let leaving = SortedSet::new();
        let handed_over = SortedSet::new();
        Self { requested, asked, leaving, handed_over, highest, compared: 0 }
    }

    /// Switches to the voters of a new epoch, whose first view starts without a view change.
    pub(in crate::oracle) fn enter(&mut self, voters: &[NodeId], first_view: u64) {
        let requested = |voter: &NodeId| (*voter, self.requested.get(voter).copied().unwrap_or_default());
        self.requested = voters.iter().map(requested).collect();
        self.highest = self.highest.max(first_view);
    }

    /// Records that `node` sent StartViewChange for `view`.
    pub(in crate::oracle) fn request(&mut self, node: NodeId, view: u64) {
        if let Some(requested) = self.requested.get_mut(&node) {
            *requested = view.max(*requested);
        }
    }

    /// Records an operator's request that `node` transfer leadership to `to`.
    pub(in crate::oracle) fn ask(&mut self, node: NodeId, to: NodeId) {
        let asked = self.asked.entry(node).or_default();
        if asked.is_served {
            *asked = Asked::default();
        }
        asked.targets.insert(to);
    }

    /// Records that `node` is draining, so it may transfer leadership to any other voter.
    pub(in crate::oracle) fn leave(&mut self, node: NodeId) {
        self.leaving.insert(node);
    }

    /// Records a restart of `node`.
    pub(in crate::oracle) fn restart(&mut self, node: NodeId) {
        self.leaving.remove(&node);
    }

    /// Checks that the leadership transfer from `node` to the primary of `view` was requested.
    /// Returns the new primary.
    pub(in crate::oracle) fn hand_over(&mut self, node: NodeId, view: u64) -> Result<NodeId, Broken> {
        let place = View::new(view).in_epoch().saturating_sub(1) % self.requested.len() as u64;
        let to = self.requested.keys().copied().nth(place as usize).unwrap_or(node);
        self.handed_over.insert(view);
        self.check_transfer(node, to, view)
    }

    /// Checks that the leadership transfer from `node` to `to` was requested. Returns `to`.
    pub(in crate::oracle) fn check_transfer(
        &mut self,
        node: NodeId,
        to: NodeId,
        view: u64,
    ) -> Result<NodeId, Broken> {
        self.compared += 1;
        if let Some(asked) = self.asked.get_mut(&node).filter(|asked| asked.targets.contains(&to)) {
            asked.is_served = true;
            return Ok(to);
        }
        if to != node && self.leaving.contains(&node) {
            return Ok(to);
        }
        let what = format!(
            "expected a leadership transfer only on request, but node {node} transferred leadership to \
             node {to} for view {view} without one"
        );
        Err(Broken::new("Undisturbed", what))
    }

    /// Records that the survivor of a forced reconfiguration enters `view`. It is a quorum by itself,
    /// also when it resigns for a stalled disk.
    pub(in crate::oracle) fn enter_as_survivor(&mut self, view: u64) {
        self.compared += u64::from(view > self.highest);
        self.highest = self.highest.max(view);
    }

    /// Checks that `node` may be in `view`.
    pub(in crate::oracle) fn show(&mut self, node: NodeId, view: u64) -> Result<(), Broken> {
        if view <= self.highest || self.handed_over.contains(&view) {
            self.highest = self.highest.max(view);
            return Ok(());
        }
        self.highest = view;
        self.compared += 1;
        let others =
            self.requested.iter().filter(|(voter, requested)| **voter != node && **requested >= view).count();
        let requests = others + 1;
        let quorum = self.requested.len() / 2 + 1;
        if requests >= quorum {
            return Ok(());
        }
        let voters = self.requested.len();
        let what = format!(
            "expected a majority to send StartViewChange before view {view} was entered, but only \
             {requests} of {voters} voters asked for it"
        );
        Err(Broken::new("Undisturbed", what))
    }
}
