//! Tests of flush pacing on disks with and without a limit on writes a second.

use std::sync::{Arc, Mutex};

use chronon_core::collections::sorted::SortedMap;
use chronon_core::engine::{DiskOp, DiskOpId, FileId};
use chronon_core::node::NodeInput;
use chronon_core::types::NodeId;

use crate::oracle::{Counts, Observed, Oracle, Violation};
use crate::scenario::Scenario;
use crate::standard::{self, Standard, StandardWorkload};
use crate::time::{MILLISECOND, WorldTime};
use crate::world::World;

/// The arrivals of requests, and the writes to the journal.
#[derive(Default)]
struct Timeline {
    requests: Vec<WorldTime>,
    /// The start and end of each completed write to a journal.
    writes: Vec<(WorldTime, WorldTime)>,
    in_flight: SortedMap<(NodeId, DiskOpId), WorldTime>,
}

#[derive(Clone, Default)]
struct Recorder(Arc<Mutex<Timeline>>);

impl Oracle for Recorder {
    fn observe(&mut self, at: WorldTime, seen: &Observed<'_>, _: &mut Vec<Violation>) {
        let mut timeline = self.0.lock().expect("no test has panicked");
        match seen {
            Observed::Input { input: NodeInput::Client { .. }, .. } => timeline.requests.push(at),
            Observed::DiskSubmitted { node, op: DiskOp::Write { id, file: FileId::Segment(_), .. } } => {
                timeline.in_flight.insert((*node, *id), at);
            }
            Observed::DiskCompleted { node, done } => {
                let write = timeline.in_flight.remove(&(*node, done.id)).map(|start| (start, at));
                timeline.writes.extend(write);
            }
            _ => {}
        }
    }

    fn invariants(&self) -> &'static [&'static str] {
        &[]
    }

    fn count(&self, _: &mut Counts) {}

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

/// Runs one node until `end_ms`. Its segments are large, so that it writes little but flushes.
/// Returns the timeline and the final gap in nanoseconds.
fn run(cluster: &str, rest: &str, end_ms: u64) -> (Timeline, u64) {
    let text = format!(
        "name = 'a'\nlength = '10s'\ngroup = [{{ kind = 'register' }}]\n{rest}\n\
         [cluster]\nnodes = 1\nsegment_bytes = 16777216\n{cluster}"
    );
    let scenario = Scenario::parse(&text, standard::simulation().kinds())
        .unwrap_or_else(|error| panic!("{}", error.show("a.toml", &text)));
    let recorder = Recorder::default();
    let mut world = World::of_run(
        scenario.run_config(),
        Standard,
        StandardWorkload::default(),
        vec![recorder.fork()],
        false,
    )
    .expect("the cluster configuration is valid");
    world.run_until(ms(end_ms));
    assert_eq!(world.failure(), None);
    let gap = world.machines[0].process.as_ref().expect("the node runs").node.flush_gap();
    let timeline = std::mem::take(&mut *recorder.0.lock().expect("no test has panicked"));
    (timeline, gap.as_nanos())
}

fn ms(ms: u64) -> WorldTime {
    WorldTime::from_nanos(ms * MILLISECOND)
}

#[test]
fn a_light_load_stops_stalling_a_limited_disk() {
    let (timeline, gap_ns) = run("disk_writes_max = 1000", "clients = { count = 64, think = '0ms' }", 2_500);
    let stalls = |from_ms, to_ms| {
        let within = timeline.writes.iter().filter(|(start, _)| (ms(from_ms)..ms(to_ms)).contains(start));
        within.filter(|(start, end)| end.since(*start) >= 5 * MILLISECOND).count()
    };
    // Without pacing, nearly all of the 50 periods of a second end in a stall.
    assert!((2..=6).contains(&stalls(0, 1_500)), "{} stalls before pacing", stalls(0, 1_500));
    assert!(stalls(1_500, 2_500) <= 4, "{} stalls with pacing", stalls(1_500, 2_500));
    assert!(gap_ns > MILLISECOND, "a gap of {gap_ns} ns");
    let served = timeline.requests.iter().filter(|at| **at >= ms(1_500)).count();
    assert!(served > 3_000, "{served} requests in a second");
}

#[test]
fn a_lone_request_is_flushed_at_once_on_a_disk_without_a_limit() {
    let rest = "clients = { count = 1, think = '0ms' }\n\
                fault = [{ disk_stall = { at = '1s', node = 1, for = '20ms', every = '100ms' } }]";
    // A barrier mark in flight would delay a request too.
    let (timeline, gap_ns) = run("idle_mark = '1s'", rest, 4_000);
    let requests: Vec<_> =
        timeline.requests.iter().filter(|at| (ms(1_000)..ms(3_900)).contains(at)).collect();
    assert!(requests.len() > 100, "{} requests", requests.len());
    for at in requests {
        assert!(timeline.writes.iter().any(|(start, _)| start == at), "the request at {at} waited");
    }
    assert_eq!(gap_ns, 0);
}
