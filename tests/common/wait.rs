//! Waits that suit a busy machine.

use std::thread;
use std::time::{Duration, Instant};

use chronon::client::events::{Delivered, Subscription};

/// The limit of a wait for something that must happen. Only a failing test waits this long.
pub const WAIT_MAX: Duration = Duration::from_secs(90);
/// The limit of a wait for a delivery. It is lower, so that a stall until a long timeout fails the test.
pub const DELIVERY_WAIT_MAX: Duration = Duration::from_secs(30);

/// Polls until `poll` returns a value. The pauses grow, because many polls start a process.
#[track_caller]
pub fn wait_for<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(value) = poll() {
            return value;
        }
        assert!(start.elapsed() < WAIT_MAX, "not within {WAIT_MAX:?}: {what}");
        thread::sleep((start.elapsed() / 4).clamp(PAUSE_MIN, PAUSE_MAX));
    }
}

#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    wait_for(what, || condition().then_some(()));
}

/// Waits for the next delivery.
pub async fn next(deliveries: &mut Subscription) -> Delivered {
    let delivery = tokio::time::timeout(DELIVERY_WAIT_MAX, deliveries.next()).await;
    delivery.expect("a delivery in time").unwrap().unwrap()
}

pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(200);
