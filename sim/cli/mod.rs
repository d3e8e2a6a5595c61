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
mod cluster;
mod example;
mod exhaust;
mod explain;
mod help;
mod list;
mod man;
mod mutants;
mod recording;
mod scenarios;
mod shrink;
mod subject;
mod swarm;
mod verdict;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use chronon_core::kernel::ChrApplication;
use chronon_testbed::terminal::{format, interrupt, jobs, print, progress};
use chronon_testbed::{check, commands, exec};
use clap::{Args, CommandFactory, Parser, Subcommand};

use crate::run::{Simulation, WRONG_USAGE};
use crate::search::swarm::record;
use crate::standard;
use crate::workload::Workload;
use cluster::{Choices, Cluster};
use recording::Replayer;
use swarm::SwarmFlags;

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
    #[command(flatten)]
    Runs(Box<RunCommand>),
    Exhaust(exhaust::ExhaustArgs),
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

type RunCommand = commands::Command<Choices, SwarmFlags, ReplayFlags>;

#[derive(Debug, Args)]
struct ReplayFlags {
    /// Replay the files of `chronon serve --record` instead of a seed or a scenario.
    ///
    /// Every node and broker gets its recorded inputs and must produce the recorded effects.
    /// Repeat the option for nodes that have directories of their own. It also takes one file.
    #[arg(long, value_name = "DIR")]
    #[arg(conflicts_with_all = ["what", "seed", "consensus", "fork_at", "branch", "forks"])]
    #[arg(conflicts_with_all = ["check_determinism", "save", "jobs", "search", "profile"])]
    recording: Vec<PathBuf>,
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
        SharedCommand::Runs(command) => match &*command {
            RunCommand::Replay { options, flags, .. } if !flags.recording.is_empty() => {
                recording::run(replayer, &flags.recording, options.trace, options.html.as_deref(), json)
            }
            command => {
                command.prepare_junit(record::program())?;
                command.run(Cluster { simulation: simulation.with_consensus(None), json })
            }
        },
        SharedCommand::Exhaust(args) => exhaust::run(simulation, &args, json),
        SharedCommand::Check(args) => check::run(&args, record::program(), json),
        SharedCommand::List { schema: true, .. } => Ok(list::print_schema(simulation.kinds(), json)),
        SharedCommand::List { keys: true, .. } => Ok(list::print_keys(json)),
        SharedCommand::List { .. } => Ok(list::print(simulation.kinds(), json)),
    }
}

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
