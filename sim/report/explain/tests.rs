use super::{Explanation, Need, NoReturn, explain_run};
use crate::forgetful::failing;
use crate::report::explain::Told;
use crate::time::WorldTime;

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

#[test]
fn a_long_explanation_still_includes_the_planned_faults() {
    let told = |place| Told {
        at: WorldTime::from_nanos(place),
        group: None,
        what: format!("line {place}."),
        is_planned: place == 500,
    };
    let text = Explanation { story: (0..1000).map(told).collect(), ..explanation(true) }.to_string();
    for (line, is_told) in [(7, true), (8, false), (499, false), (500, true), (501, false), (999, true)] {
        assert_eq!(text.contains(&format!("  line {line}.")), is_told, "{line} in\n{text}");
    }
    assert!(text.contains("(492 omitted; --json has all)"), "{text}");
}
