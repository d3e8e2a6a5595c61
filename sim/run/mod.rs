//! Runs one configuration to its verdict, and defines the failure causes and exit statuses.
//!
//! ```
//! use chronon_db::builtin::Builtin;
//! use chronon_sim::run::Simulation;
//! use chronon_sim::workload::BuiltinWorkload;
//!
//! let simulation = Simulation::new(Builtin, BuiltinWorkload::default());
//! let setup = simulation.setup_of_seed(17);
//! assert_eq!(setup, simulation.setup_of_seed(17));
//! ```

use std::fmt;
use std::time::{Duration, Instant};

use chronon_core::engine::FormatError;
use chronon_core::kernel::ChrApplication;
use chronon_core::types::{Hash, Protocol};
use chronon_testbed::exit::gravity;
pub use chronon_testbed::exit::{
    ALL_HELD, CauseKey, GAVE_UP, INVARIANT_BROKE, NO_PROGRESS, NOT_DETERMINISTIC, NOTHING_COMPARED, STOPPED,
    WRONG_USAGE, gravest,
};

use crate::config::{Focus, Search, Setup};
use crate::oracle::{self, Counts, Oracle, Violation};
use crate::panics::{self, Caught};
use crate::record::chronicle::Chronicle;
use crate::record::marks::MarkCounts;
use crate::record::tally::Tally;
use crate::time::WorldTime;
use crate::units::with_epochs;
use crate::workload::Workload;
use crate::world::{Deviation, Failure, IdleChange, Progress, World};

/// An application, its client workload, and the oracles that check it.
pub struct Simulation<A, W> {
    application: A,
    workload: W,
    kinds: Vec<&'static str>,
    oracles: fn() -> Vec<Box<dyn Oracle>>,
    /// The protocol of all groups of a seed, or `None` if the seed draws them.
    consensus: Option<Protocol>,
    focus: Focus,
}

/// The identity of one fork of a run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Future {
    /// The fork starts once nodes have taken this many steps and all events of that instant are
    /// done.
    pub step: u64,
    /// The branch, from 1. Branch 0 is the original run.
    pub branch: u64,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The failure, or `None` if the run passed.
    pub cause: Option<Cause>,
    /// The hash of the trace.
    pub hash: Hash,
    /// Number of node steps.
    pub steps: u64,
    /// Simulated time at the end.
    pub simulated: WorldTime,
    /// Wall-clock duration.
    pub wall: Duration,
    /// Number of nodes.
    pub nodes: u32,
    /// Number of groups, including those that placement founded.
    pub groups: usize,
    /// The run's counters.
    pub tally: Tally,
    /// Number of oracle comparisons, by invariant.
    pub counts: Counts,
    /// Hit counts of the coverage marks.
    pub marks: MarkCounts,
    /// Faults that did not run as planned.
    pub deviations: Vec<Deviation>,
    /// Changes that were due but had no effect.
    pub idle_changes: Vec<IdleChange>,
    /// The stall that the run ended in, which is allowed because the run exceeds its fault budget.
    pub stall: Option<String>,
    /// The fork that this report describes, or `None` for the original run.
    pub future: Option<Future>,
}

/// The reason why a run failed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Cause {
    /// The world detected a violated invariant, a halt, a busy loop or too many steps.
    World(Failure),
    /// The code under test, or the simulator, panicked.
    Panic {
        /// The panic message, including its location.
        message: String,
        /// The file and line of the panic.
        site: String,
    },
    /// Two runs of the same configuration differed.
    NotDeterministic {
        /// The first difference.
        what: String,
        /// The more severe failure of the two runs, if either failed.
        beside: Option<Box<Cause>>,
    },
    /// An oracle reached its limits without a verdict.
    GaveUp {
        /// A description of the undecided checks.
        what: String,
    },
    /// No oracle had anything to check.
    ComparedNothing,
    /// All invariants held, but the run missed expectations of its scenario.
    Unexpected {
        /// Every expectation that was not met.
        unmet: Vec<Unmet>,
    },
    /// The cluster's configuration is invalid.
    Config(FormatError),
}

/// An expectation of a scenario that a run did not meet.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Unmet {
    /// The scenario key or the mark that states the expectation.
    pub key: String,
    /// The observed and the expected value, in words.
    pub what: String,
}

