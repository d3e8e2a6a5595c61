//! Tests of a single node, started with `serve --dev` or with ChronosDB's command line.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};

use chronon::client::proto::cronos_db as pb;
use chronon::client::proto::cronos_db::event_service_client::EventServiceClient;
use chronon::client::proto::cronos_db::partition_service_client::PartitionServiceClient;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustix::process::Signal;
use serde_json::Value;

use crate::common::folder::{CHRONON, Folder};
use crate::common::node::Node;
use crate::common::wait::{wait_for, wait_until};

const DEV: &str = "serve --dev --kafka off --grpc 127.0.0.1:0 --http 127.0.0.1:0";
const GO: &str = "-node-id=node-1 -data-dir ./data --grpc-addr=127.0.0.1:0 -http-addr=127.0.0.1:0";

/// Starts a node whose working and temporary directory is the folder, and waits until it is ready.
fn start(folder: &Folder, line: &str) -> Node {
    let node = Node::spawn(folder, &mut command(folder.path(), line));
    wait_until("the node is ready", || node.get("/readyz").starts_with("HTTP/1.1 200"));
    node
}

/// Waits for a log record whose message begins with `prefix`.
fn logged(node: &Node, prefix: &str) -> Value {
    wait_for(prefix, || {
        let log = node.log();
        let mut records = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        records.find(|record| record["message"].as_str().is_some_and(|text| text.starts_with(prefix)))
    })
}

fn command(folder: &Path, line: &str) -> Command {
    let mut command = Command::new(CHRONON);
    command.args(line.split(' ')).current_dir(folder).env("TMPDIR", folder);
    command.env("CHRONON_LOG_FORMAT", "json").env("CHRONON_REQUESTS", "127.0.0.1:0");
    command
}

fn run(folder: &Path, line: &str) -> Output {
    command(folder, line).output().unwrap()
}

fn directories(folder: &Folder) -> usize {
    fs::read_dir(folder.path()).unwrap().filter(|entry| entry.as_ref().unwrap().path().is_dir()).count()
}

#[tokio::test]
async fn chronosdbs_command_line_serves_partitions_as_its_client_expects() {
    let folder = Folder::new("chronosdb");
    let node = start(&folder, &format!("{GO} -partition-count=3 -fsync-mode=periodic"));
    logged(&node, "-fsync-mode has no effect");
    let mut partitions = PartitionServiceClient::connect(node.server()).await.unwrap();
    let listed = partitions.list_partitions(pb::ListPartitionsRequest::default()).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(listed.partitions.iter().map(|row| row.partition_id)), [0, 1, 2]);

    // The partitions that the Go client computes for these keys.
    let keys = [("a", 1), ("b", 1), ("c", 0), ("d", 1), ("e", 0), ("f", 0), ("g", 2)];
    for (id, partition) in keys {
        assert_eq!(
            node.json_lines(&format!("publish orders x --id {id}"))[0]["partition"],
            partition,
            "{id}"
        );
    }
    node.json_lines("topic create narrow --partitions 1");
    node.json_lines("publish narrow x --id n");
    assert_eq!(node.json_lines("subscribe orders --group all --count 7 --timeout 30s").len(), 8);

    let mut events = EventServiceClient::connect(node.server()).await.unwrap();
    for partition_id in 0..3 {
        let expected = keys.iter().filter(|(_, of)| *of == partition_id).map(|(id, _)| (*id).to_owned());
        let narrow = (partition_id == 0).then(|| "n".to_owned());
        for (topic, expected) in [("orders", Vec::from_iter(expected)), ("narrow", Vec::from_iter(narrow))] {
            // The Go client sends a count of 1 with every time range.
            let request = pb::ReplayRequest {
                topic: topic.to_owned(),
                partition_id,
                start_ts: 1,
                count: 1,
                ..Default::default()
            };
            let mut stream = events.replay(request).await.unwrap().into_inner();
            let mut ids = Vec::new();
            while let Some(pb::ReplayEvent { event: Some(event), .. }) = stream.message().await.unwrap() {
                assert_eq!(event.partition_id, partition_id);
                ids.push(event.message_id);
            }
            assert_eq!(ids, expected, "{topic} {partition_id}");
        }
    }
    let first =
        partitions.get_partition(pb::GetPartitionRequest { partition_id: 0 }).await.unwrap().into_inner();
    assert_eq!(first.last_offset, 2);

    // Without the flag, partitions have Chronon's ids again, and every key keeps its partition.
    drop(node);
    let node = start(&folder, &format!("{DEV} --data-dir data"));
    for (id, partition) in keys {
        let again = &node.json_lines(&format!("publish orders x --id {id}"))[0];
        assert_eq!(
            (&again["status"], &again["partition"]),
            (&"duplicate".into(), &(1000 + partition).into())
        );
    }
}

