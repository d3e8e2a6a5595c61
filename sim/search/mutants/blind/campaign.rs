//! The stages of a blind campaign, each of which continues from the results that it is given.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::slice::Iter;
use std::sync::atomic::AtomicBool;

use serde::{Deserialize, Serialize};

use super::draw::{Draw, draw, not_compiling};
use super::instrument::instrumented;
use super::runner::{Baseline, Runner, Subject};
use super::sites::{Site, all_sites};
use super::verdict::Verdict;
use crate::scenario;
use crate::search::in_order::in_order;
use crate::search::mutants::process::{Ended, check_stop};
use crate::search::mutants::tree::{Profile, Tree};

/// Everything that the results depend on. It is the first line of a results file.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename = "blind")]
pub(crate) struct Plan {
    /// See [`Tree::hash`].
    pub tree: String,
    /// The seed of the draw.
    pub draw: u64,
    /// Number of mutants to draw.
    pub count: usize,
    /// Further mutants, by name.
    pub named: Vec<String>,
    /// The baseline runs the seeds from 1 to this.
    pub seeds: u64,
    /// Maximum number of runs per mutant.
    pub runs_max: usize,
}

/// A result of a campaign, which is one line of its results file.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Entry {
    Draw(Draw),
    Baseline(Baseline),
    Mutant(Verdict),
}

/// The receiver of a campaign's progress.
pub(crate) trait Observer {
    /// Announces a stage that takes long.
    fn stage(&mut self, what: &str);

    /// Takes a result. `is_new` is false if it comes from an earlier, interrupted campaign.
    fn entry(&mut self, entry: &Entry, is_new: bool) -> Result<(), Ended>;
}

/// A blind campaign.
pub(crate) struct Campaign<'a> {
    pub tree: &'a Tree,
    pub plan: &'a Plan,
    /// The results of an earlier campaign with the same plan, in the order in which they came.
    pub past: &'a [Entry],
    /// Number of runs at a time. The results do not depend on it.
    pub jobs: usize,
    pub stop: &'a AtomicBool,
}

