//! The `chronon` binary: configures the allocator and runs the command line.

mod allocator;

use std::ffi::OsString;
use std::process::ExitCode;

use chronon_server::disk::backend::HAS_IO_URING;

fn main() -> ExitCode {
    allocator::configure();
    if let Err(error) = allocator::purge_when_idle() {
        eprintln!(
            "warning: freed memory will stay with this process, because no thread can be started: {error}"
        );
    }
    let arguments: Vec<OsString> = std::env::args_os().collect();
    match chronon_cli::run(&version(&arguments), arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            chronon_cli::print_error(&error);
            ExitCode::FAILURE
        }
    }
}

fn version(arguments: &[OsString]) -> String {
    let features = [("io_uring", HAS_IO_URING), ("lab", cfg!(feature = "lab"))];
    let features: Vec<&str> =
        features.into_iter().filter_map(|(name, is_on)| is_on.then_some(name)).collect();
    let features = if features.is_empty() { "none".to_owned() } else { features.join(", ") };
    let allocator = allocator::description();
    let details = [("features", features.as_str()), ("allocator", allocator.as_str())];
    chronon_text::version_text(arguments, chronon_commit::commit!(), &details)
}
