//! The members and generations of one Kafka group: Kafka's classic rebalance protocol.
//!
//! ```text
//! Empty --join--> PreparingRebalance --all joined, or deadline--> CompletingRebalance
//!                        ^                                              | the leader's sync
//!                        '----- join, leave or session timeout ----- Stable
//! ```
//!
//! Invariant: a generation gets its assignments once, and only its members receive them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::commands::{Join, MemberRef};
use super::error::{CoordinatorError as Error, SESSION_TIMEOUTS, check_id};
use super::views::GroupState::{self, CompletingRebalance, Empty, PreparingRebalance, Stable};
use super::views::{Assigned, Generation, KafkaMember};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Blob, Nanos, TimeReset, Timestamp};

#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) struct Membership {
    pub state: GroupState,
    pub generation: i32,
    pub protocol_type: String,
    pub protocol: String,
    leader: String,
    members: BTreeMap<String, Member>,
    /// The ids that new members have been told to join with, and until when.
    invited: BTreeMap<String, Timestamp>,
    /// The earliest and the latest end of the current phase of a rebalance.
    not_before: Timestamp,
    deadline: Timestamp,
}

#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
struct Member {
    join: Join,
    assignment: Blob,
    expires: Timestamp,
    /// True while its join or sync waits for others. It sends no heartbeats meanwhile.
    is_waiting: bool,
}

impl Membership {
    pub(super) fn reset_time(&mut self, reset: TimeReset) {
        reset.shift(&mut self.not_before);
        reset.shift(&mut self.deadline);
        self.invited.values_mut().for_each(|until| reset.shift(until));
        self.members.values_mut().for_each(|member| reset.shift(&mut member.expires));
    }

    /// Adds or updates a member, if it grows by at most `room` bytes. Returns it with the generation
    /// that answers the join.
    pub(super) fn join(
        &mut self,
        join: Join,
        new_id: String,
        room: usize,
        members_max: usize,
        now: Timestamp,
    ) -> Result<MemberRef, Error> {
        let MemberRef { id, instance, .. } = join.member.clone();
        instance.iter().chain([&new_id]).try_for_each(|id| check_id(id))?;
        if !SESSION_TIMEOUTS.contains(&join.session_timeout) {
            return Err(Error::BadSessionTimeout);
        }
        let is_invited = instance.is_none() && self.invited.contains_key(&id);
        if !id.is_empty() && !is_invited {
            self.check_member(&join.member)?;
        }
        let former = self.holder_of(instance.as_ref()).unwrap_or(&id).clone();
        self.check_protocols(&join, &former)?;
        let known = self.members.get(&former);
        let is_full =
            known.is_none() && !is_invited && self.members.len() + self.invited.len() >= members_max;
        if is_full || join_bytes(&join) > room + known.map_or(0, |known| join_bytes(&known.join)) {
            return Err(Error::TooLarge);
        }
        let expires = now.after(join.session_timeout);
        if id.is_empty() && instance.is_none() && join.learns_id {
            self.invited.insert(new_id.clone(), expires);
            return Err(Error::MemberIdRequired(new_id));
        }
        let keeps_generation = known.is_some_and(|known| self.keeps_generation(&known.join, &join));
        let id = if id.is_empty() { new_id } else { id };
        self.invited.remove(&id);
        let assignment = self.members.remove(&former).map(|known| known.assignment).unwrap_or_default();
        if self.leader == former {
            self.leader.clone_from(&id);
        }
        self.protocol_type.clone_from(&join.protocol_type);
        self.members.insert(id.clone(), Member { join, assignment, expires, is_waiting: false });
        if keeps_generation {
            return Ok(MemberRef { id, instance, generation: self.generation });
        }
        self.begin_rebalance(now);
        self.members.entry(id.clone()).and_modify(|member| member.is_waiting = true);
        Ok(MemberRef { id, instance, generation: self.generation.saturating_add(1) })
    }

