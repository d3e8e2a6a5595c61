//! The snapshot format of the events application: an ordered stream of rows that can resume after
//! any row.
//!
//! ```text
//! deleted topics
//! for each partition:
//!     header, names, scheduled events, expiry times, recurring schedules, ready events
//!     for each forwarding source: header, received events
//!     for each consumer group: header, members and deliveries
//!     options and outcomes of jobs
//!     the runs on disk
//! ```
//!
//! Schema 2 adds a first row that marks it, rows for transactions after the deleted topics, and rows
//! for splits, the log state and fates before a partition's names. Schema 3 writes the tagged form of
//! a partition's header and of received events.
//! A row belongs to the last partition, and to the last source or group, before it. Restoring
//! rebuilds the agenda from the rows.

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Bound;

use super::EventsState;
use crate::events::agenda::Alarm;
use crate::events::api::error::{EventsError, Refusal};
use crate::events::backlog::Ready;
use crate::events::format::{Carriers, Envelope};
use crate::events::forwarding_dedup::{ForwardDedup, Origin, Received};
use crate::events::gaps::Gaps;
use crate::events::group::{self, Group, GroupRow, GroupRowKey};
use crate::events::history::{HistoryKey, HistoryRow};
use crate::events::ids::{Fate, Named, OlderNames, Sweep};
use crate::events::job_state::{JobRow, JobRowKey};
use crate::events::log_state::{LogKey, LogRow, ParticipantKey, ParticipantRow};
use crate::events::name::{NameHash, NameTag};
use crate::events::partition::Partition;
use crate::events::partition::cold::{ColdRow, ColdRowKey};
use crate::events::partition::splitting::Splits;
use crate::events::rebuild::Rebuilds;
use crate::events::recurring::Recurring;
use crate::events::schedule::{Record, Slot};
use crate::events::seqs::{SavedStretch, parts_of};
use crate::events::topic::TopicConfig;
use crate::model::{Feature, PartitionName};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::kernel::{Chunk, Cursor, NoRows, Schema, read_rows, write_rows};
use chronon_core::types::{Op, TimeReset, Timestamp};

/// A snapshot row. Rows are numerous and often moved, so large, rare variants are boxed.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
enum Row {
    FoldedPartition(Box<Head>),
    Name(NameHash, Accepted),
    Scheduled(Record),
    Expires(u64, i64),
    Recurring(u32, Box<Recurring>),
    Ready(u64, Ready),
    Group(u32, Box<group::Head>),
    Of(GroupRow),
    Closed(u32, Op),
    Source(u32, Box<Origin>),
    FoldedReceived(u64, Op, Option<Box<Refusal>>),
    TracksFates,
    Duplicate(NameTag, Accepted),
    Keyed(NameTag, Slot),
    AcknowledgedEarlier(u64),
    Splits(Box<(Splits, OlderNames)>),
    Log(Box<LogRow>),
    Transaction(Box<ParticipantRow>),
    Partition(Box<(Head, Envelope)>),
    Received(u64, Received),
    ForgottenIds(u64),
    Gaps(Box<Gaps>),
    /// It stands for `TracksFates` too.
    Rebuilds(Rebuilds),
    Job(Box<JobRow>),
    Cold(ColdRow),
    History(Box<HistoryRow>),
    ManyAcknowledgedEarlier(SavedStretch),
    /// A name whose window begins after its acceptance.
    DelayedName(NameHash, Named),
    /// It stands for `ForgottenIds` too.
    Sweep(u64, Sweep),
}

/// An entry of the id table whose window begins at its acceptance.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
struct Accepted {
    offset: u64,
    at: Timestamp,
    fate: Fate,
}

impl Accepted {
    fn of(named: Named) -> Self {
        Self { offset: named.offset, at: named.accepted_at, fate: named.fate }
    }

    fn named(self) -> Named {
        Named::new(self.offset, self.at, self.fate)
    }
}

/// The fields of a partition other than its collections.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
struct Head {
    number: u32,
    name: PartitionName,
    config: TopicConfig,
    next_offset: u64,
    next_seq: u64,
    retain_at: Option<Timestamp>,
    id: u32,
    closes: Option<Timestamp>,
}

