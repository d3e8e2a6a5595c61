//! Tells a client which partitions a reply leaves out.

use std::sync::Arc;

use axum::http::{HeaderMap, HeaderValue};
use chronon_broker::api::Refused;
use chronon_server::broker::Caller;
use chronon_wire::proto::{ALLOW_PARTIAL, UNAVAILABLE_PARTITIONS};
use tokio::sync::Notify;

/// Returns the caller for a request with these headers. Its lists and counters are whole unless it asks for a part.
pub(crate) fn caller_of(headers: &HeaderMap, hangup: &Arc<Notify>) -> Result<Caller, String> {
    let caller = Caller::new(Arc::clone(hangup));
    match headers.get(ALLOW_PARTIAL).map(HeaderValue::as_bytes) {
        None => Ok(caller.taking_parts()),
        Some(b"true") => Ok(caller.asking_for_parts()),
        Some(b"false") => Ok(caller),
        Some(value) => {
            let value = String::from_utf8_lossy(value);
            Err(format!("the header {ALLOW_PARTIAL} is `{value:.32}`; give `true` or `false`"))
        }
    }
}

/// Fails if a reply to `caller` has left out a partition. What such a reply lacks may still exist.
pub(crate) fn require_whole(caller: &Caller) -> Result<(), Refused> {
    let left_out = caller.left_out();
    if left_out.is_empty() { Ok(()) } else { Err(Refused::partitions_down(&left_out)) }
}

pub(crate) fn name_left_out(headers: &mut HeaderMap, partition_ids: &[i32]) {
    if !partition_ids.is_empty() {
        let mut names = Vec::from_iter(partition_ids.iter().take(NAMED_MAX).map(i32::to_string));
        names.extend((partition_ids.len() > NAMED_MAX).then(|| "...".to_owned()));
        headers.insert(
            UNAVAILABLE_PARTITIONS,
            HeaderValue::try_from(names.join(", ")).expect("numbers are a valid value"),
        );
    }
}

/// Proxies limit a response's head to about 4 KiB.
const NAMED_MAX: usize = 128;
