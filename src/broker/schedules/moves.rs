//! Moves a recurring schedule to the partition of its key.
//!
//! Each move leads from the schedule's home or back to it. A schedule that changes between two other
//! partitions makes both.
//!
//! ```text
//!        home      other                  home      other
//! leave  running   Standby        return  Pointer   running
//!        Leaving   Standby                Pointer   Leaving
//!        Leaving   running                running   Leaving
//!        Pointer   running                running
//! ```
//!
//! Invariants:
//! * At most one record runs, and the next one starts where its plan ended.
//! * Each step requires the revision that it has read, so any broker may take it, however late.
//! * A record starts to run only in place of an idle one that existed while its source was `Leaving`. A late
//!   command therefore cannot bring a deleted schedule back.
//! * No call changes a schedule before its move has ended.
//! * A `Leaving` or `Standby` record asks for a plan, which makes the planner finish an interrupted move.

use chronon_core::types::Op;
use chronon_db::events::{
    Declaration, EarlyDue, EventData, EventsCommand, RecurringView, Rule, ScheduleRole, Transfer,
};

use super::definition::{Definition, Revised, command_if, revise};
use super::occurrence_ids::{IdCopy, answering_siblings, event_view};
use super::records::{Records, ScheduleRecord, check_patience, records};
use crate::api::{Partition, Refused};
use crate::format::Packer;
use crate::recurrence::{Series, instant_of};
use crate::report::{Report, ScheduleNotice};
use crate::task::{Catch, Context, Next, Step};
use crate::topics::log_time_ms;
use crate::units::signed;

/// A record to store, apart from its place.
#[derive(Clone, Copy)]
struct Content<'a> {
    name: &'a str,
    rule: &'a Rule,
    template: &'a EventData,
    role: Option<ScheduleRole>,
    left_ms: Option<i64>,
    copied_ms: Option<i64>,
    /// Replaces that of the template.
    early_due: Option<EarlyDue>,
}

/// The reason for which a broker stores a running record again.
#[derive(Clone, Copy)]
enum Revision {
    /// The schedule stops here, and goes on in the partition at this position.
    Leaving { position: u32 },
    /// The partition of its key is full.
    Staying,
    /// The partition now knows the ids of its instants up to this one.
    Copied { copied_ms: i64 },
    /// An edit waits for this occurrence, which has no plan yet and would have been due at `jittered_ms`.
    Hastened { early_due: EarlyDue, jittered_ms: i64 },
}

/// Returns a schedule's running record, once that is in the partition of its key.
pub(crate) fn settle_schedule(cx: &mut Context<'_>, topic: &str, name: &str) -> Step<Option<ScheduleRecord>> {
    let deadline = cx.now()? + cx.config().timeouts.request;
    cx.repeat(None, |cx, settled| {
        check_patience(cx, deadline, name)?;
        match records(cx, topic, name)? {
            Records::Absent => return Ok(Next::Done),
            Records::Dangling(pointer) => _ = forget_schedule(cx, &pointer)?,
            Records::Home(home) => match home.role {
                Some(ScheduleRole::Leaving { position, .. }) => continue_leaving(cx, &home, position)?,
                _ => match destination(cx, &home)? {
                    Some(target) => begin_leaving(cx, &home, &target)?,
                    None => *settled = Some(home),
                },
            },
            Records::Away { pointer, record } if !record.is_running() => {
                if start_in_place_of(cx, &record, &pointer)? {
                    forget_schedule(cx, &record)?;
                }
            }
            Records::Away { pointer, record } => match destination(cx, &record)? {
                Some(_) => freeze(cx, &record, &pointer.partition)?,
                None => *settled = Some(record),
            },
        }
        Ok(Next::again_if(settled.is_none()))
    })
}

/// Settles a schedule that the planner of a partition has passed over, removes what its move has left there, and
/// copies the ids that it lacks.
pub(crate) fn tidy_schedule(cx: &mut Context<'_>, partition: &Partition, name: &str) -> Step<()> {
    let seen = ScheduleRecord::read(cx, partition, name)?;
    let settled = settle_schedule(cx, &partition.topic.name, name)?;
    let is_home = cx.placement().partition_of(&partition.topic, name).id == partition.id;
    // Every move that could need this record has ended, so it is left over unless it has changed.
    if let Some(record) = seen.filter(|record| !is_home && !record.is_running()) {
        forget_schedule(cx, &record)?;
    }
    settled.map_or(Ok(()), |record| copy_ids_ahead(cx, &record))
}

