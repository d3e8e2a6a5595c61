//! Moves the limits of a consumer group, of its flows and of its tasks to the partitions that have work.
//!
//! A *round* lowers the portions, and then hands out what the answers prove to be free. The lowering makes each
//! partition refuse the rest of all earlier rounds. Any broker may thus begin a round, or crash in one, and the
//! portions never add up to more than the limit.
//!
//! A slot is free only after its delivery has ended. While a partition is down, the others trade only what they
//! own. A unit of a rate moves with the time for which the rate is used up.
//!
//! One round covers the whole group, and a page of the flows and tasks for which some partition has a loan.

mod division;
mod plan;
mod turns;

use chronon_core::collections::sorted::SortedSet;
use chronon_db::builtin::BuiltinQuery;
use chronon_db::events::{
    Amount, Direction, Holdings, LOANS_PAGE, Moved, MovedPortion, PortionChange, Scope, command, query,
};

use crate::api::{Partition, Refused};
use crate::task::{Catch, Context, Next, Patience, Step};
use crate::topics;
use crate::units::{duration, u32_of};
use division::Reach;
use plan::Plan;
pub(crate) use turns::Turns;

/// The answers of a topic's partitions about some scopes.
struct Survey<'a> {
    group: &'a str,
    scopes: Vec<Scope>,
    /// The partitions that have answered. One in which the group has no limits has `None`.
    answers: Vec<(&'a Partition, Option<Holdings>)>,
    all: &'a [Partition],
}

/// Runs the rounds that would help. `may_move` gets the first partition that needs a broker, and can leave the work to another.
pub(crate) fn balance(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    group: &str,
    turns: Turns,
    may_move: impl Fn(&Partition) -> bool,
) -> Step<Turns> {
    let (turns, _) = cx.repeat((turns, 1), |cx, (turns, page_count)| {
        let mut survey = Survey::read(cx, partitions, group, &[], turns.loans_from)?;
        if !survey.first_divided().is_some_and(&may_move) {
            return Ok(Next::Done);
        }
        let loans = survey.loans();
        if !loans.is_empty() {
            survey = Survey::read(cx, partitions, group, &loans, u64::MAX)?;
        }
        survey.balance(cx, turns)?;
        let next = if loans.len() == LOANS_PAGE { loans[LOANS_PAGE - 1].checked_add(1) } else { None };
        turns.end_page(&loans, next);
        *page_count += 1;
        Ok(Next::again_if(next.is_some() && *page_count <= PAGES_AT_ONCE))
    })?;
    Ok(turns)
}

impl<'a> Survey<'a> {
    /// Asks about the whole group, and about some flows and tasks.
    fn read(
        cx: &mut Context<'_>,
        all: &'a [Partition],
        group: &'a str,
        hashes: &[u64],
        loans_from: u64,
    ) -> Step<Self> {
        let scopes = Vec::from_iter([None].into_iter().chain(hashes.iter().copied().map(Some)));
        let query = |partition: &Partition| {
            let query = query::Holdings {
                topic: partition.name(),
                group: group.to_owned(),
                scopes: scopes.clone(),
                loans_from,
            };
            (partition.group, BuiltinQuery::events(query))
        };
        let answers = cx.try_query_each(all, Patience::Short, query, topics::answer_in::<query::Holdings>)?;
        let answers = all.iter().zip(answers.iter());
        let answers =
            answers.filter_map(|(partition, answer)| Some((partition, answer.as_ref().ok()?.clone())));
        Ok(Self { group, scopes, answers: answers.collect(), all })
    }

    fn holdings(&self) -> impl Iterator<Item = &Holdings> {
        self.answers.iter().filter_map(|(_, holdings)| holdings.as_ref())
    }

