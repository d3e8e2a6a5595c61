//! Publishes events that were routed to one partition, and turns the results into receipts.

use std::cell::LazyCell;
use std::sync::Arc;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::Blob;
use chronon_db::events::{
    BATCH_MAX, Encoding, Envelope, EventData, EventName, MovedEvent, NAME_BYTES_MAX, NameHash,
    OptionalFields, PackedEvents, Published, PublishedEvents, RestoredEvent, ScheduleGuard, SplitKey,
    command, query, view,
};

use super::partition::{addressed_to, execute};
use super::queries::{ask, ask_all};
use super::routing::{Routed, may_know, partly_stored, route};
use super::schema::{has_newest_schema, require_newest_schema};
use crate::api::{Partition, Receipt, Refused, packed_bytes};
use crate::format;
use crate::shared::Shared;
use crate::task::{Catch, Context, Step};
use crate::trace_context::Traced;
use crate::units::{u64_of, usize_of};

/// An encoded command that publishes events atomically.
#[derive(Clone, Debug)]
pub(crate) struct PublishCommand {
    body: Blob,
    count: usize,
    /// True if an event has a field of the newest schema.
    needs_newest: bool,
    /// The index and the name of each event whose flow has chosen its partition among several.
    routed_by_flow: Vec<(usize, NameHash)>,
    /// The events of sampled traces, by their index.
    traced: Vec<(usize, Traced)>,
}

impl PublishCommand {
    /// Encodes events in their order, in as few commands as hold them.
    pub(crate) fn of(shared: &Shared, partition: &Partition, events: Vec<EventData>) -> Vec<Self> {
        Self::within(shared, partition, &events, events_bytes_max())
    }

    fn within(shared: &Shared, partition: &Partition, events: &[EventData], bytes_max: usize) -> Vec<Self> {
        let mut packed = PackedEvents::of(events);
        Self::prepare(shared, &mut packed);
        let indexes = Vec::from_iter(0..events.len());
        split(&packed, &indexes, bytes_max)
            .into_iter()
            .map(|run| Self::new(shared, partition, &packed, run))
            .collect()
    }

    /// Hashes events once for all replicas. On a lone node, that would only make the log longer.
    pub(crate) fn prepare(shared: &Shared, events: &mut PackedEvents) {
        if shared.status.nodes.len() > 1 {
            events.hash_all();
        }
    }

    /// Like [`Self::of`], for some events of a list.
    pub(crate) fn of_packed(
        shared: &Shared,
        partition: &Partition,
        events: &PackedEvents,
        indexes: &[usize],
    ) -> Vec<Self> {
        split(events, indexes, events_bytes_max())
            .into_iter()
            .map(|run| Self::new(shared, partition, events, run))
            .collect()
    }

    fn new(shared: &Shared, partition: &Partition, events: &PackedEvents, indexes: &[usize]) -> Self {
        let mut traced = Vec::new();
        if events.has_meta() {
            let items = indexes.iter().enumerate();
            traced.extend(items.filter_map(|(item, index)| Some((item, Traced::of(&events.get(*index))?))));
        }
        let fields = || indexes.iter().filter_map(|index| events.fields(*index));
        let has_jobs = events.has_fields() && fields().any(|fields| fields.job.is_some());
        let needs_newest = events.has_fields() && fields().any(OptionalFields::need_newest_schema);
        let encoding = addressed_to(partition);
        // Every node takes a command of the size of a batch, so the hashes make none too long.
        let body =
            events.publish_body(encoding, &partition.name(), indexes, shared.config.limits.batch_bytes);
        let mut routed_by_flow = Vec::new();
        if has_jobs && partition.topic.topic.partitions > 1 {
            for (item, index) in indexes.iter().enumerate() {
                let event = events.get(*index);
                let is_keyed = !event.ordering_key.is_empty() || !event.partition_key.is_empty();
                if !is_keyed && !event.flow().is_empty() && !event.allow_duplicate {
                    let name =
                        EventName { partition_key: String::new(), message_id: event.message_id.to_owned() };
                    routed_by_flow.push((item, NameHash::of(&name)));
                }
            }
        }
        Self { body, count: indexes.len(), needs_newest, routed_by_flow, traced }
    }

