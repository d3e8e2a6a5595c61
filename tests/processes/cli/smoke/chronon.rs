//! The scripts for `chronon`.

use std::process::Command;

use super::coverage::{Elsewhere, assert_complete};
use super::script::{Format, Program, Runner, Step, plain, refused, run, set};
use crate::common::folder::{CHRONON, Folder};
use crate::common::node::Node;

/// Steps against one `serve --dev` node, whose HTTP port is `{http}`. They depend on their order.
#[rustfmt::skip]
const WITH_A_NODE: &[Step] = &[
    run("topic create orders", "/topic", "orders"),
    run("topic list", "/0", "orders"),
    run("topic describe orders", "/partitions/0", "orders"),
    run("topic alter orders --dedup-window 1h", "/dedup_window_ms", "orders"),
    run("topic pause orders", "/paused", "orders"),
    run("topic resume orders", "/paused", "orders"),

    run("consumers create orders billing", "/group", "billing"),
    run("consumers list", "/0/group", "billing"),
    run("consumers describe orders billing", "/partitions/0", "billing"),
    run("consumers alter orders billing --max-attempts 9", "/max_deliver", "billing"),
    run("consumers pause orders billing", "/group", "billing"),
    run("consumers resume orders billing", "/group", "billing"),
    run("publish orders hello --id first", "/offset", "first"),
    run("topic lag orders billing", "/lag", "billing"),
    run("subscribe orders --group billing --count 1", "/payload", "hello"),
    run("event show orders first", "/state", "billing"),
    run("event watch orders first", "/state", "billing"),
    run("replay orders --count 1", "/payload", "hello"),
    run("consumers seek orders billing --to end", "/partitions/0", "billing"),
    run("consumers delete orders billing", "/group", "billing"),
    refused("consumers kafka describe billing", 1, "no such Kafka group"),
    refused("consumers kafka delete billing", 1, "no such Kafka group"),

    run("publish orders hello --id later --in 1h", "/due", "later"),
    run("event list orders --state scheduled", "/0/id", "later"),
    run("schedule list orders", "/0/id", "later"),
    run("schedule show orders later", "/payload", "hello"),
    run("schedule reschedule orders later --in 2h", "/due", "later"),
    run("schedule run-now orders later", "/due", "later"),
    run("publish orders hello --id never --in 1h", "/due", "never"),
    run("schedule cancel orders never", "/offset", "never"),

    run("publish orders tick --id hourly --every 1h", "/next/0", "hourly"),
    run("schedule recurring orders", "/0/name", "hourly"),
    run("schedule runs orders hourly", "", "status"),
    run("schedule pause orders hourly", "/paused", "hourly"),
    run("schedule resume orders hourly", "/next/0", "hourly"),
    run("schedule trigger orders hourly", "/offset", "hourly"),
    run("schedule backfill orders hourly --from 2026-01-01T00:00:00Z --to 2026-01-01T02:00:00Z", "/published", "3"),
    run("schedule delete orders hourly", "/name", "hourly"),

    run("endpoint set orders hook http://{http}/health", "/target", "hook"),
    run("endpoint list", "/0/name", "hook"),
    run("endpoint pause orders hook", "/paused", "hook"),
    run("endpoint resume orders hook", "/paused", "hook"),
    run("endpoint remove orders hook", "/name", "hook"),

    run("webhook http://{http}/health hello --id call --in 1h", "/topic", "call"),
    run("dev advance 1s", "/ahead_ms", "ahead"),
    run("dev clock", "/can_advance", "it is"),

    run("topic create jobs", "/topic", "jobs"),
    run("publish jobs work --id job-1", "/offset", "job-1"),
    run("effect claim jobs crew --within 1m --lease 1h", "/0/delivery", "job-1"),
    run("publish jobs work --id job-2", "/offset", "job-2"),
    CLAIM,
    run("effect renew {delivery}", "/delivery", ""),
    run("effect complete {delivery} --result 42", "/delivery", ""),
    run("event wait jobs job-2", "/results/0/result", "42"),
    run("consumers workers jobs crew", "/0/open", "cli"),
    run("consumers limits jobs crew --flow-rate 1000/s", "/flow_rate", "1000/1s"),
    run("publish jobs work --id unwanted --priority 5", "/offset", "unwanted"),
    run("event cancel jobs unwanted", "/cancelled", "unwanted"),
    run("publish jobs work --id job-3", "/offset", "job-3"),
    CLAIM, GIVE_UP, FIND_LETTER,
    run("dlq list jobs crew", "/0/letter", "job-3"),
    run("dlq show jobs crew {letter}", "/payload", "job-3"),
    run("effect list jobs crew", "/0/state", "job-3"),
    run("dlq redrive jobs crew", "/redriven", "1"),
    CLAIM, GIVE_UP, FIND_LETTER,
    run("dlq discard jobs crew {letter}", "/discarded", "1"),

    run("cluster backup orders.backup --topic orders", "/events", "orders.backup"),
    run("topic delete orders --confirm orders", "/topic", "orders"),
    run("cluster restore orders.backup", "/events", ""),
    run("topic split jobs", "/partitions", "jobs"),
    run("topic layout jobs", "/partitions/0/group", "group"),

    run("kv set greeting hello", "/written", ""),
    run("kv cas greeting goodbye --expected hello", "/written", ""),
    run("kv get greeting", "/value", "goodbye"),
    run("bank open 1 100", "/opened", ""),
    run("bank open 2 0", "/opened", ""),
    run("bank transfer 1 2 30", "/transferred", ""),
    run("bank balance 1", "/balance", "70"),
    run("bank audit", "/total", "100"),

    run("post send worker:press hello", "/letter", ""),
    run("effect work press --exec cat --count 1", "/done", "1"),
    set("id", "post send http://{http}/nowhere hello", "/letter"),
    FIND_DEAD_EFFECT,
    run("post show {id}", "/state", "404"),
    run("effect list", "/dead/0/id", "404"),
    run("effect show {id}", "/body", "hello"),
    run("effect redrive {id}", "/redriven_by", ""),
    FIND_DEAD_EFFECT,
    run("effect discard {id}", "/discarded_by", ""),

    run("health", "/status", "healthy: 1 of 1 node up"),
    run("status", "/0/groups/5/kind", "catalog"),
    run("cluster status", "/0/members/0", ""),
    run("cluster transfer 1 1", "/primary", "1"),
    run("cluster clock", "/nodes/0/clock", "follows these clocks"),
    run("cluster rebuild --lost 2", "/groups", "every group has a majority"),
    refused("cluster drain 1", 1, "placement is off"),
    run("cluster placement --replicas 1 --replicas-per-node 8", "/groups/7", "settled: 8 groups"),
    run("cluster plan --groups", "/nodes/0/replicas", "catalog"),
    refused("cluster drain 1", 1, "last active node"),
    run("cluster drain 1 --cancel", "/settled", "holds 8 of 8"),
    run("cluster readdress 1 --address localhost:9201", "/address", "localhost:9201"),
    run("cluster decommission 2", "/nodes/0", "no change was needed"),
    run("log entry --consensus-group 1 --op 1", "/hash", ""),
    // No build knows schema 5.
    refused("group activate --consensus-group 1 --schema 5", 1, "at most"),

    run("auth status", "/enabled", "off"),
    run("identity set shop --publish orders* --requests 100", "/rights/0/topics", "shop"),
    run("identity list", "/0/name", "shop"),
    run("token create shop --expires 1h", "/token", "chronon_"),
    run("token list", "/0/id", "shop"),
    set("id", "token list", "/0/id"),
    run("token revoke {id}", "/id", "shop"),
    run("identity delete shop", "/name", "shop"),
    run("auth jwt --off", "/accepts_jwt", ""),
    run("auth enable", "/token", "chronon_"),
    refused("topic list", 1, "CHRONON_TOKEN"),
    run("auth recover --token-file dev/node-token", "/token", "chronon_"),
    set("token", "auth recover --token-file dev/node-token", "/token"),
    run("context set dev --token {token}", "/name", "dev"),
    run("context use dev", "/current", "dev"),
    run("context list", "/0/server/0", "dev"),
    run("auth disable --context dev", "/enabled", "off"),
    run("context delete dev", "/name", "dev"),
];

