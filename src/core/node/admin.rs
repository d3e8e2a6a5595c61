//! Routes an operator's admin request to its group. Most admin requests become ordinary log
//! entries.

use super::io::{AdminRequest, Answer, NodeEffect, Route};
use super::{Lifecycle, Node, NodeEffects};
use crate::kernel::{ChrApplication, Schema};
use crate::types::{GroupId, Marks, NodeId, Op};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Handles an admin request.
    pub(super) fn on_admin_request(&mut self, route: Route, order: AdminRequest, effects: &mut NodeEffects) {
        let AdminRequest { group: id, deed } = order;
        let answer = match &self.lifecycle {
            Lifecycle::Halted(_) => return,
            Lifecycle::Running(running) if running.amnesia.is_none() => {
                let waits = running.waiting.contains_key(&id);
                if waits { Answer::Busy } else { Answer::UnknownGroup }
            }
            Lifecycle::NotStarted | Lifecycle::Recovering | Lifecycle::Running(_) => Answer::Busy,
        };
        let mut answer = Some(answer);
        let least = self.least_schema(id);
        if self.amnesia().is_none() {
            self.with_group(id, effects, |group, ctx| {
                answer = group.handle_admin_request(ctx, route, deed, least);
            });
        }
        effects.extend(answer.map(|answer| NodeEffect::AdminReply { route, group: id, answer }));
    }

    /// Returns the member whose build supports the oldest schema, and that schema. A member that
    /// has not reported one counts as the oldest, unless placement or the founding vouches for it.
    pub(super) fn least_schema(&self, id: GroupId) -> Option<(NodeId, Option<Schema>)> {
        let Lifecycle::Running(running) = &self.lifecycle else { return None };
        let membership = self.group(id)?.replica.membership();
        let assured = running.assignment.as_ref().map(|assignment| Schema(assignment.schema));
        let is_founding = self.trusts_founders && membership.at == Op::GENESIS;
        let known = |member: &NodeId| {
            let own = (*member == self.config.node).then_some(A::SCHEMA);
            let presumed = (is_founding && !running.heartbeats.has_met(*member)).then_some(A::SCHEMA);
            (*member, own.or_else(|| running.heartbeats.schema(*member)).or(assured).or(presumed))
        };
        membership.voters.iter().chain(&membership.learners).map(known).min_by_key(|(_, schema)| *schema)
    }
}