    /// Returns a command with some of the events.
    fn part(&self, shared: &Shared, partition: &Partition, subset: &[usize]) -> Self {
        let events = PackedEvents::of(&Vec::from_iter(self.events(subset.iter().copied())));
        Self::new(shared, partition, &events, &Vec::from_iter(0..subset.len()))
    }

    fn body(&self, partition: &Partition, encoding: Encoding) -> Blob {
        if encoding.guard.is_none() {
            return self.body.clone();
        }
        EventData::publish_body(encoding, &partition.name(), &Vec::from_iter(self.events(0..self.count)))
    }

    /// Decodes some of the events, once the iterator is used.
    fn events(
        &self,
        indexes: impl ExactSizeIterator<Item = usize>,
    ) -> impl ExactSizeIterator<Item = EventData> {
        let all = LazyCell::new(|| PublishedEvents::of(&self.body.0));
        indexes.map(move |index| {
            all.as_ref().and_then(|all| all.event(index)).expect("the body has these events")
        })
    }
}

impl Routed for PublishCommand {
    type Result = Receipt;

    fn keys(&self) -> Vec<SplitKey> {
        self.events(0..self.count).map(|event| event.split_key()).collect()
    }

    fn concerns(&self, cx: &mut Context<'_>, former: &Partition, subset: &[usize]) -> Step<Vec<bool>> {
        let moved = |event: EventData| MovedEvent { name: NameHash::of(&event.name), grant: None };
        may_know(cx, former, None, self.events(subset.iter().copied()).map(moved))
    }

    fn send(
        &self,
        cx: &mut Context<'_>,
        to: &Partition,
        subset: Option<&[usize]>,
    ) -> Step<Vec<Option<Receipt>>> {
        let part = subset.map(|subset| cx.once(|shared| self.part(shared, to, subset))).transpose()?;
        publish_one(cx, to, part.as_ref().unwrap_or(self), None)
    }
}

/// Executes the commands one after the other, and returns a receipt for each event.
pub(crate) fn publish(
    cx: &mut Context<'_>,
    partition: &Partition,
    commands: &[PublishCommand],
) -> Step<Vec<Receipt>> {
    in_order(cx, commands, |cx, command| route_across_flows(cx, partition, command))
}

