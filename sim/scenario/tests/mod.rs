//! Tests of parsing, validating, saving and judging scenarios.

mod questions;
mod roles;

use chronon_core::collections::sorted::Order as _;

use super::{Scenario, text_of_run};
use crate::config::{Ahead, Fork, Search, Setup};
use crate::env::net::{Endpoint, MessageKind};
use crate::faults::plan::kind::FaultKind;
use crate::report::explain::explain_run;
use crate::run::NOTHING_COMPARED;
use crate::standard;
use crate::time::{SECOND, WorldTime};
use chronon_core::types::{NodeId, Protocol};

const HEAD: &str = "name = \"a test\"\nlength = \"20s\"\n\n[cluster]\nnodes = 3\n";

fn parse(rest: &str) -> Scenario {
    Scenario::parse(&format!("{HEAD}{rest}"), standard::simulation().kinds())
        .unwrap_or_else(|error| panic!("{}", error.show("a.toml", HEAD)))
}

fn refuse(text: &str) -> String {
    match Scenario::parse(text, standard::simulation().kinds()) {
        Ok(_) => panic!("accepted: {text}"),
        Err(error) => error.show("a.toml", text),
    }
}

#[test]
fn a_scenario_becomes_the_run_it_describes() {
    let scenario = parse(
        "atomic_unit = 512\n[[group]]\nkind = \"bank\"\nvoters = [1, 3]\n[clients]\ncount = 2\nthink = \"5ms\"\n\
         [[fault]]\ncrash = { at = \"10s\", node = 2, down = \"1s\" }\n\
         [[fault]]\nclock_jump = { at = \"2s\", node = 1, by = \"-3s\" }\n",
    );
    let config = &scenario.config;
    assert_eq!((config.nodes.len(), config.client_ids(), config.disk.atomic_unit), (3, vec![1, 2], 512));
    assert_eq!(config.groups[0].voters, [NodeId::new(1), NodeId::new(3)]);
    assert_eq!(config.faults_ns, 20 * SECOND);
    // The plan is sorted by time, not by position in the file.
    assert_eq!(
        config.plan[0].what,
        FaultKind::ClockJump { node: NodeId::new(1), by_ns: -(3 * SECOND as i64) }
    );
    assert_eq!(config.plan[1].what, FaultKind::Crash { node: NodeId::new(2), down_ns: SECOND });
}

#[test]
fn links_go_both_ways_unless_said_otherwise() {
    let links = |fault: &str| match &parse(&format!("[[fault]]\n{fault}\n")).config.plan[0].what {
        FaultKind::Cut { links, .. } => links.clone(),
        other => panic!("{other}"),
    };
    let node = |n| Endpoint::Node(NodeId::new(n));
    let both = links("cut = { at = \"1s\", for = \"1s\", from = [1], to = [3] }");
    assert_eq!(both, [(node(1), node(3)), (node(3), node(1))]);
    let one_way = links("cut = { at = \"1s\", for = \"1s\", from = [1, \"c2\"], to = [3], one_way = true }");
    assert_eq!(one_way, [(node(1), node(3)), (Endpoint::Client(2), node(3))]);
    // Two other nodes and three clients, in both directions.
    assert_eq!(links("cut = { at = \"1s\", for = \"1s\", from = [2] }").len(), 10);
    // An explicit list may be in any order.
    assert_eq!(links("cut = { at = \"1s\", for = \"1s\", links = [\"c2>3\", \"1>3\"] }"), one_way);
}

#[test]
fn messages_of_a_kind_can_be_dropped() {
    let scenario = parse(
        "[[fault]]\ndrop = { at = \"0s\", for = \"9s\", kind = \"start-view-change\", attempts = 1 }\n",
    );
    let FaultKind::Drop { rule, .. } = &scenario.config.plan[0].what else { panic!("a drop") };
    assert_eq!((rule.kind, rule.attempts, rule.from), (Some(MessageKind::StartViewChange), 1, None));
}

#[test]
fn small_bounds_can_be_asked_for() {
    let config = parse(
        "repair_entries = 2\nrepair_bytes = 4096\nsealed_segments = 1\nbatch_bytes = 2048\nqueue_requests = 4\n\
         idle_mark = \"5ms\"\ncommand_bytes = 512\nid = \"0x1f\"\n",
    )
    .config;
    let limits = config.limits;
    assert_eq!((limits.repair_entries_max, limits.repair_bytes_max, limits.batch_bytes_max), (2, 4096, 2048));
    assert_eq!((limits.queue_requests_max, limits.command_bytes_max), (4, 512));
    assert_eq!(config.engine.sealed_segments_target, 1);
    assert_eq!(config.engine.idle_mark_after.as_nanos(), 5_000_000);
    assert_eq!(config.groups[0].cluster.get(), 0x1f);
}

