//! Kills a broker between two steps of a call. Such a call takes a few milliseconds, so a crash at a random
//! time seldom meets one.

use chronon_broker::api::Request;
use chronon_broker::io::{Input, NodeRequest};
use chronon_core::kernel::ChrApplication;

use super::BrokerEvent;
use crate::record::chronicle::Source;
use crate::time::WorldTime;
use crate::workload::Workload;
use crate::world::World;

#[derive(Clone, Copy)]
pub(super) enum Interruption {
    /// None is armed before this time.
    Resting(WorldTime),
    /// The broker dies once it has sent this many further commands.
    Armed { machine: usize, commands: u64 },
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    pub(super) fn arm_interruption(&mut self, machine: usize, input: &Input) {
        let is_aim = matches!(input, Input::Call { request, .. } if has_several_steps(request));
        if !is_aim || self.interrupt_every_ns() == 0 || !self.is_under_faults() {
            return;
        }
        let commands = *self.broker_draw().pick(&[1, 1, 1, 2, 2, 3, 5]);
        if let Some(brokers) = &mut self.brokers
            && matches!(brokers.interruption, Interruption::Resting(until) if until <= self.now)
        {
            brokers.interruption = Interruption::Armed { machine, commands };
        }
    }

    /// Counts a request that a broker has sent.
    pub(super) fn interrupt_if_due(&mut self, sender: usize, request: &NodeRequest) {
        let Some(Interruption::Armed { machine, commands }) =
            self.brokers.as_ref().map(|brokers| brokers.interruption)
        else {
            return;
        };
        if machine != sender || !matches!(request, NodeRequest::Command(_)) || !self.is_under_faults() {
            return;
        }
        let mut next = Interruption::Armed { machine, commands: commands - 1 };
        if commands == 1 {
            let pause_ns = self.broker_draw().below(2 * self.interrupt_every_ns());
            next = Interruption::Resting(self.now.after(pause_ns));
            self.record_hit(Source::Interruption, &[self.nodes[machine]]);
            self.put_broker_event(0, BrokerEvent::Restart { machine, boot: self.broker_boot(machine) });
        }
        self.brokers.iter_mut().for_each(|brokers| brokers.interruption = next);
    }

    fn interrupt_every_ns(&self) -> u64 {
        self.config.broker.as_ref().map_or(0, |setup| setup.interrupt_every_ns)
    }
}

fn has_several_steps(request: &Request) -> bool {
    use Request as R;
    matches!(
        request,
        R::ReplaceEvent(_)
            | R::SplitTopic(_)
            | R::GrowLog(_)
            | R::DeleteTopic(_)
            | R::AlterTopic(_)
            | R::CreateGroup(_)
            | R::SeekGroup(_)
            | R::SetEndpoint(_)
            | R::SetSchedule(_)
            | R::UpdateSchedule(_)
            | R::EndTransaction(_)
    )
}