#[test]
fn a_backup_moves_between_clusters_that_hash_keys_differently() {
    let folder = Folder::new("rehash");
    let node = start(&folder, &format!("{DEV} --chronosdb --data-dir first"));
    for id in 0..8 {
        node.json_lines(&format!("publish t x --id {id} --in 1h"));
        node.json_lines(&format!("publish u x --id {id} --in 1h"));
    }
    node.json_lines("cluster backup saved");
    drop(node);
    let node = start(&folder, &format!("{DEV} --data-dir second"));
    assert_eq!(node.json_lines("cluster restore saved")[0]["events"], 16);
    for id in 0..8 {
        assert_eq!(node.json_lines(&format!("publish t x --id {id} --in 1h"))[0]["status"], "duplicate");
    }
}

#[test]
fn a_webhook_secret_is_in_no_encrypted_backup_and_no_output() {
    const SECRET: &str = "c2lnbmluZyBzZWNyZXQgb2YgdGhlIHRlc3Q=";
    let folder = Folder::new("encrypted-backup");
    let has_secret = |name| {
        let bytes = fs::read(folder.path().join(name)).unwrap();
        String::from_utf8_lossy(&bytes).contains(SECRET)
    };
    for name in ["right", "wrong"] {
        fs::write(folder.path().join(name), name.repeat(8)).unwrap();
    }
    let node = start(&folder, &format!("{DEV} --requests 127.0.0.1:0 --data-dir first"));
    node.json_lines("publish t x --in 1h");
    node.json_lines(&format!("endpoint set t hook http://127.0.0.1:9/ --secret whsec_{SECRET}"));
    node.json_lines("cluster backup plain");
    node.json_lines("cluster backup sealed --key-file right");
    assert_eq!(["plain", "sealed"].map(has_secret), [true, false]);
    assert!(!node.log().contains(SECRET));
    assert!(!node.json_lines("endpoint list t")[0].to_string().contains(SECRET));

    let requests = node.requests;
    let entry =
        |op| run(folder.path(), &format!("log entry --consensus-group 3 --op {op} --nodes {requests}"));
    let entries = (1..).map(entry).take_while(|output| output.status.success());
    let log = String::from_utf8(entries.flat_map(|output| output.stdout).collect()).unwrap();
    let hex = |text: &str| String::from_iter(text.bytes().map(|byte| format!("{byte:02x}")));
    let shows = |text: &str| log.contains(text) || log.contains(&hex(text));
    assert!(shows("(hidden)") && !shows(SECRET), "{log}");
    drop(node);

    let node = start(&folder, &format!("{DEV} --data-dir second"));
    for (arguments, cause) in [
        ("sealed", "give its key"),
        ("sealed --key-file wrong", "not the key of this backup"),
        ("plain --key-file right", "not an encrypted backup"),
    ] {
        let output = run(folder.path(), &format!("cluster restore {arguments} --server {}", node.server()));
        assert!(String::from_utf8_lossy(&output.stderr).contains(cause), "{output:?}");
    }
    assert_eq!(node.json_lines("cluster restore sealed --key-file right")[0]["events"], 1);
}

#[test]
fn a_flag_that_asks_for_protection_is_refused_before_anything_is_written() {
    let folder = Folder::new("chronosdb-refused");
    for (flag, status) in [("-auth-enabled", 1), ("-replication-factor=3", 1), ("-colour", 2)] {
        let output = run(folder.path(), &format!("{GO} {flag}"));
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert_eq!(directories(&folder), 0);
    }
}

#[test]
fn temporary_data_is_removed_and_a_named_directory_is_kept() {
    let folder = Folder::new("temporary");
    for signals in [&[Signal::INT][..], &[Signal::TERM, Signal::INT]] {
        let mut node = start(&folder, DEV);
        wait_until("it says so", || node.printed().contains("temporary"));
        assert_eq!(directories(&folder), 1);
        node.end(signals);
        assert_eq!(directories(&folder), 0, "{signals:?}");
    }
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let failed = run(
        folder.path(),
        &format!("serve --dev --kafka off --grpc 127.0.0.1:0 --http {}", taken.local_addr().unwrap()),
    );
    assert_eq!((failed.status.code(), directories(&folder)), (Some(1), 0), "{failed:?}");

    fs::create_dir_all(folder.path().join("named/lost+found")).unwrap();
    start(&folder, &format!("{DEV} --data-dir named")).end(&[Signal::TERM]);
    assert!(folder.path().join("named/manifest").is_file());
}

