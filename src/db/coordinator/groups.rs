//! Commands, timers and descriptions of Kafka groups, and their dependence on transactions.
//!
//! A rebalance waits for the transactions that hold its group's offsets, and aborts open ones at its deadline. The
//! next owner of a partition thus sees all of their records.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use super::commands::{GroupStep, TransactionKey};
use super::error::{
    CoordinatorError as Error, GROUP_BYTES_MAX, MEMBERS_MAX, Phase, STATE_BYTES_MAX, check_id,
};
use super::records::Group;
use super::views::{CoordinatorAnswer as Answer, GroupState, KafkaGroup, Ticket};
use super::{Cluster, Coordinated, Coordinator};
use chronon_core::types::{Nanos, Timestamp};

impl Coordinator {
    pub(super) fn step_group(
        &mut self,
        name: String,
        step: GroupStep,
        cluster: &dyn Cluster,
        now: Timestamp,
    ) -> Coordinated {
        check_id(&name)?;
        let room = self.room_of(&name);
        let revision = self.summary.revision;
        let ticket =
            |member, is_sync| Answer::Waiting(Ticket { group: name.clone(), member, is_sync, revision });
        let known = self.take_group(&name);
        let exists = known.is_some();
        let mut group = known.unwrap_or_default();
        let members = &mut group.membership;
        if members.state != GroupState::Empty {
            group.used_at = now;
        }
        let answer = match step {
            GroupStep::Join(join, new_id) => {
                let has_ample_room = self.extension.is_some() && room >= ASSIGNMENTS_AND_OFFSETS_BYTES;
                let members_max = if has_ample_room { usize::MAX } else { MEMBERS_MAX };
                members.join(join, new_id, room, members_max, now).map(|member| ticket(member, false))
            }
            GroupStep::Sync(member, given) => {
                members.sync(&member, given, room, now).map(|()| ticket(member, true))
            }
            GroupStep::Heartbeat(member) => members.heartbeat(&member, now).map(|()| Answer::Done),
            GroupStep::Heard(heartbeats) => {
                heartbeats.iter().for_each(|(id, age)| members.renew_as_of(id, *age, now));
                Ok(Answer::Done)
            }
            GroupStep::Leave(all) => {
                Ok(Answer::Each(all.iter().map(|member| members.leave(member, now)).collect()))
            }
            GroupStep::Commit(member, offsets) => {
                group.commit(&member, offsets, (cluster, room), (revision, now))
            }
            GroupStep::Delete
                if members.state != GroupState::Empty || self.holders_of(&name).next().is_some() =>
            {
                Err(Error::GroupInUse)
            }
            GroupStep::Delete => return if exists { Ok(Answer::Done) } else { Err(Error::UnknownGroup) },
            GroupStep::DeleteOffsets(_) if !exists && self.holders_of(&name).next().is_none() => {
                Err(Error::UnknownGroup)
            }
            GroupStep::DeleteOffsets(partitions) => group.delete_offsets(&partitions, cluster),
        };
        if exists || group != Group::default() {
            self.advance_group(name, group, now);
        }
        match answer? {
            Answer::Waiting(ticket) => self.resume(&ticket),
            answer => Ok(answer),
        }
    }

    pub(super) fn resume(&self, ticket: &Ticket) -> Coordinated {
        let answer = match self.groups.get(&ticket.group) {
            _ if self.summary.revision < ticket.revision => None,
            None => return Err(Error::UnknownMember),
            Some(group) if ticket.is_sync => group.membership.synced(&ticket.member)?.map(Answer::Synced),
            Some(group) => group.membership.joined(&ticket.member)?.map(Answer::Joined),
        };
        Ok(answer.unwrap_or_else(|| Answer::Waiting(ticket.clone())))
    }

    pub(super) fn wake_group(&mut self, name: String, due: Timestamp, now: Timestamp) {
        let mut group = self.take_group(&name).unwrap_or_default();
        if group.membership.state != GroupState::Empty {
            group.used_at = now;
        }
        // A late wake-up means that the catalog had no primary, so heartbeats could not arrive.
        group.was_extended = now.since(due) >= OUTAGE_MIN && !group.was_extended;
        if group.was_extended {
            group.membership.extend(now);
        }
        let mut stagers = group.notes.stagers.clone();
        stagers.retain(|_, member| group.membership.has(member));
        group.membership.expire(now);
        // The transaction of a member that has crashed would hold up the rebalance until its timeout.
        for (number, _) in stagers.iter().filter(|(_, member)| !group.membership.has(member)) {
            let key = self.unfinished.get(number).expect("a complete transaction has no stager").clone();
            self.time_out_at_once(key, now);
        }
        let forgotten_at = group.forgotten_at(self.settings().offsets_lifetime());
        if group.membership.next_timer(now).is_some() || forgotten_at.is_none_or(|at| at > now) {
            self.advance_group(name, group, now);
        }
    }