impl Cause {
    /// Returns the exit status for this failure.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::World(Failure::Violation(violation)) if violation.invariant == "Heals" => NO_PROGRESS,
            Self::World(Failure::Violation(_)) => INVARIANT_BROKE,
            Self::World(Failure::Halt { .. } | Failure::Spins { .. }) | Self::Panic { .. } => STOPPED,
            // Nondeterminism takes precedence, because it may have caused the other failure.
            Self::NotDeterministic { .. } => NOT_DETERMINISTIC,
            Self::ComparedNothing | Self::Unexpected { .. } => NOTHING_COMPARED,
            Self::World(Failure::OutOfSteps { .. }) | Self::GaveUp { .. } => GAVE_UP,
            Self::Config(_) => WRONG_USAGE,
        }
    }

    /// Returns the kind of failure: an invariant's name, or a fixed word such as `panic`.
    pub fn word(&self) -> &'static str {
        match self {
            Self::World(Failure::Violation(violation)) => violation.invariant,
            Self::World(Failure::Halt { .. }) => "halt",
            Self::World(Failure::Spins { .. }) => "spins",
            Self::World(Failure::OutOfSteps { .. }) => "out of steps",
            Self::Panic { .. } => "panic",
            Self::NotDeterministic { .. } => "not deterministic",
            Self::GaveUp { .. } => "gave up",
            Self::ComparedNothing => "compared nothing",
            Self::Unexpected { .. } => "unexpected",
            Self::Config(_) => "configuration",
        }
    }

    /// Returns true if a nondeterministic application could have caused this failure. That excludes
    /// the two invariants that already blame the application.
    fn may_be_nondeterminism(&self) -> bool {
        match self {
            Self::World(Failure::Violation(violation)) => {
                !matches!(violation.invariant, "ApplyPure" | "ErrorKeepsState")
            }
            Self::World(Failure::Halt { .. }) | Self::Panic { .. } => true,
            _ => false,
        }
    }

    /// Returns the place that detected the failure: the source line of an oracle or panic, or a
    /// halt reason without its numbers.
    pub fn site(&self) -> String {
        match self {
            Self::World(Failure::Violation(Violation { site, .. })) => {
                format!("{}:{}", site.file(), site.line())
            }
            Self::World(Failure::Halt { reason, .. }) => without_numbers(reason),
            Self::World(Failure::Spins { .. }) => "one moment of world time".to_owned(),
            Self::World(Failure::OutOfSteps { .. }) => "the bound on steps".to_owned(),
            Self::Panic { site, .. } => site.clone(),
            Self::NotDeterministic { .. } => "the same seed twice".to_owned(),
            Self::GaveUp { what } => without_numbers(what),
            Self::ComparedNothing => "the end of the run".to_owned(),
            Self::Unexpected { unmet } => joined(unmet, |unmet| &unmet.key),
            Self::Config(error) => without_numbers(&error.to_string()),
        }
    }

    /// Returns the key that groups failures of one bug.
    pub fn key(&self) -> CauseKey {
        CauseKey { exit: self.exit_code(), kind: self.word().to_owned(), site: self.site() }
    }
}

fn joined(unmet: &[Unmet], part: impl Fn(&Unmet) -> &str) -> String {
    unmet.iter().map(part).collect::<Vec<_>>().join("; ")
}

/// Replaces each word that contains a digit with `#`, because numbers and hashes vary between runs.
fn without_numbers(text: &str) -> String {
    let words =
        text.split(' ').map(|word| if word.contains(|c: char| c.is_ascii_digit()) { "#" } else { word });
    words.collect::<Vec<_>>().join(" ")
}

