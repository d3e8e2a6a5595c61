//! Writes the world's [`Chronicle`], if it keeps one.

use chronon_broker::io::Input;
use chronon_core::kernel::ChrApplication;
use chronon_core::types::NodeId;

use super::World;
use crate::broker::users::Stimulus;
use crate::record::chronicle::{Chronicle, Hit, Source};
use crate::workload::Workload;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Keeps a chronicle from now on.
    pub(crate) fn keep_chronicle(&mut self) {
        self.chronicle.get_or_insert_default();
    }

    /// Returns the chronicle, and stops keeping it.
    pub(crate) fn take_chronicle(&mut self) -> Chronicle {
        self.chronicle.take().map(|chronicle| *chronicle).unwrap_or_default()
    }

    /// Returns the number of groups, including those that placement has founded.
    pub(crate) fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// Records that a fault strikes `nodes` now.
    pub(super) fn record_hit(&mut self, source: Source, nodes: &[NodeId]) {
        if let Some(chronicle) = &mut self.chronicle {
            chronicle.hits.push(Hit { at: self.now, nodes: nodes.to_vec(), source });
        }
    }

    /// Records an item, a reply or a broken connection that is about to reach the brokers' users.
    pub(super) fn record_stimulus(&mut self, stimulus: &Stimulus) {
        let Some(chronicle) = &mut self.chronicle else { return };
        let calls = &mut chronicle.calls;
        match stimulus {
            Stimulus::Tick => {}
            Stimulus::Item { call, item, .. } => calls.item(self.now, *call, item),
            Stimulus::Reply { call, result, .. } => calls.reply(self.now, *call, result),
            Stimulus::Disconnect(call) => calls.fail(self.now, *call, "the broker disconnects the user"),
            Stimulus::Down(machine) => calls.lose_connections(self.now, self.nodes[*machine]),
        }
    }

    /// Records that a user starts or cancels a call.
    pub(super) fn record_call(&mut self, machine: usize, input: &Input) {
        let Some(chronicle) = &mut self.chronicle else { return };
        match input {
            Input::Call { call, request, .. } => {
                chronicle.calls.begin(self.now, *call, self.nodes[machine], request);
            }
            Input::Cancel { call } => chronicle.calls.fail(self.now, *call, "the user hangs up"),
            _ => {}
        }
    }
}