fn in_order(
    cx: &mut Context<'_>,
    commands: &[PublishCommand],
    send: impl Fn(&mut Context<'_>, &PublishCommand) -> Step<Vec<Receipt>>,
) -> Step<Vec<Receipt>> {
    let mut receipts = Vec::new();
    for command in commands {
        match send(cx, command).catch()? {
            Ok(published) if receipts.is_empty() => receipts = published,
            Ok(published) => receipts.extend(published),
            Err(error) if receipts.is_empty() => return Err(error.into()),
            Err(error) => return Err(partly_stored(&error).into()),
        }
    }
    Ok(receipts)
}

/// An id names one event whatever its flow. So an event goes to the partition that has its id, if any has.
fn route_across_flows(
    cx: &mut Context<'_>,
    partition: &Partition,
    command: &PublishCommand,
) -> Step<Vec<Receipt>> {
    if command.routed_by_flow.is_empty() {
        return route(cx, partition, command);
    }
    let mut others = cx.placement().partitions(&partition.topic);
    others.retain(|other| other.id != partition.id);
    let names =
        || command.routed_by_flow.iter().map(|(_, name)| MovedEvent { name: *name, grant: None }).collect();
    let views =
        ask_all(cx, &others, |other| query::MayKnow { topic: other.name(), source: None, events: names() })?;
    let mut receipts = SortedMap::new();
    for (holder, view) in others.iter().zip(views.iter()) {
        let Some(view::MayKnow { events, .. }) = view else { continue };
        let known = command.routed_by_flow.iter().zip(events).filter(|(_, is_known)| **is_known);
        let subset =
            Vec::from_iter(known.map(|((item, _), _)| *item).filter(|item| !receipts.contains_key(item)));
        if !subset.is_empty() {
            let results =
                cx.scope(|cx| repeat_at(cx, holder, command.events(subset.iter().copied()).collect()))?;
            receipts
                .extend(subset.into_iter().zip(results).filter_map(|(item, result)| Some((item, result?))));
        }
    }
    if receipts.is_empty() {
        return route(cx, partition, command);
    }
    let rest = Vec::from_iter((0..command.count).filter(|item| !receipts.contains_key(item)));
    if !rest.is_empty() {
        let part = cx.once(|shared| command.part(shared, partition, &rest))?;
        let routed = route(cx, partition, &part).catch()?.map_err(|error| partly_stored(&error))?;
        receipts.extend(rest.into_iter().zip(routed));
    }
    Ok(receipts.into_values().collect())
}

/// Like [`publish`], for events that a task has made. They need not commit together, so no command exceeds a batch.
pub(crate) fn publish_all(
    cx: &mut Context<'_>,
    partition: &Partition,
    events: Vec<EventData>,
) -> Step<Vec<Receipt>> {
    let bytes_max = cx.config().limits.batch_bytes.min(events_bytes_max());
    let commands =
        cx.once(|shared| Arc::new(PublishCommand::within(shared, partition, &events, bytes_max)))?;
    in_order(cx, &commands, |cx, command| route(cx, partition, command))
}

/// Sends events to a partition that had their ids, wherever their keys belong. An id whose window has ended there
/// gets no receipt, so that its event can go to the partition of its flow.
pub(crate) fn repeat_at(
    cx: &mut Context<'_>,
    holder: &Partition,
    mut events: Vec<EventData>,
) -> Step<Vec<Option<Receipt>>> {
    if has_newest_schema(cx, holder.group)? {
        events.iter_mut().for_each(|event| event.fields_mut().is_foreign = true);
    }
    let commands = cx.once(|shared| Arc::new(PublishCommand::of(shared, holder, events)))?;
    Ok(cx.each(&commands, |cx, command| publish_one(cx, holder, command, None))?.concat())
}

/// Publishes occurrences to the partition of their schedule, even if a split has just moved their keys.
/// With a guard, it fails if the schedule has changed, because another partition may then publish the same ids.
pub(crate) fn publish_occurrences(
    cx: &mut Context<'_>,
    partition: &Partition,
    guard: Option<ScheduleGuard>,
    mut events: Vec<EventData>,
) -> Step<Vec<Receipt>> {
    // Somebody has asked for exactly these runs, so none is skipped for an earlier one.
    events.iter_mut().for_each(|event| event.edit_job(|job| job.singleton.clear()));
    let commands = cx.once(|shared| Arc::new(PublishCommand::of(shared, partition, events)))?;
    let receipts = cx.each(&commands, |cx, command| {
        let mut receipts = publish_one(cx, partition, command, guard)?;
        for (index, receipt) in receipts.iter_mut().enumerate().filter(|(_, receipt)| receipt.is_none()) {
            let event = command.events(index..index + 1).next().expect("each receipt has an event");
            // The fence does not apply to a restore.
            let restore = |encoding: Encoding| {
                format::packed(Encoding { guard, ..encoding }, |packer| {
                    let events = vec![(
                        RestoredEvent { event: packer.pack(event.clone()), endings: Vec::new() },
                        Vec::new(),
                    )];
                    command::Restore { topic: partition.name(), events }
                })
            };
            let (_, results) = execute::<command::Restore>(cx, partition, &restore)?;
            let [published] = results.try_into().map_err(|other| Refused::unexpected(&other))?;
            *receipt = Some(Receipt { partition_id: partition.shown_id, published, was_cancelled: false });
        }
        Ok(receipts.into_iter().flatten().collect::<Vec<_>>())
    })?;
    Ok(receipts.concat())
}

/// Executes one command. An event whose key has moved gets no receipt.
fn publish_one(
    cx: &mut Context<'_>,
    partition: &Partition,
    command: &PublishCommand,
    guard: Option<ScheduleGuard>,
) -> Step<Vec<Option<Receipt>>> {
    if command.needs_newest {
        require_newest_schema(cx, partition.group)?;
    }
    let body = |encoding: Encoding| command.body(partition, Encoding { guard, ..encoding });
    let (_, results) = execute::<command::Publish>(cx, partition, &body)?;
    if results.len() != command.count {
        return Err(Refused::unexpected(&results).into());
    }
    if !command.traced.is_empty() {
        cx.once(|shared| {
            for (index, traced) in &command.traced {
                if results[*index] != Published::KeyMoved {
                    shared.report_publish(traced.clone(), partition, &results[*index]);
                }
            }
        })?;
    }
    let cancelled = cancelled_duplicates(cx, partition, &results)?;
    let receipt = |published: Published| {
        let was_cancelled = match published {
            Published::KeyMoved => return None,
            Published::Duplicate { offset } => cancelled.contains(&offset),
            Published::Accepted { .. } | Published::Refused(_) => false,
        };
        Some(Receipt { partition_id: partition.shown_id, published, was_cancelled })
    };
    Ok(results.into_iter().map(receipt).collect())
}

/// Returns the offsets of the duplicates whose id was cancelled. Their publishers would otherwise
/// wait for a delivery that never comes.
fn cancelled_duplicates(
    cx: &mut Context<'_>,
    partition: &Partition,
    results: &[Published],
) -> Step<SortedSet<u64>> {
    let offset =
        |result: &Published| if let Published::Duplicate { offset } = result { Some(*offset) } else { None };
    let offsets: Vec<u64> = results.iter().filter_map(offset).collect();
    if offsets.is_empty() {
        return Ok(SortedSet::new());
    }
    // The receipts are correct without this detail, and other events of a batch are stored.
    let query = query::Cancelled { topic: partition.name(), offsets };
    let action = "tell whether a duplicate's event was cancelled";
    let cancelled = cx.attempt(action, |cx| ask(cx, partition, query.clone()))?.flatten();
    Ok(cancelled.iter().flat_map(|offsets| offsets.iter().copied()).collect())
}

/// Splits events into runs that each fit into one command. A longer event than `bytes_max` is a run by itself.
fn split<'a>(events: &PackedEvents, indexes: &'a [usize], bytes_max: usize) -> Vec<&'a [usize]> {
    let mut runs = Vec::new();
    let mut start = 0;
    let mut run_bytes = 0;
    for (position, index) in indexes.iter().enumerate() {
        let bytes = packed_bytes(events, [*index]);
        let is_full = u64_of(position - start) == BATCH_MAX || run_bytes + bytes > bytes_max;
        if is_full && position > start {
            runs.push(&indexes[start..position]);
            start = position;
            run_bytes = 0;
        }
        run_bytes += bytes;
    }
    runs.push(&indexes[start..]);
    runs
}

