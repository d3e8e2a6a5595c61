//! The calls of version 0.2.0 with their replies, and the items of its streams.

use std::sync::Arc;

use chronon_core::catalog::Endpoint;
use chronon_core::catalog::access::{Allotment, Identity, JwtIssuer, Token};
use chronon_core::codec::wire::{self, DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::coordinator::{Assigned, Generation, KafkaGroup, Link, PreparedTransaction, ProducerEpoch};

use super::access::{AccessDescription, CreateToken, SetIdentity, SetJwtIssuer};
use super::backup::{BackupRecord, Restore};
use super::calls::{Backfill, Backup, ListDead, Replay, SeekGroup, Tail};
use super::clock::AdvanceClock;
use super::errors::{LogDirectory, LogError, log_result};
use super::events::{
    Delivered, Inspected, Letter, ListedEvent, Publish, PublishBatch, ReplaceEvent, SetSchedule, Settle,
    Settlements, Stage, StoredEvent, Transact,
};
use super::logs::{AdvertiseKafka, DescribeLogs, Fetched, ListOffset, fetched};
use super::subscriptions::{Subscribe, SubscribeTopics};
use crate::api::internal::{self, *};
use crate::drain::CallClass;

/// A call of the API.
pub trait Call: Into<Request> {
    type Reply;

    /// Extracts the reply. Returns `None` for the response to another kind of call.
    fn reply(response: Response) -> Option<Self::Reply>;
}

/// Defines [`Request`] and [`Response`] with one variant per call. A row ends with the conversion of its
/// reply, if the working type differs.
macro_rules! calls {
    ($($call:ident -> $reply:ty $(= $convert:expr)?;)*) => {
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

            /// Returns the class that determines whether a draining node accepts the call.
            pub fn class(&self) -> CallClass {
                internal::Request::from(self.clone()).class()
            }
        }

        impl From<Request> for internal::Request {
            fn from(request: Request) -> Self {
                match request {
                    $(Request::$call(call) => Self::$call(call.into()),)*
                }
            }
        }

        impl Response {
            /// Unstable: returns `None` for the reply to a call that version 0.2.0 lacks.
            #[doc(hidden)]
            pub fn from_working(response: internal::Response) -> Option<Self> {
                match response {
                    $(internal::Response::$call(reply) => {
                        $(let reply = $convert(reply);)?
                        Some(Self::$call(reply))
                    })*
                    _ => None,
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
    CreateTopic -> Arc<KnownTopic>;
    ListTopics -> Vec<Arc<KnownTopic>>;
    DescribeTopics -> Vec<TopicState>;
    AlterTopic -> Arc<KnownTopic>;
    PauseTopic -> Arc<KnownTopic>;
    DeleteTopic -> DeletedCounts;
    SplitTopic -> TopicSplit;
    SelectPartition -> Selected;
    DescribePartitions -> Vec<SelectedState>;
    RunRetention -> Retained;

    Publish -> Receipt;
    PublishBatch -> Vec<Result<Receipt, String>> = receipts;
    ReplaceEvent -> Replaced;
    CancelEvents -> u64;
    RescheduleEvents -> Rescheduled;
    GetScheduled -> StoredEvent = StoredEvent::from;
    ListScheduled -> Page<StoredEvent> = page;
    ListEvents -> Page<ListedEvent> = page;
    DescribeEvents -> Described;
    WatchEvent -> ();
    Replay -> ();
    SyncPartition -> ();
    InspectEvent -> Inspected = Inspected::from;
    ListDue -> Page<StoredEvent> = page;
    Tail -> ();

    CreateGroup -> ();
    AlterGroup -> ();
    PauseGroup -> ();
    SeekGroup -> Vec<Sought>;
    DeleteGroup -> DeletedGroup;
    Subscribe -> ();
    SubscribeTopics -> ();
    SetCredits -> ();
    Claim -> Vec<Delivered> = claimed;
    ClaimTopics -> Vec<Delivered> = claimed;
    Settle -> Settlements = Settlements::from;
    ListDead -> Page<Letter> = page;
    GetDead -> Letter = Letter::from;
    ResolveDead -> u32;
    RedriveMatching -> ();

    SetSchedule -> Schedule;
    ListSchedules -> Vec<Schedule> = schedules;
    PauseSchedule -> Schedule;
    DeleteSchedule -> ();
    TriggerSchedule -> Receipt;
    Backfill -> Backfilled;

    SetEndpoint -> Endpoint;
    RemoveEndpoint -> ();
    ListEndpoints -> Vec<EndpointState>;
    ScheduleWebhook -> ScheduledWebhook;
    GetClock -> ClusterTime;
    AdvanceClock -> ClusterTime;

    ClusterStatus -> ClusterState;
    TransferLeader -> ();
    ChangeNodes -> ();
    DescribePlacement -> PlacementReport;
    ChangePlacement -> PlacementReport;
    Backup -> ();
    Restore -> RestoreProgress;

    Authorize -> ();
    WatchCredential -> ();
    Administer -> ();
    GetJwtIssuer -> Option<JwtIssuer>;
    SetJwtIssuer -> ();
    EnableAccess -> Token;
    DisableAccess -> ();
    DescribeAccess -> AccessDescription = AccessDescription::from;
    SetIdentity -> ();
    ListIdentities -> Page<(String, Identity)> = identities;
    DeleteIdentity -> ();
    CreateToken -> Token;
    ListTokens -> Vec<Token>;
    RevokeToken -> Token;
    SetScramKeys -> Token;
    GetScramKeys -> Vec<Token>;

    AdvertiseKafka -> ();
    DescribeLogs -> LogDirectory = LogDirectory::from;
    CreateLog -> Result<CreatedLog, LogError> = log_result;
    ConfigureLog -> Result<(), LogError> = log_result;
    GrowLog -> Result<(), LogError> = log_result;
    TruncateLog -> Result<u64, LogError> = log_result;
    Produce -> Vec<Result<Option<u64>, LogError>> = log_results;
    Fetch -> Vec<Result<Fetched, LogError>> = fetched;
    ListOffset -> Option<(u64, i64)>;

    JoinKafkaGroup -> Verdict<Generation>;
    SyncKafkaGroup -> Verdict<Assigned>;
    KafkaHeartbeat -> Verdict<()>;
    LeaveKafkaGroup -> Verdict<Vec<Verdict<()>>>;
    CommitOffsets -> Verdict<Vec<Verdict<()>>>;
    DescribeKafkaGroup -> Option<KafkaGroupState>;
    ListKafkaGroups -> Vec<KafkaGroup>;
    DeleteKafkaGroup -> Verdict<()>;

    Transact -> Staged;
    BeginTransaction -> ();
    Stage -> Staged;
    EndTransaction -> ();
    Handshake -> Link;
    InitProducer -> Verdict<ProducerEpoch>;
    AddToTransaction -> Verdict<u64>;
    StageOffsets -> Verdict<()>;
    EndKafkaTransaction -> Verdict<()>;
    ListPrepared -> Vec<PreparedTransaction>;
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

impl Item {
    /// Unstable: returns `None` for an item that version 0.2.0 lacks.
    #[doc(hidden)]
    pub fn from_working(item: internal::Item) -> Option<Self> {
        use internal::Item as Working;
        Some(match item {
            Working::Opened => Self::Opened,
            Working::Deliveries(deliveries) => Self::Deliveries(converted(deliveries)),
            Working::Fate(fate) => Self::Fate(fate),
            Working::Replayed(rows) => {
                Self::Replayed(rows.into_iter().map(|(seq, event)| (seq, event.into())).collect())
            }
            Working::Synced { events, next_seq } => Self::Synced { events: converted(events), next_seq },
            Working::Redriven(progress) => Self::Redriven(progress),
            Working::Cancelling(_) | Working::Backfilling { .. } | Working::Unavailable(_) => return None,
            Working::MembershipStep(step) => Self::MembershipStep(step),
            Working::Record(record) => Self::Record(Box::new(BackupRecord::from_working(*record)?)),
        })
    }
}

fn converted<T, U: From<T>>(rows: Vec<T>) -> Vec<U> {
    rows.into_iter().map(U::from).collect()
}

fn page<T, U: From<T>>(page: Page<T>) -> Page<U> {
    Page { rows: converted(page.rows), next: page.next }
}

fn identities(page: Page<(String, Identity, Allotment)>) -> Page<(String, Identity)> {
    Page {
        rows: page.rows.into_iter().map(|(name, identity, _)| (name, identity)).collect(),
        next: page.next,
    }
}

fn schedules(rows: Vec<ListedSchedule>) -> Vec<Schedule> {
    rows.into_iter().map(|row| row.schedule).collect()
}

fn claimed(claimed: Claimed) -> Vec<Delivered> {
    converted(claimed.deliveries)
}

fn receipts(results: Vec<Result<Receipt, Refused>>) -> Vec<Result<Receipt, String>> {
    results.into_iter().map(|result| result.map_err(|refused| refused.to_string())).collect()
}

fn log_results<T>(results: Vec<Result<T, internal::LogError>>) -> Vec<Result<T, LogError>> {
    results.into_iter().map(log_result).collect()
}
