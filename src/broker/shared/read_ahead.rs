//! The records that Kafka fetches have listed and had no room for. Their consumers will ask for them next.

use std::collections::VecDeque;

use chronon_core::types::GroupId;
use chronon_db::events::LogRun;

use crate::scheduler::{Outcome, Scheduler, Waiter};

#[derive(Clone, Debug, Default)]
pub(crate) struct ReadAhead {
    pub runs: VecDeque<(GroupId, LogRun)>,
    /// The task that reads them, while it has none.
    pub reader: Option<Waiter>,
}

impl ReadAhead {
    /// Queues a run, unless the reader is too far behind to be of use.
    pub(crate) fn offer(&mut self, scheduler: &mut Scheduler, group: GroupId, run: LogRun) {
        if self.runs.len() < RUNS_MAX {
            self.runs.push_back((group, run));
        }
        if let Some(reader) = self.reader.take() {
            scheduler.wake(reader, Outcome::Woken);
        }
    }
}

const RUNS_MAX: usize = 8;