#[test]
fn a_seed_that_is_saved_is_read_back_as_it_was_drawn() {
    for seed in 0..200 {
        let mut drawn = Setup::of_seed(seed, &["bank", "register"]);
        if seed % 2 == 1 {
            drawn.fork(Fork { at: WorldTime::from_nanos(30 * SECOND), branch: seed }, Ahead::Drawn);
        }
        let text = text_of_run("a \"saved\" seed", &drawn);
        let read = Scenario::parse(&text, &["bank", "register"])
            .unwrap_or_else(|error| panic!("{}", error.show("a.toml", &text)));
        assert_eq!(read.run_config(), drawn, "seed {seed} as\n{text}");
        assert_eq!(read.name, "a \"saved\" seed");
    }
}

#[test]
fn the_seeds_of_every_search_are_saved_whole() {
    let simulation = standard::simulation();
    let is_chosen = |seed: &u64| *seed < 100 || simulation.search_of(*seed) == Some(Search::Cluster);
    for seed in (0..1250).filter(is_chosen).chain(crate::config::NODE_CHANGES.take(40)) {
        let drawn = simulation.setup_of_seed(seed);
        let text = text_of_run("brokers", &drawn);
        let read = Scenario::parse(&text, simulation.kinds())
            .unwrap_or_else(|error| panic!("{}", error.show("a.toml", &text)));
        assert_eq!(read.run_config(), drawn, "{text}");
    }
}

#[test]
fn a_scenario_that_is_saved_again_is_the_same_run() {
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
    for file in super::files_of(&dir).unwrap_or_else(|error| panic!("{error}")) {
        let first =
            Scenario::load(&file, standard::simulation().kinds()).unwrap_or_else(|error| panic!("{error}"));
        let text = text_of_run(&first.name, &first.run_config()) + &first.expectations();
        let again = Scenario::parse(&text, standard::simulation().kinds())
            .unwrap_or_else(|error| panic!("{}", error.show("a.toml", &text)));
        assert_eq!((again.run_config(), again.expect), (first.run_config(), first.expect), "{text}");
    }
}

#[test]
fn an_unknown_key_is_reported_with_its_position_and_a_hint() {
    let error = refuse("name = \"a\"\nlength = \"1s\"\n[cluster]\nnods = 3\n");
    assert!(error.starts_with("a.toml:4:1: unknown key `nods`"), "{error}");
    assert!(error.contains("did you mean `nodes`?") && error.contains("\n  nods = 3\n"), "{error}");
}

#[test]
fn the_words_of_other_tools_get_their_suggestions_at_once() {
    let text = "name = 'a'\nlength = '9s'\nfaults = []\ncluster = { nodes = 3, latency = '40ms' }\nfault = [\n\
                { crash = { at = '1s', nodes = [1], for = '1s' } },\n{ partition = { at = '2s' } }]";
    let error = refuse(text);
    let messages =
        Vec::from_iter(error.lines().filter_map(|line| line.split_once("unknown ")).map(|(_, rest)| rest));
    let expected = [
        "key `faults`; did you mean `fault`?",
        "key `latency`; did you mean `delay` or `disk_write` or `disk_read` or `disk_barrier`?",
        "key `nodes`; did you mean `node`?",
        "key `for`; did you mean `down`?",
        "fault `partition`; did you mean `cut`?",
    ];
    assert_eq!(messages, expected);
}

#[test]
fn a_fault_may_name_several_nodes() {
    let plan = parse("[[fault]]\ncrash = { at = '1s', node = [3, 1], down = '1s' }").config.plan;
    let crash = |node| FaultKind::Crash { node: NodeId::new(node), down_ns: SECOND };
    assert_eq!(Vec::from_iter(plan.into_iter().map(|fault| fault.what)), [crash(3), crash(1)]);
}

#[test]
fn a_bare_broker_table_suits_a_placed_cluster_of_any_size() {
    let text = "name = 'a'\nlength = '9s'\ncluster = { nodes = 9 }\n[broker]\n[placement]";
    let setup = Scenario::parse(text, standard::simulation().kinds()).expect("a scenario").run_config();
    assert!(setup.groups.iter().all(|init| init.voters.len() == 3), "{:?}", setup.groups);
}

