//! Accepted and refused forms, and the meaning of stored ones.

use chronon_db::events::Rule;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::super::calendar::Calendar;
use super::super::{check, declared_zone_name, dialect, is_same, rule};
use super::{Dice, cron, instants, labels, ms};

/// A Friday.
const NOW: &str = "2027-01-01T00:00:00Z";

fn declared(expression: &str, zone: &str) -> Result<Rule, String> {
    let rule = rule(expression, zone, 0)?;
    check(&rule, &super::zone(declared_zone_name(&rule, zone)), ms(NOW)).map(|()| rule)
}

#[test]
fn each_dialect_keeps_its_own_meaning() {
    for (expression, expected) in [
        ("0 0/5 * * * ?", "01-01 00:05, 01-01 00:10"),
        ("5/25 * * * *", "01-01 00:05, 01-01 00:30, 01-01 00:55, 01-01 01:05"),
        ("/20 * * * *", "01-01 00:20, 01-01 00:40"),
        ("@midnight", "01-02 00:00, 01-03 00:00"),
        ("@WEEKLY", "01-03 00:00, 01-10 00:00"),
        ("@minutely", "01-01 00:01, 01-01 00:02"),
        ("@every 1h30m", "01-01 01:30, 01-01 03:00"),
        ("rate(5 minutes)", "01-01 00:05, 01-01 00:10"),
        ("rate(1 day)", "01-02 00:00"),
        ("CRON_TZ=Europe/Berlin 0 9 * * *", "01-01 08:00"),
        ("'TZ=\"Asia/Tokyo\"  @daily'", "01-01 15:00"),
        (" “0  9\t* * *”\n", "01-01 09:00"),
        ("0 9 * * FRI-MON", "01-01 09:00, 01-02 09:00, 01-03 09:00, 01-04 09:00, 01-08 09:00"),
        ("0 9 * * 6-0", "01-02 09:00, 01-03 09:00, 01-09 09:00"),
        ("0 9 * * mon/2", "01-01 09:00, 01-04 09:00, 01-06 09:00"),
        ("0 22-2/2 * * *", "01-01 02:00, 01-01 22:00, 01-02 00:00"),
        ("0 0 1 nov-february *", "02-01 00:00, 11-01 00:00, 12-01 00:00"),
        ("0 9 * July Tuesday,thurs", "07-01 09:00, 07-06 09:00"),
        ("0 15 10 L-2 * ?", "01-29 10:15, 02-26 10:15, 03-29 10:15, 04-28 10:15"),
        ("0 0 L-30 * *", "03-01 00:00, 05-01 00:00"),
        ("0 0 L-1W * *", "01-29 00:00, 02-26 00:00, 03-30 00:00"),
        ("0 0 L-1,15 * *", "01-15 00:00, 01-30 00:00"),
        ("0 0 lw * *", "01-29 00:00, 02-26 00:00, 03-31 00:00"),
        ("0 0 15W MAY ?", "05-14 00:00"),
        ("0 0 9 ? * FRI#3 2027", "01-15 09:00, 02-19 09:00"),
        ("0 0 9 ? * FridayL", "01-29 09:00"),
        ("0 0 13 * FRI", "01-08 00:00, 01-13 00:00"),
        ("0 0 13 * +FRI", "08-13 00:00"),
        // Quartz accepts none of these three, so the numbers are those of Unix.
        ("0 9 ? * 1", "01-04 09:00"),
        ("0 0 9 * * 1", "01-04 09:00"),
        ("0 0 9 ? * 0,1", "01-03 09:00, 01-04 09:00"),
        // Both numberings agree on these.
        ("0 0 9 ? * */2", "01-02 09:00, 01-03 09:00, 01-05 09:00"),
        ("0 0 9 ? * 1-7", "01-01 09:00, 01-02 09:00"),
        ("cron(15 10 ? * 2 *)", "01-04 10:15"),
        ("cron(15 10 ? * 6L 2027-2028)", "01-29 10:15"),
        ("cron(0 8 ? * 1#1 *)", "01-03 08:00, 02-07 08:00"),
        ("cron(0 8 ? * L *)", "01-02 08:00, 01-09 08:00"),
        ("cron(0 8 ? * 7-MON *)", "01-02 08:00, 01-03 08:00, 01-04 08:00, 01-09 08:00"),
        ("cron(0/30 8 1 * ? *)", "01-01 08:00, 01-01 08:30, 02-01 08:00"),
    ] {
        let expected: Vec<String> =
            expected.split(", ").map(|time| format!("2027-{}:00Z", time.replace(' ', "T"))).collect();
        let rule = declared(expression, "").unwrap();
        assert_eq!(labels(&rule, NOW, expected.len()), expected.join(" "), "{expression}");
    }
}

