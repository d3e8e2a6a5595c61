//! Scenario files.

use super::testbed;
use crate::random::{Purpose, Randomness};

#[test]
fn a_saved_scenario_reads_back_as_any_editor_saves_it() {
    let testbed = testbed(&["torn-sectors"]).ignoring("Works").unwrap();
    for seed in (0..20).chain([u64::MAX]) {
        let scenario = testbed.draw(seed);
        let text = format!("\u{feff}{}", scenario.to_toml().replace('\n', " \r\n\r\n"));
        assert_eq!(testbed.parse(&text).unwrap(), scenario);
    }
}

#[test]
fn a_wrong_step_is_refused_with_its_line() {
    for (members, expected) in [
        (r#"do = "jump""#, "unknown operation `jump`"),
        (r#"do = "read", delete = []"#, "takes no `put` or `delete`"),
        (r#"do = "commit", put = { a = 99999999 }"#, "the size of `a` is 99999999"),
        (r#"do = "commit", put = { a = 8 }, delete = ["a"]"#, "twice"),
        (r#"do = "commit", delete = ["a b"]"#, "`a b` is invalid"),
        (r#"do = "open", at = "end""#, "need a fault"),
        (r#"do = "open", fault = "fire""#, "unknown fault `fire`"),
        (r#"do = "open", fault = "eio""#, "needs a call"),
        (r#"do = "open", fault = "kill", at = "sync 0""#, "a number from 1"),
        (r#"do = "open", fault = "kill", lose = []"#, "takes no `lose`"),
        (r#"do = "open", fault = "crash", lose = ["0-2"]"#, "`lose` has \"0-2\""),
        (r#"do = "open", fault = "crash", lose = ["data 101%"]"#, "`lose` has"),
    ] {
        let error = testbed(&[]).parse(&format!("steps = [\n{{ {members} }}]")).unwrap_err().to_string();
        assert!(error.starts_with("line 2: ") && error.contains(expected), "{error}");
    }
}

#[test]
fn a_damaged_file_is_refused_or_runs_and_reads_back() {
    let testbed = testbed(&[]);
    let text = r#"steps=[{do="commit",put={a=8},fault="crash",at="sync 1",lose=["1-22","data 50%"]}]"#;
    let mut draw = Randomness::new(1, 0).draw(Purpose::Plan, 0, &[]);
    let mut accepted_count = 0;
    for _ in 0..600 {
        let mut damaged = text.to_owned();
        let at = draw.below(text.len() as u64) as usize;
        damaged
            .replace_range(at..=at, draw.pick::<&str>(&["", "0", "9", "-", " ", "é", "999999999999999999"]));
        if let Ok(scenario) = testbed.parse(&damaged) {
            accepted_count += 1;
            assert_eq!(testbed.parse(&scenario.to_toml()).unwrap(), scenario);
            assert_eq!(testbed.run(&scenario).failure, None, "{damaged}");
        }
    }
    assert!(accepted_count > 10, "{accepted_count}");
}
