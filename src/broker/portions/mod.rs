//! Moves the concurrency and the rate of a consumer group to the partitions that have work.
//!
//! A *round* lowers the portions, and then hands out what the answers prove to be free. The lowering makes each
//! partition refuse the rest of all earlier rounds. Any broker may thus begin a round, or crash in one, and the
//! portions never add up to more than the limit.
//!
//! A slot is free only after its delivery has ended. While a partition is down, the others trade only what they
//! own. A unit of a rate moves with the time for which the rate is used up.

mod division;

use std::time::Duration;

use chronon_core::builtin::BuiltinQuery;
use chronon_core::events::{
    Direction, FateQuery, Holding, JobAnswer, JobCommand, JobQuery, JobView, Moved, PortionChange,
};
use chronon_core::types::Nanos;

use crate::api::{Partition, Refused};
use crate::task::{Catch, Context, Patience, Step};
use crate::topics;
use crate::units::{duration, u32_of};
use division::{Limit, Reach, Stock};

/// The partitions of a topic that have answered, in the order of their turns.
#[derive(Clone)]
pub(crate) struct Survey {
    group: String,
    partitions: Vec<Partition>,
    /// `None` for a partition in which the group has no limits.
    holdings: Vec<Option<Holding>>,
    reach: Reach,
    count: u32,
}

/// Decides which partitions go first when a limit is too small for all that have work. Only fairness depends on it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Turn {
    /// The position at which the order begins.
    first: u32,
    /// The time at which the rate allows the next grant, as far as this broker knows.
    paced_until: Duration,
    /// `None` until the first partition with work has got its portion.
    ends_at: Option<Duration>,
}

impl Survey {
    pub(crate) fn read(
        cx: &mut Context<'_>,
        partitions: &[Partition],
        group: &str,
        turn: Turn,
    ) -> Step<Self> {
        let query = |partition: &Partition| {
            let query = JobQuery::Holding { topic: partition.state_name(), group: group.to_owned() };
            (partition.group, BuiltinQuery::fates(&FateQuery::Jobs(query)))
        };
        let answers = cx.try_query_each(partitions, Patience::Short, query, |view| {
            let fates = view.fates().ok_or_else(|| Refused::unexpected(&view))?;
            Ok(if let Some(JobView::Holding(holding)) = topics::job_view_in(&fates) {
                Some(*holding)
            } else {
                None
            })
        })?;
        let answered = partitions.iter().zip(answers.iter());
        let answered =
            answered.filter_map(|(partition, answer)| Some((partition.clone(), *answer.as_ref().ok()?)));
        let mut answered = Vec::from_iter(answered);
        let earlier = answered.partition_point(|(partition, _)| partition.position() < turn.first);
        answered.rotate_left(earlier);
        let reach = if answered.len() == partitions.len() { Reach::Whole } else { Reach::Part };
        let count = u32_of(partitions.len());
        let (partitions, holdings) = answered.into_iter().unzip();
        Ok(Self { group: group.to_owned(), partitions, holdings, reach, count })
    }

    /// Returns the partition whose primary moves the portions.
    pub(crate) fn mover(&self) -> Option<&Partition> {
        let limited = self.partitions.iter().zip(&self.holdings).filter(|(_, holding)| {
            holding.is_some_and(|holding| holding.concurrency.is_some() || holding.rate.is_some())
        });
        limited.map(|(partition, _)| partition).min_by_key(|partition| partition.position())
    }

    /// Runs a round if that would help, and passes the turn on when it is over.
    pub(crate) fn balance(&self, cx: &mut Context<'_>, turn: &mut Turn) -> Step<()> {
        let mut needs_round = false;
        let targets = LIMITS.map(|limit| {
            let stocks = stocks(limit, &self.holdings);
            let supply = division::supply(&stocks, self.reach);
            let targets = division::targets(&stocks, supply);
            needs_round |= division::needs_round(&stocks, &targets, supply, self.reach);
            targets
        });
        if needs_round {
            let paced_for = self.run_round(cx, &targets)?;
            turn.paced_until = cx.now()? + duration(paced_for);
        }
        self.pass_turn(turn, &targets, cx.now()?);
        Ok(())
    }

