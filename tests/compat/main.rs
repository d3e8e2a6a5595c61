//! Tests both compatibility promises: stored data opens, and interfaces keep working. See
//! docs/operations/upgrades.md.
//!
//! Besides running the tests, this binary has two modes:
//!
//! * `--record BIN_DIR REVISION` records the interfaces of a release.
//! * With [`programs::AS_SIMULATOR`] set it acts as `chronon-sim`, because Cargo does not build the
//!   binaries of other packages for a test.

mod breaks;
mod commands;
#[path = "../common/mod.rs"]
mod common;
mod contents;
mod encoding;
mod interfaces;
mod keys;
mod mixes;
mod node_outputs;
mod openapi;
mod outputs;
mod programs;
mod protobuf;
mod runs;
mod simulator_files;
mod stored;

use std::env;
use std::path::Path;
use std::process::ExitCode;

use libtest_mimic::Arguments;

use crate::common::trials::{is_installed, named_trial};
use crate::programs::{Programs, Release};

fn main() -> ExitCode {
    if env::var_os(programs::AS_SIMULATOR).is_some() {
        return chronon_sim::cli::main();
    }
    if let [_, mode, binaries, revision] = &env::args().collect::<Vec<_>>()[..]
        && mode == "--record"
    {
        let release = Release::ALL.into_iter().find(|release| release.revision() == revision);
        let release = release.unwrap_or_else(|| panic!("add {revision} to `Release` in programs.rs"));
        interfaces::record(&Programs::released(Path::new(binaries)), release);
        return ExitCode::SUCCESS;
    }
    let mut trials = Vec::new();
    for (name, test) in encoding::TESTS {
        trials.push(named_trial(format!("encoding::{name}"), test));
    }
    for (name, test) in breaks::TESTS {
        trials.push(named_trial(format!("breaks::{name}"), test));
    }
    for (name, test) in commands::TESTS {
        trials.push(named_trial(format!("commands::{name}"), test));
    }
    for (name, test) in openapi::TESTS {
        trials.push(named_trial(format!("openapi::{name}"), test));
    }
    for (name, test) in interfaces::TESTS {
        trials.push(named_trial(format!("interfaces::{name}"), test));
    }
    let is_full = env::var_os("CHRONON_FULL").is_some_and(|value| value == "1");
    for (name, test) in interfaces::LONG_TESTS {
        trials.push(named_trial(format!("interfaces::{name}"), test).with_ignored_flag(!is_full));
    }
    let can_unpack = ["tar", "xz"].into_iter().all(is_installed);
    for (name, test) in interfaces::UNPACKING_TESTS {
        trials.push(named_trial(format!("interfaces::{name}"), test).with_ignored_flag(!can_unpack));
    }
    for release in Release::ALL {
        for (name, test) in stored::tests(release).into_iter().chain(simulator_files::TESTS) {
            let trial = named_trial(format!("{}::{name}", release.revision()), move || test(release));
            trials.push(trial.with_ignored_flag(!can_unpack));
        }
    }
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}
