//! With node certificates, a `RaftService` caller can speak only for the node in its certificate.

use chronon::client::proto::raft::raft_service_client::RaftServiceClient;
use chronon::client::proto::raft::{Recipient, RequestVoteRequest, StepRequest};
use chronon::client::{Client, ClientConfig};
use chronon_core::types::Protocol;
use chronon_lab::local_cluster::CLUSTER;
use chronon_server::config::parse_cluster;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use super::setup::{connector, files_of, protect};
use crate::common::folder::Folder;
use crate::common::launch::{nodes, started};
use crate::common::wait::wait_until;
use crate::support::{assert_logged, load, metric};

#[tokio::test]
async fn nodes_replicate_over_the_service_and_nobody_speaks_for_another() {
    let folder = Folder::new("tls-raft");
    let cluster = nodes(&folder, 2).with_consensus(Protocol::Raft).with_raft_service();
    let cluster = started(protect(cluster, &folder, &["node"]));
    (0..2).for_each(|index| assert_logged(&cluster, index, "connected to the peer's RaftService"));
    load::open_accounts(
        &mut Client::new(ClientConfig::new(cluster.addresses())).over(connector(&folder, "tls/admin")),
    );
    let appends = r#"raft_service_calls_total{direction="received",method="AppendEntries",result="ok"}"#;
    wait_until("appends travel over TLS", || (0..2).any(|index| metric(&cluster, index, appends) > 0));

    let client = |holder| {
        let [certificate, key, authorities] =
            files_of(&folder, holder).map(|path| std::fs::read(path).unwrap());
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(authorities))
            .identity(Identity::from_pem(certificate, key));
        let endpoint = Endpoint::from_shared(format!("https://{}", cluster.raft_address(0))).unwrap();
        RaftServiceClient::new(endpoint.tls_config(tls).unwrap().connect_lazy())
    };
    let id = parse_cluster(CLUSTER).unwrap().get().to_be_bytes();
    let recipient = Some(Recipient { cluster: id.to_vec().into(), node_id: 1 });
    let step = StepRequest { sender_id: 2, recipient: recipient.clone(), ..StepRequest::default() };
    client("tls/node-2").step(step.clone()).await.unwrap();
    client("tls/admin").step(step).await.unwrap_err();
    assert_logged(&cluster, 0, "RaftService refused administrator admin");
    let vote = RequestVoteRequest { candidate_id: 2, recipient, ..RequestVoteRequest::default() };
    let refusal = client("tls/node-3").request_vote(vote).await.unwrap_err();
    assert!(refusal.message().contains("from node 2, but its certificate belongs to node 3"), "{refusal}");
}
