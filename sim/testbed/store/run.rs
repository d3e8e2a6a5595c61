//! Runs a scenario against a store.
//!
//! A store that returns an error is closed, and one whose process has ended is dropped. The next
//! step opens it again, and every opening compares all keys with the oracle.

use super::guest::{Boot, Store, StoreResult};
use super::invariant::{ATOMIC, DURABLE, HANDLES_ERRORS, INTACT, Invariant, OPENS, WORKS};
use super::oracle::{Oracle, Violation};
use super::report::{Failure, Operation, Outcome, Position, Report};
use super::scenario::{Action, LOSSY_SYNC, Scenario, TORN_SECTORS};
use crate::exit::{GAVE_UP, INVARIANT_BROKE, NOTHING_COMPARED, STOPPED};
use crate::files::Fs;
use crate::files::event::Event;
use crate::files::fault::Fault;
use crate::files::machine::Hardware;
use crate::panics::{Caught, catch};
use crate::process::line_of;
use crate::random::{Purpose, Randomness};

struct Run<'a, S> {
    scenario: &'a Scenario,
    hardware: Hardware,
    fs: Fs,
    store: Option<S>,
    process_count: u64,
    /// True once a call of this process has got an injected error. The store may report it later.
    has_met_error: bool,
    oracle: Oracle<'a>,
    records_left: usize,
    report: Report,
}

/// The value of every key.
type Values = Vec<Option<Vec<u8>>>;

pub(super) fn run<S: Store>(scenario: &Scenario) -> Report {
    let hardware = Hardware {
        key: Randomness::new(scenario.seed, 0).key(Purpose::DiskCrash, 0),
        tears_sectors: scenario.has(TORN_SECTORS),
        has_lossy_sync: scenario.has(LOSSY_SYNC),
    };
    let mut run = Run::<S> {
        scenario,
        hardware,
        fs: Fs::new(),
        store: None,
        process_count: 0,
        has_met_error: false,
        oracle: Oracle::new(scenario.keys()),
        records_left: RECORDS_MAX,
        report: Report::default(),
    };
    match run.play() {
        Ok(()) => {}
        Err(failure) if run.ignores(failure.kind) => run.report.cut_short_by = Some(failure.kind),
        Err(failure) => run.report.failure = Some(failure),
    }
    run.end_process();
    run.report
}

impl<'a, S: Store> Run<'a, S> {
    fn play(&mut self) -> Result<(), Failure> {
        for (number, step) in (1..).zip(&self.scenario.steps) {
            self.prepare(Position::Before(number), &step.action)?;
            self.perform(Position::Step(number), &step.action, step.fault.clone())?;
            let has_failed =
                self.report.operations.last().is_some_and(|last| last.outcome != Outcome::Succeeded);
            if has_failed && self.store.is_some() {
                self.perform(Position::Step(number), &Action::Close, None)?;
            }
        }
        self.prepare(Position::End, &Action::Open)?;
        self.perform(Position::End, &Action::Open, None)?;
        let what = if self.oracle.keys.is_empty() {
            "no step commits a key"
        } else if [DURABLE, ATOMIC, INTACT, OPENS].iter().all(|invariant| self.ignores(invariant.name)) {
            "every invariant of recovery is ignored"
        } else {
            return Ok(());
        };
        Err(Failure::new("compared nothing", NOTHING_COMPARED, Position::End, what.to_owned()))
    }

    /// Opens or closes the store, as `action` requires.
    fn prepare(&mut self, position: Position, action: &Action) -> Result<(), Failure> {
        match (action, &self.store) {
            (Action::Open, Some(_)) => self.perform(position, &Action::Close, None),
            (Action::Open, None) | (_, Some(_)) => Ok(()),
            (_, None) => self.perform(position, &Action::Open, None),
        }
    }

