//! The state that the tasks of one node share, and the thread's pointer to the running node.
//!
//! Invariant: no future is polled or dropped while the state is borrowed. Handles hold only ids,
//! which makes them `Send` and `Sync`, as libraries for tokio require.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;

use super::scheduler::{Scheduler, wake};
use super::sockets::Sockets;
use crate::process::{Boot, Now, Value};
use crate::random::{Draw, Purpose, Randomness};

thread_local! {
    static RUNNING: RefCell<Option<Rc<RefCell<Node>>>> = const { RefCell::new(None) };
}

pub(super) struct Node {
    pub(super) now: Now,
    pub(super) scheduler: Scheduler,
    pub(super) sockets: Sockets,
    /// The sleeping tasks, by monotonic time and timer id.
    pub(super) timers: BTreeMap<(Duration, u64), Waker>,
    /// The syncs that a task waits for, by token.
    pub(super) syncs: BTreeMap<u64, SyncState>,
    /// The generator of the guest's own random numbers.
    pub(super) random: Draw,
    /// Chooses the data that a failed sync loses.
    pub(super) sync_losses: Draw,
    outputs: Vec<Output>,
    last_id: u64,
}

pub(super) enum SyncState {
    InFlight(Option<Waker>),
    Complete(io::Result<()>),
}

/// An effect of the current step, other than a segment.
pub(super) enum Output {
    Reply(u64, Value),
    Refuse(u64, String),
    Sync(u64),
    Note(String),
}

/// Makes a node the running one, until it is dropped.
pub(super) struct Running {
    outer: Option<Rc<RefCell<Node>>>,
}

impl Node {
    pub(super) fn new(boot: &Boot<'_>, seed: u64) -> Self {
        // With separate generators, a request that `shrink` removes does not move every timeout.
        let draw = |stream| Randomness::new(seed, 0).draw(Purpose::Entropy, stream, &[]);
        Self {
            now: boot.now,
            scheduler: Scheduler::new(draw(0)),
            sockets: Sockets::new(boot.nodes.len() as u64, boot.starts, draw(1)),
            timers: BTreeMap::new(),
            syncs: BTreeMap::new(),
            random: draw(2),
            sync_losses: draw(3),
            outputs: Vec::new(),
            last_id: 0,
        }
    }

    /// Returns a new id for a timer or a sync.
    pub(super) fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Sets the clocks, and wakes the tasks whose timers are due.
    pub(super) fn advance(&mut self, now: Now) {
        assert!(now.monotonic >= self.now.monotonic, "the monotonic clock went back");
        self.now = now;
        while let Some(timer) = self.timers.first_entry().filter(|timer| timer.key().0 <= now.monotonic) {
            timer.remove().wake();
        }
    }

    /// Returns the monotonic time at which the node needs its next step.
    pub(super) fn deadline(&self) -> Option<Duration> {
        let timer = self.timers.first_key_value().map(|((due, _), _)| *due);
        timer.into_iter().chain(self.sockets.probe_at).min()
    }

    pub(super) fn complete_sync(&mut self, token: u64, result: io::Result<()>) {
        if let Some(SyncState::InFlight(waker)) = self.syncs.get_mut(&token) {
            wake(waker);
            self.syncs.insert(token, SyncState::Complete(result));
        }
    }

    pub(super) fn emit(&mut self, output: Output) {
        assert!(self.outputs.len() < OUTPUTS_MAX, "a step has over {OUTPUTS_MAX} notes, syncs and replies");
        self.outputs.push(output);
    }

    pub(super) fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }
}

impl Running {
    pub(super) fn enter(node: &Rc<RefCell<Node>>) -> Self {
        Self { outer: RUNNING.replace(Some(node.clone())) }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        RUNNING.set(self.outer.take());
    }
}

/// Calls `action` with the running node.
#[track_caller]
pub(super) fn with_node<T>(action: impl FnOnce(&mut Node) -> T) -> T {
    let node = RUNNING.with_borrow(Clone::clone);
    let node = node.expect("no simulated node is running; use `runtime` only in the tasks of a `Service`");
    action(&mut node.borrow_mut())
}

/// Returns the clocks of the running node, if the guest's code is the caller.
pub(super) fn running_clocks() -> Option<Now> {
    let node = RUNNING.try_with(|running| running.try_borrow().ok()?.clone()).ok()??;
    node.try_borrow().ok().map(|node| node.now)
}

/// Frees a handle's resource. A handle that has outlived its node has nothing to free.
pub(super) fn release(action: impl FnOnce(&mut Node)) {
    if let Ok(Some(node)) = RUNNING.try_with(|running| running.borrow().clone()) {
        action(&mut node.borrow_mut());
    }
}

const OUTPUTS_MAX: usize = 100_000;
