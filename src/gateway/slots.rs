//! Concurrency limits for long-lived streams, which hold resources for as long as their clients
//! stay connected.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::topics::Refused;

/// A limit on one kind of resource.
#[derive(Clone, Debug)]
pub struct Slots {
    what: &'static str,
    max: usize,
    free: Arc<Semaphore>,
}

/// A reservation of one or more slots, released on drop.
#[derive(Debug)]
pub struct Slot {
    _permit: OwnedSemaphorePermit,
}

impl Slots {
    pub fn new(what: &'static str, max: usize) -> Self {
        Self { what, max, free: Arc::new(Semaphore::new(max)) }
    }

    /// Reserves one slot, or fails if none is free.
    pub fn slot(&self) -> Result<Slot, Refused> {
        self.slots(1)
    }

    /// Reserves `count` slots, or fails if fewer are free.
    pub fn slots(&self, count: usize) -> Result<Slot, Refused> {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.free).try_acquire_many_owned(count);
        let refused = |_| {
            Refused::Overloaded(format!(
                "this node has reached its limit of {} {}; retry on another node",
                self.max, self.what
            ))
        };
        permit.map(|permit| Slot { _permit: permit }).map_err(refused)
    }
}

#[cfg(test)]
mod tests {
    use super::Slots;

    #[test]
    fn requests_are_refused_with_a_reason_until_a_slot_is_free() {
        let slots = Slots::new("watchers", 3);
        let (first, _second) = (slots.slot().expect("room"), slots.slots(2).expect("room"));
        let refused = slots.slot().expect_err("no room").to_string();
        assert!(refused.contains("3 watchers"), "{refused}");
        drop(first);
        assert!(slots.slots(2).is_err());
        assert!(slots.slot().is_ok());
    }
}
