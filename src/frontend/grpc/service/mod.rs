//! The gRPC services. Each method decodes its request, calls the broker and encodes the reply.

mod acks;
mod admin;
mod batches;
mod chronosdb;
mod clock;
mod dead_letters;
mod effects;
mod events;
mod groups;
mod ids;
mod jobs;
mod lifecycle;
mod listing;
mod multi_topic;
mod pull;
mod recurring;
mod replay;
mod schedule;
mod streams;
mod topics;
mod transactions;
mod webhooks;

use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt as _};
use tonic::metadata::MetadataValue;
use tonic::service::Routes;
use tonic::{Response, Status};

use crate::shared::Gateway;
use crate::shared::access::credential;
use crate::shared::outage;
use crate::shared::transport::caller;
use chronon_broker::api::{Call, Coverage, Credential, ErrorCode, Item, Refused, Retry, WatchCredential};
use chronon_server::broker::{Items, Pending};
use chronon_wire::limits::{REQUEST_BYTES_MAX, shorten};
use chronon_wire::proto::cronos_db::consumer_group_service_server::ConsumerGroupServiceServer;
use chronon_wire::proto::cronos_db::event_service_server::EventServiceServer;
use chronon_wire::proto::cronos_db::partition_service_server::PartitionServiceServer;
use chronon_wire::proto::cronos_db::raft_service_server::RaftServiceServer;
use chronon_wire::proto::cronos_db::replication_service_server::ReplicationServiceServer;
use chronon_wire::proto::cronos_db::transaction_service_server::TransactionServiceServer;
use chronon_wire::proto::ext::access_service_server::AccessServiceServer;
use chronon_wire::proto::ext::batch_service_server::BatchServiceServer;
use chronon_wire::proto::ext::clock_service_server::ClockServiceServer;
use chronon_wire::proto::ext::cluster_service_server::ClusterServiceServer;
use chronon_wire::proto::ext::consensus_service_server::ConsensusServiceServer;
use chronon_wire::proto::ext::dead_letter_service_server::DeadLetterServiceServer;
use chronon_wire::proto::ext::effect_service_server::EffectServiceServer;
use chronon_wire::proto::ext::event_id_service_server::EventIdServiceServer;
use chronon_wire::proto::ext::event_stream_server::EventStreamServer;
use chronon_wire::proto::ext::group_service_server::GroupServiceServer;
use chronon_wire::proto::ext::job_service_server::JobServiceServer;
use chronon_wire::proto::ext::kafka_group_service_server::KafkaGroupServiceServer;
use chronon_wire::proto::ext::layout_service_server::LayoutServiceServer;
use chronon_wire::proto::ext::lifecycle_service_server::LifecycleServiceServer;
use chronon_wire::proto::ext::multi_topic_service_server::MultiTopicServiceServer;
use chronon_wire::proto::ext::recurring_service_server::RecurringServiceServer;
use chronon_wire::proto::ext::schedule_service_server::ScheduleServiceServer;
use chronon_wire::proto::ext::topic_service_server::TopicServiceServer;
use chronon_wire::proto::ext::transact_service_server::TransactServiceServer;
use chronon_wire::proto::ext::webhook_service_server::WebhookServiceServer;

/// The type that implements every service. It holds a credential only after [`Api::for_stream`].
#[derive(Clone, Debug)]
struct Api(Arc<Gateway>, Option<Credential>);

/// The stream of a method.
type Answers<T> = BoxStream<'static, Result<T, Status>>;

impl Api {
    /// Returns a copy that calls on behalf of the current request after its method has returned.
    fn for_stream(&self) -> Self {
        Self(Arc::clone(&self.0), Some(self.credential()))
    }

    fn credential(&self) -> Credential {
        self.1.clone().unwrap_or_else(credential)
    }

    /// Sends a call whose reply holds no event, and thus no memory of the budget.
    fn begin<C: Call>(&self, call: C) -> Pending<C> {
        self.0.broker.begin(self.credential(), None, call)
    }

    /// Waits until the caller's credential is no longer valid. A stream that began while access
    /// control was off is refused only at its next message, unless its JWT was not verified.
    async fn credential_ends(&self) -> Status {
        if (!self.0.broker.is_unrestricted() || self.credential() == Credential::Unverified)
            && let Err(error) = self.begin(WatchCredential).reply().await
        {
            return status(&error);
        }
        std::future::pending().await
    }

    async fn call<C: Call>(&self, call: C) -> Result<C::Reply, Refused> {
        self.0.broker.begin(self.credential(), caller(), call).reply().await
    }

