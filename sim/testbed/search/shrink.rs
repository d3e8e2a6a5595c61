//! Shrinks a failing run to a minimal one that fails in the same way, by delta debugging (Zeller
//! and Hildebrandt, 2002).
//!
//! A [`Subject`] proposes smaller plans, and the [`Shrinker`] runs them. Of several candidates, the
//! first failing one in list order wins. Without a time limit the result therefore depends neither
//! on the machine nor on the number of threads.

use std::ops::Range;

pub use super::trials::Runner;
use super::trials::{Trial, with_pool};

/// A simulated system whose failures can be shrunk and explained.
pub trait Subject: Sync + Sized {
    /// The complete description of a run.
    type Plan: Clone + PartialEq + Send + Sync;
    /// A failure, with whatever the reductions need to know about its run.
    type Failure: Clone + Send + Sync;

    /// True to keep rejected plans, so that none runs twice. That suits small plans with long runs.
    const KEEPS_REJECTED: bool = false;

    /// Returns the function with which one thread runs plans. It may keep state between them.
    fn runner(&self) -> Runner<'_, Self::Plan, Self::Failure>;

    /// Returns true if both failures show the same bug.
    fn is_like(failure: &Self::Failure, other: &Self::Failure) -> bool;

    /// Proposes reductions to `shrinker`, until none works.
    fn reduce(&self, shrinker: &mut Shrinker<'_, Self>);

    /// Returns false for a `candidate` that must not replace `plan`, even if it fails.
    fn admits(&self, _plan: &Self::Plan, _candidate: &Self::Plan) -> bool {
        true
    }

    /// Returns the seed of the random choices that `plan` leaves open.
    fn seed_mut(plan: &mut Self::Plan) -> &mut u64;
}

/// The smallest failing plan that was found.
pub struct Smallest<P, F> {
    pub plan: P,
    pub failure: F,
    /// Number of runs.
    pub tried: u64,
    /// False if the search was stopped before all reductions were tried.
    pub finished: bool,
}

/// Shrinks `plan` on `jobs` threads. After each reduction, `tell` gets the plan and the number of runs.
pub fn shrink<S: Subject>(
    subject: &S,
    plan: S::Plan,
    failure: S::Failure,
    jobs: usize,
    is_over: &(dyn Fn() -> bool + Sync),
    tell: &mut dyn FnMut(&S::Plan, u64),
) -> Smallest<S::Plan, S::Failure> {
    with_pool(jobs, &|| subject.runner(), S::is_like, is_over, |pool| {
        let mut run = |candidates, failure: &S::Failure| pool.first_that_fails(candidates, failure);
        let means = Means { run: &mut run, batch_size: jobs.max(1) * CANDIDATES_A_THREAD, is_over, tell };
        Shrinker::search(subject, plan, failure, means)
    })
}

/// Shrinks `plan` on the calling thread.
pub fn shrink_here<S: Subject>(
    subject: &S,
    plan: S::Plan,
    failure: S::Failure,
    is_over: &dyn Fn() -> bool,
) -> Smallest<S::Plan, S::Failure> {
    let mut runner = subject.runner();
    let mut run = |candidates: Vec<S::Plan>, failure: &S::Failure| {
        let alike = runner(&candidates[0], is_over).filter(|other| S::is_like(other, failure));
        Trial { tried: 1, found: alike.map(|failure| (0, failure)) }
    };
    Shrinker::search(
        subject,
        plan,
        failure,
        Means { run: &mut run, batch_size: 1, is_over, tell: &mut |_, _| {} },
    )
}

/// A search in progress. Once it is stopped, it rejects every candidate.
pub struct Shrinker<'a, S: Subject> {
    /// The number of other seeds under which each candidate is tried too. A removal changes the timing
    /// of the rest, and so can hide a failure that does not need the removed part.
    pub other_seeds: u64,
    subject: &'a S,
    means: Means<'a, S::Plan, S::Failure>,
    best: Smallest<S::Plan, S::Failure>,
    /// The candidates that did not fail alike since the best plan was adopted.
    rejected: Vec<S::Plan>,
}

struct Means<'a, P, F> {
    run: &'a mut dyn FnMut(Vec<P>, &F) -> Trial<F>,
    batch_size: usize,
    is_over: &'a dyn Fn() -> bool,
    tell: &'a mut dyn FnMut(&P, u64),
}

impl<'a, S: Subject> Shrinker<'a, S> {
    fn search(
        subject: &'a S,
        plan: S::Plan,
        failure: S::Failure,
        means: Means<'a, S::Plan, S::Failure>,
    ) -> Smallest<S::Plan, S::Failure> {
        let best = Smallest { plan, failure, tried: 0, finished: false };
        let mut shrinker = Self { other_seeds: 0, subject, means, best, rejected: Vec::new() };
        subject.reduce(&mut shrinker);
        Smallest { finished: !(shrinker.means.is_over)(), ..shrinker.best }
    }

    /// Returns the smallest failing plan so far.
    pub fn plan(&self) -> &S::Plan {
        &self.best.plan
    }

    /// Returns the failure of [`Self::plan`].
    pub fn failure(&self) -> &S::Failure {
        &self.best.failure
    }

    /// Calls `round` until it leaves the plan unchanged.
    pub fn repeat(&mut self, mut round: impl FnMut(&mut Self)) {
        while !(self.means.is_over)() {
            let before = self.best.plan.clone();
            round(self);
            if self.best.plan == before {
                return;
            }
        }
    }

