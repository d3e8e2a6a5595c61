//! Finds recurring schedules.
//!
//! The partition of a schedule's name is its *home*, and has a record of it for as long as it exists. The
//! schedule runs in the partition of its key. If that is another one, the record at home points there.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::{Order as _, SortedMap};
use chronon_core::types::GroupId;
use chronon_db::events::{EventData, NameHash, RecurringView, ScheduleGuard, ScheduleRole};

use super::definition::{find_schedule, schedule_page};
use super::identity::identify;
use crate::api::{KnownTopic, Partition, Refused};
use crate::task::{Context, Next, Step};
use crate::topics::Outage;
use crate::topics::ask;
use crate::topics::current;
use crate::topics::existing;
use crate::units::usize_of;

/// One partition's record of a schedule.
#[derive(Clone)]
pub(crate) struct ScheduleRecord {
    pub partition: Partition,
    pub view: RecurringView,
    /// `None` for an ordinary schedule, which runs here.
    pub role: Option<ScheduleRole>,
    /// The time up to which occurrences may have fired in other partitions, if the schedule has ever moved.
    pub left_ms: Option<i64>,
}

/// The records of a name, as they were at one moment.
#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "a call holds one value at a time")]
pub(super) enum Records {
    Absent,
    Home(ScheduleRecord),
    Away {
        pointer: ScheduleRecord,
        record: ScheduleRecord,
    },
    /// A deletion has removed the schedule, and not yet its pointer.
    Dangling(ScheduleRecord),
}

impl ScheduleRecord {
    pub(super) fn read(cx: &mut Context<'_>, partition: &Partition, name: &str) -> Step<Option<Self>> {
        find_schedule(cx, partition, name)?.map(|view| Self::of(cx, partition, &view)).transpose()
    }

    pub(crate) fn of(cx: &mut Context<'_>, partition: &Partition, view: &RecurringView) -> Step<Self> {
        let (role, left_ms) = cx.scope(|cx| {
            let fields = cx.event(partition.group, view.made)?.fields.unwrap_or_default();
            Ok((fields.schedule_role, fields.schedule_left_ms))
        })?;
        let mut view = view.clone();
        if let Some(ScheduleRole::Leaving { is_paused, .. }) = role {
            view.is_paused = is_paused;
        }
        Ok(Self { partition: partition.clone(), view, role, left_ms })
    }

    /// Reads the template of the occurrences, with its terms and its identity.
    pub(crate) fn template(&self, cx: &mut Context<'_>) -> Step<EventData> {
        let (declared, mut template) = cx.next_event(self.partition.group, self.view.made, [])?;
        identify(&mut template, &self.partition.topic.name, &self.view.name, declared);
        template.take_field(|fields| &mut fields.schedule_role);
        template.take_field(|fields| &mut fields.schedule_left_ms);
        template.take_field(|fields| &mut fields.schedule_copied_ms);
        Ok(template)
    }

    /// Returns the condition that the record is still as it was read.
    pub(crate) fn guard(&self) -> ScheduleGuard {
        ScheduleGuard { name: NameHash::of_schedule(&self.view.name), revision: self.view.revision }
    }

    pub(crate) fn is_unchanged(&self, cx: &mut Context<'_>) -> Step<bool> {
        let latest = find_schedule(cx, &self.partition, &self.view.name)?;
        Ok(latest.is_some_and(|view| view.revision == self.view.revision))
    }

    pub(crate) fn is_running(&self) -> bool {
        ScheduleRole::runs(self.role)
    }

    /// Returns the partition that the record's role names.
    pub(super) fn partition_at(&self, cx: &mut Context<'_>, position: u32) -> Step<Partition> {
        let mut topic = Arc::clone(&self.partition.topic);
        if position >= topic.topic.partitions {
            // A split has ended since the topic was read.
            topic = current(cx, &topic)?;
        }
        if position >= topic.topic.partitions {
            let why =
                format!("schedule {} is in partition {position}, which its topic lacks", self.view.name);
            return Err(Refused::Unavailable(why).into());
        }
        Ok(cx.placement().nth(&topic, position))
    }
}

/// Returns the record that defines a schedule. It changes nothing, so the schedule may be amid a move.
pub(crate) fn locate_schedule(cx: &mut Context<'_>, topic: &str, name: &str) -> Step<Option<ScheduleRecord>> {
    Ok(match records(cx, topic, name)? {
        Records::Absent | Records::Dangling(_) => None,
        Records::Home(record) | Records::Away { record, .. } => Some(record),
    })
}