    /// Returns the answer to a join, or `None` while its generation has not begun.
    pub(super) fn joined(&self, member: &MemberRef) -> Result<Option<Generation>, Error> {
        self.check_member(member)?;
        Ok((self.generation >= member.generation).then(|| Generation {
            member: MemberRef { generation: self.generation, ..member.clone() },
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            is_assigned: self.state == Stable,
            members: if self.leader == member.id { self.described() } else { Vec::new() },
        }))
    }

    pub(super) fn sync(
        &mut self,
        member: &MemberRef,
        assignments: Vec<(String, Blob)>,
        room: usize,
        now: Timestamp,
    ) -> Result<(), Error> {
        self.heartbeat(member, now)?;
        if self.state != CompletingRebalance {
            return Ok(());
        }
        if member.id != self.leader {
            self.members.entry(member.id.clone()).and_modify(|member| member.is_waiting = true);
            return Ok(());
        }
        if assignments.iter().map(|(_, bytes)| bytes.0.len()).sum::<usize>() > room {
            return Err(Error::TooLarge);
        }
        for (id, assignment) in assignments {
            self.members.entry(id).and_modify(|member| member.assignment = assignment);
        }
        self.enter(Stable, now);
        Ok(())
    }

    /// Returns the answer to a sync, or `None` while the leader has not assigned.
    pub(super) fn synced(&self, member: &MemberRef) -> Result<Option<Assigned>, Error> {
        self.check_member(member)?;
        if self.state == PreparingRebalance || self.generation != member.generation {
            return Err(Error::Rebalancing);
        }
        Ok(self.members.get(&member.id).filter(|_| self.state == Stable).map(|known| Assigned {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: known.assignment.clone(),
        }))
    }

    pub(super) fn heartbeat(&mut self, member: &MemberRef, now: Timestamp) -> Result<(), Error> {
        self.check_generation(member)?;
        self.members.entry(member.id.clone()).and_modify(|known| known.renew(now));
        if self.state == PreparingRebalance { Err(Error::Rebalancing) } else { Ok(()) }
    }

    /// Returns the session timeout of a current member of a stable group.
    pub(super) fn stable_session(&self, member: &MemberRef) -> Option<Nanos> {
        let is_current = self.state == Stable && self.check_generation(member).is_ok();
        self.members.get(&member.id).filter(|_| is_current).map(|known| known.join.session_timeout)
    }

    pub(super) fn renew_as_of(&mut self, id: &String, age: Nanos, now: Timestamp) {
        if let Some(member) = self.members.get_mut(id) {
            let heard_at = Timestamp::from_nanos(now.as_nanos().saturating_sub(age.as_nanos()));
            member.expires = member.expires.max(heard_at.after(member.join.session_timeout));
        }
    }

    pub(super) fn leave(&mut self, member: &MemberRef, now: Timestamp) -> Result<(), Error> {
        if self.invited.remove(&member.id).is_some() {
            return Ok(());
        }
        let id =
            self.holder_of(member.instance.as_ref()).filter(|_| member.id.is_empty()).unwrap_or(&member.id);
        let member = MemberRef { id: id.clone(), ..member.clone() };
        self.check_member(&member)?;
        self.members.remove(&member.id);
        self.begin_rebalance(now);
        Ok(())
    }

    pub(super) fn check_generation(&self, member: &MemberRef) -> Result<(), Error> {
        self.check_member(member)?;
        if member.generation == self.generation { Ok(()) } else { Err(Error::IllegalGeneration) }
    }

    /// Removes the members whose session has ended, or who have missed the deadline of a rebalance.
    pub(super) fn expire(&mut self, now: Timestamp) {
        self.invited.retain(|_, until| *until > now);
        let before = self.members.len();
        let is_late = self.is_overdue(now);
        let state = self.state;
        self.members.retain(|_, member| {
            let keeps_place = state == PreparingRebalance && member.join.member.instance.is_some();
            member.is_waiting || member.expires > now && (!is_late || keeps_place)
        });
        if self.members.len() < before {
            self.begin_rebalance(now);
        }
    }

