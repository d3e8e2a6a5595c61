//! Tests of `exec` with real programs. They start this executable again as that command.
//!
//! A test is ignored if its interpreter is missing.

mod children;
mod modes;
mod user;

use std::process::ExitCode;

use chronon_testbed::exec::{self, ExecArgs};
use chronon_testbed::exit::WRONG_USAGE;
use chronon_testbed::terminal::format;
use clap::{CommandFactory, FromArgMatches, Parser};
use libtest_mimic::{Arguments, Trial};

use user::{NODE, PYTHON};

#[derive(Parser)]
enum Cli {
    Exec(ExecArgs),
}

macro_rules! trials {
    ($($can_run:expr => $test:path,)*) => {
        vec![$(Trial::test(stringify!($test), || {
            $test();
            Ok(())
        })
        .with_ignored_flag(!$can_run)),*]
    };
}

fn main() -> ExitCode {
    if std::env::var_os(user::AS_COMMAND).is_some() {
        return run_command();
    }
    let is_linux = cfg!(target_os = "linux");
    let trials = trials![
        PYTHON.exists() => modes::a_missing_sync_in_python_is_found_shrunk_drawn_and_fixed,
        NODE.exists() => modes::a_missing_sync_in_javascript_is_found_and_fixed,
        PYTHON.exists() => modes::each_workload_passes_a_correct_node_and_fails_a_wrong_one,
        PYTHON.exists() && is_linux => modes::a_preloaded_program_repeats_however_it_waits,
        PYTHON.exists() && is_linux => modes::a_program_with_threads_runs_only_in_real_time,
        PYTHON.exists() && is_linux => modes::no_two_requests_read_the_same_time,
        PYTHON.exists() => modes::a_swarm_does_not_resume_after_its_program_was_edited,
        true => modes::a_merge_takes_its_labels_from_the_results,
        true => modes::no_flag_is_ignored_silently,
        true => children::each_misbehaviour_has_its_verdict,
        is_linux => children::no_descendant_outlives_a_run,
        is_linux => children::no_descendant_outlives_a_signal,
    ];
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

fn run_command() -> ExitCode {
    let matches = format::add_options(Cli::command()).get_matches();
    let Cli::Exec(args) = Cli::from_arg_matches(&matches).expect("the matches fit");
    let result = format::is_json(&matches).and_then(|json| exec::run(&args, "chronon-sim", json));
    ExitCode::from(result.unwrap_or_else(|message| {
        eprintln!("{message}");
        WRONG_USAGE
    }))
}
