//! The node's clocks, sleeps and timeouts.

use std::io;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use super::node::{release, with_node};

/// A reading of the node's monotonic clock. The clock drifts, and stands still while tasks run.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Instant(Duration);

/// The future of [`sleep`].
#[derive(Debug)]
#[must_use = "futures do nothing unless they are awaited"]
pub struct Sleep {
    /// The monotonic time at which the timer fires.
    due: Duration,
    id: u64,
}

/// The future of [`timeout`].
#[derive(Debug)]
#[must_use = "futures do nothing unless they are awaited"]
pub struct Timeout<F> {
    future: Pin<Box<F>>,
    sleep: Sleep,
}

/// The error of a [`timeout`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the deadline has passed")]
#[non_exhaustive]
pub struct Elapsed;

/// Reads the node's wall clock, which drifts and may jump.
#[track_caller]
pub fn system_time() -> SystemTime {
    SystemTime::UNIX_EPOCH + with_node(|node| node.now.wall)
}

/// Waits until more than `span` has passed.
#[track_caller]
pub fn sleep(span: Duration) -> Sleep {
    sleep_until(Instant(Instant::now().0.saturating_add(span)))
}

/// Waits until the clock has passed `deadline`.
#[track_caller]
pub fn sleep_until(deadline: Instant) -> Sleep {
    let due = deadline.0.saturating_add(TIMER_SLACK).saturating_sub(UPTIME_AT_ZERO);
    Sleep { due, id: with_node(|node| node.new_id()) }
}

/// Waits for `future` for at most `span`. If both are ready, the future wins.
#[track_caller]
pub fn timeout<F: Future>(span: Duration, future: F) -> Timeout<F> {
    Timeout { future: Box::pin(future), sleep: sleep(span) }
}

/// Waits for `future` until `deadline`. If both are ready, the future wins.
#[track_caller]
pub fn timeout_at<F: Future>(deadline: Instant, future: F) -> Timeout<F> {
    Timeout { future: Box::pin(future), sleep: sleep_until(deadline) }
}

impl Instant {
    /// Reads the clock.
    #[track_caller]
    pub fn now() -> Self {
        Self(UPTIME_AT_ZERO + with_node(|node| node.now.monotonic))
    }

    /// Returns the time since this instant, or zero if the instant is in the future.
    #[track_caller]
    pub fn elapsed(&self) -> Duration {
        Self::now() - *self
    }

    /// Returns a later instant, or `None` on overflow.
    pub fn checked_add(&self, span: Duration) -> Option<Self> {
        self.0.checked_add(span).map(Self)
    }

    /// Returns an earlier instant, or `None` on overflow.
    pub fn checked_sub(&self, span: Duration) -> Option<Self> {
        self.0.checked_sub(span).map(Self)
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0 + span)
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, span: Duration) -> Self {
        Self(self.0 - span)
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, span: Duration) {
        self.0 += span;
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, span: Duration) {
        self.0 -= span;
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        with_node(|node| {
            if node.now.monotonic >= self.due {
                return Poll::Ready(());
            }
            node.timers.insert((self.due, self.id), context.waker().clone());
            Poll::Pending
        })
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        release(|node| drop(node.timers.remove(&(self.due, self.id))));
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        Pin::new(&mut self.sleep).poll(context).map(|()| Err(Elapsed))
    }
}

impl From<Elapsed> for io::Error {
    fn from(elapsed: Elapsed) -> Self {
        Self::new(io::ErrorKind::TimedOut, elapsed)
    }
}

/// A real timer fires late. On an exact one, a loop that sleeps until `now > deadline` never ends.
const TIMER_SLACK: Duration = Duration::from_micros(1);
/// The node's clock may start at zero, but programs subtract spans from the current instant.
pub(super) const UPTIME_AT_ZERO: Duration = Duration::from_hours(365 * 24);
