//! The file of known failures and unreachable coverage marks.
//!
//! A nightly swarm should alert only on something new. This file lists, each with a reason, the
//! failures to ignore and the marks that need not be reached. `why` is an alias of `reason`.
//!
//! ```toml
//! [[failure]]
//! kind = "Heals"
//! site = "sim/world/settle.rs"     # as in the summary; the line number is optional
//! reason = "slow disks outlast the healing phase"
//!
//! [[mark]]
//! text = "kernel: a panic halted a group"
//! reason = "no shipped application panics"
//! ```

use std::path::Path;

use chronon_core::types::Mark;
use chronon_testbed::dialect::Mistake;
use chronon_testbed::input::Limit;
use chronon_testbed::search::swarm::KnownFailure;
use serde::Deserialize;
use toml::Spanned;

use crate::record::marks::AnyMark;
use crate::run::CauseKey;

/// The known failures and unreachable marks.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Known {
    failures: Vec<KnownFailure>,
    marks: Vec<(AnyMark, String)>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    failure: Vec<KnownFailure>,
    #[serde(default)]
    mark: Vec<MarkShape>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MarkShape {
    text: Spanned<String>,
    #[serde(rename = "reason", alias = "why")]
    why: String,
}

impl Known {
    /// Loads the file at `path`.
    ///
    /// # Errors
    /// A message with the position of the mistake.
    pub fn load(path: &Path) -> Result<Self, String> {
        let text = Limit::TOML.read_text(path).map_err(|error| format!("{}: {error}", path.display()))?;
        Self::read(&text).map_err(|mistake| mistake.show(&path.display().to_string(), &text))
    }

    fn read(text: &str) -> Result<Self, Mistake> {
        let File { failure: failures, mark } =
            toml::from_str(text).map_err(|error| Mistake::of_toml(&error, text))?;
        let marks = mark.into_iter().map(|MarkShape { text, why }| {
            let known = AnyMark::named(text.get_ref());
            let what = || {
                format!("`{}` is not a coverage mark: the `list` command prints all marks", text.get_ref())
            };
            known.map(|mark| (mark, why)).ok_or_else(|| Mistake::at(text.span(), what()))
        });
        Ok(Self { failures, marks: marks.collect::<Result<_, _>>()? })
    }

    /// Returns the known failure that matches `key`, if any.
    pub fn failure(&self, key: &CauseKey) -> Option<&KnownFailure> {
        self.failures.iter().find(|known| known.is(key))
    }

    /// Returns all known failures.
    pub fn failures(&self) -> &[KnownFailure] {
        &self.failures
    }

    /// Returns true if the file lists a mark, which says that all others must be reached.
    pub(crate) fn lists_marks(&self) -> bool {
        !self.marks.is_empty()
    }

    /// Returns true if `mark` is listed as unreachable.
    pub fn excuses(&self, mark: Mark) -> bool {
        self.marks().any(|excused| excused == mark)
    }

    /// Returns the marks that are listed as unreachable. Raft's marks are left out.
    pub fn marks(&self) -> impl Iterator<Item = Mark> {
        self.unreachable().filter_map(AnyMark::plain)
    }

    /// Returns all marks that are listed as unreachable.
    pub(super) fn unreachable(&self) -> impl Iterator<Item = AnyMark> {
        self.marks.iter().map(|(mark, _)| *mark)
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::types::Mark;

    use super::Known;
    use crate::run::CauseKey;

    fn key(kind: &str, site: &str) -> CauseKey {
        CauseKey { exit: 10, kind: kind.to_owned(), site: site.to_owned() }
    }

    #[test]
    fn a_failure_is_known_by_kind_and_site_wherever_its_line_moved() {
        let text = "[[failure]]\nkind = \"Heals\"\nsite = \"sim/a.rs\"\nreason = \"slow disks\"\n";
        let known = Known::read(text).expect("a list");
        assert!(known.failure(&key("Heals", "sim/a.rs:17")).is_some());
        assert!(known.failure(&key("Heals", "sim/a.rs")).is_some());
        for other in [key("Heals", "sim/a.rs2:17"), key("Heals", "sim/b.rs:17"), key("NoGap", "sim/a.rs:17")]
        {
            assert_eq!(known.failure(&other), None);
        }
    }

    #[test]
    fn an_unknown_mark_is_refused_with_its_position() {
        let text = format!("[[mark]]\ntext = \"{}\"\nwhy = \"x\"\n", Mark::TailCut.text());
        let known = Known::read(&text).expect("a list");
        assert!(known.excuses(Mark::TailCut) && !known.excuses(Mark::BeatLost));
        let wrong = text.replace(Mark::TailCut.text(), "vsr: nonsense");
        let error = Known::read(&wrong).err().expect("no such mark").show("known.toml", &wrong);
        assert!(error.starts_with("known.toml:2:8: `vsr: nonsense` is not a coverage mark"), "{error}");
    }
}