    fn perform(
        &mut self,
        position: Position,
        action: &'a Action,
        fault: Option<Fault>,
    ) -> Result<(), Failure> {
        self.fs.machine().begin_step(self.hardware, fault, self.records_left);
        let (outcome, values) = self.attempt(position, action);
        let events = self.fs.machine().end_step(outcome == Outcome::Succeeded);
        self.has_met_error |=
            events.iter().any(|event| matches!(event, Event::Fault { kind, .. } if !kind.ends_process()));
        self.record(Operation { position, action: action.clone(), events, outcome: outcome.clone() })?;

        let is_opening = *action == Action::Open;
        match outcome {
            Outcome::Succeeded if matches!(action, Action::Commit(_)) => {
                self.oracle.acknowledge();
                self.report.acknowledged += 1;
            }
            Outcome::Succeeded | Outcome::Interrupted => {}
            Outcome::Failed(_) if self.has_met_error => {}
            Outcome::Failed(error) => {
                let invariant = if is_opening { OPENS } else { WORKS };
                // Numbers in the text change as the scenario shrinks.
                let site = error.chars().take_while(|letter| !letter.is_ascii_digit()).collect();
                return Err(Failure {
                    site,
                    ..violated(invariant, position, format!("{} fails: {error}", action.word()))
                });
            }
            Outcome::Panicked { .. } if self.has_met_error && self.ignores(HANDLES_ERRORS.name) => {
                self.end_process()
            }
            Outcome::Panicked { message, site } => {
                let failure = if self.has_met_error {
                    violated(HANDLES_ERRORS, position, message)
                } else if is_opening {
                    violated(OPENS, position, message)
                } else {
                    Failure::new("panic", STOPPED, position, message)
                };
                return Err(Failure { site, ..failure });
            }
        }
        if let Some(values) = values {
            for Violation { invariant, what } in self.oracle.judge(&values, is_opening) {
                // The oracle cannot build on bytes that nobody wrote.
                if !self.ignores(invariant.name) || invariant == INTACT {
                    return Err(violated(invariant, position, what));
                }
            }
        }
        if self.store.is_none() || !self.fs.is_alive() {
            self.end_process();
        }
        Ok(())
    }

    fn attempt(&mut self, position: Position, action: &'a Action) -> (Outcome, Option<Values>) {
        let mut result = Ok(None);
        let caught = catch(|| result = self.call_store(position, action).map_err(|error| error.to_string()));
        match (caught, result) {
            _ if !self.fs.is_alive() => (Outcome::Interrupted, None),
            (Err(panic), _) => (panicked(&panic), None),
            (Ok(()), Err(error)) => (Outcome::Failed(line_of(&error)), None),
            (Ok(()), Ok(values)) => (Outcome::Succeeded, values),
        }
    }

    fn call_store(&mut self, position: Position, action: &'a Action) -> StoreResult<Option<Values>> {
        if *action == Action::Open {
            self.process_count += 1;
            let entropy =
                Randomness::new(self.scenario.seed, 0).draw(Purpose::Entropy, self.process_count, &[]);
            let boot = Boot { fs: self.fs.clone(), entropy, options: self.scenario.options.clone() };
            self.store = Some(S::open(&boot)?);
        }
        let store = self.store.as_mut().expect("the store was opened for this step");
        match action {
            Action::Open | Action::Read => {
                let mut values = Vec::new();
                for key in &self.oracle.keys {
                    values.push(store.get(key)?);
                }
                return Ok(Some(values));
            }
            Action::Commit(transaction) => {
                let Position::Step(step) = position else { unreachable!("only steps commit") };
                store.commit(&self.oracle.begin(step, transaction))?;
            }
            Action::Compact => store.compact()?,
            Action::Close => drop(self.store.take()),
        }
        Ok(None)
    }

    fn record(&mut self, operation: Operation) -> Result<(), Failure> {
        let position = operation.position;
        let count = operation.events.len() + operation.damage().map_or(0, |damage| damage.fates.len());
        self.records_left = self.records_left.saturating_sub(count);
        let has_failed = !matches!(operation.outcome, Outcome::Succeeded | Outcome::Interrupted);
        self.report.operations.push(operation);
        let what = if self.records_left == 0 {
            format!("the run has {RECORDS_MAX} calls and unsynced changes; use fewer steps")
        } else if has_failed && self.fs.machine().has_overflowed {
            "the store has filled the simulated disk; use fewer or smaller values".to_owned()
        } else {
            return Ok(());
        };
        Err(Failure::new("gave up", GAVE_UP, position, what))
    }

    fn end_process(&mut self) {
        self.fs = self.fs.kill();
        self.has_met_error = false;
        let store = self.store.take();
        // A dead process runs no destructor, so a panic over its failing calls is no finding.
        let _ = catch(|| drop(store));
    }

    fn ignores(&self, invariant: &str) -> bool {
        self.scenario.ignored.iter().any(|name| name == invariant)
    }
}

/// Leaves out the directory of Cargo's registry, so that a verdict is the same on every machine.
fn panicked(panic: &Caught) -> Outcome {
    let in_registry = panic.site.split_once("/registry/src/").and_then(|(_, path)| path.split_once('/'));
    let site = in_registry.map_or(panic.site.as_str(), |(_, in_crate)| in_crate);
    Outcome::Panicked { message: line_of(&panic.message.replace(&panic.site, site)), site: site.to_owned() }
}

fn violated(invariant: Invariant, position: Position, what: String) -> Failure {
    Failure {
        promise: Some(invariant.promise),
        ..Failure::new(invariant.name, INVARIANT_BROKE, position, what)
    }
}

/// The most calls of a run, counted together with the changes that are unsynced at its crashes.
const RECORDS_MAX: usize = 1_000_000;
