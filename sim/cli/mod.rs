//! The command line of `chronon-sim`, which custom applications can reuse through [`main_of`].
//!
//! Commands, flags and exit statuses are a stable interface. [`crate::run`] defines the exit
//! statuses.

// These two replace the standard macros in every command. They escape control characters, and do not
// panic on a closed pipe.
macro_rules! println {
    ($($text:tt)*) => {
        chronon_testbed::terminal::print::line(&mut std::io::stdout(), format_args!($($text)*))
    };
}

macro_rules! eprintln {
    ($($text:tt)*) => {
        chronon_testbed::terminal::print::line(&mut std::io::stderr(), format_args!($($text)*))
    };
}

mod bench;
mod example;
mod exhaust;
mod explain;
mod forks;
mod help;
mod html;
mod list;
mod man;
mod merge;
mod mutants;
mod recording;
mod scenarios;
mod shrink;
mod subject;
mod swarm;

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use chronon_core::kernel::ChrApplication;
use chronon_testbed::terminal::{format, interrupt, jobs, print, progress};
use chronon_testbed::{check, exec};
use clap::{CommandFactory, Parser, Subcommand};

use crate::record::chronicle::{BROKER_DELIVERIES, BROKER_PUBLISHES, BROKER_TRANSACTIONS};
use crate::record::tally::Tally;
use crate::run::{Cause, Simulation, WRONG_USAGE};
use crate::scenario::{self, Scenario};
use crate::search::swarm::record::{self, Record};
use crate::standard;
use crate::time::WorldTime;
use crate::units::plural;
use crate::workload::Workload;
use recording::Replayer;
use subject::{Subject, SubjectArgs};

/// Simulate Chronon clusters with injected faults, and check their invariants.
#[derive(Debug, Parser)]
#[command(name = "chronon-sim", version, long_about = LONG_ABOUT)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    SharedCommand(SharedCommand),
    Exec(Box<exec::ExecArgs>),
    Mutants(mutants::MutantsArgs),
    /// Measure the speed and memory use of the simulator or the checker.
    Bench(bench::BenchArgs),
    /// Print a scenario that fails, to try `shrink` and `explain` on.
    Example,
    /// Write a man page for each command.
    Man {
        /// The directory for the pages. It is created if necessary.
        #[arg(value_name = "DIR")]
        dir: PathBuf,
    },
}

/// The commands that custom applications get too.
#[derive(Debug, Subcommand)]
enum SharedCommand {
    Run(scenarios::RunArgs),
    /// Run one seed, scenario file or recording again.
    Replay {
        #[command(flatten)]
        what: SubjectArgs,
        /// Replay the files of `chronon serve --record` instead of a seed or a scenario.
        ///
        /// Every node and broker gets its recorded inputs and must produce the recorded effects.
        /// Repeat the option for nodes that have directories of their own. It also takes one file.
        #[arg(long, value_name = "DIR")]
        #[arg(conflicts_with_all = ["what", "seed", "consensus", "fork_at", "branch", "forks"])]
        #[arg(conflicts_with_all = ["check_determinism", "save", "jobs", "search", "profile"])]
        recording: Vec<PathBuf>,
        /// Run branches 1 to K from the fork point, and count their failures by cause.
        #[arg(long, value_name = "K", requires = "fork_at", group = "ways")]
        #[arg(conflicts_with_all = ["trace", "check_determinism", "save", "html"])]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
        forks: Option<u64>,
        /// Print the trace, one line per step.
        #[arg(long)]
        trace: bool,
        /// Run twice and report the first difference.
        #[arg(long, conflicts_with = "trace")]
        check_determinism: bool,
        /// Write the run's configuration and fault plan to an editable scenario file first.
        #[arg(long, value_name = "FILE")]
        save: Option<PathBuf>,
        /// Write an HTML report with the roles, faults, messages and failure of the run.
        ///
        /// The report is one self-contained file that opens at the failure. It has at most the last
        /// 200,000 steps.
        #[arg(long, value_name = "OUT.html", conflicts_with_all = ["trace", "check_determinism"])]
        html: Option<PathBuf>,
        /// Number of threads for --forks and --html [default: one per core].
        #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
        jobs: Option<u16>,
    },
    Swarm(swarm::SwarmArgs),
    /// Reduce a failing run to a minimal scenario file.
    ///
    /// The result fails in the same way as the original, and the exit status is that of its
    /// failure. If there is nothing to shrink, the exit status is 2 and no file is written.
    ///
    /// A missed expectation is a failure too. If it is a minimum, which any shorter run would miss,
    /// only the faults are reduced.
    Shrink(shrink::ShrinkArgs),
    /// Explain why a run fails.
    ///
    /// Prints a timeline, the violated invariant, the step after which the failure was unavoidable,
    /// and the faults, clients and consensus groups that the failure needs.
    Explain(explain::ExplainArgs),
    Exhaust(exhaust::ExhaustArgs),
    Merge(merge::MergeArgs),
    /// Check a recorded history for linearizability or anomalies.
    ///
    /// The history may come from any system. Its format is described below.
    Check(check::CheckArgs),
    /// List workloads, faults, oracles, coverage marks and scenarios.
    List {
        /// List the keys of scenario files instead, with their types, defaults and meanings.
        #[arg(long)]
        keys: bool,
        /// Print the JSON Schema of scenario files instead, for editors.
        #[arg(long, conflicts_with = "keys")]
        schema: bool,
    },
}

