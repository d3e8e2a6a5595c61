//! Reads and replaces recurring schedules in their partitions.

use std::sync::Arc;

use chronon_core::builtin::{BuiltinError, BuiltinQuery};
use chronon_core::codec;
use chronon_core::events::internal::{Declaration, EventData, FieldTable};
use chronon_core::events::{
    EventName, EventsAnswer, EventsError, EventsQuery, EventsView, ExtendedAnswer, ExtendedCommand,
    FateQuery, FateView, RecurringView,
};
use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, Op};

use super::activation::decide_schema;
use super::partition::{try_execute, view};
use crate::api::internal::{CatchUp, Partition, Refused, topic_of};
use crate::io::Zone;
use crate::recurrence::{self, Series, Terms};
use crate::scheduler::Failure;
use crate::task::{Context, Step, refused};
use crate::units::millis;

/// A stored schedule with all that is needed to compute its occurrences.
#[derive(Clone)]
pub(crate) struct Definition {
    pub view: RecurringView,
    pub template: EventData,
    pub terms: Terms,
    pub declared_ms: i64,
    zone: Zone,
}

/// The result of a command that stores a schedule.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Revised {
    Stored {
        revision: Op,
        until_ms: i64,
    },
    /// The schedule has another revision than the command expects.
    Overtaken,
    /// The group's schema lacks the command.
    Unsupported,
}

impl Definition {
    pub(crate) fn read(cx: &mut Context<'_>, group: GroupId, view: &RecurringView) -> Step<Arc<Self>> {
        cx.scope(|cx| {
            let (declared, template) = cx.read_event(group, view.made, 0)?;
            let terms = Terms::of(&template).map_err(Refused::invalid)?;
            let zone = cx.zone(recurrence::zone_name(&view.rule))?;
            Ok(Arc::new(Self { view: view.clone(), template, terms, declared_ms: millis(declared), zone }))
        })
    }

    pub(crate) fn series(&self) -> Series<'_> {
        let RecurringView { topic, name, rule, .. } = &self.view;
        Series { topic: topic_of(topic), name, rule, zone: &self.zone, terms: self.terms }
    }

    /// Returns the planned occurrences whose instants have passed. Jitter or a user may have postponed them.
    pub(crate) fn begun(&self, now_ms: i64) -> Vec<EventName> {
        let has_begun = |name: &&EventName| recurrence::instant_of(name).is_some_and(|at| at <= now_ms);
        self.view.planned.iter().filter(has_begun).cloned().collect()
    }

    /// Returns the instant and the due time of the first occurrence that no plan has covered, unless the
    /// schedule is paused or has ended. Jitter may put the end of the last plan between the two.
    pub(crate) fn first_unplanned(&self) -> Result<Option<(i64, i64)>, String> {
        let RecurringView { until_ms, planned, is_paused, .. } = &self.view;
        if *is_paused || *until_ms == i64::MAX {
            return Ok(None);
        }
        let is_planned = |at: i64| {
            self.terms.options.catch_up == CatchUp::All
                && at <= *until_ms
                && planned.iter().any(|name| recurrence::instant_of(name) == Some(at))
        };
        Ok(self.series().due_after(*until_ms, 2)?.into_iter().find(|(at, _)| !is_planned(*at)))
    }
}

pub(crate) fn find_schedule(
    cx: &mut Context<'_>,
    partition: &Partition,
    name: &str,
) -> Step<Option<RecurringView>> {
    let query =
        || BuiltinQuery::fates(&FateQuery::Schedule { topic: partition.state_name(), name: name.to_owned() });
    match cx.query((partition.group, Freshness::Linearizable), query, |view| Ok(view.fates()))?.1 {
        Some(FateView::Schedule(found)) => Ok(found),
        Some(FateView::Unknown) => Ok(None),
        Some(other) => Err(Refused::unexpected(&other).into()),
        // A holder of version 0.2.0 can only list all schedules.
        None => match &*view(cx, partition, EventsQuery::Recurring { topic: partition.state_name() })? {
            EventsView::Recurring(rows) => Ok(rows.iter().find(|row| row.name == name).cloned()),
            _ => Ok(None),
        },
    }
}

pub(crate) fn revise(
    cx: &mut Context<'_>,
    partition: &Partition,
    declaration: &Declaration,
    fields: &FieldTable,
) -> Step<Revised> {
    store(cx, partition, &ExtendedCommand::Declare(declaration.clone()), fields)
}

/// Like [`revise`], with the command of schema 2. That drops the occurrences that have not fired.
pub(crate) fn revise_from_now(
    cx: &mut Context<'_>,
    partition: &Partition,
    declaration: &Declaration,
    fields: &FieldTable,
) -> Step<Revised> {
    let Declaration { topic, schedule, rule, event, revision, .. } = declaration.clone();
    store(cx, partition, &ExtendedCommand::Recur { topic, schedule, rule, event, revision }, fields)
}

fn store(
    cx: &mut Context<'_>,
    partition: &Partition,
    command: &ExtendedCommand,
    fields: &FieldTable,
) -> Step<Revised> {
    if !decide_schema(cx, partition.group)? {
        return Ok(Revised::Unsupported);
    }
    let failure = match try_execute(cx, partition, || fields.seal(command.body()))? {
        Ok((_, ExtendedAnswer::Base(EventsAnswer::Recurs { revision, until_ms, .. }))) => {
            return Ok(Revised::Stored { revision, until_ms });
        }
        Ok((_, other)) => return Err(Refused::unexpected(&other).into()),
        Err(failure) => failure,
    };
    let Failure::Refused(error) = &failure else { return Err(refused(&failure).into()) };
    match codec::decode(error.as_slice()) {
        Ok(BuiltinError::Events(EventsError::StalePlan(_))) => Ok(Revised::Overtaken),
        Ok(BuiltinError::Events(EventsError::Malformed)) => Ok(Revised::Unsupported),
        _ => Err(refused(&failure).into()),
    }
}
