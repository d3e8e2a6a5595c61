//! The commands of every kind of guest: `swarm`, `replay`, `shrink`, `explain` and `merge`.

mod explanation;
mod guest;
mod in_test;
mod record;
mod session;
mod single;
mod summary;
mod swarm;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Subcommand;

use crate::exit::WRONG_USAGE;
use crate::terminal::{format, print};
#[cfg(test)]
pub(crate) use explanation::Explanation;
pub(crate) use guest::{FailureText, Guest, RunOptions, Section, Size, Strikes, Verdict, shrinkable};
pub use in_test::{Swarm, SwarmReport};
pub(crate) use session::{RunArgs, Session};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run many seeds, and list their failures by kind.
    Swarm(swarm::SwarmArgs),
    /// Run one seed or scenario file again.
    Replay(single::ReplayArgs),
    /// Reduce a failing run to a minimal scenario file, and exit with the status of its failure.
    Shrink(single::ShrinkArgs),
    /// Print the timeline of a run, and the parts that its failure needs.
    Explain(RunArgs),
    /// Combine the results of swarm shards. The exit status is 14 if some are missing.
    Merge(swarm::MergeArgs),
}

impl Default for Command {
    fn default() -> Self {
        Self::Swarm(swarm::SwarmArgs::default())
    }
}

impl Command {
    /// Returns true if the command runs a scenario file, and draws no scenario from a seed.
    #[cfg(feature = "exec")]
    pub(crate) fn reads_file(&self) -> bool {
        let run = match self {
            Self::Swarm(args) => return args.options.file.is_some(),
            Self::Merge(_) => return false,
            Self::Replay(args) => &args.what,
            Self::Shrink(args) => &args.what,
            Self::Explain(args) => args,
        };
        crate::units::parse_seed(&run.subject.to_string_lossy()).is_err()
    }

    /// Replaces an earlier JUnit report. Call it before anything else that can fail.
    pub(crate) fn prepare_junit(&self, program: &str) -> Result<(), String> {
        match self {
            Self::Swarm(args) => args.options.prepare_junit(program),
            Self::Merge(args) => args.prepare_junit(program),
            Self::Replay(_) | Self::Shrink(_) | Self::Explain(_) => Ok(()),
        }
    }

    /// Runs the command and returns its exit status.
    pub(crate) fn run<G: Guest>(&self, session: Session<G>) -> Result<u8, String> {
        match self {
            Self::Swarm(args) => swarm::run(session, args),
            Self::Replay(args) => single::replay(session, args),
            Self::Shrink(args) => single::shrink(session, args),
            Self::Explain(args) => single::explain(session, args),
            Self::Merge(args) => swarm::merge(&session, args),
        }
    }
}

/// Parses the words that follow the program's name. `run` gets the command, and true for JSON output.
pub(crate) fn main<C: Subcommand>(
    program: &str,
    about: &'static str,
    arguments: Vec<OsString>,
    run: impl FnOnce(C, bool) -> Result<u8, String>,
) -> ExitCode {
    let root = C::augment_subcommands(clap::Command::new(program.to_owned()))
        .bin_name(program)
        .about(about)
        .after_help(EXIT_STATUS)
        .subcommand_required(true)
        .arg_required_else_help(true);
    let result = match format::add_options(root)
        .try_get_matches_from(std::iter::once(program.into()).chain(arguments))
    {
        Ok(matches) => match C::from_arg_matches(&matches) {
            Ok(command) => format::is_json(&matches).and_then(|json| run(command, json)),
            Err(error) => Err(error.to_string()),
        },
        Err(error) => {
            print::exit_on_error(error.print());
            Ok(if error.use_stderr() { WRONG_USAGE } else { 0 })
        }
    };
    ExitCode::from(result.unwrap_or_else(|message| {
        eprintln!("{program}: {message}");
        WRONG_USAGE
    }))
}

const EXIT_STATUS: &str = "\
Exit status (of several failures, the first of 10, 12, 11, 13, 14):
  0    all invariants held
  2    wrong usage, or an unreadable file
  10   a safety invariant was violated
  11   the cluster made no progress after the faults
  12   the code under test panicked, looped or hung
  13   two runs of one seed differed
  14   nothing was checked, or a fault of the scenario file never struck
  15   a limit was reached before there was a verdict
  130  stopped by Ctrl-C before any failure
  141  the output pipe was closed";