    /// Returns the time for which the rate is used up.
    fn run_round(&self, cx: &mut Context<'_>, targets: &[Vec<u32>; 2]) -> Step<Nanos> {
        let round = self
            .holdings
            .iter()
            .flatten()
            .map(|holding| holding.portion.round)
            .max()
            .unwrap_or(0)
            .saturating_add(1);
        let change = |[slots, rate_units]: &[Vec<u32>; 2], index: usize, direction| PortionChange {
            round,
            slots: slots[index],
            rate_units: rate_units[index],
            direction,
        };
        // A partition without limits gets the command too, because it may have got them since the survey.
        let indexes = Vec::from_iter(0..self.partitions.len());
        let lower = Direction::Lower { count: self.count };
        let answers = cx.each(&indexes, |cx, index| self.send(cx, *index, change(targets, *index, lower)))?;

        let mut reach = self.reach;
        let mut earlier = Vec::new();
        let mut lowered = Vec::new();
        let mut paced_for = Nanos::default();
        for answer in answers.iter() {
            if let Some(Moved::Done { before, after, paced_for: own_pace }) = *answer {
                earlier.push(Some(Holding { portion: before, ..after }));
                lowered.push(Some(after));
                paced_for = paced_for.max(own_pace);
                continue;
            }
            if *answer != Some(Moved::Unlimited) {
                reach = Reach::Part;
            }
            earlier.push(None);
            lowered.push(None);
        }
        let amounts = std::array::from_fn(|index| {
            let supply = division::supply(&stocks(LIMITS[index], &earlier), reach);
            division::raised(&stocks(LIMITS[index], &lowered), &targets[index], supply, reach)
        });
        cx.each(&indexes, |cx, index| {
            let raise = change(&amounts, *index, Direction::Raise { paced_for });
            let grows = |Holding { portion, .. }| {
                raise.slots > portion.slots || raise.rate_units > portion.rate_units
            };
            if lowered[*index].is_some_and(grows) {
                // The next round finds whatever this one fails to hand out.
                self.send(cx, *index, raise)?;
            }
            Ok(())
        })?;
        Ok(paced_for)
    }

    /// Returns `None` after a failure, which it reports.
    fn send(&self, cx: &mut Context<'_>, index: usize, change: PortionChange) -> Step<Option<Moved>> {
        let command = JobCommand::Move { group: self.group.clone(), change };
        cx.attempt(ACTION, |cx| {
            match topics::job_command(cx, &self.partitions[index], &command).catch()?.as_deref() {
                Ok(JobAnswer::Moved(moved)) => Ok(*moved),
                Ok(other) => Err(Refused::unexpected(other).into()),
                Err(Refused::NotFound(_)) => Ok(Moved::Unlimited),
                Err(error) => Err(error.clone().into()),
            }
        })
    }

    fn pass_turn(&self, turn: &mut Turn, targets: &[Vec<u32>; 2], now: Duration) {
        let stocks = LIMITS.map(|limit| stocks(limit, &self.holdings));
        let is_starved = |index: &usize| {
            stocks
                .iter()
                .zip(targets)
                .any(|(stocks, targets)| stocks[*index].is_limited() && targets[*index] == 0)
        };
        let is_served = |index: usize| {
            stocks.iter().all(|stocks| !stocks[index].is_limited() || stocks[index].usable > 0)
        };
        let busy = || {
            (0..self.holdings.len())
                .filter(|index| self.holdings[*index].is_some_and(|holding| holding.waiting > 0))
        };
        let Some(next) = busy().find(is_starved) else {
            turn.ends_at = None;
            return;
        };
        if turn.ends_at.is_none() && busy().next().is_some_and(is_served) {
            turn.ends_at = Some(now.max(turn.paced_until) + TURN);
        }
        // A partition whose deliveries are all open has no claim to go first.
        if busy().next() == Some(next) || turn.ends_at.is_some_and(|at| now >= at) {
            turn.first = self.partitions[next].position();
            turn.ends_at = None;
        }
    }
}

fn stocks(limit: Limit, holdings: &[Option<Holding>]) -> Vec<Stock> {
    holdings.iter().map(|holding| limit.stock(holding.as_ref())).collect()
}

pub(crate) const ACTION: &str = "divide the limits of a consumer group among its partitions";
const LIMITS: [Limit; 2] = [Limit::Concurrency, Limit::Rate];
/// The time for which a partition may use a scarce portion while others wait. Each move idles the portion briefly.
const TURN: Duration = Duration::from_secs(1);