    /// Restarts all sessions and the deadline, after a time in which no member could be heard.
    pub(super) fn extend(&mut self, now: Timestamp) {
        self.members.values_mut().for_each(|member| member.renew(now));
        self.deadline = now.after(self.rebalance_timeout());
    }

    pub(super) fn is_overdue(&self, now: Timestamp) -> bool {
        matches!(self.state, PreparingRebalance | CompletingRebalance) && now >= self.deadline
    }

    /// Begins the next generation, if no further member is awaited.
    pub(super) fn try_next_generation(&mut self, now: Timestamp) {
        assert!(self.state == PreparingRebalance, "only a rebalance begins a generation");
        let is_excused = |member: &Member| self.is_overdue(now) && member.join.member.instance.is_some();
        let is_complete =
            now >= self.not_before && self.members.values().all(|of| of.is_waiting || is_excused(of));
        let joined = self.members.iter().filter(|(_, member)| member.is_waiting);
        let Some((leader, _)) = joined.min_by_key(|(id, _)| **id != self.leader).filter(|_| is_complete)
        else {
            return;
        };
        (self.leader, self.protocol) = (leader.clone(), self.vote());
        self.generation = self.generation.saturating_add(1);
        self.members.values_mut().for_each(|member| member.assignment = Blob::default());
        self.enter(CompletingRebalance, now);
    }

    /// Returns the next time at which a member expires, or a phase can end.
    pub(super) fn next_timer(&self, now: Timestamp) -> Option<Timestamp> {
        let silent = || self.members.values().filter(|member| !member.is_waiting);
        let is_removable =
            |member: &Member| self.state == CompletingRebalance || member.join.member.instance.is_none();
        let is_rebalancing = matches!(self.state, PreparingRebalance | CompletingRebalance);
        let deadline =
            Some(self.deadline).filter(|at| is_rebalancing && (*at > now || silent().any(is_removable)));
        let phase = Some(self.not_before).filter(|at| *at > now).into_iter().chain(deadline);
        silent().map(|member| member.expires).chain(self.invited.values().copied()).chain(phase).min()
    }