impl Head {
    fn carriers(&mut self) -> Carriers<'_> {
        Carriers { names: vec![&mut self.name], config: Some(&mut self.config) }
    }

    /// Both alarms fire at once, and then set themselves anew.
    fn reset_time(&mut self, reset: TimeReset) {
        self.retain_at.iter_mut().chain(&mut self.closes).for_each(|at| reset.clamp(at));
    }

    fn into_row(mut self, schema: Schema) -> Row {
        if !schema.has(Feature::TaggedForm) {
            return Row::FoldedPartition(Box::new(self));
        }
        let envelope = Envelope::lift(self.carriers());
        Row::Partition(Box::new((self, envelope)))
    }
}

/// The key of a row within its partition. Rows are written in this order.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
enum RowKey {
    Head,
    Gaps,
    ForgottenIds,
    Splits,
    Log(LogKey),
    Duplicate((NameTag, u64)),
    Keyed((NameTag, u64)),
    AcknowledgedEarlier(u64),
    Name(NameHash),
    Scheduled(Slot),
    Expires(u64),
    Recurring(u32),
    Ready(u64),
    /// A source's header, with `None`, precedes its received events.
    Source(u32, Option<u64>),
    Group(u32, GroupRowKey),
    /// A deleted topic. These rows use partition number 0, so they come first.
    Closed(u32),
    /// These rows use partition number 0 too.
    Transaction(ParticipantKey),
    /// These follow a partition's consumer groups.
    Job(JobRowKey),
    Cold(ColdRowKey),
    /// These rows use partition number 0, and follow the transactions.
    History(HistoryKey),
}

/// Writes one chunk of the rows after `from`. Returns the cursor for the next chunk, if any.
pub(super) fn write(state: &EventsState, from: &Cursor, out: &mut Chunk) -> Option<Cursor> {
    write_rows(rows(state, from.get()), out)
}

/// Restores the rows of one chunk.
///
/// # Errors
/// [`EventsError::Malformed`] if the chunk cannot be decoded, or a row has no parent.
pub(super) fn read(state: &mut EventsState, schema: Schema, slice: &[u8]) -> Result<(), EventsError> {
    let rows: Vec<Row> = read_rows(slice).map_err(|NoRows| EventsError::Malformed)?;
    rows.into_iter().try_for_each(|row| take(state, schema, row)).ok_or(EventsError::Malformed)
}

impl EventsState {
    /// Follows a step back of consensus time. The state passes through its rows, which rebuilds all that derives
    /// from times. Due times and expiry times are the publishers' own, and stay.
    pub(crate) fn reset_time(&mut self, reset: TimeReset) {
        let before = core::mem::take(self);
        for (_, mut row) in rows(&before, None) {
            row.reset_time(reset);
            take(self, before.schema, row).expect("a state's own rows have their parents");
        }
    }
}

impl Row {
    fn reset_time(&mut self, reset: TimeReset) {
        match self {
            Self::FoldedPartition(head) => head.reset_time(reset),
            Self::Partition(tagged) => tagged.0.reset_time(reset),
            Self::Name(_, accepted) | Self::Duplicate(_, accepted) => reset.clamp(&mut accepted.at),
            Self::DelayedName(_, named) => {
                reset.clamp(&mut named.accepted_at);
                reset.clamp(&mut named.window_start);
            }
            Self::Sweep(_, sweep) => sweep.reset_time(reset),
            Self::Ready(_, ready) => {
                reset.clamp(&mut ready.at);
                ready.expires.iter_mut().for_each(|at| Ready::reset_expiry(at, reset));
            }
            Self::Group(_, head) => head.deferred_at.iter_mut().for_each(|at| reset.clamp(at)),
            Self::Of(row) => row.reset_time(reset),
            Self::Recurring(_, schedule) => schedule.reset_time(reset),
            Self::Splits(splits) => splits.0.holds_moved_since.iter_mut().for_each(|at| reset.clamp(at)),
            Self::Log(row) => row.reset_time(reset),
            Self::Job(row) => row.reset_time(reset),
            Self::Cold(row) => row.reset_time(reset),
            Self::Scheduled(_)
            | Self::Expires(..)
            | Self::Closed(..)
            | Self::Source(..)
            | Self::FoldedReceived(..)
            | Self::TracksFates
            | Self::Keyed(..)
            | Self::AcknowledgedEarlier(_)
            | Self::ManyAcknowledgedEarlier(_)
            | Self::Transaction(_)
            | Self::Received(..)
            | Self::ForgottenIds(_)
            | Self::Gaps(_)
            | Self::History(_)
            | Self::Rebuilds(_) => {}
        }
    }
}

