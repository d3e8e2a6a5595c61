//! An index of the scheduled events that have a partition key, by message id alone.
//!
//! A name is a hash over partition key and message id, so a user who knows only the id cannot find
//! such an event. The index lets `schedule cancel` and `event show` name the missing key.

use core::ops::Bound;

use crate::events::ids::Fate;
use crate::events::name::NameTag;
use crate::events::schedule::Slot;
use chronon_core::collections::PersistentMap;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct KeyedEvents {
    /// Due times, by the tag of the bare message id and the offset.
    due_ms: PersistentMap<(NameTag, u64), i64>,
    /// The tag of the bare message id, by offset.
    ids: PersistentMap<u64, NameTag>,
}

impl KeyedEvents {
    pub(in crate::events) fn add(&mut self, id: NameTag, slot: Slot) {
        self.due_ms.insert((id, slot.offset), slot.due_ms);
        self.ids.insert(slot.offset, id);
    }

    /// Returns the tag of a scheduled event's bare message id, if the event has a partition key.
    pub(in crate::events) fn id_of(&self, offset: u64) -> Option<NameTag> {
        self.ids.get(&offset).copied()
    }

    pub(in crate::events) fn remove(&mut self, offset: u64) {
        if let Some(id) = self.ids.remove(&offset) {
            self.due_ms.remove(&(id, offset));
        }
    }

    /// Follows an event to its new due time, or removes it once it is no longer scheduled.
    pub(in crate::events) fn set_fate(&mut self, offset: u64, fate: Fate) {
        let Some(id) = self.ids.get(&offset).copied() else { return };
        if let Fate::Scheduled { due_ms } = fate {
            self.due_ms.insert((id, offset), due_ms);
        } else {
            self.remove(offset);
        }
    }

    /// Returns the schedule slots of the events with this message id.
    pub(in crate::events) fn of(&self, id: NameTag) -> impl Iterator<Item = Slot> {
        let from = self.due_ms.range(Bound::Included(&(id, 0)));
        from.take_while(move |((other, _), _)| *other == id).map(|(key, due_ms)| slot(*key, *due_ms))
    }

    /// Forgets one event of a deleted topic. Returns false if there is none.
    pub(in crate::events) fn forget_any(&mut self) -> bool {
        self.ids.pop_first().and_then(|(offset, id)| self.due_ms.remove(&(id, offset))).is_some()
    }

    /// Returns the snapshot rows after the one with this tag and offset.
    pub(in crate::events) fn saved(
        &self,
        after: Option<(NameTag, u64)>,
    ) -> impl Iterator<Item = (NameTag, Slot)> {
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        self.due_ms.range(from).map(|(key, due_ms)| (key.0, slot(*key, *due_ms)))
    }
}

fn slot((_, offset): (NameTag, u64), due_ms: i64) -> Slot {
    Slot { due_ms, offset }
}
