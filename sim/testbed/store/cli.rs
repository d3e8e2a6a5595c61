//! Gives a [`Store`] the testbed's commands, and `exhaust`.

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand, value_parser};
use serde_json::json;

use super::exhaust::{ExhaustLimits, Exhausted};
use super::guest::Store;
use super::report::{Failure, Operation, Position, Report};
use super::scenario::{FILE_BYTES_MAX, Scenario, TORN_SECTORS};
use super::testbed::Testbed;
use super::{explain, page};
use crate::commands::{
    self, FailureText, Guest, GuestCommand, Overrides, RunArgs, RunOptions, Section, Selection, Session,
    Size, Strikes, Swarm, System, Verdict,
};
use crate::exit::{ALL_HELD, GAVE_UP, NOT_DETERMINISTIC};
use crate::files::event::Damage;
use crate::process::InvalidInput;
use crate::search::needs::Part;
use crate::search::shrink::shrink_here;
use crate::terminal::print;
use crate::units::{parse_span, plural};

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Shared(Box<GuestCommand>),
    /// Replace a run's faults with every fault at every call, also during recovery.
    Exhaust(ExhaustArgs),
}

#[derive(Debug, Args)]
struct ExhaustArgs {
    #[command(flatten)]
    run: RunArgs<Overrides>,
    /// The scenario file to write if a run fails.
    #[arg(long, value_name = "OUT.toml")]
    out: PathBuf,
    /// The most faults in a row. Each but the first strikes a recovery.
    #[arg(long, value_name = "N", default_value_t = ExhaustLimits::default().depth)]
    #[arg(value_parser = value_parser!(u8).range(1..=4))]
    depth: u8,
    /// The most disk images of one crash. A crash with more gets a sample.
    #[arg(long, value_name = "N", default_value_t = ExhaustLimits::default().images)]
    #[arg(value_parser = value_parser!(u64).range(1..=1_000_000))]
    images: u64,
    /// Give up after this time, with exit status 15.
    #[arg(long = "for", value_name = "SPAN", value_parser = parse_span, default_value = "1m")]
    time: u64,
}

/// Runs the simulator's commands for `S`, with the arguments of this process. Call it from `main`.
///
/// `program` is the command that starts the program. It appears in help and in replay commands.
pub fn main<S: Store>(program: &str) -> ExitCode {
    main_with::<S>(program, std::env::args_os().skip(1))
}

/// Like [`main`], with the words that follow the program's name.
pub fn main_with<S: Store>(program: &str, arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    run(Testbed::new::<S>(), program, arguments.into_iter().collect())
}

impl Testbed {
    /// Prepares a swarm for a test, as in `testbed.swarm(1..=100).assert_holds()`.
    pub fn swarm(&self, seeds: RangeInclusive<u64>) -> Swarm {
        Swarm::new(self.clone(), seeds)
    }

    /// Returns a minimal scenario that fails in the same way, or the smallest so far once `is_over`
    /// returns true.
    ///
    /// # Errors
    /// If the scenario passes, or does not fail repeatably.
    pub fn shrink(&self, scenario: &Scenario, is_over: &dyn Fn() -> bool) -> Result<Scenario, InvalidInput> {
        let failure = commands::shrinkable(self, scenario).map_err(InvalidInput)?;
        Ok(shrink_here(self, scenario.clone(), failure, is_over).plan)
    }
}

impl Guest for Testbed {
    type Report = Report;

