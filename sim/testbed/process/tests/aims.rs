//! Aimed faults, I/O errors, marks, `buggify`, forks and the log, on a register with one copy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{lines, run, testbed};
use crate::process::{
    Boot, Effects, Input, Log, Now, Process, Report, Role, Settings, Testbed, Value, buggify, sometimes,
};

/// Logs its value for each request, and replies after the sync. Nodes 2 and 3 claim to lead.
struct Store {
    id: u64,
    log: Log,
    recovered: Vec<u64>,
    value: u64,
    replies: BTreeMap<u64, Value>,
    replies_early: bool,
    ignores_errors: bool,
}

impl Process for Store {
    type Message = ();
    const NODES: &[u64] = &[1];
    const FAULTS: &[&str] = &["crash", "kill", "io_error"];
    const OPTIONS: &[&str] = &["early-reply", "ignore-errors", "busy"];

    fn configure(settings: &mut Settings) {
        settings.marks = vec!["writes"];
        settings.requests = vec![40];
        settings.aimed_faults = true;
    }

    fn start(boot: &Boot<'_>) -> Self {
        let (log, records) = Log::recover(boot);
        let decode = |record: &Vec<u8>| u64::from_le_bytes(*record.last_chunk().expect("a value"));
        let recovered: Vec<u64> = records.iter().map(decode).collect();
        Self {
            id: boot.id,
            log,
            value: recovered.last().copied().unwrap_or(0),
            recovered,
            replies: BTreeMap::new(),
            replies_early: boot.has("early-reply"),
            ignores_errors: boot.has("ignore-errors"),
        }
    }

    fn started(&mut self, _: Now, effects: &mut Effects<()>) {
        effects.note(&format!("recovered {:?}", self.recovered));
    }

    fn step(&mut self, _: Now, input: Input<()>, effects: &mut Effects<()>) {
        match input {
            Input::Request(id, _) if buggify("busy") => effects.refuse(id, "busy"),
            Input::Request(id, call) => {
                if let Some(value) = call.value.as_u64() {
                    sometimes("writes");
                    self.value = value;
                    self.log.append(effects, &value.to_le_bytes().repeat(512));
                }
                effects.sync(id);
                let reply = if self.value == 0 { Value::Null } else { Value::Int(self.value as i64) };
                if self.replies_early {
                    effects.reply(id, reply.clone());
                }
                self.replies.insert(id, reply);
            }
            Input::SyncFailed(_) if !self.ignores_errors => {
                effects.crash(Duration::from_millis(1));
                effects.fail("undead", "an effect ran after the crash");
            }
            Input::Synced(id) | Input::SyncFailed(id) => effects.reply(id, self.replies[&id].clone()),
            _ => {}
        }
    }

    fn role(&self) -> Option<Role> {
        Some(if self.id == 1 { Role::Follower(1) } else { Role::Leader(self.id) })
    }
}

