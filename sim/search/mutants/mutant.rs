//! Loads and validates mutant files, and applies their edits.
//!
//! ```toml
//! name = "quorum-one-short"      # must equal the file name
//! seen = "A paper or a report."  # the origin of the bug
//! fault = "power_loss"           # the fault or condition that exposes it, or "none"
//! what = "An op commits with one durable copy less than a majority."
//! consensus = "raft"             # optional: the protocol of its runs; seeds default to vsr
//! seeds = 300                    # optional: overrides the seed budget
//! scenario = "scenarios/consensus/late-acks.toml" # optional: run instead of a swarm
//! exhaust = "--nodes 3 --requests 1" # optional: arguments with which `exhaust` finds it
//! equivalent = true              # optional: a harmless change that must not be flagged
//! why = "The reason."            # required for equivalent mutants, and only for them
//!
//! [[edit]]
//! file = "src/core/types/quorum.rs"
//! find = "text that occurs exactly once"
//! replace = "its replacement"
//! ```

use std::fs;
use std::path::{Component, Path, PathBuf};

use chronon_core::collections::sorted::{Order as _, SortedMap};
use chronon_core::types::Protocol;
use chronon_testbed::dialect::Mistake;
use chronon_testbed::input::Limit;
use serde::Deserialize;
use toml::Spanned;

use super::faults::{faults, result_name, scenario_name};
use crate::scenario::files::toml_files;
use crate::search::consensus_text;

