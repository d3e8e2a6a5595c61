//! Ordered links keep their promise under every fault.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{lines, run, testbed};
use crate::process::{Boot, Call, Draw, Effects, Input, Links, Now, Process, Settings, Testbed, Value};

/// Numbers its messages on each connection, and fails on a gap, a repeat or a wrong order.
#[derive(Default)]
struct Counter {
    sent: BTreeMap<u64, u64>,
    received: BTreeMap<u64, u64>,
}

impl Process for Counter {
    type Message = u64;
    const NODES: &[u64] = &[3];
    const LENGTH: Duration = Duration::from_secs(1);

    fn configure(settings: &mut Settings) {
        settings.links = Links::Ordered;
        settings.aimed_faults = true;
        settings.requests = vec![100];
    }

    fn start(boot: &Boot<'_>) -> Self {
        Self { sent: boot.nodes.iter().map(|node| (*node, 0)).collect(), ..Self::default() }
    }

    fn call(_: u64, _: &mut Draw) -> Option<Call> {
        Some(Call::new("read", Value::Null))
    }

    fn step(&mut self, _: Now, input: Input<u64>, effects: &mut Effects<u64>) {
        match input {
            Input::Request(id, _) => {
                for (peer, number) in &mut self.sent {
                    *number += 1;
                    effects.send(*peer, *number);
                }
                effects.reply(id, Value::Null);
            }
            Input::Message(peer, number) => {
                let previous = self.received.insert(peer, number).unwrap_or(0);
                if number != previous + 1 {
                    effects.fail("disorder", &format!("{number} follows {previous}"));
                }
            }
            Input::Reset(peer) => {
                self.sent.insert(peer, 0);
                self.received.remove(&peer);
            }
            _ => {}
        }
    }
}

#[test]
fn a_connection_has_no_gap_repeat_or_disorder_under_any_fault() {
    let testbed = testbed::<Counter>();
    let mut resets = 0;
    for seed in 1..=60 {
        let report = testbed.run(&testbed.draw(seed).expect("a scenario"));
        assert_eq!(report.failure, None, "seed {seed}");
        resets += report.struck.iter().filter(|fault| fault.action.word() == "reset").count();
    }
    assert!(resets > 0);
}

#[test]
fn the_same_guest_fails_on_unordered_links() {
    let settings = Settings { links: Links::Unordered, faults: Vec::new(), ..Settings::of::<Counter>() };
    let testbed = Testbed::with_settings::<Counter>(settings).expect("valid settings");
    let scenario = testbed.draw(super::failing_seed(&testbed)).expect("a scenario");
    let failure = testbed.run(&scenario).failure.expect("the seed fails");
    assert_eq!((failure.kind, failure.exit), ("disorder", 12));
}

#[test]
fn a_fault_either_holds_a_message_back_or_resets_both_ends() {
    // Node 1 sends at 0.2 s. Each case has the time of the arrival, and the number of notices.
    let cases = [
        (r#"cut = { at = "100ms", from = 1, to = 2, for = "300ms" }"#, Some("0.4"), 0),
        (r#"loss = { at = "100ms", from = 1, to = 2, percent = 100, for = "300ms" }"#, Some("0.4"), 0),
        (r#"loss = { at = "100ms", from = 1, to = 2, percent = 90, for = "300ms" }"#, Some("0.2"), 0),
        (r#"delay = { at = "100ms", from = 1, to = 2, for = "300ms" }"#, Some("0.4"), 0),
        (r#"pause = { at = "100ms", nodes = [2], for = "300ms" }"#, Some("0.4"), 0),
        (r#"kill = { at = "100ms", nodes = [2], for = "300ms" }"#, Some("0.4"), 1),
        (r#"crash = { at = "100ms", nodes = [2], for = "300ms" }"#, None, 1),
        (r#"partition = { at = "100ms", nodes = [2], for = "600ms" }"#, None, 2),
        (r#"reset = { at = "200.001ms", from = 2, to = 1 }"#, None, 2),
    ];
    for (fault, arrival, notices) in cases {
        let request = r#"{ id = 1, at = "200ms", node = 1, call = "read" }"#;
        let report = run::<Counter>(&format!(
            "nodes = 2\ntimeout = \"500ms\"\nfaults = [{{ {fault} }}]\nrequests = [{request}]"
        ));
        assert_eq!(report.failure, None, "{fault}");
        // Without that message, the first one comes from a probe, at 1 s.
        assert_eq!(
            &lines(&report, "node 2 receives from node 1")[0][..3],
            arrival.unwrap_or("1.0"),
            "{fault}"
        );
        assert_eq!(lines(&report, "loses its connection to").len(), notices, "{fault}");
    }
}

#[test]
fn an_idle_node_gets_no_notice_of_a_power_loss_or_a_long_cut() {
    // The first message comes from a probe, at 1 s.
    for (kind, notice) in [("kill", "0.1"), ("crash", "1.0"), ("partition", "1.0")] {
        let fault = format!("{kind} = {{ at = '100ms', nodes = [2], for = '300ms' }}");
        let report = run::<Counter>(&format!("nodes = 2\nfaults = [{{ {fault} }}]"));
        assert_eq!(&lines(&report, "loses its connection to")[0][..3], notice, "{kind}");
    }
}

#[test]
fn a_file_cannot_repeat_messages_on_ordered_links() {
    let repeat = r#"faults = [{ repeat = { at = "1ms", from = 1, to = 2, sent = "0s", count = 1 } }]"#;
    for line in [repeat, "duplicate_ppm = 5"] {
        let error = testbed::<Counter>().parse(&format!("nodes = 2\n{line}")).expect_err(line);
        assert!(error.to_string().contains("ordered links"), "{error}");
    }
}