#[test]
fn an_unreached_mark_fails_the_run_and_an_unknown_mark_is_refused() {
    let expecting = |mark: &str| format!("[[group]]\nkind = \"register\"\n[expect]\nmarks = [\"{mark}\"]\n");
    let run = |mark| {
        let scenario = parse(&expecting(mark));
        let report = standard::simulation().run(scenario.run_config(), None);
        scenario.judge(report).cause.map(|cause| cause.to_string())
    };
    assert_eq!(run("engine: idle journal notes its last barrier"), None);
    let missed = run("engine: no space is left").expect("the disk was never full");
    assert!(missed.contains("no node reached the coverage mark `engine: no space is left`"), "{missed}");
    let error = refuse(&format!("{HEAD}{}", expecting("engine: nonsense")));
    assert!(error.starts_with("a.toml:9:10: there is no mark `engine: nonsense`"), "{error}");
}

#[test]
fn a_missing_event_fate_fails_the_run() {
    let expecting = |fates: &str| {
        let text = "[[group]]\nkind = \"events\"\n[events]\npublish = 1.0\nagain = 0.5\n";
        format!("{text}[expect]\nfates_min = {{ {fates} }}\n")
    };
    let run = |fates| {
        let scenario = parse(&expecting(fates));
        let report = standard::simulation().run(scenario.run_config(), None);
        scenario.judge(report).cause.map(|cause| cause.to_string())
    };
    assert_eq!(run("accepted = 10, duplicate = 3"), None);
    let missed = run("acknowledged = 1").expect("nobody consumes");
    assert!(missed.contains("0 events or deliveries with outcome `acknowledged`"), "{missed}");
    let error = refuse(&format!("{HEAD}{}", expecting("forgotten = 1")));
    assert!(error.contains("unknown outcome `forgotten`") && error.contains("duplicate"), "{error}");
}

#[test]
fn a_mark_that_a_scenario_rules_out_fails_a_run() {
    let ruling_out = |mark: &str| {
        let scenario = parse(&format!("[[group]]\nkind = \"register\"\n[expect]\nnever = [\"{mark}\"]\n"));
        let report = standard::simulation().run(scenario.run_config(), None);
        scenario.judge(report).cause.map(|cause| cause.to_string())
    };
    assert_eq!(ruling_out("engine: no space is left"), None);
    let reached =
        ruling_out("engine: idle journal notes its last barrier").expect("every run reaches the mark");
    assert!(
        reached.contains("a node reached the coverage mark `engine: idle journal notes its last barrier`"),
        "{reached}"
    );
    let error = refuse(&format!("{HEAD}[expect]\nnever = [\"engine: nonsense\"]\n"));
    assert!(error.contains("there is no mark `engine: nonsense`"), "{error}");
}

#[test]
fn the_longest_entry_is_measured_in_commands() {
    let of_clients = |count: u32| {
        let scenario = parse(&format!(
            "disk_barrier = \"50ms\"\n[[group]]\nkind = \"register\"\n[clients]\ncount = {count}\n\
             [expect]\nentry_commands_min = 2\n"
        ));
        let report = standard::simulation().run(scenario.run_config(), None);
        let held = report.tally.entry_commands_max;
        (held, scenario.judge(report).cause.map(|cause| cause.to_string()))
    };
    let (one, alone) = of_clients(1);
    let alone = alone.expect("a client has one request at a time");
    assert!(one == 1 && alone.contains("1 commands in the largest log entry"), "{alone}");
    let (several, together) = of_clients(12);
    assert!((2..=12).contains(&several) && together.is_none(), "{several}, {together:?}");
}

