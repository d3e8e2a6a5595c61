//! The responses and streams of calls, and their share of the memory budget.
//!
//! A call reserves the bytes of an event before it holds the event, sends them with an item or its
//! reply, and gets them back when the driver has written them. Two limits apply:
//!
//! * A stream gets no more items while a window of bytes is unwritten. A client that stops reading
//!   thus holds the window and one event.
//! * All calls together stay within the share. If a call has to wait for it, the clients that have
//!   read nothing for the longest time are disconnected.

use std::time::Duration;

use chronon_core::collections::sorted::{Order as _, SortedMap, SortedSet};

use crate::api::{CallId, Item, Refused, Response};
use crate::config::Config;
use crate::io::Effect;
use crate::redaction;
use crate::report::Holdings;
use crate::scheduler::{Outcome, Scheduler, Waiter};

/// The calls that are open or have unwritten bytes.
#[derive(Clone, Debug)]
pub(crate) struct Responses {
    accounts: SortedMap<CallId, Account>,
    /// The calls that wait for the share.
    starved: SortedSet<CallId>,
    used: usize,
    max: usize,
    window: usize,
    stalled_after: Duration,
    next_eviction: Duration,
}

#[derive(Clone, Debug, Default)]
struct Account {
    is_open: bool,
    is_evicted: bool,
    reserved: usize,
    sent: usize,
    /// The last time at which bytes were written, or none were waiting.
    written_at: Duration,
    /// The task that waits for the window or the share, and the bytes that it needs of the share.
    waiter: Option<(Waiter, usize)>,
    /// The partitions that its reply does not cover.
    left_out: Vec<i32>,
}

