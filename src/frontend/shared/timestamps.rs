//! The absolute times of requests, which are in milliseconds since the Unix epoch.

use std::time::{SystemTime, UNIX_EPOCH};

use chronon_broker::api::{Field, Refused};
use chronon_broker::validate;
use chronon_wire::batches::Timing;
use chronon_wire::proto::cronos_db::Event;

/// Returns this machine's time in milliseconds since the Unix epoch.
pub fn now_ms() -> i64 {
    unix_ms(SystemTime::now())
}

pub(crate) fn unix_ms(at: SystemTime) -> i64 {
    i64::try_from(at.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

/// Refuses a time in another unit, and names its field.
pub(crate) fn check_millis(field: &'static str, value: i64, now_ms: i64) -> Result<(), Refused> {
    validate::check_millis(value, now_ms)
        .map_err(|error| Refused::invalid_field(Field::Named(field), format!("{field} {}", error.cause)))
}

/// Checks the absolute times of an event that take effect, which excludes one that a span replaces.
pub(crate) fn check_event(event: &Event, now_ms: i64) -> Result<(), Refused> {
    check_timing(Timing::of(event), now_ms)
}

/// Like [`check_event`], given only the times.
pub(crate) fn check_timing(timing: Timing, now_ms: i64) -> Result<(), Refused> {
    if timing.delay_ms.unwrap_or_default() == 0 {
        check_millis("schedule_ts", timing.schedule_ts, now_ms)?;
    }
    if timing.ttl_ms == 0 {
        check_millis("expires_ts", timing.expires_ts, now_ms)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Event, Field, check_event, check_millis};

    const NOW: i64 = 1_800_000_000_000;
    const TEN_YEARS: i64 = 3653 * 24 * 3_600_000;

    #[test]
    fn a_time_within_ten_years_in_another_unit_is_refused_and_the_unit_named() {
        for ms in [NOW - TEN_YEARS, NOW, NOW + 3_600_000, NOW + TEN_YEARS] {
            let values =
                [("seconds", ms / 1000), ("microseconds", ms * 1000), ("nanoseconds", ms * 1_000_000)];
            for (unit, value) in values {
                let error = check_millis("at", value, NOW).unwrap_err().to_string();
                assert!(error.starts_with(&format!("at is {value}, which looks like {unit} ")), "{error}");
            }
            assert_eq!(check_millis("at", ms, NOW), Ok(()));
        }
    }

    #[test]
    fn sentinels_and_distant_times_are_accepted() {
        let year_9999 = 253_402_300_799_000;
        let just_outside = [(NOW + TEN_YEARS) / 1000 + 1, (NOW - TEN_YEARS - 1) * 1000];
        for value in [i64::MIN, -1, 0, 1, 1000, year_9999, i64::MAX].into_iter().chain(just_outside) {
            assert_eq!(check_millis("at", value, NOW), Ok(()), "{value}");
        }
    }

    #[test]
    fn one_means_now_on_a_machine_whose_clock_is_not_set() {
        assert_eq!(check_millis("at", 1, 60_000), Ok(()));
    }

    #[test]
    fn a_time_that_a_span_replaces_is_not_checked() {
        let seconds = NOW / 1000;
        let event =
            Event { schedule_ts: seconds, expires_ts: seconds, delay_ms: Some(0), ..Event::default() };
        assert_eq!(check_event(&event, NOW).unwrap_err().field(), Some(Field::Named("schedule_ts")));
        let event = Event { delay_ms: Some(5), ..event };
        assert_eq!(check_event(&event, NOW).unwrap_err().field(), Some(Field::Named("expires_ts")));
        assert_eq!(check_event(&Event { ttl_ms: 5, ..event }, NOW), Ok(()));
    }
}
