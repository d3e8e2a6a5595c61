//! Flags that take a time, a span or a zone. `chronon_text` reads the text; this module applies
//! `--zone` and converts to the milliseconds of the wire, where 0 often means "not set".

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use chronon_text::{Span, Time, TimeZone, format_span, format_time_seconds, parse_span_or_number};
use clap::Args;

use crate::output::warn;
use chronon_client::events::Due;

/// The `--zone` flag.
#[derive(Args, Clone, Debug)]
pub(super) struct ZoneArgs {
    /// The time zone for times without an offset, and for days and longer units, as in
    /// Europe/Berlin. Such times need it.
    #[arg(long, value_name = "ZONE")]
    pub(super) zone: Option<String>,
}

impl ZoneArgs {
    /// Looks the zone up, and warns if it is given although nothing depends on it.
    pub(super) fn find(&self, is_needed: bool) -> anyhow::Result<Option<TimeZone>> {
        let Some(name) = &self.zone else { return Ok(None) };
        let zone = chronon_text::given_zone(name)?;
        if !is_needed {
            warn(format_args!(
                "--zone {name} has no effect here: it applies to times without an offset, to days and longer units in --in, and to --cron"
            ));
        }
        Ok(Some(zone))
    }

    /// Resolves all times of one command.
    pub(super) fn instants<const N: usize>(
        &self,
        times: [Option<&Time>; N],
    ) -> anyhow::Result<[Option<SystemTime>; N]> {
        let zone = self.find(times.iter().flatten().any(|time| time.is_civil()))?;
        let mut instants = [None; N];
        for (instant, time) in instants.iter_mut().zip(times) {
            *instant = time.map(|time| time.resolve(zone.as_ref())).transpose()?;
        }
        Ok(instants)
    }

    /// Resolves all times of one command to milliseconds since 1970.
    pub(super) fn millis<const N: usize>(
        &self,
        times: [Option<&Time>; N],
    ) -> anyhow::Result<[Option<i64>; N]> {
        let mut all = [None; N];
        for (ms, instant) in all.iter_mut().zip(self.instants(times)?) {
            *ms = instant.map(|at| anyhow::Ok(i64::try_from(since_1970(at)?.as_millis())?)).transpose()?;
        }
        Ok(all)
    }

    /// Like [`Self::millis`], for the times of a schedule. Without an offset or `--zone`, they are in its rule's zone.
    pub(super) fn millis_in_schedule<const N: usize>(
        &self,
        times: [Option<&Time>; N],
        rule_zone: Option<&str>,
    ) -> anyhow::Result<[Option<i64>; N]> {
        if self.zone.is_some() {
            return self.millis(times);
        }
        let mut all = [None; N];
        for (ms, time) in all.iter_mut().zip(times) {
            let zone = rule_zone.filter(|_| time.is_some_and(Time::is_civil)).map(str::to_owned);
            [*ms] = Self { zone }.millis([time])?;
        }
        Ok(all)
    }

    /// Resolves `--in` or `--at`; with neither, the event is due at `now`.
    pub(super) fn due(&self, after: Option<Span>, at: Option<&Time>, now: SystemTime) -> anyhow::Result<Due> {
        let Some(after) = after else {
            let zone = self.find(at.is_some_and(Time::is_civil))?;
            return Ok(Due::At(at.map_or(Ok(now), |at| at.resolve_due(zone.as_ref()))?));
        };
        let zone = self.find(after.has_calendar_units())?;
        Ok(Due::In(after.length_from(now, &zone.unwrap_or(TimeZone::UTC))?))
    }
}

/// The `--from` and `--to` of a backfill.
#[derive(Args, Debug)]
pub(super) struct WindowArgs {
    /// The start of the period, as in 2026-12-24T18:00:00Z. Without an offset or --zone, it is in the zone
    /// of the schedule's cron expression.
    #[arg(long, value_name = "TIME")]
    from: Time,
    /// The end of the period.
    #[arg(long, value_name = "TIME")]
    to: Time,
    #[command(flatten)]
    zone: ZoneArgs,
}

impl WindowArgs {
    /// Returns true if the times are in the schedule's zone.
    pub(super) fn lacks_zone(&self) -> bool {
        self.zone.zone.is_none() && (self.from.is_civil() || self.to.is_civil())
    }

    /// Returns the start and the end, in milliseconds since 1970.
    pub(super) fn millis(&self, rule_zone: Option<&str>) -> anyhow::Result<(i64, i64)> {
        let [from, to] = self.zone.millis_in_schedule([Some(&self.from), Some(&self.to)], rule_zone)?;
        from.zip(to).context("--from and --to are required")
    }
}

