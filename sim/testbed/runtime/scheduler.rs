//! The tasks of one node, and the seeded choice of the next one to poll.
//!
//! The choice depends on the set of woken tasks, not on the order in which they were woken. That
//! order is random in some libraries, such as tokio's `watch` channel.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::Location;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};

use crate::random::Draw;

pub(super) struct Scheduler {
    /// Every unfinished task, except the one that is being polled.
    tasks: BTreeMap<u64, Task>,
    woken: Woken,
    spawned: u64,
    order: Draw,
}

pub(super) struct Task {
    id: u64,
    future: Pin<Box<dyn Future<Output = ()>>>,
    waker: Waker,
    pub(super) spawned_at: &'static Location<'static>,
}

/// The ids of the woken tasks. The lock is there only because a `Waker` is `Sync`.
#[derive(Clone, Default)]
struct Woken(Arc<Mutex<BTreeSet<u64>>>);

struct TaskWaker {
    id: u64,
    woken: Woken,
}

impl Scheduler {
    pub(super) fn new(order: Draw) -> Self {
        Self { tasks: BTreeMap::new(), woken: Woken::default(), spawned: 0, order }
    }

    pub(super) fn is_full(&self) -> bool {
        self.tasks.len() >= TASKS_MAX
    }

    /// Adds a woken task, and returns its waker.
    pub(super) fn spawn(
        &mut self,
        future: Pin<Box<dyn Future<Output = ()>>>,
        spawned_at: &'static Location<'static>,
    ) -> Waker {
        self.spawned += 1;
        let id = self.spawned;
        let waker = Waker::from(Arc::new(TaskWaker { id, woken: self.woken.clone() }));
        self.put(Task { id, future, waker: waker.clone(), spawned_at });
        waker.wake_by_ref();
        waker
    }

    /// Removes one of the woken tasks. The caller polls it, and puts it back unless it has finished.
    pub(super) fn take_woken(&mut self) -> Option<Task> {
        let mut woken = self.woken.ids();
        while !woken.is_empty() {
            let position = self.order.below(woken.len() as u64) as usize;
            let id = *woken.iter().nth(position).expect("the position is below the length");
            woken.remove(&id);
            // A waker may outlive its task.
            if let Some(task) = self.tasks.remove(&id) {
                return Some(task);
            }
        }
        None
    }

    pub(super) fn put(&mut self, task: Task) {
        let previous = self.tasks.insert(task.id, task);
        assert!(previous.is_none(), "task ids are unique");
    }

    pub(super) fn take_oldest(&mut self) -> Option<Task> {
        self.tasks.pop_first().map(|(_, task)| task)
    }
}

impl Task {
    pub(super) fn poll(&mut self) -> Poll<()> {
        self.future.as_mut().poll(&mut Context::from_waker(&self.waker))
    }
}

impl Woken {
    fn ids(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.0.lock().expect("no code of a guest runs under the lock")
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.woken.ids().insert(self.id);
    }
}

/// Wakes the task that waits in `slot`, if there is one.
pub(super) fn wake(slot: &mut Option<Waker>) {
    if let Some(waker) = slot.take() {
        waker.wake();
    }
}

pub(super) const TASKS_MAX: usize = 20_000;
