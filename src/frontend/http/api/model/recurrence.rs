//! The rule and the options of a recurring schedule.

use chronon_db::events::Expires;
use chronon_text::TimeZone;
use serde::{Deserialize, Serialize};

use super::times::{Calendar, Span, Time, Timing, is_zero, long, span_ms};
use crate::http::api::problem::Problem;
use chronon_broker::api::{self as api, OptionChanges, ScheduleOptions, UpdateSchedule};
use chronon_broker::rules::zone_of_cron;

/// The fields of a request that make an event repeat.
pub(crate) struct Recurrence<'a> {
    pub cron: Option<&'a str>,
    pub every: Option<Span>,
    pub zone: Option<&'a str>,
    pub start: Option<&'a Time>,
    pub end: Option<&'a Time>,
    pub count: Option<u32>,
    pub jitter: Option<Span>,
    pub catch_up: Option<CatchUp>,
    pub grace: Option<Span>,
}

/// Those fields as the broker takes them.
pub(crate) struct Repetition {
    pub cron: String,
    pub zone: String,
    pub every_ms: u64,
    pub options: ScheduleOptions,
}

/// The occurrences that fire after the cluster has missed some: `all` (the default), only the
/// `latest`, or none with `skip`.
#[derive(Clone, Copy, Deserialize, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum CatchUp {
    All,
    Latest,
    Skip,
}

impl Recurrence<'_> {
    /// Returns `None` if the request is for a single event, which `timing` then describes.
    pub(crate) fn resolve(
        &self,
        timing: Option<Timing<'_>>,
        calendar: &mut Calendar,
    ) -> Result<Option<Repetition>, Problem> {
        let (cron, zone, every_ms) = match (self.cron, self.every) {
            (None, None) => return self.check_single().map(|()| None),
            // The broker checks the zone, which the expression may name too.
            (Some(cron), None) => (cron, self.zone.unwrap_or_default(), 0),
            (None, Some(every)) => ("", "", self.every_ms(every, calendar)?),
            (Some(_), Some(_)) => return Err(Problem::invalid("every", ONLY_ONE)),
        };
        if let Some(timing) = timing.filter(|timing| timing.after.is_some() || timing.at.is_some()) {
            return Err(Problem::invalid(if timing.at.is_some() { "at" } else { "in" }, ONLY_ONE));
        }
        let options = self.options(calendar)?;
        Ok(Some(Repetition { cron: cron.to_owned(), zone: zone.to_owned(), every_ms, options }))
    }

    /// Returns a change of the fields that are given.
    pub(crate) fn changes(&self, calendar: &mut Calendar) -> Result<UpdateSchedule, Problem> {
        if self.cron.is_some() && self.every.is_some() {
            return Err(Problem::invalid("every", ONLY_ONE));
        }
        let ScheduleOptions { start_ms, end_ms, count, jitter_ms, catch_up, grace_ms } =
            self.options(calendar)?;
        Ok(UpdateSchedule {
            cron: self.cron.map(str::to_owned),
            zone: self.zone.map(str::to_owned),
            every_ms: self.every.map(|every| self.every_ms(every, calendar)).transpose()?,
            options: Box::new(OptionChanges {
                start_ms,
                end_ms,
                count,
                jitter_ms: self.jitter.map(|_| jitter_ms),
                catch_up: self.catch_up.map(|_| catch_up),
                grace_ms,
            }),
            ..UpdateSchedule::default()
        })
    }

    fn options(&self, calendar: &mut Calendar) -> Result<ScheduleOptions, Problem> {
        let rule_zone = self.cron.and_then(|cron| zone_of_cron(cron, self.zone.unwrap_or_default()));
        let mut ms = |field, time: Option<&Time>| match time {
            Some(time) => calendar.ms_in_schedule(field, time, self.zone, rule_zone.as_deref()).map(Some),
            None => Ok(None),
        };
        Ok(ScheduleOptions {
            start_ms: ms("start", self.start)?,
            end_ms: ms("end", self.end)?,
            count: self.count,
            jitter_ms: if is_zero(self.jitter) { 0 } else { long("jitter", self.jitter)?.map_or(0, span_ms) },
            catch_up: match self.catch_up {
                None | Some(CatchUp::All) => api::CatchUp::All,
                Some(CatchUp::Latest) => api::CatchUp::Latest,
                Some(CatchUp::Skip) => api::CatchUp::Skip,
            },
            grace_ms: long("grace", self.grace)?.map(span_ms),
        })
    }

    fn check_single(&self) -> Result<(), Problem> {
        let options = [
            ("start", self.start.is_some()),
            ("end", self.end.is_some()),
            ("count", self.count.is_some()),
            ("jitter", self.jitter.is_some()),
            ("catch_up", self.catch_up.is_some()),
            ("grace", self.grace.is_some()),
        ];
        let given = options.into_iter().find(|(_, is_given)| *is_given);
        given.map_or(Ok(()), |(field, _)| Err(Problem::invalid(field, "it needs `cron` or `every`")))
    }

    fn every_ms(&self, every: Span, calendar: &mut Calendar) -> Result<u64, Problem> {
        let has_zone = calendar.zone(self.zone)?.is_some_and(|zone| zone != TimeZone::UTC);
        if every.0.fixed().is_none() || (has_zone && every.0.has_calendar_units()) {
            return Err(Problem::invalid(
                "every",
                "a fixed interval cannot follow months or clock changes; use `cron`",
            ));
        }
        Ok(long("every", Some(every))?.map_or(0, span_ms))
    }
}

impl CatchUp {
    pub(crate) fn of(policy: api::CatchUp) -> Self {
        match policy {
            api::CatchUp::All => Self::All,
            api::CatchUp::Latest => Self::Latest,
            api::CatchUp::Skip => Self::Skip,
        }
    }
}

/// Converts the time to live of each occurrence.
pub(crate) fn occurrence_expires(ttl: Option<Span>) -> Result<Option<Expires>, Problem> {
    Ok(long("ttl", ttl)?.map(span_ms).map(Expires::After))
}

const ONLY_ONE: &str = "give only one of `in`, `at`, `cron` and `every`";
