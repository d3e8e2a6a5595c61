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
    let fault = |text: &str| format!("fault = [\n{{ {text} }}]");
    let request = "{ id = 1, at = '1s', node = 1, call = 'read' }";
    let cases = [
        ("lenght = '1s'".to_owned(), "unknown key `lenght`; did you mean `length`?"),
        ("length = '2h'".to_owned(), "2h: 1ms to 1h are allowed"),
        ("options = ['slow']".to_owned(), "unknown option `slow`; expected one of no-sync"),
        ("ignore = ['Heals']".to_owned(), "unknown invariant `Heals`; there are none"),
        (fault("flood = { at = '1s' }"), "line 3: unknown fault `flood`"),
        (fault("stall = { at = '1s' }"), "did you mean `disk_stall`?"),
        (fault("crash = { at = '1s', node = 1 }"), "`crash` needs the key `down`"),
        (fault("crash = { at = '1s', down = '1s' }"), "name at least one in `node`"),
        (fault("crash = { at = '1s', node = [4], down = '1s' }"), "there is no node 4"),
        (fault("crash = { at = '1s', node = [1, 'leader'], down = '1s' }"), "a role stands alone"),
        (fault("crash = { at = '1s', node = 1, down = '1s', count = 2 }"), "`count` needs `role`"),
        (fault("crash = { at = '11s', node = 1, down = '1s' }"), "the scenario's length is 10s"),
        (fault("crash = { at = '1s', node = 1, down = '1s', every = '1ns' }"), "at most 10000 faults"),
        (fault("cut = { at = '1s', from = [1], to = [1], for = '1s' }"), "none twice"),
        (
            fault("cut = { at = '1s', from = [1], to = [2], role = 'leader', for = '1s' }"),
            "unknown key `role`",
        ),
        (fault("lossy = { at = '1s', from = [1], share = 0.001, for = '1s' }"), "in steps of 0.01"),
        (fault("repeat = { at = '1s', from = 1, to = 2, sent = '2s', count = 1 }"), "2s: 0ns to 1s"),
        (fault("reset = { at = '1s', from = 1, to = 2 }"), "`reset` needs ordered links"),
        (
            fault("kill = { at = '1s', role = 'boss', down = '1s' }"),
            "unknown role `boss`; expected one of leader",
        ),
        (fault("kill = { at = '1s', when = 'soon', down = '1s' }"), "unknown moment `soon`"),
        (fault("kill = { at = '1s', mark = 'm', down = '1s' }"), "unknown mark `m`"),
        ("fork = [{ step = 2, branch = 1 }, { step = 1, branch = 1 }]".to_owned(), "in order"),
        (format!("request = [{request}, {request}]"), "two requests have the id 1"),
        (format!("request = [{}]", request.replace(" }", ", value = '1.5' }")), "1.5 is not a signed"),
    ];
    for (text, expected) in cases {
        let error =
            testbed::<Register>().parse(&format!("cluster.nodes = 3\n{text}")).expect_err(&text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn a_file_of_the_former_dialect_describes_the_same_run() {
    let former = "nodes = 3\nsync = '2ms'\nloss_ppm = 12345\nforks = [{ step = 2, branch = '1' }]\nfaults = [
        { crash = { at = '1s', nodes = [1, 2], for = '1ms' } },
        { partition = { at = '2s', role = 'leader', for = '1s' } },
        { stall = { at = '2s', nodes = [1, 3], role = 'follower', for = '1s' } },
        { loss = { at = '3s', from = 1, to = 2, percent = 7, for = '1s' } },
        { delay = { at = '4s', from = 1, to = 2, for = '1s' } },
        { delay = { at = '4s', from = 2, to = 1, for = '1s' } },
        { pause = { at = '5s', nodes = [3], for = '1s' } },
        { pause = { at = '8s', nodes = [3], for = '1s' } }]";
    let current = "cluster = { nodes = 3, disk_barrier = '2ms', loss = 0.012345 }
        fork = [{ step = 2, branch = 1 }]\nfault = [
        { crash = { at = '1s', node = [1, 2], down = '1ms' } },
        { cut = { at = '2s', from = ['primary'], for = '1s' } },
        { disk_stall = { at = '2s', node = [1, 3], role = 'follower', for = '1s' } },
        { lossy = { at = '3s', from = [1], to = [2], one_way = true, share = 0.07, for = '1s' } },
        { clog = { at = '4s', from = [1], to = [2], for = '1s' } },
        { pause = { at = '5s', node = 3, for = '1s', every = '3s' } }]";
    let [former, current] = [former, current].map(|text| testbed::<Register>().parse(text).expect(text));
    assert_eq!((former.faults(), &former), (8, &current));
}

#[test]
fn an_invalid_declaration_is_refused() {
    let error = Testbed::new::<Awkward<10>>().expect_err("too many nodes");
    assert_eq!(error.to_string(), "Process::NODES is [1, 2, 10]; list sizes from 1 to 9");
}
