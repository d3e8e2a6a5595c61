//! Listings and streams of events. Each row must have existed during the call, and each row that has
//! existed all the time must be there, once and in order.

use chronon_broker::api::{
    EventFilter, Item, Letter, LetterOrder, ListDead, ListDue, ListEvents, ListScheduled, ListedEvent, Page,
    Request, StoredEvent, Tail,
};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{GroupId, Timestamp};
use chronon_db::catalog::access::Action;
use chronon_db::events::{EventStatus, KeptFrom, KeptView, Stored};

use super::super::call::{Listing, Row};
use super::super::jobs::admits;
use super::super::logs::Place;
use super::super::window::Window;
use super::Judge;

/// The rows that a listing may have, and those that it must have.
#[derive(Default)]
struct Expected {
    possible: SortedMap<Row, (GroupId, Stored)>,
    required: SortedSet<Row>,
    /// The rows that exist at the end of the call.
    latest: SortedSet<Row>,
}

impl Expected {
    /// Adds the rows of a partition in each of its states.
    fn add(&mut self, place: &Place, is_required: bool, versions: Vec<Vec<(Row, Stored)>>) {
        let mut counts: SortedMap<Row, usize> = SortedMap::new();
        for (row, stored) in versions.iter().flatten() {
            self.possible.insert(*row, (place.group, *stored));
            *counts.entry(*row).or_default() += 1;
        }
        if is_required {
            self.latest.extend(versions.last().into_iter().flatten().map(|(row, _)| *row));
        }
        let lasting = counts.into_iter().filter(|(_, count)| is_required && *count == versions.len());
        self.required.extend(lasting.map(|(row, _)| row));
    }
}