/// The command line of a custom application.
#[derive(Debug, Parser)]
#[command(about = "Simulate clusters of this application with injected faults, and check their invariants")]
struct CustomCli {
    #[command(subcommand)]
    command: SharedCommand,
}

/// Runs `chronon-sim` with the arguments of this process.
pub fn main() -> ExitCode {
    main_with(std::env::args_os())
}

/// Runs `chronon-sim` with these arguments, of which the first is the program's name.
pub fn main_with(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    main_with_version(env!("CARGO_PKG_VERSION"), arguments)
}

/// Like [`main_with`], with the text that `--version` prints after the program's name.
pub fn main_with_version(version: &str, arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    run_standard(version, arguments.into_iter().collect())
}

/// Not generic and never inlined, or each calling crate would compile the simulated world again.
#[inline(never)]
fn run_standard(version: &str, arguments: Vec<OsString>) -> ExitCode {
    let versioned = definition::<Cli>(PROGRAM).version(version.to_owned());
    let (Cli { command }, json) = parse(versioned, arguments);
    let simulation = standard::simulation();
    // `Standard` behaves like the server's `Builtin`, and its node is compiled here anyway.
    let replayer = Replayer { application: standard::Standard, is_custom: false, version };
    end(match command {
        Command::SharedCommand(runs) => run_one(&simulation, &replayer, runs, json),
        Command::Exec(args) => exec::run(&args, PROGRAM, json),
        Command::Mutants(args) => mutants::run(&args, json),
        Command::Bench(args) => bench::run(&args, json),
        Command::Example => Ok(example::print(json)),
        Command::Man { dir } => man::run(definition::<Cli>(PROGRAM), &dir, json),
    })
}

/// Runs the simulator's commands, such as `swarm`, `replay`, `shrink` and `explain`, for a custom
/// application. Call it from `main`.
///
/// `program` is the command that starts the program; it appears in help and replay commands.
/// `arguments` are the words that follow it. See `examples/seats.rs`.
pub fn main_of<A, W>(
    program: &'static str,
    arguments: impl IntoIterator<Item = OsString>,
    application: A,
    workload: W,
) -> ExitCode
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    record::PROGRAM.get_or_init(|| program);
    let arguments = std::iter::once(program.into()).chain(arguments);
    let (CustomCli { command }, json) = parse(definition::<CustomCli>(program), arguments.collect());
    let version = env!("CARGO_PKG_VERSION");
    let replayer = Replayer { application: application.clone(), is_custom: true, version };
    end(run_one(&Simulation::new(application, workload), &replayer, command, json))
}

/// Returns the complete clap definition of the command line `C`.
fn definition<C: CommandFactory>(program: &str) -> clap::Command {
    help::decorate(format::add_options(C::command()), program)
}

