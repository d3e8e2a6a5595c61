//! A guest during one command: the names of its runs, and the wording of their verdicts.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;

use super::guest::{Guest, RunOptions, Strikes, Verdict};
use super::record::{Labels, Record};
use super::system::FailureText;
use crate::exit::NOTHING_COMPARED;
use crate::search::swarm::{Failed, RunRecord};
use crate::terminal::print;
use crate::units::{as_file, quoted};

// Changes to every scenario of a command.
#[derive(Debug, Default, Args)]
pub(crate) struct Overrides {
    /// Turn this option on. May be repeated.
    #[arg(long, value_name = "OPTION")]
    pub(super) with: Vec<String>,
    /// Turn this option off. May be repeated.
    #[arg(long, value_name = "OPTION")]
    pub(super) without: Vec<String>,
    /// Do not check this invariant. May be repeated.
    #[arg(long, value_name = "INVARIANT")]
    pub(super) ignore: Vec<String>,
}

/// The context of one command.
pub(crate) struct Session<G> {
    pub(crate) guest: G,
    /// The start of a printed command.
    pub(crate) program: String,
    /// The end of a printed command, with its leading space.
    pub(crate) suffix: String,
    /// The way in which the guest is run, if there are several.
    pub(crate) mode: Option<&'static str>,
    /// The default of `--seed-timeout`.
    pub(crate) seed_timeout: Duration,
    pub(crate) json: bool,
    /// The files that hold the guest's code, beside this executable.
    pub(crate) sources: Vec<PathBuf>,
    /// The overrides, as the flags that a printed command needs.
    pub(crate) flags: String,
}

/// A selected run.
pub(crate) struct Selected<P> {
    pub(crate) name: String,
    /// The command that repeats the run.
    pub(crate) replay: String,
    pub(crate) plan: P,
    pub(crate) origin: Origin,
}

/// The source of a plan, which decides how many of its faults must strike.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Origin {
    /// A seed draws its faults blindly, so none needs to.
    Seed,
    /// A file with a seed may hold the faults of a seed. One must.
    SavedFile,
    /// A person has stated each fault, and all must.
    WrittenFile,
}

impl<G: Guest> Session<G> {
    pub(crate) fn new(guest: G, program: &str, json: bool) -> Self {
        Self {
            guest,
            program: program.to_owned(),
            suffix: String::new(),
            mode: None,
            seed_timeout: SEED_TIMEOUT,
            json,
            sources: Vec::new(),
            flags: String::new(),
        }
    }

    /// Selects a seed without drawing its plan, which runs code of the guest.
    pub(super) fn name_seed(&self, seed: u64) -> Selected<()> {
        Selected {
            name: format!("seed {seed}"),
            replay: self.replay_command(&seed.to_string()),
            plan: (),
            origin: Origin::Seed,
        }
    }

    /// Returns the command line that applies `command` to a seed or a file.
    pub(super) fn command_line(&self, command: &str, subject: &str) -> String {
        format!("{} {command} {}{}", self.program, quoted(&as_file(subject)), self.suffix)
    }

    pub(super) fn replay_command(&self, subject: &str) -> String {
        self.extended(&self.command_line("replay", subject), &self.flags)
    }

    pub(super) fn extended(&self, command: &str, flags: &str) -> String {
        let start = command.strip_suffix(&self.suffix).expect("the command is of this session");
        format!("{start}{flags}{}", self.suffix)
    }

    pub(super) fn with_seed(&self, base: &Selected<G::Plan>, seed: u64) -> Selected<G::Plan> {
        let mut plan = base.plan.clone();
        *G::seed_mut(&mut plan) = seed;
        let replay = self.extended(&base.replay, &format!(" --seed {seed}"));
        Selected { name: format!("{}, seed {seed}", base.name), replay, plan, origin: base.origin }
    }

    pub(super) fn draw(&self, seed: u64) -> Result<Selected<G::Plan>, String> {
        let Selected { name, replay, plan: (), origin } = self.name_seed(seed);
        Ok(Selected { name, replay, plan: self.guest.draw(seed)?, origin })
    }

