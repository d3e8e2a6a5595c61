//! Finds the parts of a run that its failure needs, by removing each part in turn.

use std::convert::Infallible;

use super::parallel;
use super::shrink::Subject;

/// A removable part of a plan.
pub struct Part<'a, P> {
    pub what: String,
    pub remove: Box<dyn Fn(&mut P) + Sync + 'a>,
}

impl<'a, P> Part<'a, P> {
    pub fn new(what: impl Into<String>, remove: impl Fn(&mut P) + Sync + 'a) -> Self {
        Self { what: what.into(), remove: Box::new(remove) }
    }
}

/// Runs `plan` without each of `parts`, on `jobs` threads. Returns the failures in the same order.
pub fn remove_each<S: Subject>(
    subject: &S,
    plan: &S::Plan,
    parts: &[Part<'_, S::Plan>],
    jobs: usize,
) -> Vec<Option<S::Failure>> {
    let Ok(failures) = parallel::map(
        parts.len() as u64,
        jobs,
        &|| Ok::<_, Infallible>(subject.runner()),
        &|runner, index| {
            let mut smaller = plan.clone();
            (parts[index as usize].remove)(&mut smaller);
            runner(&smaller, &|| false)
        },
        &|_| false,
    );
    failures
}