impl Judge<'_> {
    pub(super) fn list_scheduled(
        &mut self,
        call: &ListScheduled,
        page: &Page<StoredEvent>,
    ) -> Option<Listing> {
        let mut expected = Expected::default();
        self.add_scheduled(&mut expected, &call.topic, true, by_due_time);
        let rows = page
            .rows
            .iter()
            .map(|event| (by_due_time(event.partition.id, event.due_ms, event.offset), event));
        self.page(&expected, rows.collect(), call.limit, &page.next)
    }

    pub(super) fn list_due(&mut self, call: &ListDue, page: &Page<StoredEvent>) -> Option<Listing> {
        let mut expected = Expected::default();
        for topic in self.window.logs.catalog().topics.keys() {
            if self.some_viewer(|viewer| viewer.may(Action::Read, topic, None)) {
                // The caller's rights may have changed since an earlier page.
                let is_required =
                    self.window.catalogs().all(|catalog| catalog.access == self.window.logs.catalog().access)
                        && self.all_viewers(|viewer| viewer.may(Action::Read, topic, None));
                self.add_scheduled(&mut expected, topic, is_required, by_due_time);
            }
        }
        let rows = page
            .rows
            .iter()
            .map(|event| (by_due_time(event.partition.id, event.due_ms, event.offset), event));
        self.page(&expected, rows.collect(), call.limit, &page.next)
    }

    pub(super) fn list_events(
        &mut self,
        call: &ListEvents,
        filter: &EventFilter,
        page: &Page<ListedEvent>,
    ) -> Option<Listing> {
        let mut expected = Expected::default();
        match call.status {
            EventStatus::Scheduled => self.add_scheduled(&mut expected, &call.topic, true, by_partition),
            // A listing by due time goes by the statuses of the retained events.
            EventStatus::Dead if filter.due_from_ms.or(filter.due_before_ms).is_none() => {
                self.add_dead(&mut expected, &call.topic, &call.group, LetterOrder::Position)
            }
            status => self.add_kept(&mut expected, &call.topic, &call.group, |_, row, shown| match status {
                EventStatus::Ready => !row.ended && !shown.is_final(),
                _ => shown == status,
            }),
        }
        if *filter != EventFilter::default() {
            self.apply_filter(&mut expected, call.status, filter);
        }
        let row = |listed: &ListedEvent| match listed.seq {
            Some(seq) => by_position(listed.event.partition.id, seq, listed.event.offset),
            None => by_partition(listed.event.partition.id, listed.event.due_ms, listed.event.offset),
        };
        let rows = page.rows.iter().map(|listed| (row(listed), &listed.event));
        self.page(&expected, rows.collect(), call.limit, &page.next)
    }

    pub(super) fn list_dead(&mut self, call: &ListDead, page: &Page<Letter>) -> Option<Listing> {
        let mut expected = Expected::default();
        self.add_dead(&mut expected, &call.topic, &call.group, call.order);
        page.rows.iter().for_each(|letter| self.letter(&call.group, letter));
        let row = |letter: &Letter| {
            in_order(
                call.order,
                letter.letter.at,
                by_position(letter.event.partition.id, letter.seq, letter.event.offset),
            )
        };
        let rows = page.rows.iter().map(|letter| (row(letter), &letter.event));
        self.page(&expected, rows.collect(), call.limit, &page.next)
    }

    /// Only the first event of a page may exceed the bytes that are left, and no page follows once none are.
    fn synced_pages(&mut self, bytes_max: usize) {
        let pages = self.call.items.iter().filter_map(|item| match item {
            Item::Synced { events, .. } => Some(events),
            _ => None,
        });
        let mut room = bytes_max;
        for (index, events) in pages.enumerate() {
            let bytes: usize = events.iter().map(|event| event.event.payload.as_slice().len()).sum();
            let is_allowed = (index == 0 || room > 0) && (events.len() <= 1 || bytes <= room);
            self.expect(is_allowed, || {
                format!(
                    "page {index} of a sync to keep to {room} bytes, but it has {bytes} in {} events",
                    events.len()
                )
            });
            room = room.saturating_sub(bytes);
        }
    }

    /// Checks the items of a replay, a tail or a sync. One that `has_ended` must have all of its events.
    pub(super) fn replayed(&mut self, has_ended: bool) {
        let mut rows = Vec::new();
        for item in &self.call.items {
            match item {
                Item::Replayed(events) => rows.extend(events.iter().map(|(seq, event)| (Some(*seq), event))),
                Item::Synced { events, .. } => rows.extend(events.iter().map(|event| (None, event))),
                _ => {}
            }
        }
        let payload_bytes: usize = rows.iter().map(|(_, event)| event.event.payload.as_slice().len()).sum();
        let mut expected = Expected::default();
        let is_cut = match &self.call.request {
            Request::Replay(call) => {
                self.add_kept(&mut expected, &call.topic, "", |place, row, _| {
                    [-1, 0, place.id, place.position() as i32].contains(&call.partition_id)
                        && is_from(row, call.from)
                        && call.until.is_none_or(|until| row.at < until)
                });
                self.expect(rows.len() as u64 <= call.count, || format!("no {} events", rows.len()));
                rows.len() as u64 == call.count
            }
            Request::Tail(call) => {
                self.add_kept(&mut expected, &call.topic, "", |place, row, _| {
                    is_from(row, tail_start(&call.next_seqs, call.since, place))
                });
                true
            }
            Request::SyncPartition(call) => {
                self.synced_pages(call.bytes_max);
                let Some(synced) = self.window.logs.place(call.partition_id) else { return };
                self.add_kept(&mut expected, &synced.topic, "", |place, row, _| {
                    place.id == synced.id && row.seq >= call.from_seq
                });
                // A sync ends at an open transaction, because the next one would begin behind its records.
                for page in self.window.pages(&synced).iter().filter(|page| page.stable_end < page.end) {
                    expected.required.retain(|row| row.rank.2 < page.stable_end);
                }
                payload_bytes >= call.bytes_max
            }
            _ => unreachable!("only these calls replay"),
        };

        let mut last_rows: SortedMap<i32, Row> = SortedMap::new();
        for (seq, event) in rows {
            let mut candidates = expected.possible.keys();
            let found =
                candidates.find(|row| (row.partition_id, row.offset) == (event.partition.id, event.offset));
            let seq = seq.or(found.map(|row| row.rank.2)).unwrap_or(u64::MAX);
            let row = by_position(event.partition.id, seq, event.offset);
            self.row(&expected, row, event);
            // `row` accepts an event without a position only if its topic was deleted meanwhile.
            if seq == u64::MAX {
                continue;
            }
            let last = last_rows.insert(row.partition_id, row);
            self.expect(last < Some(row), || format!("ascending positions, not {row:?} after {last:?}"));
            expected.required.remove(&row);
            // Positions are given in order, so an event between two rows existed when the second was sent. Only a
            // replay may pass an open transaction.
            if let Some(last) = last
                && !matches!(self.call.request, Request::Replay(_))
            {
                let skipped = expected.latest.iter().find(|other| last < **other && **other < row);
                self.expect(skipped.is_none(), || format!("the event {skipped:?} before {row:?}"));
            }
        }
        let is_owed = |row: &&Row| has_ended && !is_cut || last_rows.get(&row.partition_id) > Some(row);
        let missing = expected.required.iter().find(is_owed);
        self.expect_by("ReadsComplete", missing.is_none(), || format!("the event {missing:?}"));
    }

    fn apply_filter(&self, expected: &mut Expected, status: EventStatus, filter: &EventFilter) {
        let Expected { possible, required, .. } = expected;
        possible.retain(|row, (group, stored)| {
            let place = self.window.logs.place(row.partition_id).expect("the partition has existed");
            let due_ms = match status {
                EventStatus::Scheduled => row.rank.1,
                _ => self.window.kept_at(&place, row.rank.2).expect("the row was listed").due_ms,
            };
            let content = self.window.logs.content(*group, *stored).expect("the log has the event");
            let verdict = admits(filter, due_ms, &content);
            if verdict != Some(true) {
                required.remove(row);
            }
            verdict != Some(false)
        });
    }

    fn page(
        &mut self,
        expected: &Expected,
        rows: Vec<(Row, &StoredEvent)>,
        limit: u32,
        next: &str,
    ) -> Option<Listing> {
        self.expect(limit == 0 || rows.len() <= limit as usize, || format!("no {} rows", rows.len()));
        let mut listing = self.call.listing.clone();
        for (row, event) in rows {
            self.row(expected, row, event);
            let last = listing.rows.last().copied();
            self.expect(last < Some(row), || format!("ascending rows, not {row:?} after {last:?}"));
            listing.rows.push(row);
        }
        let is_owed = |row: &&Row| next.is_empty() || listing.rows.last() > Some(row);
        let missing = expected.required.iter().filter(is_owed).find(|row| !listing.rows.contains(row));
        self.expect_by("ReadsComplete", missing.is_none(), || format!("the event {missing:?}"));
        (!next.is_empty()).then_some(listing)
    }

    fn row(&mut self, expected: &Expected, row: Row, event: &StoredEvent) {
        if self.place_of(&event.partition).is_none() {
            return;
        }
        match expected.possible.get(&row) {
            Some((group, stored)) => self.same_content(&event.event, *group, *stored),
            None => self.expect(false, || format!("only the events that were asked for, not {row:?}")),
        }
    }

    fn add_scheduled(
        &self,
        expected: &mut Expected,
        topic: &str,
        is_required: bool,
        order: fn(i32, i64, u64) -> Row,
    ) {
        for (place, is_lasting) in self.listed_places(topic) {
            let versions = self.window.scheduled(&place).into_iter().map(|rows| {
                rows.iter().map(|row| (order(place.id, row.due_ms, row.offset), row.stored)).collect()
            });
            expected.add(&place, is_required && is_lasting, versions.collect());
        }
    }

    fn add_dead(&self, expected: &mut Expected, topic: &str, group: &str, order: LetterOrder) {
        for (place, is_lasting) in self.listed_places(topic) {
            let versions = self.window.dead(&place, group).into_iter().map(|rows| {
                rows.iter()
                    .map(|row| {
                        (
                            in_order(order, row.letter.at, by_position(place.id, row.seq, row.offset)),
                            row.stored,
                        )
                    })
                    .collect()
            });
            expected.add(&place, is_lasting, versions.collect());
        }
    }

    /// `is_wanted` gets each event's status in `group`, or over all groups if that is empty.
    fn add_kept(
        &self,
        expected: &mut Expected,
        topic: &str,
        group: &str,
        is_wanted: impl Fn(&Place, &KeptView, EventStatus) -> bool,
    ) {
        for (place, is_lasting) in self.listed_places(topic) {
            let mut versions = Vec::new();
            for mut rows in self.window.kept(&place, group) {
                rows.retain(|(row, statuses)| {
                    is_wanted(&place, row, *statuses.deliveries.first().unwrap_or(&statuses.event))
                });
                versions.push(
                    rows.iter()
                        .map(|(row, _)| (by_position(place.id, row.seq, row.offset), row.stored))
                        .collect(),
                );
            }
            expected.add(&place, is_lasting, versions);
        }
    }

    /// Returns the partitions of a topic, each with true if it has existed all the time.
    fn listed_places(&self, topic: &str) -> Vec<(Place, bool)> {
        let lasting_count = self.window.lasting_places(topic).len();
        let places = self.window.places(topic).into_iter().enumerate();
        places.map(|(index, place)| (place, index < lasting_count)).collect()
    }
}

