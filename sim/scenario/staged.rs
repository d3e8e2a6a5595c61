//! Reads the `[[fault]]` tables of staged faults.

use super::error::Located;
use super::value::{Count, Lasting, NodeShape, Ns, Spanned, Word, span};
use crate::faults::staged::{Moment, Strike, Target};

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct KillShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<NodeShape>,
    pub(super) nth: Count,
    pub(super) down: Ns,
    pub(super) every: Option<Spanned<Ns>>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct RerunShape {
    pub(super) at: Spanned<Ns>,
    #[serde(rename = "for")]
    pub(super) span: Lasting,
    pub(super) after: Lasting,
    pub(super) node: Option<Spanned<NodeShape>>,
    pub(super) every: Option<Spanned<Ns>>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct AimedShape {
    pub(super) at: Spanned<Ns>,
    pub(super) moment: Word<Moment>,
    pub(super) target: Option<Word<Target>>,
    pub(super) strike: Word<Strike>,
    #[serde(rename = "for")]
    pub(super) span: Lasting,
    pub(super) every: Option<Spanned<Ns>>,
}

impl RerunShape {
    /// Checks that the first message comes again before the fault phase ends at `length_ns`.
    pub(super) fn check(&self, length_ns: u64) -> Result<(), Located> {
        if self.at.get_ref().0 + self.after.0 <= length_ns {
            return Ok(());
        }
        let what = format!(
            "`at` plus `after` is beyond the scenario's length of {}, so nothing would be delivered again; \
             lower one of them",
            span(length_ns)
        );
        Err(Located::at(self.at.span(), what))
    }
}
