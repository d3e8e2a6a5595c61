//! The cancelled deliveries whose workers have not been told yet.
//!
//! Such a job is still running, so it keeps its place in the group's limits of concurrency. The answer to its worker's next
//! settlement tells of the cancel, and frees the place. So does the end of its lease.

use core::num::NonZeroU64;

use super::{Group, GroupKey};
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::values::MemberId;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Timestamp;

#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Stopping {
    pub member: MemberId,
    pub flow: u64,
    pub task: Option<NonZeroU64>,
    /// The end of its lease.
    pub until: Timestamp,
}

impl Group {
    /// Returns what an open delivery leaves behind if it is cancelled now.
    pub(in crate::events) fn stopping_of(&self, seq: u64) -> Option<Stopping> {
        let limits = self.limits()?;
        // A delivery that a transaction holds has no member, and has stopped running.
        let open = self.open.get(&seq).filter(|open| self.members.contains_key(&open.member))?;
        let job = &self.jobs.running.get(&seq)?.job;
        let is_limited =
            limits.concurrency.is_some() || limits.flow_concurrency.is_some() || limits.has_named();
        is_limited.then_some(Stopping {
            member: open.member,
            flow: job.lane.flow,
            task: job.task,
            until: open.until,
        })
    }

    pub(in crate::events) fn hold_place(
        &mut self,
        place: GroupKey,
        seq: u64,
        stopping: Stopping,
        agenda: &mut Agenda,
    ) {
        self.restore_stopping(place, seq, stopping, agenda);
        if self.is_at_limit(stopping.flow) {
            self.park(stopping.flow);
        }
    }

    pub(super) fn restore_stopping(
        &mut self,
        place: GroupKey,
        seq: u64,
        stopping: Stopping,
        agenda: &mut Agenda,
    ) {
        let replaced = self.jobs.stopping.insert(seq, stopping);
        assert!(replaced.is_none(), "event {seq} is cancelled once");
        self.jobs.take_place(stopping.flow, stopping.task);
        agenda.set(stopping.until, alarm(place, seq));
    }

    /// Frees the place of a cancelled delivery, if this is its worker.
    #[inline]
    pub(super) fn note_told(&mut self, place: GroupKey, seq: u64, member: MemberId, agenda: &mut Agenda) {
        if self.jobs.stopping.get(&seq).is_some_and(|stopping| stopping.member == member) {
            self.free_place(place, seq, agenda);
        }
    }

    /// Frees the place of a cancelled delivery whose alarm has fired, if there is one.
    pub(super) fn end_stopping_lease(&mut self, seq: u64) {
        if let Some(stopping) = self.jobs.stopping.remove(&seq) {
            self.leave_place(stopping.flow, stopping.task);
        }
    }

    /// Frees one place of a retiring group. Returns false if there is none.
    pub(super) fn free_any_place(&mut self, place: GroupKey, agenda: &mut Agenda) -> bool {
        let Some((&seq, _)) = self.jobs.stopping.first() else { return false };
        self.free_place(place, seq, agenda);
        true
    }

    fn free_place(&mut self, place: GroupKey, seq: u64, agenda: &mut Agenda) {
        let stopping = self.jobs.stopping.remove(&seq).expect("the caller has found it");
        agenda.clear(stopping.until, alarm(place, seq));
        self.leave_place(stopping.flow, stopping.task);
    }
}

fn alarm(GroupKey { topic, group }: GroupKey, seq: u64) -> Alarm {
    Alarm::Unsettled { topic, group, seq }
}
