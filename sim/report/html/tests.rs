use std::{env, fs};

use serde_json::Value;

use super::{watch_last, watch_run};
use crate::forgetful::failing;
use crate::report::explain::find_no_return;
use crate::run::ALL_HELD;

/// Returns the text between `before` and `after`.
fn between<'a>(page: &'a str, before: &str, after: &str) -> &'a str {
    let (_, rest) = page.split_once(before).unwrap_or_else(|| panic!("{before} is missing"));
    rest.split_once(after).unwrap_or_else(|| panic!("{after} is missing")).0
}

fn facts_of(page: &str) -> Value {
    let facts = between(page, "<script type=\"application/json\" id=\"facts\">", "</script>");
    serde_json::from_str(facts).expect("JSON")
}

/// Returns the length of a column.
fn count(facts: &Value, column: &str) -> u64 {
    let columns = facts["columns"].as_array().expect("columns");
    columns.iter().find(|found| found[0] == column).and_then(|found| found[2].as_u64()).expect("a column")
}

#[test]
fn recording_does_not_change_a_run_and_the_page_names_the_violation() {
    let (simulation, config) = failing();
    let unwatched = simulation.run(config.clone(), None);
    let (report, picture) = watch_run(&simulation, config.clone());
    assert_eq!((report.hash, &report.cause), (unwatched.hash, &unwatched.cause));
    assert_ne!(report.exit_code(), ALL_HELD);
    let no_return = find_no_return(&simulation, &config, &report, 2);
    let page = picture.page("a </script> name", "replay it", &report, no_return.as_ref());
    let facts = facts_of(&page);
    let fault = facts["failure"]["no_return"]["fault"].as_str().expect("the decisive fault");
    assert!(fault.contains("crash node 3"), "{fault}");
    assert_eq!(facts["name"], "a </script> name");
    let cause = report.cause.expect("it fails");
    assert_eq!(facts["failure"]["word"], cause.word());
    assert!(cause.to_string().ends_with(facts["failure"]["what"].as_str().expect("a text")));
    let crash = facts["faults"].as_array().expect("faults").iter().find(|fault| fault["word"] == "crash");
    assert_eq!(crash.expect("a crash")["lanes"], serde_json::json!([2]));
    // `./check` opens this file in a browser.
    if let Some(path) = env::var_os("CHRONON_PICTURE") {
        fs::write(&path, page).unwrap_or_else(|error| panic!("{path:?}: {error}"));
    }
}

#[test]
fn the_text_of_a_failure_does_not_repeat_its_kind() {
    let (simulation, mut config) = failing();
    config.steps_max = 10;
    let (mut report, picture) = watch_run(&simulation, config);
    let unmet = crate::run::Unmet { key: "view_changes_max".to_owned(), what: "2 view changes".to_owned() };
    report.cause = Some(crate::run::Cause::Unexpected { unmet: vec![unmet] });
    let facts = facts_of(&picture.page("a run", "", &report, None));
    assert_eq!([&facts["failure"]["word"], &facts["failure"]["what"]], ["unexpected", "2 view changes"]);
}

#[test]
fn a_run_with_too_many_view_changes_opens_at_the_first() {
    let text = "name = \"a crash\"\nlength = \"6s\"\n[cluster]\nnodes = 3\n[[group]]\nkind = \"register\"\n[[fault]]\n\
                crash = { at = \"2s\", node = \"primary\", down = \"3s\" }";
    let simulation = crate::standard::simulation();
    let scenario = crate::scenario::Scenario::parse(text, simulation.kinds()).expect("a valid scenario");
    let (mut report, picture) = super::watch_run(&simulation, scenario.run_config());
    let unmet = crate::run::Unmet { key: "view_changes_max".to_owned(), what: "1 view change".to_owned() };
    report.cause = Some(crate::run::Cause::Unexpected { unmet: vec![unmet] });
    let opens_at = facts_of(&picture.page("a run", "", &report, None))["failure"]["opens_at"].as_u64();
    assert!(opens_at.is_some_and(|at| (2_000_000_001..4_000_000_000).contains(&at)), "{opens_at:?}");
}

#[test]
fn the_page_of_a_long_run_has_its_last_steps_and_all_earlier_roles() {
    let (simulation, config) = failing();
    let page = |steps_max| {
        let (report, picture) = watch_last(&simulation, config.clone(), steps_max);
        facts_of(&picture.page("a run", "", &report, None))
    };
    let whole = page(u64::MAX);
    let end = page(500);
    assert_eq!((&whole["left_out"], &whole["steps"]), (&0.into(), &end["steps"]));
    assert_eq!(end["left_out"].as_u64().expect("a number") + 500, end["steps"].as_u64().expect("a number"));
    assert!((500..1000).contains(&count(&end, "step_at")), "{}", count(&end, "step_at"));
    assert!(count(&whole, "step_at") > 2 * count(&end, "step_at"));
    // Roles from before the first recorded step are still present.
    assert_eq!(whole["story"], end["story"]);
    assert!(count(&end, "band_from") > 0 && count(&end, "change_step") > 0);
}

#[test]
fn the_page_has_the_founded_groups_and_the_faults_that_struck_and_opens_on_the_brokers_events() {
    let text = "name = 'a'\nlength = '3s'\ncluster = { nodes = 3 }\nclients = { count = 1, think = '200ms' }\n\
                group = [{ kind = 'register' }, { kind = 'catalog' }, \
                { kind = 'events', archive = { chunk_bytes = 16384, chunks_max = 1000 } }]\n\
                broker = { groups = [2, 3] }\nplacement = { at = '1s' }\nfault = [\n\
                { aimed = { at = '500ms', moment = 'commit', strike = 'pause', for = '10ms' } },\n\
                { aimed = { at = '500ms', moment = 'side_effect', strike = 'crash', for = '1s' } }]";
    let simulation = crate::standard::simulation();
    let scenario = crate::scenario::Scenario::parse(text, simulation.kinds()).expect("a valid scenario");
    let (report, picture) = watch_run(&simulation, scenario.run_config());
    let facts = facts_of(&picture.page("a run", "", &report, None));
    let groups = facts["groups"].as_array().expect("groups");
    assert!(groups.len() > 3, "{groups:?}");
    assert_eq!(groups.len(), report.groups);
    let opened = groups.iter().find(|group| group["id"] == facts["opens_on"]).expect("a group to open on");
    assert_eq!(opened["kind"], "events");
    let [fault] = &facts["faults"].as_array().expect("faults")[..] else { panic!("{}", facts["faults"]) };
    let [at, until] = ["at", "until"].map(|key| fault[key].as_u64().expect("a time"));
    assert!(at > 500_000_000 && until == at + 10_000_000, "{fault}");
    assert_eq!(fault["lanes"].as_array().map(Vec::len), Some(1));
}
