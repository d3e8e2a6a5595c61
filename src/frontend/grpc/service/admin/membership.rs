//! `ClusterService.AddNode` and `RemoveNode`, which add a node to every group or remove it from
//! every group, one change at a time.

use std::time::{Duration, Instant};

use chronon_core::types::{GroupId, MembershipChange, NodeId};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tonic::Status;

use crate::grpc::service::{Api, status};
use chronon_gateway::topics::Refused;
use chronon_server::members;
use chronon_wire::proto::ext::MembershipStep;
use chronon_wire::status::GroupReport;

/// A requested change of the cluster's nodes.
#[derive(Clone, Debug)]
pub(in crate::grpc::service) enum NodeChange {
    /// Add the node to every group, as a voter or a learner.
    Join { node: NodeId, address: String, votes: bool },
    /// Replace the voter `node` with `by`.
    Replace { node: NodeId, by: NodeId, address: String },
    /// Remove the node from every group.
    Leave { node: NodeId },
}

pub(in crate::grpc::service) type Steps = mpsc::Sender<Result<MembershipStep, Status>>;

impl Api {
    /// Applies all changes and reports each. If the client disconnects, stops after the change in
    /// progress.
    pub(in crate::grpc::service) async fn change_nodes(
        self,
        request: NodeChange,
        timeout: Duration,
        steps: Steps,
    ) {
        if let Err(error) = self.change_all(&request, timeout, &steps).await {
            let refused = match error {
                Refused::Invalid(why) => Status::failed_precondition(why),
                other => status(&other),
            };
            let _nobody_listens = steps.send(Err(refused)).await;
        }
    }

    async fn change_all(
        &self,
        request: &NodeChange,
        timeout: Duration,
        steps: &Steps,
    ) -> Result<(), Refused> {
        let cluster = &self.0.topics.cluster;
        let groups = cluster.group_reports().await?;
        let changes: Vec<(GroupId, Vec<MembershipChange>)> =
            groups.iter().map(|group| (GroupId::new(group.group), request.changes(group))).collect();
        let is_member = |node: NodeId| {
            groups.iter().flat_map(|group| &group.members).any(|member| member.node == node.get())
        };
        if let NodeChange::Leave { node } | NodeChange::Replace { node, .. } = request
            && !is_member(*node)
        {
            return Err(Refused::NotFound(format!(
                "node {node} is a member of no group; `chronon cluster status` lists the members"
            )));
        }
        for (group, changes) in changes {
            for change in changes {
                if !self.change_one(group, &change, timeout, steps).await? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Retries a change until it is done. Returns false if the client has disconnected.
    async fn change_one(
        &self,
        group: GroupId,
        change: &MembershipChange,
        timeout: Duration,
        steps: &Steps,
    ) -> Result<bool, Refused> {
        let deadline = Instant::now() + timeout;
        let step = |done, waits_for| {
            Ok(MembershipStep { group: group.get(), change: change.to_string(), done, waits_for })
        };
        let mut told = String::new();
        loop {
            let Some(waits_for) = self.0.topics.cluster.change(group, change).await? else {
                return Ok(steps.send(step(true, String::new())).await.is_ok());
            };
            if Instant::now() >= deadline {
                return Err(Refused::Unavailable(format!("group {group}, {change}: {waits_for}")));
            }
            if waits_for != told && steps.send(step(false, waits_for.clone())).await.is_err() {
                return Ok(false);
            }
            told = waits_for;
            sleep(PAUSE).await;
        }
    }
}

impl NodeChange {
    fn changes(&self, group: &GroupReport) -> Vec<MembershipChange> {
        match self {
            Self::Join { node, address, votes } => members::to_join(group, *node, address, *votes),
            Self::Replace { node, by, address } => members::to_replace(group, *node, *by, address),
            Self::Leave { node } => members::to_leave(group, *node),
        }
    }
}

/// The interval between retries of a pending change.
const PAUSE: Duration = Duration::from_millis(50);
