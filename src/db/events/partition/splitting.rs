//! A partition's part in splits: the fence of a parent, and the consumer groups of a new child.
//!
//! Invariants:
//! * Behind its fence, a parent takes no published or forwarded event of a moved key. It still
//!   recognizes the duplicates of those that it has.
//! * Only a restore, a recurring schedule, or the replacement of one of its events gives it another.

use alloc::vec::Vec;

use crate::events::agenda::Agenda;
use crate::events::api::answer::Published;
use crate::events::api::error::{EventsError, Refusal};
use crate::events::api::split::{InheritedGroup, KeyHalf, MovedEvent, SplitKey};
use crate::events::api::values::{Source, Stored};
use crate::events::group::Moment;
use crate::events::in_place::EventInPlace;
use crate::events::name::EventHashes;
use crate::events::partition::{IDS_FORGOTTEN_AT_ONCE, Partition};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Timestamp;

/// The splits that a partition has taken part in. The default has none.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Splits {
    /// The keys that have moved to its children.
    pub fence: Vec<KeyHalf>,
    /// The last time at which it may have taken an id of a moved key, until it has forgotten them all.
    pub holds_moved_since: Option<Timestamp>,
    pub has_inherited: bool,
}

impl Partition {
    /// Adds keys to the fence. This is idempotent.
    pub(in crate::events) fn fence(&mut self, half: KeyHalf, now: Timestamp) {
        if !self.splits.fence.contains(&half) {
            self.splits.fence.push(half);
            self.note_moved_ids(now);
        }
    }

    /// Creates the parent's consumer groups, and returns true. It does so only once, because a
    /// delayed command would undo later changes.
    ///
    /// # Errors
    /// A group's name or options are invalid, or there are too many groups.
    pub(in crate::events) fn inherit(
        &mut self,
        groups: &[InheritedGroup],
        moment: Moment,
    ) -> Result<bool, EventsError> {
        if self.splits.has_inherited {
            return Ok(false);
        }
        // A refused command must leave the state unchanged.
        let mut child = self.clone();
        for InheritedGroup { name, options, is_paused } in groups {
            let number = child.group_or_new(name, options, true, moment)?;
            if let Some(group) = child.groups.get_mut(&number) {
                group.head.is_paused |= is_paused;
            }
        }
        child.splits.has_inherited = true;
        *self = child;
        Ok(true)
    }

    /// Like [`Self::publish`], for an event that was routed here by its key.
    pub(in crate::events) fn publish_routed(
        &mut self,
        (event, hashes): (&EventInPlace<'_>, EventHashes),
        stored: Stored,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Published {
        let name = hashes.name;
        let window = self.config.dedup_window;
        let older = self.ids.older;
        // A restore adds ids to a parent that has none at first, so the window must pass too.
        self.splits.holds_moved_since.take_if(|since| older.is_empty() && moment.now.since(*since) >= window);
        if self.log.staged_count() > 0
            && self.log.staged_as(name).is_some()
            && self.holder_of(name, moment.now).is_none()
        {
            return Published::Refused(Refusal::IdInTransaction);
        }
        if !event.job.is_foreign && !self.has_moved(event) {
            return self.publish((event, hashes), stored, moment, agenda);
        }
        self.forget_old_ids(moment.now, IDS_FORGOTTEN_AT_ONCE);
        let original = self.holder_of(name, moment.now).filter(|_| !event.allow_duplicate);
        original.map_or(Published::KeyMoved, |named| Published::Duplicate { offset: named.offset })
    }

    /// Returns true if the event's key is behind the fence.
    pub(in crate::events) fn has_moved(&self, event: &EventInPlace<'_>) -> bool {
        if self.splits.fence.is_empty() {
            return false;
        }
        let key = SplitKey::new(
            event.ordering_key,
            event.partition_key,
            event.job.options.as_deref(),
            event.message_id,
        );
        self.splits.fence.iter().any(|half| half.contains(key))
    }

    /// Records that any of the ids so far may belong to a moved key.
    pub(in crate::events) fn note_moved_ids(&mut self, now: Timestamp) {
        if !self.splits.fence.is_empty() {
            self.ids.count_older_than(self.next_offset);
            self.splits.holds_moved_since = Some(now);
        }
    }

    /// Returns false once the partition has forgotten every id of a moved key.
    pub(in crate::events) fn holds_moved_ids(&self) -> bool {
        self.splits.holds_moved_since.is_some() || self.log.staged_count() > 0
    }

    /// Returns false if a command with this event would certainly be answered with "moved".
    pub(in crate::events) fn may_know(&self, source: Option<&Source>, event: &MovedEvent) -> bool {
        let has_arrived = source.zip(event.grant).is_some_and(|(source, grant)| {
            self.sources.values().any(|known| known.from.source == *source && known.may_know(grant))
        });
        has_arrived || self.ids.get(event.name).is_some() || self.log.staged_as(event.name).is_some()
    }
}