    pub(super) fn described(&self) -> Vec<KafkaMember> {
        let describe = |(id, Member { join, assignment, .. }): (&String, &Member)| KafkaMember {
            id: id.clone(),
            instance: join.member.instance.clone(),
            client_id: join.client_id.clone(),
            client_host: join.client_host.clone(),
            metadata: metadata(join, &self.protocol).cloned().unwrap_or_default(),
            assignment: if self.state == Stable { assignment.clone() } else { Blob::default() },
        };
        self.members.iter().map(describe).collect()
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &String> {
        self.members.values().flat_map(|member| &member.join.topics)
    }

    /// Returns `None` unless the topics of all members are known, which they are only for consumers.
    pub(super) fn subscriptions(&self) -> Option<BTreeSet<&String>> {
        let are_known = self.members.values().all(|member| !member.join.topics.is_empty());
        are_known.then(|| self.topics().collect())
    }

    pub(super) fn has(&self, id: &String) -> bool {
        self.members.contains_key(id)
    }

    pub(super) fn bytes(&self) -> usize {
        let members =
            self.members.values().map(|member| join_bytes(&member.join) + member.assignment.0.len());
        members.sum::<usize>() + self.invited.len() * MEMBER_BYTES
    }

    fn check_member(&self, member: &MemberRef) -> Result<(), Error> {
        match self.members.get(&member.id) {
            Some(known) if member.instance.is_none() || member.instance == known.join.member.instance => {
                Ok(())
            }
            _ if self.holder_of(member.instance.as_ref()).is_some() => Err(Error::FencedInstance),
            _ => Err(Error::UnknownMember),
        }
    }

    fn holder_of(&self, instance: Option<&String>) -> Option<&String> {
        instance?;
        self.members
            .iter()
            .find(|(_, member)| member.join.member.instance.as_ref() == instance)
            .map(|(id, _)| id)
    }

    /// Checks that a member, which replaces the one with the id `former`, fits the others.
    fn check_protocols(&self, join: &Join, former: &str) -> Result<(), Error> {
        let others = || self.members.iter().filter(|(id, _)| *id != former).map(|(_, member)| &member.join);
        let is_common = |(name, _): &(String, Blob)| others().all(|other| metadata(other, name).is_some());
        let fits = check_id(&join.protocol_type).is_ok()
            && join.protocols.len() <= PROTOCOLS_MAX
            && join.protocols.iter().all(|(name, _)| check_id(name).is_ok())
            && others().all(|other| other.protocol_type == join.protocol_type)
            && join.protocols.iter().any(is_common);
        if fits { Ok(()) } else { Err(Error::InconsistentProtocol) }
    }

    /// Returns true if a known member's join needs no rebalance.
    fn keeps_generation(&self, before: &Join, join: &Join) -> bool {
        if join.member.id.is_empty() {
            // A static member has restarted. Its metadata differs, because it owns no partition now.
            return self.state == Stable
                && before.topics == join.topics
                && metadata(join, &self.protocol).is_some();
        }
        // A leader joins again when a topic has gained partitions.
        let is_retry =
            self.state == CompletingRebalance || self.state == Stable && self.leader != join.member.id;
        is_retry && before.protocols == join.protocols
    }

    fn begin_rebalance(&mut self, now: Timestamp) {
        if self.members.is_empty() {
            (self.state, self.protocol) = (Empty, String::new());
            self.generation = self.generation.saturating_add(1);
        } else if self.state != PreparingRebalance {
            self.not_before = if self.state == Empty { now.after(FIRST_DELAY) } else { now };
            self.enter(PreparingRebalance, now);
        }
    }

    /// Changes the phase, which answers every join or sync that waits.
    fn enter(&mut self, state: GroupState, now: Timestamp) {
        assert!(!self.members.is_empty(), "a Kafka group without members stays empty");
        (self.state, self.deadline) = (state, now.after(self.rebalance_timeout()));
        for member in self.members.values_mut().filter(|member| member.is_waiting) {
            member.is_waiting = false;
            member.renew(now);
        }
    }

    fn rebalance_timeout(&self) -> Nanos {
        self.members
            .values()
            .map(|member| member.join.rebalance_timeout)
            .fold(*SESSION_TIMEOUTS.start(), Nanos::max)
    }

    /// Returns the assignor that most members prefer among those that all support.
    fn vote(&self) -> String {
        let joins = || self.members.values().map(|member| &member.join);
        let offered = joins().take(1).flat_map(|join| &join.protocols).map(|(name, _)| name);
        let common: Vec<&String> =
            offered.filter(|name| joins().all(|join| metadata(join, name).is_some())).collect();
        let prefers = |join: &Join, name: &String| {
            join.protocols.iter().map(|(own, _)| own).find(|own| common.contains(own)) == Some(name)
        };
        let winner =
            common.iter().rev().max_by_key(|name| joins().filter(|join| prefers(join, name)).count());
        winner.copied().cloned().unwrap_or_default()
    }
}

impl Member {
    fn renew(&mut self, now: Timestamp) {
        self.expires = now.after(self.join.session_timeout);
    }
}

fn metadata<'a>(join: &'a Join, protocol: &str) -> Option<&'a Blob> {
    join.protocols.iter().find(|(name, _)| name == protocol).map(|(_, metadata)| metadata)
}

fn join_bytes(join: &Join) -> usize {
    let protocols = join.protocols.iter().map(|(name, metadata)| name.len() + metadata.0.len());
    let texts = join.topics.iter().chain([&join.client_id, &join.client_host]).map(String::len);
    protocols.chain(texts).map(|bytes| bytes + 32).sum::<usize>() + MEMBER_BYTES
}

/// The time for which the first rebalance waits, because consumers often start together.
const FIRST_DELAY: Nanos = Nanos::from_millis(500);
const PROTOCOLS_MAX: usize = 16;
/// The size of a member's ids and times.
const MEMBER_BYTES: usize = 1024;