#[test]
fn impossible_faults_are_refused_with_their_position() {
    let cases = [
        ("crash = { at = \"1s\", node = 4, down = \"1s\" }", "there is no node 4; the nodes are 1, 2, 3"),
        ("crash = { at = \"20s\", node = 1, down = \"1s\" }", "the scenario's length is 20"),
        ("crash = { at = \"1s\", node = 1, down = \"1 moon\" }", "`1 moon` is not a span"),
        ("crash = { at = \"1s\", node = 1 }", "`crash` needs the key `down`"),
        ("crsh = { at = \"1s\", node = 1, down = \"1s\" }", "did you mean `crash`?"),
        ("cut = { at = \"1s\", for = \"1s\", from = [1], to = [1] }", "is in both `from` and `to`"),
        ("cut = { at = \"1s\", for = \"1s\", from = [\"c9\"] }", "no client 9"),
        ("cut = { at = \"1s\", for = \"1s\", from = [\"x\"] }", "a node id"),
        ("lossy = { at = \"1s\", for = \"1s\", from = [1], share = 1.5 }", "0.0 to 1.0"),
        ("drop = { at = \"1s\", for = \"1s\", kind = \"prepares\" }", "did you mean `prepare`?"),
        ("crash_at_disk_op = { at = \"1s\", node = 1, nth = 0, down = \"1s\" }", "0: 1 to 4294967295"),
        ("disk_stall = { at = \"1s\", node = 1, for = \"1s\", every = \"0s\" }", "0s: 1ns to 8760h"),
        ("pause = { at = \"1s\", node = 1, for = \"1s\", every = \"1us\" }", "more than 20000 times"),
        ("clock_jump = { at = \"1s\", node = 1, by = \"--1s\" }", "is negative"),
        ("clog = { at = \"1s\", for = \"1s\", links = [\"1-2\"] }", "`1-2` is not a link"),
        ("clog = { at = \"1s\", for = \"1s\", links = [\"1>4\"] }", "there is no node 4"),
        ("clog = { at = \"1s\", for = \"1s\", links = [\"1>2\"], from = [1] }", "either `from`"),
        ("clog = { at = \"1s\", for = \"1s\" }", "or `links` alone"),
        (
            "crash = { at = 1, node = 1, down = \"1s\" }",
            "expected a duration in quotes: a number followed by ns, us",
        ),
        ("clock_jump = { at = \"1s\", node = 1, by = 3 }", "expected a duration in quotes"),
    ];
    for (fault, expected) in cases {
        let error = refuse(&format!("{HEAD}[[fault]]\n{fault}\n"));
        assert!(error.contains(expected), "{fault}\ngives {error}");
        assert!(error.starts_with("a.toml:7:"), "{fault}\ngives {error}");
    }
}

#[test]
fn a_fault_of_several_kinds_or_of_none_is_refused_by_its_kinds() {
    let crash = "[[fault]]\ncrash = { at = \"1s\", node = 1, down = \"1s\" }\n";
    let error = refuse(&format!("{HEAD}{crash}wipe = {{ at = \"1s\", node = 1, down = \"1s\" }}\n"));
    assert!(error.contains("a [[fault]] has `crash` and `wipe`, but needs exactly one kind"), "{error}");
    let error = refuse(&format!("{HEAD}{crash}[[change]]\n"));
    assert!(error.contains("a [[change]] has no kind, but needs exactly one kind"), "{error}");
}

#[test]
fn tables_that_no_group_uses_are_refused() {
    for (table, kind) in [("sinks", "post"), ("events", "events")] {
        let text = format!("{HEAD}[{table}]\ndelay = \"2ms\"\n[[group]]\nkind = ");
        let error = refuse(&format!("{text}\"register\"\n"));
        let expected = format!("[{table}] only applies to groups of kind `{kind}`; add such a group");
        assert!(error.starts_with("a.toml:6:") && error.contains(&expected), "{error}");
        Scenario::parse(&format!("{text}\"{kind}\"\n"), standard::simulation().kinds())
            .expect("a group that uses it");
    }
}

#[test]
fn a_fault_with_every_repeats_until_the_end() {
    let stall = "[[fault]]\ndisk_stall = { at = \"1s\", node = 2, for = \"100ms\", every = \"2s\" }\n";
    let crash = "[[fault]]\ncrash = { at = \"4s\", node = 1, down = \"100ms\" }\n";
    let scenario = parse(&format!("[[group]]\nkind = \"bank\"\n{stall}{crash}"));
    let moments: Vec<u64> = scenario.config.plan.iter().map(|fault| fault.at.as_nanos() / SECOND).collect();
    let whole = scenario.config.faults_ns / SECOND;
    let mut expected: Vec<u64> = (1..whole).step_by(2).chain([4]).collect();
    expected.order();
    assert_eq!(moments, expected);
}

