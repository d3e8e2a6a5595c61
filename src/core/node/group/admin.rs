//! Validates and executes admin requests on one group. Most become log entries.
//!
//! The simulator hashes the texts of the replies into its traces, so changing one changes trace
//! hashes.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::Group;
use crate::codec;
use crate::consensus::{Context, Limits};
use crate::consensus::{NoHandOver, NotNow};
use crate::kernel::{ChrApplication, EventPlace, Outcome, Schema, SideEffectId};
use crate::node::io::{AdminOp, Answer, NodeEffect, NodeEffects, Route};
use crate::types::{Blob, EntryKind, Hash, Mark, MembershipChange, NodeId, Op, Timestamp};

impl<A: ChrApplication> Group<A> {
    /// Handles an admin request. Returns the answer, or `None` if an entry was prepared and the
    /// answer follows when it is applied. `least` is the member with the oldest schema.
    pub(in crate::node) fn handle_admin_request(
        &mut self,
        ctx: &mut Context<'_>,
        route: Route,
        deed: AdminOp,
        least: Option<(NodeId, Option<Schema>)>,
    ) -> Option<Answer> {
        if let AdminOp::Change(MembershipChange::Outlive { node }) = deed {
            return Some(self.outlive(ctx, node));
        }
        if self.awaits_handshake() {
            return Some(Answer::Busy);
        }
        if !self.replica.leads() {
            return Some(self.not_primary());
        }
        if let (Some(halt), false) = (&self.halted, matches!(deed, AdminOp::Skip(_))) {
            return Some(Answer::Halted(halt.clone()));
        }
        let prepared = match (deed, self.may_prepare(ctx)) {
            (AdminOp::Lead(node), _) => Err(self.hand_over(ctx, node)),
            (_, Err(answer)) => Err(answer),
            (AdminOp::Skip(place), Ok(time)) => self.may_skip(place).map(|()| {
                ctx.marks.hit(Mark::SkipPrepared);
                self.replica.propose_entry(ctx, time, EntryKind::Skip, codec::encode(&place).into())
            }),
            (AdminOp::Activate(to), Ok(time)) => self.may_activate(to, least).map(|()| {
                ctx.marks.hit(Mark::ActivationPrepared);
                self.replica.propose_entry(ctx, time, EntryKind::Activation, codec::encode(&to).into())
            }),
            (AdminOp::Change(change), Ok(time)) => self.change(ctx, time, &change),
            (AdminOp::Redrive(id), Ok(time)) => self.may_redrive(id, ctx.limits).map(|()| {
                ctx.marks.hit(Mark::RedrivePrepared);
                self.replica.propose_entry(ctx, time, EntryKind::Redrive, codec::encode(&id).into())
            }),
            (AdminOp::Discard(id), Ok(time)) => self.check_dead(id).map(|()| {
                ctx.marks.hit(Mark::DiscardPrepared);
                self.replica.propose_entry(ctx, time, EntryKind::Discard, codec::encode(&id).into())
            }),
        };
        match prepared {
            Ok(op) => self.pending_admin.extend(self.replica.hash_at(op).map(|hash| (op, hash, route))),
            Err(answer) => return Some(answer),
        }
        None
    }

    /// Returns the timestamp for an admin entry, or `Busy` if no entry can be prepared now.
    fn may_prepare(&self, ctx: &mut Context<'_>) -> Result<Timestamp, Answer> {
        if !self.replica.can_propose(ctx.limits) {
            return Err(Answer::Busy);
        }
        let time = self.replica.next_timestamp(ctx.now, ctx.clock, ctx.timeouts);
        if time.is_none() {
            ctx.marks.hit(Mark::ClockHeldBack);
        }
        time.ok_or(Answer::Busy)
    }

    fn hand_over(&mut self, ctx: &mut Context<'_>, node: NodeId) -> Answer {
        let declined = |why| Answer::Declined { why };
        let not_yet = |why| Answer::NotYet { why };
        match self.replica.transfer_leadership(ctx, node) {
            Ok(()) => not_yet(format!("the group is being handed over to node {node}")),
            Err(NoHandOver::NoVoter) => declined(format!(
                "node {node} has no vote: {} have one",
                named(&self.replica.membership().voters)
            )),
            Err(NoHandOver::Leads) => declined(format!("node {node} leads the group already")),
            Err(NoHandOver::Changing) => not_yet("a change of the membership is on its way".into()),
            Err(NoHandOver::Silent) => not_yet(format!("node {node} is not heard of")),
            Err(NoHandOver::Lags { ops }) => not_yet(format!("node {node} lacks {ops} entries still")),
            Err(NoHandOver::Rests) => not_yet(format!(
                "node {node} did not come to hold the whole log in time; it is tried again soon"
            )),
        }
    }

