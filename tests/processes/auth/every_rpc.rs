//! Calls every RPC with each kind of bad credential, with too few rights, and with just enough.

use std::collections::BTreeSet;

use bytes::{Buf as _, BufMut as _};
use chronon::client::proto;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::node::{PATIENCE, Secured};
use super::rows::{Need, services};
use crate::common::wait::block_on;

/// For each need, the flags of `token create` for just enough rights, and for the most that are too few.
#[rustfmt::skip]
const RIGHTS: [(Need, &str, Option<&str>); 14] = [
    (Need::Identity, "--publish other", None),
    (Need::Sight, "--publish t", Some("--manage other")),
    (Need::Publish, "--publish t", Some("--consume t* --read t* --manage other")),
    (Need::Consume, "--consume t --groups g", Some("--publish t* --manage t* --groups other")),
    (Need::Read, "--read t", Some("--publish t* --manage t* --groups g")),
    (Need::ReadGroup, "--read t --groups g", Some("--publish t* --consume t* --manage other")),
    (Need::Manage, "--manage t*", Some("--publish t* --consume t* --read t* --manage other")),
    (Need::ManageGroup, "--manage t --groups g", Some("--publish t* --consume t* --read t* --manage other")),
    (Need::ConsumePattern, "--consume t* --groups g", Some("--consume t --consume t3* --publish * --read *")),
    (Need::Webhook, "--publish webhook.http.127.0.0.1.1", Some("--publish webhook.https.* --read * --manage t*")),
    (Need::Worker, "--publish other", Some("--read *")),
    (Need::ManageKafkaGroup, "--manage t --groups g", Some("--manage * --groups other")),
    (Need::Overview, "--read *", Some("--publish * --consume * --manage t*")),
    (Need::Admin, "--admin", Some("--manage *")),
];

#[test]
fn every_rpc_has_a_row() {
    let sets = [
        proto::DESCRIPTORS,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ];
    let mut declared = BTreeSet::new();
    for file in sets.into_iter().flat_map(|set| FileDescriptorSet::decode(set).unwrap().file) {
        for service in &file.service {
            let paths = service
                .method
                .iter()
                .map(|method| format!("{}.{}/{}", file.package(), service.name(), method.name()));
            declared.extend(paths);
        }
    }
    let mut listed = BTreeSet::new();
    for (service, rows) in services("", "") {
        listed.extend(rows.iter().map(|(method, ..)| format!("{service}/{method}")));
    }
    let differing: Vec<_> = declared.symmetric_difference(&listed).collect();
    assert!(differing.is_empty(), "add or remove a row in tests/processes/auth/rows.rs for {differing:?}");
}

#[test]
fn every_rpc_needs_a_valid_credential_and_its_right() {
    let node = Secured::start("auth-every-rpc", 1);
    node.create_topics(&["t"]);
    node.admin("publish t x --id first");
    node.admin("publish t x --id later --in 1h");
    let delivery = node.admin("effect claim t g --within 30s --lease 1h")[0]["delivery"].clone();
    let (expired, _) = node.token("expired --admin --expires 1ms");
    let (revoked, id) = node.token("revoked --admin");
    node.admin(&format!("token revoke {id}"));
    let invalid = [
        ("no", None),
        ("a wrong", Some("chronon_0")),
        ("an expired", Some(&*expired)),
        ("a revoked", Some(&*revoked)),
    ];
    let tokens = RIGHTS.map(|(need, enough, too_few)| {
        let create = |kind, flags| node.token(&format!("{kind}-{need:?} {flags}")).0;
        (need, create("enough", enough), too_few.map(|flags| create("few", flags)))
    });

    block_on(async {
        let channel = Channel::from_shared(node.server()).unwrap().connect().await.unwrap();
        for (service, rows) in services(delivery.as_str().unwrap(), &node.cluster.peer_address(0).to_string())
        {
            for (method, need, body) in rows {
                let path = format!("/{service}/{method}");
                let call = async |token| {
                    timeout(PATIENCE, first_answer(&channel, &path, &body, token)).await.expect(&path)
                };
                for (kind, token) in invalid {
                    let expected = if need == Need::Nothing { Code::Ok } else { Code::Unauthenticated };
                    let status = call(token).await;
                    assert_eq!(status.code(), expected, "{path} with {kind} token: {status}");
                }
                let Some((_, enough, too_few)) = tokens.iter().find(|(of, ..)| *of == need) else { continue };
                if let Some(too_few) = too_few {
                    let status = call(Some(too_few)).await;
                    assert_eq!(status.code(), Code::PermissionDenied, "{path} with too few rights: {status}");
                }
                let status = call(Some(enough)).await;
                let is_served = matches!(status.code(), Code::Ok | Code::NotFound | Code::InvalidArgument);
                assert!(is_served, "{path} with enough rights: {status}");
            }
        }
    });
}

/// Sends one request to a method of any kind, and returns the status up to its first answer.
async fn first_answer(channel: &Channel, path: &str, body: &[u8], token: Option<&str>) -> Status {
    let mut request = Request::new(tokio_stream::once(body.to_vec()));
    if let Some(token) = token {
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    }
    let mut client = Grpc::new(channel.clone());
    client.ready().await.unwrap();
    let answer =
        async { client.streaming(request, path.parse().unwrap(), Raw).await?.into_inner().message().await };
    answer.await.err().unwrap_or_else(|| Status::ok(""))
}

/// Sends encoded messages, and skips the answers.
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = ();
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = ();
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<()>, Status> {
        buffer.advance(buffer.remaining());
        Ok(Some(()))
    }
}
