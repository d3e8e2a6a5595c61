//! The `chronon-sim` command.

use std::ffi::OsString;
use std::process::ExitCode;

use chronon_text::{has_overflow_checks, version_text};

/// Simulated clusters allocate for nearly every message.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if has_overflow_checks() == Some(false) {
        eprintln!(
            "chronon-sim: warning: this build has no overflow checks, so it can miss failures that other \
             builds find; reinstall it with `cargo install --locked --force chronon-sim --config \
             profile.release.overflow-checks=true`"
        );
    }
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let version = version_text(&arguments, chronon_commit::commit!(), &[]);
    chronon_sim::cli::main_with_version(&version, arguments)
}
