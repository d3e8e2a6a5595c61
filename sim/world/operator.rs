//! Simulates an operator who handles dead-lettered side effects and wrong clocks.
//!
//! The operator lists dead letters on a random replica, then redrives some and discards others. The list
//! may be stale, so a request may arrive after its dead letter is gone.

use chronon_core::codec;
use chronon_core::kernel::{ChrApplication, DeadPage, DeadView};
use chronon_core::node::{AdminOp, AdminRequest, Freshness, NodeInput, RepairRequest, Role};
use chronon_core::types::{Blob, GroupId, NodeId, Op};

use super::Stage;
use super::machine::Machine;
use super::nodes::OPERATOR;
use super::{Item, World};
use crate::oracle::{Observed, Violation};
use crate::random::Purpose;
use crate::time::MILLISECOND;
use crate::workload::Workload;

/// The admin requests that an operator is about to send to a group.
#[derive(Clone, Debug)]
pub(super) struct AdminBatch {
    group: GroupId,
    deeds: Vec<AdminOp>,
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Lists the dead letters on one random replica of a group.
    pub(super) fn poll_dead_letters(&mut self, group: usize, look: u64) {
        if self.stage != Stage::Faults {
            return;
        }
        let init = &self.config.groups[group];
        let id = init.group;
        let mut draw = self.randomness.draw(Purpose::Operator, u64::from(id.get()), &[look]);
        let node = *draw.pick(&self.members(init));
        let freshness = if draw.coin() { Freshness::Stale } else { Freshness::Linearizable };
        if !self.is_lost(node) {
            self.query_dead_letters((node, None), id, freshness);
        }
        let next = self.now.after(self.config.operator.every_ns);
        self.agenda.put(next, Item::DeadLetterPoll { group, look: look + 1 });
    }

    /// Handles a replica's list of dead letters.
    pub(super) fn handle_dead_letters(&mut self, node: NodeId, group: GroupId, op: Op, body: &Blob) {
        let Ok(DeadView::List(page)) = codec::decode(body.as_slice()) else {
            let what = format!(
                "expected a list of dead letters, but the reply of length {} is not one",
                body.as_slice().len()
            );
            self.oracles.report(Violation::new("DeadKept", what).at(node).of(group));
            return;
        };
        self.oracles.see(self.now, &Observed::ToldOfTheDead { node, group, op, page: &page });
        if self.stage == Stage::Faults {
            self.decide(group, &page);
        }
    }

    /// Chooses the dead letters to redrive or discard. Sends some requests twice.
    fn decide(&mut self, group: GroupId, page: &DeadPage) {
        let operator = self.config.operator;
        let key = self.randomness.key(Purpose::Operator, u64::from(group.get())).and(self.now.as_nanos());
        let mut deeds = Vec::new();
        for row in &page.rows {
            let mut draw = key.draw(&[row.place.op.get(), u64::from(row.place.index)]);
            let redrives = draw.chance(operator.redrive_ppm);
            let discards = draw.chance(operator.discard_ppm);
            let deed = match (redrives, discards) {
                (true, _) => AdminOp::Redrive(row.id),
                (false, true) => AdminOp::Discard(row.id),
                (false, false) => continue,
            };
            let times = if draw.below(4) == 0 { 2 } else { 1 };
            deeds.extend(std::iter::repeat_n(deed, times));
        }
        if !deeds.is_empty() {
            let soon = self.now.after(MILLISECOND);
            self.agenda.put(soon, Item::AdminBatch(Box::new(AdminBatch { group, deeds })));
        }
    }

    /// Accepts the healed clocks, if a node waits for that or a log is too far ahead to wait for.
    pub(super) fn accept_clocks(&mut self) {
        let mut processes = self
            .machines
            .iter()
            .filter(|machine| !self.is_lost(machine.node))
            .filter_map(|machine| machine.process.as_ref());
        let is_needed = processes.any(|process| {
            process.node.held_jump().is_some()
                || process.status.groups.iter().any(|group| group.ahead.as_nanos() > LEAD_NS_MAX)
        });
        if A::TIME_RESET.is_none() || !is_needed {
            return;
        }
        for index in 0..self.machines.len() {
            if self.machines[index].process.is_some() && !self.is_lost(self.machines[index].node) {
                self.step_node(
                    index,
                    NodeInput::Query { route: OPERATOR, query: RepairRequest::AcceptClock.to_query(0) },
                );
            }
        }
    }

    /// Returns true if the machine's node considers itself the group's primary.
    pub(super) fn leads(&self, index: usize, group: GroupId) -> bool {
        let Machine { process, node, .. } = &self.machines[index];
        let status = process.as_ref().and_then(|process| process.node.group_status(group));
        status.is_some_and(|own| own.role == Role::Primary) && !self.is_lost(*node)
    }

    /// Sends the requests to every node that considers itself the primary.
    pub(super) fn order(&mut self, orders: &AdminBatch) {
        let AdminBatch { group, ref deeds } = *orders;
        for deed in deeds {
            for index in 0..self.machines.len() {
                if self.leads(index, group) {
                    let order = AdminRequest { group, deed: deed.clone() };
                    self.step_node(index, NodeInput::Order { route: OPERATOR, order });
                }
            }
        }
    }
}

/// The operator waits for a log that is ahead of the clocks by less.
const LEAD_NS_MAX: u64 = 50_000 * MILLISECOND;
