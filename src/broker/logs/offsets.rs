//! Finds offsets by time. The partition's index names candidates, and their records decide.

use chronon_db::events::LogRead;

use super::scan::map_records;
use crate::api::{ListOffset, Partition, SoughtOffset};
use crate::task::{Context, Next, Patience, Step};
use crate::topics;
use crate::units::u32_of;

pub(crate) fn list_offset(cx: &mut Context<'_>, call: &ListOffset) -> Step<Option<(u64, i64)>> {
    let partition = topics::at_position(cx, &call.partition)?;
    let since_ms = (call.sought == SoughtOffset::Newest).then_some(i64::MAX);
    let read = LogRead { since_ms, ..topics::log_read(&partition, 0, 0) };
    // A connection answers in order, so its fetches wait behind this call.
    let page =
        topics::read_logs(cx, &[(partition.group, read)], u32::MAX, Patience::Short)?.swap_remove(0)?;
    match call.sought {
        SoughtOffset::Start => Ok(Some((page.start, -1))),
        SoughtOffset::End => Ok(Some((page.end, -1))),
        SoughtOffset::StableEnd => Ok(Some((page.stable_end, -1))),
        SoughtOffset::Since(at) => search(cx, &partition, page.stable_end, at, false),
        SoughtOffset::Newest => {
            match search(cx, &partition, page.stable_end, page.timestamp_max.unwrap_or(0), false)? {
                // The record with the index's highest timestamp has been removed.
                None => search(cx, &partition, page.stable_end, 0, true),
                found => Ok(found),
            }
        }
    }
}

/// Finds the first record from the time `since` on, or with `is_newest`, the first with the highest time.
fn search(
    cx: &mut Context<'_>,
    partition: &Partition,
    end: u64,
    since: i64,
    is_newest: bool,
) -> Step<Option<(u64, i64)>> {
    let page_bytes = PAGE_BYTES.min(u32_of(cx.config().limits.page_bytes));
    let (_, found) = cx.repeat((0, None::<(u64, i64)>), |cx, (from, found)| {
        // The index has the negative due times of events whose timestamp is 0.
        let since_ms =
            Some(found.map_or(since, |(_, best)| best.saturating_add(1))).filter(|since| *since > 0);
        let page = topics::read_log(
            cx,
            partition.group,
            LogRead { since_ms, ..topics::log_read(partition, *from, page_bytes) },
        )?;
        for &(offset, at) in map_records(cx, partition.group, &page.runs, |record| record.timestamp)?.iter() {
            if found.map_or(at >= since, |(_, best)| is_newest && at > best) {
                *found = Some((offset, at));
            }
        }
        *from = page.next;
        Ok(Next::again_if(page.next < end && (is_newest || found.is_none())))
    })?;
    Ok(found)
}

const PAGE_BYTES: u32 = 256 << 10;
