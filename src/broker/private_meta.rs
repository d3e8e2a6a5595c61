//! Meta pairs that the broker stores with an event for its own use: the custom headers of a
//! scheduled webhook, and the options of a recurring schedule.
//!
//! They travel with their event through the log, compaction and backups. Their keys begin with a
//! NUL, which no ordinary key has. Headers are secrets, so only a backup shows them.

use chronon_core::codec;
use chronon_core::events::NewEvent;

use crate::api::{Header, Item, Response};
use crate::records;
use crate::units::usize_of;

/// Overwrites the headers of scheduled webhooks in the body of any command, for display.
pub fn hide_headers_in(body: &mut [u8]) {
    let key = codec::encode(&HEADERS_KEY);
    // A payload may imitate the key, so all values are found before any is overwritten.
    let values: Vec<(usize, usize)> = (0..body.len())
        .filter_map(|at| {
            let (length, value) = body[at..].strip_prefix(key.as_slice())?.split_first_chunk()?;
            let start = body.len() - value.len();
            Some((start, start + usize_of(u64::from_le_bytes(*length)).min(value.len())))
        })
        .collect();
    let mut hidden_to = 0;
    for (start, end) in values {
        body[start.max(hidden_to).min(end)..end].fill(b'*');
        hidden_to = hidden_to.max(end);
    }
}

/// Returns the meta pair that holds valid headers.
pub(crate) fn headers_pair(headers: &[Header]) -> (String, String) {
    let lines: Vec<String> = headers.iter().map(|Header { name, value }| format!("{name}:{value}")).collect();
    (HEADERS_KEY.to_owned(), lines.join("\n"))
}

/// Removes an event's headers, and returns them. A publisher may have written the pair itself, so
/// they may be invalid.
pub(crate) fn take_headers(event: &mut NewEvent) -> Vec<Header> {
    let pairs: Vec<_> = event.meta.extract_if(.., |(key, _)| key == HEADERS_KEY).collect();
    let lines = pairs.iter().flat_map(|(_, text)| text.split('\n'));
    lines
        .map(|line| line.split_once(':').unwrap_or((line, "")))
        .map(|(name, value)| Header::new(name, value))
        .collect()
}

/// Removes the headers from the events of a stream's item.
pub(crate) fn hide_in_item(item: &mut Item) {
    match item {
        Item::Deliveries(all) => all.iter_mut().for_each(|one| hide(&mut one.event)),
        Item::Replayed(all) => all.iter_mut().for_each(|(_, one)| hide(&mut one.event)),
        Item::Synced { events, .. } => events.iter_mut().for_each(|one| hide(&mut one.event)),
        Item::Opened | Item::Fate(_) | Item::Redriven(_) | Item::MembershipStep(_) | Item::Record(_) => {}
    }
}

/// Removes the headers from the events of a reply.
pub(crate) fn hide_in_response(response: &mut Response) {
    response.redact(hide);
}

fn hide(event: &mut NewEvent) {
    event.meta.retain(|(key, _)| key != HEADERS_KEY);
    records::reveal(event);
}

const HEADERS_KEY: &str = "\0chronon-headers";
/// The key of a schedule's options in its template. Occurrences do not have it.
pub(crate) const OPTIONS_KEY: &str = "\0chronon-schedule";

#[cfg(test)]
mod tests {
    use chronon_core::codec;

    use super::{HEADERS_KEY, Header, headers_pair, hide_headers_in};

    #[test]
    fn headers_are_hidden_in_a_command_even_after_a_payload_that_imitates_their_key() {
        let pair = headers_pair(&[Header::new("Authorization", "s3cret")]);
        let has = |body: &[u8], text: &str| body.windows(text.len()).any(|window| window == text.as_bytes());
        let mut body = codec::encode(&("before", &pair, "between", &pair));
        hide_headers_in(&mut body);
        assert!(has(&body, "before") && has(&body, "between") && !has(&body, "s3cret"));
        for length in 0..80_u64 {
            let mut body = codec::encode(&(HEADERS_KEY, length, 0_u32, &pair));
            hide_headers_in(&mut body);
            assert!(!has(&body, "s3cret"), "{length}");
        }
    }
}