/// Copies the ids of a schedule's next instants from the other partitions, if it has left one at a later time than
/// its own partition shows. Its plans then go on while those are down.
fn copy_ids_ahead(cx: &mut Context<'_>, record: &ScheduleRecord) -> Step<()> {
    if record.left_ms.is_none() {
        return Ok(());
    }
    let target = &record.partition;
    let schedule = Definition::read(cx, target.group, &record.view)?;
    if !schedule.needs_id_copy(log_time_ms(cx, target)?) {
        return Ok(());
    }
    let ids = IdCopy {
        series: schedule.series(),
        sources: &[],
        target,
        after_ms: Some(record.view.until_ms),
        stopped_ms: i64::MIN,
        left_ms: record.left_ms,
    };
    let Some(copied_ms) = ids.run(cx, &|cx| record.is_unchanged(cx))? else { return Ok(()) };
    // The plan has moved on during the copy.
    let latest = ScheduleRecord::read(cx, target, &record.view.name)?;
    match latest.filter(|latest| latest.view.revision == record.view.revision) {
        Some(latest) => declare_again(cx, &latest, Revision::Copied { copied_ms }),
        None => Ok(()),
    }
}

/// Returns true if the planner must leave a schedule to [`tidy_schedule`].
pub(crate) fn awaits_move(cx: &Context<'_>, partition: &Partition, schedule: &Definition) -> bool {
    if schedule.role.is_some() {
        return !ScheduleRole::runs(schedule.role);
    }
    target_of(cx, partition, &schedule.view.name, &schedule.template).is_some() && schedule.is_readable()
}

/// Fails unless the partition of a declaration's key has room for the schedule, which `holder` is about to store.
pub(crate) fn reserve_for_schedule(
    cx: &mut Context<'_>,
    holder: &Partition,
    name: &str,
    rule: &Rule,
    template: &EventData,
) -> Step<()> {
    let Some(target) = target_of(cx, holder, name, template) else { return Ok(()) };
    let is_home = cx.placement().partition_of(&holder.topic, name).id == target.id;
    if !is_home {
        let content =
            Content { name, rule, template, role: None, left_ms: None, copied_ms: None, early_due: None };
        reserve(cx, &target, content)?;
    }
    Ok(())
}

/// Prepares the partition in which a restored schedule will run. The backup may have met it amid a move, with
/// its occurrences in another one.
///
/// Returns the time up to which it has copied no ids. A reset of the time may take the plan back behind that.
pub(crate) fn gather_occurrences(
    cx: &mut Context<'_>,
    home: &Partition,
    series: Series<'_>,
    template: &EventData,
    after_ms: Option<i64>,
) -> Step<Option<i64>> {
    let away = target_of(cx, home, series.name, template);
    let target = away.as_ref().unwrap_or(home);
    let mut sources = cx.placement().partitions(&home.topic);
    sources.retain(|partition| partition.id != target.id);
    if sources.is_empty() {
        return Ok(None);
    }
    IdCopy { series, sources: &sources, target, after_ms, stopped_ms: i64::MIN, left_ms: None }
        .run(cx, &|_| Ok(true))?;
    let now_ms = log_time_ms(cx, target)?;
    Ok(Some(after_ms.unwrap_or(now_ms).min(now_ms)))
}

/// Prepares a schedule for an edit that gives it other instants. Some may have fired in an earlier partition
/// whose clock is ahead. Once that time has passed here too, the edit works while other partitions are down.
pub(crate) fn gather_for_edit(cx: &mut Context<'_>, record: &ScheduleRecord, series: Series<'_>) -> Step<()> {
    let target = &record.partition;
    if target.topic.topic.partitions == 1 {
        return Ok(());
    }
    let sources = answering_siblings(cx, target)?;
    // The new plan starts with the instants that jitter may still hold back.
    let left_ms =
        record.left_ms.map(|left_ms| left_ms.saturating_add(signed(series.terms.options.jitter_ms)));
    let ids = IdCopy { series, sources: &sources, target, after_ms: None, stopped_ms: i64::MIN, left_ms };
    // If the record has changed, the partition refuses the edit too.
    ids.run(cx, &|cx| record.is_unchanged(cx)).map(drop)
}

/// Removes a record, unless it has changed. Returns true if it has removed it.
pub(crate) fn forget_schedule(cx: &mut Context<'_>, record: &ScheduleRecord) -> Step<bool> {
    let forget = EventsCommand::Forget { topic: record.partition.name(), schedule: record.view.name.clone() };
    command_if(cx, &record.partition, record.guard(), &forget)
}

