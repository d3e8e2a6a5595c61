use std::sync::mpsc;

use super::{Explanation, Narrator, Need, NoReturn, explain_run, story_of};
use crate::forgetful::failing;
use crate::report::explain::Told;
use crate::run::{Cause, Report, Unmet};
use crate::scenario::Scenario;
use crate::time::WorldTime;
use crate::words::Words;

fn explanation(without_faults: bool) -> Explanation {
    let (simulation, config) = failing();
    let config = config.with_faults(|place| !without_faults && place >= 7);
    explain_run(&simulation, &config, &|report| report, 2, &|_| ())
}

#[test]
fn a_failure_is_explained_in_order_with_its_invariant_and_required_faults() {
    let explanation = explanation(false);
    assert!(explanation.story.is_sorted_by_key(|told| told.at));
    let told: Vec<&str> = explanation.story.iter().map(|told| told.what.as_str()).collect();
    let place = |what: &str| {
        told.iter().position(|line| line.contains(what)).unwrap_or_else(|| panic!("{what}: {told:#?}"))
    };
    assert!(place("leads view") < place("fault: crash node 3"));
    assert!(place("fault: crash node 3") < place("node 3 crashes"));
    assert!(place("node 3 crashes") < place("node 3 restarts from its disk"));
    assert!(place("requests acknowledged") < place("node 3 crashes"));
    let promise = explanation.promise.expect("an invariant broke");
    assert!(promise.contains("same state") || promise.contains("first answer"), "{promise}");
    let needed: Vec<&str> = explanation
        .parts
        .iter()
        .filter(|part| part.need != Need::Not)
        .map(|part| part.what.as_str())
        .collect();
    assert_eq!(needed.len(), 1, "{needed:?}");
    assert!(needed[0].contains("crash node 3"), "{needed:?}");
    let Some(NoReturn::After { event, .. }) = &explanation.no_return else {
        panic!("{:?}", explanation.no_return)
    };
    assert!(event.contains("crash node 3"), "{event}");
    let text = explanation.to_string();
    for part in ["FAILED", promise, "The last step", "made the failure unavoidable", "not needed", "1 of "] {
        assert!(text.contains(part), "{part} is missing in\n{text}");
    }
}

#[test]
fn a_passing_run_is_explained_as_passing() {
    let explanation = explanation(true);
    assert_eq!((explanation.report.cause.clone(), explanation.promise), (None, None));
    assert!(explanation.parts.is_empty() && explanation.no_return.is_none());
    assert!(explanation.to_string().ends_with("all held"));
}

/// Prints a failure with the text `failure`, after a timeline of 1,000 lines with a fault at line 500.
fn printed(what: impl Fn(u64) -> String, failure: &str) -> String {
    let told = |place| Told {
        at: WorldTime::from_nanos(place),
        group: None,
        what: what(place),
        is_planned: place == 500,
    };
    let mut explanation = Explanation { story: (0..1000).map(told).collect(), ..explanation(true) };
    let unmet = Unmet { key: "deliveries_max".to_owned(), what: failure.to_owned() };
    explanation.report.cause = Some(Cause::Unexpected { unmet: vec![unmet] });
    explanation.to_string()
}

#[test]
fn a_long_timeline_keeps_its_faults_and_the_lines_about_the_failed_event_but_no_repeats() {
    let text = printed(|place| format!("line {place}, e{place}"), "expected event e250 to arrive");
    let shown: Vec<u64> = (0..1000).filter(|line| text.contains(&format!("  line {line},"))).collect();
    assert_eq!(shown, [0, 1, 2, 3, 4, 5, 6, 7, 250, 500, 501, 502, 994, 995, 996, 997, 998, 999], "{text}");
    assert!(text.contains("(491 similar omitted; --json has all)"), "{text}");
}

#[test]
fn a_long_timeline_without_repeats_shows_the_start_of_the_trouble_and_the_end() {
    let what = |place| format!("line {place}, {}", "x".repeat(place as usize));
    let text = printed(what, "");
    for (line, is_told) in [(499, false), (500, true), (520, true), (521, false), (949, false), (950, true)] {
        assert_eq!(text.contains(&format!("  line {line},")), is_told, "{line} in\n{text}");
    }
}