    /// Adopts the edited plan and returns true, if it differs and fails alike.
    pub fn attempt(&mut self, edit: impl FnOnce(&mut S::Plan)) -> bool {
        let mut candidate = self.best.plan.clone();
        edit(&mut candidate);
        self.adopt_first([candidate]).is_some()
    }

    /// Tries the candidates in order. After a success it lists them anew and continues at the same
    /// index, because those before it have just been rejected and probably would be again.
    pub fn sweep(&mut self, candidates: impl Fn(&S::Plan) -> Vec<S::Plan>) {
        let mut next = 0;
        while let Some(index) = self.adopt_first(candidates(&self.best.plan).into_iter().skip(next)) {
            next += index;
        }
    }

    /// Removes a whole list of the plan, or else as much of it as possible.
    pub fn drop_from(
        &mut self,
        length: impl Fn(&S::Plan) -> usize,
        remove: impl Fn(&mut S::Plan, Range<usize>),
    ) {
        self.attempt(|plan| remove(plan, 0..length(plan)));
        self.drop_slices(&length, &remove);
    }

    /// Removes ever smaller slices of a list, from its end. This is ddmin with complements only, because
    /// a failure that needs several items rarely survives in a single slice.
    pub fn drop_slices(
        &mut self,
        length: &dyn Fn(&S::Plan) -> usize,
        remove: &dyn Fn(&mut S::Plan, Range<usize>),
    ) {
        let mut size = length(&self.best.plan);
        while size > 1 {
            size = size.min(length(&self.best.plan)).div_ceil(2).max(1);
            let mut next = 0;
            loop {
                let plan = self.best.plan.clone();
                let candidates = (1..=length(&plan)).rev().step_by(size).skip(next).map(|end| {
                    let mut candidate = plan.clone();
                    remove(&mut candidate, end.saturating_sub(size)..end);
                    candidate
                });
                let Some(index) = self.adopt_first(candidates) else { break };
                next += index;
            }
        }
    }

    /// Adopts the first of `candidates` that fails alike, and returns its index.
    pub fn adopt_first(&mut self, candidates: impl IntoIterator<Item = S::Plan>) -> Option<usize> {
        self.adopt_first_dyn(&mut candidates.into_iter())
    }

    fn adopt_first_dyn(&mut self, candidates: &mut dyn Iterator<Item = S::Plan>) -> Option<usize> {
        let Self { other_seeds, subject, means, best, rejected } = self;
        let admitted = candidates
            .enumerate()
            .filter(|(_, candidate)| *candidate != best.plan && subject.admits(&best.plan, candidate));
        let mut variants = admitted.flat_map(|(index, candidate)| {
            (0..=*other_seeds).map(move |offset| (index, reseeded::<S>(&candidate, offset)))
        });
        let (index, plan, failure) = loop {
            let untried = variants.by_ref().filter(|(_, candidate)| !rejected.contains(candidate));
            let (indexes, mut batch): (Vec<usize>, Vec<S::Plan>) = untried.take(means.batch_size).unzip();
            if batch.is_empty() || (means.is_over)() {
                return None;
            }
            let Trial { tried, found } = (means.run)(batch.clone(), &best.failure);
            best.tried += tried;
            match found {
                Some((place, failure)) => break (indexes[place], batch.swap_remove(place), failure),
                None if S::KEEPS_REJECTED => rejected.append(&mut batch),
                None => {}
            }
        };
        drop(variants);
        best.plan = plan;
        best.failure = failure;
        rejected.clear();
        (means.tell)(&best.plan, best.tried);
        Some(index)
    }
}

fn reseeded<S: Subject>(plan: &S::Plan, offset: u64) -> S::Plan {
    let mut plan = plan.clone();
    let seed = S::seed_mut(&mut plan);
    *seed = seed.wrapping_add(offset);
    plan
}

/// Bounds the candidates in memory. Threads wait for each other at the end of a batch.
const CANDIDATES_A_THREAD: usize = 16;

#[cfg(test)]
mod tests {
    use super::{Runner, Shrinker, Subject, shrink, shrink_here};

    /// Fails with 3 and 77, though short lists only under every third seed. Without 3 it fails otherwise.
    struct Pair;

    impl Subject for Pair {
        type Plan = (u64, Vec<u32>);
        type Failure = &'static str;

        fn runner(&self) -> Runner<'_, Self::Plan, Self::Failure> {
            Box::new(|(seed, items), _| match items.contains(&3) {
                true => (items.contains(&77) && (items.len() > 10 || seed % 3 == 0)).then_some("pair"),
                false => Some("other"),
            })
        }

        fn is_like(failure: &&str, other: &&str) -> bool {
            failure == other
        }

        fn reduce(&self, shrinker: &mut Shrinker<'_, Self>) {
            shrinker.other_seeds = 2;
            shrinker.repeat(|shrinker| {
                shrinker.drop_from(|plan| plan.1.len(), |plan, range| drop(plan.1.drain(range)))
            });
        }

        fn seed_mut(plan: &mut Self::Plan) -> &mut u64 {
            &mut plan.0
        }
    }

    #[test]
    fn any_number_of_threads_finds_the_same_minimum() {
        let plan = (1, Vec::from_iter(0..100));
        assert_eq!(shrink_here(&Pair, plan.clone(), "pair", &|| false).plan, (3, vec![3, 77]));
        for jobs in [1, 4] {
            assert_eq!(
                shrink(&Pair, plan.clone(), "pair", jobs, &|| false, &mut |_, _| {}).plan,
                (3, vec![3, 77])
            );
        }
        let stopped = shrink_here(&Pair, plan.clone(), "pair", &|| true);
        assert_eq!((stopped.plan, stopped.tried, stopped.finished), (plan, 0, false));
    }
}
