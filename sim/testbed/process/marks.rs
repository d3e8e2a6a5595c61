//! [`sometimes`] and [`buggify`], which a guest may call from any depth of its code.
//!
//! They reach the run through a variable of its thread, and do nothing outside a run.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use super::trace::{Output, line_of};
use crate::random::Key;

thread_local! {
    static SITES: RefCell<Option<Sites>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Sites {
    /// Every declared option, and true if it is on.
    options: BTreeMap<&'static str, bool>,
    /// The node that is stepping.
    node: u64,
    /// The key of that node's draws, or `None` once the faults have ended.
    key: Option<Key>,
    /// The number of calls of `buggify` by node and site.
    calls: BTreeMap<(u64, &'static str), u64>,
    /// The marks that this step has reached.
    reached: BTreeSet<String>,
    /// The `buggify` sites that have fired in this step.
    fired: BTreeSet<&'static str>,
}

/// Marks a situation that some runs should reach. A swarm counts the marks, and a fault can be aimed
/// at one.
///
/// # Panics
/// If one step reaches more than 1,000 different marks.
pub fn sometimes(name: &str) {
    SITES.with_borrow_mut(|sites| {
        if let Some(Sites { reached, .. }) = sites {
            reached.insert(line_of(name));
            assert!(
                reached.len() <= STEP_MARKS_MAX,
                "a step has over {STEP_MARKS_MAX} marks; use fixed names"
            );
        }
    });
}

/// Returns true if the caller should take a legal but unusual path, such as a tiny batch or an early
/// timeout (Zhou et al., "FoundationDB", SIGMOD 2021).
///
/// `site` is one of the guest's options. While that option is on and the fault phase lasts, one call
/// in four returns true.
///
/// # Panics
/// In a run, if `Process::OPTIONS` does not list `site`.
#[track_caller]
pub fn buggify(site: &str) -> bool {
    match SITES.with_borrow_mut(|sites| sites.as_mut().map_or(Some(false), |sites| sites.draw(site))) {
        Some(fires) => fires,
        None => panic!("the buggify site `{site}` is not in Process::OPTIONS"),
    }
}

impl Sites {
    /// Decides whether a site fires. Returns `None` if it is not declared.
    fn draw(&mut self, site: &str) -> Option<bool> {
        let (&site, &is_on) = self.options.get_key_value(site)?;
        let Some(key) = self.key.filter(|_| is_on) else { return Some(false) };
        let calls = self.calls.entry((self.node, site)).or_default();
        *calls += 1;
        let fires = key.draw(&[crc32c::crc32c(site.as_bytes()).into(), *calls]).below(4) == 0;
        if fires {
            self.fired.insert(site);
        }
        Some(fires)
    }
}

/// Connects this thread's calls to one run, until it is dropped.
pub(super) struct Recorder {
    outer: Option<Sites>,
}

impl Recorder {
    pub(super) fn new(declared: &[&'static str], enabled: &[String]) -> Self {
        let options = declared.iter().map(|name| (*name, enabled.iter().any(|option| option == name)));
        Self { outer: SITES.replace(Some(Sites { options: options.collect(), ..Sites::default() })) }
    }

    /// Begins a step of `node`. Without a key, no site fires.
    pub(super) fn begin_step(&self, node: u64, key: Option<Key>) {
        self.with_sites(|sites| {
            sites.node = node;
            sites.key = key;
            // Calls between steps, as from a destructor, belong to no step.
            sites.reached.clear();
            sites.fired.clear();
        });
    }

    /// Adds the sites and marks of the step to its outputs.
    pub(super) fn end_step(&self, outputs: &mut Vec<Output>) {
        self.with_sites(|sites| {
            outputs.extend(std::mem::take(&mut sites.fired).into_iter().map(Output::Buggify));
            outputs.extend(std::mem::take(&mut sites.reached).into_iter().map(Output::Mark));
        });
    }

    fn with_sites(&self, change: impl FnOnce(&mut Sites)) {
        SITES.with_borrow_mut(|sites| change(sites.as_mut().expect("a run stays on its thread")));
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        SITES.set(self.outer.take());
    }
}

const STEP_MARKS_MAX: usize = 1000;
