//! Removes faults, clients, groups or nodes from a configuration, for shrinking and explaining.
//!
//! The remaining parts keep their ids, and therefore their random draws.

use chronon_core::types::{GroupId, NodeId};

use crate::config::{Asks, Setup, TopicModel, WorldConfig};
use crate::env::net::Endpoint;
use crate::faults::plan::{Fault, FaultKind};
use crate::faults::roles::{Role, role_at};

impl Setup {
    /// Returns the run with only the faults whose number `keeps` accepts: see [`Self::fault_count`].
    #[must_use]
    pub fn with_faults(&self, keeps: impl Fn(usize) -> bool) -> Self {
        let mut smaller = self.with_world(self.world.with_faults(&keeps));
        let mut places = self.plan.len()..;
        smaller.staged.retain(|_| places.next().is_some_and(&keeps));
        smaller
    }

    /// Like [`WorldConfig::without_client`].
    pub fn without_client(&self, client: u32) -> Option<Self> {
        self.world.without_client(client).map(|world| self.within(world))
    }

    /// Like [`WorldConfig::asked_by`].
    pub fn asked_by(&self, keeps: impl Fn(&Asks) -> bool) -> Option<Self> {
        self.world.asked_by(keeps).map(|world| self.within(world))
    }

    /// Like [`WorldConfig::without_group`].
    pub fn without_group(&self, group: GroupId) -> Option<Self> {
        self.world.without_group(group).map(|world| self.within(world))
    }

    /// Like [`WorldConfig::without_node`].
    pub fn without_node(&self, node: NodeId) -> Option<Self> {
        self.world.without_node(node).map(|world| self.within(world))
    }

    /// Returns this run in a `world` that has fewer nodes, groups or clients.
    fn within(&self, world: WorldConfig) -> Self {
        let broker = self.broker.as_ref().and_then(|broker| broker.within(&world));
        let mut smaller = Self { broker, ..self.with_world(world) };
        smaller.staged.retain(|fault| fault.what.is_among(|node| smaller.world.has_target(node)));
        smaller.forget_unused_consensus();
        if !smaller.has_kind("events") {
            smaller.topics = TopicModel::default();
        }
        smaller
    }
}

impl WorldConfig {
    /// Returns the run with only the faults whose index in the plan `keeps` accepts.
    #[must_use]
    pub fn with_faults(&self, keeps: impl Fn(usize) -> bool) -> Self {
        let mut smaller = self.clone();
        let mut place = 0;
        smaller.plan.retain(|_| {
            place += 1;
            keeps(place - 1)
        });
        smaller
    }

    /// Returns the run without `client`, or `None` if no session would remain.
    pub fn without_client(&self, client: u32) -> Option<Self> {
        self.asked_by(|asks| asks.client != client)
    }

    /// Returns the run with only the sessions that `keeps` accepts, or `None` if none would remain.
    ///
    /// Clients without a session are removed from link faults, and `operations_min` shrinks in
    /// proportion.
    pub fn asked_by(&self, keeps: impl Fn(&Asks) -> bool) -> Option<Self> {
        let mut smaller = self.clone();
        smaller.asking.retain(keeps);
        let (asked, asks) = (self.asking.len() as u64, smaller.asking.len() as u64);
        smaller.operations_min = self.operations_min * asks / asked.max(1);
        let clients = smaller.client_ids();
        smaller.keep_ends(|end| match end {
            Endpoint::Node(_) => true,
            Endpoint::Client(client) => clients.contains(&client),
        });
        (!smaller.asking.is_empty()).then_some(smaller)
    }

    /// Returns the run without `group`, or `None` if no other group has a session.
    pub fn without_group(&self, group: GroupId) -> Option<Self> {
        let mut smaller = self.asked_by(|asks| asks.group != group)?;
        let gone = smaller.groups.extract_if(.., |init| init.group == group).collect::<Vec<_>>();
        gone.iter().for_each(|init| smaller.forget_unused(&init.kind));
        smaller.changes.retain(|change| change.group != group);
        smaller.keep_ends(|end| role_at(end).is_none_or(|role| role.group != Some(group)));
        Some(smaller)
    }