/// Runs three nodes with the further keys in `rest`, and returns the report and the timeline.
fn timeline(rest: &str) -> (Report, Vec<Told>) {
    let text = format!(
        "name = 'a'\nlength = '3s'\ncluster = {{ nodes = 3 }}\nclients = {{ count = 1, think = '200ms' }}\n{rest}"
    );
    let simulation = crate::standard::simulation();
    let scenario = Scenario::parse(&text, simulation.kinds())
        .unwrap_or_else(|error| panic!("{}", error.show("a.toml", &text)));
    let config = scenario.run_config();
    let (listener, told) = mpsc::channel();
    let narrator = Box::new(Narrator::new(listener, Words::none()));
    let (report, chronicle) = simulation.execute_for_report(config.clone(), vec![narrator]);
    assert_eq!(report.cause, None);
    let story = story_of(&config, told, &chronicle, &report);
    (report, story)
}

/// Returns the time of the first line that has all `parts`.
fn time_of(story: &[Told], parts: &[&str]) -> WorldTime {
    let found = story.iter().find(|told| parts.iter().all(|part| told.what.contains(part)));
    found.unwrap_or_else(|| panic!("no line has {parts:?}: {story:#?}")).at
}

#[test]
fn the_timeline_says_when_and_whom_each_fault_struck() {
    let (_, story) = timeline(
        "group = [{ kind = 'register' }]\nfault = [\n\
         { pause = { at = '500ms', node = 'primary', for = '10ms' } },\n\
         { aimed = { at = '1s', moment = 'commit', strike = 'isolate', for = '100ms' } },\n\
         { aimed = { at = '1s', moment = 'promotion', strike = 'crash', for = '1s' } }]",
    );
    assert_eq!(time_of(&story, &["fault: pause", "(node 2 is the primary)"]).as_nanos(), 500_000_000);
    let armed = time_of(&story, &["armed: aimed isolate"]);
    let struck = time_of(&story, &["fault: aimed isolate", "(struck node 2 in group 1)"]);
    assert!(armed < struck, "armed at {armed}, struck at {struck}");
    assert_eq!(time_of(&story, &["over: aimed isolate"]), struck.after(100_000_000));
    assert_eq!(time_of(&story, &["armed: aimed crash", "never struck"]), armed);
}

const BROKER_GROUPS: &str = "group = [{ kind = 'register' }, { kind = 'catalog' }, \
                             { kind = 'events', archive = { chunk_bytes = 16384, chunks_max = 1000 } }]";

#[test]
fn the_timeline_and_the_tally_follow_an_event_from_its_publish_to_its_acknowledgement() {
    let broker = "broker = { groups = [2, 3], fast = 1, publish = [{ at = '1s', delay = '1s' }] }";
    let (report, story) = timeline(&format!("{BROKER_GROUPS}\n{broker}"));
    let times = [
        time_of(&story, &["publish of e1 to orders", "accepted at offset"]),
        time_of(&story, &["delivery of e1 from orders", "attempt 1"]),
        time_of(&story, &["acknowledgement of e1", "done"]),
    ];
    assert!(times.is_sorted(), "{times:?}");
    assert_eq!(["broker_publishes", "broker_deliveries"].map(|word| report.tally.fates[word]), [1, 1]);
}

#[test]
fn the_timeline_and_the_tally_have_the_same_committed_transactions() {
    let broker = "broker = { groups = [2, 3], kafka = ['writer'] }";
    let (report, story) = timeline(&format!("{BROKER_GROUPS}\n{broker}"));
    assert!(
        time_of(&story, &["produce of", "in the transaction of"])
            < time_of(&story, &["commit of the transaction"])
    );
    let commits =
        story.iter().filter(|told| told.what.starts_with("commit of") && told.what.contains(": done"));
    assert_eq!(commits.count() as u64, report.tally.fates["broker_transactions"]);
}
