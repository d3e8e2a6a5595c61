//! Decodes the parts of a transaction and reports their results, for gRPC and HTTP alike.

use std::time::Instant;

use chronon_db::events::{Published, Settled};

use crate::shared::delivery_ids::{DELIVERY_ID_BYTES_MAX, read_delivery_id};
use chronon_broker::api::{Acknowledgement, Refused, Staged};
use chronon_server::metrics::GatewayMetrics;

/// Decodes all elements of a list, or names the first invalid one.
pub(crate) fn decode_all<T, U>(
    field: &str,
    all: impl IntoIterator<Item = T>,
    decode: impl Fn(T) -> Result<U, Refused>,
) -> Result<Vec<U>, Refused> {
    let one =
        |(index, part)| decode(part).map_err(|why| Refused::invalid(format!("{field}[{index}]: {why}")));
    all.into_iter().enumerate().map(one).collect()
}

pub(crate) fn acknowledgement(id: &str) -> Result<Acknowledgement, Refused> {
    let read = Some(id).filter(|id| id.len() <= DELIVERY_ID_BYTES_MAX).and_then(read_delivery_id);
    let malformed =
        || Refused::invalid(format!("the delivery id `{id:.100}` is malformed; pass it unchanged"));
    read.map(|(membership, grant, attempt)| Acknowledgement { membership, grant, attempt })
        .ok_or_else(malformed)
}

/// Returns the index and the explanation of the first stale acknowledgement.
pub(crate) fn first_stale(staged: &Staged) -> Option<(usize, String)> {
    staged.acks.iter().enumerate().find_map(|(index, settled)| match settled {
        Settled::Done => None,
        Settled::Stale { why } => Some((index, format!("{why}. {STALE}"))),
    })
}

/// Counts a transaction of one call in the node's metrics. Of a refused one, only the causes count.
pub(crate) fn count(metrics: &GatewayMetrics, staged: &Staged, started: Instant) {
    let is_committed = staged.is_accepted();
    let elapsed = started.elapsed();
    for settled in &staged.acks {
        match settled {
            Settled::Stale { .. } => metrics.settled("stale", 1),
            Settled::Done if is_committed => metrics.settled("ack", 1),
            Settled::Done => {}
        }
    }
    for receipt in &staged.events {
        let status = match receipt.published {
            Published::KeyMoved => unreachable!("no receipt has a moved key"),
            Published::Refused(_) => "refused",
            _ if !is_committed => continue,
            Published::Accepted { .. } => "accepted",
            Published::Duplicate { .. } => "duplicate",
        };
        metrics.published(status, 1, elapsed);
    }
}

const STALE: &str = "This request has acknowledged and published nothing. If it is a retry, the earlier request \
                     may have committed. Do not publish the events separately";
