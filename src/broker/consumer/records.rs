//! Claims for the members of Kafka's share groups, which get their deliveries as records.

use std::sync::Arc;

use chronon_db::events::Mode;

use super::claims::{Extent, check, claim_until};
use super::founding::{self, Holder};
use super::joining::{Lookup, member_id};
use super::topic_set;
use crate::api::{CallId, Claim, ClaimRecords, ClaimedRecords, Delivered, GroupRequest, KnownTopic};
use crate::records::{BatchWriter, with_record};
use crate::task::{Catch, Context, Step};
use crate::topics;

pub(crate) fn claim_records(
    cx: &mut Context<'_>,
    call: CallId,
    request: &ClaimRecords,
) -> Step<ClaimedRecords> {
    let claim = Claim {
        topic: String::new(),
        group: request.group.clone(),
        options: GroupRequest::default(),
        worker: request.worker.clone(),
        count: request.count,
        wait: request.wait,
    };
    check(&claim)?;
    topic_set::check(&request.topics)?;
    let deadline = cx.now()? + claim.wait;
    let joins = cx.scope(|cx| {
        let found = cx.each(&request.topics, |cx, name| topics::find(cx, name))?;
        let found = Vec::from_iter(found.iter().flatten().cloned());
        cx.each(&found, |cx, topic| create_if_missing(cx, topic, &claim.group))?;
        let member = member_id(cx, &claim.worker)?;
        let mut joins =
            topic_set::joins(cx, &found, (&claim.group, &claim.options), member, Lookup::WhenMissing)?;
        joins.retain(|join| {
            request
                .partitions
                .binary_search(&(join.partition.topic.topic.number, join.partition.position()))
                .is_ok()
        });
        Ok(joins)
    })?;
    let mut claimed = claim_until(cx, call, (&claim, joins), Extent::NamedPartitions, deadline)?;
    claimed.deliveries.sort_by_key(|delivered| (delivered.partition.id, delivered.delivery.grant.seq));
    let batches = claimed.deliveries.iter().map(|delivered| batch_of(delivered).into()).collect();
    Ok(ClaimedRecords { claimed, batches })
}

/// Makes a new group as Kafka would. An existing one keeps its options, whoever has made it.
fn create_if_missing(cx: &mut Context<'_>, topic: &Arc<KnownTopic>, group: &str) -> Step<()> {
    if founding::find(cx, topic, group)?.is_some() {
        return Ok(());
    }
    let first = cx.placement().nth(topic, 0);
    topics::require_newest_schema(cx, first.group)?;
    let wanted = GroupRequest {
        mode: Some(Mode::Kafka),
        attempts_max: Some(DELIVERIES_MAX),
        ..GroupRequest::default()
    };
    let agreed = founding::agree(cx, topic, group, &wanted, None).catch()?;
    // Another call may have won with other options.
    if founding::find(cx, topic, group)?.is_some() {
        return Ok(());
    }
    // The claim must not go on, because it would make a native group. This command gets the reason.
    let holder = agreed?.unwrap_or_else(|| Holder { partition: first, options: wanted.resolve(None) });
    founding::make(cx, &holder, group)
}

fn batch_of(Delivered { delivery, event, .. }: &Delivered) -> Vec<u8> {
    let mut writer = BatchWriter::new(delivery.grant.seq);
    with_record(event, delivery.due_ms, |record| writer.push(delivery.grant.seq, record));
    let mut batch = Vec::new();
    writer.finish(&mut batch);
    batch
}

/// The default of Kafka's `group.share.delivery.count.limit`.
const DELIVERIES_MAX: u32 = 5;
