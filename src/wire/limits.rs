//! Size and count limits of the gRPC interface. `docs/reference/limits.md` lists them for users.

use chronon_db::events::NewEvent;

/// The longest message that a gRPC client receives with its default settings.
pub const ANSWER_BYTES_MAX: usize = 4 << 20;
/// The longest request message, both as it is sent and after decompression.
pub const REQUEST_BYTES_MAX: usize = 16 << 20;
/// The longest payload that the log holds. Stored events and backups may have payloads this long.
pub const PAYLOAD_BYTES_MAX: usize = 4 << 20;
/// The limit on [`content_bytes`] of a new event, so that any answer has room for the event.
pub const CONTENT_BYTES_MAX: usize = ANSWER_BYTES_MAX - ENVELOPE_BYTES_MAX;
/// Room for everything else in an answer with one event: names, keys, times, a failure's reason, a
/// page token, and the meta entry that forwarding adds.
const ENVELOPE_BYTES_MAX: usize = 2 << 10;

/// The longest API token or JWT. Some issuers list hundreds of groups in a JWT.
pub const TOKEN_BYTES_MAX: usize = 32 << 10;

/// Entries of one map in a request. More distinct keys do not fit into an event's 64 KiB of meta.
pub const MAP_ENTRIES_MAX: usize = 32_768;
/// Elements of one repeated field in a request, such as the events of a batch.
pub const LIST_ELEMENTS_MAX: usize = 65_536;
/// Elements of all maps and repeated fields of a request together. Dead-letter references are so
/// short that only this limit applies to a list of them.
pub const REQUEST_ELEMENTS_MAX: usize = 500_000;

/// Returns the size of an event's payload plus its protobuf-encoded meta.
pub fn content_bytes(event: &NewEvent) -> usize {
    let entry =
        |(key, value): &(String, String)| field_bytes(field_bytes(key.len()) + field_bytes(value.len()));
    event.payload.as_slice().len() + event.meta.iter().map(entry).sum::<usize>()
}

/// The bytes of a length-delimited field whose number is below 16.
fn field_bytes(length: usize) -> usize {
    1 + prost::length_delimiter_len(length) + length
}

/// Shortens `text` to at most `max` bytes, at a character boundary.
pub fn shorten(text: &mut String, max: usize) {
    if text.len() > max {
        // A copy, because truncation would keep the long allocation.
        *text = text[..text.floor_char_boundary(max)].to_owned();
    }
}

/// The deliveries that one `AckRanges` call acknowledges.
pub const ACKS_MAX: usize = 4096;
