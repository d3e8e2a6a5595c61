//! Jobs through the command line.

use serde_json::{Value, json};

use crate::common::node::Node;
use crate::common::wait::wait_until;

/// Claims one event of the topic `t` for the group `g`.
fn claim(node: &Node) -> Value {
    node.json("effect claim t g --worker anne --within 20s")[0].clone()
}

fn ids(rows: &Value) -> Vec<&str> {
    rows.as_array().unwrap().iter().map(|row| row["id"].as_str().unwrap()).collect()
}

#[test]
fn events_are_found_and_cancelled_by_id_and_by_filter() {
    let node = Node::start("jobs-cli-cancel");
    node.json("publish t x --id a --flow acme --meta region=eu");
    node.json("publish t x --id b --flow acme --in 1h --attempt-timeout 1m");
    node.json("publish t x --id c --key k --priority 1");
    node.json("publish t x --id d --in 3h");
    assert_eq!(ids(&node.json("event list t --state ready --meta region=eu")), ["a"]);
    assert_eq!(ids(&node.json("event list t --state ready --key k")), ["c"]);
    let found = node.json("event list t --state scheduled --flow acme");
    assert_eq!(
        (ids(&found), &found[0]["job"]),
        (vec!["b"], &json!({ "flow": "acme", "timeout_ms": 60_000 }))
    );
    assert!(node.text("schedule show t b").contains("; flow acme, timeout 1m"));

    let urgent = claim(&node);
    assert_eq!((&urgent["id"], &urgent["job"]["priority"]), (&json!("c"), &json!(1)));
    assert!(node.failure("schedule cancel t c").contains("not scheduled any more"));
    assert_eq!(node.json("event cancel t c")["running"], 1);
    let renew = format!("effect renew {}", urgent["delivery"].as_str().unwrap());
    assert!(node.failure(&renew).contains("its event was cancelled"));

    for usage in [
        "",
        " a --flow acme",
        " a --dry-run",
        " --all --flow acme",
        " --flow=",
        " --dry-run",
        " --all --partition-key k",
    ] {
        assert_eq!(node.run(&format!("event cancel t{usage}")).status.code(), Some(2), "{usage}");
    }
    let dry = node.json("event cancel t --flow acme --dry-run");
    assert_eq!((&dry["scanned"], &dry["matched"], &dry["cancelled"]), (&json!(3), &json!(2), &json!(0)));
    assert_eq!(
        node.text("event cancel t --flow acme"),
        "2 of 3 unfinished events cancelled: 1 scheduled, 1 waiting\n"
    );
    assert_eq!(node.json("event cancel t --due-before 2020-01-01Z")["matched"], 0);
    assert_eq!(node.json("event cancel t --all")["scheduled"], 1);
    assert_eq!(node.json("event show t d")["status"], "cancelled");
}

#[test]
fn a_flag_changes_one_limit_and_a_backup_of_format_1_warns_that_it_lacks_them() {
    let node = Node::start("jobs-cli-limits");
    node.json("consumers create t g");
    node.json("consumers limits t g --concurrency 1 --flow-rate 10/m");
    node.json("consumers limits t g --attempt-timeout 1h --remove flow-rate");
    assert_eq!(node.json("consumers limits t g --task send=2,10/m")["tasks"]["send"]["concurrency"], 2);
    assert!(node.error("consumers limits t g --flow acme=fast").contains("--flow"));
    assert!(!node.text("consumers limits t g --task send=").contains("send"));
    let limits = node.json("consumers limits t g");
    assert_eq!((&limits["concurrency"], &limits["flow_rate"]), (&json!(1), &Value::Null));
    assert_eq!(limits["timeout_ms"], 3_600_000);
    assert!(node.failure("consumers limits t g --rate 1/100ms").contains("rate must be"));
    std::fs::write(node.folder.path().join("rows.csv"), "id,payload,job.priority\na,x,\nb,x,1\n").unwrap();
    node.json("publish t --file rows.csv --flow acme");
    let claimed = node.json("effect claim t g --worker anne --count 2 --within 20s");
    assert_eq!((ids(&claimed), &claimed[0]["job"]), (vec!["b"], &json!({ "priority": 1, "flow": "acme" })));
    assert_eq!(node.json("consumers workers t g"), json!([{ "name": "anne", "open": 1 }]));

    assert_eq!(node.warning("cluster backup new.backup"), "");
    assert_eq!(node.json("cluster backup new.backup --verify")["topics"][0]["limited_groups"], 1);
    assert!(node.text("consumers limits t g --remove all").contains("has no limits"));
    node.json("topic delete t --confirm t");
    node.json("cluster restore new.backup");
    assert_eq!(node.json("consumers limits t g"), limits);
    assert_eq!(ids(&node.json("event list t --state ready --flow acme")), ["a", "b"]);
}

#[test]
fn an_event_shows_its_workers_stack_traces_and_result_as_plain_text() {
    let node = Node::start("jobs-cli-outcome");
    node.json("publish t x --id a --backoff 1ms");
    assert_eq!(node.run("event wait t a --within 50ms").status.code(), Some(1));
    assert!(node.failure("event wait t a --group typo").contains("typo"));
    let delivery = || claim(&node)["delivery"].as_str().unwrap().to_owned();
    node.json(&format!("effect|fail|{}|no paper|--stack|at \u{1b}[2Jprint\ng: PROCESSED", delivery()));
    node.json(&format!("effect complete {} --result 4\u{1b}[2J2", delivery()));

    assert_eq!(node.text("event wait t a --group g"), "a is processed\nresult of g: 4\\u001b[2J2\n");
    let text = node.text("event show t a");
    assert!(text.contains("worker anne, took "), "{text}");
    assert!(text.contains("| at \\u001b[2Jprint\n     | g: PROCESSED\n"), "{text}");
    let shown = node.json("event show t a");
    let failed = &shown["deliveries"][0]["history"][0];
    assert_eq!(
        (&failed["worker"], &failed["stack"]),
        (&json!("anne"), &json!("at \u{1b}[2Jprint\ng: PROCESSED"))
    );
    assert!(failed["duration_ms"].is_u64(), "{failed}");
    assert_eq!(shown["results"], json!([{ "group": "g", "result": "4\u{1b}[2J2" }]));
}

#[test]
fn a_schedule_lists_the_runs_that_it_skips_while_one_is_unfinished() {
    let node = Node::start("jobs-cli-runs");
    node.json("consumers create t g");
    assert!(node.error("publish t x --overlap skip").contains("--overlap needs --cron or --every"));
    assert!(node.error("publish t x --max-wait 1s").contains("--max-wait needs --replace"));
    node.json("publish t x --id tick --every 500ms --overlap skip --priority 2");
    let first = claim(&node);
    assert_eq!(first["job"], json!({ "priority": 2, "overlap": "skip" }));
    let is_skipped = |run: &Value| run["status"] == "skipped";
    wait_until("a run is skipped", || {
        node.json("schedule runs t tick").as_array().unwrap().iter().any(is_skipped)
    });
    assert_eq!(node.json("consumers describe t g")["lag"], 1);
}
