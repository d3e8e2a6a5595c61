//! Measures the CPU time of this thread and counts allocations.

use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mimalloc::MiMalloc;

/// mimalloc, which Chronon uses, with allocation counters.
pub struct Counted;

static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);
static ALLOCATED_BYTES: AtomicU64 = AtomicU64::new(0);

/// Counts an allocation. The benchmark has one thread, so a cheap load and store suffice.
fn count(bytes: usize) {
    ALLOCATIONS.store(ALLOCATIONS.load(Relaxed) + 1, Relaxed);
    ALLOCATED_BYTES.store(ALLOCATED_BYTES.load(Relaxed) + bytes as u64, Relaxed);
}

// SAFETY: every call is forwarded unchanged to `MiMalloc`.
unsafe impl GlobalAlloc for Counted {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        count(bytes);
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.realloc(block, layout, bytes) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.dealloc(block, layout) }
    }
}

/// Sets the same allocator options as `src/main.rs`, so that a truncated log regrows into memory
/// that is still mapped.
pub fn keep_memory() {
    // SAFETY: no other thread runs yet, and the calls take no pointers.
    unsafe {
        libmimalloc_sys::mi_option_set(libmimalloc_sys::mi_option_purge_delay, 10_000);
        libmimalloc_sys::mi_option_set_default(libmimalloc_sys::mi_option_allow_thp, 1);
    }
}

/// Returns the number and total bytes of allocations so far.
pub fn allocated() -> (u64, u64) {
    (ALLOCATIONS.load(Relaxed), ALLOCATED_BYTES.load(Relaxed))
}

/// Returns this thread's CPU time, which other load on the machine barely affects.
pub fn processor_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