#[test]
fn the_commands_of_the_invitation_work() {
    let folder = Folder::new("invitation");
    let node = start(&folder, DEV);
    wait_until("the invitation is printed", || node.printed().contains("/readyz"));
    let invitation = node.printed();
    let mut said = String::new();
    for line in invitation.lines().filter_map(|line| line.strip_prefix("  chronon ")) {
        let output = Command::new("sh").args(["-c", &format!("\"$0\" {line}"), CHRONON]).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        said += &String::from_utf8_lossy(&output.stdout);
    }
    for expected in ["hello in three seconds", "30 2 * * *", "PROCESSED"] {
        assert!(said.contains(expected), "{expected} is not in {said}");
    }
}

#[test]
fn a_receiver_gets_users_text_in_ascii() {
    let folder = Folder::new("headers");
    let node = start(&folder, DEV);
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    receiver.set_nonblocking(true).unwrap();
    node.json_lines(&format!("endpoint set bücher shop.v2\n http://{}/in", receiver.local_addr().unwrap()));
    node.json_lines("publish bücher x --id größe --meta für=one\ntwo");
    let (stream, _) = wait_for("the event is posted", || receiver.accept().ok());
    let lines = BufReader::new(stream).lines().map(Result::unwrap);
    let head: BTreeSet<String> = lines.take_while(|line| !line.is_empty()).collect();
    for line in [
        "chronon-topic: b%C3%BCcher",
        "chronon-message-id: gr%C3%B6%C3%9Fe",
        "chronon-meta-f%c3%bcr: one%0Atwo",
    ] {
        assert!(head.contains(line), "{line} is not in {head:?}");
    }
    assert!(head.iter().any(|line| line.starts_with("webhook-id: ") && line.ends_with("-shop%2Ev2%0A")));
}

#[test]
fn dropped_dead_letters_are_logged_and_counted_until_their_topic_is_deleted() {
    let folder = Folder::new("dropped");
    let node = start(&folder, DEV);
    node.json_lines("topic create jobs --partitions 1");
    node.json_lines("topic alter jobs --dead 1");
    for id in 0..2 {
        node.json_lines(&format!("publish jobs x --id {id}"));
        let claimed = node.json_lines("effect claim jobs w --worker anne --within 30s");
        node.json_lines(&format!(
            "effect fail {} broken --give-up",
            claimed[0][0]["delivery"].as_str().unwrap()
        ));
    }
    let record = logged(&node, "dead letters were dropped");
    let fields = ["topic", "group", "count", "limit"].map(|field| record[field].to_string());
    assert_eq!(fields, ["\"jobs\"", "\"w\"", "1", "1"]);
    assert!(
        node.get("/metrics")
            .contains("chronon_dead_letters_dropped_total{topic=\"jobs\",consumer_group=\"w\"} 1\n")
    );
    node.json_lines("topic delete jobs --confirm jobs");
    wait_until("the series are gone", || !node.get("/metrics").contains("jobs"));
}

#[test]
fn a_ca_certificate_in_a_servers_place_is_explained_by_node_client_and_poster() {
    let folder = Folder::new("ca-as-leaf");
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let pem = folder.path().join("ca.pem");
    fs::write(&pem, params.self_signed(&key).unwrap().pem() + &key.serialize_pem()).unwrap();
    let node = start(&folder, &format!("{DEV} --grpc-certificate ca.pem --grpc-key ca.pem"));
    assert!(node.log().contains("CA:FALSE"));
    let server = node.tls_server();
    let refused = run(folder.path(), &format!("topic list --server {server} --tls-ca ca.pem"));
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("basicConstraints=critical,CA:FALSE"),
        "{refused:?}"
    );

    let other = Folder::new("ca-as-leaf-poster");
    fs::copy(pem, other.path().join("ca.pem")).unwrap();
    let poster = start(&other, &format!("{DEV} --webhooks {server}/ --webhook-ca ca.pem"));
    poster.json_lines(&format!("endpoint set t e {server}/in --max-attempts 1"));
    poster.json_lines("publish t x");
    wait_until("the reason is given", || {
        poster.json_lines("dlq list t endpoint:e")[0].to_string().contains("CA:FALSE")
    });
}