impl Cause {
    /// Returns true if both failures are alike: the same invariant, the same panicking line, the
    /// same halt reason, or the same unmet expectations.
    pub fn is_like(&self, other: &Self) -> bool {
        let same_place = match self {
            Self::World(Failure::Halt { .. }) | Self::Panic { .. } | Self::Unexpected { .. } => {
                self.site() == other.site()
            }
            _ => true,
        };
        self.word() == other.word() && self.exit_code() == other.exit_code() && same_place
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::World(Failure::Violation(violation)) => {
                f.write_str(violation.invariant)?;
                if let Some(group) = violation.group {
                    write!(f, ", group {group}")?;
                }
                if let Some(node) = violation.node {
                    write!(f, ", node {node}")?;
                }
                write!(f, ": {}", with_epochs(&violation.what))
            }
            Self::World(Failure::Halt { node, reason }) => write!(f, "node {node} halted: {reason}"),
            Self::World(Failure::Spins { node }) => {
                write!(
                    f,
                    "node {node} is in a busy loop: it keeps taking steps while simulated time does not advance"
                )
            }
            Self::World(Failure::OutOfSteps { steps }) => write!(f, "gave up after {steps} steps"),
            Self::Panic { message, .. } => write!(f, "panic: {message}"),
            Self::NotDeterministic { what, beside: None } => {
                write!(f, "not deterministic: two runs of the same seed differ: {what}")
            }
            Self::NotDeterministic { what, beside: Some(cause) } => {
                write!(
                    f,
                    "not deterministic: two runs of the same seed differ, and one of them fails: {cause}; the first \
                     difference: {what}"
                )
            }
            Self::GaveUp { what } => write!(f, "gave up: {what}"),
            Self::ComparedNothing => f.write_str(
                "the run compared nothing: no operation committed, or no oracle had data to check",
            ),
            Self::Unexpected { unmet } => write!(f, "unexpected: {}", joined(unmet, |unmet| &unmet.what)),
            Self::Config(error) => write!(f, "configuration: {error}"),
        }
    }
}

impl<A: ChrApplication, W: Workload<A>> Simulation<A, W> {
    /// Creates a simulation that checks `application` with all oracles.
    pub fn new(application: A, workload: W) -> Self {
        let kinds = workload.kinds().iter().copied().chain(workload.rare_kind()).collect();
        Self { application, workload, kinds, oracles: oracle::all, consensus: None, focus: Focus::default() }
    }

    /// Returns a simulation whose seeds run all groups under `consensus`. With `None`, which is the
    /// default, each seed draws its protocols.
    #[must_use]
    pub fn with_consensus(&self, consensus: Option<Protocol>) -> Self {
        Self {
            consensus,
            focus: self.focus,
            oracles: self.oracles,
            ..Self::new(self.application.clone(), self.workload.clone())
        }
    }

    /// Returns this simulation with its seeds narrowed to `focus`.
    ///
    /// # Errors
    /// If the workload is not that of the event database, which alone has several searches.
    pub(crate) fn with_focus(self, focus: Focus) -> Result<Self, String> {
        if focus != Focus::default() && !self.workload.has_brokers() {
            let option = if focus.profile.is_some() { "--profile" } else { "--search" };
            return Err(format!("{option} needs Chronon's brokers, which this application lacks; omit it"));
        }
        Ok(Self { focus, ..self })
    }

    pub(crate) fn focus(&self) -> Focus {
        self.focus
    }

    /// Returns `None` for a custom application, whose seeds are all of one kind.
    pub(crate) fn search_of(&self, seed: u64) -> Option<Search> {
        self.workload.has_brokers().then(|| self.focus.search_of(seed))
    }

    /// Returns the protocol that [`Self::with_consensus`] has set.
    pub fn consensus(&self) -> Option<Protocol> {
        self.consensus
    }

    /// Returns the group kinds that the workload supports.
    pub fn kinds(&self) -> &[&'static str] {
        &self.kinds
    }

    /// Draws the run of `seed` for this workload, as `swarm` and `replay` do.
    pub fn setup_of_seed(&self, seed: u64) -> Setup {
        let base = self.config_of_seed(seed);
        let mut setup =
            if self.workload.has_brokers() { base.with_search(self.focus) } else { Setup::drawn(base) };
        setup.draw_consensus(self.consensus);
        setup
    }

    /// Draws the base of `seed`, which lacks the other settings and faults of
    /// [`Self::setup_of_seed`].
    pub fn config_of_seed(&self, seed: u64) -> Setup {
        let mut config = Setup::base_of_seed(seed, self.workload.kinds());
        if let Some(kind) = self.workload.rare_kind() {
            config.draw_rare_kind(kind);
        }
        config
    }

    /// Creates the world, ready for its first step. `lines` enables trace text.
    ///
    /// # Errors
    /// [`FormatError`] if the cluster's configuration is invalid.
    pub(crate) fn new_world(&self, config: Setup, lines: bool) -> Result<World<A, W>, FormatError> {
        let oracles = self.oracles_for(&config);
        World::of_run(config, self.application.clone(), self.workload.clone(), oracles, lines)
    }

    fn oracles_for(&self, config: &Setup) -> Vec<Box<dyn Oracle>> {
        if config.has_ideal_log() { Vec::new() } else { (self.oracles)() }
    }

