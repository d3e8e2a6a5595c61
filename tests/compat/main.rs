//! Tests both compatibility promises: stored data opens, and interfaces keep working. See
//! docs/compatibility.md.
//!
//! Besides running the tests, this binary has two modes:
//!
//! * `--record BIN_DIR REVISION` records the interfaces of a release.
//! * With [`programs::AS_SIMULATOR`] set it acts as `chronon-sim`, because Cargo does not build the
//!   binaries of other packages for a test.

mod commands;
mod contents;
mod encoding;
#[path = "../processes/folder.rs"]
mod folder;
mod interfaces;
mod keys;
mod node_outputs;
mod outputs;
mod programs;
mod protobuf;
mod simulator_files;
mod stored;

use std::env;
use std::path::Path;
use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};

use programs::{Programs, Release};

/// The releases to stay compatible with. Each has a folder of the same name.
const RELEASES: [&str; 1] = ["729db8d"];

fn main() -> ExitCode {
    if env::var_os(programs::AS_SIMULATOR).is_some() {
        return chronon_sim::cli::main();
    }
    if let [_, mode, binaries, revision] = &env::args().collect::<Vec<_>>()[..]
        && mode == "--record"
    {
        interfaces::record(&Programs::released(Path::new(binaries)), &Release::new(revision));
        return ExitCode::SUCCESS;
    }
    let mut trials = Vec::new();
    for (name, test) in encoding::TESTS {
        trials.push(trial(format!("encoding::{name}"), test));
    }
    for (name, test) in commands::TESTS {
        trials.push(trial(format!("commands::{name}"), test));
    }
    let is_full = env::var_os("CHRONON_FULL").is_some_and(|value| value == "1");
    for revision in RELEASES {
        let tests = stored::TESTS.into_iter().chain(simulator_files::TESTS).chain(interfaces::TESTS);
        let long_tests = interfaces::LONG_TESTS.map(|test| (test, !is_full));
        for ((name, test), is_ignored) in tests.map(|test| (test, false)).chain(long_tests) {
            let run = move || test(&Release::new(revision));
            trials.push(trial(format!("{revision}::{name}"), run).with_ignored_flag(is_ignored));
        }
    }
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

fn trial(name: String, test: impl FnOnce() + Send + 'static) -> Trial {
    Trial::test(name, || {
        test();
        Ok(())
    })
}