    pub(super) fn labels(&self) -> Labels<'_> {
        Labels { program: &self.program, mode: self.mode, replayable: self.guest.is_repeatable() }
    }

    /// Runs the seed with this index in a swarm.
    pub(super) fn run_in_swarm(
        &self,
        selected: &Selected<G::Plan>,
        index: u64,
        always_twice: bool,
    ) -> Record {
        let began = Instant::now();
        let twice = self.guest.is_repeatable() && (always_twice || index.is_multiple_of(RUN_TWICE_EVERY));
        let report = self.guest.run(&selected.plan, RunOptions { is_detailed: false, twice });
        Record { wall_us: Some(began.elapsed().as_micros() as u64), ..self.record(selected, &report) }
    }

    pub(crate) fn record(&self, selected: &Selected<G::Plan>, report: &G::Report) -> Record {
        let Verdict { steps, hash, figures, extra, marks } = G::verdict(&selected.plan, report);
        let size = G::size(&selected.plan);
        let head = format!(
            "{}: {size}, {figures}, trace {:08x}{}",
            selected.name,
            hash >> 32,
            self.labels().mode_text()
        );
        let seed = *G::seed_mut(&mut selected.plan.clone());
        let record =
            Record { steps, trace: format!("{hash:016x}"), marks, extra, ..self.blank(selected, seed) };
        let failure = G::failure(report).as_ref().map(G::describe);
        let Some(failure) = failure.or_else(|| selected.origin.judge(G::strikes(&selected.plan, report)))
        else {
            return Record { verdict: format!("held {head}"), ..record };
        };
        let promise =
            failure.promise.map_or_else(String::new, |promise| format!("  the invariant: {promise}\n"));
        let replay = self.replay_line(selected);
        Record {
            verdict: format!("FAILED {head}\n  {}\n{promise}{}  {replay}", failure.headline, failure.details),
            exit: failure.exit,
            kind: Some(failure.kind.to_owned()),
            site: Some(failure.site),
            cause: Some(failure.what),
            promise: failure.promise.map(str::to_owned),
            ..record
        }
    }

    /// Returns the record of a run that did not end within `timeout`.
    pub(super) fn hung<P>(&self, selected: &Selected<P>, seed: u64, timeout: Duration) -> Record {
        let (key, cause) = Failed::hang(timeout);
        let head = format!("{}{}", selected.name, self.labels().mode_text());
        Record {
            verdict: format!("FAILED {head}\n  {}: {cause}\n  {}", key.kind, self.replay_line(selected)),
            exit: key.exit,
            kind: Some(key.kind),
            site: Some(key.site),
            cause: Some(cause),
            wall_us: Some(timeout.as_micros() as u64),
            ..self.blank(selected, seed)
        }
    }

    fn blank<P>(&self, selected: &Selected<P>, seed: u64) -> Record {
        Record {
            name: selected.name.clone(),
            seed,
            mode: self.mode.map(str::to_owned),
            replayable: self.guest.is_repeatable(),
            replay: selected.replay.clone(),
            ..Record::default()
        }
    }

    fn replay_line<P>(&self, selected: &Selected<P>) -> String {
        format!("{}: {}", if self.guest.is_repeatable() { "replay" } else { "run again" }, selected.replay)
    }

    pub(super) fn print_record(&self, record: &Record) {
        if self.json { println!("{}", record.json_line()) } else { print::verdicts(&record.verdict) }
    }
}

impl Origin {
    /// Fails a run that has not tested what its file states.
    fn judge(self, Strikes { count, missed }: Strikes) -> Option<FailureText> {
        let first = missed.first()?;
        if self == Self::Seed || (self == Self::SavedFile && count > 0) {
            return None;
        }
        let kind = "never struck";
        let what = format!("{first}; aim the fault at a moment that comes, or remove it");
        Some(FailureText {
            exit: NOTHING_COMPARED,
            kind,
            site: String::new(),
            headline: format!("{kind}: {what}"),
            what,
            promise: None,
            details: missed[1..].iter().map(|fault| format!("  {kind}: {fault}\n")).collect(),
        })
    }
}

/// The default of `--seed-timeout`.
pub(super) const SEED_TIMEOUT: Duration = Duration::from_secs(120);
const RUN_TWICE_EVERY: u64 = 16;