#[test]
fn invalid_syntax_and_impossible_clusters_are_refused() {
    let cases = [
        ("name = ", "a.toml:1:8"),
        ("name = \"a\"\nlength = \"1s\"\n[cluster]\nnodes = 8\n", "8: 1 to 7 are allowed"),
        ("name = \"a\"\nlength = \"1s\"\n[cluster]\nnodes = 3\natomic_unit = 100\n", "512 or 4096"),
        (
            "name = \"a\"\nlength = \"1s\"\n[cluster]\nnodes = 3\n[[group]]\nkind = \"bnk\"\n",
            "unknown kind `bnk`",
        ),
        (
            "name = \"a\"\nlength = \"1s\"\n[cluster]\nnodes = 3\n[[group]]\nkind = \"bank\"\nvoters = [2, 1]\n",
            "ascending",
        ),
        (
            "name = \"a\"\nlength = \"1s\"\n[cluster]\nnodes = 3\nrepair_entries = 0\n",
            "a.toml:5:18: 0: 1 to 4294967295 are allowed",
        ),
        (
            "name = \"a\"\nlength = \"1s\"\n[cluster]\nnodes = 3\nbatch_bytes = 999999\n",
            "flush_bytes_max is 131072",
        ),
        ("name = \"a\"\nlength = \"1s\"\n[cluster]\nnodes = 3\nsegment_bytes = 8192\n", "8192"),
        (
            "name = \"a\"\nlength = \"9s\"\n[cluster]\nnodes = 3\n[[fork]]\nat = \"2s\"\nbranch = 1\n\
             [[fork]]\nat = \"2s\"\nbranch = 2\n",
            "a.toml:9:6: each [[fork]] must be later than the previous one",
        ),
        ("name = \"a\"\nseed = \"0xzz\"\nlength = \"1s\"\n[cluster]\nnodes = 3\n", "`0xzz` is not a seed"),
    ];
    for (text, expected) in cases {
        let error = refuse(text);
        assert!(error.contains(expected), "{text}\ngives {error}");
    }
}

#[test]
fn every_scenario_of_the_repository_can_be_read() {
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
    let files = super::files_of(&dir).unwrap_or_else(|error| panic!("{error}"));
    let mut names = std::collections::BTreeSet::new();
    for file in &files {
        let scenario =
            Scenario::load(file, standard::simulation().kinds()).unwrap_or_else(|error| panic!("{error}"));
        assert!(names.insert(scenario.name), "{} has the name of another scenario", file.display());
    }
    assert!(files.len() >= 131, "{} scenarios", files.len());
}

#[test]
fn every_saved_seed_documents_its_failure_cause_and_fix() {
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../seeds");
    for file in super::files_of(&dir).unwrap_or_else(|error| panic!("{error}")) {
        Scenario::load(&file, standard::simulation().kinds()).unwrap_or_else(|error| panic!("{error}"));
        let text = std::fs::read_to_string(&file).unwrap_or_else(|error| panic!("{error}"));
        let comment: Vec<&str> = text.lines().take_while(|line| line.starts_with('#')).collect();
        for part in ["# Broke: ", "# Cause: ", "# Fix: "] {
            let said = comment.iter().any(|line| line.starts_with(part));
            assert!(said, "{}: no line begins with {part:?}", file.display());
        }
    }
}

#[test]
fn a_skipped_fault_is_reported_with_its_reason_and_counted_separately() {
    let run = |faults: &[&str]| {
        let faults: Vec<String> = faults.iter().map(|fault| format!("[[fault]]\n{fault}\n")).collect();
        let report = standard::simulation().run(parse(&faults.concat()).run_config(), None);
        assert_eq!(report.cause, None);
        let deviations: Vec<String> = report.deviations.iter().map(ToString::to_string).collect();
        let count = |counts: &std::collections::BTreeMap<_, u64>| counts.values().sum::<u64>();
        (deviations.join("\n"), [count(&report.tally.faults), count(&report.tally.spared)])
    };
    let wipe = |at, node| format!("wipe = {{ at = \"{at}s\", node = {node}, down = \"1s\" }}");
    let (told, counts) = run(&[&wipe(5, 1), &wipe(7, 2)]);
    let expected = "wipe node 2, down 1s: spared, 1 disk was lost already and disks_lost_max is 1, so this \
                    disk was left intact";
    assert_eq!(told, expected);
    assert_eq!(counts, [1, 1]);
    for (fault, why, counts) in [
        (
            "disk_rollback = { at = \"5s\", node = 1, for = \"1m\", down = \"1s\" }",
            "the run ended before the fault could take effect",
            [0, 1],
        ),
        (
            "crash_at_disk_op = { at = \"5s\", node = 1, nth = 999999, down = \"1s\" }",
            "no such disk operation came in time to trigger the fault",
            [0, 1],
        ),
        (
            "corruption = { at = \"5s\", node = 1, how = \"lost\", nth = 9999 }",
            "the oldest of those, flush 2, was corrupted instead",
            [1, 0],
        ),
        ("crash_at_disk_op = { at = \"5s\", node = 1, nth = 9, down = \"1s\" }", "", [1, 0]),
        (
            "pause = { at = \"5s\", node = 1, for = \"1m\" }",
            "the fault was cut short, all faults end at 20.000000000s",
            [1, 0],
        ),
    ] {
        let (told, counted) = run(&[fault]);
        assert!(told.ends_with(why) && told.is_empty() == why.is_empty(), "{fault}: {told}");
        assert_eq!(counted, counts, "{fault}");
    }
}

