//! The typed API of the broker, which every front end and the simulator's users call.
//!
//! Each call is a struct, and the table in this file gives the type of its reply. A streaming call
//! also yields [`Item`]s before its reply.

mod access;
mod backup;
mod clock;
mod cluster;
mod consumers;
mod endpoints;
mod error;
pub mod error_text;
mod events;
mod headers;
mod kafka_groups;
mod log_settings;
mod logs;
mod placement;
mod schedules;
mod search;
mod topics;
mod transactions;
mod webhooks;

use std::sync::Arc;

use chronon_core::catalog::Endpoint;
use chronon_core::catalog::access::{Identity, JwtIssuer, Token};
use chronon_core::codec::wire::{self, DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::coordinator::{Assigned, Generation, KafkaGroup, Link, PreparedTransaction, ProducerEpoch};
use chronon_core::events::NewEvent;

pub use access::*;
pub use backup::*;
pub use clock::*;
pub use cluster::*;
pub use consumers::*;
pub use endpoints::*;
pub use error::Refused;
pub use events::*;
pub use headers::Header;
pub use kafka_groups::*;
pub use log_settings::*;
pub use logs::*;
pub use placement::*;
pub use schedules::*;
pub use search::*;
pub use topics::*;
pub use transactions::*;
pub use webhooks::*;

use crate::drain::CallClass;

/// The driver's id for a call. It must not be reused within a broker's life.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Hash, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct CallId(pub u64);

/// A call of the API.
pub trait Call: Into<Request> {
    type Reply;

    /// Extracts the reply. Returns `None` for the response to another kind of call.
    fn reply(response: Response) -> Option<Self::Reply>;
}

/// Defines [`Request`] and [`Response`] with one variant per call.
macro_rules! calls {
    ($($call:ident -> $reply:ty,)*) => {
        /// Any call.
        #[derive(Clone, Debug)]
        pub enum Request {
            $($call($call),)*
        }

        /// The reply to the call of the same name.
        #[derive(Clone, Debug)]
        pub enum Response {
            $($call($reply),)*
        }

        /// The tag of a call in a recording. Inside a macro, the derives fail on variants with fields.
        #[derive(Encode, Decode)]
        #[bincode(crate = "chronon_core::codec::wire")]
        enum Tag {
            $($call,)*
        }

        impl wire::Encode for Request {
            fn encode<E: wire::Encoder>(&self, encoder: &mut E) -> Result<(), wire::error::EncodeError> {
                match self {
                    $(Self::$call(call) => wire::Encode::encode(&(Tag::$call, call), encoder),)*
                }
            }
        }

        impl<C> wire::Decode<C> for Request {
            fn decode<D: wire::Decoder<Context = C>>(decoder: &mut D) -> Result<Self, wire::error::DecodeError> {
                match wire::Decode::decode(decoder)? {
                    $(Tag::$call => wire::Decode::decode(decoder).map(Self::$call),)*
                }
            }
        }

        impl wire::Encode for Response {
            fn encode<E: wire::Encoder>(&self, encoder: &mut E) -> Result<(), wire::error::EncodeError> {
                match self {
                    $(Self::$call(reply) => wire::Encode::encode(&(Tag::$call, reply), encoder),)*
                }
            }
        }

        impl Request {
            /// Returns the name of the call's type.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$call(_) => stringify!($call),)*
                }
            }
        }

        $(
            impl From<$call> for Request {
                fn from(call: $call) -> Self {
                    Self::$call(call)
                }
            }

            impl Call for $call {
                type Reply = $reply;

                fn reply(response: Response) -> Option<$reply> {
                    if let Response::$call(reply) = response { Some(reply) } else { None }
                }
            }
        )*
    };
}

