//! Simulators with a bug in them: one for most mutants, and one each for the rest.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::AtomicBool;

use super::mutant::Mutant;
use super::process::Ended;
use super::schemata::{CHOSEN, Schemata, Texts};
use super::tree::Tree;

/// Where the program of each mutant comes from.
pub struct Programs<'a> {
    tree: &'a Tree,
    schemata: Schemata,
    /// What the compiler says when mutants do not build together; then each is built by itself.
    pub apart: Option<String>,
}

/// A simulator that has one bug.
pub(super) struct Program {
    pub path: PathBuf,
    /// Which, where it could have many.
    pub chosen: Option<String>,
}

impl<'a> Programs<'a> {
    /// Builds the program that most of `mutants` share.
    ///
    /// # Errors
    /// [`Ended`], when the tree does not build without them too.
    pub fn build(tree: &'a Tree, mutants: &[Mutant], stop: &AtomicBool) -> Result<Self, Ended> {
        let schemata = Schemata::of(&tree.copied(), mutants).map_err(Ended::Failed)?;
        let shared = tree.work().join(SHARED);
        let failed = |error| Ended::Failed(format!("{}: {error}", shared.display()));
        // That of an earlier tree would pass for this one's.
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
                    Err(Ended::Failed(format!("the tree does not build, without any mutant: {what}")))
                }
            },
        }
    }

    /// Has the compiler look at the core of every program, and build none.
    ///
    /// # Errors
    /// What it says, or why it cannot be asked.
    pub fn check(tree: &Tree, mutants: &[Mutant]) -> Result<(), String> {
        let schemata = Schemata::of(&tree.copied(), mutants)?;
        tree.check(&schemata.texts)?;
        let mut alone = mutants.iter().filter(|mutant| !schemata.has(mutant));
        alone.try_for_each(|mutant| tree.check(&schemata.beside(&tree.copied(), mutant)?))
    }

    /// The program of a mutant, until the next one is asked for; or what the compiler says.
    pub(super) fn of(&self, mutant: &Mutant, stop: &AtomicBool) -> Result<Result<Program, String>, Ended> {
        if self.schemata.has(mutant) {
            return Ok(Ok(Program {
                path: self.tree.work().join(SHARED),
                chosen: Some(mutant.name.clone()),
            }));
        }
        let texts = self.schemata.beside(&self.tree.copied(), mutant).map_err(Ended::Failed)?;
        Ok(self.tree.build(&texts, stop)?.map(|path| Program { path, chosen: None }))
    }
}

impl Program {
    /// Without arguments yet.
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.env_remove(CHOSEN).envs(self.chosen.iter().map(|name| (CHOSEN, name)));
        command
    }
}

/// The shared program, beside the copy of the tree.
const SHARED: &str = "chronon-sim";
