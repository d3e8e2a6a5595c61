//! Long-poll watchers, which wake pull workers when a consumer group has events to grant. One query
//! per partition and group runs on the local replica, however many workers wait.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use chronon_core::events::{EventsQuery, EventsView};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::topics::{Partition, Refused, Topics};

type Name = (i32, String);

/// The watchers that were used recently.
#[derive(Debug, Default)]
pub(super) struct Watchers(Mutex<BTreeMap<Name, Arc<Watcher>>>);

/// The watcher of one consumer group in one partition.
#[derive(Debug, Default)]
pub(super) struct Watcher {
    is_wanted: Notify,
    news: Notify,
}

impl Watchers {
    /// Returns the watcher of a consumer group, starting one if needed.
    pub(super) fn watcher(
        self: &Arc<Self>,
        topics: &Arc<Topics>,
        partition: &Partition,
        group: &str,
    ) -> Result<Arc<Watcher>, Refused> {
        let name = (partition.id, group.to_owned());
        let mut watchers = self.lock();
        if let Some(known) = watchers.get(&name) {
            return Ok(Arc::clone(known));
        }
        if watchers.len() >= WATCHERS_MAX {
            return Err(Refused::Overloaded(format!(
                "this node has reached its limit of {WATCHERS_MAX} long-polled consumer groups; retry on another node"
            )));
        }
        let watcher = Arc::new(Watcher::default());
        watchers.insert(name.clone(), Arc::clone(&watcher));
        tokio::spawn(run(
            Arc::clone(self),
            Arc::clone(topics),
            partition.clone(),
            name,
            Arc::clone(&watcher),
        ));
        Ok(watcher)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Name, Arc<Watcher>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watcher {
    /// Waits until the group may have events to grant.
    pub(super) async fn news(&self) {
        let news = self.news.notified();
        self.is_wanted.notify_one();
        news.await;
    }
}

async fn run(
    watchers: Arc<Watchers>,
    topics: Arc<Topics>,
    partition: Partition,
    name: Name,
    watcher: Arc<Watcher>,
) {
    loop {
        if timeout(IDLE, watcher.is_wanted.notified()).await.is_err() {
            let mut known = watchers.lock();
            if Arc::strong_count(&watcher) == UNUSED_REFERENCES {
                known.remove(&name);
                return;
            }
        }
        while Arc::strong_count(&watcher) > UNUSED_REFERENCES {
            let (topic, group) = (partition.topic.name.clone(), name.1.clone());
            match topics.news(&partition, EventsQuery::Buffered { topic, group }).await {
                Ok((_, EventsView::Buffered(false))) => {}
                // Also wake workers if the group is unknown, because their claim creates it.
                Ok(_) => {
                    watcher.news.notify_waiters();
                    break;
                }
                Err(error) => {
                    tracing::debug!(%error, partition = partition.id, "cannot poll a consumer group for ready events, so waiting claims may be answered \
                         late");
                    sleep(PAUSE).await;
                }
            }
        }
    }
}

/// The reference count of an unused watcher: its task and the map.
const UNUSED_REFERENCES: usize = 2;
const WATCHERS_MAX: usize = 10_000;
/// Time after which an unused watcher is removed.
const IDLE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(20);
