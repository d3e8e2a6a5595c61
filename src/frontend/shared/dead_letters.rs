//! The broker reads an empty selection as all dead letters, which a request must ask for by name.

use chronon_broker::api::{Field, RedriveMatching, Refused};

/// Requires either `all` or a selection.
pub(crate) fn check_all(all: bool, has_selection: bool) -> Result<(), Refused> {
    if all == has_selection {
        let why = "either select dead letters, as with `letters`, or set `all` to true";
        return Err(Refused::invalid_field(Field::Named("all"), why.to_owned()));
    }
    Ok(())
}

pub(crate) fn has_selection(call: &RedriveMatching) -> bool {
    !call.letters.is_empty()
        || !call.why_contains.is_empty()
        || !call.filter.is_empty()
        || call.died_from_ms.is_some()
        || call.died_before_ms.is_some()
}