/// Returns true if a call asks for the next page of an earlier one.
pub(in super::super) fn continues_a_listing(request: &Request) -> bool {
    match request {
        Request::ListScheduled(call) => !call.page.is_empty(),
        Request::ListDue(call) => !call.page.is_empty(),
        Request::ListEvents(call) => !call.page.is_empty(),
        Request::ListDead(call) => !call.page.is_empty(),
        Request::SearchEvents(call) => !call.listing.page.is_empty(),
        _ => false,
    }
}

fn by_due_time(partition_id: i32, due_ms: i64, offset: u64) -> Row {
    Row { rank: (due_ms, partition_id.into(), offset), partition_id, offset }
}

fn by_partition(partition_id: i32, due_ms: i64, offset: u64) -> Row {
    Row { rank: (partition_id.into(), due_ms, offset), partition_id, offset }
}

fn by_position(partition_id: i32, seq: u64, offset: u64) -> Row {
    Row { rank: (partition_id.into(), 0, seq), partition_id, offset }
}

/// Ranks a dead letter, whose `row` is ranked by position.
fn in_order(order: LetterOrder, died_at: Timestamp, row: Row) -> Row {
    if order == LetterOrder::Position {
        return row;
    }
    Row { rank: (-died_at.as_nanos().cast_signed(), row.partition_id.into(), row.rank.2), ..row }
}

