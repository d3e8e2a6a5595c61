//! Validates a scenario's faults against its nodes, clients and length, and builds the fault plan.

use std::fmt::Display;
use std::ops::Range;

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{GroupId, NodeId};

use super::error::Located;
use super::fault_shape::{CrashAtDiskOpShape, FaultShape, LinksShape};
use super::value::{Dropped, EndpointShape, NodeShape, Ns, Spanned};
use super::within;
use crate::config::Setup;
use crate::env::net::{DropRule, Endpoint};
use crate::faults::plan::Aim;
use crate::faults::plan::kind::{Fault, FaultKind};
use crate::faults::roles::role_at;
use crate::faults::staged::Target;
use crate::time::WorldTime;

/// The nodes, groups, clients and time range that a scenario's faults may refer to.
#[derive(Clone, Debug)]
pub(super) struct FaultScope {
    pub(super) nodes: Vec<NodeId>,
    pub(super) groups: Vec<GroupId>,
    pub(super) clients: Vec<u32>,
    pub(super) length_ns: u64,
}

impl FaultScope {
    /// Adds the faults of all `[[fault]]` tables to `setup`.
    pub(super) fn add_faults(
        &self,
        shapes: &[Spanned<FaultShape>],
        setup: &mut Setup,
    ) -> Result<(), Located> {
        let mut link_count = 0;
        for shape in shapes {
            let (first, mut what) = self.fault(shape)?;
            let moments = self.moments(shape, first)?;
            link_count += moments.len() * what.links_mut().map_or(0, |links| links.len());
            if setup.plan.len() + moments.len() > FAULTS_MAX || link_count > LINKS_MAX {
                let what = format!(
                    "a scenario has at most {FAULTS_MAX} faults on {LINKS_MAX} links in all, repetitions \
                     included; remove some, or increase `every`"
                );
                return Err(Located::at(shape.span(), what));
            }
            setup.plan.extend(moments.into_iter().map(|at| Fault { at, what: what.clone() }));
        }
        Ok(())
    }

    /// Returns the times of a fault: one, or several if it has `every`.
    fn moments(&self, shape: &Spanned<FaultShape>, first: WorldTime) -> Result<Vec<WorldTime>, Located> {
        let from = first.as_nanos();
        let mut apart = u64::MAX;
        if let Some(every) = shape.get_ref().every() {
            apart = every.get_ref().0;
            if apart == 0 || (self.length_ns - from) / apart >= REPETITIONS_MAX {
                let what =
                    format!("the fault would repeat more than {REPETITIONS_MAX} times; increase `every`");
                return Err(Located::at(every.span(), what));
            }
        }
        let moments = (from..self.length_ns).step_by(usize::try_from(apart).unwrap_or(usize::MAX));
        Ok(moments.map(WorldTime::from_nanos).collect())
    }