/// Consecutive rows of one kind. Sections are boxed, because the compiler instantiates an inner
/// iterator again for each way through the `chain`s and `flat_map`s around it.
type Section<'a> = Box<dyn Iterator<Item = ((u32, RowKey), Row)> + 'a>;

/// Returns the rows after `after`.
fn rows(state: &EventsState, after: Option<(u32, RowKey)>) -> impl Iterator<Item = ((u32, RowKey), Row)> {
    let (number, place) = after.unwrap_or((NO_PARTITION, RowKey::Head));
    let from = if let RowKey::Closed(id) = place { Bound::Excluded(id) } else { Bound::Unbounded };
    let last = if let RowKey::Transaction(last) = place { Some(last) } else { None };
    let last_history = if let RowKey::History(last) = place { Some(last) } else { None };
    let history = (number == NO_PARTITION).then(|| state.history.saved(last_history)).into_iter().flatten();
    let history =
        history.map(|(key, row)| ((NO_PARTITION, RowKey::History(key)), Row::History(Box::new(row))));
    let is_before_history = number == NO_PARTITION && last_history.is_none();
    let transactions = is_before_history.then(|| state.transactions.saved(last)).into_iter().flatten();
    let transactions = transactions
        .map(|(key, row)| ((NO_PARTITION, RowKey::Transaction(key)), Row::Transaction(Box::new(row))));
    let closed = (is_before_history && last.is_none()).then(|| state.closed.range((from, Bound::Unbounded)));
    let closed = closed.into_iter().flatten();
    let closed = closed.map(|(id, op)| ((NO_PARTITION, RowKey::Closed(*id)), Row::Closed(*id, *op)));
    let begun = state.partitions.get(&number).map(|partition| sections_of(partition, place));
    let later = state.partitions.range(Bound::Excluded(&number));
    let head =
        if state.rebuilds == Rebuilds::default() { Row::TracksFates } else { Row::Rebuilds(state.rebuilds) };
    let schema =
        (after.is_none() && state.schema.has(Feature::Fates)).then_some(((NO_PARTITION, RowKey::Head), head));
    let mut sections: Vec<Section<'_>> =
        vec![Box::new(schema.into_iter()), Box::new(closed), Box::new(transactions), Box::new(history)];
    sections.extend(begun.unwrap_or_default());
    sections.into_iter().chain(later.flat_map(|(_, partition)| all_sections_of(partition))).flatten()
}

fn all_sections_of(partition: &Partition) -> Vec<Section<'_>> {
    let Partition { number, name, id, closes, config, next_offset, backlog, retain_at, .. } = partition;
    let head = Head {
        number: *number,
        name: name.clone(),
        config: config.clone(),
        next_offset: *next_offset,
        next_seq: backlog.next_seq(),
        retain_at: *retain_at,
        id: *id,
        closes: *closes,
    };
    let head = head.into_row(partition.schema);
    let mut sections = sections_of(partition, RowKey::Head);
    sections.insert(0, Box::new(core::iter::once(((*number, RowKey::Head), head))));
    sections
}

