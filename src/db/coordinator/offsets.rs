//! The committed offsets of Kafka groups: commits, deletions, expiry and listings.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use super::commands::{CommittedOffset, MemberRef, TopicPartition};
use super::error::{CoordinatorError as Error, METADATA_BYTES_MAX};
use super::records::{Group, offset_bytes};
use super::views::{CoordinatorAnswer as Answer, GroupState, Positions};
use super::{Cluster, Coordinated, Coordinator};
use chronon_core::types::{Nanos, Timestamp};

impl Coordinator {
    pub(super) fn positions_after(&self, name: &String) -> Positions {
        let mut page = Positions { revision: self.summary.revision, groups: Vec::new() };
        let mut count = 0;
        let later = self.groups.range(Bound::Excluded(name));
        for (name, group) in later.filter(|(_, group)| !group.offsets.is_empty()) {
            if count >= PAGE_OFFSETS {
                break;
            }
            count += 1 + group.offsets.len();
            let offsets = group.offsets.iter().map(|(at, (committed, _))| (at.clone(), committed.offset));
            page.groups.push((name.clone(), offsets.collect()));
        }
        page
    }
}

impl Group {
    pub(super) fn commit(
        &mut self,
        member: &MemberRef,
        offsets: Vec<(TopicPartition, CommittedOffset)>,
        (cluster, mut room): (&dyn Cluster, usize),
        (revision, now): (u64, Timestamp),
    ) -> Coordinated {
        // A client that assigns partitions by itself may commit while the group has no members.
        if member.generation >= 0 || !self.is_empty() {
            self.membership.check_generation(member)?;
        }
        if self.membership.state == GroupState::CompletingRebalance {
            return Err(Error::Rebalancing);
        }
        let store = |(at, offset): (TopicPartition, CommittedOffset)| {
            self.check_offset((&at, &offset), cluster, &mut room)?;
            self.store_offset(at, offset, revision);
            self.used_at = now;
            Ok(())
        };
        Ok(Answer::Each(offsets.into_iter().map(store).collect()))
    }

    pub(super) fn store_offset(&mut self, at: TopicPartition, offset: CommittedOffset, revision: u64) {
        self.notes.left_at.remove(&at.0);
        self.offsets.insert(at, (offset, revision));
    }

    /// Checks an offset, and takes the growth that it causes from `room`.
    pub(super) fn check_offset(
        &self,
        (at, offset): (&TopicPartition, &CommittedOffset),
        cluster: &dyn Cluster,
        room: &mut usize,
    ) -> Result<(), Error> {
        if !cluster.has_partition(at) {
            return Err(Error::UnknownPartition);
        }
        if offset.metadata.len() > METADATA_BYTES_MAX {
            return Err(Error::MetadataTooLong);
        }
        let before = self.offsets.get(at).map_or(0, |(known, _)| offset_bytes(at, known));
        *room = room.checked_sub(offset_bytes(at, offset).saturating_sub(before)).ok_or(Error::TooLarge)?;
        Ok(())
    }

    /// Deletes offsets in topics to which no member subscribes.
    pub(super) fn delete_offsets(
        &mut self,
        partitions: &[TopicPartition],
        cluster: &dyn Cluster,
    ) -> Coordinated {
        let subscribed = self.membership.subscriptions().ok_or(Error::GroupInUse)?;
        let mut results = Vec::with_capacity(partitions.len());
        for at in partitions {
            results.push(if !cluster.has_partition(at) {
                Err(Error::UnknownPartition)
            } else if subscribed.contains(&at.0) {
                Err(Error::Subscribed)
            } else {
                self.offsets.remove(at);
                Ok(())
            });
        }
        Ok(Answer::Each(results))
    }

    /// Drops the offsets in topics that have had neither a subscriber nor a commit for `lifetime`, while the group
    /// has members. Their heartbeats cause this, so it needs no timer.
    pub(super) fn expire_left_offsets(&mut self, lifetime: Nanos, now: Timestamp) {
        let left_at = core::mem::take(&mut self.notes.left_at);
        let Some(subscribed) = self.membership.subscriptions().filter(|topics| !topics.is_empty()) else {
            return;
        };
        let topics = self.offsets.keys().map(|(topic, _)| topic);
        let left = BTreeSet::from_iter(topics.filter(|topic| !subscribed.contains(topic)));
        let mut expired = BTreeSet::new();
        for topic in left {
            let since = left_at.get(topic).copied().unwrap_or(now);
            if self.membership.state == GroupState::Stable && now.since(since) >= lifetime {
                expired.insert(topic.clone());
            } else {
                self.notes.left_at.insert(topic.clone(), since);
            }
        }
        self.offsets.retain(|(topic, _), _| !expired.contains(topic));
    }
}

/// The offsets in a page, from which it takes no further group.
const PAGE_OFFSETS: usize = 2000;