    const TOTALS: &'static [&'static str] = &["calls", "faults", "commits"];
    const FILE_BYTES_MAX: u64 = FILE_BYTES_MAX;

    fn with_option(self, name: &str, is_on: bool) -> Result<Self, String> {
        self.with_option(name, is_on).map_err(|error| error.0)
    }

    fn ignoring(self, invariant: &str) -> Result<Self, String> {
        self.ignoring(invariant).map_err(|error| error.0)
    }

    fn draw(&self, seed: u64) -> Result<Scenario, String> {
        Ok(self.draw(seed))
    }

    fn parse(&self, text: &str) -> Result<Scenario, String> {
        self.parse(text).map_err(|error| error.0)
    }

    fn to_toml(scenario: &Scenario) -> String {
        scenario.to_toml()
    }

    fn size(scenario: &Scenario) -> Size {
        scenario.size()
    }

    fn run(&self, scenario: &Scenario, options: RunOptions) -> Report {
        if options.twice { self.run_twice(scenario) } else { self.run(scenario) }
    }

    fn failure(report: &Report) -> Option<Failure> {
        report.failure.clone()
    }

    fn describe(failure: &Failure) -> FailureText {
        let Failure { kind, exit, what, promise, site, .. } = failure.clone();
        FailureText { exit, kind, site, what, headline: failure.to_string(), promise, details: String::new() }
    }

    fn verdict(scenario: &Scenario, report: &Report) -> Verdict {
        let damages = || report.operations.iter().filter_map(Operation::damage);
        let faults = damages().count();
        let torn_sectors: usize = damages().map(Damage::torn_count).sum();
        let calls = report.operations.iter().map(|operation| operation.events.len()).sum::<usize>() - faults;
        let mut figures = format!(
            "{}, {} struck, {} acknowledged",
            plural(calls, "call"),
            plural(faults, "fault"),
            report.acknowledged
        );
        if scenario.has(TORN_SECTORS) {
            figures += &format!(", {} torn", plural(torn_sectors, "sector"));
        }
        if let Some(invariant) = report.cut_short_by {
            figures += &format!(", cut short by the ignored {invariant}");
        }
        let extra = [
            ("calls", json!(calls)),
            ("faults", json!(faults)),
            ("commits", json!(report.acknowledged)),
            ("torn_sectors", json!(torn_sectors)),
            ("cut_short_by", json!(report.cut_short_by)),
        ];
        let extra = extra.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        Verdict {
            steps: report.operations.len() as u64,
            hash: report.hash(),
            figures,
            extra,
            ..Verdict::default()
        }
    }

    fn strikes(scenario: &Scenario, report: &Report) -> Strikes {
        let struck = report.operations.iter().filter(|operation| operation.damage().is_some());
        let struck: Vec<Position> = struck.map(|operation| operation.position).collect();
        let mut missed = Vec::new();
        for (number, step) in (1..).zip(&scenario.steps) {
            let position = Position::Step(number);
            // An ignored invariant may have ended the run.
            let has_run = report.operations.iter().any(|operation| operation.position == position);
            if let Some(fault) = &step.fault
                && has_run
                && !struck.contains(&position)
            {
                missed.push(format!("{} at \"{}\" of step {number}", fault.kind.word(), fault.aim));
            }
        }
        Strikes { count: struck.len(), missed }
    }

    fn trace(report: &Report) -> impl Iterator<Item = String> {
        report.trace()
    }

    fn sections(&self, _: &Scenario, report: &Report) -> Vec<Section> {
        explain::sections(report)
    }

    fn parts<'a>(&self, scenario: &'a Scenario, failure: &Failure) -> Vec<Part<'a, Scenario>> {
        explain::parts(scenario, failure)
    }

    fn page(name: &str, replay: &str, scenario: &Scenario, report: &Report) -> String {
        page::page(name, replay, scenario, report)
    }
}

fn run(testbed: Result<Testbed, InvalidInput>, program: &str, arguments: Vec<OsString>) -> ExitCode {
    let about = "Run transactions on this store with crashes and I/O errors, and check what survives";
    commands::main(program, about, arguments, |command: Command, json| {
        if let Command::Shared(command) = &command {
            command.prepare_junit(program)?;
        }
        let session = Session::new(testbed.map_err(|error| error.0)?, program, json);
        match command {
            Command::Shared(command) => command.run(session),
            Command::Exhaust(args) => exhaust(session, &args),
        }
    })
}

fn exhaust(session: Session<Testbed>, args: &ExhaustArgs) -> Result<u8, String> {
    let Selection { system: session, run: mut selected, .. } = args.run.select(session)?;
    args.run.check_outputs::<Session<Testbed>>(&[("--out", Some(&args.out))])?;
    let file = args.out.to_string_lossy();
    let began = Instant::now();
    let limits = ExhaustLimits { depth: args.depth, images: args.images };
    let is_over = || began.elapsed() >= Duration::from_nanos(args.time);
    let Exhausted { failed, runs, sampled_points, depth } =
        session.guest.exhaust(&selected.plan, limits, &is_over);

    if let Some((scenario, _)) = failed {
        std::fs::write(&args.out, scenario.to_toml()).map_err(|error| format!("--out {file}: {error}"))?;
        selected.name += &format!(", run {runs} of exhaust");
        selected.replay = session.command("replay", &file);
        selected.plan = scenario;
        let record = session.record(&selected, &session.guest.run_twice(&selected.plan));
        session.print(&record);
        if record.exit == ALL_HELD {
            eprintln!("this run failed during the search, so the store is not deterministic");
            return Ok(NOT_DETERMINISTIC);
        }
        return Ok(record.exit);
    }
    let exit = if depth == args.depth { ALL_HELD } else { GAVE_UP };
    let name = selected.name;
    let options = selected.plan.options;
    if session.json {
        let summary = json!({
            "type": "exhaust",
            "name": name,
            "options": options,
            "exit": exit,
            "runs": runs,
            "depth": depth,
            "sampled_points": sampled_points,
        });
        println!("{summary}");
        return Ok(exit);
    }
    let size = Size { counts: vec![(runs as usize, "passing run")], options };
    if exit == GAVE_UP {
        println!("gave up {name}: {size}, within depth {}; raise --for, or use fewer steps", depth + 1);
    } else {
        print::verdicts(&format!("held {name}: {size}, every call to depth {depth}"));
    }
    if sampled_points > 0 {
        println!(
            "  {} got only a sample of the disk images; see --images",
            plural(sampled_points, "crash point")
        );
    }
    Ok(exit)
}