    fn fault(&self, shape: &Spanned<FaultShape>) -> Result<(WorldTime, FaultKind), Located> {
        let (at, what) = match shape.get_ref() {
            FaultShape::Crash(crash) => {
                (&crash.at, FaultKind::Crash { node: self.target(&crash.node)?, down_ns: crash.down.0 })
            }
            FaultShape::CrashAtDiskOp(crash) => {
                let (node, nth, aim, down_ns) = self.disk_op(crash)?;
                (&crash.at, FaultKind::CrashAtDiskOp { node, nth, aim, down_ns })
            }
            FaultShape::Install(install) => {
                let node = self.target(&install.node)?;
                let build = install.build.map(|build| build.0).unwrap_or_default();
                (&install.at, FaultKind::Install { node, build, down_ns: install.down.0 })
            }
            FaultShape::PowerLoss(loss) => {
                let apart_ns = loss.apart.map_or(0, |apart| apart.0);
                (&loss.at, FaultKind::PowerLoss { down_ns: loss.down.0, apart_ns })
            }
            FaultShape::Pause(pause) => {
                (&pause.at, FaultKind::Pause { node: self.target(&pause.node)?, for_ns: pause.span.0 })
            }
            FaultShape::Cut(cut) => {
                (&cut.at, FaultKind::Cut { links: self.links(&cut.at, &cut.links())?, for_ns: cut.span.0 })
            }
            FaultShape::Lossy(lossy) => {
                let links = self.links(&lossy.at, &lossy.links())?;
                (&lossy.at, FaultKind::Lossy { links, loss_ppm: lossy.share.ppm(), for_ns: lossy.span.0 })
            }
            FaultShape::Clog(clog) => (
                &clog.at,
                FaultKind::Clog { links: self.links(&clog.at, &clog.links())?, for_ns: clog.span.0 },
            ),
            FaultShape::MessageReplay(echo) => {
                let links = self.links(&echo.at, &echo.links())?;
                if links.iter().any(|(from, to)| role_at(*from).or(role_at(*to)).is_some()) {
                    let what = "`message_replay` cannot name a role, because its links record messages \
                                before the fault begins; use node ids";
                    return Err(Located::at(echo.at.span(), what.to_owned()));
                }
                (&echo.at, FaultKind::Echo { links, for_ns: echo.span.0 })
            }
            FaultShape::Drop(drop) => {
                let one =
                    |end: &Option<Spanned<EndpointShape>>| end.as_ref().map(|end| self.one(end)).transpose();
                let rule = DropRule {
                    kind: None,
                    from: one(&drop.from)?,
                    to: one(&drop.to)?,
                    attempts: drop.attempts.unwrap_or(u32::MAX),
                    bytes_min: drop.bytes_min.unwrap_or(0),
                    count: drop.count.unwrap_or(u32::MAX),
                };
                let for_ns = drop.span.0;
                let what = match drop.kind {
                    Some(Dropped::Raft(kind)) => FaultKind::DropRaft { kind, rule, for_ns },
                    Some(Dropped::Plain(kind)) => {
                        FaultKind::Drop { rule: DropRule { kind: Some(kind), ..rule }, for_ns }
                    }
                    None => FaultKind::Drop { rule, for_ns },
                };
                (&drop.at, what)
            }
            FaultShape::DiskStall(stall) => {
                (&stall.at, FaultKind::DiskStall { node: self.target(&stall.node)?, for_ns: stall.span.0 })
            }
            FaultShape::DiskError(error) => {
                let (node, nth, aim, down_ns) = self.disk_op(error)?;
                (&error.at, FaultKind::DiskError { node, nth, aim, down_ns })
            }
            FaultShape::Corruption(fault) => {
                let nth = u64::from(within(&fault.nth, 1, u32::MAX, "flush")?);
                (&fault.at, FaultKind::Rot { node: self.target(&fault.node)?, how: fault.how.0, nth })
            }
            FaultShape::DiskFull(full) => {
                let node = self.target(&full.node)?;
                let room = full.room;
                let for_ns = full.span.0;
                (&full.at, FaultKind::DiskFull { node, room, for_ns })
            }
            FaultShape::Misread(misread) => {
                let node = self.target(&misread.node)?;
                let gives = misread.gives.0;
                let nth = u64::from(within(&misread.nth, 1, u32::MAX, "read")?);
                let aim = misread.file.map_or(Aim::Any, |file| file.0);
                (&misread.at, FaultKind::Misread { node, nth, aim, gives })
            }
            FaultShape::ManifestCorruption(fault) => {
                let copy = u64::from(within(&fault.copy, 1, 8, "copy")?);
                (
                    &fault.at,
                    FaultKind::RotManifest { node: self.target(&fault.node)?, copy, how: fault.how.0 },
                )
            }
            FaultShape::SnapshotCorruption(fault) => {
                let nth = u64::from(within(&fault.nth, 1, u32::MAX, "snapshot")?);
                (&fault.at, FaultKind::RotSnapshot { node: self.target(&fault.node)?, how: fault.how.0, nth })
            }
            FaultShape::ArchiveCorruption(fault) => {
                let nth = u64::from(within(&fault.nth, 1, u32::MAX, "chunk")?);
                (&fault.at, FaultKind::RotArchive { node: self.target(&fault.node)?, how: fault.how.0, nth })
            }
            FaultShape::Wipe(wipe) => {
                (&wipe.at, FaultKind::Wipe { node: self.target(&wipe.node)?, down_ns: wipe.down.0 })
            }
            FaultShape::DiskRollback(back) => {
                let node = self.target(&back.node)?;
                let for_ns = back.span.0;
                let down_ns = back.down.0;
                (&back.at, FaultKind::PutBack { node, for_ns, down_ns })
            }
            FaultShape::ClockFreeze(freeze) => (
                &freeze.at,
                FaultKind::ClockFreeze { node: self.target(&freeze.node)?, for_ns: freeze.span.0 },
            ),
            FaultShape::ClockJump(jump) => {
                (&jump.at, FaultKind::ClockJump { node: self.target(&jump.node)?, by_ns: jump.by()? })
            }
            FaultShape::Kill(kill) => {
                let node = self.target(&kill.node)?;
                let nth = u64::from(kill.nth.get());
                (&kill.at, FaultKind::Kill { node, down_ns: kill.down.0, nth })
            }
            FaultShape::MessageRerun(rerun) => {
                rerun.check(self.length_ns)?;
                let node = rerun.node.as_ref().map(|node| self.target(node)).transpose()?;
                (&rerun.at, FaultKind::Rerun { node, for_ns: rerun.span.0, after_ns: rerun.after.0 })
            }
            FaultShape::Aimed(aimed) => {
                let moment = aimed.moment.0;
                let strike = aimed.strike.0;
                let for_ns = aimed.span.0;
                let target = aimed.target.map_or(Target::Actor, |target| target.0);
                (&aimed.at, FaultKind::Aimed { moment, target, strike, for_ns })
            }
        };
        Ok((self.moment(at)?, what))
    }

