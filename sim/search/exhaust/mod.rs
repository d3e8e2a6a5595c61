//! Exhaustive crash testing: tries every crash point and resulting disk state of a small run.
//!
//! ```text
//! a quiet run --*------*-----*----> ...       *: a disk accepted or completed an operation
//!               |      |     '- node 1 crashes ---> it restarts, and the run is checked to its end
//!               |      '- all nodes crash --*--> ...  and they may crash again later
//!               '- each crash once per possible disk state
//! ```
//!
//! No random draw chooses a crash. The search skips a state that it has seen, as identified by
//! [`World::fingerprint_without`]. It also skips a node that is in the same situation as another
//! whose crashes it has tried. The usual oracles check each run, and the first failure ends the
//! search.

mod crash;

use std::collections::HashMap;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Instant;

use chronon_core::kernel::ChrApplication;
use chronon_core::node::flush_bytes_least;
use chronon_core::types::{Archiving, Nanos};

use crate::config::{Asks, Setup};
use crate::run::{Cause, Report, Simulation};
use crate::scenario::{nodes_up_to, quiet_run};
use crate::time::{MILLISECOND, SECOND, WorldTime};
use crate::workload::Workload;
use crate::world::{Before, World};
use crash::DiskOutcomes;
pub use crash::{Crash, Crashes, Left, Who};

/// The bounds of a search.
#[derive(Clone, Debug)]
pub struct Scope {
    /// The run into which crashes are injected.
    pub config: Setup,
    /// The earliest time of a crash.
    pub from: WorldTime,
    /// Maximum number of crashes per run.
    pub crashes: usize,
    /// True if the first crash keeps exactly the durable data, and each part of each disk is then
    /// corrupted in turn.
    pub rot: bool,
}

/// The result of a search.
#[derive(Clone, Debug, Default)]
pub struct Explored {
    /// Number of distinct states right after a crash. Each was run to its end.
    pub states: u64,
    /// True if some crash had more possible disk states than the search tries.
    pub cut_short: bool,
    /// The first failure, and the crashes that led to it.
    pub failure: Option<(Crashes, Box<Report>)>,
}

/// Returns a short run with one client that still exercises every use of the disk.
pub(crate) fn small_run(nodes: u32, requests: u64, kinds: &[&str]) -> Setup {
    let mut config = quiet_run(&nodes_up_to(nodes), &kinds[..1]);
    config.asking = Asks::everything(1, &config.groups);
    config.clients.think_ns = MILLISECOND;
    config.clients.requests_max = requests;
    config.clients.resend_ns = 20 * MILLISECOND;
    // Small flushes allow small segments. A few requests then fill a segment, and soon the node
    // reuses segments and writes snapshots and archive chunks.
    config.limits.pipeline_entries_max = 2;
    config.limits.batch_bytes_max = 1 << 10;
    config.limits.command_bytes_max = 512;
    config.limits.repair_bytes_max = 4 << 10;
    config.engine.flush_bytes_max = flush_bytes_least(&config.limits) as u32;
    config.engine.segment_bytes = 28 << 10;
    config.engine.sealed_segments_target = 1;
    config.engine.sealed_segments_max = 2;
    config.engine.snapshot_chunk_bytes = 4 << 10;
    config.groups[0].archive = Some(Archiving { chunk_bytes: 1 << 10, chunks_max: 2 });
    config.engine.scrub_every = Nanos::from_millis(60_000);
    config.faults_ns = 2 * SECOND;
    config
}

/// Tries every crash within `scope`, on `jobs` threads.
pub(crate) fn explore_scope<A, W>(
    simulation: &Simulation<A, W>,
    scope: &Scope,
    jobs: usize,
    stop: &AtomicBool,
) -> Explored
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let is_over = AtomicBool::new(false);
    let seen = Mutex::default();
    // Each thread runs the whole base run, and explores the states that it reaches first.
    let work = || {
        let mut explorer =
            Explorer { scope, seen: &seen, over: [&is_over, stop], found: Explored::default() };
        match simulation.begin(scope.config.clone(), Vec::new(), false) {
            Ok(world) => explorer.explore_from(world, 0, &Crashes::default()),
            Err(report) => explorer.found.failure = Some((Crashes::default(), report)),
        }
        explorer.found
    };
    let parts: Vec<Explored> = thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        let joined = workers.into_iter().map(|worker| worker.join());
        joined.map(|part| part.unwrap_or_else(|panic| resume_unwind(panic))).collect()
    });
    let states = lock(&seen).len() as u64;
    parts.into_iter().fold(Explored { states, ..Explored::default() }, |all, part| Explored {
        states,
        cut_short: all.cut_short || part.cut_short,
        failure: all.failure.or(part.failure),
    })
}

/// Runs with exactly these crashes, and passes each trace line to `tell`, if given.
pub(crate) fn run_with_crashes<A: ChrApplication, W: Workload<A>>(
    simulation: &Simulation<A, W>,
    scope: &Scope,
    crashes: &Crashes,
    mut tell: Option<&mut dyn FnMut(&str)>,
) -> Report {
    let began = Instant::now();
    let mut world = match simulation.begin(scope.config.clone(), Vec::new(), tell.is_some()) {
        Ok(world) => world,
        Err(report) => return *report,
    };
    let mut moment = 0;
    for crash in &crashes.0 {
        let mut before = world.before();
        let report = world.run_while(began, &mut tell, |world| {
            let goes_on = moment < crash.moment;
            if goes_on {
                before = world.before();
                moment += 1;
            }
            goes_on
        });
        if matches!(report.cause, Some(Cause::World(_) | Cause::Panic { .. })) {
            return report;
        }
        if let Who::Node { place, said: false } = crash.who {
            world.unsay(place, &before);
        }
        crash.apply(&mut world);
    }
    world.run_while(began, &mut tell, |_| true)
}

