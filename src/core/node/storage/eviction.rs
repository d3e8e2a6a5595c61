//! Drops archived payloads from the logs in memory, and reads them back from the journal if they are needed.
//!
//! Only payloads that every member holds are evicted, so a reload is rare: for a new member, a member with
//! a corrupt journal, or the replay of a halted group.

use crate::engine::{DiskDone, DiskOut, PayloadRead};
use crate::kernel::ChrApplication;
use crate::node::io::NodeEffects;
use crate::node::{Lifecycle, Node};
use crate::types::{EntryHeader, GroupId, Marks, Monotonic, Nanos, u64_of};

#[derive(Clone, Copy, Default)]
pub(in crate::node) struct Eviction {
    reload: Option<Reload>,
    /// Reloaded payloads stay until this time, so that a repeated request finds them.
    resumes_at: Monotonic,
}

#[derive(Clone, Copy)]
struct Reload {
    read: PayloadRead,
    is_retry: bool,
}

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Call it periodically.
    pub(in crate::node) fn evict_payloads(&mut self, effects: &mut NodeEffects) {
        self.reload_next(effects);
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let group_count = running.groups.iter().filter(|group| group.slicer().is_some()).count();
        let node_bytes = RESIDENT_FLUSHES * u64::from(self.config.engine.flush_bytes_max);
        let kept_bytes = if self.engine.is_calm() { 0 } else { node_bytes / u64_of(group_count.max(1)) };
        let mut unprotected: Option<GroupId> = None;
        for group in &mut running.groups {
            let id = group.id();
            if group.halted().is_some() {
                group.replica.want_payloads_above(self.engine.saved(id));
            } else if group.slicer().is_some() && self.now.monotonic >= self.eviction.resumes_at {
                group.replica.evict_payloads(self.engine.archived(id), kept_bytes, |header| {
                    self.engine.has_payload(header)
                });
            }
            if group.replica.lost_payload() > self.engine.saved(id) {
                unprotected = Some(id);
            }
        }
        // The record of an evicted payload cannot be rewritten, so a snapshot must make it needless.
        unprotected.into_iter().for_each(|id| self.save_snapshot(id));
    }

    /// Returns true if the completion was that of a reload.
    pub(in crate::node) fn on_reloaded(&mut self, done: &DiskDone, effects: &mut NodeEffects) -> bool {
        let Some(Reload { read, is_retry }) =
            self.eviction.reload.take_if(|reload| reload.read.id == done.id)
        else {
            return false;
        };
        let entry = read.entry(done);
        if entry.is_none() && !is_retry {
            self.start_reload(read.header, true);
        } else if let Some(group) = self.group_mut(read.header.group()) {
            group.replica.restore_payload(read.header.op(), entry);
        }
        self.reload_next(effects);
        true
    }

    fn reload_next(&mut self, effects: &mut NodeEffects) {
        while self.eviction.reload.is_none()
            && let Lifecycle::Running(running) = &mut self.lifecycle
            && let Some(header) =
                running.groups.iter_mut().find_map(|group| group.replica.next_wanted_payload())
        {
            self.start_reload(header, false);
        }
        self.emit_disk_ops(effects);
    }

    fn start_reload(&mut self, header: EntryHeader, is_retry: bool) {
        self.eviction.resumes_at = self.now.monotonic.after(RELOADED_FOR);
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        self.eviction.reload = self.engine.read_payload(header, out).map(|read| Reload { read, is_retry });
        if self.eviction.reload.is_none()
            && let Some(group) = self.group_mut(header.group())
        {
            group.replica.restore_payload(header.op(), None);
        }
    }
}

/// A busy node keeps archived payloads of this many times the largest flush, for consumers that lag a little.
const RESIDENT_FLUSHES: u64 = 8;
const RELOADED_FOR: Nanos = Nanos::from_secs(30);