/// Returns the bytes that a node accepts in a command, less its envelope, its kind, its topic and the
/// count of its events.
fn events_bytes_max() -> usize {
    (5 << 20) - (Envelope::PUBLISH_BYTES_MAX + 4 + 8 + usize_of(NAME_BYTES_MAX) + 8)
}

#[cfg(test)]
mod tests {
    use chronon_core::consensus::Limits;
    use chronon_db::events::{Due, EventName, Expires};
    use chronon_db::model::PartitionName;

    use super::{Encoding, EventData, NAME_BYTES_MAX, PackedEvents, events_bytes_max, split, usize_of};
    use crate::api::event_bytes;

    fn lengths(events: Vec<EventData>) -> Vec<usize> {
        split(&PackedEvents::of(&events), &Vec::from_iter(0..events.len()), events_bytes_max())
            .iter()
            .map(|run| run.len())
            .collect()
    }

    fn event(payload: usize) -> EventData {
        EventData {
            name: EventName { partition_key: "key".to_owned(), message_id: "id".to_owned() },
            ordering_key: "ordering".to_owned(),
            due: Due::In(0),
            expires: None,
            payload: vec![0; payload].into(),
            meta: vec![("a".to_owned(), "bc".to_owned())],
            allow_duplicate: false,
            fields: None,
        }
    }

    #[test]
    fn the_fullest_command_is_as_long_as_a_node_allows() {
        let expiring = EventData { expires: Some(Expires::After(1)), ..event(1) };
        let rest = events_bytes_max() - event_bytes(&expiring) - event_bytes(&event(0));
        assert_eq!(lengths(vec![expiring.clone(), event(rest + 1)]), [1, 1]);
        let events = vec![expiring, event(rest)];
        assert_eq!(lengths(events.clone()), [2]);
        let topic = "t".repeat(usize_of(NAME_BYTES_MAX));
        let encoding = Encoding { topic_id: Some(1), ..Encoding::default() };
        let body = EventData::publish_body(encoding, &PartitionName { topic, position: Some(3) }, &events);
        assert_eq!(body.0.len(), usize_of(Limits::default().command_bytes_max));
    }

    #[test]
    fn a_batch_is_split_by_bytes_and_by_count() {
        assert_eq!(lengths(vec![event(1 << 20); 9]), [4, 4, 1]);
        assert_eq!(lengths(vec![event(1); 5000]), [4096, 904]);
    }
}
