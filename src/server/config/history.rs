//! The keys by which settled events move to object storage.

use std::time::Duration;

use chronon_broker::io::HistorySettings;

use super::{ConfigError, Settings, get, parse_size};
use crate::object_store::is_url;

/// Reads the `history` keys. Returns the URL and the rules, or `None` if settled events stay on the nodes.
///
/// # Errors
/// [`ConfigError`] for an invalid value, or for another key without the URL.
pub fn history(settings: &Settings) -> Result<Option<(String, HistorySettings)>, ConfigError> {
    let size = |text: &str| Some(parse_size(text)? as u64).filter(|bytes| *bytes <= LOCAL_BYTES_MAX);
    let span = |text: &str| chronon_text::parse_span(text).ok().filter(|span| *span <= GRACE_MAX);
    let local_bytes = settings.contains_key(LOCAL).then(|| get(settings, LOCAL, size)).transpose()?;
    let grace = settings.contains_key(GRACE).then(|| get(settings, GRACE, span)).transpose()?;
    if !settings.contains_key(URL) && local_bytes.is_none() && grace.is_none() {
        return Ok(None);
    }
    if !settings.contains_key(URL) {
        return Err(ConfigError::Missing { key: URL });
    }
    let url = get(settings, URL, |text| is_url(text).then(|| text.to_owned()))?;
    let rules = HistorySettings {
        local_bytes: local_bytes.unwrap_or(LOCAL_BYTES_DEFAULT),
        grace: grace.unwrap_or(GRACE_DEFAULT),
        timeout: TIMEOUT,
    };
    Ok(Some((url, rules)))
}

const URL: &str = "history_url";
const LOCAL: &str = "history_local";
const GRACE: &str = "history_grace";
const LOCAL_BYTES_DEFAULT: u64 = 4 << 30;
const LOCAL_BYTES_MAX: u64 = 1 << 40;
const GRACE_DEFAULT: Duration = Duration::from_secs(6 * 3600);
const GRACE_MAX: Duration = Duration::from_secs(30 * 24 * 3600);
const TIMEOUT: Duration = Duration::from_secs(30);