/// The visited states, each with the number of further crashes explored from it.
type Seen = Mutex<HashMap<u128, usize>>;

struct Explorer<'a> {
    scope: &'a Scope,
    seen: &'a Seen,
    over: [&'a AtomicBool; 2],
    found: Explored,
}

impl Explorer<'_> {
    /// Runs `world` to its end, checks it, and explores every further crash on the way. `world` has
    /// already taken `moment` steps and suffered `crashes`.
    fn explore_from<A: ChrApplication, W: Workload<A>>(
        &mut self,
        mut world: World<A, W>,
        mut moment: u64,
        crashes: &Crashes,
    ) {
        let may_crash = crashes.0.len() < self.scope.crashes;
        let mut before = world.before();
        // Maps each node situation whose crashes were tried to the node that was in it.
        let mut alike = HashMap::new();
        let report = world.run_while(Instant::now(), &mut None, |world| {
            if may_crash && world.now() >= self.scope.from && world.is_before_healing() {
                for place in world.disks_moved(&before) {
                    if *alike.entry(world.standing(place)).or_insert(place) == place {
                        self.crash_at(world, &before, (moment, place), crashes);
                    }
                }
                before = world.before();
            }
            moment += 1;
            !self.is_over()
        });
        if report.cause.is_some() && !self.is_over() {
            self.found.failure = Some((crashes.clone(), Box::new(report)));
            self.over[0].store(true, Ordering::Relaxed);
        }
    }

    fn is_over(&self) -> bool {
        self.over.iter().any(|over| over.load(Ordering::Relaxed))
    }

    /// Tries the crashes that the last step made possible by changing the disk of node index
    /// `place`.
    fn crash_at<A: ChrApplication, W: Workload<A>>(
        &mut self,
        world: &World<A, W>,
        before: &Before,
        (moment, place): (u64, usize),
        crashes: &Crashes,
    ) {
        let rots = self.scope.rot && crashes.0.is_empty();
        let mut crash = |world: &World<A, W>, who| match rots {
            true => self.rot(world, (moment, who), crashes),
            false => self.crash(world, (moment, who), crashes),
        };
        crash(world, Who::Node { place, said: true });
        if world.has_spoken(place, before) {
            let mut silent = world.clone();
            silent.unsay(place, before);
            crash(&silent, Who::Node { place, said: false });
        }
        if world.run_config().nodes.len() > 1 {
            crash(world, Who::All);
        }
    }

    /// Tries one crash with every possible disk state.
    fn crash<A: ChrApplication, W: Workload<A>>(
        &mut self,
        world: &World<A, W>,
        (moment, who): (u64, Who),
        crashes: &Crashes,
    ) {
        let more = self.scope.crashes - crashes.0.len();
        let ways = DiskOutcomes::new(who, world);
        let rest = world.fingerprint_without(&ways.places());
        self.found.cut_short |= ways.count() > LEFT_MAX;
        for left in 0..ways.count().min(LEFT_MAX) {
            let (disks, fingerprint) = ways.disks(left);
            let state = rest.wrapping_add(fingerprint);
            if self.is_over() || !self.visit(state, more) {
                continue;
            }
            let mut world = world.clone();
            crash::crash(&mut world, disks);
            let left = Left::Disks(left);
            self.explore_from(world, moment, &crashes.and(Crash { moment, who, left }));
        }
    }

    /// Tries one crash that keeps the durable data, with each part of each crashed disk corrupted
    /// in turn.
    fn rot<A: ChrApplication, W: Workload<A>>(
        &mut self,
        world: &World<A, W>,
        (moment, who): (u64, Who),
        crashes: &Crashes,
    ) {
        let more = self.scope.crashes - crashes.0.len();
        let ways = DiskOutcomes::new(who, world);
        let (disks, fingerprint) = ways.disks(0);
        let before = world.fingerprint_without(&ways.places()).wrapping_add(fingerprint);
        let mut dead = world.clone();
        crash::crash(&mut dead, disks);
        for place in ways.places() {
            for (point, what) in dead.rot_points(place).iter().enumerate() {
                // The offset keeps corrupted states distinct from the states of a plain crash.
                let state = before.wrapping_add(1 + ((place as u128) << 32 | point as u128));
                if self.is_over() || !self.visit(state, more) {
                    continue;
                }
                let mut world = dead.clone();
                world.rot_at(place, what);
                let left = Left::Rot { place, point };
                self.explore_from(world, moment, &crashes.and(Crash { moment, who, left }));
            }
        }
    }

    /// Records the visit, and returns true unless `state` was already explored with at least `more`
    /// further crashes.
    fn visit(&self, state: u128, more: usize) -> bool {
        let mut seen = lock(self.seen);
        let visit = seen.get(&state).is_none_or(|known| *known < more);
        if visit {
            seen.insert(state, more);
        }
        visit
    }
}

fn lock(seen: &Seen) -> MutexGuard<'_, HashMap<u128, usize>> {
    seen.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Maximum number of disk states tried per crash.
const LEFT_MAX: u64 = 4096;
