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

use serde::Deserialize;
use toml::Spanned;

use crate::dialect::Mistake;
use crate::exit::CauseKey;
use crate::input::Limit;
use crate::search::swarm::KnownFailure;

/// The known failures and unreachable marks.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Known {
    pub(super) failures: Vec<KnownFailure>,
    /// If it lists any, all others must be reached.
    pub(super) marks: Vec<String>,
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
    _why: String,
}

impl Known {
    /// Loads the file at `path`, which may list any of `marks`. An error has the position of the mistake.
    pub fn load(path: &Path, marks: &[&str]) -> Result<Self, String> {
        let text = Limit::TOML.read_text(path).map_err(|error| format!("{}: {error}", path.display()))?;
        Self::read(&text, marks).map_err(|mistake| mistake.show(&path.display().to_string(), &text))
    }

    fn read(text: &str, marks: &[&str]) -> Result<Self, Mistake> {
        let File { failure: failures, mark } =
            toml::from_str(text).map_err(|error| Mistake::of_toml(&error, text))?;
        if let Some(MarkShape { text, .. }) =
            mark.iter().find(|mark| !marks.contains(&mark.text.get_ref().as_str()))
        {
            let what =
                format!("`{}` is not a coverage mark: the summary of a swarm has all marks", text.get_ref());
            return Err(Mistake::at(text.span(), what));
        }
        Ok(Self { failures, marks: mark.into_iter().map(|mark| mark.text.into_inner()).collect() })
    }

    /// Returns the known failure that matches `key`, if any.
    pub fn failure(&self, key: &CauseKey) -> Option<&KnownFailure> {
        self.failures.iter().find(|known| known.is(key))
    }
}

#[cfg(test)]
mod tests {
    use super::Known;
    use crate::exit::CauseKey;

    fn key(kind: &str, site: &str) -> CauseKey {
        CauseKey { exit: 10, kind: kind.to_owned(), site: site.to_owned() }
    }

    #[test]
    fn a_failure_is_known_by_kind_and_site_wherever_its_line_moved() {
        let text = "[[failure]]\nkind = \"Heals\"\nsite = \"sim/a.rs\"\nreason = \"slow disks\"\n";
        let known = Known::read(text, &[]).expect("a list");
        assert!(known.failure(&key("Heals", "sim/a.rs:17")).is_some());
        assert!(known.failure(&key("Heals", "sim/a.rs")).is_some());
        for other in [key("Heals", "sim/a.rs2:17"), key("Heals", "sim/b.rs:17"), key("NoGap", "sim/a.rs:17")]
        {
            assert_eq!(known.failure(&other), None);
        }
    }

    #[test]
    fn an_unknown_mark_is_refused_with_its_position() {
        let text = "[[mark]]\ntext = \"vsr: nonsense\"\nwhy = \"x\"\n";
        assert_eq!(Known::read(text, &["vsr: nonsense"]).expect("a list").marks, ["vsr: nonsense"]);
        let error = Known::read(text, &["other"]).err().expect("no such mark").show("known.toml", text);
        assert!(error.starts_with("known.toml:2:8: `vsr: nonsense` is not a coverage mark"), "{error}");
    }
}
