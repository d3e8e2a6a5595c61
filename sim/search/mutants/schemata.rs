//! Compiles many mutants into one binary, where an environment variable selects one at run time.
//!
//! The technique is mutant schemata (Untch, Offutt and Harrold, ISSTA 1993). It pays off because
//! building the simulator takes far longer than finding most bugs.
//!
//! ```text
//! fn quorum(n: u32) -> u32 { match crate::planted() { 7 => { n / 2 } _ => { n / 2 + 1 } } }
//! ```
//!
//! A mutant that changes anything other than function bodies in the core, the database or the broker
//! is built separately.

use std::fs;
use std::path::Path;

use chronon_core::collections::sorted::SortedMap;

use super::functions::{Body, Functions, Kind};
use super::mutant::Mutant;
use crate::run::WRONG_USAGE;

/// The environment variable that selects a mutant by name.
pub(super) const MUTANT_VARIABLE: &str = "CHRONON_MUTANT";

/// File contents by path in the source tree.
pub(super) type Texts = SortedMap<String, String>;

/// The source with several mutants compiled in.
#[derive(Debug, Default)]
pub(super) struct Schemata {
    /// The included mutants. A mutant's index is its `match` arm.
    names: Vec<String>,
    /// The files that differ from the source tree.
    pub texts: Texts,
}

/// A mutant's version of one function body.
struct Variant {
    mutant: usize,
    /// Index of the function in its file.
    function: usize,
    text: String,
}

impl Schemata {
    /// Combines the tree at `root` with those `mutants` that can be selected at run time.
    pub(super) fn of(root: &Path, mutants: &[Mutant]) -> Result<Self, String> {
        let mut schemata = Self::default();
        let mut files = SortedMap::<String, Vec<Variant>>::new();
        for mutant in mutants {
            let Some(changed) = variants(root, mutant, schemata.names.len()) else { continue };
            schemata.names.push(mutant.name.clone());
            for (file, variant) in changed {
                files.entry(file).or_default().push(variant);
            }
        }
        if schemata.names.is_empty() {
            return Ok(schemata);
        }
        let roots: Vec<String> = files.keys().filter_map(|file| crate_root(file)).collect();
        for root in &roots {
            files.entry(root.clone()).or_default();
        }
        for (file, variants) in files {
            let source = fs::read_to_string(root.join(&file)).map_err(|error| format!("{file}: {error}"))?;
            let mut text =
                with_variants(&source, &variants).ok_or_else(|| format!("{file} is not valid Rust"))?;
            if roots.contains(&file) {
                text.push_str(&chooser(&schemata.names));
            }
            schemata.texts.insert(file, text);
        }
        Ok(schemata)
    }

    pub(super) fn has(&self, mutant: &Mutant) -> bool {
        self.names.contains(&mutant.name)
    }

    /// Returns the files for a mutant that is built separately. Files that it does not edit keep
    /// their combined text, so their build output can be reused.
    pub(super) fn standalone_texts(&self, root: &Path, mutant: &Mutant) -> Result<Texts, String> {
        let own = mutant.planted(root)?;
        let keeps_chooser = own.iter().all(|(file, _)| crate_root(file).as_ref() != Some(file));
        let mut texts = if keeps_chooser { self.texts.clone() } else { Texts::new() };
        texts.extend(own);
        Ok(texts)
    }
}

/// Returns the function bodies that a mutant changes, each with its file. Returns `None` if it
/// changes anything else or does not apply.
fn variants(root: &Path, mutant: &Mutant, number: usize) -> Option<Vec<(String, Variant)>> {
    let mut variants = Vec::new();
    for (file, planted) in mutant.planted(root).ok()? {
        let before = Functions::of(&fs::read_to_string(root.join(&file)).ok()?)?;
        let after = Functions::of(&planted)?;
        if crate_root(&file).is_none() || before.between != after.between {
            return None;
        }
        let pairs = before.bodies.iter().zip(after.bodies).enumerate();
        for (function, (_, body)) in pairs.filter(|(_, (before, after))| before.text != after.text) {
            if body.kind == Kind::Fixed {
                return None;
            }
            variants.push((file.clone(), Variant { mutant: number, function, text: body.text }));
        }
    }
    Some(variants)
}

/// Rewrites a file so that each mutated function selects its body at run time. Line numbers are
/// preserved, because failures report them.
fn with_variants(source: &str, variants: &[Variant]) -> Option<String> {
    let mut text = source.to_owned();
    for (function, Body { place, kind, .. }) in Functions::of(source)?.bodies.into_iter().enumerate().rev() {
        let arm = |pattern: &str, body: &str| match kind {
            Kind::Iterator => format!("{pattern} => crate::any_iterator({body}), "),
            Kind::Typed | Kind::Fixed => format!("{pattern} => {body}, "),
        };
        let own = variants.iter().filter(|variant| variant.function == function);
        let arms: String = own.map(|variant| arm(&variant.mutant.to_string(), &variant.text)).collect();
        if !arms.is_empty() {
            let unchanged = arm("_", &source[place.clone()]);
            text.replace_range(place, &format!("{{ match crate::planted() {{ {arms}{unchanged}}} }}"));
        }
    }
    Some(text)
}

