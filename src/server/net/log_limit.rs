//! Limits the warnings that strangers and misconfigured nodes can cause by connecting.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The reasons that were recently logged as warnings.
#[derive(Debug, Default)]
pub(super) struct LogLimit(Vec<(String, Instant)>);

impl LogLimit {
    /// Logs a warning, or a debug line if the reason is a recent one or there are too many.
    pub(super) fn warn(&mut self, what: &str, address: SocketAddr, why: &str) {
        self.0.retain(|(_, at)| at.elapsed() < INTERVAL);
        if self.0.len() < REASONS_MAX && self.0.iter().all(|(recent, _)| recent != why) {
            self.0.push((why.to_owned(), Instant::now()));
            tracing::warn!(%address, "{what}: {why}");
        } else {
            tracing::debug!(%address, "{what}: {why}");
        }
    }
}

const INTERVAL: Duration = Duration::from_secs(10);
const REASONS_MAX: usize = 16;
