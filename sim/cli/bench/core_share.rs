//! Measures the simulator's overhead: how a simulation's CPU time divides between the code of the
//! simulated nodes and the simulator itself.
//!
//! The nodes' inputs are recorded and then replayed without the simulated world. Times are thread
//! CPU times, so other processes do not count.

use std::hint::black_box;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use chronon_core::codec::{decode, encode};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::{Node, NodeEffect, NodeInput};
use chronon_core::types::{NodeId, Now};

use crate::config::{Build, Setup};
use crate::oracle::{self, Counts, Observed, Oracle, Violation};
use crate::panics::GUARD;
use crate::random::{Purpose, Randomness};
use crate::record::marks::MarkCounts;
use crate::standard::{Standard, StandardWorkload};
use crate::time::WorldTime;
use crate::world::World;

/// The total time of some runs, and the part of it that the nodes take.
///
/// That part covers `Node::step` and `Node::deadline`, which every driver calls after a step. In
/// runs that send bytes it also covers encoding and decoding, for which a real driver uses the same
/// code.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CoreShare {
    whole: Duration,
    core: Duration,
}

impl CoreShare {
    /// Returns the core's share of the time, from 0 to 1.
    pub(super) fn fraction(&self) -> f64 {
        self.core.as_secs_f64() / self.whole.as_secs_f64().max(1e-9)
    }

    /// Alternately runs `config` and its nodes alone, `rounds` times, and adds the minimum time of
    /// each. Noise can only make a run slower.
    ///
    /// # Errors
    /// If the replayed nodes behave differently than in the world.
    pub(super) fn add(&mut self, config: &Setup, rounds: u64) -> Result<(), String> {
        let mut whole = Duration::MAX;
        let mut core = Duration::MAX;
        for _ in 0..rounds {
            let mut world = world(config, oracle::all())?;
            let began = processor_time();
            world.run();
            whole = whole.min(processor_time() - began);
            drop(world);
            core = core.min(replay(config, record(config)?)?);
        }
        self.whole += whole;
        self.core += core;
        Ok(())
    }
}

/// Runs `config` and returns the inputs of its nodes.
fn record(config: &Setup) -> Result<Vec<Recorded>, String> {
    let recorder = Recorder { in_bytes: config.bytes_on_the_wire, ..Recorder::default() };
    let mut oracles = oracle::all();
    oracles.push(Box::new(recorder.clone()));
    world(config, oracles)?.run();
    Ok(recorder.take())
}

fn world(config: &Setup, oracles: Vec<Box<dyn Oracle>>) -> Result<World<Standard, StandardWorkload>, String> {
    let world = World::of_run(config.clone(), Standard, StandardWorkload::default(), oracles, false);
    world.map_err(|error| error.to_string())
}

/// Feeds the recorded inputs to new nodes and returns the CPU time that they take.
fn replay(config: &Setup, recorded: Vec<Recorded>) -> Result<Duration, String> {
    let randomness = Randomness::new(config.seed, 0);
    let mut nodes: SortedMap<NodeId, Node<Standard, MarkCounts>> = SortedMap::new();
    let mut effects = Vec::new();
    let began = processor_time();
    for Recorded { node, boot, step } in recorded {
        let Some(Step { now, given, effects: expected }) = step else {
            let entropy = randomness.draw(Purpose::Entropy, node.get(), &[boot]).bytes32();
            let mut fresh = Node::with_marks(config.node(node), Standard, entropy, MarkCounts::default());
            fresh.set_run_tuning(config.run_tuning(node));
            // The world guards its nodes too: the fragile application panics on purpose.
            nodes.insert(node, fresh.guarded(GUARD).trusting_founders(config.build == Build::Current));
            continue;
        };
        let input = match given {
            Given::Input(input) => input,
            Given::Bytes { from, bytes } => {
                let message = decode(&bytes).map_err(|error| {
                    format!("cannot replay a message of node {from} for the benchmark: {error}")
                })?;
                NodeInput::Message { from, message }
            }
        };
        if let Some(node) = nodes.get_mut(&node) {
            node.handle(now, input, &mut effects);
            black_box(node.deadline());
        }
        for effect in effects.iter().filter(|_| config.bytes_on_the_wire) {
            if let NodeEffect::Send { message, .. } = effect {
                black_box(encode(message));
            }
        }
        let found = effects.len();
        if found != expected {
            return Err(format!(
                "the benchmark's replay diverged: a step of node {node} has {found} effects in the \
                 replay, but had {expected}"
            ));
        }
        effects.clear();
    }
    Ok(processor_time() - began)
}