/// Parses `arguments`, or exits with a usage error. The flag is true for JSON output.
fn parse<C: Parser>(command: clap::Command, arguments: Vec<OsString>) -> (C, bool) {
    try_parse(command, arguments).unwrap_or_else(|error| error.exit())
}

fn try_parse<C: Parser>(
    mut command: clap::Command,
    arguments: Vec<OsString>,
) -> Result<(C, bool), clap::Error> {
    let matches = command.try_get_matches_from_mut(arguments)?;
    let json = format::is_json(&matches)
        .map_err(|message| command.error(clap::error::ErrorKind::ArgumentConflict, message))?;
    Ok((C::from_arg_matches(&matches)?, json))
}

fn end(result: Result<u8, String>) -> ExitCode {
    match result {
        Ok(code) => ExitCode::from(code),
        Err(message) => {
            eprintln!("{}: {message}", record::program());
            ExitCode::from(WRONG_USAGE)
        }
    }
}

fn run_one<A, W>(
    simulation: &Simulation<A, W>,
    replayer: &Replayer<'_, A>,
    command: SharedCommand,
    json: bool,
) -> Result<u8, String>
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    match command {
        SharedCommand::Run(args) => scenarios::run(simulation, &args, json),
        SharedCommand::Replay { recording, trace, html, .. } if !recording.is_empty() => {
            recording::run(replayer, &recording, trace, html.as_deref(), json)
        }
        SharedCommand::Replay { what, forks: Some(count), jobs: threads, .. } => {
            forks::run(simulation, &what, count, jobs(threads), json)
        }
        SharedCommand::Replay { what, trace, check_determinism, save, html, jobs: threads, .. } => {
            let subject = what.find(simulation)?;
            what.check_distinct_files(&[("--save", save.as_deref()), ("--html", html.as_deref())])?;
            save_scenario(&subject, save.as_deref())?;
            match html {
                Some(path) => html::replay(simulation, subject, &path, jobs(threads), json),
                None => Ok(replay(simulation, subject, trace, check_determinism, json)),
            }
        }
        SharedCommand::Swarm(args) => swarm::run(simulation, &args, json),
        SharedCommand::Shrink(args) => shrink::run(simulation, &args, json),
        SharedCommand::Explain(args) => explain::run(simulation, &args, json),
        SharedCommand::Exhaust(args) => exhaust::run(simulation, &args, json),
        SharedCommand::Merge(args) => merge::run(&args, json),
        SharedCommand::Check(args) => check::run(&args, record::program(), json),
        SharedCommand::List { schema: true, .. } => Ok(list::print_schema(simulation.kinds(), json)),
        SharedCommand::List { keys: true, .. } => Ok(list::print_keys(json)),
        SharedCommand::List { .. } => Ok(list::print(simulation.kinds(), json)),
    }
}

fn replay<A: ChrApplication, W: Workload<A>>(
    simulation: &Simulation<A, W>,
    subject: Subject,
    trace: bool,
    check_determinism: bool,
    json: bool,
) -> u8 {
    let config = subject.config.clone();
    let report = if check_determinism {
        simulation.execute_twice(config)
    } else if trace {
        let mut out = std::io::BufWriter::new(std::io::stdout().lock());
        let mut tell = |line: &str| print::line(&mut out, format_args!("{line}"));
        let report = simulation.run(config.clone(), Some(&mut tell));
        print::exit_on_error(out.flush());
        simulation.confirm_failure(report, config)
    } else {
        simulation.execute_and_confirm(config)
    };
    let report = subject.judge(report);
    let record = subject.record(&report);
    print_record(&record, json);
    if check_determinism && !json && !matches!(report.cause, Some(Cause::NotDeterministic { .. })) {
        println!("  deterministic: two runs produced identical traces");
    }
    record.exit
}

/// Reads a scenario file that is to run, and prints its note.
fn load_scenario(path: &Path, kinds: &[&str]) -> Result<Scenario, String> {
    let scenario = Scenario::load(path, kinds)?;
    if let Some(note) = scenario.note() {
        eprintln!("{}: note: {}: {note}", record::program(), path.display());
    }
    Ok(scenario)
}

