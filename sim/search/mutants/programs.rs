//! Builds mutated simulator binaries: a shared one for most mutants, and one each for the rest.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::AtomicBool;

use chronon_core::types::Protocol;

use super::mutant::Mutant;
use super::process::Ended;
use super::schemata::{MUTANT_VARIABLE, Schemata, Texts};
use super::tree::Tree;

/// The source of each mutant's simulator binary.
pub struct Programs<'a> {
    tree: &'a Tree,
    schemata: Schemata,
    /// The compiler error, if the mutants failed to build together. Each is then built separately.
    pub apart: Option<String>,
}

/// A simulator binary with one active mutant.
pub(super) struct Program {
    pub path: PathBuf,
    /// The mutant to activate, if the binary contains several.
    pub chosen: Option<String>,
    /// See [`Mutant::consensus`].
    pub consensus: Option<Protocol>,
}

impl<'a> Programs<'a> {
    /// Builds the binary that most of `mutants` share.
    ///
    /// # Errors
    /// [`Ended`] if the build is stopped, or if the tree does not build even without mutants.
    pub fn build(tree: &'a Tree, mutants: &[Mutant], stop: &AtomicBool) -> Result<Self, Ended> {
        let schemata = Schemata::of(&tree.copied(), mutants).map_err(Ended::Failed)?;
        let shared = tree.work().join(SHARED);
        let failed = |error| Ended::Failed(format!("{}: {error}", shared.display()));
        // A binary from an earlier tree must not be mistaken for this one.
        if shared.exists() {
            fs::remove_file(&shared).map_err(failed)?;
        }
        match tree.build(&schemata.texts, stop)? {
            Ok(built) => {
                fs::copy(built, &shared).map_err(failed)?;
                Ok(Self { tree, schemata, apart: None })
            }
            Err(together) => match tree.build(&Texts::new(), stop)? {
                Ok(_) => Ok(Self { tree, schemata: Schemata::default(), apart: Some(together) }),
                Err(what) => {
                    Err(Ended::Failed(format!("the tree does not build even without mutants: {what}")))
                }
            },
        }
    }

    /// Runs `cargo check` on the core, the database and the broker with every mutant, without building binaries.
    ///
    /// # Errors
    /// The compiler's output, or the reason that Cargo could not run.
    pub fn check(tree: &Tree, mutants: &[Mutant]) -> Result<(), String> {
        let schemata = Schemata::of(&tree.copied(), mutants)?;
        tree.check(&schemata.texts)?;
        let mut alone = mutants.iter().filter(|mutant| !schemata.has(mutant));
        alone.try_for_each(|mutant| tree.check(&schemata.standalone_texts(&tree.copied(), mutant)?))
    }

    /// Returns true if the shared binary has the mutant, so that it needs no build.
    pub fn shares(&self, mutant: &Mutant) -> bool {
        self.schemata.has(mutant)
    }

    /// Returns a mutant's binary, or the compiler error. The next call may overwrite the binary.
    pub(super) fn of(&self, mutant: &Mutant, stop: &AtomicBool) -> Result<Result<Program, String>, Ended> {
        if self.shares(mutant) {
            return Ok(Ok(Program {
                path: self.tree.work().join(SHARED),
                chosen: Some(mutant.name.clone()),
                consensus: mutant.consensus,
            }));
        }
        let texts = self.schemata.standalone_texts(&self.tree.copied(), mutant).map_err(Ended::Failed)?;
        Ok(self.tree.build(&texts, stop)?.map(|path| Program {
            path,
            chosen: None,
            consensus: mutant.consensus,
        }))
    }
}

impl Program {
    /// Returns the protocol under which seeds run.
    pub(super) fn seed_consensus(&self) -> Protocol {
        self.consensus.unwrap_or_default()
    }

    /// Returns a command that runs this binary with its mutant active, and no arguments.
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.env_remove(MUTANT_VARIABLE).envs(self.chosen.iter().map(|name| (MUTANT_VARIABLE, name)));
        command
    }
}

/// File name of the shared binary in the work folder.
const SHARED: &str = "chronon-sim";
