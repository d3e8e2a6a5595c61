//! Tests of faults that name a role.

use chronon_core::types::{GroupId, NodeId, Protocol};
use chronon_db::builtin::KINDS;

use super::super::{Scenario, text_of_run};
use crate::run::Report;
use crate::standard;

fn parse(faults: &[&str]) -> Result<Scenario, String> {
    let faults: String = faults.iter().map(|fault| format!("[[fault]]\n{fault}\n")).collect();
    let text = format!(
        "name = \"a\"\nlength = \"5s\"\ncluster = {{ nodes = 3 }}\nclients = {{ count = 1 }}\n\
         group = [{{ kind = \"register\" }}, {{ kind = \"register\" }}]\n{faults}"
    );
    Scenario::parse(&text, &KINDS).map_err(|error| error.show("a.toml", &text))
}

/// Returns the report, and the nodes that were hit in a role.
fn run(faults: &[&str], protocol: Protocol) -> (Report, Vec<String>) {
    let mut hit = Vec::new();
    let mut note = |line: &str| {
        let rest = line.split_once("fault hits node ").map(|(_, rest)| rest);
        hit.extend(rest.and_then(|rest| rest.split(' ').next()).map(str::to_owned));
    };
    let setup = parse(faults).expect("a scenario").run_config_under(Some(protocol));
    let report = standard::simulation().run(setup, Some(&mut note));
    assert!(report.cause.is_none(), "{:?}", report.cause);
    (report, hit)
}

#[test]
fn a_role_is_resolved_anew_at_each_occurrence() {
    for protocol in [Protocol::Vsr, Protocol::Raft] {
        let fault = r#"crash = { at = "1s", node = "primary", down = "1900ms", every = "2s" }"#;
        let (report, hit) = run(&[fault], protocol);
        assert!(hit.len() == 2 && hit[0] == "2" && hit[1] != "2", "{protocol}: {hit:?}");
        assert_eq!(report.tally.crashes, 2);
    }
}

#[test]
fn a_fault_by_role_runs_like_the_fault_on_its_holder() {
    // Node 2 leads group 1 at first, and node 3 group 2.
    let faults = [
        r#"cut = { at = "1s", for = "1s", from = [NODE] }"#,
        r#"cut = { at = "1s", for = "1s", from = [NODE, "c1"], one_way = true }"#,
        r#"pause = { at = "1s", node = NODE, for = "1s" }"#,
        r#"drop = { at = "1s", for = "1s", to = NODE }"#,
        r#"kill = { at = "1s", node = NODE, nth = 1, down = "1s" }"#,
        r#"install = { at = "1s", node = NODE, down = "1s" }"#,
    ];
    let roles = [("\"primary\"", "2"), ("\"follower\"", "1"), ("\"primary:2\"", "3")];
    for (fault, (role, node)) in faults.into_iter().zip(roles.into_iter().cycle()) {
        let [(by_role, hit), (by_id, _)] =
            [role, node].map(|name| run(&[&fault.replace("NODE", name)], Protocol::Vsr));
        assert_eq!(hit, [node], "{fault}");
        assert_eq!(by_role.hash, by_id.hash, "{fault}");
    }
}

#[test]
fn a_fault_is_skipped_and_reported_while_nobody_holds_its_role() {
    let faults = [
        r#"crash = { at = "1s", node = "primary", down = "1s" }"#,
        r#"pause = { at = "1001ms", node = "primary", for = "1s" }"#,
    ];
    let (report, _) = run(&faults, Protocol::Vsr);
    let told: Vec<String> = report.deviations.iter().map(ToString::to_string).collect();
    assert_eq!(told, ["pause the primary for 1s: spared, no running node is the primary at that time"]);
}

#[test]
fn saved_and_reduced_scenarios_keep_their_roles() {
    let scenario = parse(&[
        r#"wipe = { at = "1s", node = "leader", down = "1s" }"#,
        r#"cut = { at = "2s", for = "1s", from = ["backup:2"] }"#,
        r#"clog = { at = "2s", for = "1s", links = ["primary>1", "c1>backup"] }"#,
        r#"drop = { at = "3s", for = "1s", kind = "pre-vote", from = "backup", to = "primary" }"#,
        r#"kill = { at = "4s", node = "primary:2", nth = 1, down = "1s" }"#,
    ]);
    let setup = scenario.expect("a scenario").run_config();
    let text = text_of_run("a", &setup);
    assert!(text.contains(r#"node = "primary", down"#), "{text}");
    assert_eq!(Scenario::parse(&text, &KINDS).map(|saved| saved.run_config()), Ok(setup.clone()));
    let staged = setup.plan.iter().find(|fault| fault.what.is_staged()).expect("a staged fault");
    assert_eq!(staged.what.to_string(), "drop pre-vote from backup to primary for 1s");
    assert_eq!(setup.without_node(NodeId::new(2)).map(|smaller| smaller.plan.len()), Some(5));
    assert_eq!(setup.without_group(GroupId::new(2)).map(|smaller| smaller.plan.len()), Some(3));
}

#[test]
fn a_wrong_role_is_refused_with_the_choices() {
    let cases = [
        (
            r#"crash = { at = "1s", node = "boss", down = "1s" }"#,
            r#"expected a node id, "primary" or "backup""#,
        ),
        (r#"crash = { at = "1s", node = "primary:3", down = "1s" }"#, "there is no group 3"),
        (r#"crash = { at = "1s", node = 4611686018427387904, down = "1s" }"#, "there is no node"),
        (r#"message_replay = { at = "1s", for = "1s", from = ["primary"] }"#, "cannot name a role"),
    ];
    for (fault, expected) in cases {
        let error = parse(&[fault]).expect_err(fault);
        assert!(error.contains(expected), "{error}");
    }
}