/// Like [`locate_schedule`], for the first `count` schedules of a topic whose names follow `after`. Each is listed once, even
/// if it moves meanwhile.
pub(crate) fn locate_schedules(
    cx: &mut Context<'_>,
    topic: &Arc<KnownTopic>,
    after: &str,
    count: usize,
    outage: &Outage,
) -> Step<Arc<Vec<ScheduleRecord>>> {
    let partitions = cx.placement().partitions(topic);
    let spared = outage.spared(&partitions);
    let (_, records) = cx.collect((after.to_owned(), 0), |cx, (after, found_count), records| {
        let wanted_count = count - *found_count;
        let pages = cx.each(&spared, |cx, partition| {
            schedule_page(cx, &partition.name(), after, wanted_count, &|cx, query| ask(cx, partition, query))
        })?;
        // Beyond the first page that ends early, the others may have gaps.
        let ends = pages.iter().filter(|page| page.has_more).filter_map(|page| page.rows.last());
        let end = ends.map(|row| &row.name).min();
        let mut rows: Vec<(&Partition, &RecurringView)> = Vec::new();
        for (partition, page) in spared.iter().zip(pages.iter()) {
            let covered = page.rows.iter().filter(|row| end.is_none_or(|end| row.name <= *end));
            let at_home =
                covered.filter(|row| cx.placement().partition_of(topic, &row.name).id == partition.id);
            rows.extend(at_home.map(|row| (partition, row)));
        }
        rows.order_by(|(_, one), (_, other)| one.name.cmp(&other.name));
        let located = cx.each(&rows, |cx, (partition, row)| {
            let home = ScheduleRecord::of(cx, partition, row)?;
            let Some(ScheduleRole::Pointer { position }) = home.role else { return Ok(Some(home)) };
            if let Ok(index) = spared.binary_search_by_key(&position, Partition::position)
                && let Some(away) = pages[index].rows.iter().find(|away| away.name == row.name)
            {
                let record = ScheduleRecord::of(cx, &spared[index], away)?;
                if record.is_running() {
                    return Ok(Some(record));
                }
            }
            if partitions.get(usize_of(position)).is_some_and(|away| !outage.spares(away)) {
                return Ok(None);
            }
            // The schedule has moved between the reads of the two partitions.
            locate_schedule(cx, &topic.name, &row.name)
        })?;
        let before_count = records.len();
        records.extend(located.iter().flatten().take(wanted_count).cloned());
        *found_count += records.len() - before_count;
        let Some(end) = end.filter(|_| *found_count < count) else { return Ok(Next::Done) };
        after.clone_from(end);
        Ok(Next::Again)
    })?;
    Ok(records)
}

/// Selects the records that define schedules, from all that a topic had at one instant.
pub(crate) fn defining_records(
    records: &[&ScheduleRecord],
    home_of: impl Fn(&str) -> u32,
) -> Vec<ScheduleRecord> {
    let by_place: SortedMap<(&str, u32), &ScheduleRecord> = records
        .iter()
        .map(|record| ((record.view.name.as_str(), record.partition.position()), *record))
        .collect();
    let homes = records.iter().filter(|record| record.partition.position() == home_of(&record.view.name));
    let defining = homes.filter_map(|&home| {
        let record_at = |position| by_place.get(&(home.view.name.as_str(), position)).copied();
        match home.role {
            Some(ScheduleRole::Pointer { position }) => {
                record_at(position).filter(|record| record.role != Some(ScheduleRole::Standby))
            }
            // The successor starts before the pointer is stored.
            Some(ScheduleRole::Leaving { position, .. }) => {
                record_at(position).filter(|record| record.is_running()).or(Some(home))
            }
            _ => Some(home),
        }
    });
    defining.cloned().collect()
}

/// Returns the partition of a schedule that a group has listed.
pub(crate) fn partition_of_schedule(
    cx: &mut Context<'_>,
    group: GroupId,
    view: &RecurringView,
) -> Step<Partition> {
    let name = &view.topic.topic;
    let cached = cx.once(|shared| shared.catalog.get(name).cloned())?;
    if let Some(partition) =
        cached.and_then(|cached| cx.placement().partition_in(&cached, group, &view.topic))
    {
        return Ok(partition);
    }
    let known = existing(cx, name)?;
    let deleted = || Refused::NotFound(format!("topic {name} was deleted"));
    Ok(cx.placement().partition_in(&known, group, &view.topic).ok_or_else(deleted)?)
}

pub(super) fn records(cx: &mut Context<'_>, topic: &str, name: &str) -> Step<Records> {
    let deadline = cx.now()? + cx.config().timeouts.request;
    let known = existing(cx, topic)?;
    let partition = cx.placement().partition_of(&known, name);
    cx.repeat(Records::Absent, |cx, records| {
        check_patience(cx, deadline, name)?;
        let Some(home) = ScheduleRecord::read(cx, &partition, name)? else { return Ok(Next::Done) };
        let Some(ScheduleRole::Pointer { position }) = home.role else {
            *records = Records::Home(home);
            return Ok(Next::Done);
        };
        let target = home.partition_at(cx, position)?;
        let away = ScheduleRecord::read(cx, &target, name)?;
        // The schedule may have come home and left again. The other record then belongs to a later move.
        if !home.is_unchanged(cx)? {
            return Ok(Next::Again);
        }
        *records = match away.filter(|record| record.role != Some(ScheduleRole::Standby)) {
            Some(record) => Records::Away { pointer: home, record },
            None => Records::Dangling(home),
        };
        Ok(Next::Done)
    })
}

/// Ends a call that has started again and again until its deadline.
pub(crate) fn check_patience(cx: &mut Context<'_>, deadline: Duration, name: &str) -> Step<()> {
    if cx.now()? < deadline {
        return Ok(());
    }
    Err(Refused::Unavailable(format!("schedule {name} keeps changing, or is still moving; try again")).into())
}
