//! The handlers of the requests that a connection serves one after the other.

mod broker_configs;
mod cluster;
mod commits;
mod configs;
mod groups;
mod log_dirs;
mod membership;
mod offsets;
mod producers;
mod records;
mod replicas;
mod share_members;
mod share_records;
mod topic_ids;
mod topics;
mod transactions;

use kafka_protocol::messages::{DescribeAclsResponse, ListPartitionReassignmentsResponse};

use crate::errors::Close;
use crate::session::Session;
use crate::wire::{Head, Request};
pub(crate) use cluster::nodes;
pub(crate) use commits::Commits;
pub(crate) use share_records::renew_leases;

/// Serves a request, and returns the frame of its answer.
pub(crate) async fn answer(session: &Session, head: &Head, request: Request) -> Result<Vec<u8>, Close> {
    macro_rules! dispatch {
        ($($name:ident($request:pat) => $response:expr,)*) => {
            match request {
                Request::DescribeConfigs(request) if head.is_legacy() => {
                    let response = configs::describe(session, &request).await;
                    head.answer_old_configs(&response.with_throttle_time_ms(session.take_throttle_ms()))
                }
                $(Request::$name($request) => {
                    head.answer(&$response.with_throttle_time_ms(session.take_throttle_ms()))
                })*
                Request::Produce(_)
                | Request::OffsetCommit(_)
                | Request::SaslHandshake(_)
                | Request::SaslAuthenticate(_) => {
                    unreachable!("the reader serves {}", head.api.name)
                }
            }
        };
    }
    let version = head.version;
    dispatch! {
        ApiVersions(request) => cluster::versions(session, head, &request),
        Metadata(request) => cluster::metadata(session, version, *request).await?,
        FindCoordinator(request) => cluster::find_coordinator(session, version, *request).await,
        DescribeCluster(request) => cluster::describe(session, &request).await?,
        DescribeLogDirs(request) => log_dirs::describe(session, &request).await?,
        ElectLeaders(request) => replicas::elect(session, *request).await?,
        AlterPartitionReassignments(request) => replicas::reassign(session, *request).await?,
        AlterReplicaLogDirs(request) => replicas::move_to_directories(session, &request).await?,
        // No request creates an ACL or a reassignment, so both lists are empty.
        DescribeAcls(_) => DescribeAclsResponse::default().with_error_message(None),
        ListPartitionReassignments(_) => ListPartitionReassignmentsResponse::default().with_error_message(None),

        Fetch(request) => records::fetch(session, version, *request).await,
        ListOffsets(request) => records::list_offsets(session, *request).await,
        DeleteRecords(request) => records::delete(session, *request).await,

        JoinGroup(request) => membership::join(session, head, *request).await,
        SyncGroup(request) => membership::sync(session, *request).await,
        Heartbeat(request) => membership::heartbeat(session, *request).await,
        LeaveGroup(request) => membership::leave(session, version, *request).await,
        OffsetFetch(request) => offsets::fetch(session, version, &request).await,
        OffsetDelete(request) => offsets::delete(session, *request).await,
        DescribeGroups(request) => groups::describe(session, *request).await,
        ListGroups(request) => groups::list(session, &request).await,
        DeleteGroups(request) => groups::delete(session, *request).await,

        ShareGroupHeartbeat(request) => share_members::heartbeat(session, &request).await,
        ShareFetch(request) => share_records::fetch(session, &request).await,
        ShareAcknowledge(request) => share_records::acknowledge(session, &request).await,

        CreateTopics(request) => topics::create(session, &request).await,
        DeleteTopics(request) => topics::delete(session, *request).await?,
        CreatePartitions(request) => topics::grow(session, &request).await,
        DescribeConfigs(request) => configs::describe(session, &request).await,
        AlterConfigs(request) => configs::replace(session, *request).await,
        IncrementalAlterConfigs(request) => configs::change(session, *request).await,

        InitProducerId(request) => transactions::init(session, version, *request).await?,
        AddPartitionsToTxn(request) => transactions::add_partitions(session, version, *request).await?,
        AddOffsetsToTxn(request) => transactions::add_offsets(session, version, *request).await?,
        TxnOffsetCommit(request) => transactions::stage_offsets(session, version, *request).await?,
        EndTxn(request) => transactions::end(session, version, *request).await?,
        ListTransactions(request) => producers::list_transactions(session, &request).await,
        DescribeTransactions(request) => producers::describe_transactions(session, *request).await,
        DescribeProducers(request) => producers::describe(session, *request).await,
    }
}
