//! The `exec` command, which simulates programs that speak Maelstrom's protocol. Its Rust items are unstable.
//!
//! ```text
//! world <-> cluster <-> child <-> pipes <-> the program, below its supervisor
//!              |
//!           adapter: workload, services
//! ```
//!
//! `docs/simulator/any-language.md` is the guide.

mod adapter;
mod child;
mod cluster;
mod detect;
mod error;
mod libraries;
mod options;
mod pipes;
mod preload;
mod program;
mod protocol;
mod services;
mod supervisor;
mod workload;

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;

use crate::commands::{GuestCommand, Session};
use crate::exit::ALL_HELD;
use crate::process::Testbed;
use crate::units::quoted;
use options::Options;
use program::Mode;

/// Simulate a program in any language that speaks Maelstrom's protocol.
#[derive(Debug, clap::Args)]
#[command(override_usage = "chronon-sim exec --workload <NAME> [OPTIONS] [COMMAND] -- <PROGRAM>...")]
pub struct ExecArgs {
    #[command(subcommand)]
    command: Option<Command>,
    /// The program of a node, and its arguments.
    #[arg(last = true, global = true)]
    program: Vec<String>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    #[command(flatten)]
    Shared(Box<GuestCommand>),
    /// Write a library for the stepped mode, and an example node with a bug.
    Init(libraries::InitArgs),
    #[command(hide = true)]
    Supervise(supervisor::SuperviseArgs),
}

/// The command that runs if the user gives none.
#[derive(Parser)]
struct Implied {
    #[command(subcommand)]
    command: GuestCommand,
}

/// Runs the command, and returns its exit status. `name` is the command that starts this executable,
/// which must pass the arguments of its subcommand `exec` to this function.
///
/// # Errors
/// If the arguments are invalid, or the program cannot start.
pub fn run(args: &ExecArgs, name: &str, json: bool) -> Result<u8, String> {
    if let Some(Command::Shared(command)) = &args.command {
        command.prepare_junit(&format!("{name} exec"))?;
    }
    let describes_program = args.options != Options::default() || !args.program.is_empty();
    match &args.command {
        Some(Command::Init(_)) if describes_program => {
            Err("`init` runs no program; remove the program and its options".to_owned())
        }
        Some(Command::Init(init)) => libraries::run(init, json).map(|()| ALL_HELD),
        Some(Command::Supervise(supervise)) => {
            supervisor::run(supervise, &args.program).map(|()| ALL_HELD).map_err(|error| error.to_string())
        }
        Some(Command::Shared(command)) if matches!(**command, GuestCommand::Merge(_)) => {
            if describes_program {
                return Err("`merge` only reads results; remove the program and its options".to_owned());
            }
            let testbed = Testbed::new::<cluster::Node>().map_err(|error| error.to_string())?;
            command.run(Session::new(testbed, &format!("{name} exec"), json))
        }
        Some(Command::Shared(command)) => simulate(args, Some(command), name, json),
        None => simulate(args, None, name, json),
    }
}

fn simulate(args: &ExecArgs, command: Option<&GuestCommand>, name: &str, json: bool) -> Result<u8, String> {
    let (testbed, mode) = args.options.testbed(&args.program)?;
    // This is no error, because `shrink` prints a command with the flags that it was given.
    if command.is_some_and(GuestCommand::reads_file) {
        for (flag, _) in args.options.flags_of_seeds().iter().filter(|(_, value)| value.is_some()) {
            if *flag == "length" {
                eprintln!("note: --length sets only the defaults of the file's length, heal and timeout");
            } else {
                eprintln!("note: --{flag} shapes only seeds; the scenario file has its own {flag}");
            }
        }
    }
    let mut session = Session::new(testbed, &format!("{name} exec{}", args.options.flags(mode)), json);
    let words: Vec<_> = args.program.iter().map(|word| quoted(word)).collect();
    session.suffix = format!(" -- {}", words.join(" "));
    session.mode = Some(mode.name());
    session.seed_timeout = SEED_TIMEOUT;
    session.sources = args.program.iter().map(PathBuf::from).filter(|path| path.is_file()).collect();
    match command {
        Some(command) => command.run(session),
        None if mode == Mode::RealTime => {
            Implied::parse_from([name, "swarm", "--seeds=1"]).command.run(session)
        }
        None => Implied::parse_from([name, "swarm"]).command.run(session),
    }
}

/// Each step has a timeout of its own. This outlasts the longest run in real time.
const SEED_TIMEOUT: Duration = Duration::from_hours(4);

#[cfg(test)]
mod tests;