    fn first_divided(&self) -> Option<&'a Partition> {
        let mut answers = self.answers.iter();
        let (partition, _) =
            answers.find(|(_, holdings)| holdings.as_ref().is_some_and(|known| known.is_divided))?;
        Some(partition)
    }

    /// Returns one page of the flows and tasks that have a loan in any partition, in ascending order.
    fn loans(&self) -> Vec<u64> {
        let hashes = SortedSet::from_iter(self.holdings().flat_map(|holdings| &holdings.loans).copied());
        hashes.into_iter().take(LOANS_PAGE).collect()
    }

    fn reach(&self) -> Reach {
        if self.answers.len() == self.all.len() { Reach::Whole } else { Reach::Part }
    }

    /// Runs a round if that would help, and passes the turns on that are over.
    fn balance(&self, cx: &mut Context<'_>, turns: &mut Turns) -> Step<()> {
        let surveyed_at = cx.now()?;
        let plan = |(index, scope): (usize, &Scope)| {
            let holdings = self.answers.iter().map(|(partition, holdings)| {
                (partition.position(), holdings.as_ref().map(|holdings| holdings.scopes[index]))
            });
            let turn = turns.of(*scope, u32_of(self.all.len()), surveyed_at);
            Plan::new(*scope, turn, &Vec::from_iter(holdings), self.reach())
        };
        let mut plans = Vec::from_iter(self.scopes.iter().enumerate().map(plan));
        // A partition that learns that it is a home takes all of a limit, unless the same command lowers it.
        let tells_homes = self.holdings().any(|holdings| holdings.lacks_homes);
        let mut moving = Vec::from_iter(plans.iter_mut().filter(|plan| plan.needs_round || tells_homes));
        if !moving.is_empty() {
            self.run_round(cx, &mut moving)?;
        }
        let now = cx.now()?;
        if self.holdings().any(|holdings| holdings.has_members) {
            plans.iter_mut().for_each(|plan| plan.turn.note_use());
        }
        plans.iter().for_each(|plan| turns.advance(plan.scope, plan.turn, &plan.claimants, now));
        Ok(())
    }

    fn run_round(&self, cx: &mut Context<'_>, plans: &mut [&mut Plan]) -> Step<()> {
        let round = self.holdings().map(|holdings| holdings.round).max().unwrap_or(0).saturating_add(1);
        let topic = &self.all[0].topic;
        let direction = Direction::Lower {
            count: u32_of(self.all.len()),
            original_count: topic.layout.original_count(topic.topic.partitions),
        };
        // A partition without limits gets the command too, because it may have got them since the survey.
        let indexes = Vec::from_iter(0..self.answers.len());
        let lowerings = Vec::from_iter(plans.iter().map(|plan| plan.lowerings()));
        let answers = cx.each(&indexes, |cx, index| {
            let amounts = lowerings.iter().map(|amounts| amounts[*index]).collect();
            self.send(cx, *index, PortionChange { round, direction, amounts })
        })?;
        let is_complete =
            answers.iter().all(|answer| matches!(answer, Some(Moved::Done(_) | Moved::Unlimited)));
        let reach = if is_complete { self.reach() } else { Reach::Part };

        let now = cx.now()?;
        let mut raises: Vec<Vec<Amount>> = vec![Vec::new(); answers.len()];
        for (scope_index, plan) in plans.iter_mut().enumerate() {
            let results = Vec::from_iter(answers.iter().map(|answer| match answer {
                Some(Moved::Done(results)) => Some(results[scope_index]),
                _ => None,
            }));
            let (amounts, paced_for) = plan.raises(&results, reach);
            plan.turn.paced_until = now + duration(paced_for);
            for (index, amount) in amounts.into_iter().enumerate() {
                if results[index].is_some_and(|result| grows(&result, &amount)) {
                    raises[index].push(amount);
                }
            }
        }
        cx.each(&indexes, |cx, index| {
            if !raises[*index].is_empty() {
                let amounts = raises[*index].clone();
                // The next round finds whatever this one fails to hand out.
                self.send(cx, *index, PortionChange { round, direction: Direction::Raise, amounts })?;
            }
            Ok(())
        })?;
        Ok(())
    }

    /// Returns `None` after a failure, which it reports.
    fn send(&self, cx: &mut Context<'_>, index: usize, change: PortionChange) -> Step<Option<Moved>> {
        let (partition, _) = self.answers[index];
        let command = command::MovePortions { topic: partition.name(), group: self.group.to_owned(), change };
        cx.attempt(ACTION, |cx| match topics::command(cx, partition, &command).catch()? {
            Ok(moved) => Ok(moved),
            Err(Refused::NotFound(_)) => Ok(Moved::Unlimited),
            Err(error) => Err(error.clone().into()),
        })
    }
}

fn grows(lowered: &MovedPortion, amount: &Amount) -> bool {
    amount.slots > lowered.after.portion.slots || amount.rate_units > lowered.after.portion.rate_units
}

pub(crate) const ACTION: &str = "divide the limits of a consumer group among its partitions";
/// The pages of loans that one consumer group gets before the others have their turn.
const PAGES_AT_ONCE: usize = 64;
