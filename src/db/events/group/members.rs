//! Membership of a consumer group: joining, leases, credits and leaving.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::Bound;

use super::{Group, GroupKey, Moment};
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::error::EventsError;
use crate::events::api::values::{GrantId, MemberId};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Nanos, Op, Timestamp, u64_of};

/// A member and its open deliveries.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Member {
    pub credits: u32,
    pub lease: Nanos,
    /// The end of its lease.
    pub until: Timestamp,
    /// Its open deliveries, in grant order.
    pub open: BTreeSet<GrantId>,
    /// True if it missed an ack deadline and has settled nothing since.
    pub is_late: bool,
}

impl Member {
    /// Returns the number of free credits.
    pub(super) fn room(&self) -> u64 {
        u64::from(self.credits).saturating_sub(u64_of(self.open.len()))
    }

    pub(super) fn granted_after(&self, after: GrantId) -> impl Iterator<Item = u64> {
        self.open.range((Bound::Excluded(after), Bound::Unbounded)).map(|grant| grant.seq)
    }
}

impl Group {
    /// Adds a member, or updates its credits and renews its lease.
    ///
    /// # Errors
    /// [`EventsError::TooMany`] if the group is full.
    pub(in crate::events) fn attach(
        &mut self,
        place: GroupKey,
        (member, credits, lease): (MemberId, u32, Nanos),
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<(), EventsError> {
        assert!(!self.retiring(), "a retiring consumer group takes no member");
        if !self.members.contains_key(&member) {
            if u64_of(self.members.len()) >= u64::from(MEMBERS_MAX) {
                return Err(EventsError::TooMany {
                    what: "members of the consumer group".into(),
                    max: MEMBERS_MAX,
                });
            }
            let until = moment.after(lease);
            self.members
                .insert(member, Member { credits, lease, until, open: BTreeSet::new(), is_late: false });
            agenda.set(until, alarm(place, member));
        }
        if let Some(known) = self.members.get_mut(&member) {
            (known.credits, known.lease) = (credits, lease);
        }
        self.renew(place, member, moment, agenda)
    }

    /// Attaches a pulling member with credits for `count` more deliveries, until
    /// [`Group::end_claim`]. Returns the grants that it already holds.
    ///
    /// # Errors
    /// [`EventsError::TooMany`] if the group is full.
    pub(in crate::events) fn begin_claim(
        &mut self,
        place: GroupKey,
        (member, count, lease): (MemberId, u32, Nanos),
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<BTreeSet<GrantId>, EventsError> {
        let open = self.members.get(&member).map(|known| known.open.clone()).unwrap_or_default();
        let held = u32::try_from(open.len()).unwrap_or(u32::MAX);
        self.attach(place, (member, held.saturating_add(count), lease), moment, agenda)?;
        Ok(open)
    }

    /// Withdraws a pulling member's credits. Returns the sequence numbers of its grants that are
    /// not in `before`.
    pub(in crate::events) fn end_claim(&mut self, member: MemberId, before: &BTreeSet<GrantId>) -> Vec<u64> {
        let Some(known) = self.members.get_mut(&member) else { return Vec::new() };
        known.credits = 0;
        known.open.difference(before).map(|grant| grant.seq).collect()
    }

    /// Renews a member's lease.
    ///
    /// # Errors
    /// [`EventsError::NotAMember`].
    pub(in crate::events) fn renew(
        &mut self,
        place: GroupKey,
        member: MemberId,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<(), EventsError> {
        let known = self.members.get_mut(&member).ok_or(EventsError::NotAMember)?;
        agenda.clear(known.until, alarm(place, member));
        known.until = moment.after(known.lease);
        agenda.set(known.until, alarm(place, member));
        Ok(())
    }

    /// Removes a member. Its deliveries up to `begun` fail; later ones are released and use no
    /// attempt.
    ///
    /// # Errors
    /// [`EventsError::NotAMember`].
    pub(in crate::events) fn detach(
        &mut self,
        place: GroupKey,
        (member, begun): (MemberId, GrantId),
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<(), EventsError> {
        let known = self.members.get(&member).ok_or(EventsError::NotAMember)?;
        agenda.clear(known.until, alarm(place, member));
        let not_begun: Vec<u64> = known.granted_after(begun).collect();
        not_begun.into_iter().for_each(|seq| self.release(place, seq, agenda));
        self.forget_member(place, member, "its consumer went away", moment, agenda);
        Ok(())
    }

    /// Removes a member whose lease alarm has fired. With `accepts_late_acks`, it may still
    /// acknowledge its deliveries.
    pub(in crate::events) fn expire_member(
        &mut self,
        place: GroupKey,
        member: MemberId,
        accepts_late_acks: bool,
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        let held = self.in_flight_of(member, GrantId::default()).filter(|_| accepts_late_acks);
        let held: Vec<_> = held.filter_map(|seq| Some((seq, *self.open(seq)?))).collect();
        self.forget_member(place, member, "its consumer fell silent", moment, agenda);
        held.into_iter().for_each(|(seq, open)| self.note_overdue(seq, open));
    }

    fn forget_member(
        &mut self,
        place: GroupKey,
        member: MemberId,
        why: &str,
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        let Some(known) = self.members.get(&member) else { return };
        let open: Vec<u64> = known.open.iter().map(|grant| grant.seq).collect();
        for seq in open {
            self.count_lost_lease(seq);
            self.fail(place, seq, (why, Some(Nanos::default())), moment, agenda);
        }
        self.members.remove(&member);
        self.jobs.workers.remove(&member);
    }

    /// Moves the members and their alarms to the group's successor after a seek, without their open
    /// deliveries.
    pub(super) fn move_members(
        &mut self,
        from: GroupKey,
        to: GroupKey,
        agenda: &mut Agenda,
    ) -> BTreeMap<MemberId, Member> {
        let mut members = core::mem::take(&mut self.members);
        for (member, known) in &mut members {
            agenda.clear(known.until, alarm(from, *member));
            agenda.set(known.until, alarm(to, *member));
            known.open.clear();
        }
        members
    }

    /// Removes all members.
    pub(in crate::events) fn forget_members(&mut self, place: GroupKey, agenda: &mut Agenda) {
        self.jobs.workers.clear();
        for (member, known) in core::mem::take(&mut self.members) {
            agenda.clear(known.until, alarm(place, member));
        }
    }

    /// Restores a member from a snapshot.
    pub(in crate::events) fn restore_member(
        &mut self,
        place: GroupKey,
        member: MemberId,
        known: Member,
        agenda: &mut Agenda,
    ) {
        agenda.set(known.until, alarm(place, member));
        self.members.insert(member, known);
    }

    /// Returns the members after `after`.
    pub(in crate::events) fn saved_members(
        &self,
        after: Option<MemberId>,
    ) -> impl Iterator<Item = (MemberId, &Member)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.members.range((from, Bound::Unbounded)).map(|(member, known)| (*member, known))
    }

    /// Removes a delivery from its member's open set.
    pub(super) fn take_from_member(&mut self, member: MemberId, granted: Op, seq: u64) {
        if let Some(known) = self.members.get_mut(&member) {
            known.open.remove(&GrantId { op: granted, seq });
        }
    }
}

fn alarm(GroupKey { topic, group }: GroupKey, member: MemberId) -> Alarm {
    Alarm::LeaseExpired { topic, group, member }
}

/// The maximum number of members of a consumer group in one partition.
pub(in crate::events) const MEMBERS_MAX: u32 = 1024;
