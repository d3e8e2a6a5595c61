//! Removes faults, clients, groups or nodes from a configuration, for shrinking and explaining.
//!
//! The remaining parts keep their ids, and therefore their random draws.

use chronon_core::types::{GroupId, NodeId};

use crate::config::{Asks, Setup, TopicModel};
use crate::env::net::Endpoint;
use crate::faults::plan::kind::FaultKind;
use crate::faults::roles::role_at;

impl Setup {
    /// Returns the run with only the faults whose index in the plan `keeps` accepts.
    #[must_use]
    pub(crate) fn with_faults(&self, keeps: impl Fn(usize) -> bool) -> Self {
        let mut smaller = self.clone();
        let mut place = 0;
        smaller.plan.retain(|_| {
            place += 1;
            keeps(place - 1)
        });
        smaller
    }

    /// Returns the run without `client`, or `None` if no session would remain.
    pub(crate) fn without_client(&self, client: u32) -> Option<Self> {
        self.asked_by(|asks| asks.client != client)
    }

    /// Returns the run with only the sessions that `keeps` accepts, or `None` if none would remain.
    ///
    /// Clients without a session are removed from link faults, and `operations_min` shrinks in
    /// proportion.
    pub(crate) fn asked_by(&self, keeps: impl Fn(&Asks) -> bool) -> Option<Self> {
        let mut smaller = self.clone();
        smaller.asking.retain(keeps);
        let asked = self.asking.len() as u64;
        let asks = smaller.asking.len() as u64;
        smaller.operations_min = self.operations_min * asks / asked.max(1);
        let clients = smaller.client_ids();
        smaller.keep_ends(&|end| match end {
            Endpoint::Node(_) => true,
            Endpoint::Client(client) => clients.contains(&client),
        });
        smaller.forget_removed();
        (!smaller.asking.is_empty()).then_some(smaller)
    }

    /// Returns the run without `group`, or `None` if no other group has a session.
    pub(crate) fn without_group(&self, group: GroupId) -> Option<Self> {
        let mut smaller = self.asked_by(|asks| asks.group != group)?;
        let gone = smaller.groups.extract_if(.., |init| init.group == group).collect::<Vec<_>>();
        gone.iter().for_each(|init| smaller.forget_unused(&init.kind));
        smaller.changes.retain(|change| change.group != group);
        smaller.keep_ends(&|end| role_at(end).is_none_or(|role| role.group != Some(group)));
        smaller.forget_removed();
        Some(smaller)
    }

    /// Returns the run without `node`, or `None` if nothing would remain. The node leaves every
    /// group, and a group whose only voter it was is removed.
    pub(crate) fn without_node(&self, node: NodeId) -> Option<Self> {
        let mut smaller = self.clone();
        smaller.nodes.retain(|other| *other != node);
        for init in &mut smaller.groups {
            init.voters.retain(|voter| *voter != node);
        }
        smaller.changes.retain(|change| !change.what.concerns(node));
        smaller.distances.retain(|pair, _| !pair.contains(&node));
        smaller.keep_ends(&|end| end != Endpoint::Node(node));
        let empty: Vec<GroupId> =
            smaller.groups.iter().filter(|init| init.voters.is_empty()).map(|init| init.group).collect();
        let mut smaller =
            empty.into_iter().try_fold(smaller, |smaller, group| smaller.without_group(group))?;
        if smaller.check_changes().is_err() {
            // The remaining changes depended on the removed ones.
            smaller.changes.clear();
        }
        smaller.forget_removed();
        Some(smaller)
    }

    /// Drops the settings of the nodes and groups that the run no longer has.
    fn forget_removed(&mut self) {
        self.broker = self.broker.as_ref().and_then(|broker| broker.within(self));
        self.forget_unused_consensus();
        if !self.has_kind("events") {
            self.topics = TopicModel::default();
        }
    }

    /// Removes from the plan every endpoint that `keeps` rejects.
    fn keep_ends(&mut self, keeps: &dyn Fn(Endpoint) -> bool) {
        self.plan.retain_mut(|fault| fault.what.restrict(keeps));
    }
}

impl FaultKind {
    /// Restricts the fault to the endpoints that `keeps` accepts. Returns false if it then affects none.
    pub(crate) fn restrict(&mut self, keeps: &dyn Fn(Endpoint) -> bool) -> bool {
        if let Some(links) = self.links_mut() {
            links.retain(|(from, to)| keeps(*from) && keeps(*to));
            return !links.is_empty();
        }
        if let Self::Drop { rule, .. } | Self::DropRaft { rule, .. } = self {
            return rule.from.into_iter().chain(rule.to).all(keeps);
        }
        self.nodes_mut().into_iter().all(|node| keeps(Endpoint::Node(*node)))
    }
}
