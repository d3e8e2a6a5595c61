//! Shares a webhook endpoint's rate limiter and circuit breaker between tasks. One instance covers
//! all partitions that a node leads, because a receiver that is down is down for all of them.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use chronon_core::catalog::Endpoint;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};

use crate::throttle::{Circuit, Entry, Throttle};
use chronon_wire::status::{BreakerReport, EndpointReport};

/// The throttle of one endpoint on this node.
#[derive(Debug)]
pub(super) struct EndpointThrottle {
    pub endpoint: Endpoint,
    /// Limits the requests in flight, so that a hanging receiver cannot starve other endpoints.
    pub room: Semaphore,
    throttle: Mutex<Throttle>,
    changed: Notify,
    begun: Instant,
}

/// Permission to post one event.
#[derive(Debug)]
pub(super) struct Permit {
    is_probe: bool,
}

impl EndpointThrottle {
    pub(super) fn new(endpoint: Endpoint, posts_max: usize) -> Self {
        let room = Semaphore::new(posts_max);
        let throttle = Mutex::new(Throttle::new(endpoint.failures_max));
        Self { endpoint, room, throttle, changed: Notify::new(), begun: Instant::now() }
    }

    /// Sets this node's share of the rate: it leads `own` of `all` partitions.
    pub(super) fn set_share(&self, own: usize, all: usize) {
        self.throttle().set_rate(self.endpoint.rate, (own, all));
    }

    /// Waits for permission to post one event.
    pub(super) async fn enter(&self) -> Permit {
        let patience = Duration::from_nanos(self.endpoint.timeout.as_nanos()) + PROBE_GRACE;
        loop {
            let changed = self.changed.notified();
            let (before, entry) = {
                let mut throttle = self.throttle();
                (throttle.circuit(), throttle.enter(self.now(), patience))
            };
            match entry {
                Entry::Go { is_probe } => {
                    if before != self.throttle().circuit() {
                        self.changed.notify_waiters();
                    }
                    return Permit { is_probe };
                }
                // Check again after either a notification or the timeout.
                Entry::Wait(wait) => drop(timeout(wait, changed).await),
            }
        }
    }

    /// Records the result of a post. `has_answered` is false if it failed.
    pub(super) fn leave(&self, Permit { is_probe }: Permit, has_answered: bool) {
        let (before, after) = {
            let mut throttle = self.throttle();
            let before = throttle.circuit();
            if has_answered {
                throttle.answered();
            } else {
                throttle.failed(self.now(), is_probe);
            }
            (before, throttle.circuit())
        };
        if before == after {
            return;
        }
        self.changed.notify_waiters();
        let endpoint = &self.endpoint.name;
        match after {
            Circuit::Open { until } => {
                let rest = until.saturating_sub(self.now());
                tracing::warn!(
                    endpoint,
                    ?rest,
                    "circuit breaker opened: the target keeps failing, so posting is suspended"
                );
            }
            Circuit::Closed => tracing::info!(endpoint, "circuit breaker closed: the target responds again"),
            Circuit::HalfOpen { .. } => {}
        }
    }

    /// Returns the number of open deliveries to request per partition.
    pub(super) fn credits(&self) -> u32 {
        self.throttle().credits(self.now(), self.endpoint.concurrency).0
    }

    /// Waits until the credits differ from `known`, and returns them.
    pub(super) async fn credits_other_than(&self, known: u32) -> u32 {
        loop {
            let changed = self.changed.notified();
            let (credits, wait) = self.throttle().credits(self.now(), self.endpoint.concurrency);
            if credits != known {
                return credits;
            }
            match wait {
                Some(wait) => drop(timeout(wait, changed).await),
                None => {
                    // Changes of the rate share are not signalled, so poll for them.
                    tokio::select! { () = changed => {} () = sleep(POLL_INTERVAL) => {} }
                }
            }
        }
    }

    pub(super) fn report(&self, topic: &str) -> EndpointReport {
        let throttle = self.throttle();
        let breaker = match throttle.circuit() {
            Circuit::Closed => BreakerReport::Closed,
            Circuit::HalfOpen { .. } => BreakerReport::HalfOpen,
            Circuit::Open { until } => {
                let rest = until.saturating_sub(self.now());
                BreakerReport::Open { ms: u64::try_from(rest.as_millis()).unwrap_or(u64::MAX) }
            }
        };
        let (topic, endpoint) = (topic.to_owned(), self.endpoint.name.clone());
        EndpointReport { topic, endpoint, breaker, failures: throttle.failures() }
    }

    fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    fn throttle(&self) -> MutexGuard<'_, Throttle> {
        self.throttle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Time allowed for a probe's result, in addition to the endpoint's timeout.
const PROBE_GRACE: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
