//! A program of version 0.2.0 that runs a node in its own process, and calls it through a `BrokerHandle`.
//! It uses only items that this version had.

mod shapes;

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use chronon_broker::api::{
    Backup, BackupRecord, Call, Claim, Credential, GetScheduled, GroupRequest, Header, Item, ListSchedules,
    PauseSchedule, Publish, PublishBatch, Refused, Restore, RestoreProgress, ScheduleOptions,
    ScheduleWebhook, SetSchedule, Settle, Settlements, Subscribe, WebhookTiming, WhenFull,
};
use chronon_core::engine::EngineConfig;
use chronon_core::events::{Disposition, Due, EventName, NewEvent, Published, Settled, Settlement};
use chronon_core::node::{Limits, NodeConfig, Timeouts};
use chronon_core::types::Blob;
use chronon_server::allowed::Allowed;
use chronon_server::any_runtime::{RaftParts, RuntimeParts, start_builtin};
use chronon_server::bootstrap::lone_node_with;
use chronon_server::broker::{self, BrokerHandle, ClusterMap, Driver};
use chronon_server::disk::DataDirectory;
use chronon_server::disk::backend::Backend;
use chronon_server::metrics::Metrics;
use chronon_server::net::address_book::AddressBook;
use chronon_server::poster::{Poster, Receivers};
use chronon_server::runtime::{Listeners, RuntimeConfig};
use chronon_server::status_cell::StatusCell;
use chronon_server::stop::Stop;

use crate::common::folder::Folder;
use crate::common::wait::{WAIT_MAX, block_on};

#[test]
fn a_published_event_is_delivered_as_a_new_event() {
    run(async {
        let node = OwnNode::start("released-delivery");
        let event = new_event("first", Due::In(0));
        let publish = Publish { topic: "t".to_owned(), event: event.clone(), when_full: WhenFull::Wait };
        assert!(matches!(node.call(publish).await.unwrap().published, Published::Accepted { .. }));

        let subscribe = Subscribe {
            topic: "t".to_owned(),
            group: "g".to_owned(),
            partition_id: -1,
            options: GroupRequest::default(),
            subscription_id: String::new(),
            credits: 1,
            deliveries_max: u64::MAX,
        };
        let mut items = node.broker.stream(Credential::None, None, subscribe.clone());
        assert!(matches!(items.next().await, Some(Ok(Item::Opened))));
        let Some(Ok(Item::Deliveries(deliveries))) = items.next().await else { panic!("no delivery") };
        let [delivered] = &deliveries[..] else { panic!("{deliveries:?}") };
        assert_eq!(delivered.event, event);

        let delivery = &delivered.delivery;
        let ack = Settlement {
            seq: delivery.grant.seq,
            attempt: delivery.attempt,
            granted: delivery.grant.op,
            disposition: Disposition::Ack,
        };
        let settle = Settle { membership: (*delivered.membership).clone(), settlements: vec![ack] };
        let Settlements { results, floor: _ } = node.call(settle).await.unwrap();
        assert_eq!(results, [Settled::Done]);

        let mut refused =
            node.broker.stream(Credential::None, None, Subscribe { group: String::new(), ..subscribe });
        let error = refused.next().await.unwrap().unwrap_err();
        assert_eq!(error, Refused::Invalid("consumer_group is required".to_owned()));
    });
}

#[test]
fn a_batch_has_errors_as_text_and_a_claim_is_a_list() {
    run(async {
        let node = OwnNode::start("released-batch");
        let event = new_event("first", Due::In(0));
        let events = vec![("t".to_owned(), event.clone()), (String::new(), event.clone())];
        let results = node.call(PublishBatch { events }).await.unwrap();
        assert!(results[0].is_ok(), "{results:?}");
        assert_eq!(results[1], Err("topic is required".to_owned()));

        let claim = Claim {
            topic: "t".to_owned(),
            group: "g".to_owned(),
            options: GroupRequest::default(),
            worker: "w".to_owned(),
            count: 2,
            wait: Duration::from_secs(60),
        };
        let deliveries = node.call(claim).await.unwrap();
        assert_eq!(Vec::from_iter(deliveries.into_iter().map(|delivered| delivered.event)), [event]);
    });
}

