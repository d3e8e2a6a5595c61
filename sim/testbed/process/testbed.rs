//! The entry point for tests: draws, reads and runs the scenarios of one guest.

use super::guest::Process;
use super::scenario::{InvalidInput, Profile, Scenario, one_of};
use super::settings::Settings;
use super::trace::Detail;
use super::verdict::Report;
use super::world;
use crate::panics;
use crate::search::parallel;

/// The simulator for one [`Process`].
#[derive(Clone, Debug)]
pub struct Testbed {
    profile: Profile,
    run_world: fn(&Settings, &Scenario, Detail) -> Report,
    /// The options that are forced on or off.
    pub(super) forced: Vec<(String, bool)>,
    ignored: Vec<String>,
}

impl Testbed {
    /// Creates the simulator for `P`.
    ///
    /// # Errors
    /// If a constant of `P` is outside its limits, or names an unknown model or fault.
    pub fn new<P: Process>() -> Result<Self, InvalidInput> {
        Self::with_settings::<P>(Settings::of::<P>())
    }

    /// Creates the simulator for `P`, with settings that are chosen at run time.
    ///
    /// # Errors
    /// If a setting is outside its limits, or names an unknown model or fault.
    pub fn with_settings<P: Process>(settings: Settings) -> Result<Self, InvalidInput> {
        let invariants = P::invariants().iter().map(|invariant| invariant.name).collect();
        let profile = Profile { settings, invariants };
        profile.validate().map_err(InvalidInput)?;
        Ok(Self { profile, run_world: world::run::<P>, forced: Vec::new(), ignored: Vec::new() })
    }

    /// Returns the guest's settings.
    pub fn settings(&self) -> &Settings {
        &self.profile.settings
    }

    /// Turns an option on or off in every scenario that this testbed draws or reads.
    ///
    /// # Errors
    /// If the process has no such option, or it is already forced the other way.
    pub fn with_option(mut self, name: &str, is_on: bool) -> Result<Self, InvalidInput> {
        one_of("option", name, &self.settings().options).map_err(InvalidInput)?;
        if self.forced.contains(&(name.to_owned(), !is_on)) {
            return Err(InvalidInput(format!("the option `{name}` is turned both on and off; choose one")));
        }
        self.forced.push((name.to_owned(), is_on));
        Ok(self)
    }

    /// Turns one of the process's invariants off in every scenario that this testbed draws or
    /// reads, so that a known failure does not hide others.
    ///
    /// # Errors
    /// If the process has no such invariant.
    pub fn ignoring(mut self, invariant: &str) -> Result<Self, InvalidInput> {
        one_of("invariant", invariant, &self.profile.invariants).map_err(InvalidInput)?;
        self.ignored.push(invariant.to_owned());
        Ok(self)
    }

    /// Draws the scenario of `seed`.
    ///
    /// # Errors
    /// If [`Process::call`] panics.
    pub fn draw(&self, seed: u64) -> Result<Scenario, InvalidInput> {
        let mut drawn = None;
        panics::catch(|| drawn = Some(Scenario::drawn(self.settings(), seed)))
            .map_err(|caught| InvalidInput(format!("seed {seed}: Process::call {}", caught.message)))?;
        Ok(self.adjusted(drawn.expect("the draw has returned")))
    }

    /// Reads the text of a scenario file.
    ///
    /// # Errors
    /// If the text is not a valid scenario for this process.
    pub fn parse(&self, text: &str) -> Result<Scenario, InvalidInput> {
        Scenario::parse(&self.profile, text).map(|scenario| self.adjusted(scenario)).map_err(InvalidInput)
    }

    /// Runs a scenario. A failing run is repeated, because nondeterminism may be its cause.
    pub fn run(&self, scenario: &Scenario) -> Report {
        self.run_with(scenario, Detail::Steps, false)
    }

    /// Runs a scenario twice, and fails it if the runs differ.
    pub fn run_twice(&self, scenario: &Scenario) -> Report {
        self.run_with(scenario, Detail::Steps, true)
    }

    pub(super) fn run_with(&self, scenario: &Scenario, detail: Detail, twice: bool) -> Report {
        let report = self.run_once(scenario, detail);
        if twice || (report.failure.is_some() && self.settings().is_repeatable) {
            return report.compared_with(&self.run_once(scenario, detail));
        }
        report
    }

    pub(super) fn run_once(&self, scenario: &Scenario, detail: Detail) -> Report {
        let run = || (self.run_world)(self.settings(), scenario, detail);
        let Some(prepare_thread) = self.settings().prepare_thread else { return run() };
        std::thread::scope(|scope| {
            let thread = parallel::spawn(scope, || {
                prepare_thread(scenario.seed);
                run()
            });
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn adjusted(&self, mut scenario: Scenario) -> Scenario {
        for (name, is_on) in &self.forced {
            scenario.options.retain(|option| option != name);
            scenario.options.extend(is_on.then(|| name.clone()));
        }
        for name in &self.ignored {
            if !scenario.ignored.contains(name) {
                scenario.ignored.push(name.clone());
            }
        }
        scenario
    }
}
