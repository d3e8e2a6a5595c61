//! Turns the rule of a recurring schedule into instants.
//!
//! ```text
//! request --dialect--> Rule --fields--> Calendar (civil times) --timetable--> instants
//! ```
//!
//! A stored rule never changes its meaning. [`check`] is stricter than [`instants`], and applies to
//! new rules only. The caller looks up the time zone, because zone tables are files.

mod calendar;
mod dialect;
mod fields;
mod terms;
#[cfg(test)]
mod tests;
mod timetable;

use chronon_db::events::{Due, EventData, EventName, NAME_BYTES_MAX, RecurringView, Rule};
use jiff::Timestamp;

use self::calendar::Calendar;
pub(crate) use self::terms::{Series, Terms, without_terms};
pub use self::timetable::Timetable;
use crate::api::event_bytes;
use crate::io::Zone;
use crate::units::usize_of;

const DAY_MS: u64 = 86_400_000;

/// Builds the rule that a request asks for. An empty `cron` or `zone`, or a zero `every_ms`, counts
/// as not given. The caller checks the fields of a cron rule with [`check`].
///
/// # Errors
/// The zone contradicts the expression, or the request has no single rule.
pub fn rule(cron: &str, zone: &str, every_ms: u64) -> Result<Rule, String> {
    for (what, text) in [("cron expression", cron), ("time zone", zone)] {
        if text.len() > usize_of(NAME_BYTES_MAX) {
            return Err(format!("the {what} has {} bytes; the limit is {NAME_BYTES_MAX}", text.len()));
        }
    }
    let (prefix, expression) = dialect::split_zone(cron);
    let zone = match (prefix, zone.trim()) {
        (None, "") => "UTC",
        (None, zone) | (Some(zone), "") => zone,
        (Some(prefix), zone) if prefix.eq_ignore_ascii_case(zone) => zone,
        (Some(prefix), zone) => {
            return Err(format!(
                "cron expression {cron:?} names the time zone {prefix:?}, but the request names {zone:?}; \
                 give the zone once"
            ));
        }
    };
    match (cron.is_empty(), every_ms) {
        (true, 1..) => Ok(Rule::Every { ms: every_ms }),
        (false, 0) => match dialect::interval_ms(expression).map_err(|why| unreadable(cron, &why))? {
            Some(ms) if ms > 0 && ms.is_multiple_of(DAY_MS) && !zone.eq_ignore_ascii_case("UTC") => {
                Err(format!(
                    "{expression:?} is a fixed interval that starts at midnight UTC, so it cannot follow the time zone \
                 {zone:?}; use fields, as in 0 9 * * *, or leave the zone out"
                ))
            }
            Some(ms) => Ok(Rule::Every { ms }),
            None => Ok(Rule::Cron { expression: expression.to_owned(), zone: zone.to_owned() }),
        },
        (true, 0) => Err("either cron or every_ms is required".to_owned()),
        (false, 1..) => Err("either cron or every_ms is required, not both".to_owned()),
    }
}

/// Returns the zone in which the fields of an expression count, given the request's, which may be empty. It is
/// also the zone of the schedule's other times. An interval has none.
pub fn zone_of_cron(cron: &str, zone: &str) -> Option<String> {
    match rule(cron, zone, 0) {
        Ok(Rule::Cron { zone, .. }) => Some(zone),
        // The declaration reports the error.
        Ok(Rule::Every { .. }) | Err(_) => None,
    }
}

/// Returns true if an expression has a `CRON_TZ=` or `TZ=` prefix.
pub(crate) fn names_zone(cron: &str) -> bool {
    dialect::split_zone(cron).0.is_some()
}

/// Checks a new rule: it must have one meaning only, and an instant after `now_ms`.
///
/// # Errors
/// The cause and the remedy, for the user.
pub fn check(rule: &Rule, zone: &Zone, now_ms: i64) -> Result<(), String> {
    zone.as_ref()?;
    let Rule::Cron { expression, zone: zone_name } = rule else { return Ok(()) };
    chronon_text::check_zone_name(zone_name).map_err(|error| error.to_string())?;
    let fields = dialect::fields(expression).map_err(|why| unreadable(expression, &why))?;
    fields.check_steps().map_err(|why| format!("cron expression {expression:?} is misleading: {why}"))?;
    if instants(rule, zone, now_ms, 1)?.is_empty() {
        return Err(format!(
            "cron expression {expression:?} never fires: no future date and time matches all its fields; \
             check the day, the month and the year"
        ));
    }
    Ok(())
}