/// Returns the CPU time of this thread.
fn processor_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// A passive oracle that records the inputs of nodes.
#[derive(Clone, Default)]
struct Recorder {
    /// True if this run encodes messages as bytes.
    in_bytes: bool,
    recorded: Arc<Mutex<Vec<Recorded>>>,
}

struct Recorded {
    node: NodeId,
    boot: u64,
    /// `None` marks the start of a process.
    step: Option<Step>,
}

struct Step {
    now: Now,
    given: Given,
    effects: usize,
}

enum Given {
    Input(NodeInput),
    /// An encoded message.
    Bytes {
        from: NodeId,
        bytes: Bytes,
    },
}

impl Recorder {
    fn take(&self) -> Vec<Recorded> {
        match self.recorded.lock() {
            Ok(mut recorded) => std::mem::take(&mut recorded),
            Err(_) => Vec::new(),
        }
    }

    fn push(&self, node: NodeId, boot: u64, step: Option<Step>) {
        if let Ok(mut recorded) = self.recorded.lock() {
            recorded.push(Recorded { node, boot, step });
        }
    }

    /// Sets the number of effects of the last recorded step.
    fn set_effect_count(&self, effects: usize) {
        if let Ok(mut recorded) = self.recorded.lock()
            && let Some(step) = recorded.last_mut().and_then(|last| last.step.as_mut())
        {
            step.effects = effects;
        }
    }
}

impl Oracle for Recorder {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, _found: &mut Vec<Violation>) {
        match seen {
            Observed::Start { node, boot } => self.push(*node, *boot, None),
            Observed::Input { node, boot, now, input } => {
                let given = match input {
                    NodeInput::Message { from, message } if self.in_bytes => {
                        Given::Bytes { from: *from, bytes: Bytes::from(encode(message)) }
                    }
                    input => Given::Input(NodeInput::clone(input)),
                };
                self.push(*node, *boot, Some(Step { now: *now, given, effects: 0 }));
            }
            Observed::Step { effects, .. } => self.set_effect_count(effects.len()),
            _ => {}
        }
    }

    fn invariants(&self) -> &'static [&'static str] {
        &[]
    }

    fn count(&self, _counts: &mut Counts) {}

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::types::Mark;

    use super::{CoreShare, record, replay};
    use crate::config::Asks;
    use crate::scenario::{nodes_up_to, quiet_run};
    use crate::standard::simulation;
    use crate::time::SECOND;

    #[test]
    fn replayed_nodes_match_the_simulation_and_take_part_of_its_time() {
        let mut share = CoreShare::default();
        for in_bytes in [false, true] {
            let mut config = simulation().config_of_seed(1);
            config.bytes_on_the_wire = in_bytes;
            config.faults_ns = config.faults_ns.min(5 * SECOND);
            share.add(&config, 2).expect("the replay matches the recording");
            assert!(share.fraction() > 0.0, "{share:?}");
        }
    }

    #[test]
    fn a_replayed_node_survives_a_panic_of_its_application() {
        let mut config = quiet_run(&nodes_up_to(1), &["fragile"]);
        config.asking = Asks::everything(8, &config.groups);
        config.faults_ns = 10 * SECOND;
        let report = simulation().run(config.clone(), None);
        assert!(report.marks.of(Mark::RefusedHalted) > 0, "the application never panicked");
        replay(&config, record(&config).expect("a run")).expect("the replay matches the recording");
    }
}
