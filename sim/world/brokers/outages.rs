//! Outages of one group, as the brokers see it. Most faults hit all groups of a node at once, so they
//! seldom interrupt a call between two of its partitions.

use chronon_broker::io::NodeRequest;
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{AdminOp, AdminRequest};
use chronon_core::types::GroupId;

use super::{Asker, BrokerEvent};
use crate::record::chronicle::Source;
use crate::record::trace::Entity;
use crate::time::{MILLISECOND, SECOND, WorldTime};
use crate::workload::Workload;
use crate::world::Stage;
use crate::world::World;

/// A period in which the brokers' commands to a group get no reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outage {
    group: GroupId,
    until: WorldTime,
    /// True if the commands are executed, and only their replies are lost.
    executes: bool,
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Starts an outage, as often as the setup asks for `elapsed_ns`.
    pub(super) fn start_outage_at_random(&mut self, elapsed_ns: u64) {
        let mut draw = self.broker_draw();
        let (Some(brokers), Some(setup)) = (&mut self.brokers, &self.config.broker) else { return };
        let left_ns = self.config.faults_ns.saturating_sub(self.now.as_nanos());
        let every_ns = setup.outage_every_ns;
        let is_free = brokers.outage.is_none_or(|outage| outage.until <= self.now);
        if self.stage != Stage::Faults || !is_free || every_ns == 0 || draw.below(every_ns) >= elapsed_ns {
            return;
        }
        let group = *draw.pick(&setup.groups);
        let for_ns = draw.between(500 * MILLISECOND, 12 * SECOND).min(left_ns);
        let outage = Outage { group, until: self.now.after(for_ns), executes: draw.coin() };
        brokers.outage = Some(outage);
        let words = [group.get().into(), for_ns];
        self.trace.note(self.now, Entity::World, "outage", words, format_args!("{outage:?}"));
        self.record_hit(Source::Outage { group, for_ns, executes: outage.executes }, &[]);
        if draw.coin() {
            // The old primary gives up its retries before the outage ends. Only it follows the order.
            let order = AdminRequest { group, deed: AdminOp::Lead(*draw.pick(&self.nodes)) };
            for to in 0..self.machines.len() {
                let request = NodeRequest::Admin(order.clone());
                self.put_broker_event(for_ns / 4, BrokerEvent::Request { asker: Asker::NOBODY, to, request });
            }
        }
    }

    /// Returns the asker to whom a node sends its reply, or `None` if the request itself is lost.
    pub(super) fn asker_during_outage(&self, asker: Asker, request: &NodeRequest) -> Option<Asker> {
        let brokers = self.brokers.as_ref()?;
        if brokers.calm.as_ref().is_some_and(|calm| calm.drops(self.now, request)) {
            return None;
        }
        let outage = brokers.outage.filter(|outage| self.now < outage.until);
        match (outage, request) {
            (Some(outage), NodeRequest::Command(command)) if command.group == outage.group => {
                outage.executes.then_some(Asker::NOBODY)
            }
            _ => Some(asker),
        }
    }
}