/// Runs a scenario in which node 1 gets these writes, each a time in seconds and a value.
fn with_writes(settings: &str, writes: &[(u64, u64)]) -> Report {
    let request = |(id, (at, value)): (u64, &(u64, u64))| {
        format!(r#"{{ id = {id}, at = "{at}s", node = 1, call = "write", value = "{value}" }},"#)
    };
    let requests: String = (1..).zip(writes).map(request).collect();
    run::<Store>(&format!("{settings}\nrequests = [{requests}]"))
}

/// Counts the failures among 60 seeds, with only the given defect.
fn failures(defect: &str, aimed_faults: bool) -> usize {
    let settings = Settings { aimed_faults, ..Settings::of::<Store>() };
    let mut testbed = Testbed::with_settings::<Store>(settings).expect("valid settings");
    for option in ["early-reply", "ignore-errors"] {
        testbed = testbed.with_option(option, option == defect).expect("the option exists");
    }
    let fails = |seed: &u64| {
        let mut scenario = testbed.draw(*seed).expect("a scenario");
        // An I/O error would reveal an early reply too.
        scenario.faults.retain(|fault| defect != "early-reply" || fault.action.word() != "io_error");
        testbed.run(&scenario).failure.is_some()
    };
    (1..=60).filter(fails).count()
}

#[test]
fn a_correct_store_survives_and_one_that_ignores_a_failed_sync_does_not() {
    assert_eq!(failures("", true), 0);
    assert!(failures("ignore-errors", true) > 0);
}

#[test]
fn aimed_crashes_find_an_early_reply_more_often_than_random_ones() {
    let aimed = failures("early-reply", true);
    let random = failures("early-reply", false);
    assert!(aimed > 4 * random.max(1), "{aimed} against {random}");
}

#[test]
fn a_fault_strikes_once_directly_after_its_moment() {
    let cases = [
        (r#"when = "before_sync""#, "receives request 2"),
        (r#"when = "after_write""#, "receives request 2"),
        (r#"mark = "writes""#, "receives request 2"),
        (r#"when = "after_sync""#, "completes sync 2"),
        (r#"when = "after_reply""#, "answers request 2"),
    ];
    for (aim, previous) in cases {
        let settings = format!("nodes = 1\nfaults = [{{ crash = {{ at = \"2s\", {aim}, for = \"1s\" }} }}]");
        let report = with_writes(&settings, &[(1, 1), (3, 2), (5, 3)]);
        let before = report.trace().take_while(|line| !line.contains("fault:")).last().expect("a step");
        assert!(before.contains(previous), "{aim}: {before}");
        assert_eq!(report.struck.len(), 1, "{aim}");
    }
}

#[test]
fn a_fault_by_role_prefers_the_highest_term_and_waits_for_the_role() {
    let victims = |aim: &str| -> Vec<(u64, u64)> {
        let restart = r#"{ kill = { at = "1s", nodes = [1], for = "2s" } }"#;
        let report = run::<Store>(&format!(
            "nodes = 3\nfaults = [{restart}, {{ pause = {{ at = \"2s\", {aim}, for = \"1s\" }} }}]"
        ));
        report.struck[1..].iter().map(|fault| (fault.nodes[0], fault.at_ns / 1_000_000_000)).collect()
    };
    assert_eq!(victims(r#"role = "leader""#), [(3, 2)]);
    assert_eq!(victims(r#"role = "leader", count = 3"#), [(3, 2), (2, 2)]);
    assert_eq!(victims(r#"role = "leader", nodes = [1, 2]"#), [(2, 2)]);
    assert_eq!(victims(r#"role = "follower""#), [(1, 3)]);
    assert_eq!(victims(r#"when = "role_change""#), [(1, 3)]);
    // Only the healing phase has replies.
    assert_eq!(victims(r#"when = "after_reply""#), []);
}

#[test]
fn a_record_behind_a_torn_one_does_not_return_when_the_torn_one_is_written_again() {
    let faults = r#"{ crash = { at = "0s", when = "before_sync", for = "1s" } },
        { crash = { at = "4s", nodes = [1], for = "1s" } }"#;
    let recovered = |seed| {
        let report = with_writes(
            &format!("seed = \"{seed}\"\nnodes = 1\nfaults = [{faults}]"),
            &[(1, 7), (1, 8), (3, 7)],
        );
        let start = lines(&report, "recovered").pop().expect("a start");
        start[start.find('[').expect("a list")..].to_owned()
    };
    assert_eq!(
        Vec::from_iter((0..100).map(recovered).collect::<BTreeSet<_>>()),
        ["[7, 7]", "[7, 8, 7]", "[7]"]
    );
}

#[test]
fn a_buggify_site_fires_only_while_its_option_is_on_and_faults_last() {
    assert!(!buggify("busy"));
    let writes: Vec<(u64, u64)> = (1..=80).map(|value| (1, value)).collect();
    assert!(lines(&with_writes("nodes = 1", &writes), "buggify").is_empty());
    let fired = lines(&with_writes("nodes = 1\noptions = [\"busy\"]", &writes), "buggify");
    assert!((10..=30).contains(&fired.len()), "{fired:?}");
    assert!(fired.iter().all(|line| line.starts_with("1.0") && line.contains("refused, busy")), "{fired:?}");
}

#[test]
fn a_report_counts_the_steps_that_reach_a_mark() {
    let report = with_writes("nodes = 1", &[(1, 7)]);
    assert_eq!(report.marks["writes"].count, lines(&report, "bytes at").len() as u64);
    assert_eq!(report.marks["writes"].first_step, 2);
}

#[test]
fn a_fork_keeps_the_steps_before_it_and_changes_later_ones() {
    let forked = "nodes = 1\nforks = [{ step = 20, branch = \"3\" }]";
    let trunk = run::<Store>("nodes = 1");
    let branch = run::<Store>(forked);
    assert_eq!(trunk.steps[..20], branch.steps[..20]);
    assert_ne!(trunk.steps, branch.steps);
    let scenario = testbed::<Store>().parse(forked).expect("a scenario");
    assert_eq!(testbed::<Store>().parse(&scenario.to_toml()), Ok(scenario));
}