/// A deliberate bug, or an equivalent mutant: a harmless change that no oracle may flag.
#[derive(Clone, Debug)]
pub struct Mutant {
    /// The unique name, which is also the file's stem.
    pub name: String,
    /// The fault or condition that exposes the bug. Fault kinds are spelled as in results.
    pub fault: String,
    /// A description of the changed behaviour.
    pub what: String,
    /// For an equivalent mutant, the reason that it is harmless.
    pub equivalent: Option<String>,
    /// A seed budget that overrides the default.
    pub seeds: Option<u64>,
    /// Arguments with which `chronon-sim exhaust` finds it. Paths are relative to the source tree.
    pub exhaust: Option<String>,
    /// A scenario that finds it, for bugs that swarms rarely hit. Relative to the source tree.
    pub scenario: Option<String>,
    /// The protocol of all its runs. With `None`, seeds run VSR and scenarios run as written.
    pub consensus: Option<Protocol>,
    /// The hash of the mutant's file.
    pub digest: String,
    path: PathBuf,
    text: String,
    edits: Vec<EditShape>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Shape {
    name: Spanned<String>,
    seen: Spanned<String>,
    fault: Spanned<String>,
    what: Spanned<String>,
    #[serde(default)]
    equivalent: Option<Spanned<bool>>,
    why: Option<Spanned<String>>,
    seeds: Option<Spanned<u64>>,
    exhaust: Option<String>,
    scenario: Option<String>,
    #[serde(default, with = "consensus_text")]
    consensus: Option<Protocol>,
    edit: Vec<EditShape>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct EditShape {
    file: Spanned<String>,
    find: Spanned<String>,
    replace: Spanned<String>,
}

impl Mutant {
    /// Loads the named mutants of the source tree at `root`, or all of them if `names` is empty.
    ///
    /// Reads `sim/mutants/` and its direct subfolders.
    ///
    /// # Errors
    /// A file is unreadable or invalid, two mutants share a name, or a requested name does not
    /// exist.
    pub fn load_all(root: &Path, names: &[String]) -> Result<Vec<Self>, String> {
        let paths = files_in(&root.join(FOLDER))?;
        let all = paths.iter().map(|path| Self::load(path)).collect::<Result<Vec<_>, _>>()?;
        let mut by_name = SortedMap::new();
        for mutant in &all {
            let name = &mutant.name;
            if let Some(other) = by_name.insert(name, mutant) {
                let first = other.path.display();
                let second = mutant.path.display();
                return Err(format!("{first} and {second} both use the name `{name}`; rename one"));
            }
        }
        if names.is_empty() {
            return Ok(all);
        }
        let one = |name: &String| {
            let known = || all.iter().map(|mutant| mutant.name.as_str()).collect::<Vec<_>>().join(", ");
            let found = by_name.get(name).map(|mutant| (*mutant).clone());
            found.ok_or_else(|| format!("there is no mutant `{name}`; the mutants are {}", known()))
        };
        names.iter().map(one).collect()
    }

    /// Reads one mutant file.
    ///
    /// # Errors
    /// The file is unreadable or invalid. The message gives the line and column.
    pub fn load(path: &Path) -> Result<Self, String> {
        let text = Limit::TOML.read_text(path).map_err(|error| format!("{}: {error}", path.display()))?;
        let read = || {
            let shape: Shape = toml::from_str(&text).map_err(|error| Mistake::of_toml(&error, &text))?;
            check(&shape, path)?;
            Ok(shape)
        };
        let shape = read().map_err(|error: Mistake| error.show(&path.display().to_string(), &text))?;
        Ok(Self {
            name: shape.name.into_inner(),
            fault: result_name(shape.fault.get_ref()),
            what: shape.what.into_inner(),
            equivalent: shape.why.map(Spanned::into_inner),
            seeds: shape.seeds.map(Spanned::into_inner),
            exhaust: shape.exhaust,
            scenario: shape.scenario,
            consensus: shape.consensus,
            digest: blake3::hash(text.as_bytes()).to_hex().as_str().to_owned(),
            path: path.to_owned(),
            text,
            edits: shape.edit,
        })
    }

    /// Applies the edits to the tree at `root` in memory. Returns each edited file's path and new
    /// text.
    ///
    /// # Errors
    /// An edit's file is unreadable, or its `find` text does not occur exactly once or overlaps
    /// another.
    pub fn planted(&self, root: &Path) -> Result<Vec<(String, String)>, String> {
        let planted = || -> Result<Vec<(String, String)>, Mistake> {
            let mut files: Vec<&str> = self.edits.iter().map(|edit| edit.file.get_ref().as_str()).collect();
            files.order();
            files.dedup();
            files.into_iter().map(|file| Ok((file.to_owned(), self.planted_in(root, file)?))).collect()
        };
        planted().map_err(|error| error.show(&self.path.display().to_string(), &self.text))
    }

    /// Applies the edits of one file. Each `find` is matched against the original text.
    fn planted_in(&self, root: &Path, file: &str) -> Result<String, Mistake> {
        let mut text = None;
        let mut places = Vec::new();
        for edit in self.edits.iter().filter(|edit| edit.file.get_ref() == file) {
            let unreadable = |error| Mistake::at(edit.file.span(), format!("{file}: {error}"));
            if text.is_none() {
                text = Some(fs::read_to_string(root.join(file)).map_err(unreadable)?);
            }
            let source = text.as_deref().unwrap_or_default();
            let found: Vec<usize> = source.match_indices(edit.find.get_ref()).map(|(at, _)| at).collect();
            let [at] = found[..] else {
                let what = format!(
                    "the text to find occurs {} times in {file}, but must occur exactly once",
                    found.len()
                );
                return Err(Mistake::at(edit.find.span(), what));
            };
            places.push((at, edit));
        }
        places.order_by_key(|(at, _)| *at);
        let source = text.unwrap_or_default();
        let mut result = String::new();
        let mut end = 0;
        for (at, edit) in places {
            if at < end {
                let what = format!("the text to find overlaps that of another edit of {file}");
                return Err(Mistake::at(edit.find.span(), what));
            }
            result.push_str(&source[end..at]);
            result.push_str(edit.replace.get_ref());
            end = at + edit.find.get_ref().len();
        }
        result.push_str(&source[end..]);
        Ok(result)
    }
}

/// Returns the mutant files in `folder` and its direct subfolders, sorted by file name.
fn files_in(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let refuse = |error| format!("{}: {error}", folder.display());
    let mut paths = toml_files(folder)?;
    for entry in fs::read_dir(folder).map_err(refuse)? {
        let path = entry.map_err(refuse)?.path();
        if path.is_dir() {
            paths.extend(toml_files(&path)?);
        }
    }
    paths.order_by(|a, b| (a.file_name(), a).cmp(&(b.file_name(), b)));
    Ok(paths)
}

/// Validates everything that does not depend on the source tree.
fn check(shape: &Shape, path: &Path) -> Result<(), Mistake> {
    let refuse = |span, what: String| Err(Mistake::at(span, what));
    let stem = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    if shape.name.get_ref() != stem {
        return refuse(shape.name.span(), format!("the name must equal the file name, `{stem}`"));
    }
    let texts = [&shape.seen, &shape.fault, &shape.what].into_iter().chain(&shape.why);
    if let Some(empty) = texts.into_iter().find(|text| text.get_ref().trim().is_empty()) {
        return refuse(empty.span(), "this must not be empty".to_owned());
    }
    let fault = shape.fault.get_ref().as_str();
    let words: Vec<String> = faults().chain(CONDITIONS.map(str::to_owned)).collect();
    if !words.contains(&result_name(fault)) {
        let words: Vec<String> = words.iter().map(|word| scenario_name(word)).collect();
        return refuse(
            shape.fault.span(),
            format!("there is no fault `{fault}`; the faults are {}", words.join(", ")),
        );
    }
    match (&shape.equivalent, &shape.why) {
        (Some(equivalent), None) if *equivalent.get_ref() => {
            return refuse(
                equivalent.span(),
                "`why` is missing; explain why this change is harmless".to_owned(),
            );
        }
        (equivalent, Some(why)) if !equivalent.as_ref().is_some_and(|equivalent| *equivalent.get_ref()) => {
            return refuse(why.span(), "`why` is only allowed with `equivalent = true`".to_owned());
        }
        _ => {}
    }
    if let Some(seeds) = shape.seeds.as_ref().filter(|seeds| *seeds.get_ref() == 0) {
        return refuse(seeds.span(), "`seeds` must be at least 1".to_owned());
    }
    if shape.edit.is_empty() {
        return Err(Mistake::nowhere("at least one [[edit]] is needed".to_owned()));
    }
    for edit in &shape.edit {
        let file = Path::new(edit.file.get_ref());
        if !file.components().all(|part| matches!(part, Component::Normal(_))) {
            return refuse(
                edit.file.span(),
                "`file` must be a relative path inside the tree, such as src/core/lib.rs".to_owned(),
            );
        }
        if edit.find.get_ref().is_empty() || edit.find == edit.replace {
            let what = "`find` must be non-empty and differ from `replace`".to_owned();
            return refuse(edit.find.span(), what);
        }
    }
    Ok(())
}

/// Values of `fault` that are not planned faults.
const CONDITIONS: [&str; 3] = ["duplicates", "few sessions", "none"];
/// The mutants' folder, relative to the source tree.
const FOLDER: &str = "sim/mutants";

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::{FOLDER, Mutant};

    const HEAD: &str = "name = 'twice'\nseen = 's'\nfault = 'none'\nwhat = 'w'\n";

    fn edit(find: &str, replace: &str) -> String {
        format!("[[edit]]\nfile = \"a.rs\"\nfind = '{find}'\nreplace = '{replace}'\n")
    }

    /// Loads `text` as a mutant and applies it to a tree whose `a.rs` is "one two two".
    fn planted(text: &str) -> Result<Vec<(String, String)>, String> {
        let root = tempfile::tempdir().expect("a folder");
        let file = root.path().join("twice.toml");
        fs::write(root.path().join("a.rs"), "one two two").expect("a file");
        fs::write(&file, text).expect("a file");
        let result = Mutant::load(&file).and_then(|mutant| mutant.planted(root.path()));
        result.map_err(|error| error.replace(&file.display().to_string(), "twice.toml"))
    }

    /// Writes a mutant to `path` below the mutants' folder.
    fn add(root: &Path, path: &str) {
        let path = root.join(FOLDER).join(path);
        let name = path.file_stem().and_then(|stem| stem.to_str()).expect("a name");
        fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
        fs::write(&path, format!("{}\n{}", HEAD.replace("twice", name), edit("a", "b"))).expect("a file");
    }

    fn names(root: &Path, wanted: &[String]) -> Result<Vec<String>, String> {
        Ok(Mutant::load_all(root, wanted)?.into_iter().map(|mutant| mutant.name).collect())
    }

    #[test]
    fn mutants_load_from_the_folder_and_its_subfolders() {
        let root = tempfile::tempdir().expect("a folder");
        add(root.path(), "b.toml");
        add(root.path(), "storage/a.toml");
        assert_eq!(names(root.path(), &[]).expect("mutants"), ["a", "b"]);
        assert_eq!(names(root.path(), &["a".to_owned()]).expect("a mutant"), ["a"]);
        let error = names(root.path(), &["c".to_owned()]).expect_err("no such mutant");
        assert_eq!(error, "there is no mutant `c`; the mutants are a, b");
    }

    #[test]
    fn a_name_may_be_used_only_once() {
        let root = tempfile::tempdir().expect("a folder");
        add(root.path(), "a.toml");
        add(root.path(), "node/a.toml");
        let error = names(root.path(), &[]).expect_err("a duplicate");
        assert!(error.ends_with("node/a.toml both use the name `a`; rename one"), "{error}");
    }

    #[test]
    fn both_spellings_of_a_fault_load_as_its_name_in_results() {
        let root = tempfile::tempdir().expect("a folder");
        let file = root.path().join("twice.toml");
        for (written, loaded) in [("corruption lost", "rot lost"), ("rot", "rot"), ("message_replay", "echo")]
        {
            fs::write(&file, HEAD.replace("none", written) + &edit("a", "b")).expect("a file");
            assert_eq!(Mutant::load(&file).expect("a mutant").fault, loaded);
        }
    }

    #[test]
    fn every_scenario_that_a_mutant_of_the_repository_names_exists() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mutants = Mutant::load_all(&root, &[]).unwrap_or_else(|error| panic!("{error}"));
        let arguments = mutants.iter().flat_map(|mutant| mutant.scenario.iter().chain(&mutant.exhaust));
        let files: Vec<&str> =
            arguments.flat_map(|text| text.split(' ')).filter(|word| word.ends_with(".toml")).collect();
        assert!(!files.is_empty());
        for file in files {
            assert!(root.join(file).is_file(), "{file}");
        }
    }

