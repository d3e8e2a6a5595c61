//! Tracks the paths of an origin at which scheduled webhooks keep failing.

use std::collections::VecDeque;

use chronon_core::types::Hash;
use chronon_db::events::EventData;

use crate::api::WEBHOOK_URL_KEY;

/// The consecutive failures of first attempts by path, the most recent last.
#[derive(Clone, Default)]
pub(super) struct Paths(VecDeque<(PathId, u32)>);

/// Identifies a URL without its query.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) struct PathId(Hash);

impl PathId {
    pub(super) fn of(event: &EventData) -> Option<Self> {
        let (_, url) = event.meta.iter().rfind(|(key, _)| key == WEBHOOK_URL_KEY)?;
        Some(Self(Hash::of(url.split('?').next()?.as_bytes())))
    }
}

impl Paths {
    pub(super) fn is_failing(&self, path: PathId) -> bool {
        self.0.iter().any(|(known, failures)| *known == path && *failures >= FAILURES_MAX)
    }

    pub(super) fn count_failure(&mut self, path: PathId) {
        let failures = self.forget(path).unwrap_or_default();
        if self.0.len() == PATHS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((path, failures.saturating_add(1)));
    }

    /// Removes a path, and returns its failures.
    pub(super) fn forget(&mut self, path: PathId) -> Option<u32> {
        let index = self.0.iter().position(|(known, _)| *known == path)?;
        self.0.remove(index).map(|(_, failures)| failures)
    }
}

const FAILURES_MAX: u32 = 3;
const PATHS_MAX: usize = 64;
