//! Tests both compatibility promises: stored data opens, and interfaces keep working. See
//! docs/reference/stability.md.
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
mod openapi;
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
        trials.push(trial(format!("encoding::{name}"), test));
    }
    for (name, test) in commands::TESTS {
        trials.push(trial(format!("commands::{name}"), test));
    }
    for (name, test) in openapi::TESTS {
        trials.push(trial(format!("openapi::{name}"), test));
    }
    for (name, test) in interfaces::TESTS {
        trials.push(trial(format!("interfaces::{name}"), test));
    }
    let is_full = env::var_os("CHRONON_FULL").is_some_and(|value| value == "1");
    for (name, test) in interfaces::LONG_TESTS {
        trials.push(trial(format!("interfaces::{name}"), test).with_ignored_flag(!is_full));
    }
    for release in Release::ALL {
        for (name, test) in stored::tests(release).into_iter().chain(simulator_files::TESTS) {
            trials.push(trial(format!("{}::{name}", release.revision()), move || test(release)));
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
