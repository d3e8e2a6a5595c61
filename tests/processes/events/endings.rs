//! Answers that must end where a client expects it: pages of lists, counted streams, and printed commands.

use std::process::Command;

use chronon::client::events::{NewEvent, Subscribe};
use chronon::client::proto::cronos_db::event_service_client::EventServiceClient;
use chronon::client::proto::ext::effect_service_client::EffectServiceClient;
use chronon::client::proto::ext::group_service_client::GroupServiceClient;
use chronon::client::proto::{cronos_db as pb, ext};
use tokio::time::timeout;
use tokio_stream::{StreamExt as _, once, pending};

use crate::common::folder::CHRONON;
use crate::common::node::Node;
use crate::common::wait::{WAIT_MAX, next};

#[test]
fn a_list_without_a_limit_comes_in_pages_that_a_default_client_receives() {
    const GROUPS: usize = 1100;
    const TOPICS: usize = 5;
    Node::dev("endings-pages").with_events(&[], async |events| {
        let mut client = GroupServiceClient::new(events.channel().await.unwrap());
        for topic in 0..TOPICS {
            events.publish(NewEvent::new(format!("t{topic}"), "x")).await.unwrap();
        }
        for number in 0..GROUPS {
            let request = pb::CreateConsumerGroupRequest {
                topic: format!("t{}", number % TOPICS),
                group_id: format!("g{number}"),
                filter: [("region".to_owned(), "x".repeat(3900))].into(),
                ..Default::default()
            };
            client.create_group(request).await.unwrap();
        }
        let first = client.list_groups(ext::ListGroupsRequest::default()).await.unwrap().into_inner();
        let request = ext::ListGroupsRequest { page: first.next_page, ..Default::default() };
        let rest = client.list_groups(request).await.unwrap().into_inner();
        assert_eq!(first.groups.len() + rest.groups.len(), GROUPS);
        assert_eq!(rest.next_page, "");
    });
}

#[test]
fn a_stream_ends_once_its_last_delivery_is_settled() {
    Node::start("endings-stream").with_events(&[b"a", b"b"], async |events| {
        let channel = events.channel().await.unwrap();
        let request = pb::SubscribeRequest {
            topic: "t".to_owned(),
            consumer_group: "g".to_owned(),
            max_events: 1,
            ..Default::default()
        };
        let requests = once(request).chain(pending());
        let mut stream =
            EventServiceClient::new(channel.clone()).subscribe(requests).await.unwrap().into_inner();
        let delivery_id = stream.message().await.unwrap().unwrap().delivery_id;
        let request = ext::CompleteRequest { delivery_id, ..Default::default() };
        assert!(EffectServiceClient::new(channel).complete(request).await.unwrap().into_inner().success);
        assert_eq!(timeout(WAIT_MAX, stream.message()).await.unwrap().unwrap(), None);

        let mut rest = events.subscribe(Subscribe::new("t", "g")).unwrap();
        assert_eq!(next(&mut rest).await.attempt(), 1);
    });
}

#[test]
fn a_printed_command_works_when_it_is_pasted() {
    let node = Node::dev("endings-hint");
    for id in ["order 7 (paid)", "it's;$(false)", "-x"] {
        let answer = node.text(&format!("webhook|http://{}/health|--in|1h|--id={id}", node.http));
        let hint = answer.split('`').nth(1).unwrap().strip_prefix("chronon").unwrap();
        let mut shell = Command::new("bash");
        let pasted = shell
            .args(["-c", &format!("\"$0\"{hint}"), CHRONON])
            .env("CHRONON_SERVER", node.server())
            .output()
            .unwrap();
        assert!(String::from_utf8_lossy(&pasted.stdout).starts_with("SCHEDULED"), "{hint}: {pasted:?}");
    }
}