/// Returns the helper functions that the rewritten files call. A name's index is its `match` arm.
fn chooser(names: &[String]) -> String {
    format!(
        r#"
extern crate std;

#[inline]
fn planted() -> usize {{
    static PLANTED: std::sync::LazyLock<usize> = std::sync::LazyLock::new(|| {{
        let Ok(chosen) = std::env::var("{MUTANT_VARIABLE}") else {{ return usize::MAX }};
        let number = {names:?}.iter().position(|name| *name == chosen);
        number.unwrap_or_else(|| {{
            std::eprintln!("{MUTANT_VARIABLE}: there is no mutant `{{chosen}}` in this build");
            std::process::exit({WRONG_USAGE})
        }})
    }});
    *PLANTED
}}

fn any_iterator<'a, T>(items: impl Iterator<Item = T> + 'a) -> std::boxed::Box<dyn Iterator<Item = T> + 'a> {{
    std::boxed::Box::new(items)
}}
"#
    )
}

/// Returns the root file of the crate that has `file`, if its mutants can be combined.
fn crate_root(file: &str) -> Option<String> {
    CRATES.iter().find(|folder| file.starts_with(*folder)).map(|folder| format!("{folder}lib.rs"))
}

/// The folders of the crates whose mutants can be selected at run time.
pub(super) const CRATES: [&str; 3] = ["src/core/", "src/db/", "src/broker/"];

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use super::{MUTANT_VARIABLE, Mutant, Schemata};

    const CRATE_ROOT: &str = "src/broker/lib.rs";

    const PROGRAM: &str = r#"
const BASE: u32 = 10;
struct Votes(fn(u32) -> u32);
impl Votes {
    // Letters of two bytes, and a brace: ½ + ε }
    fn quorum(&self, voters: u32) -> u32 {
        self.0(voters) / 2 + 1 // more than half
    }
}
const fn twice(n: u32) -> u32 { n * 2 }
fn odd(of: &[u32]) -> impl Iterator<Item = u32> {
    of.iter().copied().filter(|n| n % 2 == 1)
}
fn main() {
    print!("{} {} {} {}", Votes(|n| n).quorum(5), odd(&[1, 2, 3]).sum::<u32>(), twice(BASE), line!());
}
"#;

    #[test]
    fn one_binary_behaves_as_the_selected_mutant_or_the_original() {
        let root = tempfile::tempdir().expect("a folder");
        let (root, source) = (root.path(), root.path().join(CRATE_ROOT));
        fs::create_dir_all(root.join("src/broker"))
            .and_then(|()| fs::write(&source, PROGRAM))
            .expect("a tree");
        let edits = [
            ("short", " + 1", ""),
            ("constant", "= 10", "= 11"),
            ("all", " / 2 + 1", ""),
            ("const-fn", "n * 2", "n"),
            ("first", "== 1)", "== 1).take(1)"),
        ];
        let mutants = edits.map(|(name, find, replace)| {
            let file = root.join(format!("{name}.toml"));
            let edit = format!("{{ file = '{CRATE_ROOT}', find = '{find}', replace = '{replace}' }}");
            let text = format!("name = '{name}'\nseen = 's'\nfault = 'none'\nwhat = 'w'\nedit = [{edit}]");
            fs::write(&file, text).expect("a file");
            Mutant::load(&file).expect("a mutant")
        });
        let schemata = Schemata::of(root, &mutants).expect("schemata");
        assert_eq!(schemata.names, ["short", "all", "first"]);
        let alone = schemata.standalone_texts(root, &mutants[1]).expect("texts");
        assert_eq!(alone[CRATE_ROOT], PROGRAM.replace("= 10", "= 11"));

        fs::write(&source, &schemata.texts[CRATE_ROOT]).expect("a file");
        let program = root.join("program");
        let built = Command::new("rustc").args(["--edition=2024", "-o"]).args([&program, &source]).output();
        let built = built.expect("a compiler");
        assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
        let run = |chosen: Option<&str>| {
            let run = Command::new(&program)
                .envs(chosen.map(|name| (MUTANT_VARIABLE, name)))
                .output()
                .expect("a run");
            (run.status.code(), String::from_utf8(run.stdout).expect("text"))
        };
        assert_eq!(run(None), (Some(0), "3 4 20 15".to_owned()));
        assert_eq!(run(Some("short")).1, "2 4 20 15");
        assert_eq!(run(Some("all")).1, "5 4 20 15");
        assert_eq!(run(Some("first")).1, "3 1 20 15");
        assert_eq!(run(Some("constant")), (Some(2), String::new()));
    }
}
