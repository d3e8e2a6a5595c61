//! The binary's allocator: its settings, and the return of freed memory to the system.

#![expect(unsafe_code, reason = "the allocator is controlled through its C API")]

use std::ffi::c_long;
use std::hint::black_box;
use std::time::Duration;
use std::{io, ptr, thread};

use libmimalloc_sys::{
    mi_collect, mi_option_allow_thp, mi_option_get, mi_option_purge_delay, mi_option_set_default,
    mi_option_t, mi_process_info,
};

// mimalloc reuses large buffers. Mapping 16 MiB afresh takes as long as hashing them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Sets the allocator's defaults. A `MIMALLOC_*` variable still overrides each of them. Call it
/// before any other thread starts.
pub(crate) fn configure() {
    for (_, option, value) in OPTIONS {
        // SAFETY: no other thread runs yet, and the call takes no pointers.
        unsafe { mi_option_set_default(option, value) };
    }
}

/// Describes the allocator for `--version`.
pub(crate) fn description() -> String {
    // SAFETY: the options no longer change, and the call takes no pointers.
    let options = OPTIONS.map(|(name, option, _)| format!("{name}={}", unsafe { mi_option_get(option) }));
    format!("mimalloc, {}", options.join(", "))
}

/// Starts a thread that returns freed memory to the system while the process is nearly idle.
/// mimalloc itself does that only when it needs a new page, so an idle node would keep its peak size.
pub(crate) fn purge_when_idle() -> io::Result<()> {
    let purge = || {
        // `mi_collect` does nothing on a thread that has never allocated.
        drop(black_box(Box::new(0_u8)));
        let mut before = processor_time();
        loop {
            thread::sleep(PURGE_EVERY);
            let used = processor_time();
            if used.saturating_sub(before) < PURGE_EVERY / IDLE_SHARE {
                // SAFETY: any thread may call it at any time, and it takes no pointers.
                unsafe { mi_collect(true) };
            }
            before = used;
        }
    };
    thread::Builder::new().name("purge".to_owned()).spawn(purge).map(drop)
}

/// Returns the processor time that all threads have used.
fn processor_time() -> Duration {
    let mut user_ms = 0;
    let mut system_ms = 0;
    let unwanted = ptr::null_mut();
    // SAFETY: each pointer is valid for a write or null, which the function skips.
    unsafe {
        mi_process_info(
            unwanted,
            &raw mut user_ms,
            &raw mut system_ms,
            unwanted,
            unwanted,
            unwanted,
            unwanted,
            unwanted,
        );
    }
    Duration::from_millis((user_ms + system_ms) as u64)
}

const PURGE_EVERY: Duration = Duration::from_secs(1);
/// The process is nearly idle while it uses less than one core divided by this.
const IDLE_SHARE: u32 = 20;

/// The name, number and value of each mimalloc option that matters to a node.
///
/// mimalloc reads both values at every purge, so setting them in `main` has the same effect as
/// compiling them in.
const OPTIONS: [(&str, mi_option_t, c_long); 2] = [
    // The delay before unused memory returns to the system, in milliseconds. It exceeds the interval
    // between log truncations. Otherwise each page of the log is mapped and zeroed again, which
    // costs a tenth of the time of batch publishing.
    ("purge_delay", mi_option_purge_delay, 10_000),
    // Uses huge pages, but also returns parts of them. With 2, only whole ones return: a device then writes
    // very large payloads faster, but an idle node keeps about 100 MB more.
    ("allow_thp", mi_option_allow_thp, 1),
];