/// Returns the rows of a partition after `after`.
fn sections_of(partition: &Partition, after: RowKey) -> Vec<Section<'_>> {
    let number = partition.number;
    let last_cold = if let RowKey::Cold(key) = after { Some(key) } else { None };
    let cold = partition.saved_cold_rows(last_cold);
    let cold = cold.map(move |(key, row)| ((number, RowKey::Cold(key)), Row::Cold(row)));
    if last_cold.is_some() {
        return vec![Box::new(cold)];
    }
    let last_job = if let RowKey::Job(key) = after { Some(key) } else { None };
    let jobs = partition
        .jobs
        .saved(last_job)
        .map(move |(key, row)| ((number, RowKey::Job(key)), Row::Job(Box::new(row))));
    if last_job.is_some() {
        return vec![Box::new(jobs), Box::new(cold)];
    }
    let in_names = after < RowKey::Scheduled(Slot::FIRST);
    let last_name = if let RowKey::Name(name) = after { Some(name) } else { None };
    let names = in_names.then(|| partition.ids.saved(last_name)).into_iter().flatten();
    let names = names.map(move |(name, named)| ((number, RowKey::Name(name)), name_row(name, named)));
    let in_scheduled = after < RowKey::Expires(0);
    let last_scheduled = if let RowKey::Scheduled(slot) = after { Some(slot) } else { None };
    let scheduled = in_scheduled.then(|| partition.schedule.saved(last_scheduled)).into_iter().flatten();
    let scheduled =
        scheduled.map(move |record| ((number, RowKey::Scheduled(record.slot())), Row::Scheduled(record)));
    let in_expires = after < RowKey::Recurring(0);
    let last_expires = if let RowKey::Expires(offset) = after { Some(offset) } else { None };
    let from = last_expires.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
    let expires = in_expires.then(|| partition.expiries.range(from)).into_iter().flatten();
    let expires =
        expires.map(move |(offset, at)| ((number, RowKey::Expires(*offset)), Row::Expires(*offset, *at)));
    let in_recurring = after < RowKey::Ready(0);
    let last_recurring = if let RowKey::Recurring(number) = after { Some(number) } else { None };
    let recurring = in_recurring.then(|| partition.recurring.after_number(last_recurring));
    let recurring = recurring.into_iter().flatten().map(move |(schedule, known)| {
        ((number, RowKey::Recurring(schedule)), Row::Recurring(schedule, Box::new(known.clone())))
    });
    let in_ready = after < RowKey::Source(0, None);
    let last_ready = if let RowKey::Ready(seq) = after { Some(seq) } else { None };
    let ready = in_ready.then(|| partition.backlog.in_memory(last_ready)).into_iter().flatten();
    let ready = ready.map(move |(seq, ready)| ((number, RowKey::Ready(seq)), Row::Ready(seq, ready)));
    let in_sources = after < RowKey::Group(0, GroupRowKey::Head);
    let sources = in_sources.then(|| rows_of_sources(partition, after)).into_iter().flatten();
    let (group, place) =
        if let RowKey::Group(group, place) = after { (group, Some(place)) } else { (0, None) };
    let begun = place.and_then(|place| Some((partition.groups.get(&group)?, place))).into_iter();
    let begun = begun.flat_map(move |(known, place)| rows_of_group(partition, group, known, place));
    let later = partition.groups.range((Bound::Excluded(group), Bound::Unbounded));
    let later = later.flat_map(move |(group, known)| {
        let head = (
            (number, RowKey::Group(*group, GroupRowKey::Head)),
            Row::Group(*group, Box::new(known.head.clone())),
        );
        core::iter::once(head).chain(rows_of_group(partition, *group, known, GroupRowKey::Head))
    });
    let fates = rows_of_fates(partition, after).map(move |(place, row)| ((number, place), row));
    vec![
        Box::new(fates),
        Box::new(names),
        Box::new(scheduled),
        Box::new(expires),
        Box::new(recurring),
        Box::new(ready),
        Box::new(sources),
        Box::new(begun),
        Box::new(later),
        Box::new(jobs),
        Box::new(cold),
    ]
}

fn name_row(name: NameHash, named: Named) -> Row {
    if named.window_start == named.accepted_at {
        Row::Name(name, Accepted::of(named))
    } else {
        Row::DelayedName(name, named)
    }
}

/// Returns the row with the counters of a partition's id table, unless they are as they began.
fn id_table_row(partition: &Partition) -> Option<Row> {
    let ids = &partition.ids;
    if ids.sweep != Sweep::default() {
        return Some(Row::Sweep(ids.forgotten_early, ids.sweep));
    }
    (ids.forgotten_early > 0).then_some(Row::ForgottenIds(ids.forgotten_early))
}