const CLAIM: Step = set("delivery", "effect claim jobs crew --within 1s --lease 1h", "/0/delivery");
const GIVE_UP: Step = run("effect fail {delivery} broken --give-up", "/delivery", "");
const FIND_LETTER: Step = set("letter", "dlq list jobs crew", "/0/letter");
const FIND_DEAD_EFFECT: Step = set("id", "effect list", "/dead/0/id");

/// Steps that need no node, or start their own. The benches are as small as they can be.
#[rustfmt::skip]
const WITHOUT_A_NODE: &[Step] = &[
    plain("completions bash", "publish"),
    run("man pages", "/pages/0", "pages"),
    run("endpoint secret", "/secret", "whsec_"),
    run("format --data-dir node --cluster prod --node 1 --voters 1", "/data_dir", "node"),
    run("log verify node", "/sound", ""),
    run("crash-test clean crash", "/dir", "crash"),
    run("crash-test write crash", "/acknowledged", ""),
    run("crash-test recover crash", "/survived", ""),
    run("crash-test test --rounds 1 --disk sync", "/disks/0/acknowledged", "sync"),
    run("bench snapshot --accounts 2 --transfers 1000", "/alone/p50_us", ""),
    run("bench cluster --seconds 1 --windows 1", "/rows/0/chronon", "writes/s"),
    run("bench publish --seconds 1 --window 1 --batch 1 --batches 1 --http --memory 10 --memory-idle 100ms", "/rows/5/figure", "10 pending"),
    // This bench fills the journals of three nodes, whatever its flags say.
    run("bench publish --seconds 1 --window 1 --batch 1 --batches 1 --replay 10", "/replay/per_second", "10 events").long(),
    run("bench protection --seconds 1 --rounds 1 --quota 1", "/flooded_ratio", "median").long(),
    // This bench waits for a quarter of a minute, and gives up on a busy machine.
    run("bench schedule --events 8 --lead 3s", "/per_second", "").long(),
    run("bench timers --timers 8 --seconds 1 --rate 10 --burst 1 --publishes 1", "/nodes", "").long(),
    // This bench writes gigabytes, whatever its flags say.
    run("bench journal --seconds 1 --disk sync", "/rows/0", "sync").long(),
];

