//! Rewrites the source so that each site asks at run time if it is the selected mutant.
//!
//! ```text
//! self.sync();   if !crate::mutated(0) { self.sync(); }
//! a == b         ((a == b) ^ crate::mutated(1))
//! n + 1          n + (if crate::mutated(2) { 0 } else { 1 })
//! ```
//!
//! A site asks only when its mutant would make a difference, so a boundary asks only for equal
//! operands. A run that never asks is therefore the same with and without the mutant. Line numbers
//! are preserved, because failures and compiler errors report them.

use std::cmp::Reverse;
use std::fs;
use std::path::Path;

use chronon_core::collections::sorted::{Order as _, SortedMap, SortedSet};

use super::sites::{Operator, Site};
use crate::run::WRONG_USAGE;
use crate::search::mutants::schemata::{CRATES, MUTANT_VARIABLE, Texts};

/// The environment variable that makes a binary report the sites that a run reaches.
pub(super) const REACH_VARIABLE: &str = "CHRONON_REACH";
/// The start of a line on standard error that names a reached site by its index. A site prints one
/// at its 1st, 2nd, 4th, 8th hit and so on.
pub(super) const REACHED: &str = "reached mutant ";

/// Returns the files of the tree at `root` that change when `sites` are compiled in.
pub(super) fn instrumented(root: &Path, sites: &[&Site]) -> Result<Texts, String> {
    let roots = CRATES.map(|folder| format!("{folder}lib.rs"));
    let files: SortedSet<&String> = sites.iter().map(|site| &site.file).chain(&roots).collect();
    let mut texts = SortedMap::new();
    for file in files {
        let source = fs::read_to_string(root.join(file)).map_err(|error| format!("{file}: {error}"))?;
        let own = sites.iter().copied().enumerate().filter(|(_, site)| site.file == *file);
        let mut text = rewrite(&source, own.collect());
        if roots.contains(file) {
            text.push_str(&selector(sites));
        }
        texts.insert(file.clone(), text);
    }
    Ok(texts)
}

/// Wraps each site, given with its index. Sites may be nested.
fn rewrite(source: &str, mut sites: Vec<(usize, &Site)>) -> String {
    sites.order_by_key(|(_, site)| (site.place.start, Reverse(site.place.end), site.operator));
    let mut opening = Vec::new();
    let mut closing = Vec::new();
    for (index, site) in sites {
        let mutated = format!("crate::mutated({index})");
        let (before, after) = match site.operator {
            Operator::Drop => (format!("if !{mutated} {{ "), " }".to_owned()),
            Operator::Flip => ("((".to_owned(), format!(") ^ {mutated})")),
            Operator::Offset(less) => (format!("(if {mutated} {{ {less} }} else {{ "), " })".to_owned()),
            Operator::Boundary => {
                opening.push((site.focus.clone(), "), &(".to_owned()));
                let sign = &source[site.focus.clone()];
                let result = format!("(*left {sign} *right) ^ (*left == *right && {mutated})");
                ("(match (&(".to_owned(), format!(")) {{ (left, right) => {result} }})"))
            }
        };
        opening.push((site.place.start..site.place.start, before));
        closing.push((site.place.end..site.place.end, after));
    }
    // The sort is stable: at one offset, inner sites close first and outer sites open first.
    let mut edits: Vec<_> = closing.into_iter().rev().chain(opening).collect();
    edits.order_by_key(|(replaced, _)| replaced.start);
    let mut text = String::new();
    let mut copied = 0;
    for (replaced, replacement) in edits {
        text.extend([&source[copied..replaced.start], &replacement]);
        copied = replaced.end;
    }
    text + &source[copied..]
}

/// Returns the function `mutated`, for the root of a crate.
fn selector(sites: &[&Site]) -> String {
    let names: Vec<&str> = sites.iter().map(|site| site.name.as_str()).collect();
    let count = names.len();
    format!(
        r#"
extern crate std;

static IS_IDLE: [std::sync::atomic::AtomicBool; {count}] =
    [const {{ std::sync::atomic::AtomicBool::new(false) }}; {count}];

#[inline]
fn mutated(site: usize) -> bool {{
    !IS_IDLE[site].load(std::sync::atomic::Ordering::Relaxed) && is_selected(site)
}}

#[cold]
#[inline(never)]
fn is_selected(site: usize) -> bool {{
    use std::sync::LazyLock;
    use std::sync::atomic::{{AtomicU32, Ordering::Relaxed}};
    static NAMES: [&str; {count}] = {names:?};
    static HITS: [AtomicU32; {count}] = [const {{ AtomicU32::new(0) }}; {count}];
    static REPORTS: LazyLock<bool> = LazyLock::new(|| std::env::var_os("{REACH_VARIABLE}").is_some());
    static SELECTED: LazyLock<Option<usize>> = LazyLock::new(|| {{
        let name = std::env::var("{MUTANT_VARIABLE}").ok()?;
        NAMES.iter().position(|known| *known == name).or_else(|| {{
            std::eprintln!("{MUTANT_VARIABLE}: there is no mutant `{{name}}` in this build");
            std::process::exit({WRONG_USAGE})
        }})
    }});
    if *SELECTED == Some(site) {{
        return true;
    }}
    let hits = HITS[site].fetch_add(1, Relaxed) + 1;
    if *REPORTS && hits.is_power_of_two() {{
        std::eprintln!("{REACHED}{{site}}");
    }}
    IS_IDLE[site].store(!*REPORTS || hits >= {HITS_MAX}, Relaxed);
    false
}}
"#
    )
}

/// The number of hits after which a site stops counting.
const HITS_MAX: u32 = 1 << 14;
