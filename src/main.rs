//! The `chronon` binary: configures the allocator and runs the command line.

#![expect(unsafe_code, reason = "the allocator's options are set through its C API")]

use std::ffi::{OsString, c_long};
use std::process::ExitCode;

use chronon_server::disk::backend::HAS_IO_URING;
use libmimalloc_sys::{mi_option_get, mi_option_set_default, mi_option_t};

// mimalloc reuses large buffers. Mapping 16 MiB afresh takes as long as hashing them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    configure_allocator();
    let arguments: Vec<OsString> = std::env::args_os().collect();
    match chronon_cli::run_with_version(&version(&arguments), arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            chronon_cli::print_error(&error);
            ExitCode::FAILURE
        }
    }
}

/// Sets the allocator's defaults. A `MIMALLOC_*` variable still overrides each of them.
fn configure_allocator() {
    for (_, option, value) in ALLOCATOR_OPTIONS {
        // SAFETY: no other thread runs yet, and the call takes no pointers.
        unsafe { mi_option_set_default(option, value) };
    }
}

fn version(arguments: &[OsString]) -> String {
    let features = [("io_uring", HAS_IO_URING), ("lab", cfg!(feature = "lab"))];
    let features: Vec<&str> =
        features.into_iter().filter_map(|(name, is_on)| is_on.then_some(name)).collect();
    let features = if features.is_empty() { "none".to_owned() } else { features.join(", ") };
    // SAFETY: no other thread runs yet, and the call takes no pointers.
    let options =
        ALLOCATOR_OPTIONS.map(|(name, option, _)| format!("{name}={}", unsafe { mi_option_get(option) }));
    let allocator = format!("mimalloc, {}", options.join(", "));
    let details = [("features", features.as_str()), ("allocator", allocator.as_str())];
    chronon_text::version_text(arguments, chronon_commit::commit!(), &details)
}

/// The name, number and value of each mimalloc option that differs from its default.
///
/// The bindings do not name these options. The numbers are positions in `mi_option_e` of mimalloc 3
/// (`include/mimalloc.h`), and `tests/version.rs` checks them. mimalloc reads both values at every
/// purge, so setting them in `main` has the same effect as compiling them in.
const ALLOCATOR_OPTIONS: [(&str, mi_option_t, c_long); 2] = [
    // The delay before unused memory returns to the system, in milliseconds. It exceeds the interval
    // between log truncations. Otherwise each page of the log is mapped and zeroed again, which
    // costs a tenth of the time of batch publishing.
    ("purge_delay", 15, 10_000),
    // Returns memory only in whole huge pages (2 MiB), so that they are not split. A device writes a
    // long flush twice as fast from huge pages as from small ones.
    ("allow_thp", 43, 2),
];
