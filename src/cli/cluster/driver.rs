//! Drives the broker's membership steps through the requests port.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::bail;
use chronon_broker::membership::{self, Attempt, GroupChange, Nodes, PlanError};
use chronon_client::ClientError;
use chronon_core::node::AdminRequest;
use chronon_core::types::{GroupId, NodeId, Op};
use chronon_wire::status::GroupReport;
use serde_json::{Value, json};

use crate::args::NodesArgs;
use crate::output::{Answer, counted, note};
use crate::status::survey::Survey;

pub(super) struct Driver {
    nodes: NodesArgs,
    /// The time that one step may take.
    timeout: Duration,
    survey: Survey,
    /// The steps that have taken effect, as the command prints them.
    changes: Vec<Value>,
}

impl Driver {
    pub(super) fn connect(nodes: &NodesArgs, timeout: Duration) -> anyhow::Result<Self> {
        let survey = Survey::of_connected(nodes).require_an_answer()?;
        // A given node that is silent would delay every attempt. If it returns, its peers name it.
        let answering = survey.own().map(|(address, _)| address).collect();
        let nodes = NodesArgs { nodes: answering, ..nodes.clone() };
        Ok(Self { nodes, timeout, survey, changes: Vec::new() })
    }

    /// Makes a plan from the current members, and completes its steps in order.
    pub(super) fn carry_out(
        &mut self,
        plan: impl FnOnce(&[&GroupReport]) -> Result<Vec<GroupChange>, PlanError>,
    ) -> anyhow::Result<()> {
        self.survey = Survey::of_connected(&self.nodes).require_an_answer()?;
        let steps = match plan(&self.groups()) {
            Err(PlanError::AlreadyGone(_)) => return Ok(()),
            steps => steps?,
        };
        for step in steps {
            let op = self.complete(&step)?.map_or(0, Op::get);
            self.changes
                .push(json!({ "group": step.group.get(), "change": step.change.to_string(), "op": op }));
        }
        Ok(())
    }

    /// Forces a reconfiguration of each group, so that its only other voter continues without `lost`.
    pub(super) fn force_out(&mut self, lost: NodeId) -> anyhow::Result<()> {
        if let Some(address) = self.address_of(lost) {
            bail!("node {lost} answers at {address}, so it is not lost; remove it without --lost");
        }
        let answering = Vec::from_iter(self.survey.reports().map(|report| NodeId::new(report.node)));
        self.carry_out(|groups| membership::plan_forced(lost, &answering, groups))
    }

    /// Suggests `--lost` if the node is down and one of two voters: a normal removal needs both.
    pub(super) fn hint_at_lost(&self, node: NodeId) {
        if self.address_of(node).is_none()
            && let Some(group) = self.groups().iter().find(|group| membership::needs_force(group, node))
        {
            eprintln!(
                "node {node} does not answer, and is one of two voters of group {}: it cannot be removed until \
                 it is back. If it is permanently lost, use --lost",
                group.group
            );
        }
    }

    pub(super) fn answer(self, outcome: &str) -> Answer {
        let text = match self.changes.len() {
            0 => format!("{outcome}; no change was needed"),
            count => format!("{outcome}; {} committed", counted(count, "membership change")),
        };
        Answer { text, json: json!({ "changes": self.changes }) }
    }

    /// Repeats a step while it is pending. A learner has to catch up first.
    fn complete(&mut self, step: &GroupChange) -> anyhow::Result<Option<Op>> {
        let start = Instant::now();
        let mut noted_at = start;
        loop {
            let reason = match step.attempt(self)? {
                Attempt::Done(op) => return Ok(op),
                Attempt::Declined(reason) => bail!(reason),
                Attempt::Pending(reason) => format!("group {}, {}: {reason}", step.group, step.change),
            };
            self.check_learner(step)?;
            if start.elapsed() >= self.timeout {
                bail!("no progress within --catch-up-timeout: {reason}");
            }
            if noted_at.elapsed() >= self.nodes.timeout() {
                note(format_args!("{reason}"));
                noted_at = Instant::now();
            }
            thread::sleep(PAUSE);
        }
    }

    /// Fails if a peer refuses the link of the step's learner, which can then never catch up.
    fn check_learner(&self, step: &GroupChange) -> anyhow::Result<()> {
        if let Some(node) = step.awaited_learner()
            && let Some((peer, refusal)) = Survey::of_connected(&self.nodes).refusal_of(node.get())
        {
            bail!(
                "node {node} is incompatible with node {peer}: {refusal}. Then repeat this command, or undo it \
                 with `chronon cluster remove {node}`"
            );
        }
        Ok(())
    }

    fn groups(&self) -> Vec<&GroupReport> {
        self.survey.groups().into_iter().map(|(_, report)| report).collect()
    }

    /// Returns the address of a node that has answered.
    fn address_of(&self, node: NodeId) -> Option<SocketAddr> {
        self.survey.own().find(|(_, report)| report.node == node.get()).map(|(address, _)| address)
    }
}

impl Nodes for Driver {
    type Error = ClientError;

    fn latest_report(&mut self, group: GroupId) -> Result<Option<GroupReport>, ClientError> {
        self.survey = Survey::of_connected(&self.nodes);
        Ok(self.groups().into_iter().find(|report| report.group == group.get()).cloned())
    }

    fn report_of(&mut self, node: NodeId, group: GroupId) -> Result<Option<GroupReport>, ClientError> {
        let Some(address) = self.address_of(node) else { return Ok(None) };
        let Ok(status) = self.nodes.connector().status(address, self.nodes.timeout()) else {
            return Ok(None);
        };
        Ok(status.groups.into_iter().find(|report| report.group == group.get()))
    }

    fn order(&mut self, node: NodeId, request: AdminRequest) -> Result<Attempt, ClientError> {
        let Some(address) = self.address_of(node) else {
            return Ok(Attempt::Pending(format!("node {node} does not answer")));
        };
        // The other addresses would let a forced step reach a node that was not chosen as the survivor.
        let only_node = NodesArgs { nodes: vec![address], ..self.nodes.clone() };
        match self.nodes.connector().order(&only_node.client(), request) {
            Ok(op) => Ok(Attempt::Done(Some(op))),
            Err(ClientError::Declined { what }) => Ok(Attempt::Declined(what)),
            Err(ClientError::TimedOut { last, .. }) => Ok(Attempt::Pending(last)),
            Err(error) => Err(error),
        }
    }
}

const PAUSE: Duration = Duration::from_millis(100);
