//! The error codes of Kafka's protocol that Chronon gives. A test of the front end checks the table.

macro_rules! codes {
    (retriable { $($retriable:ident = $retriable_number:literal,)* } other { $($other:ident = $number:literal,)* }) => {
        #[derive(Clone, Copy, Debug, Eq, PartialEq)]
        #[non_exhaustive]
        pub enum Code {
            $($retriable,)*
            $($other,)*
        }

        impl Code {
            pub const ALL: &[Self] = &[$(Self::$retriable,)* $(Self::$other,)*];

            /// Returns the number on the wire.
            pub fn code(self) -> i16 {
                match self {
                    $(Self::$retriable => $retriable_number,)*
                    $(Self::$other => $number,)*
                }
            }

            /// Returns true if the protocol tells clients to send the request again.
            pub fn is_retriable(self) -> bool {
                matches!(self, $(Self::$retriable)|*)
            }
        }
    };
}

codes! {
    retriable {
        CorruptMessage = 2,
        UnknownTopicOrPartition = 3,
        LeaderNotAvailable = 5,
        NotLeaderOrFollower = 6,
        RequestTimedOut = 7,
        ReplicaNotAvailable = 9,
        CoordinatorNotAvailable = 15,
        NotCoordinator = 16,
        NotEnoughReplicas = 19,
        FetchSessionIdNotFound = 70,
        ElectionNotNeeded = 84,
        UnstableOffsetCommit = 88,
        UnknownTopicId = 100,
        ShareSessionNotFound = 122,
        InvalidShareSessionEpoch = 123,
    }
    other {
        UnknownServerError = -1,
        OffsetOutOfRange = 1,
        MessageTooLarge = 10,
        OffsetMetadataTooLarge = 12,
        InvalidTopicException = 17,
        RecordListTooLarge = 18,
        InvalidRequiredAcks = 21,
        IllegalGeneration = 22,
        InconsistentGroupProtocol = 23,
        InvalidGroupId = 24,
        UnknownMemberId = 25,
        InvalidSessionTimeout = 26,
        RebalanceInProgress = 27,
        InvalidCommitOffsetSize = 28,
        TopicAuthorizationFailed = 29,
        GroupAuthorizationFailed = 30,
        ClusterAuthorizationFailed = 31,
        UnsupportedVersion = 35,
        TopicAlreadyExists = 36,
        InvalidPartitions = 37,
        InvalidReplicationFactor = 38,
        InvalidReplicaAssignment = 39,
        InvalidConfig = 40,
        InvalidRequest = 42,
        UnsupportedForMessageFormat = 43,
        PolicyViolation = 44,
        OutOfOrderSequenceNumber = 45,
        InvalidProducerEpoch = 47,
        InvalidTxnState = 48,
        InvalidProducerIdMapping = 49,
        InvalidTransactionTimeout = 50,
        ConcurrentTransactions = 51,
        TransactionalIdAuthorizationFailed = 53,
        LogDirNotFound = 57,
        UnknownProducerId = 59,
        NonEmptyGroup = 68,
        GroupIdNotFound = 69,
        UnsupportedCompressionType = 76,
        MemberIdRequired = 79,
        GroupMaxSizeReached = 81,
        FencedInstanceId = 82,
        NoReassignmentInProgress = 85,
        GroupSubscribedToTopic = 86,
        InvalidRecord = 87,
        ProducerFenced = 90,
        TransactionalIdNotFound = 105,
        MismatchedEndpointType = 114,
        InvalidRecordState = 121,
    }
}
