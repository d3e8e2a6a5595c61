//! Lease renewal and late acknowledgements on a real node, and paused endpoints.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Duration;

use chronon::client::events::Subscribe;
use serde_json::Value;
use tokio::time::sleep;

use crate::common::node::Node;
use crate::common::wait::{next, wait_until};

#[test]
fn a_held_delivery_is_renewed_and_a_buffered_one_uses_no_attempt() {
    Node::start("renewal-held").with_events(&[b"a", b"b"], async |events| {
        let wanted = Subscribe::new("t", "g").ack_timeout(ACK_TIMEOUT);
        let mut deliveries = events.subscribe(wanted).unwrap();
        let held = next(&mut deliveries).await;
        sleep(ACK_TIMEOUT * 4 / 3).await;
        // Unlike an ack, this succeeds only while the attempt is open.
        held.extend().await.unwrap();
        held.ack().await.unwrap();
        let waited = next(&mut deliveries).await;
        assert_eq!((waited.payload(), waited.attempt()), (&b"b"[..], 1));
        waited.ack().await.unwrap();
    });
}

#[test]
fn a_delivery_times_out_without_renewal_past_the_renewal_limit_and_once_dropped() {
    Node::start("renewal-ends").with_events(&[b"a"], async |events| {
        let times_out = async |group: &str, limit: Option<Duration>, is_dropped: bool| {
            let wanted = Subscribe::new("t", group).ack_timeout(Duration::from_millis(300));
            let wanted = limit.into_iter().fold(wanted, Subscribe::renew_for);
            let mut deliveries = events.subscribe(wanted).unwrap();
            let first = next(&mut deliveries).await;
            let attempt = first.attempt();
            let _held = (!is_dropped).then_some(first);
            assert!(next(&mut deliveries).await.attempt() > attempt, "{group}");
        };
        tokio::join!(
            times_out("off", Some(Duration::ZERO), false),
            times_out("limited", Some(Duration::from_millis(400)), false),
            times_out("dropped", None, true),
        );
    });
}

#[test]
fn a_worker_completes_a_delivery_after_its_lease_has_ended() {
    let node = Node::start("late-ack");
    // A new cluster activates schema 2 shortly after it starts, so the first rounds may be refused.
    wait_until("a late ack is accepted", || {
        node.json("publish t x");
        let claimed = node.json("effect claim t g --within 20s --lease 50ms");
        wait_until("the lease ends", || node.json("consumers describe t g")["partitions"][0]["open"] == 0);
        let complete = format!("effect complete {}", claimed[0]["delivery"].as_str().unwrap());
        node.command(&complete).output().unwrap().status.success()
    });
}

#[test]
fn subscribe_renews_a_delivery_until_it_is_printed_and_no_longer() {
    let node = Node::start("renewal-cli");
    // The line is longer than a pipe holds, so printing it waits for the reader.
    node.with_events(&[&[b'x'; 200_000]], async |_| {});
    node.json(&format!("consumers create t slow --ack-timeout {}ms", ACK_TIMEOUT.as_millis()));
    node.json("consumers create t manual --ack-timeout 200ms");
    let spawn = |words: &str| node.command(words).arg("--json").stdout(Stdio::piped()).spawn().unwrap();
    let slow = spawn("subscribe t --group slow --count 1");
    let mut manual = spawn("subscribe t --group manual --ack manual --count 2");
    let open = || node.json("consumers describe t slow")["partitions"][0]["open"] == 1;
    wait_until("the delivery is open", open);
    let until = std::time::Instant::now() + ACK_TIMEOUT * 4 / 3;

    let lines = BufReader::new(manual.stdout.take().unwrap()).lines();
    let lines: Vec<Value> = lines.map(|line| serde_json::from_str(&line.unwrap()).unwrap()).collect();
    assert!(lines[1]["attempt"].as_u64() > lines[0]["attempt"].as_u64());
    assert!(manual.wait().unwrap().success());

    while std::time::Instant::now() < until {
        assert!(open(), "the delivery timed out while it was being printed");
        std::thread::sleep(Duration::from_millis(200));
    }
    assert!(slow.wait_with_output().unwrap().status.success());
    assert_eq!(node.json("consumers describe t slow")["lag"], 0);
}

#[test]
fn a_paused_endpoint_is_listed_with_its_remedy_and_keeps_its_events() {
    let node = Node::start("endpoint-pause");
    node.json("topic create copies");
    node.json("endpoint set t copy topic:copies");
    assert_eq!(node.json("endpoint pause t copy")["paused"], true);
    node.json("publish t x");
    let listed = node.json("endpoint list");
    assert_eq!(listed[0]["paused"], true);
    assert_eq!(listed[0]["remedy"], "chronon endpoint resume t copy");
    let text = node.command("endpoint list t").output().unwrap();
    assert!(String::from_utf8_lossy(&text.stdout).trim_end().ends_with("yes"), "{text:?}");
    assert!(String::from_utf8_lossy(&text.stderr).contains("chronon endpoint resume t copy"), "{text:?}");
    let lag = || node.json("consumers describe t endpoint:copy")["lag"].clone();
    assert_eq!(lag(), 1);

    assert_eq!(node.json("endpoint resume t copy")["paused"], false);
    assert_eq!(node.json("endpoint list")[0]["paused"], false);
    wait_until("the event is forwarded", || lag() == 0);
    let unknown = node.command("endpoint pause t other").output().unwrap();
    assert!(!unknown.status.success());
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("has no endpoint other"), "{unknown:?}");
}

/// Long enough for a renewal to arrive in time on a busy machine.
const ACK_TIMEOUT: Duration = Duration::from_secs(3);
