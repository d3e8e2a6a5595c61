//! Times, spans and zones. `chronon_text` reads them, so they mean the same as on the command line.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chronon_core::types::{Nanos, Timestamp};
use chronon_db::events::{Due, Expires};
use chronon_text::{TimeZone, format_span, format_time_ms};
use serde::de::{Deserializer, Error, Visitor};
use serde::{Deserialize, Serialize, Serializer};
#[cfg(test)]
use utoipa::openapi::{KnownFormat, SchemaFormat};

use super::string_schema;
use crate::http::api::problem::Problem;
use crate::shared::timestamps::unix_ms;

/// A time in a request.
#[derive(Clone, Debug)]
pub(crate) struct Time(pub chronon_text::Time);

/// A span in a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span(pub chronon_text::Span);

/// A time in a response, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DateTime(pub i64);

/// The time of a request, and the zones that it has named. A lookup reads files, so a batch makes
/// each only once.
pub(crate) struct Calendar {
    now: SystemTime,
    zones: BTreeMap<String, TimeZone>,
}

/// The fields that give the due time of one event.
pub(crate) struct Timing<'a> {
    pub after: Option<Span>,
    pub at: Option<&'a Time>,
    pub zone: Option<&'a str>,
    /// True if the request has `in` or `at`, even as null.
    pub is_named: bool,
}

