//! Serves an operator's [`RepairRequest`].

use alloc::format;
use alloc::string::String;

use super::group::Group;
use super::io::{
    NodeEffect, NodeEffects, NodeFacts, QueryAnswer, RepairAnswer, RepairRequest, ReplicaFacts, Route,
};
use super::{Lifecycle, Node};
use crate::consensus::{Context, Rebuild};
use crate::kernel::ChrApplication;
use crate::types::{Marks, NodeId};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    pub(super) fn on_repair_request(
        &mut self,
        route: Route,
        number: u64,
        request: RepairRequest,
        effects: &mut NodeEffects,
    ) {
        if !matches!(self.lifecycle, Lifecycle::Halted(_)) {
            let answer = QueryAnswer::of_repair(&self.repair(request, effects));
            effects.push(NodeEffect::Answer { route, number, answer });
        }
    }

    fn repair(&mut self, request: RepairRequest, effects: &mut NodeEffects) -> RepairAnswer {
        if !matches!(self.lifecycle, Lifecycle::Running(_)) {
            return Err("it is still reading its disk".into());
        }
        if self.amnesia().is_some() {
            return Err("its disk was wiped or rolled back".into());
        }
        match request {
            RepairRequest::Inspect => {}
            RepairRequest::AcceptClock => self.accept_clock(effects),
            RepairRequest::ResetBroker => self.broker_resets += 1,
            RepairRequest::Rebuild { group: id, survivor, lost, epoch } => {
                let me = self.config.node;
                let mut result = Err(format!("it has no state of group {id}"));
                self.with_group(id, effects, |group, ctx| {
                    result = group.rebuild(ctx, me, Rebuild { survivor, lost, epoch });
                });
                result?;
            }
        }
        Ok(self.facts())
    }

    /// Counts the [`RepairRequest::ResetBroker`] since the node's start.
    pub fn broker_resets(&self) -> u64 {
        self.broker_resets
    }

    /// Returns the answer to [`RepairRequest::Inspect`].
    pub fn facts(&self) -> NodeFacts {
        let replicas = self.groups().iter().map(|Group { replica, .. }| ReplicaFacts {
            group: replica.group(),
            membership: replica.membership().clone(),
            next_membership: replica.next_membership(),
            log_view: replica.view_of_log(),
            commit: replica.commit().op_or_genesis(),
            head: replica.head(),
            head_time: replica.head_timestamp(),
            held_to: replica.held_to(),
            view_ends: replica.view_ends(),
            is_rebuilding: replica.is_rebuilding(),
        });
        NodeFacts { time: self.now.wall, held_jump: self.held_jump(), replicas: replicas.collect() }
    }
}

impl<A: ChrApplication> Group<A> {
    fn rebuild(&mut self, ctx: &mut Context<'_>, me: NodeId, rebuild: Rebuild) -> Result<(), String> {
        if rebuild.is_done(self.replica.membership()) {
            return Ok(());
        }
        if let Some(alive) = rebuild.lost.iter().find(|node| **node == me || ctx.is_alive(**node)) {
            return Err(format!("node {alive} is still running; stop it for good first"));
        }
        if me == rebuild.survivor {
            self.replica.check_rebuild(&rebuild)?;
        }
        self.replica.expect_rebuild(rebuild.clone());
        // No quorum is left to record this node's boot.
        self.start(ctx);
        if me == rebuild.survivor {
            self.replica.rebuild(ctx, rebuild);
        }
        Ok(())
    }
}