    /// Runs `config` to its end, and passes each trace line to `tell`, if given.
    pub fn run(&self, config: Setup, tell: Option<&mut dyn FnMut(&str)>) -> Report {
        self.execute_beside(config, Vec::new(), tell)
    }

    /// Runs without trace lines, and stops as soon as `is_over` returns true. The report covers the
    /// run up to that point.
    pub(crate) fn execute_unless(&self, config: Setup, is_over: impl Fn() -> bool) -> Report {
        match self.begin(config, Vec::new(), false) {
            Ok(mut world) => world.run_while(Instant::now(), &mut None, |_| !is_over()),
            Err(report) => *report,
        }
    }

    /// Like [`Self::run`], with `watchers` as additional oracles.
    pub(crate) fn execute_beside(
        &self,
        config: Setup,
        watchers: Vec<Box<dyn Oracle>>,
        mut tell: Option<&mut dyn FnMut(&str)>,
    ) -> Report {
        let began = Instant::now();
        match self.begin(config, watchers, tell.is_some()) {
            Ok(mut world) => world.run_while(began, &mut tell, |_| true),
            Err(report) => *report,
        }
    }

    /// Like [`Self::execute_beside`] without trace lines, and also returns the run's chronicle.
    pub(crate) fn execute_for_report(
        &self,
        config: Setup,
        watchers: Vec<Box<dyn Oracle>>,
    ) -> (Report, Chronicle) {
        let began = Instant::now();
        let mut world = match self.begin(config, watchers, false) {
            Ok(world) => world,
            Err(report) => return (*report, Chronicle::default()),
        };
        world.keep_chronicle();
        let report = world.run_while(began, &mut None, |_| true);
        (report, world.take_chronicle())
    }

    /// Creates the world, or returns the report of a run that cannot start.
    pub(crate) fn begin(
        &self,
        config: Setup,
        watchers: Vec<Box<dyn Oracle>>,
        lines: bool,
    ) -> Result<World<A, W>, Box<Report>> {
        let seed = config.seed;
        let nodes = config.nodes.len() as u32;
        let groups = config.groups.len();
        let oracles = self.oracles_for(&config).into_iter().chain(watchers).collect();
        let application = self.application.clone();
        let workload = self.workload.clone();
        let mut made = None;
        let panic =
            panics::catch(|| made = Some(World::of_run(config, application, workload, oracles, lines)));
        let cause = match (made, panic) {
            (Some(Ok(world)), _) => return Ok(world),
            (Some(Err(error)), _) => Cause::Config(error),
            (None, panic) => {
                let Caught { message, site } = panic.err().unwrap_or_default();
                Cause::Panic { message, site }
            }
        };
        Err(Box::new(Report::of_nothing(seed, nodes, groups, cause)))
    }

    /// Runs `config`, and repeats a failed run to rule out nondeterminism ([`Self::confirm_failure`]).
    pub(crate) fn execute_and_confirm(&self, config: Setup) -> Report {
        let report = self.run(config.clone(), None);
        self.confirm_failure(report, config)
    }

    /// Reruns `config` if nondeterminism could explain the failure in `report`, and reports
    /// [`Cause::NotDeterministic`] if the runs differ.
    ///
    /// An application that reads a clock makes replicas diverge and assertions fail. That must not
    /// be reported as a bug in replication.
    pub(crate) fn confirm_failure(&self, report: Report, config: Setup) -> Report {
        if report.cause.as_ref().is_some_and(Cause::may_be_nondeterminism) {
            self.compare_with_another(report, config)
        } else {
            report
        }
    }

    /// Runs `config` twice. If the runs differ, the report has the first differing trace line.
    pub(crate) fn execute_twice(&self, config: Setup) -> Report {
        let once = self.run(config.clone(), None);
        self.compare_with_another(once, config)
    }