impl Responses {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            accounts: SortedMap::new(),
            starved: SortedSet::new(),
            used: 0,
            max: config.buffers.responses,
            window: config.limits.stream_window_bytes,
            stalled_after: config.timeouts.stalled_stream,
            next_eviction: Duration::ZERO,
        }
    }

    /// Returns the number of calls that are open or have unwritten bytes.
    pub(crate) fn len(&self) -> usize {
        self.accounts.len()
    }

    pub(crate) fn open(&mut self, call: CallId) {
        self.accounts.insert(call, Account { is_open: true, ..Account::default() });
    }

    /// Returns true until the call is answered or cancelled.
    pub(crate) fn is_open(&self, call: CallId) -> bool {
        self.accounts.get(&call).is_some_and(|account| account.is_open)
    }

    /// Returns true if the call's stream may get another item.
    pub(crate) fn has_window(&self, call: CallId) -> bool {
        self.accounts.get(&call).is_some_and(|account| account.reserved + account.sent < self.window)
    }

    /// Returns the bytes that are free in the first quarter of the share.
    pub(crate) fn spare_bytes(&self) -> usize {
        (self.max / 4).saturating_sub(self.used)
    }

    /// Reserves bytes for the call's next item or its reply. More than the whole share is granted if
    /// nothing else uses it.
    pub(crate) fn try_reserve(&mut self, call: CallId, bytes: usize) -> bool {
        let fits = self.used == 0 || self.used + bytes <= self.max;
        let Some(account) = self.accounts.get_mut(&call).filter(|account| fits && account.is_open) else {
            return false;
        };
        account.reserved += bytes;
        self.used += bytes;
        true
    }

    /// Wakes `waiter` when the call's window or `bytes` of the share may have become free.
    pub(crate) fn wait(&mut self, scheduler: &mut Scheduler, waiter: Waiter, call: CallId, bytes: usize) {
        let Some(account) = self.accounts.get_mut(&call) else { return };
        account.waiter = Some((waiter, bytes));
        if bytes > 0 {
            self.starved.insert(call);
            self.evict(scheduler);
        }
    }

    /// Sends an item with the bytes that were reserved for it.
    pub(crate) fn send(&mut self, scheduler: &mut Scheduler, call: CallId, mut item: Item) {
        redaction::hide_in_item(&mut item);
        if let Some(bytes) = self.take_reserved(scheduler.now, call) {
            scheduler.effects.push(Effect::Item { call, item, bytes });
        }
    }

    pub(crate) fn leave_out(&mut self, call: CallId, partition_ids: &[i32]) {
        if let Some(account) = self.accounts.get_mut(&call) {
            account.left_out.extend(partition_ids);
        }
    }

    /// Answers a call, unless it was cancelled.
    pub(crate) fn respond(
        &mut self,
        scheduler: &mut Scheduler,
        call: CallId,
        mut result: Result<Response, Refused>,
    ) {
        result.iter_mut().for_each(redaction::hide_in_response);
        if let Some(bytes) = self.take_reserved(scheduler.now, call) {
            let left_out = self.accounts.get_mut(&call).map(|account| std::mem::take(&mut account.left_out));
            scheduler.effects.push(match (result, left_out.filter(|ids| !ids.is_empty())) {
                (Ok(response), Some(left_out)) => Effect::RespondInPart { call, response, bytes, left_out },
                // A missing object may be in a partition that is down. A client whose token has expired would resume
                // its stream with a new one, and never learn of the gap.
                (Err(Refused::NotFound(_) | Refused::Unauthenticated(_)), Some(ids)) => {
                    Effect::Respond { call, result: Err(Refused::partitions_down(&ids)), bytes }
                }
                (result, _) => Effect::Respond { call, result, bytes },
            });
        }
        self.close(scheduler, call);
    }

    /// Ends a call without an answer.
    pub(crate) fn close(&mut self, scheduler: &mut Scheduler, call: CallId) {
        let Some(account) = self.accounts.get_mut(&call) else { return };
        account.is_open = false;
        self.used -= std::mem::take(&mut account.reserved);
        self.on_consumed(scheduler, call, 0);
    }

    pub(crate) fn on_consumed(&mut self, scheduler: &mut Scheduler, call: CallId, bytes: usize) {
        let Some(account) = self.accounts.get_mut(&call) else { return };
        assert!(bytes <= account.sent, "the driver returned {bytes} bytes of {call:?}, more than it got");
        account.sent -= bytes;
        account.written_at = scheduler.now;
        self.used -= bytes;
        let has_window = account.reserved + account.sent < self.window;
        let is_open = account.is_open;
        if let Some((waiter, _)) =
            account.waiter.take_if(|(_, needs)| !is_open || (*needs == 0 && has_window))
        {
            scheduler.wake(waiter, Outcome::Woken);
        }
        if !is_open && account.sent == 0 {
            assert!(account.reserved == 0, "a closed call reserves no bytes");
            self.accounts.remove(&call);
        }
        self.wake_starved(scheduler);
    }

    pub(crate) fn holdings(&self) -> Holdings {
        vec![
            ("open responses", self.accounts.len()),
            ("starved responses", self.starved.len()),
            ("bytes of responses", self.used),
        ]
    }

    fn take_reserved(&mut self, now: Duration, call: CallId) -> Option<usize> {
        let account = self.accounts.get_mut(&call).filter(|account| account.is_open)?;
        if account.sent == 0 {
            account.written_at = now;
        }
        let bytes = std::mem::take(&mut account.reserved);
        account.sent += bytes;
        Some(bytes)
    }

    /// Wakes the oldest starved calls, as far as the free bytes reach.
    fn wake_starved(&mut self, scheduler: &mut Scheduler) {
        let mut used = self.used;
        while let Some(call) = self.starved.first() {
            if let Some(account) = self.accounts.get_mut(call)
                && let Some((waiter, needs @ 1..)) = account.waiter
            {
                if used > 0 && used + needs > self.max {
                    return;
                }
                used += needs;
                account.waiter = None;
                scheduler.wake(waiter, Outcome::Woken);
            }
            self.starved.pop_first();
        }
    }

    /// Disconnects stalled clients until their bytes cover the needs of the starved calls.
    fn evict(&mut self, scheduler: &mut Scheduler) {
        let now = scheduler.now;
        if now < self.next_eviction {
            return;
        }
        self.next_eviction = now + EVICTION_INTERVAL;
        let needs = self.starved.iter().filter_map(|call| self.accounts.get(call)?.waiter);
        let needed: usize = needs.map(|(_, bytes)| bytes).sum();
        let leaving: usize = self.accounts.values().filter(|of| of.is_evicted).map(|of| of.sent).sum();
        let mut shortfall = (self.used + needed).saturating_sub(self.max + leaving);
        let is_stalled = |account: &Account| {
            account.sent > 0 && !account.is_evicted && now >= account.written_at + self.stalled_after
        };
        let mut stalled: Vec<_> =
            self.accounts.iter_mut().filter(|(_, account)| is_stalled(account)).collect();
        stalled.order_by_key(|(call, account)| (account.written_at, **call));
        for (call, account) in stalled {
            if shortfall == 0 {
                return;
            }
            shortfall = shortfall.saturating_sub(account.sent);
            account.is_evicted = true;
            scheduler.effects.push(Effect::Disconnect { call: *call });
        }
    }
}

/// The shortest time between two searches for stalled clients, each of which reads all accounts.
const EVICTION_INTERVAL: Duration = Duration::from_millis(100);
