//! Reads recurring schedules from their partitions.

use std::sync::Arc;

use chronon_core::builtin::BuiltinQuery;
use chronon_core::events::{EventsQuery, EventsView, FateQuery, FateView, NewEvent, RecurringView};
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;

use super::partition::view;
use crate::api::{CatchUp, Partition, Refused, topic_of};
use crate::io::Zone;
use crate::recurrence::{self, Series, Terms};
use crate::task::{Context, Step};
use crate::units::millis;

/// A stored schedule with all that is needed to compute its occurrences.
#[derive(Clone)]
pub(crate) struct Definition {
    pub view: RecurringView,
    pub template: NewEvent,
    pub terms: Terms,
    pub declared_ms: i64,
    zone: Zone,
}

impl Definition {
    pub(crate) fn read(cx: &mut Context<'_>, group: GroupId, view: &RecurringView) -> Step<Arc<Self>> {
        cx.scope(|cx| {
            let (declared, template) = cx.read_event(group, view.made, 0)?;
            let terms = Terms::of(&template).map_err(Refused::Invalid)?;
            let zone = cx.zone(recurrence::zone_name(&view.rule))?;
            Ok(Arc::new(Self { view: view.clone(), template, terms, declared_ms: millis(declared), zone }))
        })
    }

    pub(crate) fn series(&self) -> Series<'_> {
        let RecurringView { topic, name, rule, .. } = &self.view;
        Series { topic: topic_of(topic), name, rule, zone: &self.zone, terms: self.terms }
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