/// Returns the rows that later schemas add to a partition, after `after`.
fn rows_of_fates(partition: &Partition, after: RowKey) -> impl Iterator<Item = (RowKey, Row)> {
    let (duplicates, keyed, acknowledged) = match after {
        RowKey::Head | RowKey::Gaps | RowKey::ForgottenIds | RowKey::Splits | RowKey::Log(_) => {
            (Some(None), Some(None), Some(None))
        }
        RowKey::Duplicate(last) => (Some(Some(last)), Some(None), Some(None)),
        RowKey::Keyed(last) => (None, Some(Some(last)), Some(None)),
        RowKey::AcknowledgedEarlier(last) => (None, None, Some(Some(last))),
        _ => (None, None, None),
    };
    let duplicates = duplicates.into_iter().flat_map(|last| partition.ids.duplicates.saved(last));
    let keyed = keyed.into_iter().flat_map(|last| partition.ids.keyed.saved(last));
    let acknowledged = acknowledged
        .into_iter()
        .flat_map(|last| parts_of(&partition.acknowledged_earlier, last, partition.schema));
    let gaps = (after == RowKey::Head && !partition.gaps.is_empty())
        .then(|| (RowKey::Gaps, Row::Gaps(Box::new(partition.gaps.clone()))));
    let id_table = if after < RowKey::ForgottenIds { id_table_row(partition) } else { None };
    let forgotten = id_table.map(|row| (RowKey::ForgottenIds, row));
    let splits = (after < RowKey::Splits && partition.splits != Splits::default())
        .then(|| (RowKey::Splits, Row::Splits(Box::new((partition.splits.clone(), partition.ids.older)))));
    let last = if let RowKey::Log(last) = after { Some(last) } else { None };
    let log = (after <= RowKey::Splits || last.is_some())
        .then(|| partition.log.saved(&partition.backlog, last))
        .into_iter()
        .flatten();
    gaps.into_iter()
        .chain(forgotten)
        .chain(splits)
        .chain(log.map(|(key, row)| (RowKey::Log(key), Row::Log(Box::new(row)))))
        .chain(
            duplicates
                .map(|(key, named)| (RowKey::Duplicate(key), Row::Duplicate(key.0, Accepted::of(named)))),
        )
        .chain(keyed.map(|(id, slot)| (RowKey::Keyed((id, slot.offset)), Row::Keyed(id, slot))))
        .chain(acknowledged.map(|part| {
            (
                RowKey::AcknowledgedEarlier(part.last()),
                part.row(Row::AcknowledgedEarlier, Row::ManyAcknowledgedEarlier),
            )
        }))
}

/// Returns the rows of forwarding sources after `after`.
fn rows_of_sources(partition: &Partition, after: RowKey) -> impl Iterator<Item = ((u32, RowKey), Row)> {
    let number = partition.number;
    let (first, place) = if let RowKey::Source(source, place) = after { (source, place) } else { (0, None) };
    partition.sources.range(first..).flat_map(move |(source, known)| {
        let is_begun = *source == first;
        let head = (RowKey::Source(*source, None), Row::Source(*source, Box::new(known.from.clone())));
        let arrived = known.saved(place.filter(|_| is_begun)).map(move |(seq, received)| {
            (RowKey::Source(*source, Some(seq)), received_row(partition.schema, seq, received))
        });
        let rows = (!is_begun).then_some(head).into_iter().chain(arrived);
        rows.map(move |(place, row)| ((number, place), row))
    })
}

fn received_row(schema: Schema, seq: u64, received: Received) -> Row {
    if schema.has(Feature::TaggedForm) {
        return Row::Received(seq, received);
    }
    let refusal = received.refused.map(|refusal| Box::new(refusal.folded()));
    Row::FoldedReceived(seq, received.granted, refusal)
}

fn rows_of_group<'a>(
    partition: &'a Partition,
    number: u32,
    group: &'a Group,
    after: GroupRowKey,
) -> impl Iterator<Item = ((u32, RowKey), Row)> {
    group
        .saved(after, partition.schema)
        .map(move |row| ((partition.number, RowKey::Group(number, row.place())), Row::Of(row)))
}