    /// Returns the node, the operation's ordinal, the file filter and the downtime.
    fn disk_op(&self, crash: &CrashAtDiskOpShape) -> Result<(NodeId, u64, Aim, u64), Located> {
        let node = self.target(&crash.node)?;
        let down_ns = crash.down.0;
        let nth = u64::from(within(&crash.nth, 1, u32::MAX, "disk operation")?);
        let aim = crash.file.map_or(Aim::Any, |file| file.0);
        Ok((node, nth, aim, down_ns))
    }

    pub(super) fn moment(&self, at: &Spanned<Ns>) -> Result<WorldTime, Located> {
        let ns = at.get_ref().0;
        if ns < self.length_ns {
            return Ok(WorldTime::from_nanos(ns));
        }
        let length = WorldTime::from_nanos(self.length_ns);
        let what = format!(
            "`at` is {}, but the scenario's length is {length}; use an earlier time or a greater length",
            WorldTime::from_nanos(ns)
        );
        Err(Located::at(at.span(), what))
    }

    pub(super) fn node(&self, node: &Spanned<i64>) -> Result<NodeId, Located> {
        let found = u64::try_from(*node.get_ref()).map(NodeId::new);
        found
            .ok()
            .filter(|found| self.nodes.contains(found))
            .ok_or_else(|| self.no_node(*node.get_ref(), node.span()))
    }

    /// Returns the id of a node, or the id that stands for a role.
    fn target(&self, node: &Spanned<NodeShape>) -> Result<NodeId, Located> {
        match *node.get_ref() {
            NodeShape::Id(id) => self.node(&Spanned::new(node.span(), id)),
            NodeShape::Role(role) => match role.group.filter(|group| !self.groups.contains(group)) {
                Some(group) => {
                    let what = format!("there is no group {group}; the groups are {}", listed(&self.groups));
                    Err(Located::at(node.span(), what))
                }
                None => Ok(role.id()),
            },
        }
    }

    fn one(&self, end: &Spanned<EndpointShape>) -> Result<Endpoint, Located> {
        let ends = self.endpoints(end)?;
        match ends.as_slice() {
            [one] => Ok(*one),
            _ => Err(Located::at(end.span(), "expected a single node or client".to_owned())),
        }
    }

