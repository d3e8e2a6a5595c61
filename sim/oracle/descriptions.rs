//! One-sentence descriptions of the invariants, shown to the user when a run fails.
//!
//! The names are released and cannot change. If two are easy to confuse, each description ends by
//! saying what the other one checks.

/// Returns a sentence that states what the named invariant guarantees, or `None` if there is no
/// such invariant.
pub fn promise_of(invariant: &str) -> Option<&'static str> {
    DESCRIPTIONS.iter().find(|(name, _)| *name == invariant).map(|(_, promise)| *promise)
}

const DESCRIPTIONS: &[(&str, &str)] = &[
    ("AbdicateQuiet", "a primary that has given up its view never claims to lead that view again"),
    ("AckedSurvives", "every acknowledged command is applied on every replica once the faults have stopped"),
    ("Addressed", "every message and reply is addressed to a node or client that exists"),
    (
        "AmnesiacMute",
        "a node whose disk was wiped or rolled back detects this and stays silent under its old id",
    ),
    ("ApplyOnce", "each request in a session is executed once, at one op, however often it is retried"),
    (
        "ApplyPure",
        "applying the same event to the same state always gives the same reply, side effects and new \
         state",
    ),
    ("ArchiveAgree", "an archive chunk is identical on every disk and holds only committed entries"),
    ("ArchiveDurable", "a node reports an op as archived only when all chunks up to that op are durable"),
    ("Bounded", "every queue stays within its configured limit"),
    ("CancelWins", "an event that was cancelled before it was due never becomes ready"),
    ("CaughtUpToVote", "a new voter durably holds the log up to the entry that made it a member"),
    (
        "ChainMatch",
        "each log entry contains the hash of the previous one, so one hash identifies a whole log \
         prefix",
    ),
    ("Codec", "decoding an encoded message or backup record gives the original"),
    (
        "CommitWithinMatch",
        "a Raft follower adopts its leader's commit index only as far as their logs are known to match",
    ),
    (
        "CutOnlyAtConflict",
        "a Raft replica truncates its log only at a conflicting entry, or at one that cannot be committed",
    ),
    ("ElectedByQuorum", "a Raft node starts to lead a term once, with the votes of a majority"),
    (
        "OwnTermCommit",
        "a Raft leader commits and serves reads only after a majority holds an entry of its own term",
    ),
    ("PreVoteChangesNothing", "a Raft pre-vote changes no term and no vote"),
    ("VoteDurable", "a Raft vote is durable before another node learns of it"),
    ("VoteOnce", "a Raft voter votes for at most one candidate in a term, and never forgets that vote"),
    ("VoteUpToDate", "a Raft voter votes only for a log that is at least as up to date as its own"),
    ("CommittedImmutable", "the entry committed at an op never changes"),
    ("CommittedOnQuorum", "an entry is committed only once a quorum has held it durably"),
    (
        "ConfigEqualsLog",
        "every replica goes through the memberships that its group's log records, in log order",
    ),
    (
        "CreditRespected",
        "no consumer has more unacknowledged deliveries than its flow-control credits allow, or than \
         it asked for",
    ),
    (
        "DeadKept",
        "a dead-lettered side effect is listed with its last result until it is redriven or dropped",
    ),
    (
        "DedupHolds",
        "a message id is accepted once per deduplication window, and a duplicate returns the original's \
         offset",
    ),
    ("DurableMonotone", "the view numbers (view and log view) stored on a disk never decrease"),
    ("EffectEventually", "every committed side effect either takes effect or is reported as dead-lettered"),
    ("EffectFromCommit", "a side effect is executed only after the entry that emitted it is committed"),
    ("EffectOnce", "a side effect takes effect once at a receiver that deduplicates by idempotency key"),
    (
        "EndRecorded",
        "the result of a side-effect attempt is in the log before the worker is told that it is recorded",
    ),
    ("ErrorKeepsState", "a command that the application rejects leaves its state unchanged"),
    (
        "EvictDeterministic",
        "all replicas evict client sessions in the same order, and an evicted session executes nothing",
    ),
    (
        "ExpiryHolds",
        "an event is never delivered after it expires, and expires only by its expiry time or its \
         topic's retention limits",
    ),
    ("FailStop", "after a failed write, fsync barrier or allocation, a node halts and sends nothing more"),
    (
        "FaultySilent",
        "a replica does not acknowledge a corrupt entry, or report it as present, until it is repaired",
    ),
    (
        "FenceMonotone",
        "only the primary of a view uses that view's fencing token, and no receiver of side effects \
         accepts a token lower than an earlier one",
    ),
    (
        "FireBounded",
        "a timer wake-up in the log makes all due events ready for delivery, in order, up to the limit \
         per log entry",
    ),
    ("FireOnce", "an event becomes ready for delivery once, at one position in its topic's delivery order"),
    (
        "FloorContiguous",
        "a consumer group's floor (its oldest unfinished position) advances only past events that are \
         acknowledged or dead-lettered",
    ),
    ("FlushPrefix", "a journal flush is acknowledged only when every earlier flush is durable"),
    (
        "ForwardedOnce",
        "in the log, a topic accepts each forwarded event exactly once, however long that takes, \
         unless a user rewinds its source (ForwardArrivesOnce checks a whole topic)",
    ),
    ("FullDiskPrefix", "a full disk neither halts the node nor changes durable data"),
    ("GrantedOnce", "a side-effect attempt is assigned to one worker, once per fencing token"),
    ("HandedOverWhole", "the target of a leadership transfer holds the old primary's entire log"),
    (
        "GenerationHolds",
        "after a seek or a deletion of a consumer group, its earlier deliveries can no longer be \
         acknowledged and it starts at the new position; a deleted topic never reappears",
    ),
    (
        "Heals",
        "once the faults stop, each group elects one primary, its replicas converge, and a new request \
         succeeds",
    ),
    ("Intersect", "the quorum that starts a view overlaps every quorum that committed in an earlier view"),
    (
        "KeptInOrder",
        "retained events are listed in the order in which they became ready, from any position or time",
    ),
    (
        "KeyOrder",
        "each ordering key has at most one unacknowledged delivery, and no event overtakes an earlier \
         one with the same key",
    ),
    ("KeyStable", "all attempts at a side effect share one idempotency key, which no other side effect has"),
    ("LeaderComplete", "a new view starts with a log that holds every entry committed before"),
    (
        "LearnerNeverCounts",
        "a learner (non-voting replica) never becomes primary and never sends DoViewChange",
    ),
    ("Linearizable", "each operation takes effect at one instant between its request and its reply"),
    (
        "LogView",
        "a replica's log view (the last view whose log it adopted) never exceeds the view, and equals \
         it outside a view change",
    ),
    ("ManifestFresh", "a node boots from its newest durable manifest"),
    (
        "NackSound",
        "a replica never reports that it never had (nacks) a log entry that it once held and lost to \
         corruption",
    ),
    ("NeverEarly", "no event is ready for delivery before its due time, measured by the log's timestamps"),
    ("NeverPanics", "the application never panics on a command or query"),
    ("NeverSilent", "every accepted event is in exactly one state, which a query can report"),
    ("NoCommittedTruncate", "no replica truncates a copy of an entry that a commit depends on"),
    ("NoGap", "a disk holds every log entry up to the commit number that is stored on it"),
    (
        "NoStartAfterAck",
        "a node never retries a side effect that it knows has ended, unless an operator redrives it",
    ),
    (
        "NoStraddle",
        "after sending DoViewChange for a view, a replica acknowledges nothing in an earlier view",
    ),
    ("OnePrimary", "at most one node ever leads a view"),
    ("OrdinalWins", "of two journal records for one op, recovery uses the later one, wherever it is stored"),
    ("OwnAcks", "a commit requires acknowledgements from a quorum in the same view"),
    (
        "OwnerOnly",
        "an event changes state only through the consumer, publisher or timer that is entitled to change \
         it",
    ),
    (
        "PanicHalts",
        "an application panic halts only its own group, on every replica at the same event, until an \
         operator skips that event",
    ),
    (
        "PauseHolds",
        "in the log, a consumer group gets no deliveries while it or its topic is paused (TopicPauseHolds \
         checks what users receive)",
    ),
    (
        "PlannedOnce",
        "each occurrence of a recurring schedule is created once and cancelled with its schedule, and \
         the next batch of occurrences is requested in time",
    ),
    ("ReadAsOf", "every query, stale or not, returns the state as of the op that it reports"),
    ("ReadFresh", "a linearizable query reflects everything that was committed before it began"),
    ("ReplyOnlyCommitted", "a reply reports only the outcome of a committed entry"),
    ("RestoreKeepsState", "a state restored from a snapshot behaves like the state that wrote the snapshot"),
    (
        "RetainedReadable",
        "a retained archived log entry can be read by op and by time, exactly as it was committed",
    ),
    ("RotNotTruncated", "recovery never drops an acknowledged entry, even if the journal is corrupt"),
    ("RotRepaired", "a running node rewrites every log entry on its disk that it finds corrupt"),
    ("SameReply", "a retried request gets the first answer again, byte for byte"),
    (
        "SchemaKnown",
        "a new version of the application's data format (schema) is activated only when every node in \
         the group supports it",
    ),
    (
        "SendImpliesDurable",
        "a replica makes its state durable before it sends a message that depends on that state",
    ),
    ("SnapshotAgree", "snapshots of a group at one op are the same bytes on every disk"),
    (
        "SnapshotAtomic",
        "the snapshot that a manifest names is complete and readable, unless a fault corrupted it",
    ),
    (
        "SpaceReturned",
        "a node deletes unreferenced archive chunks, and reports a full disk only while it lacks space \
         (SpaceReturns checks the groups that it has left)",
    ),
    (
        "StallNamed",
        "a group that stalls after more faults than the design tolerates reports a log entry that no \
         voter holds",
    ),
    ("StateSafety", "replicas that applied the same op are in the same state"),
    ("TerminalStays", "a delivery stays in its final state, unless an operator redrives or discards it"),
    ("TimeBounded", "a log entry's timestamp agrees with the clocks of a majority of its group's voters"),
    (
        "TimeMonotone",
        "each log entry has a later timestamp than the previous one, even across views, unless an operator sets the time back",
    ),
    ("AdvanceWaits", "an advance of a development node's clock waits for each subscription that has opened"),
    (
        "JumpWaits",
        "a large jump of the clocks moves no log's time until an operator accepts it, and an outage needs none",
    ),
    (
        "RebuildKeeps",
        "a group that is rebuilt keeps every commit that a survivor holds, and its survivors agree and go on",
    ),
    (
        "WebhooksApart",
        "the id of a webhook belongs to its identity and origin, or to its tenant, also beyond the limit of origins; only \
         an administrator allows public hosts",
    ),
    (
        "OutageNamed",
        "while a consensus group is down, a tail, replay, seek, replacement, webhook or backup either serves the other \
         partitions and names the rest, or changes nothing; a tail then catches up, with each event once",
    ),
    (
        "KafkaHabitsHold",
        "a producer outlives its topic, a log follows the cluster's settings, and a queue keeps what a Kafka group has \
         yet to read",
    ),
    (
        "LimitsExact",
        "a call at a documented limit succeeds, and a call one step beyond it is refused for good and makes no consumer group",
    ),
    (
        "RebuildServes",
        "after a rebuild, each new event arrives once under a new number and a higher token, whatever the groups have \
         lost; before it, answers name exactly the partitions that are down",
    ),
    (
        "LateAckHolds",
        "an acknowledgement that comes after its timeout is accepted exactly if no later \
         delivery attempt has begun",
    ),
    (
        "UnbegunIsFree",
        "a delivery that a consumer hands back before processing it does not count against the attempt \
         limit",
    ),
    (
        "FateIsTrue",
        "the replicated state reports the status of each event and delivery that follows from the log \
         (FateTrue checks what brokers tell users)",
    ),
    (
        "PayloadKept",
        "the archive never deletes the payload of a scheduled, ready or retained event (LoadKept counts \
         the events of a load test)",
    ),
    (
        "Undisturbed",
        "a view change starts only when a majority of the voters asks for it, or on a requested \
         leadership transfer",
    ),
    ("ViewChangeStable", "a replica reports the same log in every DoViewChange for one view"),
    (
        "WakeupMovesOn",
        "a timer wake-up either changes the application's state or is followed by a later wake-up time",
    ),
    ("Workload", "replies and states pass the workload's own checks"),
    (
        "BackoffHolds",
        "a failed side effect or delivery is retried when its backoff ends, neither earlier nor later",
    ),
    (
        "LeaseHolds",
        "an attempt or a delivery stays with its holder until its timeout or lease ends, and no longer",
    ),
    (
        "ResultIsTrue",
        "the log holds the result that an attempt's executor gave in time, and otherwise a failure",
    ),
    (
        "QueueMoves",
        "a primary that is able to prepare a queued command does so, unless it briefly waits for a leadership transfer or for rows from its peers",
    ),
    ("RefusalJustified", "a command or an event is refused exactly when it exceeds a limit"),
    (
        "QueryTimely",
        "a waiting query is answered when it has a result or times out, neither earlier nor later",
    ),
    ("ReadConfirmed", "a majority of the voters confirms the primary after each linearizable query begins"),
    (
        "SuspicionTimely",
        "a replica suspects its primary, steps down or gives up a view change only after its timeout, a backup suspects soon after it, and only recent requests start a view change",
    ),
    (
        "RetentionHolds",
        "events, dead letters and message ids are removed when they exceed a limit, oldest first, and not before",
    ),
    (
        "CreditUsed",
        "no event waits while a consumer has a free credit, unless a pause, a limit or its ordering key holds it back",
    ),
    (
        "RetriesTakeTurns",
        "events that keep failing alternate with new events, and are retried in the order in which their backoffs ended",
    ),
    (
        "SettingsHold",
        "a topic or consumer group has the settings and the position that its commands asked for",
    ),
    ("not deterministic", "the same seed always produces the same run"),
    // The end-to-end invariants of runs with brokers.
    (
        "AcceptedArrives",
        "every accepted event reaches each consumer group and endpoint whose filter it matches",
    ),
    (
        "AckEndsDelivery",
        "a consumer gets only the attempts that the log has granted, so none follows an acknowledgement",
    ),
    ("AttemptsTrue", "the attempts that a fate lists are those that the receiver saw, with their statuses"),
    ("BackupIsCut", "a backup equals the cluster at one instant, and tears no transaction or forward"),
    ("BalanceRests", "the balancer spreads the primaries evenly and then stops, once the faults have ended"),
    ("BuffersBounded", "a broker's responses, publishes and posts stay within their limits"),
    (
        "CompactionKeeps",
        "an event keeps its payload, keys, meta and options when archive compaction has moved it \
         (CompactionEnds checks Kafka's key compaction)",
    ),
    ("ConsumersProgress", "a consumer group with a working consumer settles all events, however slow it is"),
    ("CronOnce", "a schedule publishes each instant of its rule exactly once, and no other"),
    ("DeadOnRequest", "without an attempt limit, only a consumer's request makes a dead letter"),
    ("DrainEnds", "a draining broker starts no delivery or post, and finishes draining"),
    ("EndpointLimits", "a broker keeps to an endpoint's concurrency and rate, and no 422 opens its breaker"),
    ("EndpointRate", "all nodes together keep to an endpoint's rate, and serve a backlog near that rate"),
    (
        "FateTrue",
        "a broker knows every accepted event, and tells users a status from the time of their call \
         (FateIsTrue checks the replicated state)",
    ),
    ("FilterExact", "a consumer group gets no event that its filter does not match"),
    (
        "ForwardArrivesOnce",
        "a forwarded event arrives once in its target topic, across all partitions (ForwardedOnce checks one \
         partition)",
    ),
    (
        "EffectCaused",
        "each change of a setting, an event or a delivery has a call or a controller's duty as its cause",
    ),
    (
        "PostTrue",
        "an endpoint posts only the events that pass its filter, and each attempt after its backoff",
    ),
    ("RefusalCaused", "a broker calls a request invalid or unknown only for a cause"),
    ("ReplyTrue", "a reply shows a state from the time of its call, and a confirmed change is in the logs"),
    ("RightsHold", "a call founds a consensus group only if its credential has the right to"),
    ("EventLimits", "an event beyond a documented limit is refused, and never stored"),
    ("GonePauses", "a 410 stops the posts of an endpoint until an operator resumes it"),
    (
        "KeyPlacement",
        "the events and occurrences of a key go to one partition, and a batch keeps its order there",
    ),
    (
        "NodeChangeHolds",
        "a confirmed change of nodes is in force in every group or in the placement map, and none happens unasked",
    ),
    ("NodeLeaves", "a confirmed removal takes one node out of every group"),
    ("NodeRefusalTrue", "a broker refuses a change of nodes only for a cause, and then changes nothing"),
    ("NotBeforeDue", "no consumer receives an event before its due time"),
    ("OneWebhookKey", "all posts of an event have one idempotency key, which no other event has"),
    (
        "PartitionsConverge",
        "every partition reaches the catalog's configuration of its topic, or is deleted with it",
    ),
    ("PatternExact", "a subscription to a pattern gets the events of the matching topics, and of no other"),
    (
        "PayloadIntact",
        "every delivery and post has the payload, key and meta that were published under its id",
    ),
    ("PublishOnce", "each accepted event has a call of its own, so no broker's retry stores it twice"),
    ("ReadsComplete", "a replay or a paged listing shows each event that was there throughout, once"),
    ("RepliesFollow", "a stream reports once and first that it is open"),
    ("RestoreContinues", "a restore keeps delivery keys, raises fencing tokens, and lets schedules catch up"),
    (
        "RestoreEqualsBackup",
        "a backup holds a topic's events and settings, and a restored topic equals its backup",
    ),
    ("RetryAfterRests", "a broker posts nothing to an endpoint for the time that `Retry-After` asks"),
    ("RightsNeeded", "no call succeeds and no stream goes on without every right that the manual requires"),
    ("RightsSuffice", "no broker refuses a caller who has held the right since before the call"),
    ("ScheduleOptionsHold", "a schedule keeps to its start, end, count, jitter and catch-up policy"),
    ("RouteStable", "a partition never changes its group"),
    ("SecretsHidden", "no listing, delivery or fate shows the value of a custom header"),
    (
        "TopicPauseHolds",
        "a confirmed pause of a topic is in force in every partition (PauseHolds checks its effect)",
    ),
    ("UsersServed", "the calls of publishers and operators succeed once the faults have ended"),
    ("ValidAccepted", "a broker never rejects a valid event or schedule as invalid"),
    (
        "WebhookAsAsked",
        "a post has the URL, secrets, headers and timeout that its call or endpoint gave, whatever a publisher writes",
    ),
    ("WindowHolds", "a claim or a subscription gets no more deliveries than it asked for"),
    ("WithdrawnStays", "no event stays scheduled after its cancel or replacement was confirmed"),
    (
        "DropOnlyWhenReplaced",
        "a voter deletes its replica only after a majority of its successors is in the next epoch",
    ),
    (
        "DroppedNeverVotes",
        "a node that gets a dropped group again votes in no epoch in which it voted before",
    ),
    ("FoundedOnce", "a group id is founded once, and never used again"),
    (
        "LoadKept",
        "a topic under full load stores every accepted event, and no more than were sent (PayloadKept \
         checks the archive)",
    ),
    ("OneMoveAGroup", "a group has one learner at most, and a node is the learner of one group at most"),
    (
        "PlacementSettles",
        "after the faults, every group has its voters on active nodes, and a zone's nodes differ by one replica",
    ),
    ("RetiredEmpty", "no partition is routed to a retired group"),
    (
        "SpaceReturns",
        "under placement, a node deletes the replicas and archives of the consensus groups that it has \
         left (SpaceReturned checks the groups that it holds)",
    ),
    (
        "MoveChosen",
        "placement moves a replica to a working node, in a zone with the fewest of its group's voters",
    ),
    ("ZonesApart", "after the faults, a group's voters are in as many zones as possible"),
    ("AcknowledgedRead", "every record of an acknowledged batch is read, unless its topic may remove it"),
    (
        "BoundsNeverFall",
        "a log's start and end never fall, and its end covers all that was acknowledged or read. Only an open \
         transaction keeps its stable offset below that",
    ),
    ("ClientsRecover", "after the faults, every producer writes again and every group reaches the end"),
    (
        "CompactionEnds",
        "after the faults, key compaction leaves each Kafka key with one value at most and no tombstone \
         (CompactionKeeps checks archive compaction)",
    ),
    ("FailureIsFinal", "a write that was aborted, or refused with a definite error, has no effect"),
    ("FetchFits", "a fetch below the end makes progress, and only its first batch exceeds a limit"),
    ("LastValueKept", "key compaction removes only superseded records and old tombstones"),
    ("LateEndRefused", "a delayed request never ends a later transaction"),
    ("LogStartJustified", "a log's start rises only by truncation or retention, and retention does act"),
    (
        "NoWriteCycle",
        "all partitions agree on one order of batches and of the transactions that get their offsets at the commit",
    ),
    ("OffsetOnce", "producers and readers all see the same record at an offset"),
    ("OffsetsKept", "a Kafka group's offset is that of its last commit"),
    ("OneOwner", "a generation gives each partition to one member"),
    ("OnlyCommittedRead", "nobody sees a record or an offset of an open, aborted or refused write"),
    (
        "ConnectionOrder",
        "a Kafka connection passes on a partition's batches in order, one call at a time, and claims only the transactions that it has seen",
    ),
    (
        "ErrorCodeTrue",
        "a Kafka producer's answer follows from the broker's replies: written, unknown, to be repeated or refused",
    ),
    ("ProducerOrder", "a partition has a producer's unscheduled records in the order of their sending"),
    ("ReadsInOrder", "a fetch never goes back, and skips only what key compaction has removed"),
    ("RecordIntact", "a record has the key, value, headers and timestamp that were sent"),
    ("RecordOnce", "a record has one offset despite retries, and a message id has one record"),
    ("TimeSearchExact", "a search by time finds the first matching record"),
    (
        "TransactionWhole",
        "if a transaction is acknowledged or any part of it is seen, all of its records appear",
    ),
    (
        "TransformedOnce",
        "offsets or acknowledgements commit with their outputs, so each input has one output",
    ),
    ("ZombieFenced", "calls of an earlier epoch, an earlier generation or a replaced static member fail"),
    ("HistoryStored", "each object that a group records holds the commands of its part of the log"),
    ("IdleRests", "a cluster without users stops writing, but for timers and the leases of endpoints"),
    (
        "Isolated",
        "a bad event, a backlog, a full topic, a greedy client or a silent group delays only itself",
    ),
    (
        "LogChosen",
        "a VSR view starts with the newest log of a quorum, and drops only entries with a nack quorum",
    ),
    ("LogCost", "the entries and the bytes of the log are in proportion to the events"),
    ("QuotaExact", "a quota or a rate refuses or delays a call only when it is used up, and then does"),
    ("ReadCost", "the reads of the log and their bytes are in proportion to the events that brokers deliver"),
    (
        "RecallHolds",
        "work that waits at a broker is not done long after a pause, expiry, seek, change or cancel",
    ),
    ("SchemaActivates", "every group of the brokers gets the newest schema once all nodes support it"),
    ("WriteCost", "the bytes that a node writes are in proportion to the events and the entries"),
    ("DeathCaused", "placement declares a node dead only after it has been silent for `replace_after`"),
    (
        "LeaseFresh",
        "a claim that has been slow renews a lease or drops it, and hands out none that has run out",
    ),
    (
        "CoordinatorTrue",
        "each verdict, rebalance and timeout of the coordinator follows from its commands and their times",
    ),
    ("NothingLeaks", "a broker without calls and topics holds no task, session, member, slot or buffer"),
    (
        "NothingWaits",
        "until a fault strikes, brokers answer, deliver, plan and resolve at once, and ask for no retry without a race",
    ),
    (
        "InspectionTrue",
        "an offline inspection of an undamaged disk finds its snapshots, archives and journal intact",
    ),
    (
        "ScrubMends",
        "after a whole pass of the scrub, an offline inspection finds no damage on a member's corrupted disk",
    ),
    (
        "RowsLeave",
        "every row can move to disk, unless a delivery, a window, a singleton or a shared id pins it",
    ),
    (
        "ReportsTrue",
        "a broker reports each delivery, each refused credential or quota, and each change of the access state",
    ),
    (
        "LoansHold",
        "a payload that a chunk leaves in the journal is durable there for as long as the chunk is listed",
    ),
    (
        "EnrolmentHolds",
        "an enrolled node has an unused id, dismisses the node that it replaces, and brings a small cluster towards three replicas",
    ),
    ("GroupAlike", "a consumer group of a whole topic has the same mode and filter in all of its partitions"),
    (
        "GroupLimitsHold",
        "a consumer group keeps to its limits of concurrency and rate, and each flow to its own",
    ),
    (
        "StepsWait",
        "a final step waits for the earlier steps of its key, a task or a flow for its own limit, and no call for anything else",
    ),
    ("FlowsTakeTurns", "the flows of one priority take turns, and each delivers its oldest event first"),
    (
        "PriorityHolds",
        "a more urgent priority goes first, but at most 8 times in a row while a later one waits",
    ),
    (
        "JobTimeoutHolds",
        "an attempt fails at its timeout whatever its renewals, and cannot be acknowledged afterwards",
    ),
    (
        "SingletonHolds",
        "a consumer group skips an event exactly if it has not finished an earlier one with the same singleton key",
    ),
    (
        "NoticeQueued",
        "a partition queues one notice of each dead letter for its failure topic. `NoticeOnce` checks the publishing",
    ),
    (
        "NoticeOnce",
        "a broker publishes each queued notice once, and drops none before. `NoticeQueued` checks the queue",
    ),
    (
        "OutcomeKept",
        "a partition keeps the result, worker, duration and stack trace of each settlement that took effect",
    ),
    ("AcksRestored", "a restored transaction acknowledges the restored events that it had acknowledged"),
    (
        "LimitsDivided",
        "the partitions of a topic together never hold more than the limits of a consumer group, a flow or a task, and a split tells each of them",
    ),
    ("SnapshotRestores", "a snapshot of a group of events restores exactly the state that it was taken from"),
];

#[cfg(test)]
mod tests {
    use super::promise_of;

    #[test]
    fn every_invariant_of_an_oracle_has_a_description() {
        for oracle in crate::oracle::all() {
            for name in oracle.invariants() {
                assert!(promise_of(name).is_some(), "{name} has no description");
            }
        }
        assert!(crate::oracle::OF_THE_WORLD.iter().all(|name| promise_of(name).is_some()));
        assert_eq!(promise_of("Nonsense"), None);
    }
}