/// Restores one row. Returns `None` if its partition, source or group is missing.
fn take(state: &mut EventsState, schema: Schema, row: Row) -> Option<()> {
    if let Row::Rebuilds(rebuilds) = row {
        state.rebuilds = rebuilds;
    }
    if let Row::TracksFates | Row::Rebuilds(_) = row {
        state.schema = schema.max(Feature::Fates.first_schema());
        return Some(());
    }
    if let Row::Closed(id, op) = row {
        state.closed.insert(id, op);
        return Some(());
    }
    if let Row::Transaction(row) = row {
        state.transactions.restore(*row);
        return Some(());
    }
    if let Row::History(row) = row {
        state.history.restore(*row);
        return Some(());
    }
    if let Row::FoldedPartition(head) = row {
        take_partition(state, *head);
        return Some(());
    }
    if let Row::Partition(tagged) = row {
        let (mut head, envelope) = *tagged;
        envelope.fill(head.carriers()).ok()?;
        take_partition(state, head);
        return Some(());
    }
    state.partitions.may_have_runs |= matches!(row, Row::Cold(_));
    let (last, _) = state.partitions.last()?;
    let last = *last;
    let partition = state.partitions.get_mut(&last)?;
    let agenda = &mut state.agenda;
    match row {
        Row::FoldedPartition(_)
        | Row::Partition(_)
        | Row::History(_)
        | Row::Closed(..)
        | Row::TracksFates
        | Row::Rebuilds(_)
        | Row::Transaction(_) => {}
        Row::Gaps(gaps) => partition.gaps = *gaps,
        Row::Job(row) => partition.jobs.restore(*row),
        Row::Cold(row) => partition.restore_cold_row(row, agenda)?,
        Row::Log(row) => {
            if let LogRow::Staged(_, event) = &*row {
                partition.references.add(event.record.stored.op);
            }
            partition.log.restore(&mut partition.backlog, *row);
        }
        Row::Duplicate(tag, accepted) => partition.ids.duplicates.put(tag, accepted.named()),
        Row::Splits(splits) => (partition.splits, partition.ids.older) = *splits,
        Row::ForgottenIds(count) => partition.ids.forgotten_early = count,
        Row::Keyed(id, slot) => partition.ids.keyed.add(id, slot),
        Row::AcknowledgedEarlier(seq) => {
            partition.acknowledged_earlier.insert(seq);
        }
        Row::ManyAcknowledgedEarlier(seqs) => seqs.restore(&mut partition.acknowledged_earlier),
        Row::Name(name, accepted) => partition.ids.restore(name, accepted.named()),
        Row::DelayedName(name, named) => partition.ids.restore(name, named),
        Row::Sweep(forgotten_count, sweep) => {
            partition.ids.forgotten_early = forgotten_count;
            partition.ids.sweep = sweep;
        }
        Row::Scheduled(record) => {
            let before = partition.schedule.next();
            partition.references.add(record.stored.op);
            partition.schedule.restore(record);
            partition.update_due_alarm(before, agenda);
        }
        Row::Expires(offset, at) => {
            partition.expiries.insert(offset, at);
        }
        Row::Recurring(number, recurring) => partition.restore_recurring(number, *recurring, agenda),
        Row::Ready(seq, ready) => {
            partition.references.add(ready.record.stored.op);
            if let Some(at) = ready.expires {
                agenda.set(at, Alarm::Expires { topic: last, seq });
            }
            partition.backlog.restore(seq, ready);
        }
        Row::Source(number, from) => {
            partition.sources.insert(number, ForwardDedup::restored(*from));
        }
        Row::Received(seq, received) => partition.sources.last_entry()?.get_mut().restore(seq, received),
        Row::FoldedReceived(seq, granted, refusal) => {
            let refused = refusal.map(|refusal| Box::new(refusal.unfolded()));
            partition.sources.last_entry()?.get_mut().restore(seq, Received { granted, refused });
        }
        Row::Group(number, head) => {
            if let Some(at) = head.deferred_at {
                agenda.set(at, Alarm::Grant { topic: last, group: number });
            }
            let mut group = Group::restored(*head);
            group.records_attempts = partition.schema.has(Feature::Fates);
            group.follow_gaps(&partition.gaps);
            partition.groups.insert(number, group);
        }
        Row::Of(row) => {
            let number = *partition.groups.last_key_value()?.0;
            let place = partition.place(number);
            partition.groups.get_mut(&number)?.restore(place, row, agenda);
        }
    }
    Some(())
}

fn take_partition(state: &mut EventsState, head: Head) {
    let Head { number, name, config, next_offset, next_seq, retain_at, id, closes } = head;
    match closes {
        None => {
            state.numbers.insert(name.clone(), number);
        }
        Some(at) => state.agenda.set(at, Alarm::Close { topic: number }),
    }
    let mut partition = Partition::new(number, (name, id), config, state.schema);
    partition.closes = closes;
    partition.next_offset = next_offset;
    partition.backlog.restore_next(next_seq);
    partition.retain_at = retain_at;
    if let Some(at) = retain_at {
        state.agenda.set(at, Alarm::Retain { topic: number });
    }
    state.partitions.insert(number, partition);
}

/// The partition number of rows that belong to none. Partitions count from 1.
const NO_PARTITION: u32 = 0;

/// Returns true if the row keys ascend and resuming after any row yields exactly the remaining
/// rows.
#[cfg(test)]
pub(super) fn resumes_anywhere(state: &EventsState) -> bool {
    let places: Vec<(u32, RowKey)> = rows(state, None).map(|(place, _)| place).collect();
    let ascends = places.is_sorted_by(|before, after| before < after);
    let goes_on = |(at, place): (usize, &(u32, RowKey))| {
        rows(state, Some(*place)).map(|(next, _)| next).eq(places.iter().copied().skip(at + 1))
    };
    ascends && places.iter().enumerate().all(goes_on)
}