/// Returns the partition and the position of each event that a tail has yet to stream. An open transaction may hold
/// the later ones back.
pub(in super::super) fn owed_by_tail(
    call: &Tail,
    items: &[Item],
    present: Window<'_>,
    places: &[Place],
) -> Vec<(i32, u64)> {
    let mut owed = Vec::new();
    for place in places {
        let replayed =
            items.iter().flat_map(|item| if let Item::Replayed(events) = item { &events[..] } else { &[] });
        let last = replayed.filter(|(_, event)| event.partition.id == place.id).map(|(seq, _)| *seq).max();
        let start = tail_start(&call.next_seqs, call.since, place);
        let stable_end = present.pages(place)[0].stable_end;
        let mut rows = present.kept(place, "").remove(0).into_iter().map(|(row, _)| row);
        let next = rows.find(|row| is_from(row, start) && Some(row.seq) > last && row.seq < stable_end);
        owed.extend(next.map(|row| (place.id, row.seq)));
    }
    owed
}

fn is_from(row: &KeptView, from: KeptFrom) -> bool {
    match from {
        KeptFrom::Seq(seq) => row.seq >= seq,
        KeptFrom::Time(time) => row.at >= time,
    }
}

fn tail_start(next_seqs: &[(i32, u64)], since: Timestamp, place: &Place) -> KeptFrom {
    let next = next_seqs.iter().find(|(id, _)| *id == place.id);
    next.map_or(KeptFrom::Time(since), |(_, seq)| KeptFrom::Seq(*seq))
}
