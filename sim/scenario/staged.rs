//! Reads and writes the `[[fault]]` tables of staged faults.

use std::fmt;

use toml::Spanned;

use super::error::Located;
use super::value::{Count, Lasting, Ns, Word, span};
use crate::faults::staged::{Moment, Staged, StagedFault, Strike, Target, word_of};

#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KillShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<i64>,
    pub(super) nth: Count,
    pub(super) down: Ns,
    pub(super) every: Option<Spanned<Ns>>,
}

#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RerunShape {
    pub(super) at: Spanned<Ns>,
    #[serde(rename = "for")]
    pub(super) span: Lasting,
    pub(super) after: Lasting,
    pub(super) node: Option<Spanned<i64>>,
    pub(super) every: Option<Spanned<Ns>>,
}

#[derive(Debug, serde::Deserialize)]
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

pub(super) fn write_staged(f: &mut fmt::Formatter<'_>, fault: &StagedFault) -> fmt::Result {
    write!(f, "\n[[fault]]\n{} = {{ at = {}", fault.what.word(), span(fault.at.as_nanos()))?;
    fault.what.node().map_or(Ok(()), |node| write!(f, ", node = {node}"))?;
    match fault.what {
        Staged::Kill { down_ns, nth, .. } => write!(f, ", nth = {nth}, down = {}", span(down_ns))?,
        Staged::Rerun { for_ns, after_ns, .. } => {
            write!(f, ", for = {}, after = {}", span(for_ns), span(after_ns))?;
        }
        Staged::Aimed { moment, target, strike, for_ns } => write!(
            f,
            ", moment = \"{}\", target = \"{}\", strike = \"{}\", for = {}",
            word_of(Moment::WORDS, moment),
            word_of(Target::WORDS, target),
            word_of(Strike::WORDS, strike),
            span(for_ns)
        )?,
    }
    writeln!(f, " }}")
}