/// Parses a string, and says what it expects of any other value.
struct Parsed<T>(&'static str, std::marker::PhantomData<T>);

string_schema!(
    Time,
    "A time: RFC 3339, or a date with an optional time of day, which then needs `zone`.",
    examples(["2099-01-05T09:00:00Z", "2099-01-05 09:00 Europe/Berlin"])
);
string_schema!(Span, "A span of time with units, or an ISO 8601 duration.", examples(["1s", "2h 30m"]));
string_schema!(
    DateTime,
    "A time in RFC 3339, in UTC and with milliseconds.",
    format(Some(SchemaFormat::KnownFormat(KnownFormat::DateTime)))
);

impl Calendar {
    pub(crate) fn new(now: SystemTime) -> Self {
        Self { now, zones: BTreeMap::new() }
    }

    pub(crate) fn zone(&mut self, name: Option<&str>) -> Result<Option<TimeZone>, Problem> {
        let Some(name) = name else { return Ok(None) };
        let key = name.trim().to_ascii_lowercase();
        if !self.zones.contains_key(&key) {
            if self.zones.len() >= ZONES_MAX {
                return Err(Problem::invalid("zone", format_args!("a request may name {ZONES_MAX} zones")));
            }
            // An unknown name takes a place too, so that a batch of them cannot hold the thread.
            let zone = self.zones.entry(key.clone()).or_insert(TimeZone::unknown());
            *zone = chronon_text::given_zone(name).map_err(|why| Problem::invalid("zone", why))?;
        }
        let zone = self.zones.get(&key).filter(|zone| !zone.is_unknown()).cloned();
        zone.map(Some).ok_or_else(|| Problem::invalid("zone", format_args!("no such time zone: {name:?}")))
    }

    /// Resolves `in` or `at`. Without either, the event is due at once.
    pub(crate) fn due(&mut self, Timing { after, at, zone, is_named }: Timing<'_>) -> Result<Due, Problem> {
        match (after, at, self.zone(zone)?) {
            (Some(_), Some(_), _) => Err(Problem::invalid("at", "give either `in` or `at`, and not both")),
            (Some(after), None, zone) => {
                let delay = after.0.length_from(self.now, &zone.unwrap_or(TimeZone::UTC));
                Ok(Due::In(whole_ms(delay.map_err(|why| Problem::invalid("in", why))?)))
            }
            (None, Some(Time(at)), zone) => {
                let at = at.resolve_due(zone.as_ref()).map_err(|why| Problem::invalid("at", why))?;
                Ok(Due::At(unix_ms(at)))
            }
            // JavaScript writes an invalid date as null.
            (None, None, _) if is_named => {
                Err(Problem::invalid("at", "the time is null; give one, or leave `at` and `in` out for now"))
            }
            (None, None, None) => Ok(Due::In(0)),
            (None, None, Some(_)) => Err(Problem::invalid("zone", "it needs a time or a delay to apply to")),
        }
    }

    /// Resolves a time to live. Its months and years count from the due time, in UTC.
    pub(crate) fn expires(&self, due: Due, ttl: Option<Span>) -> Result<Option<Expires>, Problem> {
        let Some(Span(ttl)) = ttl else { return Ok(None) };
        let start = match due {
            Due::At(ms) => self.now.max(UNIX_EPOCH + Duration::from_millis(ms.unsigned_abs())),
            Due::In(ms) => self.now + Duration::from_millis(ms),
        };
        let length = ttl.fixed().map_or_else(|| ttl.length_from(start, &TimeZone::UTC), Ok);
        let length = bounded("ttl", length.map_err(|why| Problem::invalid("ttl", why))?, LONG_MAX)?;
        Ok(Some(Expires::After(whole_ms(length))))
    }

    /// Resolves a time other than a due time, to milliseconds since the Unix epoch.
    pub(crate) fn ms(
        &mut self,
        field: &str,
        time: Option<&Time>,
        zone: Option<&str>,
    ) -> Result<Option<i64>, Problem> {
        let zone = self.zone(zone)?;
        match time.map(|time| time.resolve(field, zone.as_ref())).transpose()? {
            Some(at) if at < UNIX_EPOCH => {
                Err(Problem::invalid(field, "the earliest time is 1970-01-01T00:00:00Z"))
            }
            at => Ok(at.map(unix_ms)),
        }
    }

    /// Like [`Self::ms`], for a time of a schedule. Without an offset or a `given` zone, it is in that of the rule.
    pub(crate) fn ms_in_schedule(
        &mut self,
        field: &str,
        time: &Time,
        given: Option<&str>,
        rule_zone: Option<&str>,
    ) -> Result<i64, Problem> {
        let zone = given.or(rule_zone.filter(|_| time.is_civil()));
        Ok(self.ms(field, Some(time), zone)?.expect("a time is given"))
    }
}

impl Time {
    /// Returns true if its meaning depends on a zone.
    pub(crate) fn is_civil(&self) -> bool {
        self.0.is_civil()
    }

    fn resolve(&self, field: &str, zone: Option<&TimeZone>) -> Result<SystemTime, Problem> {
        self.0.resolve(zone).map_err(|why| Problem::invalid(field, why))
    }
}

impl DateTime {
    pub(crate) fn of(at: Timestamp) -> Self {
        Self((at.as_nanos() / NANOS_PER_MS).cast_signed())
    }
}

/// Converts a span of a consumer group, an endpoint or a claim.
pub(crate) fn short(field: &str, span: Option<Span>) -> Result<Option<Nanos>, Problem> {
    span.map(|span| bounded(field, span.0.average(), SHORT_MAX).map(nanos)).transpose()
}

/// Converts a span of a topic, a schedule or a token.
pub(crate) fn long(field: &str, span: Option<Span>) -> Result<Option<Nanos>, Problem> {
    span.map(|span| bounded(field, span.0.average(), LONG_MAX).map(nanos)).transpose()
}

/// Converts the `wait` of a long poll.
pub(crate) fn wait(span: Option<Span>) -> Result<Duration, Problem> {
    let wait = span.map_or(Duration::ZERO, |span| span.0.average());
    if wait > WAIT_MAX {
        return Err(Problem::invalid("wait", format_args!("it may be {WAIT_MAX:?} at most")));
    }
    Ok(wait)
}

/// Returns true for a span that is given as zero.
pub(crate) fn is_zero(span: Option<Span>) -> bool {
    span.is_some_and(|span| span.0.average().is_zero())
}

/// Formats a span so that a request can give it again.
pub(crate) fn span_text(span: Nanos) -> String {
    format_span(Duration::from_nanos(span.as_nanos()))
}

pub(crate) fn span_ms(span: Nanos) -> u64 {
    span.as_nanos() / NANOS_PER_MS
}

/// Converts milliseconds since the Unix epoch, saturating in the year 2554.
pub(crate) fn timestamp(ms: i64) -> Timestamp {
    Timestamp::from_nanos(ms.max(0).unsigned_abs().saturating_mul(NANOS_PER_MS))
}

fn bounded(field: &str, span: Duration, max: Duration) -> Result<Duration, Problem> {
    if !(Duration::from_millis(1)..=max).contains(&span) {
        let span = format_span(span);
        let max = format_span(max);
        return Err(Problem::invalid(field, format_args!("{span} is not between 1ms and {max}")));
    }
    Ok(span)
}

/// Converts a span to whole milliseconds, saturating.
pub(crate) fn nanos(span: Duration) -> Nanos {
    Nanos::from_nanos(whole_ms(span).saturating_mul(NANOS_PER_MS))
}

fn whole_ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

impl Serialize for DateTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format_time_ms(self.0.clamp(0, LAST_MS)))
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = r#"a time as a string, such as "2099-01-05T09:00:00Z""#;
        deserializer.deserialize_str(Parsed(expected, Default::default())).map(Self)
    }
}

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = r#"a span as a string with a unit, such as "30s""#;
        deserializer.deserialize_str(Parsed(expected, Default::default())).map(Self)
    }
}

impl<T: FromStr<Err = chronon_text::Error>> Visitor<'_> for Parsed<T> {
    type Value = T;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(E::custom)
    }
}

const NANOS_PER_MS: u64 = 1_000_000;
/// The end of the year 9999, the last time that RFC 3339 can write.
const LAST_MS: i64 = 253_402_300_799_999;
const WAIT_MAX: Duration = Duration::from_secs(60);
/// gRPC has 32 bits of milliseconds for these spans.
const SHORT_MAX: Duration = Duration::from_secs(49 * 86_400);
/// Somewhat less than `Nanos` holds.
const LONG_MAX: Duration = Duration::from_secs(200_000 * 86_400);
/// More than the zone table has.
const ZONES_MAX: usize = 1000;