/// Returns true if two rules differ in blanks and letter case at most.
pub fn is_same(a: &Rule, b: &Rule) -> bool {
    let plain = |rule: &Rule| match rule {
        Rule::Cron { expression, zone } => Rule::Cron {
            expression: expression.split_whitespace().collect::<Vec<_>>().join(" ").to_uppercase(),
            zone: zone.to_uppercase(),
        },
        Rule::Every { ms } => Rule::Every { ms: *ms },
    };
    plain(a) == plain(b)
}

/// Returns the next `count` instants after `after_ms`, in milliseconds since the Unix epoch, or
/// fewer if the rule ends.
///
/// # Errors
/// This node cannot read the expression or does not know the zone.
pub fn instants(rule: &Rule, zone: &Zone, after_ms: i64, count: usize) -> Result<Vec<i64>, String> {
    match rule {
        Rule::Every { ms } => {
            let step = i64::try_from(*ms).unwrap_or(i64::MAX).max(1);
            let multiples =
                (after_ms.div_euclid(step)..i64::MAX).map_while(|nth| (nth + 1).checked_mul(step));
            Ok(multiples.take(count).collect())
        }
        Rule::Cron { expression, .. } => {
            Ok(Timetable::new(expression, zone.clone()?)?.after(after_ms).take(count).collect())
        }
    }
}

/// Returns the name of the zone to look up for [`check`], given the zone of the request.
pub fn declared_zone_name<'a>(rule: &'a Rule, requested: &'a str) -> &'a str {
    match (rule, requested.trim()) {
        (Rule::Cron { zone, .. }, _) => zone,
        (Rule::Every { .. }, "") => "UTC",
        // An interval needs no zone, but an unknown one is still a mistake.
        (Rule::Every { .. }, requested) => requested,
    }
}

/// Returns the name of the zone in which a stored rule is evaluated.
pub fn zone_name(rule: &Rule) -> &str {
    match rule {
        // Earlier releases stored this placeholder and treated it as UTC. New rules cannot name it.
        Rule::Cron { zone, .. } if !zone.eq_ignore_ascii_case("Etc/Unknown") => zone,
        Rule::Cron { .. } | Rule::Every { .. } => "UTC",
    }
}

/// Returns the event of a schedule's occurrence at `at_ms`. Its message id contains that instant, and so does
/// its origin, from which it gets its delivery key.
pub(crate) fn occurrence(schedule: &RecurringView, template: &EventData, at_ms: i64) -> EventData {
    let name = occurrence_name(&schedule.name, at_ms);
    let ordering_key =
        if template.ordering_key.is_empty() { schedule.name.clone() } else { template.ordering_key.clone() };
    let mut template = without_terms(template.clone());
    if let Some(origin) = template.fields.as_mut().and_then(|fields| fields.origin.as_mut()) {
        origin.offset = at_ms.unsigned_abs();
    }
    EventData { name, ordering_key, due: Due::At(at_ms), allow_duplicate: false, ..template }
}

/// Returns the bytes of an occurrence that count against its owner's quota, which its schedule's identity does not.
pub(crate) fn billed_bytes(occurrence: &EventData) -> usize {
    let mut declared = occurrence.clone();
    declared.take_field(|fields| &mut fields.origin);
    event_bytes(&declared)
}

pub(crate) fn occurrence_name(schedule: &str, at_ms: i64) -> EventName {
    EventName { partition_key: String::new(), message_id: format!("{schedule}@{}", label(at_ms)) }
}

/// Returns the instant that names an occurrence.
pub(crate) fn instant_of(name: &EventName) -> Option<i64> {
    let (_, label) = name.message_id.rsplit_once('@')?;
    label.parse::<Timestamp>().ok().map(Timestamp::as_millisecond)
}

/// Formats an instant as it appears in the name of an occurrence.
pub fn label(at_ms: i64) -> String {
    Timestamp::from_millisecond(at_ms).map_or_else(|_| at_ms.to_string(), |at| at.to_string())
}

/// Reads a stored expression.
///
/// Earlier releases stored whatever croner accepts, so croner's own reading comes first. [`check`]
/// refuses every expression that [`fields`] would read differently.
fn calendar(expression: &str) -> Result<Calendar, String> {
    let translated = || dialect::fields(expression).and_then(|fields| fields.calendar());
    Calendar::parse(expression).or_else(|_| translated()).map_err(|why| unreadable(expression, &why))
}

fn unreadable(expression: &str, why: &str) -> String {
    format!("cron expression {expression:?} cannot be read: {why}")
}
