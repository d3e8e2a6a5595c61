//! A key-value store whose entries expire, and move to disk. It has one table, with one lane by expiry time.

use alloc::vec::Vec;
use core::ops::Bound;

use bytes::Bytes;

use crate::codec;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::PersistentMap;
use crate::kernel::runs::{ColdTable, Needs, Row, RowBatch, RowKey, TablePart, Tiered, Upcoming};
use crate::kernel::{ApplyContext, ChrApplication, Chunk, Cursor, Event, QueryContext, Schema};
use crate::types::{GroupInit, Timestamp, u64_of};

#[derive(Clone, Copy)]
pub(super) struct Pantry;

#[derive(Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) enum Order {
    Put { key: u64, value: u64, lasts_ms: u64 },
    Delete { key: u64 },
}

#[derive(Clone, Default)]
pub(super) struct Shelves {
    /// The key and the value of each entry, by its expiry time and the number of its write.
    entries: PersistentMap<RowKey, (u64, u64)>,
    places: PersistentMap<u64, RowKey>,
    writes: u64,
    pub cold: ColdTable,
}

/// The whole snapshot, which is small in these tests.
type Saved = (u64, Vec<(RowKey, (u64, u64))>, Vec<TablePart>);

impl Shelves {
    pub(super) fn hot_rows(&self) -> u64 {
        u64_of(self.entries.len())
    }

    fn insert(&mut self, place: RowKey, (key, value): (u64, u64)) {
        self.entries.insert(place, (key, value));
        self.places.insert(key, place);
    }

    fn remove(&mut self, key: u64) -> Option<u64> {
        Some(self.entries.remove(&self.places.remove(&key)?)?.1)
    }
}

impl Tiered for Shelves {
    fn tables(&self) -> Vec<(u64, u64)> {
        Vec::from([(TABLE, self.hot_rows())])
    }

    fn table(&self, _id: u64) -> Option<&ColdTable> {
        Some(&self.cold)
    }

    fn table_mut(&mut self, _id: u64) -> Option<&mut ColdTable> {
        Some(&mut self.cold)
    }

    fn list(&self, _table: u64, lane: u8, after: Option<RowKey>, batch: &mut RowBatch) {
        for (place, entry) in self.entries.range(after.as_ref().map_or(Bound::Unbounded, Bound::Excluded)) {
            if lane != LANE || batch.is_full() {
                return;
            }
            batch.push(*place, [Some(entry.0), None], &codec::encode(entry));
        }
    }

    fn evict(&mut self, _table: u64, row: Row<'_>) -> bool {
        // Each write has a place of its own, so an entry that is still there has not changed.
        let entry = self.entries.get(&row.key).copied();
        entry.and_then(|(key, _)| self.remove(key)).is_some()
    }

    fn admit(&mut self, _table: u64, row: Row<'_>) {
        self.insert(row.key, codec::decode(row.value).unwrap());
    }
}

impl ChrApplication for Pantry {
    const SCHEMA: Schema = Schema::FIRST;
    type State = Shelves;
    type QueryRequest = u64;
    type QueryResponse = Option<u64>;
    type Error = ();

    fn genesis(&self, _group: &GroupInit) -> Shelves {
        Shelves::default()
    }

    fn apply(&self, state: &mut Shelves, event: Event<'_>, ctx: &mut ApplyContext<'_>) -> Result<Bytes, ()> {
        let now_ms = ctx.timestamp().as_nanos() / MS;
        let Event::Command(body) = event else {
            while let Some((_, &(key, _))) =
                state.entries.first().filter(|(place, _)| place.position <= now_ms)
            {
                state.remove(key);
            }
            return Ok(Bytes::new());
        };
        let order = codec::decode(body).map_err(drop)?;
        let (Order::Put { key, .. } | Order::Delete { key }) = order;
        let before = state.remove(key);
        if let Order::Put { value, lasts_ms, .. } = order {
            state.writes += 1;
            state.insert(RowKey { position: now_ms + lasts_ms, id: state.writes }, (key, value));
        }
        Ok(codec::encode(&before).into())
    }

    fn query(&self, state: &Shelves, key: u64, _ctx: &mut QueryContext) -> Option<u64> {
        Some(state.entries.get(state.places.get(&key)?)?.1)
    }

    fn next_wakeup(&self, state: &Shelves) -> Option<Timestamp> {
        let hot = state.entries.first().map(|(place, _)| *place);
        let first = hot.into_iter().chain(state.cold.first(LANE).map(|row| row.key)).min()?;
        Some(Timestamp::from_nanos(first.position * MS))
    }

    fn tiered<'a>(&self, state: &'a Shelves) -> Option<&'a dyn Tiered> {
        Some(state)
    }

    fn tiered_mut<'a>(&self, state: &'a mut Shelves) -> Option<&'a mut dyn Tiered> {
        Some(state)
    }

    fn declare_for_entry(
        &self,
        _state: &Shelves,
        events: &[Upcoming<'_>],
        now: Timestamp,
        needs: &mut Needs,
    ) {
        for event in events {
            let Upcoming::Command(body) = event else {
                needs.range(TABLE, LANE, None, now.as_nanos() / MS, u64::MAX);
                continue;
            };
            if let Ok(Order::Put { key, .. } | Order::Delete { key }) = codec::decode(body) {
                needs.tagged(TABLE, key, u64::MAX);
            }
        }
    }

    fn declare_for_query(&self, _state: &Shelves, key: &u64, needs: &mut Needs) {
        needs.tagged(TABLE, *key, u64::MAX);
    }

    fn snapshot(&self, state: &Shelves, _from: Cursor, out: &mut Chunk) -> Option<Cursor> {
        let entries = state.entries.iter().map(|(place, entry)| (*place, *entry)).collect();
        let saved: Saved = (state.writes, entries, state.cold.parts(None).map(|(_, part)| part).collect());
        codec::encode_to(&saved, out);
        None
    }

    fn restore(&self, state: &mut Shelves, _from: Schema, chunk: &[u8]) -> Result<(), ()> {
        let (writes, entries, parts): Saved = codec::decode(chunk).map_err(drop)?;
        state.writes = writes;
        entries.into_iter().for_each(|(place, entry)| state.insert(place, entry));
        parts.into_iter().all(|part| state.cold.restore(part)).then_some(()).ok_or(())
    }
}

const TABLE: u64 = 0;
const LANE: u8 = 0;
const MS: u64 = 1_000_000;