    /// Stores a changed group, and continues its rebalance as far as transactions allow.
    pub(super) fn advance_group(&mut self, name: String, mut group: Group, now: Timestamp) {
        let mut overdue = Vec::new();
        if group.membership.state == GroupState::PreparingRebalance {
            let holders: Vec<TransactionKey> = self.holders_of(&name).cloned().collect();
            if holders.is_empty() {
                group.membership.try_next_generation(now);
            } else if group.membership.is_overdue(now) {
                overdue = holders;
            }
        }
        let lifetime = self.settings().offsets_lifetime();
        if self.extension.is_some() {
            group.expire_left_offsets(lifetime, now);
        }
        group.wakes_at = group.membership.next_timer(now).or(group.forgotten_at(lifetime));
        self.put_group(name, group);
        overdue.into_iter().for_each(|key| self.time_out_at_once(key, now));
    }

    /// Records the member for which a transaction has staged offsets.
    pub(super) fn note_stager(&mut self, name: String, member: String, transaction: u64) {
        let mut group = self.take_group(&name).expect("the Kafka group has accepted the member");
        group.notes.stagers.insert(transaction, member);
        self.put_group(name, group);
    }

    fn time_out_at_once(&mut self, key: TransactionKey, now: Timestamp) {
        if self.transactions.get(&key).is_some_and(|known| known.phase == Phase::Open) {
            let mut known = self.take_transaction(&key).unwrap_or_default();
            known.wakes_at = Some(now);
            self.put_transaction(key, known);
        }
    }

    /// Returns the bytes by which a group may grow.
    pub(super) fn room_of(&self, name: &String) -> usize {
        let own = GROUP_BYTES_MAX.saturating_sub(self.groups.get(name).map_or(0, Group::bytes));
        own.min(STATE_BYTES_MAX.saturating_sub(self.bytes))
    }

    pub(super) fn groups_after(&self, name: &String) -> Vec<KafkaGroup> {
        let mut names = 0;
        let all = self.groups.range(Bound::Excluded(name)).map(|(name, group)| group.outline(name));
        all.take_while(|group| {
            let had_room = names < PAGE_NAMES;
            names += 3 + group.topics.len();
            had_room
        })
        .collect()
    }

    pub(super) fn describe_group(&self, name: &String) -> Result<KafkaGroup, Error> {
        let held = self.holders_of(name).filter_map(|key| self.transactions.get(key)?.offsets.get(name));
        let unused = self.holders_of(name).next().map(|_| Group::default());
        let group = self.groups.get(name).or(unused.as_ref()).ok_or(Error::UnknownGroup)?;
        Ok(KafkaGroup {
            members: group.membership.described(),
            offsets: group.offsets.iter().map(|(at, (offset, _))| (at.clone(), offset.clone())).collect(),
            unstable: held.flat_map(|offsets| offsets.keys().cloned()).collect(),
            ..group.outline(name)
        })
    }

    pub(super) fn holders_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a TransactionKey> {
        let from = self.holders.range(Bound::Included(&(name.into(), 0)));
        from.take_while(move |((of, _), _)| of == name).map(|(_, key)| key)
    }
}

impl Group {
    fn forgotten_at(&self, offsets_lifetime: Nanos) -> Option<Timestamp> {
        let idle = if self.offsets.is_empty() { UNUSED_MAX } else { offsets_lifetime };
        self.is_empty().then(|| self.used_at.after(idle))
    }

    fn outline(&self, name: &str) -> KafkaGroup {
        let members = &self.membership;
        KafkaGroup {
            name: name.into(),
            state: members.state,
            generation: members.generation,
            protocol_type: members.protocol_type.clone(),
            protocol: members.protocol.clone(),
            topics: members.topics().chain(self.offsets.keys().map(|(topic, _)| topic)).cloned().collect(),
            ..KafkaGroup::default()
        }
    }
}

/// The room that members beyond [`MEMBERS_MAX`] leave free, so that the group can still finish a rebalance.
const ASSIGNMENTS_AND_OFFSETS_BYTES: usize = 1 << 20;
/// The delay of a wake-up from which the deadlines are extended.
const OUTAGE_MIN: Nanos = Nanos::from_millis(500);
/// The time for which a group without members and offsets is kept.
const UNUSED_MAX: Nanos = Nanos::from_secs(600);
/// The names in a page of groups, from which it takes no further group.
const PAGE_NAMES: usize = 4000;
