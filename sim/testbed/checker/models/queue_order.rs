//! Decides whether a queue history with unique values is linearizable, in O(n log n), without a
//! search.
//!
//! Each value has an enqueue interval and a dequeue interval, and values leave in the order in
//! which they enter. Value `a` must precede `b` if its enqueue returned before that of `b` was
//! invoked, or if its dequeue returned before either operation of `b` was invoked. An order exists
//! if and only if no two values must each precede the other, because a value that blocks all others
//! has the earliest response at one of the two ends. Given the order, each operation takes effect
//! as early as its invocation and its predecessors allow.
//!
//! An empty dequeue needs an instant at which the queue is empty. A value is certainly in the queue
//! from the response of its enqueue to the invocation of its dequeue. Any instant of the empty
//! dequeue's interval that no value covers will do: an order exists for all such instants or for
//! none. A fully covered interval is a conflict. These are the bad patterns of Henzinger, Sezgin
//! and Vafeiadis, "Aspect-oriented linearizability proofs", 2013.
//!
//! An unanswered enqueue took effect if its value was dequeued, and is not needed otherwise.
//! Unanswered dequeues take the values that no other dequeue took, oldest first, since an older
//! value must leave no later.

use std::collections::{BTreeMap, BTreeSet};

use super::operations::QueueOp;
use super::sort::{sort_by_time, sort_by_times};
use crate::checker::model::{Quick, Timed};

/// Decides the history, if this algorithm can.
///
/// A repeated value is treated as several values, by pairing its enqueues and dequeues in response
/// order. That pairing is a guess, so it can yield an order but never a conflict.
pub fn quick(operations: &[Timed<QueueOp>]) -> Quick {
    let history = Passages::read(operations);
    match history.order() {
        Ok(order) => Quick::Order(order),
        Err(few) if history.is_sure && few.len() <= CONFLICT_MAX => Quick::Conflict(few),
        Err(_) => Quick::Unknown,
    }
}

/// An operation's index and the interval in which it may take effect.
#[derive(Clone, Copy, Debug)]
struct Effect {
    index: usize,
    begin: u64,
    end: u64,
}

/// The enqueue and dequeue of one value, or an instant at which the queue must be empty.
#[derive(Clone, Copy, Debug)]
struct Passage {
    enter: Effect,
    /// `None` if the value stays in the queue.
    leave: Option<Effect>,
    is_moment: bool,
}

impl Passage {
    fn leave_begin(&self) -> u64 {
        self.leave.map_or(u64::MAX, |leave| leave.begin)
    }

    fn leave_end(&self) -> u64 {
        self.leave.map_or(u64::MAX, |leave| leave.end)
    }

    fn operations(&self) -> impl Iterator<Item = usize> {
        [self.enter.index].into_iter().chain(self.leave.map(|leave| leave.index))
    }
}

struct Passages {
    passages: Vec<Passage>,
    /// Dequeues that found the queue empty.
    empties: Vec<Effect>,
    /// Unanswered dequeues.
    takers: Vec<Effect>,
    /// True if no value is enqueued twice.
    is_sure: bool,
    /// The operations on a value that was dequeued more often than it was enqueued.
    unfounded: Option<Vec<usize>>,
}

impl Passages {
    fn read(operations: &[Timed<QueueOp>]) -> Self {
        let mut by_value: BTreeMap<u32, (Vec<Effect>, Vec<Effect>)> = BTreeMap::new();
        let mut empties = Vec::new();
        let mut takers = Vec::new();
        for (index, timed) in operations.iter().enumerate() {
            let effect = Effect { index, begin: timed.invoked, end: timed.returned.unwrap_or(u64::MAX) };
            match timed.op {
                QueueOp::Enqueue(value) => by_value.entry(value).or_default().0.push(effect),
                QueueOp::Dequeue(value) => by_value.entry(value).or_default().1.push(effect),
                // An unanswered read of an empty queue constrains nothing.
                QueueOp::Empty if timed.returned.is_none() => {}
                QueueOp::Empty => empties.push(effect),
                QueueOp::DequeueAny => takers.push(effect),
            }
        }
        let mut history = Self { passages: Vec::new(), empties, takers, is_sure: true, unfounded: None };
        for (mut entered, mut left) in by_value.into_values() {
            history.is_sure &= entered.len() <= 1;
            if left.len() > entered.len() {
                let all = entered.iter().chain(&left);
                history.unfounded = Some(all.map(|effect| effect.index).collect());
                continue;
            }
            // Unanswered enqueues sort last, and are used only if a dequeue needs them.
            sort_by_times(&mut entered, |effect| (effect.end, effect.begin));
            sort_by_times(&mut left, |effect| (effect.end, effect.begin));
            for (at, enter) in entered.into_iter().enumerate() {
                let leave = left.get(at).copied();
                if leave.is_some() || enter.end != u64::MAX {
                    history.passages.push(Passage { enter, leave, is_moment: false });
                }
            }
        }
        history
    }

