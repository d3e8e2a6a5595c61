//! The arguments that select a run, and the wording of its verdict.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use chronon_text::escape_line;
use clap::Args;

use super::guest::{FailureText, Guest, RunOptions, Strikes, Verdict};
use super::record::{Labels, Record};
use crate::exit::NOTHING_COMPARED;
use crate::input::{self, Limit};
use crate::search::swarm::{Failed, RunRecord};
use crate::terminal::print;
use crate::units::{as_file, parse_seed, plural, quoted};

// Changes to every scenario of a command.
#[derive(Debug, Default, Args)]
pub(crate) struct Overrides {
    /// Turn this option on. May be repeated.
    #[arg(long, value_name = "OPTION")]
    with: Vec<String>,
    /// Turn this option off. May be repeated.
    #[arg(long, value_name = "OPTION")]
    without: Vec<String>,
    /// Do not check this invariant. May be repeated.
    #[arg(long, value_name = "INVARIANT")]
    ignore: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    /// A seed, in decimal or 0x hex, or a scenario file.
    #[arg(value_name = "SEED|FILE")]
    pub(super) subject: PathBuf,
    /// Run the scenario file with this seed instead of its own.
    #[arg(long, value_name = "S", value_parser = parse_seed)]
    seed: Option<u64>,
    /// Fork the run after this many steps. Its faults and requests stay, and other random choices differ.
    #[arg(long, value_name = "STEP", requires = "ways")]
    pub(super) fork_at: Option<u64>,
    /// The branch to follow after the fork. Each number gives different random choices.
    #[arg(long, value_name = "B", requires = "fork_at", group = "ways")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=u64::from(u32::MAX)))]
    branch: Option<u64>,
    #[command(flatten)]
    overrides: Overrides,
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

    pub(crate) fn with(mut self, overrides: &Overrides) -> Result<Self, String> {
        for (flag, names) in
            [("with", &overrides.with), ("without", &overrides.without), ("ignore", &overrides.ignore)]
        {
            for name in names {
                let guest = match flag {
                    "ignore" => self.guest.ignoring(name),
                    _ => self.guest.with_option(name, flag == "with"),
                };
                self.guest = guest.map_err(|error| format!("--{flag}: {error}"))?;
                self.flags += &format!(" --{flag} {}", quoted(name));
            }
        }
        Ok(self)
    }

    /// Applies the overrides, and draws or reads the plan.
    pub(crate) fn select(self, args: &RunArgs) -> Result<(Self, Selected<G::Plan>), String> {
        let session = self.with(&args.overrides)?;
        let word = args.subject.to_string_lossy();
        let mut selected = match (parse_seed(&word), args.seed) {
            (Ok(seed), None) => session.seed(seed)?,
            (Ok(_), Some(_)) => {
                return Err(format!("--seed only applies to a scenario file, and `{word}` is a seed"));
            }
            (Err(_), None) => session.file(&args.subject, "no seed and no readable file")?,
            (Err(_), Some(seed)) => session.reseeded(&session.file(&args.subject, "no readable file")?, seed),
        };
        if let Some(step) = args.fork_at {
            session.require_repeatable("--fork-at")?;
            let fork = session.forked(&selected, step, args.branch.unwrap_or(1))?;
            let steps =
                G::verdict(&selected.plan, &session.guest.run(&selected.plan, RunOptions::default())).steps;
            if step >= steps {
                return Err(format!(
                    "--fork-at {step}: the run ends after {}; choose an earlier step",
                    plural(steps, "step")
                ));
            }
            if args.branch.is_some() {
                selected = fork;
            }
        }
        Ok((session, selected))
    }

    pub(crate) fn seed(&self, seed: u64) -> Result<Selected<G::Plan>, String> {
        let Selected { name, replay, plan: (), origin } = self.name_seed(seed);
        Ok(Selected { name, replay, plan: self.guest.draw(seed)?, origin })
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

    /// Reads a scenario file. If that fails, the error says that the path is `unreadable`.
    pub(super) fn file(&self, path: &Path, unreadable: &str) -> Result<Selected<G::Plan>, String> {
        let word = path.to_string_lossy();
        let text = Limit::toml(G::FILE_BYTES_MAX).read_text(path);
        let text = text.map_err(|error| format!("{word} is {unreadable}: {error}"))?;
        let plan = self.guest.parse(&text).map_err(|error| format!("{word}: {}", input::abridged(&error)))?;
        let origin = if input::is_saved_scenario(&text) { Origin::SavedFile } else { Origin::WrittenFile };
        Ok(Selected {
            name: escape_line(&word).into_owned(),
            replay: self.replay_command(&word),
            plan,
            origin,
        })
    }

    pub(super) fn reseeded(&self, base: &Selected<G::Plan>, seed: u64) -> Selected<G::Plan> {
        let mut plan = base.plan.clone();
        *G::seed_mut(&mut plan) = seed;
        let replay = self.extended(&base.replay, &format!(" --seed {seed}"));
        Selected { name: format!("{}, seed {seed}", base.name), replay, plan, origin: base.origin }
    }

    pub(super) fn forked(
        &self,
        base: &Selected<G::Plan>,
        step: u64,
        branch: u64,
    ) -> Result<Selected<G::Plan>, String> {
        Ok(Selected {
            name: format!("{}, branch {branch} from step {step} on", base.name),
            replay: self.extended(&base.replay, &format!(" --fork-at {step} --branch {branch}")),
            plan: G::fork(&base.plan, step, branch)
                .ok_or("--fork-at: this guest has no forks; use `swarm FILE` to vary a run")?,
            origin: base.origin,
        })
    }

    pub(crate) fn command(&self, command: &str, subject: &str) -> String {
        format!("{} {command} {}{}", self.program, quoted(&as_file(subject)), self.suffix)
    }

    fn replay_command(&self, subject: &str) -> String {
        self.extended(&self.command("replay", subject), &self.flags)
    }

    fn extended(&self, command: &str, flags: &str) -> String {
        let start = command.strip_suffix(&self.suffix).expect("the command is of this session");
        format!("{start}{flags}{}", self.suffix)
    }

    pub(super) fn require_repeatable(&self, flag: &str) -> Result<(), String> {
        match self.guest.is_repeatable() {
            true => Ok(()),
            false => Err(format!("{flag} needs runs that repeat exactly, and these do not; leave it out")),
        }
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

    pub(crate) fn print(&self, record: &Record) {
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

impl RunArgs {
    /// Checks that no output file is the scenario file or another output.
    pub(crate) fn check_outputs(&self, outputs: &[(&str, Option<&Path>)]) -> Result<(), String> {
        let resolved = |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path)).ok();
        let mut taken = vec![resolved(&self.subject).filter(|path| path.exists())];
        for (flag, path) in outputs.iter().filter_map(|(flag, path)| Some((flag, (*path)?))) {
            if resolved(path).is_some() && taken.contains(&resolved(path)) {
                return Err(format!(
                    "{flag} {}: the command already uses this file; choose another",
                    path.display()
                ));
            }
            taken.push(resolved(path));
        }
        Ok(())
    }
}

/// The default of `--seed-timeout`.
pub(super) const SEED_TIMEOUT: Duration = Duration::from_secs(120);
const RUN_TWICE_EVERY: u64 = 16;
