//! Each fault has its documented effect on a guest.

use std::collections::BTreeSet;

use super::{lines, run, testbed};
use crate::process::trace::{Detail, Event};
use crate::process::{Boot, Call, Draw, Effects, Input, Invariant, Now, Process, Report, Value};

/// A guest that does what each request says: `send`, `write`, `byte` or `sync`.
struct Puppet {
    /// The first byte of each of the first two sectors, at the start.
    found: [u8; 2],
    now: Now,
}

impl Process for Puppet {
    type Message = u64;
    const MODEL: Option<&str> = None;

    fn start(boot: &Boot<'_>) -> Self {
        Self { found: [0, 512].map(|at| boot.read(at, 1)[0]), now: boot.now }
    }

    fn step(&mut self, now: Now, input: Input<u64>, out: &mut Effects<u64>) {
        self.now = now;
        let Input::Request(id, call) = input else { return };
        match call.name.as_str() {
            "send" => out.send(2, id),
            "write" => out.write(0, &[7; 1024]),
            "byte" => out.write(0, &[7]),
            _ => out.sync(id),
        }
        out.reply(id, Value::Null);
    }

    fn call(_: u64, _: &mut Draw) -> Option<Call> {
        None
    }

    fn invariants() -> Vec<Invariant<Self>> {
        vec![Invariant::new("Sized", "at most two nodes run", |_: &Self, all| {
            if all.len() <= 2 { Ok(()) } else { Err(format!("{} run", all.len())) }
        })]
    }

    fn state(&self) -> String {
        format!("{:?} wall {}", self.found, self.now.wall.as_secs() % 100)
    }
}

/// Returns a scenario in which node 1 gets `calls`, one every 100 ms from 100 ms on.
fn text(seed: u64, faults: &str, calls: &[&str]) -> String {
    let request = |(id, call)| format!("{{ id = {id}, at = \"{id}00ms\", node = 1, call = \"{call}\" }},");
    let requests: String = (1..).zip(calls).map(request).collect();
    format!("seed = \"{seed}\"\nnodes = 2\nfaults = [{faults}]\nrequests = [{requests}]")
}

/// Returns the time in tenths of a second and the text of each message that arrives.
fn arrivals(faults: &str) -> Vec<(u64, String)> {
    let report = run::<Puppet>(&text(0, faults, &["send"; 4]));
    assert_eq!(report.failure, None);
    let arrival = |step: &crate::process::trace::Step| match &step.event {
        Event::Message { sent, .. } => Some((step.at_ns / 100_000_000, sent.text.to_string())),
        _ => None,
    };
    report.steps.iter().filter_map(arrival).collect()
}

fn detailed(text: &str) -> Report {
    let testbed = testbed::<Puppet>();
    testbed.run_with(&testbed.parse(text).expect("a scenario"), Detail::States, false)
}

/// Returns the different contents that node 1 finds at its last start, over 100 seeds.
fn found(faults: &str, calls: &[&str]) -> BTreeSet<String> {
    let last_start = |seed| {
        let line = lines(&detailed(&text(seed, faults, calls)), "node 1 starts").pop().expect("a start");
        line[line.find('[').expect("a state")..=line.find(']').expect("a state")].to_owned()
    };
    (0..100).map(last_start).collect()
}

#[test]
fn faults_of_the_network_drop_or_hold_messages_while_they_last() {
    let times = |faults| arrivals(faults).into_iter().map(|(at, _)| at).collect::<Vec<_>>();
    assert_eq!(times(""), [1, 2, 3, 4]);
    assert_eq!(times(r#"{ cut = { at = "190ms", from = 1, to = 2, for = "200ms" } }"#), [1, 4]);
    assert_eq!(times(r#"{ cut = { at = "190ms", from = 2, to = 1, for = "200ms" } }"#), [1, 2, 3, 4]);
    assert_eq!(times(r#"{ partition = { at = "190ms", nodes = [2], for = "200ms" } }"#), [1, 4]);
    assert_eq!(
        times(r#"{ loss = { at = "190ms", from = 1, to = 2, percent = 100, for = "200ms" } }"#),
        [1, 4]
    );
    assert_eq!(times(r#"{ delay = { at = "190ms", from = 1, to = 2, for = "510ms" } }"#), [1, 7, 7, 7]);
    assert_eq!(times(r#"{ pause = { at = "190ms", nodes = [2], for = "510ms" } }"#), [1, 7, 7, 7]);
    assert_eq!(times(r#"{ crash = { at = "190ms", nodes = [2], for = "200ms" } }"#), [1, 4]);
}

#[test]
fn a_link_repeats_a_run_of_old_messages_late_and_in_order_even_if_it_is_cut() {
    let faults = r#"{ cut = { at = "1s", from = 1, to = 2, for = "5s" } },
        { repeat = { at = "3s", from = 1, to = 2, sent = "150ms", count = 2 } }"#;
    assert_eq!(arrivals(faults)[4..], [(30, "2".to_owned()), (30, "3".to_owned())]);
}

#[test]
fn a_crash_tears_unsynced_writes_and_a_kill_does_not() {
    let [crash, kill] =
        ["crash", "kill"].map(|word| format!(r#"{{ {word} = {{ at = "1s", nodes = [1], for = "1s" }} }}"#));
    let whole = ["[7, 7]"];
    let torn = ["[0, 0]", "[0, 7]", "[7, 0]", "[7, 7]"];
    assert_eq!(Vec::from_iter(found(&crash, &["write"])), torn);
    assert_eq!(Vec::from_iter(found(&crash, &["write", "sync"])), whole);
    assert_eq!(Vec::from_iter(found(&kill, &["write"])), whole);
    assert_eq!(
        Vec::from_iter(found(&format!("{kill}, {}", crash.replace("at = \"1s", "at = \"3s")), &["write"])),
        torn
    );
}

#[test]
fn corruption_flips_a_synced_bit() {
    let found = found(r#"{ corrupt = { at = "1s", nodes = [1], for = "1s" } }"#, &["byte", "sync"]);
    let flips: Vec<String> = (0..8).map(|bit| format!("[{}, 0]", 7 ^ (1 << bit))).collect();
    assert!(found.len() > 1 && found.iter().all(|found| flips.contains(found)), "{found:?}");
}

#[test]
fn a_stalled_disk_completes_its_syncs_late_and_in_order() {
    let report =
        run::<Puppet>(&text(0, r#"{ stall = { at = "0s", nodes = [1], for = "2s" } }"#, &["sync"; 2]));
    let expected = [1, 2].map(|token| format!("2.000000000s node 1 completes sync {token}"));
    assert_eq!(lines(&report, "completes"), expected);
}

#[test]
fn a_clock_jump_moves_the_wall_clock() {
    let report =
        detailed(&text(0, r#"{ clock_jump = { at = "150ms", nodes = [1], by = "-30s" } }"#, &["send"; 2]));
    let seen = lines(&report, "receives request");
    assert!(seen[0].ends_with("wall 0") && seen[1].ends_with("wall 70"), "{seen:?}");
}