    /// Returns a linearization, or the operations of a conflict.
    fn order(&self) -> Result<Vec<usize>, Vec<usize>> {
        if let Some(unfounded) = &self.unfounded {
            return Err(unfounded.clone());
        }
        let mut passages = self.passages.clone();
        self.take_away(&mut passages);
        let moments = self.moments(&passages)?;
        passages.extend(moments);
        let order = in_order(&passages).map_err(|few| self.with_takers(&passages, few))?;
        Ok(effects_in_order(order.into_iter().map(|at| passages[at])))
    }

    /// Assigns the values without a dequeue to the unanswered dequeues.
    fn take_away(&self, passages: &mut [Passage]) {
        let mut takers = self.takers.clone();
        sort_by_time(&mut takers, |taker| taker.begin);
        let mut left: Vec<usize> =
            (0..passages.len()).filter(|index| passages[*index].leave.is_none()).collect();
        sort_by_time(&mut left, |index| passages[*index].enter.end);
        for (index, taker) in left.into_iter().zip(takers) {
            let passage = &mut passages[index];
            passage.leave = Some(taker);
        }
    }

    /// Finds for each empty dequeue the first instant at which no value is certainly in the queue.
    fn moments(&self, passages: &[Passage]) -> Result<Vec<Passage>, Vec<usize>> {
        // The intervals in which some value is certainly in the queue, merged where they touch.
        let mut inside: Vec<(u64, u64)> =
            passages.iter().map(|passage| (passage.enter.end, passage.leave_begin())).collect();
        inside.retain(|(from, to)| from < to);
        sort_by_times(&mut inside, |interval| *interval);
        let mut merged: Vec<(u64, u64)> = Vec::new();
        for (from, to) in inside {
            match merged.last_mut() {
                Some(last) if from <= last.1 => last.1 = last.1.max(to),
                _ => merged.push((from, to)),
            }
        }
        let mut moments = Vec::new();
        for &empty in &self.empties {
            let at = merged.partition_point(|(from, _)| *from <= empty.begin);
            let covering = at.checked_sub(1).map(|at| merged[at]).filter(|(_, to)| *to > empty.begin);
            let moment = covering.map_or(empty.begin, |(_, to)| to);
            if moment >= empty.end {
                let few = cover(passages, empty);
                return Err(self.with_takers(passages, few));
            }
            let enter = Effect { index: empty.index, begin: moment, end: moment };
            moments.push(Passage { enter, leave: Some(enter), is_moment: true });
        }
        Ok(moments)
    }

    /// Extends a conflict with the unanswered dequeues that could resolve it.
    fn with_takers(&self, passages: &[Passage], few: Vec<usize>) -> Vec<usize> {
        let takers: BTreeSet<usize> = self.takers.iter().map(|taker| taker.index).collect();
        let taken = |passage: &&Passage| passage.leave.is_some_and(|leave| takers.contains(&leave.index));
        // A value with a known dequeue cannot have been taken by an unanswered one.
        let may_be_taken =
            |passage: &&Passage| taken(passage) || (passage.leave.is_none() && !takers.is_empty());
        let open: BTreeSet<usize> =
            passages.iter().filter(may_be_taken).map(|passage| passage.enter.index).collect();
        if few.iter().all(|index| !open.contains(index)) {
            return few;
        }
        // A dequeue that was assigned another value could have taken one of these.
        let others = passages.iter().filter(taken).flat_map(Passage::operations);
        few.into_iter().chain(others).chain(takers.iter().copied()).collect()
    }
}

/// Returns the empty dequeue and the operations of a few values that cover its whole interval.
fn cover(passages: &[Passage], empty: Effect) -> Vec<usize> {
    let mut sorted: Vec<&Passage> =
        passages.iter().filter(|passage| passage.enter.end < passage.leave_begin()).collect();
    sort_by_time(&mut sorted, |passage| passage.enter.end);
    let mut few = vec![empty.index];
    let mut covered = empty.begin;
    let mut at = 0;
    while covered < empty.end {
        let mut best: Option<&Passage> = None;
        while let Some(passage) = sorted.get(at).filter(|passage| passage.enter.end <= covered) {
            if best.is_none_or(|best| best.leave_begin() < passage.leave_begin()) {
                best = Some(passage);
            }
            at += 1;
        }
        let Some(best) = best.filter(|best| best.leave_begin() > covered) else { break };
        few.extend(best.operations());
        covered = best.leave_begin();
    }
    few
}

