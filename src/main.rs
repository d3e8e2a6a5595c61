//! The `chronon` binary: configures the allocator and runs the command line.

use std::process::ExitCode;

// mimalloc reuses large buffers. Mapping 16 MiB afresh takes as long as hashing them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The delay before the allocator returns unused memory to the system, in milliseconds. It exceeds
/// the interval between log truncations. Otherwise each page of the log is mapped and zeroed again,
/// which costs a tenth of the time of batch publishing.
const GIVEN_BACK_AFTER: i64 = 10_000;
/// The index of `mi_option_purge_delay`. The next constant is its default; any other value is the
/// user's and stays.
const PURGE_DELAY: i32 = 15;
const USUAL: i64 = 1000;

fn main() -> ExitCode {
    keep_memory();
    match chronon::cli::run(std::env::args_os()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            chronon::cli::print_error(&error);
            ExitCode::FAILURE
        }
    }
}

#[expect(unsafe_code, reason = "the allocator is told in C")]
fn keep_memory() {
    // SAFETY: no other thread runs yet, and the calls take no pointers.
    unsafe {
        if libmimalloc_sys::mi_option_get(PURGE_DELAY) == USUAL {
            libmimalloc_sys::mi_option_set(PURGE_DELAY, GIVEN_BACK_AFTER);
        }
    }
}