fn run(text: &str) -> crate::run::Report {
    standard::simulation()
        .run(Scenario::parse(text, standard::simulation().kinds()).expect("a scenario").run_config(), None)
}

#[test]
fn redirected_corruption_is_reported_with_the_flush_and_the_reason() {
    let text = "name = \"a\"\nlength = \"10s\"\n[cluster]\nnodes = 1\n[clients]\ncount = 1\n[[group]]\nkind = \"register\"\n\
                [[fault]]\ncorruption = { at = \"5s\", node = 1, how = \"block\", nth = 1 }\n";
    let report = run(text);
    let [rot] = report.deviations.as_slice() else { panic!("{:?}", report.deviations) };
    let told = "the fault budget protects journal flush 38 because too few other voters are sure to keep its \
                entries for a repair; flush 36 was corrupted instead";
    assert!(!rot.is_spared && rot.why == told, "{rot}");
    let beyond = run(&format!("beyond_budget = true\n{text}"));
    assert!(beyond.deviations.is_empty(), "{:?}", beyond.deviations);
}

#[test]
fn disks_of_a_majority_are_lost_only_beyond_the_budget() {
    let wipe = |at, node| format!("[[fault]]\nwipe = {{ at = \"{at}s\", node = {node}, down = \"1s\" }}\n");
    let report = run(&format!("disks_lost_max = 2\n{HEAD}{}{}", wipe(5, 1), wipe(7, 2)));
    assert_eq!(report.cause, None);
    let told = "wipe node 2, down 1s: spared, group 1 would have no quorum left without this disk, so it was left \
         intact; set `beyond_budget = true` to allow the loss";
    assert_eq!(report.deviations[0].to_string(), told);
}

#[test]
fn a_membership_change_is_not_a_view_change() {
    let add = "[[group]]\nkind = \"register\"\nvoters = [1, 2]\n[[change]]\nadd = { at = \"5s\", node = 3 }\n\
               [[change]]\npromote = { at = \"6s\", node = 3 }\n";
    let report = run(&format!("{HEAD}{add}"));
    assert_eq!((report.cause, report.idle_changes, report.tally.view_changes), (None, Vec::new(), 0));
}