/// Returns the partition of a schedule's key, if that is not `holder`.
fn target_of(cx: &Context<'_>, holder: &Partition, name: &str, template: &EventData) -> Option<Partition> {
    // A schedule without a key stays at its home, even if a split moves keys.
    let target = if template.ordering_key.is_empty() {
        cx.placement().partition_of(&holder.topic, name)
    } else {
        cx.placement().partition_for(&holder.topic, template)
    };
    (target.id != holder.id).then_some(target)
}

/// Returns the partition to which a running schedule has to move.
fn destination(cx: &mut Context<'_>, record: &ScheduleRecord) -> Step<Option<Partition>> {
    if record.role.is_some() {
        return Ok(None);
    }
    let template = record.template(cx)?;
    let Some(target) = target_of(cx, &record.partition, &record.view.name, &template) else {
        return Ok(None);
    };
    // An operator must be able to change or delete a schedule that this node cannot evaluate.
    let is_readable = match Definition::read(cx, record.partition.group, &record.view).catch()? {
        Ok(schedule) => schedule.is_readable(),
        Err(Refused::Invalid(_)) => false,
        Err(error) => return Err(error.into()),
    };
    Ok(is_readable.then_some(target))
}

fn begin_leaving(cx: &mut Context<'_>, home: &ScheduleRecord, target: &Partition) -> Step<()> {
    let template = home.template(cx)?;
    let error = match reserve(cx, target, Content::of(home, &template, None)).catch()? {
        Ok(()) => return freeze(cx, home, target),
        Err(error @ Refused::Invalid(_)) => error,
        Err(error) => return Err(error.into()),
    };
    // The target is full. A frozen schedule would never fire again, so this one runs on until its next edit.
    declare_again(cx, home, Revision::Staying)?;
    let notice = ScheduleNotice::NotMoved(error);
    cx.report(Report::Schedule {
        topic: home.partition.topic.name.clone(),
        schedule: home.view.name.clone(),
        notice,
    })
}

fn continue_leaving(cx: &mut Context<'_>, home: &ScheduleRecord, position: u32) -> Step<()> {
    let target = home.partition_at(cx, position)?;
    let template = home.template(cx)?;
    match ScheduleRecord::read(cx, &target, &home.view.name)? {
        // The target's planner has taken the standby for a leftover.
        None => return reserve(cx, &target, Content::of(home, &template, None)),
        Some(record) if record.is_running() => {}
        Some(standby) if start_in_place_of(cx, home, &standby)? => {}
        Some(_) => return Ok(()),
    }
    // The pointer keeps neither the payload nor any secret.
    let bare = EventData { payload: Default::default(), meta: Vec::new(), fields: None, ..template };
    let pointer = Content::of(home, &bare, Some(ScheduleRole::Pointer { position }));
    let transfer = Transfer { until_ms: Some(i64::MAX), is_paused: false };
    pointer.store(cx, &home.partition, Some(home.view.revision), |declaration| {
        declaration.transfer = Some(transfer)
    })?;
    Ok(())
}

/// Gives a partition an idle record, unless it has any record of this name.
fn reserve(cx: &mut Context<'_>, partition: &Partition, content: Content<'_>) -> Step<()> {
    if ScheduleRecord::read(cx, partition, content.name)?.is_none() {
        Content { role: Some(ScheduleRole::Standby), ..content }.store(cx, partition, None, |_| {})?;
    }
    Ok(())
}

/// Stops a running record for good. Its plan then ends at the last occurrence that has fired.
fn freeze(cx: &mut Context<'_>, record: &ScheduleRecord, target: &Partition) -> Step<()> {
    declare_again(cx, record, Revision::Leaving { position: target.position() })
}

/// Makes an unplanned occurrence due before `jittered_ms`, unless it fires or the schedule changes first.
pub(crate) fn hasten_occurrence(
    cx: &mut Context<'_>,
    record: &ScheduleRecord,
    early_due: EarlyDue,
    jittered_ms: i64,
) -> Step<()> {
    declare_again(cx, record, Revision::Hastened { early_due, jittered_ms })
}

