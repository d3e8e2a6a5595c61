//! The outcomes of events, deliveries and consumers that a run counts. Scenarios can require them
//! by name.

/// An outcome of an event, a delivery or a consumer group member.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum EventFate {
    /// An event was accepted.
    Accepted,
    /// An event's message id was already known.
    Duplicate,
    /// A scheduled event became ready at its due time.
    Fired,
    /// A wake-up came a second or more after the previous entry.
    Quiet,
    /// A publisher cancelled an event.
    Cancelled,
    /// A cancel or reschedule was rejected because the event was already ready.
    TooLate,
    /// An event was rescheduled to a future time.
    Rescheduled,
    /// An event was rescheduled to a past time.
    RescheduledToThePast,
    /// An audit found ready events in a topic without consumers.
    Unattended,
    /// An audit found a consumer group that lags by 50 events or more.
    Behind,
    /// A consumer acknowledged an event.
    Acknowledged,
    /// An event was redelivered.
    Retried,
    /// A settlement was rejected because its attempt was not the open one.
    Stale,
    /// A member released a delivery before processing it.
    GivenBack,
    /// A consumer group dead-lettered an event.
    Dead,
    /// A dead letter was redriven or discarded.
    Revived,
    /// A member was removed because its lease expired.
    Lost,
    /// A member detached.
    Left,
    /// An event reached its expiry time before it was settled.
    Expired,
    /// The next occurrences of a recurring schedule were accepted.
    Planned,
    /// A consumer claimed a delivery and received it.
    Claimed,
    /// A member attached with zero credits, to stop deliveries for a while.
    HeldOff,
    /// Retention deleted an event that some consumer group had not settled.
    LetGo,
    /// A consumer group or a topic was paused.
    Paused,
    /// A seek moved a consumer group.
    Sought,
    /// A consumer group was deleted.
    GroupDeleted,
    /// A topic was deleted.
    TopicDeleted,
    /// An event that a consumer group had already finished was restored from a backup.
    Restored,
    /// An event duplicated a message id that was restored from a backup without its event.
    DuplicateOfABackup,
    /// An event was forwarded from another topic.
    Forwarded,
    /// An event was forwarded again and recognized as a duplicate.
    ForwardedAgain,
    /// Compaction re-appended an event from the oldest part of the log.
    Carried,
}

impl EventFate {
    /// Every outcome with its name.
    pub const WORDS: [(Self, &'static str); 32] = [
        (Self::Accepted, "accepted"),
        (Self::Duplicate, "duplicate"),
        (Self::Fired, "fired"),
        (Self::Quiet, "quiet"),
        (Self::Cancelled, "cancelled"),
        (Self::TooLate, "too_late"),
        (Self::Rescheduled, "rescheduled"),
        (Self::RescheduledToThePast, "rescheduled_to_the_past"),
        (Self::Unattended, "unattended"),
        (Self::Behind, "behind"),
        (Self::Acknowledged, "acknowledged"),
        (Self::Retried, "retried"),
        (Self::Stale, "stale"),
        (Self::GivenBack, "given_back"),
        (Self::Dead, "dead"),
        (Self::Revived, "revived"),
        (Self::Lost, "lost"),
        (Self::Left, "left"),
        (Self::Expired, "expired"),
        (Self::Planned, "planned"),
        (Self::Claimed, "claimed"),
        (Self::HeldOff, "held_off"),
        (Self::LetGo, "let_go"),
        (Self::Paused, "paused"),
        (Self::Sought, "sought"),
        (Self::GroupDeleted, "group_deleted"),
        (Self::TopicDeleted, "topic_deleted"),
        (Self::Restored, "restored"),
        (Self::DuplicateOfABackup, "duplicate_of_a_backup"),
        (Self::Forwarded, "forwarded"),
        (Self::ForwardedAgain, "forwarded_again"),
        (Self::Carried, "carried"),
    ];

    /// Returns the name used in reports and in a scenario's expectations.
    pub fn word(self) -> &'static str {
        Self::WORDS.into_iter().find(|(fate, _)| *fate == self).map_or("", |(_, word)| word)
    }
}
