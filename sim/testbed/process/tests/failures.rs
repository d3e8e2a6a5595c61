//! Each kind of failure is found, with its exit status and in words.

use std::cell::Cell;
use std::time::Duration;

use super::{failing_seed, run, testbed};
use crate::process::page::page;
use crate::process::trace::Detail;
use crate::process::{Boot, Call, Draw, Effects, Failure, Input, Invariant, Now, Process, Testbed, Value};

/// A register on one node. Each option plants a defect.
struct Single {
    defect: Option<&'static str>,
    value: u64,
    writes: u64,
}

thread_local! {
    static HIDDEN: Cell<u64> = const { Cell::new(0) };
}

impl Process for Single {
    type Message = u64;
    const NODES: &[u64] = &[1];
    const OPTIONS: &[&str] =
        &["no-sync", "panic", "mute", "refuse", "hidden", "spin", "count", "stray", "far", "unsettled"];

    fn start(boot: &Boot<'_>) -> Self {
        let value = u64::from_le_bytes(boot.read(0, 8).try_into().expect("8 bytes"));
        Self { defect: Self::OPTIONS.iter().copied().find(|option| boot.has(option)), value, writes: 0 }
    }

    fn step(&mut self, _: Now, input: Input<u64>, out: &mut Effects<u64>) {
        match (input, self.defect) {
            (Input::Request(..), Some("panic")) => panic!("the lamp \u{1b}[31m</script> broke"),
            (Input::Request(_, call), Some("mute")) if call.name == "write" => {}
            (Input::Request(id, _), Some("refuse")) => out.refuse(id, "no leader"),
            (Input::Request(..), Some("hidden")) => out.send(1, HIDDEN.replace(HIDDEN.get() + 1)),
            (Input::Request(..), Some("stray")) => out.reply(9999, Value::Null),
            (Input::Request(..), Some("far")) => out.send(2, 0),
            (Input::Request(id, call), defect) => {
                self.writes += u64::from(call.name == "write");
                self.value = call.value.as_u64().unwrap_or(self.value);
                out.write(0, &self.value.to_le_bytes());
                // The token carries the request and its result.
                let token = id << 32 | self.value;
                if defect == Some("no-sync") { answer(token, out) } else { out.sync(token) }
            }
            (Input::Synced(token), _) => answer(token, out),
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Duration> {
        (self.defect == Some("spin")).then_some(Duration::ZERO)
    }

    fn invariants() -> Vec<Invariant<Self>> {
        vec![Invariant::new("FewWrites", "a node takes at most two writes", |node: &Self, _| {
            if node.defect == Some("count") && node.writes > 2 {
                Err("it took a third".to_owned())
            } else {
                Ok(())
            }
        })]
    }

    fn settled(nodes: &[&Self]) -> Result<(), String> {
        if nodes[0].defect == Some("unsettled") { Err("the lamp is off".to_owned()) } else { Ok(()) }
    }
}

fn answer(token: u64, out: &mut Effects<u64>) {
    let value = i64::from(token as u32);
    out.reply(token >> 32, if value == 0 { Value::Null } else { Value::Int(value) });
}

/// Returns a testbed in which only `defect` is on.
fn with(defect: &str) -> Testbed {
    let force =
        |testbed: Testbed, option: &&str| testbed.with_option(option, *option == defect).expect("an option");
    Single::OPTIONS.iter().fold(testbed::<Single>(), force)
}

fn failure(defect: &str) -> Failure {
    run::<Single>(&format!("nodes = 1\noptions = [\"{defect}\"]")).failure.expect("the run fails")
}

#[test]
fn the_guest_passes_without_a_defect() {
    let testbed = with("none");
    for seed in 1..=20 {
        assert_eq!(testbed.run_twice(&testbed.draw(seed).expect("a scenario")).failure, None, "seed {seed}");
    }
}

#[test]
fn each_defect_has_its_exit_status_and_sentence() {
    let expected = [
        ("count", 10, "FewWrites, node 1: it took a third"),
        (
            "mute",
            11,
            "Heals: 10s after the faults ended, no `write` has succeeded; none was answered in time",
        ),
        ("refuse", 11, "has succeeded; the last refusal was `no leader`"),
        ("unsettled", 11, "Heals: 10s after the faults ended, the lamp is off"),
        ("panic", 12, "panic, node 1: panicked at sim/testbed/process/tests/failures.rs"),
        ("spin", 12, "spins, node 1: its deadline is still due after 10000 timeouts"),
        ("stray", 12, "misuse, node 1: it answers request 9999, which no client sent"),
        ("far", 12, "cannot send to node 2: the cluster has nodes 1 to 1"),
        ("hidden", 13, "not deterministic: two runs differ at step 4."),
    ];
    for (defect, exit, sentence) in expected {
        let failure = failure(defect);
        assert_eq!(failure.exit, exit, "{defect}: {failure}");
        assert!(failure.to_string().contains(sentence), "{defect}: {failure}");
    }
}

#[test]
fn a_missing_sync_is_found_and_shrinks_to_one_crash() {
    let testbed = with("no-sync");
    let large = testbed.draw(failing_seed(&testbed)).expect("a scenario");
    let shrunk = testbed.shrink(&large, &|| false).expect("the run fails");
    let text = shrunk.scenario.to_toml();
    assert!(shrunk.finished);
    assert_eq!(shrunk.failure.kind, "Linearizable");
    let report = testbed.run(&shrunk.scenario);
    assert_eq!(report.answered, super::lines(&report, ": ok, ").len() as u64, "later replies must not count");
    assert!(
        shrunk.scenario.faults() == 1 && text.contains("{ crash =") && shrunk.scenario.requests() <= 2,
        "{text}"
    );
}

#[test]
fn an_ignored_invariant_is_not_checked() {
    let testbed = with("count").ignoring("FewWrites").expect("the invariant exists");
    assert_eq!(testbed.run(&testbed.draw(1).expect("a scenario")).failure, None);
}

#[test]
fn a_stopped_shrink_returns_its_input_and_nondeterminism_is_not_shrunk() {
    let counts = with("count");
    let hidden = with("hidden");
    let scenario = counts.draw(1).expect("a scenario");
    let shrunk = counts.shrink(&scenario, &|| true).expect("the run fails");
    assert!(!shrunk.finished && shrunk.scenario == scenario);
    let error = hidden.shrink(&hidden.draw(1).expect("a scenario"), &|| false).expect_err("the runs differ");
    assert!(error.to_string().contains("cannot be shrunk"), "{error}");
}

#[test]
fn the_text_of_a_guest_stays_text() {
    let testbed = with("panic");
    let scenario = testbed.draw(1).expect("a scenario");
    let report = testbed.run(&scenario);
    let page = page("run", "replay", &scenario, &report);
    let what = report.failure.expect("it panics").what;
    assert!(what.contains("</script> broke") && !what.contains('\u{1b}'), "{what}");
    assert!(page.contains("\\u003c/script> broke") && !page.contains("</script> broke"));
}

/// A guest that does nothing, and gets calls only if `IS_CALLED`.
struct Idle<const IS_CALLED: bool>;

impl<const IS_CALLED: bool> Process for Idle<IS_CALLED> {
    type Message = ();

    fn start(_: &Boot<'_>) -> Self {
        Self
    }

    fn step(&mut self, _: Now, input: Input<()>, out: &mut Effects<()>) {
        if let Input::Request(id, _) = input {
            out.reply(id, Value::Null);
        }
    }

    fn call(_: u64, _: &mut Draw) -> Option<Call> {
        IS_CALLED.then(|| Call::new("dance", Value::Null))
    }
}

#[test]
fn a_run_that_checks_nothing_or_the_wrong_model_does_not_pass() {
    assert_eq!(run::<Idle<false>>("nodes = 3").exit_code(), 14);
    let failure = run::<Idle<true>>("nodes = 3").failure.expect("a register does not dance");
    assert!(failure.exit == 2 && failure.what.contains("`dance`"), "{failure}");
}

/// A guest whose timer fires every nanosecond.
struct Restless(Duration);

impl Process for Restless {
    type Message = ();

    fn start(boot: &Boot<'_>) -> Self {
        Self(boot.now.monotonic)
    }

    fn step(&mut self, now: Now, _: Input<()>, _: &mut Effects<()>) {
        self.0 = now.monotonic + Duration::from_nanos(1);
    }

    fn deadline(&self) -> Option<Duration> {
        Some(self.0)
    }
}

#[test]
fn an_endless_run_reaches_its_limit() {
    let testbed = testbed::<Restless>();
    let report = testbed.run_once(&testbed.parse("nodes = 1").expect("a scenario"), Detail::Steps);
    let failure = report.failure.expect("the run has no verdict");
    assert!(failure.exit == 15 && failure.what.contains("500000 steps"), "{failure}");
}
