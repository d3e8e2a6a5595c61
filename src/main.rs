//! The `chronon` binary.

use std::process::ExitCode;

// It keeps large buffers for the next who needs one: to have the system map 16 MiB anew takes as long as to hash them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Milliseconds after which the allocator gives back to the system what nobody has needed: longer than it takes until a log is cut
/// again, or every page of it is mapped and cleared once more, which took a tenth of the time of publishing in batches.
const GIVEN_BACK_AFTER: i64 = 10_000;
/// The number of that among the allocator's options (`mi_option_purge_delay`), and what it is unless somebody has said otherwise.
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
    // SAFETY: no other thread runs yet, and nothing is pointed to.
    unsafe {
        if libmimalloc_sys::mi_option_get(PURGE_DELAY) == USUAL {
            libmimalloc_sys::mi_option_set(PURGE_DELAY, GIVEN_BACK_AFTER);
        }
    }
}
