//! The entry point for tests: draws, reads and runs the scenarios of one store.

use std::collections::{BTreeMap, BTreeSet};

use super::guest::Store;
use super::report::Report;
use super::scenario::{KEYS_MAX, Profile, Scenario, VALUE_BYTES_MAX, VALUE_BYTES_MIN};
use super::{invariant, run};
use crate::process::{InvalidInput, one_of, within};

/// The simulator for one [`Store`].
#[derive(Clone, Debug)]
pub struct Testbed {
    pub(super) profile: Profile,
    pub(super) run_once: fn(&Scenario) -> Report,
    /// The options that are forced on or off.
    pub(super) forced: BTreeMap<String, bool>,
    ignored: BTreeSet<String>,
}

impl Testbed {
    /// Creates the simulator for `S`.
    ///
    /// # Errors
    /// If a constant of `S` is outside its limits, or names an unknown fault.
    pub fn new<S: Store>() -> Result<Self, InvalidInput> {
        let profile = profile_of::<S>().map_err(InvalidInput)?;
        Ok(Self { profile, run_once: run::run::<S>, forced: BTreeMap::new(), ignored: BTreeSet::new() })
    }

    /// Forces one of the store's options, `torn-sectors` or `lossy-sync` on or off in every scenario.
    ///
    /// # Errors
    /// If there is no such option, or it is already forced the other way.
    pub fn with_option(mut self, name: &str, is_on: bool) -> Result<Self, InvalidInput> {
        one_of("option", name, &self.profile.all_options()).map_err(InvalidInput)?;
        if self.forced.insert(name.to_owned(), is_on) == Some(!is_on) {
            return Err(InvalidInput(format!("the option `{name}` is turned both on and off; choose one")));
        }
        Ok(self)
    }

    /// Turns an invariant off in every scenario.
    ///
    /// # Errors
    /// If there is no such invariant.
    pub fn ignoring(mut self, name: &str) -> Result<Self, InvalidInput> {
        one_of("invariant", name, &invariant::NAMES).map_err(InvalidInput)?;
        self.ignored.insert(name.to_owned());
        Ok(self)
    }

    /// Draws the scenario of `seed`.
    pub fn draw(&self, seed: u64) -> Scenario {
        self.adjusted(Scenario::draw(&self.profile, seed))
    }

    /// Reads the text of a scenario file.
    ///
    /// # Errors
    /// If the text is not a valid scenario for this store.
    pub fn parse(&self, text: &str) -> Result<Scenario, InvalidInput> {
        Ok(self.adjusted(Scenario::parse(&self.profile, text).map_err(InvalidInput)?))
    }

    /// Runs a scenario. A failing run is repeated, because nondeterminism may be its cause.
    pub fn run(&self, scenario: &Scenario) -> Report {
        let report = (self.run_once)(scenario);
        if report.failure.is_none() { report } else { report.compared_with(&(self.run_once)(scenario)) }
    }

    /// Runs a scenario twice, and fails it if the runs differ.
    pub fn run_twice(&self, scenario: &Scenario) -> Report {
        (self.run_once)(scenario).compared_with(&(self.run_once)(scenario))
    }

    fn adjusted(&self, mut scenario: Scenario) -> Scenario {
        scenario.options.retain(|name| !self.forced.contains_key(name));
        scenario.options.extend(self.forced.keys().filter(|name| self.forced[*name]).cloned());
        scenario.ignored.retain(|name| !self.ignored.contains(name));
        scenario.ignored.extend(self.ignored.iter().cloned());
        scenario
    }
}

fn profile_of<S: Store>() -> Result<Profile, String> {
    Ok(Profile {
        options: S::OPTIONS,
        faults: S::FAULTS.iter().map(|word| word.parse()).collect::<Result<_, _>>()?,
        value_bytes_max: within("VALUE_BYTES_MAX", S::VALUE_BYTES_MAX, VALUE_BYTES_MIN..=VALUE_BYTES_MAX)?,
        writes_max: within("WRITES_MAX", S::WRITES_MAX, 1..=KEYS_MAX)?,
    })
}
