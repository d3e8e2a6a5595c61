//! Checks that a mutant's declared fault is what exposes it, by repeating a failing run without
//! that fault.

use std::fs::{self, File};
use std::process::Stdio;
use std::time::Instant;

use super::faults::{faults, is_named};
use super::process::{Ended, Running};
use super::programs::Program;
use super::trial::{SearchResult, Trial, record_of};
use super::verdict::{Exposed, Finding};
use crate::config::Setup;
use crate::run::{ALL_HELD, NOTHING_COMPARED};
use crate::scenario::{self, Scenario};
use crate::standard;

impl Trial<'_> {
    /// Looks for a seed that fails with the fault and passes without it. Starts with the seed of
    /// `finding`, and tries at most `PROOFS_MAX` failing seeds.
    pub(super) fn exposed(
        &self,
        program: &Program,
        fault: &str,
        finding: &Finding,
        last: u64,
        until: Instant,
    ) -> Result<Exposed, Ended> {
        if !is_removable(fault) {
            return Ok(Exposed::NotAsked);
        }
        let mut finding = finding.clone();
        let mut tried = 0;
        loop {
            let config = standard::simulation()
                .with_consensus(Some(program.seed_consensus()))
                .with_focus(self.focus())
                .map_err(Ended::Failed)?
                .setup_of_seed(finding.seed);
            // A run that ends without a result proves nothing.
            match self.passes_without(program, fault, &config, until) {
                Ok(true) => return Ok(Exposed::Shown(finding.seed)),
                Ok(false) | Err(Ended::Failed(_)) => tried += 1,
                Err(Ended::OutOfTime) => return Ok(Exposed::NotShown(tried)),
                Err(Ended::Stopped) => return Err(Ended::Stopped),
            }
            if tried == PROOFS_MAX || finding.seed >= last {
                return Ok(Exposed::NotShown(tried));
            }
            match self.hunt(program, None, (finding.seed + 1, last), until, &|_| {}) {
                Ok(SearchResult { finding: Some(next), .. }) => finding = next,
                Ok(_) | Err(Ended::Failed(_) | Ended::OutOfTime) => return Ok(Exposed::NotShown(tried)),
                Err(Ended::Stopped) => return Err(Ended::Stopped),
            }
        }
    }

    /// Does the same for the scenario that found the mutant. Skips unmet `[expect]` conditions,
    /// because removing the fault would break those anyway.
    pub(super) fn exposed_in(
        &self,
        program: &Program,
        fault: &str,
        finding: &Finding,
        file: &str,
        until: Instant,
    ) -> Result<Exposed, Ended> {
        if !is_removable(fault) || finding.exit == NOTHING_COMPARED {
            return Ok(Exposed::NotAsked);
        }
        let scenario = Scenario::load(&self.tree.copied().join(file), standard::simulation().kinds())
            .map_err(Ended::Failed)?;
        let mut setup = scenario.run_config_under(program.consensus);
        setup.seed = finding.seed;
        match self.passes_without(program, fault, &setup, until) {
            Ok(true) => Ok(Exposed::Shown(finding.seed)),
            Ok(false) | Err(Ended::Failed(_) | Ended::OutOfTime) => Ok(Exposed::NotShown(1)),
            Err(Ended::Stopped) => Err(Ended::Stopped),
        }
    }

    /// Returns true if the run has `fault` and passes without it.
    fn passes_without(
        &self,
        program: &Program,
        fault: &str,
        config: &Setup,
        until: Instant,
    ) -> Result<bool, Ended> {
        let Some(less) = without(config, fault) else { return Ok(false) };
        let file = self.tree.work().join("without.toml");
        let out = self.tree.work().join("replay.log");
        let failed = |error| Ended::Failed(format!("{}: {error}", self.tree.work().display()));
        let name = format!("seed {} without {fault}", config.seed);
        fs::write(&file, scenario::text_of_run(&name, &less)).map_err(failed)?;
        let mut command = program.command();
        command.args(["--json", "replay"]).arg(&file).stdin(Stdio::null()).stderr(Stdio::null());
        command.stdout(File::create(&out).map_err(failed)?);
        let status = Running::start(&mut command)?.wait(self.stop, Some(until))?;
        let said = fs::read(&out).map_err(failed)?;
        let record = said.split(|byte| *byte == b'\n').next().map_or(Ok(None), record_of)?;
        let record =
            record.ok_or_else(|| Ended::Failed(format!("{name}: the replay ended with {status}")))?;
        Ok(record.exit == ALL_HELD)
    }
}

fn is_removable(fault: &str) -> bool {
    fault == DUPLICATES || faults().any(|known| known == fault)
}

/// Removes one kind of fault from a run. Returns `None` if the run has no such fault.
fn without(config: &Setup, fault: &str) -> Option<Setup> {
    let mut less = config.clone();
    less.plan.retain(|other| !is_named(&other.what, fault));
    match fault {
        // Constant background loss and duplication count as the same kind of fault.
        "lossy" => less.net.loss_ppm = 0,
        DUPLICATES => less.net.duplicate_ppm = 0,
        _ => {}
    }
    (less != *config).then_some(less)
}

/// Message duplication, which is a network setting and not a planned fault.
const DUPLICATES: &str = "duplicates";
/// Maximum number of failing runs to repeat without the fault.
const PROOFS_MAX: u64 = 5;

#[cfg(test)]
mod tests {

    use super::without;

    use crate::standard;

    #[test]
    fn a_fault_is_removed_from_a_run_that_has_it() {
        let simulation = standard::simulation();
        let has = |seed: &u64| {
            let plan = simulation.setup_of_seed(*seed).plan;
            plan.iter().any(|fault| fault.what.word() == "crash")
        };
        let with = simulation.setup_of_seed((1..100).find(has).expect("a seed with crashes"));
        let less = without(&with, "crash").expect("a smaller run");
        assert!(!less.plan.is_empty() && less.plan.iter().all(|fault| fault.what.word() != "crash"));
        let none = simulation.setup_of_seed((1..100).find(|seed| !has(seed)).expect("a seed without"));
        assert!(without(&none, "crash").is_none());
    }
}