#[test]
fn a_refusal_names_the_cause() {
    let long = "1,".repeat(200);
    for (expression, zone, cause) in [
        ("0 0 9 ? * 2 *", "", "MON in Quartz (1 is Sunday) and TUE in Unix cron (1 is Monday); write names"),
        ("0 15 10 ? * 6L", "", "FRIL in Quartz"),
        ("0 0 9 ? * 6#3", "", "FRI#3 in Quartz"),
        ("0 0 9 ? * L", "", "write SAT"),
        ("0 9 * * SUN-SUN", "", "one day or seven"),
        ("0 0 0 1 1 ? */2", "", "different starts"),
        ("0 9 1, 15 * *", "", "remove the blank"),
        ("0 12 1 JAN MON *", "", "the day \"JAN\""),
        ("61 * * * *", "", "the minute \"61\" must be a number from 0 to 59"),
        ("*/0 * * * *", "", "the step"),
        ("0 9 * * FRI#6", "", "from 1 to 5"),
        ("0 9 1-5W * *", "", "as in 15W"),
        ("* * * *", "", "it has 4 fields"),
        (" ", "", "it has 0 fields"),
        ("@reboot", "", "@reboot names no time"),
        ("@sometimes", "", "not a nickname"),
        ("H/15 * * * *", "", "Jenkins"),
        ("0 H(0-7) * * *", "", "Jenkins"),
        ("0 9 * * * /usr/bin/backup", "", "\"/usr/bin/backup\" is the command"),
        ("0 9 * * 1 root run --all now", "", "\"root run --all now\" is the command"),
        ("@daily backup.sh", "", "\"backup.sh\" is the command"),
        ("0 18 ? * MON-FRI *", "", "cron(0 18 ? * MON-FRI *)"),
        ("cron(0 9 * * *)", "", "needs 6"),
        ("cron(0 9 ? * 0 *)", "", "from 1 to 7"),
        ("cron(0 9 1 * MON *)", "", "not both"),
        ("at(2027-01-05T09:00:00)", "", "a single time"),
        ("rate(5 weeks)", "", "rate(5 minutes)"),
        ("@every soon", "", "soon"),
        ("rate(1 day)", "Europe/Berlin", "cannot follow the time zone"),
        ("0 0 9 * * 1 *", "", "ambiguous"),
        ("0 9 * * * Europe/Berlin", "", "CRON_TZ=Europe/Berlin"),
        ("0 0 30 2 *", "", "never fires"),
        ("0 0 0 1 1 ? 2020", "", "never fires"),
        ("CRON_TZ=Asia/Tokyo 0 9 * * *", "UTC", "give the zone once"),
        ("CRON_TZ=Mars/Olympus 0 9 * * *", "", "Mars/Olympus"),
        ("@every 1h", "Mars/Olympus", "Mars/Olympus"),
        ("0 9 * * *", "Etc/Unknown", "no such time zone"),
        (&long, "", "the limit is 255"),
    ] {
        let error = declared(expression, zone).unwrap_err();
        assert!(error.contains(cause), "{expression}: {error}");
    }
    assert_eq!(rule("", "Asia/Tokyo", 1000), Ok(Rule::Every { ms: 1000 }));
}

#[test]
fn blanks_case_and_the_place_of_the_zone_do_not_change_a_rule() {
    let known = cron("0 9 * * MON", "Asia/Tokyo");
    assert!(is_same(&known, &declared("CRON_TZ=Asia/Tokyo 0  9 * * mon", "asia/tokyo").unwrap()));
    assert!(!is_same(&known, &cron("0 9 * * MON", "UTC")));
    assert!(!is_same(&known, &cron("0 9 * * TUE", "Asia/Tokyo")));
}

#[test]
fn an_interval_means_its_multiples() {
    let rule = Rule::Every { ms: 15_000 };
    assert_eq!(instants(&rule, 14_999, 2), Ok(vec![15_000, 30_000]));
    assert_eq!(instants(&rule, 15_000, 1), Ok(vec![30_000]));
    assert_eq!(instants(&rule, i64::MAX - 1, 1), Ok(vec![]));
}

