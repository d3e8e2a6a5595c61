//! Time zone lookup. Every zone name that Chronon reads goes through [`zone`].

use jiff::tz::TimeZone;

use crate::Error;

/// Finds an IANA time zone, such as `Europe/Berlin`. Case and surrounding blanks do not matter.
///
/// # Errors
/// The zone table has no such name.
pub fn zone(name: &str) -> Result<TimeZone, Error> {
    let found = TimeZone::get(name.trim()).ok().filter(|zone| !zone.is_unknown());
    found.ok_or_else(|| {
        Error(format!("no such time zone: {name:?}; use an IANA name such as Europe/Berlin, or UTC"))
    })
}
