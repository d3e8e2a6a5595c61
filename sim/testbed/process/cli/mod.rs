//! The command line of a guest's program: `swarm`, `replay`, `shrink` and `explain`.

mod single;
mod subject;
mod swarm;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use super::guest::Process;
use super::scenario::InvalidInput;
use super::testbed::Testbed;
use crate::exit::WRONG_USAGE;
use crate::terminal::{format, print};
use subject::Session;

/// Simulate clusters of this protocol with injected faults, and check their invariants.
#[derive(Debug, Parser)]
#[command(after_help = EXIT_STATUS)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run many seeds, and list their failures by kind.
    Swarm(swarm::SwarmArgs),
    /// Run one seed or scenario file again.
    Replay(single::ReplayArgs),
    /// Reduce a failing run to a minimal scenario file, and exit with the status of its failure.
    Shrink(single::ShrinkArgs),
    /// Print the timeline of a run, and the parts that its failure needs.
    Explain(subject::SubjectArgs),
}

/// Runs the simulator's commands for `P`, with the arguments of this process. Call it from `main`.
///
/// `program` is the command that starts the program. It appears in help and in replay commands.
pub fn main<P: Process>(program: &str) -> ExitCode {
    main_with::<P>(program, std::env::args_os().skip(1))
}

/// Like [`main`], with the words that follow the program's name.
pub fn main_with<P: Process>(program: &str, arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let result = run(Testbed::new::<P>(), program, arguments.into_iter().collect());
    ExitCode::from(result.unwrap_or_else(|message| {
        print::line(&mut std::io::stderr(), format_args!("{program}: {message}"));
        WRONG_USAGE
    }))
}

fn run(
    testbed: Result<Testbed, InvalidInput>,
    program: &str,
    arguments: Vec<OsString>,
) -> Result<u8, String> {
    let definition = format::add_options(Cli::command()).name(program.to_owned()).bin_name(program);
    let matches = match definition.try_get_matches_from(std::iter::once(program.into()).chain(arguments)) {
        Ok(matches) => matches,
        Err(error) => {
            print::exit_on_error(error.print());
            return Ok(if error.use_stderr() { WRONG_USAGE } else { 0 });
        }
    };
    let Cli { command } = Cli::from_arg_matches(&matches).map_err(|error| error.to_string())?;
    let testbed = testbed.map_err(|error| error.to_string())?;
    let session = Session { testbed, program, flags: String::new(), json: format::is_json(&matches)? };
    match command {
        Command::Swarm(args) => swarm::run(session, &args),
        Command::Replay(args) => single::replay(session, &args),
        Command::Shrink(args) => single::shrink(session, &args),
        Command::Explain(args) => single::explain(session, &args),
    }
}

const EXIT_STATUS: &str = "\
Exit status (of several failures, the first of 10, 12, 11, 13, 14):
  0    all invariants held
  2    wrong usage, or an unreadable file
  10   a safety invariant was violated
  11   the cluster made no progress after the faults
  12   a node panicked or looped
  13   two runs of one seed differed
  14   nothing was checked
  15   a limit was reached before there was a verdict
  130  stopped by Ctrl-C before any failure
  141  the output pipe was closed";