    /// Like [`Self::call`], with the error as a gRPC status.
    async fn ask<C: Call>(&self, call: C) -> Result<C::Reply, Status> {
        self.call(call).await.map_err(|error| status(&error))
    }

    fn coverage() -> Coverage {
        caller().map_or(Coverage::Whole, |caller| caller.coverage())
    }

    /// Fails if a reply to the current request has left out a partition.
    fn require_whole() -> Result<(), Refused> {
        caller().as_ref().map_or(Ok(()), outage::require_whole)
    }

    fn stream(&self, call: impl Call) -> Items {
        self.0.broker.stream(self.credential(), caller(), call)
    }

    /// Starts a streaming call, and waits until the broker has accepted it.
    async fn open(&self, call: impl Call) -> Result<Items, Status> {
        let mut items = self.stream(call);
        items.next().await.transpose().map_err(|error| status(&error))?;
        Ok(items)
    }
}

fn results(items: Items) -> BoxStream<'static, Result<Item, Refused>> {
    stream::unfold(items, |mut items| async { items.next().await.map(|item| (item, items)) }).boxed()
}

/// Encodes the items of a call. `encode` returns `None` for an item of another call's kind.
fn answers<T: Send + 'static>(
    items: Items,
    encode: impl Fn(Item) -> Option<T> + Send + 'static,
) -> Answers<T> {
    results(items)
        .map(move |item| encode(item.map_err(|error| status(&error))?).ok_or_else(wrong_item))
        .boxed()
}

fn wrong_item() -> Status {
    Status::internal("the broker sent an item of another kind of call")
}

/// Wraps a method's result.
fn respond<T>(result: Result<T, Refused>) -> Result<Response<T>, Status> {
    result.map(Response::new).map_err(|error| status(&error))
}

/// Returns `None` for an empty text, which protobuf cannot tell from an unset one.
fn given(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

pub(crate) fn routes(gateway: &Arc<Gateway>) -> Routes {
    let api = || Api(Arc::clone(gateway), None);
    Routes::default()
        .add_service(EventServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(EventStreamServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(ConsumerGroupServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(PartitionServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(ReplicationServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(RaftServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(TransactionServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(TransactServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(KafkaGroupServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(TopicServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(LayoutServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(EffectServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(GroupServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(LifecycleServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(ConsensusServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(EventIdServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(ScheduleServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(DeadLetterServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(ClusterServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(ClockServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(MultiTopicServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(BatchServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(RecurringServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(WebhookServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(JobServiceServer::new(api()).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(AccessServiceServer::new(api()).max_decoding_message_size(ACCESS_REQUEST_BYTES_MAX))
}

/// Converts an error to a gRPC status.
pub(super) fn status(refused: &Refused) -> Status {
    let mut why = refused.to_string();
    shorten(&mut why, STATUS_BYTES_MAX);
    let mut status = match refused.code() {
        ErrorCode::Unavailable => Status::unavailable(why),
        ErrorCode::Overloaded | ErrorCode::OverQuota => Status::resource_exhausted(why),
        ErrorCode::Invalid | ErrorCode::NotScheduled => Status::invalid_argument(why),
        ErrorCode::NotFound => Status::not_found(why),
        ErrorCode::NotAMember => Status::failed_precondition(why),
        ErrorCode::Replaced => Status::already_exists(why),
        ErrorCode::Unauthenticated => Status::unauthenticated(why),
        ErrorCode::Denied => Status::permission_denied(why),
    };
    if let Retry::After(pause) = refused.retry() {
        status
            .metadata_mut()
            .insert(RETRY_AFTER, u64::try_from(pause.as_millis()).unwrap_or(u64::MAX).into());
    }
    if let Some(field) = refused.field() {
        status.metadata_mut().insert(FIELD, MetadataValue::from_static(field.name()));
    }
    status
}

/// The metadata key with which a server tells gRPC clients when to retry, in milliseconds.
const RETRY_AFTER: &str = "grpc-retry-pushback-ms";
/// The metadata key of the field that makes a request invalid.
const FIELD: &str = "chronon-field";
/// Room for the largest key set or identity.
const ACCESS_REQUEST_BYTES_MAX: usize = 128 << 10;
/// An error may quote a request, and travels in a header. Clients accept 8 KiB of headers by
/// default, and percent-encoding can triple the text.
const STATUS_BYTES_MAX: usize = 2 << 10;
