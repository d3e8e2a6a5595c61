//! A failure that a merge tolerates.

use serde::Deserialize;

use crate::exit::CauseKey;

/// A known failure, identified by kind and site.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct KnownFailure {
    /// The kind, as printed in a summary.
    pub kind: String,
    /// The site, as printed in a summary. The line number of a file may be omitted, because lines
    /// move. A guest's invariants have no site.
    #[serde(default)]
    pub site: String,
    /// The reason why the failure is tolerated.
    #[serde(rename = "reason", alias = "why")]
    pub why: String,
}

impl KnownFailure {
    /// Returns true if `key` matches this failure.
    pub fn is(&self, key: &CauseKey) -> bool {
        let line = key.site.strip_prefix(&self.site);
        self.kind == key.kind && line.is_some_and(|line| line.is_empty() || line.starts_with(':'))
    }
}