    /// Starts a forced reconfiguration without the only other voter. This replica need not be the
    /// primary or have completed the boot handshake, since no other voter is left to record its
    /// boot.
    fn outlive(&mut self, ctx: &mut Context<'_>, lost: NodeId) -> Answer {
        if let Err(why) = self.replica.check_outliving(lost, ctx.marks) {
            return Answer::Declined { why: why.to_string() };
        }
        self.start(ctx);
        self.replica.force_out(ctx, lost);
        Answer::NotYet { why: format!("the group goes on without node {lost}") }
    }

    fn change(
        &mut self,
        ctx: &mut Context<'_>,
        time: Timestamp,
        change: &MembershipChange,
    ) -> Result<Op, Answer> {
        let prepared = self.replica.change_membership(ctx, time, change);
        ctx.marks.hit(if prepared.is_ok() { Mark::MembershipPrepared } else { Mark::MembershipDeclined });
        prepared.map_err(|why| match why {
            NotNow::Busy => Answer::Busy,
            NotNow::Lags { ops } => {
                Answer::NotYet { why: format!("the learner that is to vote lacks {ops} entries still") }
            }
            NotNow::Lacks { node } => Answer::NotYet {
                why: format!(
                    "all that the group keeps is not known yet to be with those that are to vote: node {node} has to fetch \
                     it, or others from node {node}"
                ),
            },
            NotNow::Silent { nodes } => Answer::NotYet {
                why: format!(
                    "the group would lose its quorum: of those that are to vote, node {} is not heard of; start it, or remove it first",
                    named(&nodes)
                ),
            },
            NotNow::Refused(error) => Answer::Declined { why: error.to_string() },
        })
    }

    fn may_skip(&self, place: EventPlace) -> Result<(), Answer> {
        match &self.halted {
            Some(halt) if halt.skippable && halt.place == place => Ok(()),
            Some(halt) => Err(Answer::Halted(halt.clone())),
            None => Err(Answer::Declined { why: "the group does not stand still here".into() }),
        }
    }

    fn may_activate(&self, to: Schema, least: Option<(NodeId, Option<Schema>)>) -> Result<(), Answer> {
        let declined = |why: String| Err(Answer::Declined { why });
        let in_force = self.executor.schema();
        if to <= in_force {
            return declined(format!("schema {in_force} is in force; a later one is allowed"));
        }
        match least.filter(|(_, known)| *known < Some(to)) {
            None => Ok(()),
            Some((node, None)) => {
                declined(format!("node {node} has not said which schema it knows: start it"))
            }
            Some((node, Some(known))) => {
                declined(format!("node {node} knows schema {known} at most: start a newer build there"))
            }
        }
    }

    /// Checks that a side effect may be redriven. One that is already redriven passes, so that an
    /// operator who retries after a lost reply gets a success.
    fn may_redrive(&self, id: SideEffectId, limits: &Limits) -> Result<(), Answer> {
        let outbox = self.executor.outbox();
        if !outbox.is_redriven(id) {
            self.check_dead(id)?;
        }
        // A redriven side effect returns to the outbox, and must respect the outbox limits.
        if outbox.is_full(limits.outbox_max, limits.outbox_bytes_max) {
            return Err(Answer::Busy);
        }
        Ok(())
    }

    /// Checks that `id` is a dead-lettered side effect.
    fn check_dead(&self, id: SideEffectId) -> Result<(), Answer> {
        if self.executor.outbox().dead().get(id).is_some() {
            return Ok(());
        }
        let why = format!(
            "no side effect {id} is dead: it has not been given up, or was discarded, or took effect; \
             `chronon effect list` names those that are"
        );
        Err(Answer::Declined { why })
    }

    pub(super) fn answer_operators(&mut self, effects: &mut NodeEffects) {
        let applied = self.replica.applied();
        let is_over = |(op, ..): &mut (Op, Hash, Route)| *op <= applied;
        let over: Vec<_> = self.pending_admin.extract_if(.., is_over).collect();
        // Another entry may have replaced it, in a view that this node did not lead.
        for (op, _, route) in
            over.into_iter().filter(|(op, hash, _)| self.replica.hash_at(*op) == Some(*hash))
        {
            let outcome = Outcome::Done(Blob::default());
            let answer = Answer::Committed { op, outcome };
            effects.push(NodeEffect::AdminReply { route, group: self.id(), answer });
        }
    }
}

/// Formats node ids as a comma-separated list.
fn named(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    names.join(", ")
}