#[test]
fn a_backup_is_restored_one_record_at_a_time() {
    run(async {
        let source = OwnNode::start("released-backup");
        let event = new_event("later", Due::In(HOUR_MS));
        let publish = Publish { topic: "t".to_owned(), event: event.clone(), when_full: WhenFull::Wait };
        source.call(publish).await.unwrap();
        let options = ScheduleOptions { jitter_ms: 5, ..ScheduleOptions::default() };
        for name in ["paused", "running"] {
            let schedule = SetSchedule {
                topic: "t".to_owned(),
                name: name.to_owned(),
                cron: String::new(),
                zone: String::new(),
                every_ms: 1000 * HOUR_MS,
                event: new_event(name, Due::In(0)),
                options,
            };
            source.call(schedule).await.unwrap();
        }
        let pause = PauseSchedule { topic: "t".to_owned(), name: "paused".to_owned(), pauses: true };
        source.call(pause).await.unwrap();
        let webhook = ScheduleWebhook {
            url: NEVER_POSTED.to_owned(),
            headers: vec![Header::new("Authorization", "s3cret")],
            timing: WebhookTiming::Once(Due::In(HOUR_MS)),
            ..ScheduleWebhook::default()
        };
        source.call(webhook).await.unwrap();

        let target = OwnNode::start("released-restore");
        let mut progress = RestoreProgress::default();
        for record in source.backup().await {
            progress = target.call(Restore { progress, records: vec![record] }).await.unwrap();
        }
        assert_eq!((progress.topics, progress.events), (2, 2));
        let stored = target.call(GetScheduled { topic: "t".to_owned(), event: event.name }).await.unwrap();
        assert_eq!((stored.event.payload, stored.event.meta), (event.payload, event.meta));
        let schedules = target
            .call(ListSchedules { topic: "t".to_owned(), after: String::new(), count: 10 })
            .await
            .unwrap();
        let states = schedules.iter().map(|schedule| (&*schedule.name, schedule.is_paused, schedule.options));
        assert_eq!(Vec::from_iter(states), [("paused", true, options), ("running", false, options)]);
        let headers = ("\0chronon-headers".to_owned(), "Authorization:s3cret".to_owned());
        let has_headers = |record: &BackupRecord| matches!(record, BackupRecord::Event(kept) if kept.event.meta.contains(&headers));
        assert!(target.backup().await.iter().any(has_headers));
    });
}

/// A node on a thread, with its broker on the current runtime.
struct OwnNode {
    broker: BrokerHandle,
    stop: Stop,
    thread: Option<JoinHandle<()>>,
    _folder: Folder,
}

impl OwnNode {
    fn start(name: &str) -> Self {
        let folder = Folder::new(name);
        let data_dir = folder.path().join("node");
        let identity = lone_node_with(&data_dir, &[(0, "catalog"), (1, "events")], None).unwrap();
        let listener = || TcpListener::bind("127.0.0.1:0").unwrap();
        let listeners = Listeners { requests: listener(), peers: listener() };
        let nodes =
            AddressBook::new(BTreeMap::from([(identity.node, listeners.requests.local_addr().unwrap())]));
        let map = ClusterMap { local: identity.node, nodes: nodes.clone(), groups: identity.groups };
        let node = NodeConfig {
            cluster: identity.cluster,
            node: identity.node,
            engine: EngineConfig::default(),
            limits: Limits::default(),
            timeouts: Timeouts::default(),
        };
        let webhooks = Receivers::new(Allowed::parse(NEVER_POSTED).unwrap());
        let poster = Arc::new(Poster::new(identity.cluster, webhooks.clone()));
        let status = StatusCell::default();
        let metrics = Metrics::default();
        let parts = RuntimeParts {
            config: RuntimeConfig {
                node,
                disk: Backend::default(),
                peers: BTreeMap::new(),
                nodes,
                webhooks,
                clients_max: 8,
            },
            directory: DataDirectory::open_to_serve(&data_dir).unwrap(),
            listeners,
            status: status.clone(),
            metrics: metrics.driver,
            raft: RaftParts::default(),
            warnings: Vec::new(),
        };
        let (stop_tx, stop_rx) = mpsc::channel();
        let thread = thread::spawn(move || {
            let runtime = start_builtin(parts).unwrap();
            stop_tx.send(runtime.stop()).unwrap();
            eprintln!("the node has ended: {}", runtime.run_within());
        });
        let stop = stop_rx.recv().unwrap();
        let (driver, broker) =
            Driver::new(broker::config(&map, true), map.nodes, poster, status, metrics.gateway).unwrap();
        tokio::spawn(driver.run());
        Self { broker, stop, thread: Some(thread), _folder: folder }
    }

    async fn call<C: Call>(&self, call: C) -> Result<C::Reply, Refused> {
        self.broker.begin(Credential::None, None, call).reply().await
    }

    async fn backup(&self) -> Vec<BackupRecord> {
        let mut items = self.broker.stream(Credential::None, None, Backup { topics: Vec::new() });
        let mut records = Vec::new();
        while let Some(item) = items.next().await {
            let Item::Record(record) = item.unwrap() else { panic!("a backup has only records") };
            records.push(*record);
        }
        records
    }
}

impl Drop for OwnNode {
    fn drop(&mut self) {
        self.stop.stop();
        self.thread.take().unwrap().join().unwrap();
    }
}

fn run(test: impl Future<Output = ()>) {
    block_on(async { tokio::time::timeout(WAIT_MAX, test).await.unwrap() });
}

fn new_event(id: &str, due: Due) -> NewEvent {
    NewEvent {
        name: EventName { partition_key: String::new(), message_id: id.to_owned() },
        ordering_key: "key".to_owned(),
        due,
        expires: None,
        payload: Blob::from(b"payload".to_vec()),
        meta: vec![("kind".to_owned(), "test".to_owned())],
        allow_duplicate: false,
    }
}

const HOUR_MS: u64 = 3_600_000;
/// The webhook is due long after the test has ended.
const NEVER_POSTED: &str = "http://127.0.0.1:1/";
