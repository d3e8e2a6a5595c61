//! The supported APIs, with their versions and the shapes of their requests.

use std::ops::RangeInclusive;

use bytes::Bytes;
use kafka_protocol::messages::{self, ApiKey};
use kafka_protocol::protocol::Decodable as _;

use super::shape::Field::{self, Data, Fixed, List, Since, Text, Until, Values};

/// One supported API.
#[derive(Debug)]
pub(crate) struct Api {
    pub key: ApiKey,
    pub name: &'static str,
    pub versions: RangeInclusive<i16>,
    pub(super) shape: &'static [Field],
    pub(super) decode: fn(&mut Bytes, i16) -> anyhow::Result<Request>,
}

macro_rules! apis {
    ($($name:ident($request:ident) $versions:expr => $shape:expr,)*) => {
        /// A decoded request.
        #[expect(dead_code, reason = "the answers of some APIs do not depend on the request")]
        pub(crate) enum Request {
            $($name(Box<messages::$request>),)*
        }

        pub(crate) const APIS: &[Api] = &[$(Api {
            key: ApiKey::$name,
            name: stringify!($name),
            versions: $versions,
            shape: &$shape,
            decode: |body, version| Ok(Request::$name(Box::new(messages::$request::decode(body, version)?))),
        },)*];
    };
}