#[test]
fn a_change_that_needed_no_request_is_reported() {
    let pause = "[[fault]]\npause = { at = \"4s\", node = 2, for = \"9s\" }\n";
    let lead = |node| format!("[[change]]\nlead = {{ at = \"5s\", node = {node} }}\n");
    let idle = |text: &str| {
        let idle = run(&format!("{HEAD}[[group]]\nkind = \"register\"\n{text}")).idle_changes;
        idle.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    // The other nodes have left node 2's view, and node 2 does not know that yet.
    let told = "change lead{node=2} of group 1 at 5.000000000s: the leadership transfer was not requested, \
         because node 2 considered itself the primary at 5.000000000s";
    assert_eq!(idle(&format!("{pause}{}", lead(2))), [told]);
    assert!(idle(&lead(1)).is_empty());
}

#[test]
fn unusable_settings_are_refused_with_their_position() {
    for (rest, expected) in [
        ("batch_bytes = 1", "a.toml:6:15: 1: 8228 to 4294967295 are allowed"),
        ("command_bytes = 1", "a.toml:6:17: 1: 512 to 4294967295 are allowed"),
        ("heartbeat = \"0s\"", "a.toml:6:13: 0s: 1ms to 8760h are allowed"),
        ("primary_silence = \"0s\"", "1ms to 8760h are allowed"),
        ("resend = \"0s\"", "1ms to 8760h are allowed"),
        ("[clients]\nresend = \"0s\"", "a.toml:7:10: 0s: 1ms to 8760h are allowed"),
        ("[events]\nbatch = 4294967295", "a.toml:7:9: 4294967295: 1 to 65536 are allowed"),
        ("[[fault]]\ncut = { at = \"1s\", for = \"0s\", from = [1] }", "0s: 1ns to 8760h are allowed"),
        ("[[fault]]\ncut = { at = \"1s\", for = \"1s\", from = [] }", "a.toml:7:39: `from` is empty"),
        (
            "[expect]\nview_changes_min = 2\nview_changes_max = 1",
            "a.toml:8:20: view_changes_max is 1, but must be at least view_changes_min, which is 2",
        ),
        ("[expect]\nstall = true", "a.toml:7:9: stall = true requires `beyond_budget = true`"),
    ] {
        let error = refuse(&format!("{HEAD}{rest}\n"));
        assert!(error.contains(expected), "{rest}\ngives {error}");
    }
}

#[test]
fn a_stall_beyond_the_budget_passes_and_names_its_cause() {
    let wipe = |at, node| format!("[[fault]]\nwipe = {{ at = \"{at}s\", node = {node}, down = \"1s\" }}\n");
    let text = format!("beyond_budget = true\ndisks_lost_max = 2\n{HEAD}{}{}", wipe(5, 1), wipe(6, 2));
    let scenario = Scenario::parse(&text, standard::simulation().kinds()).expect("a scenario");
    let report = scenario.judge(standard::simulation().run(scenario.run_config(), None));
    assert_eq!(report.cause, None);
    let stall = report.stall.expect("one of three voters is left");
    assert_eq!(stall, "group 1: quorum: too many of the group's nodes have halted or lost their disks");
}

#[test]
fn every_unmet_expectation_is_reported_and_explained_separately() {
    let scenario = parse(
        "[[fault]]\ncrash = { at = \"5s\", node = 2, down = \"1s\" }\n\
         [expect]\nview_changes_max = 0\ncommitted_min = 1000000\n",
    );
    let simulation = standard::simulation();
    let judge = |report| scenario.judge(report);
    let explanation = explain_run(&simulation, &scenario.run_config(), &judge, 2, &|_| ());
    let cause = explanation.report.cause.expect("neither is met");
    assert_eq!(
        (cause.exit_code(), cause.site().as_str()),
        (NOTHING_COMPARED, "committed_min; view_changes_max")
    );
    let told = cause.to_string();
    assert!(told.contains("at least 1000000; 1 view changes where the scenario expects at most 0"), "{told}");
    let crash = explanation.parts.iter().find(|part| part.what.contains("crash node 2")).expect("a part");
    assert_eq!(crash.need.word(), "needed for view_changes_max");
}

#[test]
fn running_out_of_time_for_operations_is_not_a_stall() {
    let text = format!("operations_min = 100000\nheal = \"5s\"\n{HEAD}[clients]\nthink = \"50ms\"\n");
    let config = Scenario::parse(&text, standard::simulation().kinds()).expect("a scenario").run_config();
    let report = standard::simulation().run(config, None);
    let cause = report.cause.expect("clients take their time").to_string();
    let expected = "Heals: too few operations 5 s after all faults and changes ended, although the cluster \
                    still makes progress: ";
    assert!(cause.starts_with(expected) && cause.ends_with("and operations_min is 100000"), "{cause}");
}

#[test]
fn a_scenario_is_for_both_protocols_unless_it_names_one() {
    let drop = |kind| format!("[[fault]]\ndrop = {{ at = \"1s\", for = \"1s\", kind = \"{kind}\", to = 2 }}");
    let vsr = Some(Protocol::Vsr);
    let raft = Some(Protocol::Raft);
    let groups = "[[group]]\nkind = \"bank\"\n[[group]]\nkind = \"bank\"\nconsensus = \"raft\"";
    for (key, rest, is_for_both, common) in [
        ("", "", true, vsr),
        ("", &drop("entries"), true, vsr),
        ("", &drop("prepare"), false, vsr),
        ("", &drop("pre-vote"), false, raft),
        ("", "snapshot_threshold = 9", false, raft),
        ("", "[expect]\nmarks = [\"vsr: nack truncation\"]", false, vsr),
        ("", "[expect]\nnever = [\"raft: election won\"]", false, raft),
        ("", groups, false, None),
        ("consensus = \" Raft\"", groups, false, raft),
        ("consensus = \"both\"", &drop("pre-vote"), true, vsr),
    ] {
        let read = |text: &str| {
            Scenario::parse(text, standard::simulation().kinds())
                .unwrap_or_else(|error| panic!("{}", error.show("a.toml", text)))
        };
        let scenario = read(&format!("{key}\n{HEAD}{rest}"));
        let setup = scenario.run_config();
        assert_eq!(
            (scenario.is_for_both_protocols(), setup.common_consensus()),
            (is_for_both, common),
            "{key} {rest}"
        );
        assert!(scenario.has_expectations_for(vsr));
        assert_eq!(scenario.has_expectations_for(raft), !(is_for_both && key.is_empty()), "{key} {rest}");
        let saved = read(&text_of_run("saved", &setup));
        assert_eq!((saved.is_for_both_protocols(), saved.run_config()), (false, setup));
    }
}

#[test]
fn keys_of_earlier_builds_load_without_effect() {
    let parse = |cluster: &str, install: &str| {
        let text = format!(
            "name = 'a'\nlength = '9s'\n[cluster]\nnodes = 3\n{cluster}\n\
             [[fault]]\ninstall = {{ at = '1s', node = 1, {install} down = '1s' }}"
        );
        Scenario::parse(&text, standard::simulation().kinds()).expect("a scenario")
    };
    let plain = parse("", "");
    let stored = parse("protocol = 1", "protocol = 4,");
    assert_eq!(stored.run_config(), plain.run_config());
    assert_eq!(plain.note(), None);
    assert!(stored.note().expect("a note").starts_with("cluster.protocol, install.protocol: no effect"));
}

#[test]
fn a_wrong_or_contradictory_protocol_is_refused() {
    for (word, rest, expected) in [
        ("paxos", "", "\"paxos\" is not a consensus protocol; use vsr, raft or both"),
        ("vsr", "snapshot_threshold = 9", "`snapshot_threshold` only applies to Raft"),
        ("both", "[[group]]\nkind = \"bank\"\nconsensus = \"raft\"", "remove one of the keys"),
        ("vsr", "[[group]]\nkind = \"bank\"\nconsensus = \"both\"", "use vsr or raft"),
    ] {
        let error = refuse(&format!("consensus = \"{word}\"\n{HEAD}{rest}"));
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_percentage_is_refused_with_the_form_of_a_fraction() {
    let text = format!("{HEAD}[clients]\nrepeat = \"30%\"\n");
    let error = Scenario::parse(&text, standard::simulation().kinds()).expect_err("no fraction");
    let error = error.show("a.toml", &text);
    assert!(error.contains("such as 0.3 for 30%"), "{error}");
}

/// Returns the site of the failure of a short run on one node, or an empty text if it passes.
fn site_of(rest: &str) -> String {
    let text =
        format!("name = 'a'\nlength = '3s'\ncluster = {{ nodes = 1 }}\nclients = {{ think = '1s' }}\n{rest}");
    let scenario = Scenario::parse(&text, standard::simulation().kinds()).expect("a scenario");
    let report = scenario.judge(standard::simulation().run(scenario.run_config(), None));
    report.cause.map(|cause| cause.site()).unwrap_or_default()
}

#[test]
fn a_fault_that_a_person_has_stated_must_strike_once() {
    let pause = "{ pause = { at = '1s', node = 1, for = '10ms' } }";
    let early = |every| format!("{{ crash = {{ at = '0s', node = 'primary', down = '10ms'{every} }} }}");
    let idle = "{ aimed = { at = '1s', moment = 'snapshot', strike = 'crash', for = '1s' } }";
    let missed = format!("fault = [{pause}, {}]", early(""));
    assert_eq!(site_of(&missed), "all_faults");
    assert_eq!(site_of(&format!("fault = [{pause}, {idle}]")), "all_faults");
    assert_eq!(site_of(&format!("fault = [{}]", early(", every = '2s'"))), "");
    assert_eq!(site_of(&format!("{missed}\nexpect = {{ all_faults = false }}")), "");
    assert_eq!(site_of(&format!("{missed}\nseed = \"0x1\"")), "", "a saved file holds the faults of a seed");
}

#[test]
fn an_event_that_is_not_due_is_not_lost_and_a_limit_on_deliveries_needs_a_receiver() {
    let site = |users: &str, delay: &str| {
        site_of(&format!(
            "heal = '20s'\ngroup = [{{ kind = 'register' }}, {{ kind = 'catalog' }}, \
             {{ kind = 'events', archive = {{ chunk_bytes = 16384, chunks_max = 1000 }} }}]\n\
             broker = {{ groups = [2, 3], {users}publish = [{{ at = '2s', delay = '{delay}' }}] }}\n\
             expect = {{ deliveries_max = 0 }}"
        ))
    };
    assert_eq!(site("fast = 1, ", "10m"), "");
    assert_eq!(site("fast = 1, ", "10s"), "deliveries_max", "the run waits for an event that is due soon");
    assert_eq!(site("", "100ms"), "deliveries_max");
}

#[test]
fn huge_input_is_refused_in_a_few_lines() {
    let huge = "x".repeat(1 << 20);
    for line in [format!("{huge} = 1"), format!("delay = '{huge}'"), format!("id = '{huge}' ?")] {
        assert!(refuse(&format!("{HEAD}{line}")).len() < 3000);
    }
    let faults = "[[fault]]\npause = { at = '1s', node = 1, for = '1ms', every = '1ms' }\n".repeat(11);
    assert!(refuse(&format!("{HEAD}{faults}")).contains("at most 200000 faults"));
    let endless = Scenario::load(std::path::Path::new("/dev/zero"), standard::simulation().kinds());
    assert!(endless.expect_err("no end").contains("shorten it"));
}
