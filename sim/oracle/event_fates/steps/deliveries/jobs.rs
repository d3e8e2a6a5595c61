//! Passes the commands about jobs, and the deliveries after each entry, to a consumer group's model of jobs.

use chronon_core::collections::sorted::SortedSet;
use chronon_core::types::Nanos;
use chronon_db::events::{
    DeliveryState, EventsAnswer, EventsCommand, EventsQuery, EventsView, GrantId, GroupView, Moved,
};
use chronon_db::model::Feature;

use super::super::jobs::{Lease, Seen};
use super::super::picture::{Change, Step};
use super::{Group, Member, Stage};
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;

impl Group {
    /// Applies a command about jobs. `is_alone` is true if its entry has no other act in the topic.
    pub(in super::super) fn job_command(
        &mut self,
        (command, answer): (&EventsCommand, &EventsAnswer),
        is_alone: bool,
        step: &Step<'_>,
    ) {
        let now = step.now;
        match command {
            EventsCommand::Limit { limits, share, is_copy, .. } => {
                if step.schema.has(Feature::SafeDefaults) {
                    self.jobs.give_up_portion(limits, *share, *is_copy);
                }
                self.jobs.limit(limits, *share, *is_copy, is_alone)
            }
            EventsCommand::MovePortions { change, .. }
                if matches!(answer, EventsAnswer::Moved(Moved::Done(_))) =>
            {
                self.jobs.move_portions(change, is_alone, now)
            }
            // Its events name no task, but they now wait in lanes.
            EventsCommand::DeclareTasks { tasks, .. } => self.jobs.has_limited_flows |= !tasks.is_empty(),
            EventsCommand::NoticePause { .. } if !self.is_paused => self.jobs.note_death(None, true),
            EventsCommand::Reserve { member, offsets, .. } => {
                let lease = RESERVATION_LEASE.as_nanos();
                self.members.insert(*member, Member { credits: 0, lease, until: now + lease });
                self.jobs.reserve(offsets.len(), now);
                // It also takes an event that is backing off.
                self.fresh_from = None;
            }
            _ => {}
        }
    }

    /// `is_alone` is true if the entry has no other act in the topic, which may have granted the event.
    pub(in super::super) fn cancel(&mut self, seq: u64, was_running: bool, is_alone: bool) {
        let stage = self.stages.remove(&seq);
        if !was_running {
            return;
        }
        match stage {
            _ if !is_alone || self.fresh_from.is_none() => self.jobs.cancel_open(seq, None),
            Some(Stage::Open { member, until, .. }) => {
                self.jobs.cancel_open(seq, Some(Lease { member, until }))
            }
            _ => {}
        }
    }

    pub(super) fn check_jobs(
        &mut self,
        (view, states): (&GroupView, &[DeliveryState]),
        change: &Change<'_>,
        key: impl Fn(u64) -> Option<u64>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let name = &view.name;
        if let Some(seq) = self.acked_too_late {
            let what = format!(
                "expected consumer group {name} to refuse the ack of event {seq} after its timeout, but it was accepted"
            );
            return Err(Broken::new("JobTimeoutHolds", what));
        }
        let op = change.step.op;
        let after = GrantId { op: op.previous().unwrap_or_default(), seq: u64::MAX };
        let mut granted = SortedSet::new();
        for &member in self.members.keys() {
            let query =
                EventsQuery::Deliveries { topic: change.topic.clone(), group: name.clone(), member, after };
            if let EventsView::Deliveries(open) = (change.step.ask)(query) {
                granted.extend(open.deliveries.iter().map(|delivery| delivery.grant.seq));
            }
        }
        let ends_own_grant = change.said().any(|(command, _)| {
            let EventsCommand::Settle { settlements, .. } = command else { return false };
            settlements.iter().any(|settlement| settlement.granted == op)
        });
        let hides_grants =
            change.before.is_none() || self.is_placed || view.expired != self.expired || ends_own_grant;
        let rows = change
            .after
            .rows
            .iter()
            .zip(states)
            .map(|(row, state)| (row.seq, key(row.offset), state))
            .collect();
        self.jobs.check(&Seen { name, options: &self.options, rows, granted, hides_grants }, change, compared)
    }
}

/// The lease of the member that a restore reserves events for.
const RESERVATION_LEASE: Nanos = Nanos::from_secs(30);