impl Campaign<'_> {
    /// Draws, builds and tests the mutants.
    pub(crate) fn run(&self, observer: &mut dyn Observer) -> Result<(), Ended> {
        let root = self.tree.copied();
        let all = all_sites(&root).map_err(Ended::Failed)?;
        let named = sites_named(&all, &self.plan.named)?;
        let mut past = self.past.iter();
        let draw = match past.next() {
            Some(Entry::Draw(draw)) => draw.clone(),
            Some(_) => return Err(out_of_order()),
            None => {
                observer.stage("checking which mutants compile");
                self.draw(&all, &named)?
            }
        };
        let mut sites = sites_named(&all, &draw.mutants)?;
        let drawn = sites.len();
        for site in named {
            if !sites.contains(&site) {
                sites.push(site);
            }
        }
        observer.entry(&Entry::Draw(draw), self.past.is_empty())?;
        self.build(&sites, observer)?;
        let baselines = self.run_baselines(&mut past, observer)?;

        observer.stage("testing the mutants");
        let mut tested = 0;
        for (site, entry) in sites.iter().zip(past) {
            if !matches!(entry, Entry::Mutant(known) if known.name == site.name) {
                return Err(out_of_order());
            }
            observer.entry(entry, false)?;
            tested += 1;
        }
        let test = |place, job| {
            let index = tested + place;
            Verdict::of(
                &self.runner(job),
                (index, sites[index]),
                index < drawn,
                &baselines,
                self.plan.runs_max,
            )
        };
        in_order(sites.len() - tested, self.jobs, &test, &mut |_, verdict| {
            observer.entry(&Entry::Mutant(verdict?), true)
        })
    }

    /// Runs every scenario and seed without a mutant, except those whose results are next in `past`.
    fn run_baselines(
        &self,
        past: &mut Iter<'_, Entry>,
        observer: &mut dyn Observer,
    ) -> Result<Vec<Baseline>, Ended> {
        observer.stage("running the scenarios and seeds without mutants");
        let mut subjects = scenarios(&self.tree.copied())?;
        subjects.extend((1..=self.plan.seeds).map(Subject::Seed));
        let mut baselines = Vec::new();
        for (subject, entry) in subjects.iter().zip(past) {
            match entry {
                Entry::Baseline(known) if known.subject == *subject => baselines.push(known.clone()),
                _ => return Err(out_of_order()),
            }
            observer.entry(entry, false)?;
        }
        let missing = &subjects[baselines.len()..];
        let run = |place: usize, job| self.runner(job).baseline(missing[place].clone());
        in_order(missing.len(), self.jobs, &run, &mut |_, baseline| {
            let baseline = baseline?;
            baselines.push(baseline.clone());
            observer.entry(&Entry::Baseline(baseline), true)
        })?;
        if baselines.iter().all(|baseline| baseline.failure.is_some()) {
            return Err(Ended::Failed("every run fails even without a mutant".to_owned()));
        }
        Ok(baselines)
    }

    fn runner(&self, job: usize) -> Runner<'_> {
        Runner {
            program: self.program(),
            root: self.tree.copied(),
            work: self.tree.work(),
            job,
            stop: self.stop,
        }
    }

    /// Returns the path of the binary, in which `CHRONON_MUTANT` selects a mutant.
    pub(crate) fn program(&self) -> PathBuf {
        self.tree.work().join(PROGRAM)
    }

    fn draw(&self, all: &[Site], named: &[&Site]) -> Result<Draw, Ended> {
        let mut check = |sites: &[&Site]| {
            check_stop(self.stop, None)?;
            let texts = instrumented(&self.tree.copied(), sites).map_err(Ended::Failed)?;
            Ok(self.tree.check(&texts).err())
        };
        if let Some(name) = not_compiling(named, &mut check)?.first() {
            return Err(Ended::Failed(format!("--site {name}: this mutant does not compile")));
        }
        draw(all, self.plan.draw, self.plan.count, &mut check)
    }

    /// Builds the binary, unless the last one was built from the same tree and sites.
    fn build(&self, sites: &[&Site], observer: &mut dyn Observer) -> Result<(), Ended> {
        let program = self.program();
        let stamp_file = self.program().with_extension("stamp");
        let failed = |error| Ended::Failed(format!("{}: {error}", program.display()));
        let texts = instrumented(&self.tree.copied(), sites).map_err(Ended::Failed)?;
        let stamp = blake3::hash(format!("{} {texts:?}", self.tree.hash()).as_bytes()).to_string();
        match fs::read_to_string(&stamp_file) {
            Ok(built) if built == stamp && program.exists() => return Ok(()),
            Ok(_) => fs::remove_file(&stamp_file).map_err(failed)?,
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(failed(error)),
        }
        observer.stage("building the simulator with all mutants");
        let built = self.tree.build_as(Profile::Once, &texts, self.stop)?;
        let built = built.map_err(|what| Ended::Failed(format!("the mutants do not build: {what}")))?;
        fs::copy(built, &program).and_then(|_| fs::write(&stamp_file, stamp)).map_err(failed)
    }
}

fn sites_named<'a>(all: &'a [Site], names: &[String]) -> Result<Vec<&'a Site>, Ended> {
    let find = |name: &String| {
        all.iter().find(|site| site.name == *name).ok_or_else(|| {
            Ended::Failed(format!(
                "there is no mutation site `{name}` in this tree; use a name that --blind printed for it, \
                 of the form FILE:LINE:COLUMN:OPERATOR"
            ))
        })
    };
    names.iter().map(find).collect()
}

/// Returns the scenario files of the tree, with paths relative to `root`.
fn scenarios(root: &Path) -> Result<Vec<Subject>, Ended> {
    let mut subjects = Vec::new();
    for folder in SCENARIO_FOLDERS {
        for file in scenario::files_of(&root.join(folder)).map_err(Ended::Failed)? {
            subjects.push(Subject::Scenario(file.strip_prefix(root).unwrap_or(&file).display().to_string()));
        }
    }
    Ok(subjects)
}

fn out_of_order() -> Ended {
    Ended::Failed(
        "the earlier results are not in the order of a campaign; use another --out directory".to_owned(),
    )
}

/// File name of the binary in the work folder.
const PROGRAM: &str = "chronon-sim-blind";
const SCENARIO_FOLDERS: [&str; 2] = ["scenarios", "seeds"];
