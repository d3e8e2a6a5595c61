//! Draws sites uniformly at random, and replaces those whose mutants do not compile.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use serde::{Deserialize, Serialize};

use super::sites::Site;
use crate::search::mutants::process::Ended;

/// The result of a draw.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub(crate) struct Draw {
    /// Number of sites in the tree.
    pub sites: usize,
    /// The drawn mutants, in the order of the draw.
    pub mutants: Vec<String>,
    /// The mutants that were drawn but do not compile.
    pub replaced: Vec<String>,
}

/// Compiles the tree with some sites. Returns the compiler's errors, one per line, if it fails.
pub(super) type Check<'a> = &'a mut dyn FnMut(&[&Site]) -> Result<Option<String>, Ended>;

/// Returns the first `count` sites that compile, in the order that `seed` gives to all sites. A
/// smaller draw with the same seed is a prefix of a larger one.
pub(super) fn draw(sites: &[Site], seed: u64, count: usize, check: Check<'_>) -> Result<Draw, Ended> {
    let mut order: Vec<&Site> = sites.iter().collect();
    order.sort_by_cached_key(|site| *blake3::hash(format!("{seed} {}", site.name).as_bytes()).as_bytes());
    let mut draw = Draw { sites: sites.len(), ..Draw::default() };
    let mut rest = &order[..];
    while draw.mutants.len() < count {
        if rest.is_empty() {
            let compiling = draw.mutants.len();
            return Err(Ended::Failed(format!(
                "--blind {count}: only {compiling} mutants of this tree compile"
            )));
        }
        // A check costs the same for any number of sites, so it includes likely replacements.
        let missing = count - draw.mutants.len();
        let (batch, later) = rest.split_at(rest.len().min(missing + missing / 4 + SPARE_SITES));
        rest = later;
        let broken = not_compiling(batch, check)?;
        for site in batch {
            if draw.mutants.len() < count {
                let list = if broken.contains(&site.name) { &mut draw.replaced } else { &mut draw.mutants };
                list.push(site.name.clone());
            }
        }
    }
    Ok(draw)
}

/// Returns the names of the sites that do not compile.
///
/// An error condemns a site only if it is the one unproven site of its function. Other sites of that
/// function wait for a later check.
pub(super) fn not_compiling(sites: &[&Site], check: Check<'_>) -> Result<SortedSet<String>, Ended> {
    let mut broken = SortedSet::new();
    let mut unproven = sites.to_vec();
    let mut waiting = Vec::new();
    while !unproven.is_empty() || !waiting.is_empty() {
        let Some(errors) = check(&unproven)? else {
            unproven = std::mem::take(&mut waiting);
            continue;
        };
        let places: Vec<(&str, usize)> = errors.lines().filter_map(place_of_error).collect();
        let mut suspects = SortedMap::<_, Vec<&Site>>::new();
        unproven.retain(|site| {
            let has_error =
                places.iter().any(|(file, line)| *file == site.file && site.function.contains(line));
            if has_error {
                suspects.entry((&site.file, site.function.start)).or_default().push(site);
            }
            !has_error
        });
        if suspects.is_empty() {
            return Err(Ended::Failed(format!(
                "the tree does not compile, and no mutant explains it: {errors}"
            )));
        }
        for suspects in suspects.into_values() {
            if let [site] = suspects[..] {
                broken.insert(site.name.clone());
            } else {
                unproven.push(suspects[0]);
                waiting.extend(&suspects[1..]);
            }
        }
        if unproven.is_empty() {
            unproven = std::mem::take(&mut waiting);
        }
    }
    Ok(broken)
}

/// Parses `FILE:LINE:COLUMN: error...`.
fn place_of_error(message: &str) -> Option<(&str, usize)> {
    let (place, _) = message.split_once(": error")?;
    let mut parts = place.split(':');
    Some((parts.next()?, parts.next()?.parse().ok()?))
}

const SPARE_SITES: usize = 4;
