//! Metrics of the runtime: flush latency, and counters of rare events in the core such as view
//! changes and disk repairs.

use std::time::{Duration, Instant};

use chronon_core::types::{Mark, Marks, RaftMark};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

use super::ages::Ages;
use super::{Labels, Seconds};
use chronon_wire::status::StatusReport;

/// The metrics of a node's runtime. Clones share their state.
#[derive(Clone, Debug)]
pub struct DriverMetrics {
    /// Counters driven by the core's coverage marks.
    pub marks: Counted,
    flush: Histogram,
    flush_gap: Seconds,
    clock_jump: Seconds,
    state_on_disk: Gauge,
    /// The ages of unfinished side effects.
    pub(super) ages: Ages,
}

/// A [`Marks`] sink that counts the coverage marks that matter to operators.
#[derive(Clone, Debug)]
pub struct Counted {
    views: Counter,
    pre_votes: Counter,
    elections_won: Counter,
    quorums_lost: Counter,
    found: Counter,
    repaired: Family<Labels, Counter>,
    fenced: Counter,
    failed: Counter,
}

impl Default for DriverMetrics {
    fn default() -> Self {
        // From 0.1 ms to 3.3 s.
        let flush = Histogram::new(exponential_buckets(0.000_1, 2.0, 16));
        Self {
            marks: Counted::default(),
            flush,
            flush_gap: Seconds::default(),
            clock_jump: Seconds::default(),
            state_on_disk: Gauge::default(),
            ages: Ages::default(),
        }
    }
}

impl DriverMetrics {
    pub(super) fn register(&self, to: &mut Registry) {
        let help = "Time from submitting writes to the disk until they were durable";
        to.register_with_unit("flush", help, Unit::Seconds, self.flush.clone());
        let help = "Least time between small flushes; 0 unless the disk limits operations a second";
        to.register_with_unit("flush_gap", help, Unit::Seconds, self.flush_gap.clone());
        let help = "Size of a jump of this node's clock that waits for an operator; otherwise 0";
        to.register_with_unit("clock_jump", help, Unit::Seconds, self.clock_jump.clone());
        let help = "Size of the state that has moved to disk because of the key `memory`";
        to.register_with_unit("state_on_disk", help, Unit::Bytes, self.state_on_disk.clone());
        self.marks.register(to);
    }

    /// Records the time from submitting writes until they were durable.
    pub fn flushed(&self, after: Duration) {
        self.flush.observe(after.as_secs_f64());
    }

    /// Records the gap that the node keeps between flushes.
    pub(crate) fn paced(&self, gap: Duration) {
        self.flush_gap.set(gap.as_secs_f64());
    }

    pub(crate) fn set_state_on_disk(&self, bytes: u64) {
        self.state_on_disk.set(super::signed(bytes));
    }

    pub(crate) fn held_jump(&self, jump: Duration) {
        self.clock_jump.set(jump.as_secs_f64());
    }

    /// Records the node's current status.
    pub fn seen(&self, report: &StatusReport) {
        self.ages.note(report, Instant::now());
    }
}

impl Default for Counted {
    fn default() -> Self {
        let repaired = Family::<Labels, Counter>::default();
        // Create every series up front, so that it is exported as 0.
        for what in [ENTRY, CHUNK, MANIFEST, SNAPSHOT] {
            drop(repaired.get_or_create(&vec![("what", what.to_owned())]));
        }
        let [views, pre_votes, elections_won, quorums_lost, found, fenced, failed] =
            std::array::from_fn(|_| Counter::default());
        Self { views, pre_votes, elections_won, quorums_lost, found, repaired, fenced, failed }
    }
}

impl Counted {
    fn register(&self, to: &mut Registry) {
        to.register(
            "view_changes",
            "Views (election terms) that this node's replicas have entered, over all consensus groups",
            self.views.clone(),
        );
        let pre_votes = "Raft pre-votes that this node started because it heard no leader";
        to.register("raft_pre_votes", pre_votes, self.pre_votes.clone());
        to.register("raft_elections_won", "Raft elections that this node won", self.elections_won.clone());
        let lost = "Times that this node stepped down as a Raft leader because it heard no quorum";
        to.register("raft_quorums_lost", lost, self.quorums_lost.clone());
        to.register("disk_faults_found", "Corruptions found on this node's disk", self.found.clone());
        let repaired = "Corruptions on this node's disk that were repaired from memory or from a peer";
        to.register("disk_faults_repaired", repaired, self.repaired.clone());
        let fenced = "Results of side-effect attempts that were rejected because the worker's fencing token or \
             lease was stale";
        to.register("side_effects_fenced", fenced, self.fenced.clone());
        let failed =
            "Failed attempts to run a side effect, as recorded in the logs that this node has applied";
        to.register("side_effects_failed", failed, self.failed.clone());
    }

    fn repaired(&self, what: &str) {
        self.repaired.get_or_create(&vec![("what", what.to_owned())]).inc();
    }
}

impl Marks for Counted {
    fn hit(&mut self, mark: Mark) {
        match mark {
            Mark::EnteredByWishes
            | Mark::EnteredByLaterWish
            | Mark::EnteredByPrepare
            | Mark::EnteredByBeat
            | Mark::EnteredByLog
            | Mark::EnteredByStart => {
                self.views.inc();
            }
            Mark::ScrubFound
            | Mark::FlushRotten
            | Mark::FlushBodyRotten
            | Mark::FlushLost
            | Mark::SnapshotLost
            | Mark::RottenFoundByFetch
            | Mark::ChunkHeadRotten
            | Mark::ChunkRottenFoundByLookup => {
                self.found.inc();
            }
            Mark::RottenWrittenAgain | Mark::FaultyRepairedInViewChange | Mark::FaultyFilledForArchive => {
                self.repaired(ENTRY);
            }
            Mark::ChunkRepaired => self.repaired(CHUNK),
            Mark::ManifestWrittenAgain => self.repaired(MANIFEST),
            Mark::GroupBackByTransfer => self.repaired(SNAPSHOT),
            Mark::AttemptEndedTooLate | Mark::LeaseStale => {
                self.fenced.inc();
            }
            Mark::SideEffectRests | Mark::SideEffectRefused | Mark::SideEffectGivenUp => {
                self.failed.inc();
            }
            // The other marks matter only in the simulator.
            _ => {}
        }
    }

    fn hit_raft(&mut self, mark: RaftMark) {
        let counter = match mark {
            RaftMark::TermEntered => &self.views,
            RaftMark::PreVoteStarted => &self.pre_votes,
            RaftMark::ElectionWon => &self.elections_won,
            RaftMark::QuorumLost => &self.quorums_lost,
            _ => return,
        };
        counter.inc();
    }
}

const ENTRY: &str = "entry";
const CHUNK: &str = "chunk";
const MANIFEST: &str = "manifest";
const SNAPSHOT: &str = "snapshot";
