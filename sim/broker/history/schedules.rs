//! Checks the occurrences of recurring schedules against an independent evaluation of their rules.

use std::ops::RangeInclusive;

use chronon_broker::api::{Backfill, Delivered, PauseSchedule, Refused, Request, Response};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{GroupId, Op};

use super::super::names;
use super::findings::Findings;
use super::log_times::LogTimes;
use crate::config::{BrokerSetup, Cron};

#[derive(Clone)]
pub(super) struct Schedules {
    by_name: SortedMap<String, Schedule>,
    /// The wall time at which the fault phase ended, in milliseconds.
    healed_ms: Option<i64>,
}

/// One schedule. Users pause it at most once. All times are in milliseconds.
#[derive(Clone)]
struct Schedule {
    cron: Cron,
    /// The log time from which it has certainly been running.
    runs_from_ms: Option<i64>,
    /// Log times between which it was certainly paused. The end is open until a user resumes it.
    paused: Option<(i64, i64)>,
    /// True if a call to pause it has failed, and may take effect at any time.
    is_pause_in_doubt: bool,
    backfilled: Option<RangeInclusive<i64>>,
    /// The ends of the logs when a user first asked for its pause. The log that has the schedule grows after that.
    ops_before_pause: Option<SortedMap<GroupId, Op>>,
    /// The partition and offset of each instant that has occurred.
    occurred: SortedMap<i64, (i32, u64)>,
}

impl Schedules {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let of = |cron: &Cron| Schedule {
            cron: cron.clone(),
            runs_from_ms: None,
            paused: None,
            is_pause_in_doubt: false,
            backfilled: None,
            ops_before_pause: None,
            occurred: SortedMap::new(),
        };
        let all = setup.schedules.iter().enumerate().map(|(index, cron)| (names::schedule(index), of(cron)));
        Self { by_name: all.collect(), healed_ms: None }
    }

    pub(super) fn healed(&mut self, wall_ms: i64) {
        self.healed_ms = Some(wall_ms);
    }

    pub(super) fn occurred_before_healing(&self) -> usize {
        let Some(healed_ms) = self.healed_ms else { return 0 };
        self.by_name.values().map(|schedule| schedule.occurred.range(..=healed_ms).count()).sum()
    }

    /// Checks every instant up to the end of the fault phase, and every backfilled one.
    pub(super) fn owed(&self, findings: &mut Findings) {
        for (name, schedule) in &self.by_name {
            let running = schedule.runs_from_ms.zip(self.healed_ms).map(|(from, to)| from + 1..=to);
            let periods = running.into_iter().chain(schedule.backfilled.clone());
            let seconds = periods.flat_map(|ms| (ms.start() + 999) / 1000..=ms.end() / 1000);
            for second in seconds.filter(|second| schedule.cron.fires_at(*second)) {
                findings.check("CronOnce", schedule.occurred.contains_key(&(second * 1000)), || {
                    format!(
                        "expected schedule {name} (`{}`) to occur at Unix time {second}, but it never did",
                        schedule.cron.text()
                    )
                });
            }
        }
    }

    pub(super) fn asked(&mut self, request: &Request, logs: &LogTimes) {
        let Request::PauseSchedule(PauseSchedule { name, pauses, .. }) = request else { return };
        let schedule = self.named(name);
        if *pauses {
            // A pause also drops the instants that were overdue and not planned yet.
            schedule.runs_from_ms = None;
            schedule.ops_before_pause.get_or_insert_with(|| logs.ops());
        } else if let Some((_, to_ms)) = &mut schedule.paused {
            let before = schedule.ops_before_pause.as_ref().expect("a confirmed pause was asked for");
            *to_ms = logs.earliest_ms_of_grown(before).min(*to_ms);
        }
    }

    pub(super) fn answered(
        &mut self,
        request: &Request,
        result: &Result<Response, Refused>,
        logs: &LogTimes,
    ) {
        match (request, result) {
            (Request::SetSchedule(call), Ok(_)) => {
                let schedule = self.named(&call.name);
                if schedule.paused.is_none() && !schedule.is_pause_in_doubt {
                    schedule.runs_from_ms.get_or_insert(logs.latest_ms());
                }
            }
            (Request::PauseSchedule(PauseSchedule { name, pauses, .. }), _) => {
                let schedule = self.named(name);
                match (pauses, result) {
                    (true, Ok(_)) => schedule.paused = Some((logs.latest_ms(), i64::MAX)),
                    (true, Err(_)) => schedule.is_pause_in_doubt = true,
                    (false, Ok(_)) if !schedule.is_pause_in_doubt => {
                        schedule.runs_from_ms = Some(logs.latest_ms())
                    }
                    (false, _) => {}
                }
            }
            (Request::Backfill(Backfill { name, from_ms, to_ms, .. }), Ok(_)) => {
                self.named(name).backfilled = Some(*from_ms..=*to_ms);
            }
            _ => {}
        }
    }

    /// Checks an occurrence. Returns its message id.
    pub(super) fn delivered(
        &mut self,
        Delivered { partition, delivery, event, .. }: &Delivered,
        logs: &LogTimes,
        findings: &mut Findings,
    ) -> Option<String> {
        let id = &event.name.message_id;
        if id.starts_with(names::BY_HAND) {
            return Some(id.clone());
        }
        let (name, label) = id.split_once('@').unwrap_or_default();
        let at_ms = label.parse::<jiff::Timestamp>().ok().map(jiff::Timestamp::as_millisecond);
        let found = self.by_name.get_mut(name).zip(at_ms);
        let found = found.filter(|(schedule, ms)| ms % 1000 == 0 && schedule.cron.fires_at(ms / 1000));
        findings.check("CronOnce", found.is_some(), || {
            format!("expected only the instants that a schedule's rule names, but {id} occurred")
        });
        findings.check("PayloadIntact", event.payload.as_slice() == name.as_bytes(), || {
            format!("expected occurrence {id} to have its schedule's payload, but it has another")
        });
        let (schedule, at_ms) = found?;
        logs.check_due(id, at_ms, Some(partition.group), findings);
        let place = (partition.shown_id, delivery.offset);
        let first = *schedule.occurred.entry(at_ms).or_insert(place);
        findings.check("CronOnce", first == place, || {
            format!("expected {id} to occur once, but it is at partition and offset {first:?} and {place:?}")
        });
        if let Some((from_ms, to_ms)) = schedule.paused {
            findings.check("WithdrawnStays", at_ms <= from_ms || to_ms <= at_ms, || {
                format!("expected {id} not to occur, because its schedule was paused, but it did")
            });
        }
        Some(id.clone())
    }

    fn named(&mut self, name: &str) -> &mut Schedule {
        self.by_name.get_mut(name).expect("users name only the schedules of their setup")
    }
}
