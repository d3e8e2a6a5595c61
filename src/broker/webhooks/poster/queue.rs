//! The grants that wait in a lane, and the order in which they start.
//!
//! Retries that wait can take all the credits of a lane. It therefore keeps the deliveries that are likely
//! to fail, its *suspects*, apart, and asks for more grants to reach the events behind them.

use std::collections::BTreeMap;
use std::time::Duration;

use chronon_db::events::{Delivery, GrantId};

use super::paths::PathId;

#[derive(Clone, Default)]
pub(super) struct Queue {
    fresh: Grants,
    failing_path: Grants,
    retries: Grants,
    /// The newest grant of a first attempt that has started.
    newest_started: GrantId,
    starts: usize,
    retry_starts: usize,
}

type Grants = BTreeMap<GrantId, Waiting>;

/// A delivery that has not been sent.
#[derive(Clone)]
pub(super) struct Waiting {
    pub delivery: Delivery,
    /// The time at which the lane learned of it.
    pub received: Duration,
    /// The cluster's time at that moment, since the Unix epoch.
    pub granted: Duration,
    /// The size of the event, once that has been read.
    pub bytes: Option<usize>,
    /// The path of a scheduled webhook, once the event has been read.
    pub path: Option<PathId>,
}

/// The prospects of a delivery. All but fresh ones are suspects.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub(super) enum Kind {
    Fresh,
    /// The first attempt of a scheduled webhook whose path keeps failing.
    FailingPath,
    Retry,
}

/// A way to choose among first attempts.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Pick {
    Oldest,
    Newest,
    /// The newest if nothing as new has been tried, and otherwise another place each time.
    Sample,
}

impl Queue {
    pub(super) fn push(&mut self, waiting: Waiting) {
        let kind = if waiting.delivery.attempt > 1 { Kind::Retry } else { Kind::Fresh };
        self.grants(kind).insert(waiting.delivery.grant, waiting);
    }

    /// Returns the kinds in the order of their claim to the next start. Suspects go first at one start
    /// in four, so that a backlog does not starve them.
    pub(super) fn order(&self) -> [Kind; 3] {
        match self.starts % 8 {
            3 => [Kind::Retry, Kind::FailingPath, Kind::Fresh],
            7 => [Kind::FailingPath, Kind::Retry, Kind::Fresh],
            _ => FRESH_FIRST,
        }
    }

    /// Returns the next delivery of a kind. Retries alternate between the one that has failed least,
    /// which is the most likely to succeed, and the oldest.
    pub(super) fn peek(&mut self, kind: Kind, pick: Pick) -> Option<&mut Waiting> {
        let Self { newest_started, starts, retry_starts, .. } = *self;
        let grants = self.grants(kind);
        let has_news = *grants.last_key_value()?.0 > newest_started;
        let sampled = starts.wrapping_mul(SAMPLE_STRIDE) % grants.len();
        let mut candidates = grants.values_mut();
        match (kind, pick) {
            (Kind::Retry, _) if pick == Pick::Sample || retry_starts.is_multiple_of(2) => {
                candidates.min_by_key(|waiting| waiting.delivery.attempt)
            }
            (Kind::Retry, _) | (_, Pick::Oldest) => candidates.next(),
            (_, Pick::Sample) if !has_news => candidates.nth(sampled),
            (_, Pick::Sample | Pick::Newest) => candidates.next_back(),
        }
    }

    /// Removes a delivery that [`Self::peek`] has returned, and counts its start.
    pub(super) fn start(&mut self, kind: Kind, grant: GrantId) -> Waiting {
        self.starts += 1;
        match kind {
            Kind::Retry => self.retry_starts += 1,
            Kind::Fresh | Kind::FailingPath => self.newest_started = self.newest_started.max(grant),
        }
        self.grants(kind).remove(&grant).expect("only a waiting delivery starts")
    }

    pub(super) fn remove(&mut self, grant: GrantId) -> Option<Waiting> {
        FRESH_FIRST.into_iter().find_map(|kind| self.grants(kind).remove(&grant))
    }

    pub(super) fn find(&mut self, grant: GrantId) -> Option<&mut Waiting> {
        [&mut self.fresh, &mut self.failing_path, &mut self.retries]
            .into_iter()
            .find_map(|grants| grants.get_mut(&grant))
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(GrantId) -> bool) {
        for kind in FRESH_FIRST {
            self.grants(kind).retain(|grant, _| keeps(*grant));
        }
    }

    /// Makes a fresh delivery a suspect, because its path is failing.
    pub(super) fn demote(&mut self, grant: GrantId) {
        self.failing_path.extend(self.fresh.remove_entry(&grant));
    }

    /// Reverses [`Self::demote`] for a path that works again.
    pub(super) fn promote(&mut self, path: PathId) {
        self.fresh.extend(self.failing_path.extract_if(.., |_, waiting| waiting.path == Some(path)));
    }

    pub(super) fn count(&self, kind: Kind) -> usize {
        match kind {
            Kind::Fresh => self.fresh.len(),
            Kind::FailingPath => self.failing_path.len(),
            Kind::Retry => self.retries.len(),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Waiting> {
        self.fresh.values().chain(self.failing_path.values()).chain(self.retries.values())
    }

    /// Returns the time at which the oldest grant was received.
    pub(super) fn waiting_since(&self) -> Option<Duration> {
        let kinds = [&self.fresh, &self.failing_path, &self.retries];
        kinds.into_iter().filter_map(|grants| Some(grants.first_key_value()?.1.received)).min()
    }

    /// Returns the time at which the newest fresh grant was received, unless a newer one has started.
    pub(super) fn news_at(&self) -> Option<Duration> {
        let (grant, waiting) = self.fresh.last_key_value()?;
        (*grant > self.newest_started).then_some(waiting.received)
    }

    fn grants(&mut self, kind: Kind) -> &mut Grants {
        match kind {
            Kind::Fresh => &mut self.fresh,
            Kind::FailingPath => &mut self.failing_path,
            Kind::Retry => &mut self.retries,
        }
    }
}

pub(super) const FRESH_FIRST: [Kind; 3] = [Kind::Fresh, Kind::FailingPath, Kind::Retry];
/// A prime above the length of any queue, which scatters successive samples.
const SAMPLE_STRIDE: usize = 7919;