apis! {
    Produce(ProduceRequest) 0..=9 => [Since(3, &Text), Fixed(6), List(&[Text, List(&[Fixed(4), Data])])],
    // Version 17 has a tag inside an array, whose size the library's decoder would not check.
    Fetch(FetchRequest) 4..=16 => [
        Until(14, &Fixed(4)),
        Fixed(13),
        Since(7, &Fixed(8)),
        List(&[Until(12, &Text), Since(13, &Fixed(16)), List(FETCH_PARTITION)]),
        Since(7, &List(&[Until(12, &Text), Since(13, &Fixed(16)), Values(&Fixed(4))])),
        Since(11, &Text),
    ],
    ListOffsets(ListOffsetsRequest) 1..=7 => [
        Fixed(4), Since(2, &Fixed(1)), List(&[Text, List(&[Fixed(4), Since(4, &Fixed(4)), Fixed(8)])]),
    ],
    Metadata(MetadataRequest) 0..=12 => [
        List(&[Since(10, &Fixed(16)), Text]),
        Since(4, &Fixed(1)),
        Since(8, &Until(10, &Fixed(1))),
        Since(8, &Fixed(1)),
    ],
    OffsetCommit(OffsetCommitRequest) 1..=8 => [
        Text,
        Fixed(4),
        Text,
        Since(7, &Text),
        Since(2, &Until(4, &Fixed(8))),
        List(&[Text, List(&[Fixed(12), Until(1, &Fixed(8)), Since(6, &Fixed(4)), Text])]),
    ],
    OffsetFetch(OffsetFetchRequest) 1..=8 => [
        Until(7, &Text), Until(7, &PARTITIONS), Since(8, &List(&[Text, PARTITIONS])), Since(7, &Fixed(1)),
    ],
    FindCoordinator(FindCoordinatorRequest) 0..=4 => [
        Until(3, &Text), Since(1, &Fixed(1)), Since(4, &Values(&Text)),
    ],
    JoinGroup(JoinGroupRequest) 0..=9 => [
        Text,
        Fixed(4),
        Since(1, &Fixed(4)),
        Text,
        Since(5, &Text),
        Text,
        List(&[Text, Data]),
        Since(8, &Text),
    ],
    Heartbeat(HeartbeatRequest) 0..=4 => [Text, Fixed(4), Text, Since(3, &Text)],
    LeaveGroup(LeaveGroupRequest) 0..=5 => [
        Text, Until(2, &Text), Since(3, &List(&[Text, Text, Since(5, &Text)])),
    ],
    SyncGroup(SyncGroupRequest) 0..=5 => [
        Text, Fixed(4), Text, Since(3, &Text), Since(5, &Text), Since(5, &Text), List(&[Text, Data]),
    ],
    DescribeGroups(DescribeGroupsRequest) 0..=5 => [Values(&Text), Since(3, &Fixed(1))],
    ListGroups(ListGroupsRequest) 0..=4 => [Since(4, &Values(&Text))],
    SaslHandshake(SaslHandshakeRequest) 0..=1 => [Text],
    ApiVersions(ApiVersionsRequest) 0..=4 => [Since(3, &Text), Since(3, &Text)],
    CreateTopics(CreateTopicsRequest) 2..=7 => [
        List(&[Text, Fixed(6), List(&[Fixed(4), Values(&Fixed(4))]), List(&[Text, Text])]), Fixed(5),
    ],
    DeleteTopics(DeleteTopicsRequest) 1..=6 => [
        Since(6, &List(&[Text, Fixed(16)])), Until(5, &Values(&Text)), Fixed(4),
    ],
    DeleteRecords(DeleteRecordsRequest) 0..=2 => [List(&[Text, List(&[Fixed(12)])]), Fixed(4)],
    InitProducerId(InitProducerIdRequest) 0..=4 => [Text, Fixed(4), Since(3, &Fixed(10))],
    AddPartitionsToTxn(AddPartitionsToTxnRequest) 0..=3 => [Text, Fixed(10), PARTITIONS],
    AddOffsetsToTxn(AddOffsetsToTxnRequest) 0..=3 => [Text, Fixed(10), Text],
    EndTxn(EndTxnRequest) 0..=3 => [Text, Fixed(11)],
    TxnOffsetCommit(TxnOffsetCommitRequest) 0..=3 => [
        Text,
        Text,
        Fixed(10),
        Since(3, &Fixed(4)),
        Since(3, &Text),
        Since(3, &Text),
        List(&[Text, List(&[Fixed(12), Since(2, &Fixed(4)), Text])]),
    ],
    DescribeAcls(DescribeAclsRequest) 1..=3 => [Fixed(1), Text, Fixed(1), Text, Text, Fixed(2)],
    DescribeConfigs(DescribeConfigsRequest) 0..=4 => [
        List(&[Fixed(1), Text, Values(&Text)]), Since(1, &Fixed(1)), Since(3, &Fixed(1)),
    ],
    AlterConfigs(AlterConfigsRequest) 0..=2 => [List(&[Fixed(1), Text, List(&[Text, Text])]), Fixed(1)],
    AlterReplicaLogDirs(AlterReplicaLogDirsRequest) 1..=2 => [List(&[Text, PARTITIONS])],
    DescribeLogDirs(DescribeLogDirsRequest) 0..=4 => [PARTITIONS],
    SaslAuthenticate(SaslAuthenticateRequest) 0..=2 => [Data],
    CreatePartitions(CreatePartitionsRequest) 0..=3 => [
        List(&[Text, Fixed(4), List(&[Values(&Fixed(4))])]), Fixed(5),
    ],
    DeleteGroups(DeleteGroupsRequest) 0..=2 => [Values(&Text)],
    ElectLeaders(ElectLeadersRequest) 0..=2 => [Since(1, &Fixed(1)), PARTITIONS, Fixed(4)],
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest) 0..=1 => [
        List(&[Fixed(1), Text, List(&[Text, Fixed(1), Text])]), Fixed(1),
    ],
    AlterPartitionReassignments(AlterPartitionReassignmentsRequest) 0..=0 => [
        Fixed(4), List(&[Text, List(&[Fixed(4), Values(&Fixed(4))])]),
    ],
    ListPartitionReassignments(ListPartitionReassignmentsRequest) 0..=0 => [Fixed(4), PARTITIONS],
    OffsetDelete(OffsetDeleteRequest) 0..=0 => [Text, List(&[Text, List(&[Fixed(4)])])],
    DescribeCluster(DescribeClusterRequest) 0..=1 => [Fixed(1), Since(1, &Fixed(1))],
    DescribeProducers(DescribeProducersRequest) 0..=0 => [PARTITIONS],
    DescribeTransactions(DescribeTransactionsRequest) 0..=0 => [Values(&Text)],
    ListTransactions(ListTransactionsRequest) 0..=1 => [Values(&Text), Values(&Fixed(8)), Since(1, &Fixed(8))],
    ShareGroupHeartbeat(ShareGroupHeartbeatRequest) 1..=1 => [Text, Text, Fixed(4), Text, Values(&Text)],
    ShareFetch(ShareFetchRequest) 1..=1 => [Text, Text, Fixed(24), ACKNOWLEDGED, List(&[Fixed(16), Values(&Fixed(4))])],
    ShareAcknowledge(ShareAcknowledgeRequest) 1..=1 => [Text, Text, Fixed(4), ACKNOWLEDGED],
}

/// Topics, each with the indexes of some partitions.
const PARTITIONS: Field = List(&[Text, Values(&Fixed(4))]);
const FETCH_PARTITION: &[Field] =
    &[Fixed(4), Since(9, &Fixed(4)), Fixed(8), Since(12, &Fixed(4)), Since(5, &Fixed(8)), Fixed(4)];
/// Topic ids, each with partitions and their batches of acknowledgements.
const ACKNOWLEDGED: Field = List(&[Fixed(16), List(&[Fixed(4), List(&[Fixed(16), Values(&Fixed(1))])])]);
