//! Known clock changes, with the expected instants written out.

use super::{cron, labels};

#[track_caller]
fn assert_fires(expression: &str, zone: &str, after: &str, expected: &[&str]) {
    let expected: Vec<String> = expected.iter().map(|minute| format!("{minute}:00Z")).collect();
    assert_eq!(labels(&cron(expression, zone), after, expected.len()), expected.join(" "), "{expression}");
}

const BERLIN: &str = "Europe/Berlin";

#[test]
fn a_skipped_time_fires_once_at_the_first_valid_instant() {
    let night = "2026-03-29T00:30:00Z";
    assert_fires("30 2 * * *", BERLIN, night, &["2026-03-29T01:00", "2026-03-30T00:30"]);
    assert_fires("30 2,14 * * *", BERLIN, night, &["2026-03-29T01:00", "2026-03-29T12:30"]);
    assert_fires("0,20,40 2-3 * * *", BERLIN, night, &["2026-03-29T01:00", "2026-03-29T01:20"]);
    assert_fires("*/10 30 2 * * *", BERLIN, night, &["2026-03-29T01:00", "2026-03-30T00:30"]);
    assert_fires("30 2 * * *", BERLIN, "2026-03-29T00:59:59.999Z", &["2026-03-29T01:00"]);
    assert_fires("30 2 * * *", BERLIN, "2026-03-29T01:00:00Z", &["2026-03-30T00:30"]);
}

#[test]
fn a_repeated_time_fires_on_the_first_pass_only() {
    let night = "2026-10-24T23:45:00Z";
    assert_fires("30 2 * * *", BERLIN, night, &["2026-10-25T00:30", "2026-10-26T01:30"]);
    assert_fires("30 2,14 * * *", BERLIN, night, &["2026-10-25T00:30", "2026-10-25T13:30"]);
    assert_fires("30 1-3 * * *", BERLIN, night, &["2026-10-25T00:30", "2026-10-25T02:30"]);
    assert_fires("30 1-3 * * *", BERLIN, "2026-10-25T01:10:00Z", &["2026-10-25T02:30"]);
}

#[test]
fn a_star_or_a_step_follows_elapsed_time() {
    let autumn = ["2026-10-25T00:30", "2026-10-25T01:30", "2026-10-25T02:30"];
    assert_fires("30 * * * *", BERLIN, "2026-10-25T00:00:00Z", &autumn);
    assert_fires("30 0/1 * * *", BERLIN, "2026-10-25T00:00:00Z", &autumn);
    assert_fires("*/30 2 * * *", BERLIN, "2026-03-28T12:00:00Z", &["2026-03-30T00:00"]);
    // The rule has no later civil time, but the fold brings an earlier one back.
    assert_fires("0 */30 2 25 10 * 2026", BERLIN, "2026-10-25T00:45:00Z", &["2026-10-25T01:00"]);
    assert_fires("0 0 */12 1 7 * 4000", BERLIN, "2026-01-01T00:00:00Z", &["4000-06-30T22:00"]);
}

#[test]
fn shifts_of_half_an_hour_at_midnight_and_of_a_day_follow_the_same_rule() {
    let island = "Australia/Lord_Howe";
    assert_fires("15,45 2 * * *", island, "2025-10-04T12:00:00Z", &["2025-10-04T15:30", "2025-10-04T15:45"]);
    assert_fires("45 1,2 * * *", island, "2025-04-05T12:00:00Z", &["2025-04-05T14:45", "2025-04-05T16:15"]);
    assert_fires(
        "@daily",
        "America/Santiago",
        "2025-09-06T12:00:00Z",
        &["2025-09-07T04:00", "2025-09-08T03:00"],
    );
    assert_fires(
        "0 0,12 * * *",
        "America/Havana",
        "2025-11-01T20:00:00Z",
        &["2025-11-02T04:00", "2025-11-02T17:00"],
    );
    assert_fires(
        "30 0 * * SUN",
        "Asia/Beirut",
        "2025-03-29T00:00:00Z",
        &["2025-03-29T22:00", "2025-04-05T21:30"],
    );
    // Samoa skipped Friday, 30 December 2011.
    assert_fires(
        "0 9,17 * * FRI",
        "Pacific/Apia",
        "2011-12-29T00:00:00Z",
        &["2011-12-30T10:00", "2012-01-05T19:00"],
    );
}
