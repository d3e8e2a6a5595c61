//! Words the errors of the replicated applications for clients.
//!
//! The `Display` texts of these errors in `chronon-core` must stay the same between releases. Those
//! that are unclear on their own are reworded here, from the typed values.

use chronon_db::builtin::BuiltinError;
use chronon_db::catalog::CatalogError;
use chronon_db::events::{EventsError, Refusal, STAGED_MAX};

/// Returns the message for a rejected command.
pub(crate) fn of_error(error: &BuiltinError) -> String {
    match error {
        BuiltinError::Catalog(error) => of_catalog(error),
        BuiltinError::Events(error) => of_events(error),
        other => other.to_string(),
    }
}

/// Returns the message for a command that a partition has rejected.
pub(crate) fn of_events(error: &EventsError) -> String {
    match error {
        EventsError::OtherTopic { topic, .. } => {
            format!("topic {} was deleted and created again; try again", topic.topic)
        }
        EventsError::StalePlan(schedule) => {
            format!("schedule {schedule} was changed concurrently; try again")
        }
        EventsError::OtherOptions { group, others } => {
            format!(
                "consumer group {group} was made with {others}; omit these options, or first change the group's \
             attempts (0 means no limit), timeout or backoff with `groups.update` in a client or \
             PATCH /v1/topics/TOPIC/groups/GROUP; another mode or filter needs a new group, which gets the \
             retained events again"
            )
        }
        EventsError::HasMembers { group, members } => format!(
            "consumer group {group} still has members ({members}); stop its consumers first, or force the deletion"
        ),
        EventsError::TooMany { what, max } => format!("the limit of {max} {what} has been reached"),
        EventsError::UnknownEvent(id) => {
            format!("no such event: {id} was never published, or is no longer retained")
        }
        other => other.to_string(),
    }
}

/// Returns the message for an event that a partition has rejected.
pub fn of_refusal(refusal: &Refusal) -> String {
    match refusal {
        Refusal::IdInTransaction => {
            "an open transaction has this message id; try again when it has ended".to_owned()
        }
        Refusal::TooManyStaged => format!(
            "the partition has reached its limit of {STAGED_MAX} events in open transactions; commit more often"
        ),
        Refusal::ExpiresTooEarly => {
            "expires_ts must be later than both schedule_ts and the current time".to_owned()
        }
        Refusal::TooManyPending { max } => format!(
            "the topic has reached its limit of {max} events that are not due yet; publish later, or raise pending_max \
             with `chronon topic alter`"
        ),
        Refusal::TooManyIds { max } => format!(
            "the topic has reached its limit of {max} message ids, and can forget none, because their events are \
             unfinished or it is strict about its deduplication window; publish later, or raise dedup_ids_max with `chronon topic alter`"
        ),
        _ => refusal.to_string(),
    }
}

pub(crate) fn of_catalog(error: &CatalogError) -> String {
    match error {
        CatalogError::Exists { name, partitions } => format!(
            "topic {name} already exists with a partition count of {partitions}, which only `chronon topic split` can raise"
        ),
        CatalogError::Going(name) => format!("topic {name} is being deleted; its name can be reused once the deletion has finished"),
        CatalogError::BadEndpoint(why) => format!("invalid endpoint: {why}"),
        CatalogError::EndpointStays(name) => format!(
            "endpoint {name} cannot switch between ordered and unordered delivery, or between a URL and a topic; \
             remove it, delete its consumer group, and create it again"
        ),
        CatalogError::TooManyEndpoints { max } => format!("the topic has reached its limit of {max} endpoints; remove one first"),
        CatalogError::TooMany => format!("{error}; delete one first"),
        CatalogError::NoNumbers => "the cluster has used up its topic numbers, which are never reused, so no more topics can be created".to_owned(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use chronon_db::builtin::BuiltinError;
    use chronon_db::catalog::CatalogError;
    use chronon_db::events::{EventsError, Refusal};

    use super::of_refusal;
    use crate::api::{ErrorCode, Field, Refused, Retry};
    use crate::scheduler::Failure;
    use crate::task::{encoded, refused};

    fn as_seen(error: impl Into<BuiltinError>) -> Refused {
        refused(&Failure::Refused(encoded(&error.into())))
    }

    #[test]
    fn a_reworded_error_keeps_its_kind_and_its_values() {
        let exists = as_seen(CatalogError::Exists { name: "orders".to_owned(), partitions: 3 });
        assert!(
            matches!(&exists, Refused::Invalid(fault) if fault.why.starts_with("topic orders already exists with a partition count of 3")),
            "{exists:?}"
        );
        let unknown = as_seen(EventsError::UnknownEvent("e1".to_owned()));
        assert!(
            matches!(&unknown, Refused::NotFound(why) if why.starts_with("no such event: e1 ")),
            "{unknown:?}"
        );
        assert!(of_refusal(&Refusal::TooManyPending { max: 7 }).contains("limit of 7 events"));
    }

    #[test]
    fn a_rejected_command_gets_a_code_a_field_and_a_retry_class() {
        let traits = |refused: Refused| (refused.code(), refused.field(), refused.retry());
        let late = as_seen(EventsError::NotScheduled("ready".to_owned()));
        assert_eq!(traits(late), (ErrorCode::NotScheduled, None, Retry::Never));
        let wide = as_seen(CatalogError::BadPartitions);
        assert_eq!(traits(wide), (ErrorCode::Invalid, Some(Field::Partitions), Retry::Never));
        let silent = refused(&Failure::Unavailable(String::new()));
        assert_eq!(traits(silent), (ErrorCode::Unavailable, None, Retry::OutcomeUnknown));
    }

    #[test]
    fn plain_errors_and_those_of_chronosdb_are_unchanged() {
        assert_eq!(as_seen(CatalogError::UnknownTopic("t".to_owned())).to_string(), "no such topic: t");
        assert_eq!(of_refusal(&Refusal::NoMessageId), "message_id is required");
    }
}