calls! {
    CreateTopic -> Arc<KnownTopic>,
    ListTopics -> Vec<Arc<KnownTopic>>,
    DescribeTopics -> Vec<TopicState>,
    AlterTopic -> Arc<KnownTopic>,
    PauseTopic -> Arc<KnownTopic>,
    DeleteTopic -> DeletedCounts,
    SplitTopic -> TopicSplit,
    SelectPartition -> Selected,
    DescribePartitions -> Vec<SelectedState>,
    RunRetention -> Retained,

    Publish -> Receipt,
    PublishBatch -> Vec<Result<Receipt, String>>,
    ReplaceEvent -> Replaced,
    CancelEvents -> u64,
    RescheduleEvents -> Rescheduled,
    GetScheduled -> StoredEvent,
    ListScheduled -> Page<StoredEvent>,
    ListEvents -> Page<ListedEvent>,
    DescribeEvents -> Described,
    WatchEvent -> (),
    Replay -> (),
    SyncPartition -> (),
    InspectEvent -> Inspected,
    FindEvents -> Page<Fate>,
    ListDue -> Page<StoredEvent>,
    Tail -> (),

    CreateGroup -> (),
    AlterGroup -> (),
    PauseGroup -> (),
    SeekGroup -> Vec<Sought>,
    DeleteGroup -> DeletedGroup,
    Subscribe -> (),
    SubscribeTopics -> (),
    SetCredits -> (),
    Claim -> Claimed,
    ClaimTopics -> Claimed,
    Settle -> Settlements,
    ListDead -> Page<Letter>,
    GetDead -> Letter,
    ResolveDead -> u32,
    RedriveMatching -> (),

    SetSchedule -> Schedule,
    ListSchedules -> Vec<Schedule>,
    PauseSchedule -> Schedule,
    DeleteSchedule -> (),
    TriggerSchedule -> Receipt,
    Backfill -> Backfilled,

    SetEndpoint -> Endpoint,
    RemoveEndpoint -> (),
    ListEndpoints -> Vec<EndpointState>,
    ScheduleWebhook -> ScheduledWebhook,
    GetClock -> ClusterTime,
    AdvanceClock -> ClusterTime,

    ClusterStatus -> ClusterState,
    TransferLeader -> (),
    ChangeNodes -> (),
    DescribePlacement -> PlacementReport,
    ChangePlacement -> PlacementReport,
    Backup -> (),
    Restore -> RestoreProgress,

    Authorize -> (),
    WatchCredential -> (),
    Administer -> (),
    GetJwtIssuer -> Option<JwtIssuer>,
    SetJwtIssuer -> (),
    EnableAccess -> Token,
    DisableAccess -> (),
    DescribeAccess -> AccessDescription,
    SetIdentity -> (),
    ListIdentities -> Page<(String, Identity)>,
    DeleteIdentity -> (),
    CreateToken -> Token,
    ListTokens -> Vec<Token>,
    RevokeToken -> Token,
    SetScramKeys -> Token,
    GetScramKeys -> Vec<Token>,

    AdvertiseKafka -> (),
    DescribeLogs -> LogDirectory,
    CreateLog -> Result<CreatedLog, LogError>,
    ConfigureLog -> Result<(), LogError>,
    GrowLog -> Result<(), LogError>,
    TruncateLog -> Result<u64, LogError>,
    Produce -> Vec<Result<Option<u64>, LogError>>,
    Fetch -> Vec<Result<Fetched, LogError>>,
    ListOffset -> Option<(u64, i64)>,

    JoinKafkaGroup -> Verdict<Generation>,
    SyncKafkaGroup -> Verdict<Assigned>,
    KafkaHeartbeat -> Verdict<()>,
    LeaveKafkaGroup -> Verdict<Vec<Verdict<()>>>,
    CommitOffsets -> Verdict<Vec<Verdict<()>>>,
    DescribeKafkaGroup -> Option<KafkaGroupState>,
    ListKafkaGroups -> Vec<KafkaGroup>,
    DeleteKafkaGroup -> Verdict<()>,

    Transact -> Staged,
    BeginTransaction -> (),
    Stage -> Staged,
    EndTransaction -> (),
    Handshake -> Link,
    InitProducer -> Verdict<ProducerEpoch>,
    AddToTransaction -> Verdict<u64>,
    StageOffsets -> Verdict<()>,
    EndKafkaTransaction -> Verdict<()>,
    ListPrepared -> Vec<PreparedTransaction>,

    GetSchedule -> (Schedule, Box<NewEvent>),
    UpdateSchedule -> Schedule,
}

/// An item of a streaming call.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Item {
    /// The request is valid. It is the first item of [`Subscribe`], [`WatchEvent`], [`Replay`],
    /// [`Tail`], [`SyncPartition`] and [`Administer`].
    Opened,
    /// Deliveries of a [`Subscribe`] or a [`SubscribeTopics`].
    Deliveries(Vec<Delivered>),
    /// The fate of a watched event, or `None` once the event is forgotten.
    Fate(Option<Box<Fate>>),
    /// Events of a [`Replay`] or a [`Tail`], each with its position in the ready sequence.
    Replayed(Vec<(u64, StoredEvent)>),
    /// A page of a [`SyncPartition`], and the position at which the next one starts.
    Synced { events: Vec<StoredEvent>, next_seq: u64 },
    /// The progress of a [`RedriveMatching`].
    Redriven(RedriveProgress),
    /// The progress of a [`ChangeNodes`].
    MembershipStep(MembershipStep),
    /// A record of a [`Backup`].
    Record(Box<BackupRecord>),
}

impl Request {
    /// Returns the class that determines whether a draining node accepts the call.
    pub fn class(&self) -> CallClass {
        match self {
            Self::Subscribe(_) | Self::SubscribeTopics(_) => CallClass::Stream,
            Self::Administer(_) | Self::AdvertiseKafka(_) => CallClass::Node,
            Self::ClusterStatus(_)
            | Self::TransferLeader(_)
            | Self::ChangeNodes(_)
            | Self::DescribePlacement(_)
            | Self::ChangePlacement(_)
            | Self::Backup(_)
            | Self::Restore(_)
            | Self::Authorize(_) => CallClass::Cluster,
            _ => CallClass::Other,
        }
    }
}