/// Stores a running record again, which withdraws its future occurrences. Those that a user has moved stay.
fn declare_again(cx: &mut Context<'_>, record: &ScheduleRecord, revision: Revision) -> Step<()> {
    let ScheduleRecord { partition, view, .. } = record;
    let schedule = Definition::read(cx, partition.group, view)?;
    let mut kept = schedule.begun(log_time_ms(cx, partition)?);
    let moved = cx.each(&view.planned, |cx, name| {
        let due_ms = event_view(cx, partition, name)?.and_then(|event| event.open).map(|(due_ms, _)| due_ms);
        let planned_ms =
            instant_of(name).map(|at| schedule.terms.due_ms((&partition.topic.name, &view.name), at));
        Ok((due_ms.is_some() && due_ms != planned_ms).then(|| name.clone()))
    })?;
    kept.extend(moved.iter().flatten().cloned());
    let mut after_ms = schedule.start_of_count().map_err(Refused::invalid)?;
    let mut stale_from_ms = None;
    let mut content = Content::of(record, &schedule.template, record.role);
    let mut transfer = None;
    match revision {
        Revision::Leaving { position } => {
            content.role = Some(ScheduleRole::Leaving { position, is_paused: view.is_paused });
            transfer = Some(Transfer { until_ms: None, is_paused: false });
        }
        Revision::Staying => content.role = Some(ScheduleRole::Staying),
        Revision::Copied { copied_ms } => content.copied_ms = Some(copied_ms),
        Revision::Hastened { early_due, jittered_ms } => {
            content.early_due = Some(early_due);
            after_ms = after_ms.into_iter().chain([early_due.due_ms - 1]).min();
            stale_from_ms = Some(jittered_ms);
        }
    }
    content.store(cx, partition, Some(view.revision), |declaration| {
        declaration.after_ms = after_ms;
        declaration.stale_from_ms = stale_from_ms;
        declaration.kept = kept;
        declaration.transfer = transfer;
    })?;
    Ok(())
}

/// Replaces an idle record with the running successor of a frozen one. Returns false if either has changed.
fn start_in_place_of(cx: &mut Context<'_>, frozen: &ScheduleRecord, idle: &ScheduleRecord) -> Step<bool> {
    assert!(!frozen.is_running() && !idle.is_running(), "a schedule starts only while it runs nowhere");
    let schedule = Definition::read(cx, frozen.partition.group, &frozen.view)?;
    let RecurringView { until_ms, is_paused, .. } = frozen.view;
    let ids = IdCopy {
        series: schedule.series(),
        sources: std::slice::from_ref(&frozen.partition),
        target: &idle.partition,
        after_ms: (!is_paused).then_some(until_ms),
        stopped_ms: schedule.declared_ms,
        left_ms: frozen.left_ms,
    };
    // Other brokers may have finished this move. The idle record may then belong to a later one, and the ids
    // may include planned ones, which would never fire.
    if ids.run(cx, &|cx| frozen.is_unchanged(cx))?.is_none() || !frozen.is_unchanged(cx)? {
        return Ok(false);
    }
    let transfer = Transfer { until_ms: Some(until_ms), is_paused };
    let left_ms = frozen.left_ms.max(Some(schedule.declared_ms));
    Content { left_ms, ..Content::of(frozen, &schedule.template, None) }.store(
        cx,
        &idle.partition,
        Some(idle.view.revision),
        |declaration| {
            declaration.transfer = Some(transfer);
        },
    )
}

impl<'a> Content<'a> {
    fn of(record: &'a ScheduleRecord, template: &'a EventData, role: Option<ScheduleRole>) -> Self {
        let RecurringView { name, rule, .. } = &record.view;
        Self { name, rule, template, role, left_ms: record.left_ms, copied_ms: None, early_due: None }
    }

    /// Stores the record in place of the one with this revision. Returns false if that has changed.
    fn store(
        self,
        cx: &mut Context<'_>,
        partition: &Partition,
        revision: Option<Op>,
        complete: impl FnOnce(&mut Declaration),
    ) -> Step<bool> {
        let mut event = self.template.clone();
        if self.role.is_some() {
            event.fields_mut().schedule_role = self.role;
        }
        if self.left_ms.is_some() {
            event.fields_mut().schedule_left_ms = self.left_ms;
        }
        if self.copied_ms.is_some() {
            event.fields_mut().schedule_copied_ms = self.copied_ms;
        }
        if self.early_due.is_some() {
            event.fields_mut().schedule_early_due = self.early_due;
        }
        let mut packer = Packer::default();
        let mut declaration = Declaration {
            topic: partition.name(),
            schedule: self.name.to_owned(),
            rule: self.rule.clone(),
            event: packer.pack(event),
            revision,
            after_ms: None,
            stale_from_ms: None,
            kept: Vec::new(),
            transfer: None,
        };
        complete(&mut declaration);
        match revise(cx, partition, &declaration, &packer.fields)? {
            Revised::Stored { .. } => Ok(true),
            Revised::Overtaken => Ok(false),
        }
    }
}