    fn endpoints(&self, end: &Spanned<EndpointShape>) -> Result<Vec<Endpoint>, Located> {
        self.ends(end.get_ref(), end.span())
    }

    fn ends(&self, end: &EndpointShape, span: Range<usize>) -> Result<Vec<Endpoint>, Located> {
        Ok(match end {
            EndpointShape::Node(node) => vec![Endpoint::Node(self.target(&Spanned::new(span, *node))?)],
            EndpointShape::Client(client) if self.clients.contains(client) => vec![Endpoint::Client(*client)],
            EndpointShape::Client(client) => {
                let what = format!("there is no client {client}; the clients are {}", listed(&self.clients));
                return Err(Located::at(span, what));
            }
            EndpointShape::Clients => self.clients.iter().copied().map(Endpoint::Client).collect(),
        })
    }

    fn no_node(&self, found: i64, span: Range<usize>) -> Located {
        Located::at(span, format!("there is no node {found}; the nodes are {}", listed(&self.nodes)))
    }

    /// Returns the sorted links of a network fault. `at` only locates errors in the file.
    fn links(&self, at: &Spanned<Ns>, shape: &LinksShape<'_>) -> Result<Vec<(Endpoint, Endpoint)>, Located> {
        let mut links = match (shape.from, shape.links) {
            (Some([]), None) => {
                return Err(Located::at(
                    at.span(),
                    "`from` is empty; name at least one node or client".to_owned(),
                ));
            }
            (Some(from), None) => self.links_between(from, shape)?,
            (None, Some(named)) if shape.to.is_none() && !shape.one_way => {
                let mut links = Vec::new();
                for link in named {
                    let end = |end| self.ends(end, link.span());
                    let from = end(&link.get_ref().from)?;
                    let to = end(&link.get_ref().to)?;
                    if from == to {
                        return Err(Located::at(
                            link.span(),
                            "a link needs two different endpoints".to_owned(),
                        ));
                    }
                    links.extend(from.into_iter().zip(to));
                }
                links
            }
            _ => {
                let what = "set either `from` (optionally with `to` and `one_way`) or `links` alone";
                return Err(Located::at(at.span(), what.to_owned()));
            }
        };
        links.order();
        links.dedup();
        Ok(links)
    }

    fn links_between(
        &self,
        ends: &[Spanned<EndpointShape>],
        shape: &LinksShape<'_>,
    ) -> Result<Vec<(Endpoint, Endpoint)>, Located> {
        let mut from = Vec::new();
        for end in ends {
            from.extend(self.endpoints(end)?);
        }
        let mut to = Vec::new();
        match shape.to {
            Some(ends) => {
                for end in ends {
                    let here = self.endpoints(end)?;
                    if here.iter().any(|end| from.contains(end)) {
                        return Err(Located::at(
                            end.span(),
                            "this endpoint is in both `from` and `to`; remove it from one".to_owned(),
                        ));
                    }
                    to.extend(here);
                }
            }
            None => {
                let nodes = self.nodes.iter().copied().map(Endpoint::Node);
                let all = nodes.chain(self.clients.iter().copied().map(Endpoint::Client));
                to.extend(all.filter(|end| !from.contains(end)));
            }
        }
        let mut links = Vec::new();
        for a in &from {
            for b in &to {
                links.push((*a, *b));
                if !shape.one_way {
                    links.push((*b, *a));
                }
            }
        }
        Ok(links)
    }
}

/// Formats ids as `1, 2, 4`.
fn listed(ids: &[impl Display]) -> String {
    let shown: Vec<String> = ids.iter().map(ToString::to_string).collect();
    shown.join(", ")
}

/// Maximum number of occurrences of one fault with `every`.
const REPETITIONS_MAX: u64 = 20_000;
const FAULTS_MAX: usize = 200_000;
const LINKS_MAX: usize = 4_000_000;
