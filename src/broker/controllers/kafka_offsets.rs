//! Follows the committed offsets of Kafka groups: moves the holds of queues, and reports the lag.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::coordinator::{CoordinatorAnswer, CoordinatorQuery, Positions, TopicPartition};
use chronon_db::events::query;

use crate::api::Refused;
use crate::coordination::holds::{self, Floors};
use crate::report::{KafkaLag, Report};
use crate::task::{Context, Next, Step};
use crate::{coordination, topics};

pub(super) fn run(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat(false, |cx, had_lag| {
        cx.sleep(cx.config().timeouts.survey)?;
        if !cx.once(|shared| shared.access.is_active)? {
            return Ok(Next::Again);
        }
        let Some(pages) = cx.attempt("read the offsets of Kafka groups", read_positions)? else {
            return Ok(Next::Again);
        };
        let floors = cx.once(|_| Arc::new(floors_of(&pages)))?;
        let groups = cx.once(|shared| shared.local_event_groups())?;
        let lags = cx.each(&groups, |cx, group| {
            cx.attempt("update the lag of Kafka groups", |cx| lags_in(cx, *group, &pages, &floors))
        })?;
        let lags = Vec::from_iter(lags.iter().flatten().flatten().cloned());
        let has_lag = !lags.is_empty();
        if *had_lag || has_lag {
            cx.report(Report::KafkaLag(lags))?;
        }
        *had_lag = has_lag;
        cx.each(&groups, |cx, group| {
            if cx.leads(*group)? {
                cx.attempt(holds::ACTION, |cx| holds::follow(cx, *group, &floors))?;
            }
            Ok(())
        })?;
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Returns at least one page.
fn read_positions(cx: &mut Context<'_>) -> Step<Arc<Vec<Positions>>> {
    let (_, pages) = cx.collect(String::new(), |cx, after, pages| {
        let query = CoordinatorQuery::PositionsAfter(after.clone());
        let page = match coordination::ask(cx, Freshness::Stale, &query)? {
            Ok(CoordinatorAnswer::Positions(page)) => page,
            other => return Err(Refused::unexpected(&other).into()),
        };
        let last = page.groups.last().map(|(name, _)| name.clone());
        pages.push(page);
        let Some(last) = last else { return Ok(Next::Done) };
        *after = last;
        Ok(Next::Again)
    })?;
    Ok(pages)
}

fn floors_of(pages: &[Positions]) -> Floors {
    let mut offsets = SortedMap::<_, SortedMap<_, _>>::new();
    let mut indexes = SortedMap::new();
    for (name, at, offset) in offsets_in(pages) {
        let next_index = indexes.len();
        let index = *indexes.entry(name).or_insert(next_index);
        offsets.entry(at.clone()).or_default().insert(index, offset);
    }
    Floors { revision: pages.iter().map(|page| page.revision).min().unwrap_or_default(), offsets }
}

/// Sums the lag in the partitions of one local replica. The ends are read after the offsets, so none is too low.
fn lags_in(
    cx: &mut Context<'_>,
    group: GroupId,
    pages: &[Positions],
    floors: &Floors,
) -> Step<Vec<KafkaLag>> {
    let partitions = cx.once(|shared| {
        let partitions = floors.offsets.keys().filter_map(|(topic, position)| {
            let known = shared.catalog.get(topic).filter(|known| *position < known.topic.partitions)?;
            Some(shared.placement.nth(known, *position))
        });
        partitions.filter(|partition| partition.group == group).collect::<Arc<[_]>>()
    })?;
    if partitions.is_empty() {
        return Ok(Vec::new());
    }
    let reads = partitions.iter().map(|partition| topics::log_read(partition, 0, 0)).collect();
    let heads = topics::ask_group(cx, group, Freshness::Stale, query::Logs { reads, bytes_max: 0 })?;
    cx.once(|_| {
        let places = partitions.iter().map(|partition| (partition.topic.name.clone(), partition.position()));
        let heads: SortedMap<_, _> = places.zip(heads.iter()).collect();
        let mut sums = SortedMap::<(&String, &String), u64>::new();
        for (name, at, offset) in offsets_in(pages) {
            if let Some(head) = heads.get(at) {
                *sums.entry((&at.0, name)).or_default() += head.end.saturating_sub(offset.max(head.start));
            }
        }
        let lags = sums.into_iter().take(LAGS_MAX).map(|((topic, name), lag)| KafkaLag {
            group,
            topic: topic.clone(),
            kafka_group: name.clone(),
            lag,
        });
        lags.collect()
    })
}

/// Lists the offsets with their Kafka groups. A negative one is no position.
fn offsets_in(pages: &[Positions]) -> impl Iterator<Item = (&String, &TopicPartition, u64)> {
    let groups = pages.iter().flat_map(|page| &page.groups);
    groups.flat_map(|(name, offsets)| {
        offsets.iter().filter_map(move |(at, offset)| Some((name, at, u64::try_from(*offset).ok()?)))
    })
}

/// The pairs of a topic and a Kafka group that one consensus group reports. Only so many get a series.
const LAGS_MAX: usize = 1000;
