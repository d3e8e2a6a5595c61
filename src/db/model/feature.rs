//! The abilities that schemas add to the catalog and to the event database.

/// An ability that a consensus group has from some schema on. Test for it with `Schema::has`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Feature {
    /// Partitions record the status of every event and attempt, and accept `ExtendedCommand`.
    Fates,
    /// A consumer may acknowledge an attempt that has timed out.
    LateAcks,
    /// Partitions serve as Kafka logs, and take part in transactions.
    Logs,
    /// Retention that exceeds the work of one log entry continues in the next.
    ResumedRetention,
    /// A log removes its oldest event first, even if a later one is settled.
    OldestFirst,
    /// No command loses an occurrence of a recurring schedule.
    ScheduleContinuity,
    /// Commands may have [`Form::Tagged`](super::Form), and snapshots have it.
    TaggedForm,
    /// Events that keep failing take turns with new events.
    FairRetries,
    /// A consumer group records when a consumer last settled too late.
    StaleSettlements,
    /// Chunk files have an index of their events, and no release up to 0.2.0 opens the directory.
    IndexedChunks,
    /// Scheduled events do not count against the limit of message ids, unless the topic is strict.
    ScheduledIdsApart,
    /// The open deliveries of a group without order do not record their keys.
    GrantRuns,
    /// The catalog holds identities and tokens.
    AccessControl,
    /// Another access command always precedes the one that enables access control.
    AnnouncedAccess,
    /// The keys for JWTs may come from a URL.
    JwtKeysUrl,
    /// Identities have quotas of partitions and of dedicated groups.
    Allotments,
    /// The catalog coordinates Kafka groups and transactions.
    Coordinator,
    /// Producer ids follow the clock.
    TimedProducerIds,
    /// Endpoints have custom headers.
    EndpointHeaders,
    /// Topics have splits, settings and groups of their own.
    Layouts,
    /// The catalog assigns consensus groups to nodes.
    Placement,
    /// Nodes enrol under ids that are never reused, and change their addresses.
    Enrolment,
    /// The catalog marks unfinished restores, and takes identities and prepared transactions from a backup.
    WholeRestores,
    /// A log whose time is far ahead of the clocks takes no command, until an operator sets it back.
    TimeResets,
    /// A rebuilt group leaves the numbers unused that its lost entries may have given out.
    Rebuilds,
    /// Due events can be cancelled, and events and consumer groups have the options of jobs.
    Jobs,
    /// The coordinator has settings, deletes single offsets, and remembers deleted topics and who has staged offsets.
    KafkaSettings,
    /// Partitions keep what Kafka groups have yet to read, and take the producers of a deleted topic.
    LogHolds,
    /// Events and their ids can move to runs on disk.
    Runs,
    /// The payloads of settled events can move to object storage.
    History,
    /// A log gives the records of a transaction their offsets at once, and has a last stable offset.
    StableOffsets,
    /// Retention counts Kafka's records by their timestamps and their compressed size.
    RecordRetention,
    /// A wake-up uses the credits that retention has freed.
    GrantsAfterRetention,
    /// The holes in a restored log do not count as lag.
    HolesPassed,
    /// A refused batch stops the later ones of its producer, even if the partition does not know that producer.
    RefusalsKeepOrder,
    /// A transaction that has staged an id keeps it from a replacement, even after a split has moved its key.
    StagedIdsStay,
    /// The rules of schema 4, such as that the window of a message id begins when its event ends.
    SafeDefaults,
}
