//! A memory budget shared by the large requests of gRPC and HTTP.
//!
//! A per-message limit is not enough: one connection has thousands of calls, and a gzip message of
//! 16 KiB inflates to 16 MiB.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tonic::Status;

/// The shared memory. A clone is the same budget.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    used: Arc<AtomicUsize>,
    max: usize,
}

/// One call's part of the budget, returned on drop.
#[derive(Debug)]
pub(crate) struct Charge {
    budget: Budget,
    bytes: AtomicUsize,
}

impl Budget {
    pub(crate) fn new(max: usize) -> Self {
        Self { used: Arc::default(), max }
    }

    /// Opens an empty charge.
    pub(crate) fn open(&self) -> Charge {
        Charge { budget: self.clone(), bytes: AtomicUsize::new(0) }
    }
}

impl Charge {
    /// Replaces the charge with `bytes`. Short requests are free, so they work under any load.
    pub(crate) fn set(&self, bytes: usize) -> Result<(), Status> {
        let Budget { used, max } = &self.budget;
        let before = self.bytes.load(Relaxed);
        let bytes = if bytes > FREE_BYTES_MAX { bytes } else { 0 };
        if bytes == before {
            return Ok(());
        }
        let fits = |used: usize| Some(used - before + bytes).filter(|used| used <= max);
        used.try_update(Relaxed, Relaxed, fits).map_err(|_| {
            let mib = max >> 20;
            Status::resource_exhausted(format!("this node is handling {mib} MiB of requests; retry later"))
        })?;
        self.bytes.store(bytes, Relaxed);
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(*self.bytes.get_mut(), Relaxed);
    }
}

const FREE_BYTES_MAX: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use super::{Budget, FREE_BYTES_MAX};

    #[test]
    fn a_full_budget_refuses_long_requests_until_a_charge_is_returned() {
        let budget = Budget::new(3 << 20);
        let first = budget.open();
        let second = budget.open();
        first.set(1 << 20).unwrap();
        first.set(3 << 20).unwrap();
        assert_eq!(second.set(1 << 20).unwrap_err().code(), tonic::Code::ResourceExhausted);
        second.set(FREE_BYTES_MAX).unwrap();
        drop(first);
        second.set(3 << 20).unwrap();
    }
}
