//! Tells a client which partitions a reply leaves out.

use axum::http::{HeaderMap, HeaderValue};
use chronon_wire::internal::UNAVAILABLE_PARTITIONS;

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