#[test]
fn a_stored_rule_keeps_its_days_although_it_is_refused_now() {
    for (expression, zone, expected) in [
        ("0 0 9 ? * 2 *", "UTC", "2027-01-05T09:00:00Z"),
        ("0 15 10 ? * 6L *", "UTC", "2027-01-30T10:15:00Z"),
        ("0 9 * * SUN-SUN", "UTC", "2027-01-01T09:00:00Z"),
        ("0 0 0 1 1 ? */2", "UTC", "2029-01-01T00:00:00Z"),
        ("0 9 1, 15 * *", "UTC", "2027-01-15T01:09:00Z"),
        ("0 9 * * *", "Etc/Unknown", "2027-01-01T09:00:00Z"),
        ("0 0 30 2 *", "UTC", ""),
        ("0 0 9 ? * L", "UTC", ""),
    ] {
        assert!(declared(expression, zone).is_err(), "{expression}");
        assert_eq!(labels(&rule(expression, zone, 0).unwrap(), NOW, 1), expected, "{expression}");
    }
}

/// Earlier releases searched with croner, and a stored rule is still read by croner first.
#[test]
fn croner_and_the_translation_agree_on_every_expression_that_both_accept() {
    let times = ["*", "0", "07", "1,5,", "2-9", "*/7", "3-20/4", "5/15", "22-2"];
    let days = ["*", "?", "31", "1-7", "*/9", "?/2", "L", "LW", "L,LW", "1W", "31W", "L,15W", "LW,3", "L-3"];
    let months = ["*", "2", "jan-MAR", "*/5", "2-12/3", "JUL,DEC"];
    let weekdays = [
        "*",
        "?",
        "0",
        "7",
        "0-7",
        "1-7/2",
        "*/3",
        "*/7",
        "SAT-SUN",
        "SUN-SUN",
        "7-SUN",
        "sun-tue",
        "FRI-SUN/2",
        "5L",
        "7L",
        "FRI#L",
        "7#5",
        "1-5#2",
        "+MON",
        "+*",
        "+?",
        "L",
        "MON,5#1",
    ];
    let years = ["*", "2028", "2027-2040/3", "*/2", "*/1"];
    let start = NOW.parse::<Timestamp>().unwrap().to_zoned_datetime(TimeZone::UTC).datetime();
    let mut dice = Dice(1);
    let mut compared = 0;
    for _ in 0..1000 {
        let fields: [&[&str]; 7] = [&times, &times, &times, &days, &months, &weekdays, &years];
        let words = fields.map(|choices| *dice.pick(choices));
        let expression = words[dice.pick(&[1..6, 0..6, 0..7]).clone()].join(" ");
        let (Ok(croner), Ok(fields)) = (expression.parse::<croner::Cron>(), dialect::fields(&expression))
        else {
            continue;
        };
        let stored = Calendar::parse(&expression).unwrap();
        let translated = fields.calendar().unwrap();
        assert_eq!(stored.follows_elapsed_time, translated.follows_elapsed_time, "{expression}");
        for _ in 0..4 {
            let from = start + jiff::SignedDuration::from_secs(dice.below(60_000_000).try_into().unwrap());
            let found = stored.first_from(from);
            assert_eq!(translated.first_from(from), found, "{expression} from {from}");
            if found.is_some() {
                let naive =
                    |time: jiff::civil::DateTime| time.to_string().parse::<chrono::NaiveDateTime>().unwrap();
                let searched = croner.find_next_occurrence(&naive(from), true);
                assert_eq!(searched.ok(), found.map(naive), "{expression} from {from}");
                compared += 1;
            }
        }
    }
    assert!(compared > 500, "{compared}");
}

#[test]
fn damaged_text_is_refused_or_yields_ascending_instants() {
    let valid = [
        "0 0/5 1-3 L-2W * ? 2030",
        "cron(0 9 ? * 6#3 *)",
        "TZ=UTC '0 9 * JAN FRI-MON'",
        "rate(5 days)",
        "@every 5m",
    ];
    let noise: Vec<char> = "0179*/,-#?+LWH@()\"= é“\n\0".chars().collect();
    let mut dice = Dice(2);
    let mut accepted = 0;
    for _ in 0..3000 {
        let mut text: Vec<char> = dice.pick(&valid).chars().collect();
        for _ in 0..=dice.below(2) {
            let place = dice.below(text.len());
            match dice.below(3) {
                0 => text.insert(place, *dice.pick(&noise)),
                1 => text[place] = *dice.pick(&noise),
                _ => _ = text.remove(place),
            }
        }
        let text = String::from_iter(text);
        if let Ok(rule) = declared(&text, "") {
            let found = instants(&rule, ms(NOW), 3).unwrap();
            assert!(found[0] > ms(NOW) && found.is_sorted_by(|a, b| a < b), "{text:?}");
            accepted += 1;
        }
    }
    assert!((100..2000).contains(&accepted), "{accepted}");
}
