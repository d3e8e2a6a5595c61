//! Redelivers selected dead letters at a limited rate.
//!
//! All letters are selected before the first is redriven. Letters that die during the redrive
//! therefore stay dead, however long it takes, and no clock is needed to exclude them.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::SortedSet;
use chronon_db::events::DeadView;

use crate::api::{CallId, Item, LetterId, Partition, RedriveMatching, RedriveProgress, Refused, Resolution};
use crate::operations::dead_letters::{resolve_in, scan};
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::topics::Outage;
use crate::units::{millis, u32_of, u64_of, usize_of};

pub(crate) fn redrive(cx: &mut Context<'_>, call: CallId, request: &RedriveMatching) -> Step<()> {
    if let (Some(from), Some(before)) = (request.died_from_ms, request.died_before_ms)
        && from >= before
    {
        let why = format!("died_from_ts is {from}: it must be less than died_before_ts, {before}");
        return Err(Refused::invalid(why).into());
    }
    let known = topics::existing(cx, &request.topic)?;
    let partitions = cx.placement().partitions(&known);
    let partitions = Outage::left_out(cx, call, &partitions)?.spared(&partitions);
    let chosen = choose(cx, call, request, &partitions)?;
    let matched = u64_of(chosen.len());
    report(cx, call, RedriveProgress { matched, ..RedriveProgress::default() })?;

    let (step_letters, per_letter) = pace(request.rate_per_s);
    let step_letters = cx.config().limits.page_items(step_letters);
    cx.repeat((0, 0, Duration::ZERO), |cx, (done, redriven, next_at)| {
        let rest = &chosen[*done..];
        let Some(first) = rest.first() else { return Ok(Next::Done) };
        let of_first =
            rest.iter().take(step_letters).take_while(|letter| letter.partition_id == first.partition_id);
        let letters: Vec<LetterId> = of_first.copied().collect();
        if let Some(partition) =
            partitions.iter().find(|of| !request.dry_run && of.shown_id == first.partition_id)
        {
            cx.sleep_until(*next_at)?;
            // Count from now, so that no burst follows a delay such as a failover.
            *next_at = cx.now()? + per_letter * u32_of(letters.len());
            let seqs = letters.iter().map(|letter| letter.seq).collect();
            *redriven += u64::from(resolve_in(cx, (partition, &request.group), seqs, Resolution::Redrive)?);
        }
        *done += letters.len();
        report(cx, call, RedriveProgress { matched, redriven: *redriven, letters })?;
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Selects the letters. A filter makes this slow, because it reads each event from the log.
fn choose(
    cx: &mut Context<'_>,
    call: CallId,
    request: &RedriveMatching,
    partitions: &[Partition],
) -> Step<Arc<Vec<LetterId>>> {
    let named = cx.once(|_| Arc::new(request.letters.iter().copied().collect::<SortedSet<_>>()))?;
    let next_wanted = |partition: &Partition, seq| {
        let next_of = |partition_id| {
            named.range(LetterId { partition_id, seq }..=LetterId { partition_id, seq: u64::MAX }).next()
        };
        let next =
            [partition.id, partition.shown_id].into_iter().filter_map(next_of).map(|letter| letter.seq).min();
        if named.is_empty() { seq } else { next.unwrap_or(u64::MAX) }
    };
    let ((), chosen) = scan(
        cx,
        (partitions, &request.group),
        (0, 0),
        next_wanted,
        (),
        |cx, partition, dead, (), chosen| {
            let is_named = |seq| {
                let ids = [partition.id, partition.shown_id];
                named.is_empty()
                    || ids.into_iter().any(|partition_id| named.contains(&LetterId { partition_id, seq }))
            };
            let matches = cx.each(dead, |cx, row| {
                if !is_named(row.seq) || !died_as_asked(row, request) {
                    return Ok(false);
                }
                Ok(request.filter.is_empty() || {
                    let (_, event) = cx.next_event(
                        partition.group,
                        row.stored,
                        dead.iter().filter(|other| other.seq > row.seq).map(|other| other.stored),
                    )?;
                    request.filter.iter().all(|pair| event.meta.contains(pair))
                })
            })?;
            let rows = dead.iter().zip(matches.iter()).filter(|(_, is_match)| **is_match);
            chosen.extend(rows.map(|(row, _)| LetterId { partition_id: partition.shown_id, seq: row.seq }));
            if !request.filter.is_empty() {
                report(
                    cx,
                    call,
                    RedriveProgress { matched: u64_of(chosen.len()), ..RedriveProgress::default() },
                )?;
            }
            Ok(Next::Again)
        },
    )?;
    Ok(chosen)
}

fn died_as_asked(DeadView { letter, .. }: &DeadView, request: &RedriveMatching) -> bool {
    let at = millis(letter.at);
    letter.why.contains(&request.why_contains)
        && request.died_from_ms.is_none_or(|from| at >= from)
        && request.died_before_ms.is_none_or(|before| at < before)
}

/// Returns the number of letters per step, and the time per letter.
fn pace(rate_per_s: u32) -> (usize, Duration) {
    match rate_per_s {
        0 => (STEP_LETTERS_MAX, Duration::ZERO),
        rate => ((usize_of(rate) / STEPS_PER_S).clamp(1, STEP_LETTERS_MAX), Duration::from_secs(1) / rate),
    }
}

fn report(cx: &mut Context<'_>, call: CallId, progress: RedriveProgress) -> Step<()> {
    let bytes = (progress.letters.len() + 1) * size_of::<LetterId>();
    cx.emit(call, |_| Ok((Item::Redriven(progress.clone()), bytes)))
}

/// The maximum number of letters in one command and one report.
const STEP_LETTERS_MAX: usize = 1000;
/// Several steps per second give consumers a steady flow instead of bursts.
const STEPS_PER_S: usize = 10;
