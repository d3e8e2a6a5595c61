//! Carries out one step of a plan: chooses the node to ask, and judges its answer.

use chronon_core::node::{AdminRequest, Role};
use chronon_core::types::{GroupId, NodeId, Op};
use chronon_status::{GroupReport, members};

use super::groups::GroupChange;

/// The nodes of a cluster, as the driver of a plan reaches them.
pub trait Nodes {
    /// Ends an attempt without a result.
    type Error;

    /// Returns the newest report of a group among the nodes that answer.
    fn latest_report(&mut self, group: GroupId) -> Result<Option<GroupReport>, Self::Error>;

    /// Asks one node for its report of a group. Returns `None` if it gives none.
    fn report_of(&mut self, node: NodeId, group: GroupId) -> Result<Option<GroupReport>, Self::Error>;

    /// Sends a request to one node, and returns that node's answer.
    fn order(&mut self, node: NodeId, request: AdminRequest) -> Result<Attempt, Self::Error>;
}

/// The result of requesting a step.
#[derive(Clone, Debug, PartialEq)]
pub enum Attempt {
    /// The step has taken effect. Its op is unknown if an earlier request has committed it.
    Done(Option<Op>),
    /// The request has had no answer, or the group is not ready for it.
    Pending(String),
    Declined(String),
}

impl GroupChange {
    /// Requests the step once. The driver repeats this while it is pending.
    pub fn attempt<N: Nodes>(&self, nodes: &mut N) -> Result<Attempt, N::Error> {
        let latest = nodes.latest_report(self.group)?.filter(|report| self.is_recent(report));
        // An earlier request may have committed although its reply was lost.
        if latest.as_ref().is_some_and(|report| members::is_done(report, &self.change)) {
            return Ok(Attempt::Done(None));
        }

        // A primary that only others name may not have entered the epoch, and would decline a valid step.
        let primary = latest.filter(|report| report.is(Role::Primary)).and_then(|report| report.primary);
        let Some(node) = self.survivor.or(primary.map(NodeId::new)) else {
            return Ok(Attempt::Pending(format!("group {} has no reachable primary", self.group)));
        };
        let reason = match nodes.order(node, self.request())? {
            Attempt::Declined(reason) => reason,
            attempt @ (Attempt::Done(_) | Attempt::Pending(_)) => return Ok(attempt),
        };

        // A node also declines a step that has just committed, which no other node need know yet.
        let report = nodes.report_of(node, self.group)?.filter(|report| self.is_recent(report));
        Ok(match report {
            Some(report) if members::is_done(&report, &self.change) => Attempt::Done(None),
            Some(report) if report.is(Role::Primary) || self.survivor.is_some() => Attempt::Declined(reason),
            _ => Attempt::Pending(reason),
        })
    }
}
