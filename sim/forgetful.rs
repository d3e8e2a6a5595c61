//! A buggy test application: a counter whose snapshots lose part of the count.
//!
//! The world restores snapshots as a check of its own, which would expose the bug without any
//! fault. So the snapshot is correct at exactly the events at which the world checks it.

use bytes::Bytes;
use chronon_core::collections::sorted::Order as _;
use chronon_core::kernel::{ApplyContext, ChrApplication, Chunk, Cursor, Event, QueryContext, Schema};
use chronon_core::types::{GroupInit, NodeId};

use crate::config::{Ahead, Asks, Fork, Setup};
use crate::faults::plan::kind::{Fault, FaultKind};
use crate::random::Draw;
use crate::run::Simulation;
use crate::run::toy::{Toy, ToyWorkload, toy};
use crate::scenario::{nodes_up_to, quiet_run};
use crate::time::{MILLISECOND, SECOND, WorldTime};
use crate::workload::{Asking, Workload};
use crate::world::RESTORED_EVERY;

/// A counter that loses increments when a node restarts from a snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Forgetful;

impl ChrApplication for Forgetful {
    const SCHEMA: Schema = Schema(1);
    type State = u64;
    type QueryRequest = ();
    type QueryResponse = u64;
    type Error = ();

    fn genesis(&self, _group: &GroupInit) -> u64 {
        0
    }

    fn apply(&self, state: &mut u64, _event: Event<'_>, _ctx: &mut ApplyContext<'_>) -> Result<Bytes, ()> {
        *state += 1;
        Ok(Bytes::copy_from_slice(&state.to_le_bytes()))
    }

    fn query(&self, state: &u64, _request: (), _ctx: &mut QueryContext) -> u64 {
        *state
    }

    fn snapshot(&self, state: &u64, _from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        let forgotten = state.saturating_sub(1) % RESTORED_EVERY as u64;
        out.extend((state - forgotten).to_le_bytes());
        None
    }

    fn restore(&self, state: &mut u64, _from: Schema, chunk: &[u8]) -> Result<(), ()> {
        *state = u64::from_le_bytes(chunk.try_into().map_err(|_| ())?);
        Ok(())
    }
}

/// A workload that only increments.
#[derive(Clone, Debug)]
pub(crate) struct Counts;

impl Workload<Forgetful> for Counts {
    fn kinds(&self) -> &[&'static str] {
        &["count"]
    }

    fn command(&mut self, _group: &GroupInit, asking: Asking, _draw: &mut Draw) -> Bytes {
        // Long commands make the journal roll over and trigger snapshots.
        Bytes::from(vec![asking.number as u8; 900])
    }
}

/// Returns the simulation and a run that exposes the bug amid noise. Only one late crash of its
/// eleven faults is needed, and its fork is irrelevant.
pub(crate) fn failing() -> (Simulation<Toy, ToyWorkload>, Setup) {
    let mut config = quiet_run(&nodes_up_to(4), &["count", "count"]);
    config.engine.segment_bytes = 112 << 10;
    config.engine.flush_bytes_max = 32 << 10;
    config.engine.sealed_segments_target = 3;
    // Retain the log for lagging replicas: a snapshot transfer would expose the bug without a
    // fault.
    config.engine.sealed_segments_max = 64;
    config.limits.batch_bytes_max = 8 << 10;
    config.limits.command_bytes_max = 1 << 10;
    config.limits.repair_bytes_max = 8 << 10;
    config.net.loss_ppm = 5_000;
    config.clients.repeat_ppm = 50_000;
    config.clients.think_ns = 30 * MILLISECOND;
    config.asking = Asks::everything(3, &config.groups);
    config.faults_ns = 6 * SECOND;
    let pause = |n: u64| Fault {
        at: WorldTime::from_nanos(SECOND + n * 400 * MILLISECOND + 23_456_789),
        what: FaultKind::Pause { node: NodeId::new(1 + n % 4), for_ns: 121 * MILLISECOND },
    };
    config.plan = (0..10).map(pause).collect();
    let crash = FaultKind::Crash { node: NodeId::new(3), down_ns: 700 * MILLISECOND };
    config.plan.push(Fault { at: WorldTime::from_nanos(4_345_678_901), what: crash });
    config.plan.order_by_key(|fault| fault.at);
    config.fork(Fork { at: WorldTime::from_nanos(SECOND), branch: 1 }, Ahead::Planned);
    (toy(Forgetful, Counts), config)
}