/// Steps on the data directory of the node, after it has stopped.
const AFTER_THE_NODE: &[Step] =
    &[run("log dump dev", "/flushes/0", ""), run("log verify dev", "/groups/0", "")];

/// Subcommands that need several nodes or a faulty application, or that another test runs anyway.
const ELSEWHERE: &[Elsewhere] = &[
    ("serve", "cli::usage::a_dev_node_needs_no_setup_and_keeps_its_data"),
    ("source redis", "ingest/test_redis.py::test_entries_become_events_and_only_a_bad_one_stays_pending"),
    ("consumers kafka list", "http/test_kafka_groups.py::test_the_commands_list_describe_and_delete"),
    ("tls init", "tls::certificates::certificates_name_their_holders_and_keys_are_private"),
    ("tls issue", "tls::certificates::certificates_name_their_holders_and_keys_are_private"),
    ("tls renew", "tls::certificates::certificates_name_their_holders_and_keys_are_private"),
    ("cluster join-token", "managed/test_machines.py::test_a_bad_token_is_refused_and_changes_nothing"),
    ("cluster add", "cluster::membership::nodes_join_are_replaced_and_leave"),
    ("cluster remove", "cluster::membership::nodes_join_are_replaced_and_leave"),
    ("cluster replace", "cluster::membership::nodes_join_are_replaced_and_leave"),
    ("group skip", "cluster::halted_group::a_group_stands_still_over_a_panic_until_its_event_is_skipped"),
    ("bench effects", "cli::bench::effects_are_measured_beside_plain_posts_and_all_arrive"),
    ("bench failover", "cli::bench::a_primary_that_falls_silent_is_followed_by_another"),
];

#[test]
fn every_subcommand_has_a_test() {
    let steps = [WITH_A_NODE, AFTER_THE_NODE, WITHOUT_A_NODE].concat();
    assert_complete(&Chronon::default(), &Folder::new("smoke-help"), &steps, ELSEWHERE);
}

#[test]
fn client_commands_answer_in_text() {
    run_with_a_node(&Folder::new("smoke-node-text"), Format::Text);
}

#[test]
fn client_commands_answer_in_json() {
    run_with_a_node(&Folder::new("smoke-node-json"), Format::Json);
}

#[test]
fn standalone_commands_answer_in_text() {
    let folder = Folder::new("smoke-standalone-text");
    Runner::new(&Chronon::default(), folder.path()).run(WITHOUT_A_NODE, Format::Text);
}

#[test]
fn standalone_commands_answer_in_json() {
    let folder = Folder::new("smoke-standalone-json");
    Runner::new(&Chronon::default(), folder.path()).run(WITHOUT_A_NODE, Format::Json);
}

fn run_with_a_node(folder: &Folder, format: Format) {
    let node = Node::dev_in(folder, &[]);
    let program = Chronon {
        environment: vec![
            ("CHRONON_NODES", node.requests.to_string()),
            ("CHRONON_SERVER", node.server()),
            ("CHRONON_TIMEOUT", "60".to_owned()),
            ("CHRONON_CONTEXTS", "contexts.toml".to_owned()),
        ],
    };
    let mut runner = Runner::new(&program, folder.path());
    runner.define("http", node.http.to_string());
    runner.run(WITH_A_NODE, format);
    drop(node);
    runner.run(AFTER_THE_NODE, format);
}

#[derive(Default)]
struct Chronon {
    environment: Vec<(&'static str, String)>,
}

impl Program for Chronon {
    fn command(&self, arguments: &[String], format: Format) -> Command {
        let mut command = Command::new(CHRONON);
        if format == Format::Json {
            command.args(["-o", "json"]);
        }
        command.args(arguments).envs(self.environment.iter().cloned());
        command
    }
}
