//! Random numbers for a guest, and the generators and clocks that its libraries hide.
//!
//! std draws a thread's `HashMap` keys once, from `getrandom`. So each run gets a new thread, and the
//! guest's program replaces that function. tokio also mixes a process-wide counter into the generator
//! of `select!`, which therefore repeats only inside a runtime that has an explicit seed.

use std::cell::RefCell;
use std::io::{self, Read};
use std::time::Duration;

use super::node::{running_clocks, with_node};
use super::time::UPTIME_AT_ZERO;
use crate::random::{Draw, Purpose, Randomness};

thread_local! {
    /// The source of `getrandom` on the thread of a run.
    static SYSTEM_RANDOM: RefCell<Option<Draw>> = const { RefCell::new(None) };
}

/// Returns a random number from the node's seeded generator.
#[track_caller]
pub fn random() -> u64 {
    with_node(|node| node.random.word())
}

/// Makes the order of `HashMap` and `HashSet` follow the seed in the runs of a
/// [`Service`](crate::runtime::Service), and makes `std::time` read the node's clocks. Invoke it once, at
/// the top level of a test program.
///
/// On Linux it defines the C function `getrandom` for the whole program, with unsafe code, and with 64-bit
/// glibc also `clock_gettime`. Code outside a run still gets the system's random bytes and clocks. On other
/// systems it does nothing.
#[macro_export]
macro_rules! seed_getrandom {
    () => {
        #[cfg(target_os = "linux")]
        const _: () = {
            #[unsafe(no_mangle)]
            unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
                // Callers probe for the function with a null buffer.
                if length == 0 {
                    return 0;
                }
                // SAFETY: the caller passes `length` writable bytes, which are initialized first.
                let bytes = unsafe {
                    buffer.write_bytes(0, length);
                    ::std::slice::from_raw_parts_mut(buffer, length)
                };
                // A failed system call has set `errno`.
                $crate::runtime::fill_random(bytes).map_or(-1, |()| length as isize)
            }
        };

        #[cfg(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64"))]
        const _: () = {
            type ClockGettime = unsafe extern "C" fn(i32, *mut [u64; 2]) -> i32;

            unsafe extern "C" {
                fn dlsym(handle: isize, name: *const ::std::ffi::c_char) -> Option<ClockGettime>;
            }

            #[unsafe(no_mangle)]
            unsafe extern "C" fn clock_gettime(clock: i32, time: *mut [u64; 2]) -> i32 {
                const RTLD_NEXT: isize = -1;
                static SYSTEM: ::std::sync::LazyLock<ClockGettime> = ::std::sync::LazyLock::new(|| {
                    // SAFETY: the name ends with a zero byte, and the C library's function has this type.
                    unsafe { dlsym(RTLD_NEXT, c"clock_gettime".as_ptr()) }
                        .expect("glibc is linked dynamically")
                });
                // SAFETY: the caller passes a writable `timespec`, which has seconds and nanoseconds.
                unsafe {
                    let Some(now) = $crate::runtime::read_clock(clock) else { return SYSTEM(clock, time) };
                    time.write([now.as_secs(), now.subsec_nanos().into()]);
                }
                0
            }
        };
    };
}

/// Reads the running node's clock that has this number on Linux, for `seed_getrandom!`.
pub fn read_clock(clock: i32) -> Option<Duration> {
    let now = running_clocks()?;
    Some(if WALL_CLOCKS.contains(&clock) { now.wall } else { UPTIME_AT_ZERO + now.monotonic })
}

/// `CLOCK_REALTIME`, its coarse and alarm forms, and `CLOCK_TAI`.
const WALL_CLOCKS: [i32; 4] = [0, 5, 8, 11];

/// The safe part of `seed_getrandom!`.
pub fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    SYSTEM_RANDOM.with_borrow_mut(|draw| match draw {
        Some(draw) => {
            bytes.fill_with(|| draw.word() as u8);
            Ok(())
        }
        None => std::fs::File::open("/dev/urandom")?.read_exact(bytes),
    })
}

/// Seeds `getrandom` on the new thread of a run.
pub(super) fn seed_thread(seed: u64) {
    SYSTEM_RANDOM.set(Some(Randomness::new(seed, 0).draw(Purpose::Entropy, 0, &[])));
}

/// A tokio runtime that runs no task, and only lends its seeded generator to `select!`.
#[cfg(tokio_unstable)]
pub(super) struct SelectSeed(tokio::runtime::Runtime);

#[cfg(tokio_unstable)]
impl SelectSeed {
    pub(super) fn new(seed: u64) -> Self {
        let seed = tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes());
        let runtime = tokio::runtime::Builder::new_current_thread().rng_seed(seed).build();
        Self(runtime.expect("a runtime without drivers needs no resources"))
    }

    pub(super) fn scope<T>(&self, poll_tasks: impl FnOnce() -> T) -> T {
        // To tokio, a whole step is one poll, which would use up its cooperative budget.
        let result = self.0.handle().block_on(tokio::task::unconstrained(async { poll_tasks() }));
        assert!(
            self.0.metrics().num_alive_tasks() == 0,
            "a task of `tokio::spawn` never runs in the simulator; use `runtime::spawn`"
        );
        result
    }
}

/// Without `--cfg tokio_unstable`, tokio takes no seed.
#[cfg(not(tokio_unstable))]
pub(super) struct SelectSeed;

#[cfg(not(tokio_unstable))]
impl SelectSeed {
    pub(super) fn new(_seed: u64) -> Self {
        Self
    }

    pub(super) fn scope<T>(&self, poll_tasks: impl FnOnce() -> T) -> T {
        poll_tasks()
    }
}
