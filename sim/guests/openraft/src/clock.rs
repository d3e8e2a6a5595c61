//! The simulated clock and timers, in the form that both versions of openraft ask for.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

use chronon_testbed::runtime;

/// A wrapper, because only a local type can implement `openraft::Instant`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Instant(pub runtime::Instant);

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, span: Duration) {
        self.0 += span;
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0 + span)
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, span: Duration) {
        self.0 -= span;
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0 - earlier.0
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, span: Duration) -> Self {
        Self(self.0 - span)
    }
}

/// The items of `AsyncRuntime` that are the same in both versions.
macro_rules! tasks_and_timers {
    () => {
        type JoinError = runtime::Aborted;
        type JoinHandle<T: OptionalSend + 'static> = runtime::JoinHandle<T>;
        type Sleep = runtime::Sleep;
        type Instant = Instant;
        type TimeoutError = runtime::Elapsed;
        type Timeout<R, F: Future<Output = R> + OptionalSend> = runtime::Timeout<F>;
        type ThreadLocalRng = StdRng;

        #[track_caller]
        fn spawn<F: Future + 'static>(future: F) -> runtime::JoinHandle<F::Output> {
            runtime::spawn(future)
        }

        fn sleep(span: std::time::Duration) -> runtime::Sleep {
            runtime::sleep(span)
        }

        fn sleep_until(deadline: Instant) -> runtime::Sleep {
            runtime::sleep_until(deadline.0)
        }

        fn timeout<R, F: Future<Output = R>>(span: std::time::Duration, future: F) -> runtime::Timeout<F> {
            runtime::timeout(span, future)
        }

        fn timeout_at<R, F: Future<Output = R>>(deadline: Instant, future: F) -> runtime::Timeout<F> {
            runtime::timeout_at(deadline.0, future)
        }

        /// A panic ends the run, so no task sees one.
        fn is_panic(_: &runtime::Aborted) -> bool {
            false
        }

        fn thread_rng() -> StdRng {
            StdRng::seed_from_u64(runtime::random())
        }
    };
}

pub(crate) use tasks_and_timers;
