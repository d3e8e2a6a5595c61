//! Scenario files: exact round trips, and errors that name their cause.

use std::collections::BTreeSet;

use super::register::Register;
use super::testbed;
use crate::process::scenario::FAULT_WORDS;
use crate::process::{Boot, Call, Draw, Effects, Input, Links, Now, Process, Settings, Testbed, Value};

/// A guest with every fault and with awkward calls, on clusters of 1, 2 or `SIZE` nodes.
struct Awkward<const SIZE: u64>;

impl<const SIZE: u64> Process for Awkward<SIZE> {
    type Message = ();
    const NODES: &[u64] = &[1, 2, SIZE];
    const FAULTS: &[&str] = &FAULT_WORDS;

    fn configure(settings: &mut Settings) {
        settings.links = Links::Ordered;
        settings.aimed_faults = true;
        settings.marks = vec!["a \"mark\""];
    }

    fn start(_: &Boot<'_>) -> Self {
        Self
    }

    fn step(&mut self, _: Now, _: Input<()>, _: &mut Effects<()>) {}

    fn call(id: u64, _: &mut Draw) -> Option<Call> {
        let value = vec![Value::Null, Value::Int(i64::MIN), "a \"b\"\n'c'".into()];
        (id < 3).then(|| Call::new("cas", value).on("k\n\u{1b}\"'"))
    }
}

#[test]
fn a_saved_scenario_is_read_back_exactly() {
    let mut words = BTreeSet::new();
    let mut sizes = BTreeSet::new();
    let mut unordered = Settings::of::<Awkward<9>>();
    unordered.links = Links::Unordered;
    unordered.faults.retain(|word| *word != "reset");
    let testbeds =
        [testbed::<Awkward<9>>(), Testbed::with_settings::<Awkward<9>>(unordered).expect("valid settings")];
    for seed in (1..=40).chain([u64::MAX]) {
        let testbed = &testbeds[seed as usize % 2];
        let scenario = testbed.draw(seed).expect("a scenario");
        words.extend(scenario.faults.iter().map(|fault| fault.action.word()));
        sizes.insert(scenario.nodes);
        assert_eq!(testbed.parse(&scenario.to_toml()), Ok(scenario));
    }
    assert_eq!(sizes, BTreeSet::from([1, 2, 9]));
    assert_eq!(words, BTreeSet::from(FAULT_WORDS));
}

#[test]
fn an_invalid_file_is_refused_with_its_cause() {
    let fault = |text: &str| format!("faults = [\n{{ {text} }}]");
    let request = r#"{ id = 1, at = "1s", node = 1, call = "read" }"#;
    let cases = [
        ("lenght = \"1s\"".to_owned(), "unknown field `lenght`"),
        ("length = \"2h\"".to_owned(), "`length` is 2h; 1ms to 3600s are allowed"),
        ("options = [\"slow\"]".to_owned(), "unknown option `slow`; expected one of no-sync"),
        ("ignore = [\"Heals\"]".to_owned(), "unknown invariant `Heals`; this process declares none"),
        (fault(r#"flood = { at = "1s" }"#), "line 3: unknown fault `flood`"),
        (fault(r#"crash = { at = "1s", nodes = [1] }"#), "`crash` needs the key `for`"),
        (fault(r#"crash = { at = "1s", nodes = [4], for = "1s" }"#), "a node is 4; 1 to 3 are allowed"),
        (fault(r#"crash = { at = "1s", nodes = [1], for = "1s", count = 2 }"#), "`crash` takes no `count`"),
        (fault(r#"crash = { at = "11s", nodes = [1], for = "1s" }"#), "it must be before `length`, 10s"),
        (fault(r#"cut = { at = "1s", from = 1, to = 1, for = "1s" }"#), "none twice"),
        (fault(r#"repeat = { at = "1s", from = 1, to = 2, sent = "2s", count = 1 }"#), "`sent` is 2s"),
        (fault(r#"reset = { at = "1s", from = 1, to = 2 }"#), "`reset` needs ordered links"),
        (
            fault(r#"kill = { at = "1s", role = "boss", for = "1s" }"#),
            "unknown role `boss`; expected one of leader",
        ),
        (fault(r#"kill = { at = "1s", when = "soon", for = "1s" }"#), "unknown moment `soon`"),
        (fault(r#"kill = { at = "1s", mark = "m", for = "1s" }"#), "unknown mark `m`"),
        (fault(r#"kill = { at = "1s", mark = "m", when = "after_sync" }"#), "both `when` and `mark`"),
        (fault(r#"cut = { at = "1s", from = 1, to = 2, role = "leader", for = "1s" }"#), "takes no `role`"),
        (r#"forks = [{ step = 2, branch = "1" }, { step = 1, branch = "1" }]"#.to_owned(), "in order"),
        (format!("requests = [{request}, {request}]"), "two requests have the id 1"),
        (format!("requests = [{}]", request.replace(" }", ", value = \"1.5\" }")), "1.5 is not a signed"),
    ];
    for (text, expected) in cases {
        let error = testbed::<Register>().parse(&format!("nodes = 3\n{text}")).expect_err(&text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn an_invalid_declaration_is_refused() {
    let error = Testbed::new::<Awkward<10>>().expect_err("too many nodes");
    assert_eq!(error.to_string(), "Process::NODES is [1, 2, 10]; list sizes from 1 to 9");
}