    #[test]
    fn edits_apply_to_text_that_occurs_once() {
        let made = |text: &str| Ok(vec![("a.rs".to_owned(), text.to_owned())]);
        assert_eq!(planted(&format!("{HEAD}{}", edit("one", "1"))), made("1 two two"));
        // The second edit matches the original text, not the output of the first.
        let both = format!("{HEAD}{}{}", edit("e two", "e 2"), edit("on", "e two on"));
        assert_eq!(planted(&both), made("e two one 2 two"));
        let equivalent = format!("{HEAD}equivalent = true\nwhy = 'y'\nseeds = 7\n{}", edit("one", "1"));
        assert_eq!(planted(&equivalent), made("1 two two"));
    }

    #[test]
    fn an_invalid_mutant_is_reported_with_line_and_column() {
        let cases = [
            (
                format!("{HEAD}{}", edit("two", "x")),
                "twice.toml:7:8: the text to find occurs 2 times in a.rs",
            ),
            (
                format!("{HEAD}{}", edit("three", "x")),
                "twice.toml:7:8: the text to find occurs 0 times in a.rs",
            ),
            (
                format!("{HEAD}{}{}", edit("one t", "x"), edit("e tw", "x")),
                "twice.toml:11:8: the text to find overlaps",
            ),
            (format!("{HEAD}{}", edit("one", "one")), "twice.toml:7:8: `find` must be non-empty and differ"),
            (format!("{HEAD}{}", edit("one", "x").replace("a.rs", "b.rs")), "twice.toml:6:8: b.rs: "),
            (
                format!("{HEAD}{}", edit("one", "x").replace("a.rs", "../a.rs")),
                "twice.toml:6:8: `file` must be a relative path inside",
            ),
            (HEAD.to_owned(), "twice.toml:1:1: missing field `edit`"),
            (format!("{HEAD}edit = []\n"), "twice.toml: at least one [[edit]]"),
            (
                HEAD.replace("twice", "once") + &edit("one", "x"),
                "twice.toml:1:8: the name must equal the file name, `twice`",
            ),
            (
                HEAD.replace("none", "noon") + &edit("one", "x"),
                "twice.toml:3:9: there is no fault `noon`; the faults are crash, ",
            ),
            (HEAD.replace("'w'", "' '") + &edit("one", "x"), "twice.toml:4:8: this must not be empty"),
            (format!("{HEAD}sead = 1\n{}", edit("one", "x")), "twice.toml:5:1: unknown key `sead`"),
            (format!("{HEAD}equivalent = true\n{}", edit("one", "x")), "twice.toml:5:14: `why` is missing"),
            (format!("{HEAD}why = 'y'\n{}", edit("one", "x")), "twice.toml:5:7: `why` is only allowed with"),
            (format!("{HEAD}seeds = 0\n{}", edit("one", "x")), "twice.toml:5:9: `seeds` must be at least 1"),
        ];
        for (text, expected) in cases {
            let error = planted(&text).expect_err(expected);
            assert!(error.starts_with(expected), "{error}\ninstead of {expected}");
        }
    }
}