/// Returns indexes of `passages` in an order that both ends of the queue allow, or the operations
/// of two passages that block each other.
fn in_order(passages: &[Passage]) -> Result<Vec<usize>, Vec<usize>> {
    let sorted = |key: &dyn Fn(&Passage) -> u64| {
        let mut places: Vec<usize> = (0..passages.len()).collect();
        sort_by_time(&mut places, |at| key(&passages[*at]));
        places
    };
    let enter_begins = sorted(&|passage| passage.enter.begin);
    let leave_begins = sorted(&Passage::leave_begin);
    let enter_ends = sorted(&|passage| passage.enter.end);
    let leave_ends = sorted(&Passage::leave_end);
    let mut done = vec![false; passages.len()];
    // For each passage, the number of its two ends that are no longer blocked.
    let mut free = vec![0_u8; passages.len()];
    let mut entering = 0;
    let mut leaving = 0;
    let mut entered = 0;
    let mut left = 0;
    let mut ready: Vec<usize> = Vec::new();
    let mut order = Vec::with_capacity(passages.len());
    while order.len() < passages.len() {
        while done[enter_ends[entered]] {
            entered += 1;
        }
        while done[leave_ends[left]] {
            left += 1;
        }
        let one = enter_ends[entered];
        let other = leave_ends[left];
        let leave_by = passages[other].leave_end();
        let enter_by = passages[one].enter.end.min(leave_by);
        while let Some(at) = enter_begins.get(entering).filter(|at| passages[**at].enter.begin <= enter_by) {
            free[*at] += 1;
            ready.extend((free[*at] == 2).then_some(*at));
            entering += 1;
        }
        while let Some(at) = leave_begins.get(leaving).filter(|at| passages[**at].leave_begin() <= leave_by) {
            free[*at] += 1;
            ready.extend((free[*at] == 2).then_some(*at));
            leaving += 1;
        }
        let Some(next) = ready.pop() else {
            return Err(passages[one].operations().chain(passages[other].operations()).collect());
        };
        done[next] = true;
        order.push(next);
    }
    Ok(order)
}

/// Orders the operations of `passages`, each as early as possible.
fn effects_in_order(passages: impl Iterator<Item = Passage>) -> Vec<usize> {
    let mut effects: Vec<(u64, usize, u8, usize)> = Vec::new();
    let mut entered = 0;
    let mut left = 0;
    for (number, passage) in passages.enumerate() {
        entered = passage.enter.begin.max(entered);
        if passage.is_moment {
            left = left.max(entered);
            effects.push((left, number, 0, passage.enter.index));
            entered = left;
            continue;
        }
        effects.push((entered, number, 0, passage.enter.index));
        if let Some(leave) = passage.leave {
            left = leave.begin.max(left).max(entered);
            effects.push((left, number, 1, leave.index));
        }
    }
    effects.sort_unstable();
    effects.into_iter().map(|(_, _, _, index)| index).collect()
}

/// Larger conflicts are left to the search.
const CONFLICT_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::super::operations::QueueOp;
    use super::quick;
    use crate::checker::model::{Quick, Timed};

    #[test]
    fn unanswered_operations_are_left_out_of_conflicts_between_known_dequeues() {
        let timed = |op, invoked, returned| Timed { op, invoked, returned };
        let mut operations = vec![
            timed(QueueOp::Enqueue(1), 0, Some(1)),
            timed(QueueOp::Enqueue(2), 2, Some(3)),
            timed(QueueOp::DequeueAny, 4, None),
            timed(QueueOp::Dequeue(2), 5, Some(6)),
            timed(QueueOp::Dequeue(1), 7, Some(8)),
        ];
        let told = |operations: &[Timed<QueueOp>]| match quick(operations) {
            Quick::Conflict(mut few) => {
                few.sort_unstable();
                few.dedup();
                few
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(told(&operations), [0, 1, 3, 4]);
        // Two values now stay in the queue, and the unanswered dequeue may have taken one.
        operations.truncate(4);
        assert!(!matches!(quick(&operations), Quick::Conflict(few) if !few.contains(&2)));
    }
}