/// Writes `subject` as a scenario file, if `save` names one.
fn save_scenario(subject: &Subject, save: Option<&Path>) -> Result<(), String> {
    let Some(path) = save else { return Ok(()) };
    let text = scenario::text_of_run(&subject.name, &subject.config) + &subject.expectations();
    std::fs::write(path, text).map_err(|error| format!("--save {}: {error}", path.display()))
}

/// Prints the verdict of one run and, if it failed, its replay command.
fn print_record(record: &Record, json: bool) {
    if json {
        println!("{}", record.to_line());
        return;
    }
    let Record { seed, steps, tally, nodes, groups, trace, wall_us, .. } = record;
    let name = record.name.clone().unwrap_or_else(|| format!("seed {seed}"));
    let simulated = WorldTime::from_nanos(record.simulated_ns);
    let wall = *wall_us as f64 / 1e6;
    let verdict = match (&record.cause, &record.stall) {
        (Some(_), _) => "FAILED",
        (None, Some(_)) => "held, stalled",
        (None, None) if !record.waived.is_empty() => "held, without [expect]",
        (None, None) => "held",
    };
    let name = chronon_text::escape_line(&name);
    let protocol = record.consensus.map_or_else(String::new, |protocol| format!("{protocol}, "));
    let waits = if record.name.is_some() { format!(", {}", tally.waits_text()) } else { String::new() };
    print::verdicts(&format!(
        "{verdict} {name}: {protocol}{}, {}, {:.1} s simulated in {wall:.3} s, {}, {}{}, {}{waits}, trace {trace:.8}",
        plural(nodes, "node"),
        plural(groups, "group"),
        simulated.as_secs_f64(),
        plural(steps, "step"),
        plural(tally.committed, "operation"),
        traffic_text(tally),
        plural(tally.view_changes, "view change"),
    ));
    if let Some(cause) = &record.cause {
        println!("  {simulated}: {cause}");
        println!("  replay: {}", record.replay);
    }
    if let Some(stall) = &record.stall {
        println!("  the cluster stalled, which beyond_budget allows: {stall}");
    }
    record.waived.iter().for_each(|waived| println!("  {waived}"));
    record.deviations.iter().take(DEVIATIONS_SHOWN).for_each(|deviation| println!("  {deviation}"));
    let more = record.deviations.len().saturating_sub(DEVIATIONS_SHOWN);
    if more > 0 {
        println!("  and {} that did not run as planned; --json lists all", plural(more, "more fault"));
    }
    record.spared_staged().for_each(|spared| println!("  {spared}"));
    record.idle_changes.iter().for_each(|idle| println!("  {idle}"));
}

/// Returns the verdict's counts of the brokers' traffic, each after a comma. Empty without brokers.
fn traffic_text(tally: &Tally) -> String {
    let nouns = [
        (BROKER_PUBLISHES, "publish", "publishes"),
        (BROKER_DELIVERIES, "delivery", "deliveries"),
        (BROKER_TRANSACTIONS, "transaction", "transactions"),
    ];
    let counts = nouns.iter().filter_map(|(word, one, several)| {
        let count = *tally.fates.get(*word)?;
        Some(format!(", {count} {}", if count == 1 { one } else { several }))
    });
    counts.collect()
}

/// Maximum number of skipped or altered faults that a verdict lists.
const DEVIATIONS_SHOWN: usize = 8;

const PROGRAM: &str = "chronon-sim";

const LONG_ABOUT: &str = "\
Simulate Chronon clusters with injected faults, and check their invariants.

A run comes from a seed or a scenario file and is deterministic, so every failure can be replayed.

Exit status (of several failures, the first of 10, 12, 11, 13, 14):
  0    all invariants held
  2    wrong usage, or an unreadable file
  10   a safety invariant was violated
  11   the cluster made no progress, and no fault explains it
  12   a node panicked or halted
  13   two runs of one seed differed, or a replay differed from its recording
  14   nothing was checked, or a scenario missed an expectation or a fault
  15   a limit was reached before there was a verdict
  130  stopped by Ctrl-C before any failure
  141  the output pipe was closed";

#[cfg(test)]
mod tests;
