//! A backup over gRPC, as a program pipes it into a restore.

use std::path::Path;
use std::process::Command;

use chronon::client::proto::cronos_db::event_service_client::EventServiceClient;
use chronon::client::proto::cronos_db::{Event, PublishRequest};
use chronon::client::proto::ext::BackupRequest;
use chronon::client::proto::ext::backup_record::What;
use chronon::client::proto::ext::cluster_service_client::ClusterServiceClient;
use chronon_broker::api::BackupRecord;
use chronon_broker::format::backup::decode;
use chronon_lab::local_cluster::LocalCluster;
use tonic::transport::{Channel, Endpoint};

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{nodes_of, started};
use crate::common::wait::block_on;

/// These many payloads exceed all buffers between a backup and its reader.
const EVENTS: i64 = 96;
const PAYLOAD_BYTES: usize = 256 << 10;
const HOUR_MS: i64 = 3_600_000;

fn run(node: &LocalCluster, words: &[&str]) {
    let server = format!("http://{}", node.grpc_address(0));
    let output = Command::new(CHRONON).args(words).args(["--server", &server]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

async fn connect(node: &LocalCluster) -> Channel {
    Endpoint::new(format!("http://{}", node.grpc_address(0))).unwrap().connect().await.unwrap()
}

#[test]
fn a_piped_backup_restores_each_event_once_although_some_change_meanwhile() {
    let folders = ["piped-source", "piped-target"].map(Folder::new);
    let [source, target] =
        folders.each_ref().map(|folder| started(nodes_of(Path::new(CHRONON), folder.path(), 1).for_events()));
    run(&source, &["topic", "create", "t", "--partitions", "1"]);
    block_on(async {
        let mut events = EventServiceClient::new(connect(&source).await);
        for number in 0..EVENTS {
            let event = Event {
                topic: "t".into(),
                message_id: format!("e{number}"),
                payload: vec![0; PAYLOAD_BYTES].into(),
                delay_ms: Some((10 + number) * HOUR_MS),
                ..Event::default()
            };
            let request = PublishRequest { event: Some(event), allow_duplicate: true };
            assert!(events.publish(request).await.unwrap().get_ref().success);
        }

        let mut cluster = ClusterServiceClient::new(connect(&source).await);
        let mut backup = cluster.backup(BackupRequest::default()).await.unwrap().into_inner();
        let mut records = Vec::new();
        let mut ids = Vec::new();
        while let Some(record) = backup.message().await.unwrap() {
            let decoded = if let Some(What::Encoded(bytes)) = &record.what {
                Some(decode(bytes).unwrap())
            } else {
                None
            };
            records.push(record);
            let Some(BackupRecord::Event(backed_up)) = decoded else { continue };
            ids.push(backed_up.event.name.message_id);
            if ids.len() == 2 {
                // The first two events have their records, and the last two have none.
                run(&source, &["publish", "t", "new", "--id", "e0", "--in", "500h", "--replace"]);
                run(&source, &["schedule", "reschedule", "t", "e1", "--in", "500h"]);
                run(&source, &["publish", "t", "new", "--id", "e94", "--in", "1h", "--replace"]);
                run(&source, &["schedule", "reschedule", "t", "e95", "--in", "1h"]);
            }
        }
        let mut expected: Vec<_> = (0..EVENTS).map(|number| format!("e{number}")).collect();
        ids.sort();
        expected.sort();
        assert_eq!(ids, expected);

        let mut cluster = ClusterServiceClient::new(connect(&target).await);
        let restored = cluster.restore(tokio_stream::iter(records)).await.unwrap().into_inner();
        assert_eq!(restored.events, EVENTS.unsigned_abs());
    });
}
