//! The arguments that select one run: a seed, a scenario file, or a fork of either.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};

use clap::Args;

use super::system::{ForkPoint, System};
use crate::time::WorldTime;
use crate::units::{parse_seed, parse_span};

#[derive(Debug, Args)]
pub struct RunArgs<C: Args> {
    /// A seed (decimal or 0x hex) or a scenario file.
    // It is absent only beside a flag that conflicts with it.
    #[arg(value_name = "SEED|FILE", required = true)]
    what: Option<PathBuf>,
    /// Run the scenario file with this seed instead of its own.
    #[arg(long, value_name = "S", value_parser = parse_seed)]
    seed: Option<u64>,
    #[command(flatten)]
    choices: C,
    /// Fork the run after STEP steps. Chronon's cluster also forks just before a simulated time, such as 2.5s.
    ///
    /// From there on all random choices differ. A scenario and a guest keep their faults, and the seed of
    /// a cluster draws the remaining ones again.
    #[arg(long, value_name = "STEP|TIME", requires = "ways", value_parser = parse_fork_point)]
    fork_at: Option<ForkPoint>,
    /// The branch to follow after the fork. Each number gives different random choices.
    #[arg(long, value_name = "B", requires = "fork_at", group = "ways")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=u64::from(u32::MAX)))]
    branch: Option<u64>,
}

/// A system with the choices of the command line, and its selected run.
pub struct Selection<S: System> {
    pub system: S,
    pub run: S::Run,
    /// The step of `--fork-at`.
    pub fork_step: Option<u64>,
}

impl<C: Args> RunArgs<C> {
    #[cfg(feature = "exec")]
    pub(super) fn is_seed(&self) -> bool {
        parse_seed(&self.path().to_string_lossy()).is_ok()
    }

    /// Draws or reads the run. For a fork, this simulates the run up to the fork point.
    pub fn select<S: System<Choices = C>>(&self, system: S) -> Result<Selection<S>, String> {
        let system = system.with(&self.choices)?;
        let path = self.path();
        let word = path.to_string_lossy();
        let mut run = match parse_seed(&word) {
            Ok(_) if self.seed.is_some() => {
                return Err(format!("--seed only applies to a scenario file, and `{word}` is a seed"));
            }
            Ok(seed) => system.seed(seed)?,
            Err(_) if path.exists() || word.ends_with(".toml") || word.contains('/') => system.file(path)?,
            Err(error) => return Err(format!("{error}; there is no such file either")),
        };
        if let Some(seed) = self.seed {
            run = system.reseeded(&run, seed);
        }
        let Some(point) = self.fork_at else { return Ok(Selection { system, run, fork_step: None }) };
        system.require_repeatable("--fork-at")?;
        let step = system.step_at(&run, point)?;
        if let Some(branch) = self.branch {
            run = system.forked(&run, step, branch)?;
        }
        Ok(Selection { system, run, fork_step: Some(step) })
    }

    /// Checks that each output file can be written, and is neither the input nor another output. `outputs` pairs
    /// each flag with its path.
    pub fn check_outputs<S: System>(&self, outputs: &[(&str, Option<&Path>)]) -> Result<(), String> {
        let input = S::locate(self.path())?;
        let mut taken = Vec::new();
        if input.exists() {
            taken.push(("this is the input file".to_owned(), canonical_path(&input)));
        }
        for (flag, path) in outputs.iter().filter_map(|(flag, path)| Some((flag, (*path)?))) {
            let place = canonical_path(path);
            if let Some((reason, _)) = taken.iter().find(|(_, other)| *other == place) {
                return Err(format!("{flag} {}: {reason}; choose another file", path.display()));
            }
            try_writing(path).map_err(|error| format!("{flag} {}: {error}", path.display()))?;
            taken.push((format!("{flag} writes to the same file"), place));
        }
        Ok(())
    }

    fn path(&self) -> &Path {
        self.what.as_deref().expect("the system handles a flag that stands in for the run")
    }
}

pub(super) fn write(flag: &str, path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("{flag} {}: {error}", path.display()))
}

/// Opens a file for writing, and leaves everything as it was.
fn try_writing(path: &Path) -> std::io::Result<()> {
    if fs::symlink_metadata(path).is_ok() {
        return OpenOptions::new().create(true).append(true).open(path).map(drop);
    }
    fs::File::create_new(path)?;
    fs::remove_file(path)
}

/// Returns the canonical path of a file that may not exist yet.
fn canonical_path(path: &Path) -> PathBuf {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let coming = || Some(fs::canonicalize(folder).ok()?.join(path.file_name()?));
    fs::canonicalize(path).ok().or_else(coming).unwrap_or_else(|| path.to_owned())
}

fn parse_fork_point(text: &str) -> Result<ForkPoint, String> {
    if let Ok(step) = text.parse() {
        return Ok(ForkPoint::Step(step));
    }
    let time = parse_span(text).map_err(|error| format!("{error}; a step is a number without a unit"))?;
    Ok(ForkPoint::Time(WorldTime::from_nanos(time)))
}
