//! The commands `swarm`, `replay`, `shrink`, `explain` and `merge`, for Chronon's cluster and for every kind of guest.
//!
//! The commands work on a [`System`]. The cluster implements that trait itself. A guest implements the narrower
//! `Guest`, and its `Session` supplies the rest.

mod explanation;
mod guest;
mod guest_swarm;
mod guest_system;
mod in_test;
mod known;
mod merge;
mod news;
mod record;
mod replay;
mod selection;
mod session;
mod shrink;
mod summary;
mod system;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Args, Subcommand};

use crate::exit::WRONG_USAGE;
use crate::search::swarm::SwarmOptions;
use crate::terminal::{format, jobs, print};
#[cfg(test)]
pub(crate) use explanation::Explanation;
pub(crate) use guest::{Guest, RunOptions, Section, Strikes, Verdict, shrinkable};
pub use in_test::{Swarm, SwarmReport};
pub use known::Known;
pub use news::News;
pub use selection::{RunArgs, Selection};
pub(crate) use session::{Overrides, Session};
pub use system::{FailureText, ForkPoint, Merged, NoFlags, Replay, ShrinkLimits, Shrunk, Size, System};

/// The commands of a guest.
pub(crate) type GuestCommand = Command<Overrides, NoFlags, NoFlags>;

// A system adds the flags `C` to each command that makes runs, `S` to `swarm`, and `R` to `replay`.
#[derive(Debug, Subcommand)]
pub enum Command<C: Args, S: Args, R: Args> {
    /// Run many seeds, and list their failures by cause.
    ///
    /// With FILE, each seed runs that scenario: the same nodes, faults and expectations, with other
    /// delays, requests and torn writes.
    ///
    /// With --out, each result is appended to DIR/results.jsonl at once, and --resume continues after
    /// the last one, however the swarm ended.
    ///
    /// Ctrl-C finishes the runs in progress and prints the summary. The exit status is that of the most
    /// severe failure, or 130 if nothing failed. After 1 s, another Ctrl-C kills the process.
    Swarm {
        #[command(flatten)]
        options: SwarmOptions,
        #[command(flatten)]
        choices: C,
        #[command(flatten)]
        flags: S,
    },
    /// Run one seed or scenario file again.
    Replay {
        #[command(flatten)]
        what: RunArgs<C>,
        #[command(flatten)]
        options: replay::ReplayOptions,
        #[command(flatten)]
        flags: R,
    },
    /// Reduce a failing run to a minimal scenario file.
    ///
    /// The result fails in the same way as the original, and the exit status is that of its
    /// failure. If there is nothing to shrink, the exit status is 2 and no file is written.
    ///
    /// A missed expectation is a failure too. If it is a minimum, which any shorter run would miss,
    /// only the faults are reduced.
    Shrink {
        #[command(flatten)]
        what: RunArgs<C>,
        #[command(flatten)]
        options: shrink::ShrinkOptions,
    },
    /// Explain why a run fails.
    ///
    /// Prints a timeline, the violated invariant, and the parts of the run that the failure needs.
    Explain {
        #[command(flatten)]
        what: RunArgs<C>,
        /// Number of threads [default: one per core].
        #[arg(long, value_name = "J", value_parser = clap::value_parser!(u16).range(1..=1024))]
        jobs: Option<u16>,
    },
    Merge(merge::MergeArgs),
}

impl<C: Args, S: Args, R: Args> Command<C, S, R> {
    /// Returns true if the command runs a scenario file, and draws no scenario from a seed.
    #[cfg(feature = "exec")]
    pub(crate) fn reads_file(&self) -> bool {
        match self {
            Self::Swarm { options, .. } => options.file.is_some(),
            Self::Merge(_) => false,
            Self::Replay { what, .. } | Self::Shrink { what, .. } | Self::Explain { what, .. } => {
                !what.is_seed()
            }
        }
    }

    /// Replaces an earlier JUnit report. Call it before anything else that can fail.
    pub fn prepare_junit(&self, program: &str) -> Result<(), String> {
        match self {
            Self::Swarm { options, .. } => options.prepare_junit(program),
            Self::Merge(args) => args.prepare_junit(program),
            Self::Replay { .. } | Self::Shrink { .. } | Self::Explain { .. } => Ok(()),
        }
    }

    /// Runs the command and returns its exit status.
    pub fn run(&self, system: impl System<Choices = C, SwarmFlags = S>) -> Result<u8, String> {
        match self {
            Self::Swarm { options, choices, flags } => {
                let system = system.with(choices)?;
                if options.check_determinism {
                    system.require_repeatable("--check-determinism")?;
                }
                let file = options.file.as_deref().map(|path| system.file(path)).transpose()?;
                system.swarm(options, flags, file)
            }
            Self::Replay { what, options, .. } => options.run(system, what),
            Self::Shrink { what, options } => options.run(system, what),
            Self::Explain { what, jobs: threads } => {
                let selection = what.select(system)?;
                Ok(selection.system.explain(&selection.run, jobs(*threads)))
            }
            Self::Merge(args) => args.run(&system),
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
