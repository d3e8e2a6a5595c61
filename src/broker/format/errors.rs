//! The arguments that the errors of the replicated applications blame.
//!
//! Sessions store these errors, which name an argument only in text. So that text never changes.

use chronon_db::builtin::BuiltinError;
use chronon_db::catalog::CatalogError;
use chronon_db::events::EventsError;

use crate::validate::Field;

/// Returns the argument for which a command was rejected, if a call has it.
pub(crate) fn blamed_field(error: &BuiltinError) -> Option<Field> {
    let (text, openings) = match error {
        BuiltinError::Catalog(CatalogError::BadName) => return Some(Field::Topic),
        BuiltinError::Catalog(CatalogError::BadPartitions | CatalogError::Exists { .. }) => {
            return Some(Field::Partitions);
        }
        BuiltinError::Catalog(CatalogError::BadEndpoint(why)) => (why, OF_ENDPOINTS),
        BuiltinError::Events(EventsError::BadName { what, .. } | EventsError::OutOfRange { what, .. }) => {
            (what, OF_PARTITIONS)
        }
        _ => return None,
    };
    openings.iter().find(|(opening, _)| text.starts_with(opening)).map(|(_, field)| *field)
}

const OF_ENDPOINTS: &[(&str, Field)] = &[
    ("its name ", Field::Name),
    ("its target ", Field::Target),
    ("its concurrency ", Field::Concurrency),
    ("its timeout ", Field::Timeout),
    ("its rate ", Field::Rate),
    ("it is left alone ", Field::BreakerFailures),
    ("it has at most ", Field::Headers),
    ("it has ", Field::Secrets),
];

const OF_PARTITIONS: &[(&str, Field)] = &[
    ("ack_timeout", Field::AckTimeout),
    ("filter", Field::Filter),
    ("the interval of a schedule", Field::Every),
    ("the payload of a schedule", Field::Payload),
];
