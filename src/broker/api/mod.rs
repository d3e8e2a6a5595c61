//! The typed API of the broker, which every front end and the simulator's users call.
//!
//! Each call is a struct, and the table in this file gives the type of its reply. A streaming call
//! also yields [`Item`]s before its reply.

mod backup;
mod cluster;
mod consumers;
mod endpoints;
mod error;
pub mod error_text;
mod events;
mod schedules;
mod topics;

use std::sync::Arc;

use chronon_core::catalog::Endpoint;

pub use backup::*;
pub use cluster::*;
pub use consumers::*;
pub use endpoints::*;
pub use error::Refused;
pub use events::*;
pub use schedules::*;
pub use topics::*;

use crate::drain::CallClass;

/// The driver's id for a call. It must not be reused within a broker's life.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Hash)]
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

    CreateGroup -> (),
    AlterGroup -> (),
    PauseGroup -> (),
    SeekGroup -> Vec<Sought>,
    DeleteGroup -> DeletedGroup,
    Subscribe -> (),
    SetCredits -> (),
    Claim -> Vec<Delivered>,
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

    ClusterStatus -> ClusterState,
    TransferLeader -> (),
    ChangeNodes -> (),
    Backup -> (),
    Restore -> RestoreProgress,
}

/// An item of a streaming call.
#[derive(Clone, Debug)]
pub enum Item {
    /// The request is valid. It is the first item of [`Subscribe`], [`WatchEvent`], [`Replay`] and
    /// [`SyncPartition`].
    Opened,
    /// Deliveries of a [`Subscribe`].
    Deliveries(Vec<Delivered>),
    /// The fate of a watched event, or `None` once the event is forgotten.
    Fate(Option<Box<Fate>>),
    /// An event of a [`Replay`], with its position in the ready sequence.
    Replayed { seq: u64, event: Box<StoredEvent> },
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
            Self::Subscribe(_) => CallClass::Stream,
            Self::ClusterStatus(_)
            | Self::TransferLeader(_)
            | Self::ChangeNodes(_)
            | Self::Backup(_)
            | Self::Restore(_) => CallClass::Cluster,
            _ => CallClass::Other,
        }
    }
}
