//! The implementations of the gRPC services, and the mapping of errors to gRPC statuses.

mod acks;
mod admin;
mod chronosdb;
mod convert;
mod dead_letters;
mod effects;
mod events;
mod fates;
mod groups;
mod ids;
mod lifecycle;
mod listing;
mod page;
mod pull;
mod recurring;
mod redrive;
mod replay;
mod schedule;
mod streams;
mod topics;

use std::sync::Arc;

use tonic::Status;
use tonic::service::Routes;

use super::state::Gateway;
use chronon_gateway::topics::Refused;
use chronon_wire::limits::{REQUEST_BYTES_MAX, shorten};
use chronon_wire::proto::cronos_db::consumer_group_service_server::ConsumerGroupServiceServer;
use chronon_wire::proto::cronos_db::event_service_server::EventServiceServer;
use chronon_wire::proto::cronos_db::partition_service_server::PartitionServiceServer;
use chronon_wire::proto::cronos_db::raft_service_server::RaftServiceServer;
use chronon_wire::proto::cronos_db::replication_service_server::ReplicationServiceServer;
use chronon_wire::proto::cronos_db::transaction_service_server::TransactionServiceServer;
use chronon_wire::proto::ext::cluster_service_server::ClusterServiceServer;
use chronon_wire::proto::ext::dead_letter_service_server::DeadLetterServiceServer;
use chronon_wire::proto::ext::effect_service_server::EffectServiceServer;
use chronon_wire::proto::ext::event_id_service_server::EventIdServiceServer;
use chronon_wire::proto::ext::event_stream_server::EventStreamServer;
use chronon_wire::proto::ext::group_service_server::GroupServiceServer;
use chronon_wire::proto::ext::lifecycle_service_server::LifecycleServiceServer;
use chronon_wire::proto::ext::schedule_service_server::ScheduleServiceServer;
use chronon_wire::proto::ext::topic_service_server::TopicServiceServer;

/// The type that implements every service.
#[derive(Clone, Debug)]
struct Api(Arc<Gateway>);

pub(crate) fn routes(gateway: &Arc<Gateway>) -> Routes {
    let api = || Api(Arc::clone(gateway));
    Routes::default()
        .add_service(EventServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(EventStreamServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(ConsumerGroupServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(PartitionServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(ReplicationServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(RaftServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(TransactionServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(TopicServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(EffectServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(GroupServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(LifecycleServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(EventIdServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(ScheduleServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(DeadLetterServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(ClusterServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
}

/// Converts an error to a gRPC status.
fn status(refused: &Refused) -> Status {
    let mut why = refused.to_string();
    shorten(&mut why, STATUS_BYTES_MAX);
    match refused {
        Refused::Unavailable(_) => Status::unavailable(why),
        Refused::Overloaded(_) => Status::resource_exhausted(why),
        Refused::Invalid(_) => Status::invalid_argument(why),
        Refused::NotFound(_) => Status::not_found(why),
        Refused::NotAMember => Status::failed_precondition(why),
        Refused::Replaced => Status::already_exists(why),
    }
}

/// An error may quote a request, and travels in a header. Clients accept 8 KiB of headers by
/// default, and percent-encoding can triple the text.
const STATUS_BYTES_MAX: usize = 2 << 10;