    /// Reruns `config`. Returns `once` if the runs are equal, and a nondeterminism failure
    /// otherwise.
    pub(crate) fn compare_with_another(&self, once: Report, config: Setup) -> Report {
        let began = Instant::now();
        let seed = config.seed;
        let nodes = config.nodes.len() as u32;
        let groups = config.groups.len();
        let again = self.run(config.clone(), None);
        let same = once.hash == again.hash && once.cause == again.cause;
        if same && once.counts == again.counts && once.marks == again.marks {
            return Report { wall: once.wall + began.elapsed(), ..once };
        }
        let (Ok(mut one), Ok(mut other)) =
            (self.new_world(config.clone(), true), self.new_world(config, true))
        else {
            return Report::of_nothing(seed, nodes, groups, Cause::ComparedNothing);
        };
        let what = first_difference(&mut one, &mut other)
            .unwrap_or_else(|| format!("trace hashes {:?} and {:?}", once.hash, again.hash));
        let beside = [once.cause.clone(), again.cause].into_iter().flatten();
        let beside = beside.min_by_key(|cause| gravity(cause.exit_code())).map(Box::new);
        let wall = once.wall + began.elapsed();
        Report { cause: Some(Cause::NotDeterministic { what, beside }), wall, ..once }
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Steps until `goes_on` returns false or the run ends, and returns the report at that point.
    /// Passes each trace line to `tell`, if given.
    pub(crate) fn run_while(
        &mut self,
        began: Instant,
        tell: &mut Option<&mut dyn FnMut(&str)>,
        mut goes_on: impl FnMut(&Self) -> bool,
    ) -> Report {
        self.run_while_dyn(began, tell, &mut goes_on)
    }

    fn run_while_dyn(
        &mut self,
        began: Instant,
        tell: &mut Option<&mut dyn FnMut(&str)>,
        goes_on: &mut dyn FnMut(&Self) -> bool,
    ) -> Report {
        let panic = panics::catch(|| {
            while goes_on(self) && self.step() == Progress::GoesOn {
                if let Some(tell) = tell {
                    self.take_lines().iter().for_each(|line| tell(line));
                }
            }
        });
        if let Some(tell) = tell {
            self.take_lines().iter().for_each(|line| tell(line));
        }
        let mut report = Report::of_world(self, began.elapsed());
        if let Err(Caught { message, site }) = panic {
            report.cause = Some(Cause::Panic { message, site });
        }
        report
    }
}

/// Steps two worlds in lockstep and returns the first trace lines that differ.
fn first_difference<A: ChrApplication, W: Workload<A>>(
    one: &mut World<A, W>,
    other: &mut World<A, W>,
) -> Option<String> {
    loop {
        let mut both = None;
        let panic = panics::catch(|| both = Some((one.step(), other.step())));
        let mine = one.take_lines().join("\n");
        let theirs = other.take_lines().join("\n");
        if mine != theirs {
            return Some(format!("step {}:\n  {mine}\n  {theirs}", one.steps()));
        }
        match (panic, both) {
            (Ok(()), Some((Progress::GoesOn, Progress::GoesOn))) => {}
            _ => return None,
        }
    }
}

impl Report {
    pub(crate) fn of_nothing(seed: u64, nodes: u32, groups: usize, cause: Cause) -> Self {
        Self {
            seed,
            cause: Some(cause),
            hash: Hash::ZERO,
            steps: 0,
            simulated: WorldTime::ZERO,
            wall: Duration::ZERO,
            nodes,
            groups,
            tally: Tally::default(),
            counts: Counts::default(),
            marks: MarkCounts::default(),
            deviations: Vec::new(),
            idle_changes: Vec::new(),
            stall: None,
            future: None,
        }
    }

    fn of_world<A: ChrApplication, W: Workload<A>>(world: &World<A, W>, wall: Duration) -> Self {
        let config = world.run_config();
        let tally = world.tally();
        let counts = world.counts();
        let mut cause = world.failure().cloned().map(Cause::World);
        // Beyond its fault budget a cluster may stall before its first commit. The oracles have
        // then checked that it reports the cause.
        let is_void = tally.committed == 0 && tally.stalled == 0 || counts.total() == 0;
        if cause.is_none() && is_void {
            cause = Some(Cause::ComparedNothing);
        }
        if cause.is_none() && counts.given_up() > 0 {
            let what = format!("{} objects are neither linearizable nor not", counts.given_up());
            cause = Some(Cause::GaveUp { what });
        }
        Self {
            seed: config.seed,
            cause,
            hash: world.trace_hash(),
            steps: world.steps(),
            simulated: world.now(),
            wall,
            nodes: config.nodes.len() as u32,
            groups: world.group_count(),
            tally,
            counts,
            marks: world.marks(),
            deviations: world.deviations().to_vec(),
            idle_changes: world.idle_changes(),
            stall: world.stall().map(str::to_owned),
            future: None,
        }
    }

    /// Returns the exit status for this run alone.
    pub fn exit_code(&self) -> u8 {
        self.cause.as_ref().map_or(ALL_HELD, Cause::exit_code)
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) mod toy;