/// Returns the time since 1970, and refuses an earlier time.
pub(super) fn since_1970(at: SystemTime) -> anyhow::Result<Duration> {
    at.duration_since(SystemTime::UNIX_EPOCH).ok().with_context(|| {
        format!("{} is before 1970; the earliest time is 1970-01-01T00:00:00Z", format_time_seconds(at))
    })
}

/// Refuses an offset that reads as a Unix time from 2017 to 2036, unless it starts with `+`.
pub(super) fn refuse_unix_time(offset: &str) -> Result<(), String> {
    let offset = offset.trim();
    let is_time = |number: u64| {
        [1, 1_000, 1_000_000, 1_000_000_000]
            .iter()
            .any(|unit| (1_500_000_000..2_100_000_000).contains(&(number / unit)))
    };
    if !offset.starts_with('+') && offset.parse().is_ok_and(is_time) {
        return Err(format!(
            "{offset} looks like a Unix time, but a number is an offset; write a time as 2026-12-24T18:00:00Z, or the offset as +{offset}"
        ));
    }
    Ok(())
}

/// Parses a flag whose span has a fixed length.
pub(super) fn fixed_span(text: &str) -> Result<Duration, chronon_text::Error> {
    text.parse().map(fixed_length)
}

/// Returns the length of a span that has no start date. Months and years count as their average
/// length, with a warning.
pub(super) fn fixed_length(span: Span) -> Duration {
    if span.fixed().is_none() {
        let length = format_span(span.average());
        warn(format_args!("{span} has no fixed length and is taken as {length}; use days to be exact"));
    }
    span.average()
}

/// Returns a parser for a span between `least` and one hour. A bare number means seconds.
pub(super) fn up_to_an_hour(least: Duration) -> impl Fn(&str) -> Result<Duration, String> + Clone {
    move |text| {
        let span = parse_span_or_number(text, Duration::from_secs(1)).map_err(|error| error.to_string())?;
        if (least..=Duration::from_secs(3600)).contains(&span) {
            return Ok(span);
        }
        Err(format!("{} is not between {} and 1h", format_span(span), format_span(least)))
    }
}

/// Converts the span of `flag` to milliseconds. A span that would become 0 or overflow is refused.
pub(super) fn span_ms<T: Millis>(flag: &str, span: Duration) -> anyhow::Result<T> {
    let ms = span.as_millis();
    let shown = format_span(span);
    ensure!(ms > 0 || span.is_zero(), "{flag} {shown} is too short: use 1ms or more");
    T::try_from(ms).ok().with_context(|| format!("{flag} {shown} is too long: {} at most", T::LONGEST))
}

/// Like [`span_ms`], for a field in which 0 means "not set". An explicit zero is refused.
pub(super) fn span_ms_or_unset<T: Millis>(flag: &str, span: Option<Duration>) -> anyhow::Result<T> {
    ensure!(span != Some(Duration::ZERO), "{flag} 0s is too short: use 1ms or more, or leave {flag} out");
    span_ms(flag, span.unwrap_or_default())
}

/// An integer type that holds milliseconds on the wire.
pub(super) trait Millis: TryFrom<u128> {
    const LONGEST: &str;
}

impl Millis for u32 {
    const LONGEST: &str = "49 days";
}

impl Millis for i64 {
    const LONGEST: &str = "292 million years";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_never_truncated_to_zero_or_wrapped() {
        let ms =
            |text| span_ms::<u32>("--lease", fixed_span(text).unwrap()).map_err(|error| error.to_string());
        assert_eq!((ms("0s"), ms("1.5ms"), ms("49d")), (Ok(0), Ok(1), Ok(4_233_600_000)));
        assert_eq!(ms("999us"), Err("--lease 999us is too short: use 1ms or more".to_owned()));
        assert_eq!(ms("50d"), Err("--lease 50d is too long: 49 days at most".to_owned()));
    }

    #[test]
    fn a_zero_never_means_not_set() {
        assert_eq!(span_ms_or_unset::<i64>("--ttl", None).unwrap(), 0);
        assert!(span_ms_or_unset::<i64>("--ttl", Some(Duration::ZERO)).is_err());
    }

    #[test]
    fn a_delay_in_days_follows_the_zone() {
        let now = "2027-03-27T08:00Z".parse::<Time>().unwrap().resolve(None).unwrap();
        for (zone, hours) in [(None, 24), (Some("Europe/Berlin".to_owned()), 23)] {
            let due = ZoneArgs { zone }.due("1d".parse().ok(), None, now).unwrap();
            assert_eq!(due, Due::In(Duration::from_secs(hours * 3600)));
        }
    }
}