    /// Returns the run without `node`, or `None` if nothing would remain. The node leaves every
    /// group, and a group whose only voter it was is removed.
    pub fn without_node(&self, node: NodeId) -> Option<Self> {
        let mut smaller = self.clone();
        smaller.nodes.retain(|other| *other != node);
        for init in &mut smaller.groups {
            init.voters.retain(|voter| *voter != node);
        }
        smaller.changes.retain(|change| !change.what.concerns(node));
        smaller.keep_ends(|end| end != Endpoint::Node(node));
        let empty: Vec<GroupId> =
            smaller.groups.iter().filter(|init| init.voters.is_empty()).map(|init| init.group).collect();
        let mut smaller =
            empty.into_iter().try_fold(smaller, |smaller, group| smaller.without_group(group))?;
        if smaller.check_changes().is_err() {
            // The remaining changes depended on the removed ones.
            smaller.changes.clear();
        }
        Some(smaller)
    }

    /// Returns true if `node` is a node of the run, or stands for a role in one of its groups.
    fn has_target(&self, node: NodeId) -> bool {
        match Role::of(node) {
            Some(role) => role.group.is_none_or(|group| self.groups.iter().any(|init| init.group == group)),
            None => self.nodes.contains(&node),
        }
    }

    /// Removes from the plan every endpoint that `keeps` rejects.
    fn keep_ends(&mut self, keeps: impl Fn(Endpoint) -> bool) {
        let plan = std::mem::take(&mut self.plan);
        let kept = plan.into_iter().filter_map(|Fault { at, what }| {
            let what = what.among(&keeps)?;
            Some(Fault { at, what })
        });
        self.plan = kept.collect();
    }
}

impl FaultKind {
    /// Restricts the fault to the endpoints that `keeps` accepts. Returns `None` if it then affects
    /// none.
    pub(crate) fn among(self, keeps: impl Fn(Endpoint) -> bool) -> Option<Self> {
        match self {
            Self::Crash { node, .. }
            | Self::CrashAtDiskOp { node, .. }
            | Self::Pause { node, .. }
            | Self::DiskStall { node, .. }
            | Self::DiskError { node, .. }
            | Self::Rot { node, .. }
            | Self::DiskFull { node, .. }
            | Self::Misread { node, .. }
            | Self::RotManifest { node, .. }
            | Self::RotSnapshot { node, .. }
            | Self::RotArchive { node, .. }
            | Self::Wipe { node, .. }
            | Self::Install { node, .. }
            | Self::PutBack { node, .. }
            | Self::ClockFreeze { node, .. }
            | Self::ClockJump { node, .. } => keeps(Endpoint::Node(node)).then_some(self),
            Self::PowerLoss { .. } => Some(self),
            Self::Drop { rule, .. } => rule.from.into_iter().chain(rule.to).all(keeps).then_some(self),
            Self::Cut { links, for_ns } => links_among(links, keeps).map(|links| Self::Cut { links, for_ns }),
            Self::Lossy { links, loss_ppm, for_ns } => {
                links_among(links, keeps).map(|links| Self::Lossy { links, loss_ppm, for_ns })
            }
            Self::Clog { links, for_ns } => {
                links_among(links, keeps).map(|links| Self::Clog { links, for_ns })
            }
            Self::Echo { links, for_ns } => {
                links_among(links, keeps).map(|links| Self::Echo { links, for_ns })
            }
        }
    }
}

fn links_among(
    mut links: Vec<(Endpoint, Endpoint)>,
    keeps: impl Fn(Endpoint) -> bool,
) -> Option<Vec<(Endpoint, Endpoint)>> {
    links.retain(|(from, to)| keeps(*from) && keeps(*to));
    (!links.is_empty()).then_some(links)
}
