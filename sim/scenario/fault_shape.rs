//! Serde types for the `[[fault]]` tables of a scenario file.

use super::error::Located;
use super::staged::{AimedShape, KillShape, RerunShape};
use super::value::{
    Dropped, EndpointShape, Lasting, LinkShape, NodeShape, Ns, Share, SpanText, Spanned, Word,
};
use crate::config::Build;
use crate::faults::plan::{Aim, Damage, Misread};
use crate::units::parse_span;

/// One fault. A variant's name in snake case is its key in the file.
#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum FaultShape {
    Crash(CrashShape),
    CrashAtDiskOp(CrashAtDiskOpShape),
    Install(InstallShape),
    PowerLoss(PowerLossShape),
    Pause(SpanOfNode),
    Cut(CutShape),
    Lossy(LossyShape),
    Clog(CutShape),
    #[serde(alias = "echo")]
    MessageReplay(CutShape),
    Drop(DropShape),
    DiskStall(SpanOfNode),
    DiskError(CrashAtDiskOpShape),
    #[serde(alias = "rot")]
    Corruption(CorruptionShape),
    DiskFull(DiskFullShape),
    Misread(MisreadShape),
    #[serde(alias = "rot_manifest")]
    ManifestCorruption(ManifestCorruptionShape),
    #[serde(alias = "rot_snapshot")]
    SnapshotCorruption(CorruptionShape),
    #[serde(alias = "rot_archive")]
    ArchiveCorruption(CorruptionShape),
    Wipe(CrashShape),
    #[serde(alias = "put_back")]
    DiskRollback(DiskRollbackShape),
    ClockJump(ClockJumpShape),
    ClockFreeze(SpanOfNode),
    Kill(KillShape),
    MessageRerun(RerunShape),
    Aimed(AimedShape),
}

impl FaultShape {
    /// Returns the repeat interval, if the fault has one.
    pub(super) fn every(&self) -> Option<&Spanned<Ns>> {
        match self {
            Self::Crash(crash) | Self::Wipe(crash) => crash.every.as_ref(),
            Self::PowerLoss(loss) => loss.every.as_ref(),
            Self::Pause(span) | Self::DiskStall(span) | Self::ClockFreeze(span) => span.every.as_ref(),
            Self::Cut(cut) | Self::Clog(cut) | Self::MessageReplay(cut) => cut.every.as_ref(),
            Self::Lossy(lossy) => lossy.every.as_ref(),
            Self::ClockJump(jump) => jump.every.as_ref(),
            Self::Kill(KillShape { every, .. })
            | Self::MessageRerun(RerunShape { every, .. })
            | Self::Aimed(AimedShape { every, .. }) => every.as_ref(),
            Self::CrashAtDiskOp(_)
            | Self::Drop(_)
            | Self::DiskError(_)
            | Self::Corruption(_)
            | Self::DiskFull(_)
            | Self::Misread(_)
            | Self::ManifestCorruption(_)
            | Self::SnapshotCorruption(_)
            | Self::ArchiveCorruption(_)
            | Self::Install(_)
            | Self::DiskRollback(_) => None,
        }
    }
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct CrashShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<NodeShape>,
    pub(super) down: Ns,
    /// Interval at which the fault repeats until the scenario ends.
    pub(super) every: Option<Spanned<Ns>>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct InstallShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<NodeShape>,
    pub(super) build: Option<Word<Build>>,
    pub(super) protocol: Option<u16>,
    pub(super) down: Ns,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct CrashAtDiskOpShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<NodeShape>,
    pub(super) nth: Spanned<i64>,
    /// Counts only operations on this kind of file. Defaults to all files.
    pub(super) file: Option<Word<Aim>>,
    pub(super) down: Ns,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct DiskRollbackShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<NodeShape>,
    #[serde(rename = "for")]
    pub(super) span: Ns,
    pub(super) down: Ns,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct CorruptionShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<NodeShape>,
    pub(super) how: Word<Damage>,
    pub(super) nth: Spanned<i64>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct DiskFullShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<NodeShape>,
    #[serde(default)]
    pub(super) room: u64,
    #[serde(rename = "for")]
    pub(super) span: Lasting,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct MisreadShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<NodeShape>,
    pub(super) nth: Spanned<i64>,
    /// Counts only reads of this kind of file. Defaults to all files.
    pub(super) file: Option<Word<Aim>>,
    pub(super) gives: Word<Misread>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ManifestCorruptionShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<NodeShape>,
    pub(super) copy: Spanned<i64>,
    pub(super) how: Word<Damage>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct PowerLossShape {
    pub(super) at: Spanned<Ns>,
    pub(super) down: Ns,
    pub(super) apart: Option<Ns>,
    /// Interval at which the fault repeats until the scenario ends.
    pub(super) every: Option<Spanned<Ns>>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SpanOfNode {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<NodeShape>,
    #[serde(rename = "for")]
    pub(super) span: Lasting,
    /// Interval at which the fault repeats until the scenario ends.
    pub(super) every: Option<Spanned<Ns>>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct CutShape {
    pub(super) at: Spanned<Ns>,
    #[serde(rename = "for")]
    pub(super) span: Lasting,
    from: Option<Vec<Spanned<EndpointShape>>>,
    to: Option<Vec<Spanned<EndpointShape>>>,
    links: Option<Vec<Spanned<LinkShape>>>,
    #[serde(default)]
    one_way: bool,
    /// Interval at which the fault repeats until the scenario ends.
    pub(super) every: Option<Spanned<Ns>>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct LossyShape {
    pub(super) at: Spanned<Ns>,
    #[serde(rename = "for")]
    pub(super) span: Lasting,
    pub(super) share: Share,
    from: Option<Vec<Spanned<EndpointShape>>>,
    to: Option<Vec<Spanned<EndpointShape>>>,
    links: Option<Vec<Spanned<LinkShape>>>,
    #[serde(default)]
    one_way: bool,
    /// Interval at which the fault repeats until the scenario ends.
    pub(super) every: Option<Spanned<Ns>>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct DropShape {
    pub(super) at: Spanned<Ns>,
    #[serde(rename = "for")]
    pub(super) span: Lasting,
    pub(super) kind: Option<Dropped>,
    pub(super) from: Option<Spanned<EndpointShape>>,
    pub(super) to: Option<Spanned<EndpointShape>>,
    pub(super) attempts: Option<u32>,
    pub(super) bytes_min: Option<u64>,
    pub(super) count: Option<u32>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ClockJumpShape {
    pub(super) at: Spanned<Ns>,
    pub(super) node: Spanned<NodeShape>,
    by: Spanned<SpanText>,
    /// Interval at which the fault repeats until the scenario ends.
    pub(super) every: Option<Spanned<Ns>>,
}

/// The links of a network fault: either two sides (`from`, `to`) or an explicit list.
pub(super) struct LinksShape<'a> {
    pub(super) from: Option<&'a [Spanned<EndpointShape>]>,
    pub(super) to: Option<&'a [Spanned<EndpointShape>]>,
    pub(super) links: Option<&'a [Spanned<LinkShape>]>,
    pub(super) one_way: bool,
}

impl CutShape {
    pub(super) fn links(&self) -> LinksShape<'_> {
        LinksShape {
            from: self.from.as_deref(),
            to: self.to.as_deref(),
            links: self.links.as_deref(),
            one_way: self.one_way,
        }
    }
}

impl LossyShape {
    pub(super) fn links(&self) -> LinksShape<'_> {
        LinksShape {
            from: self.from.as_deref(),
            to: self.to.as_deref(),
            links: self.links.as_deref(),
            one_way: self.one_way,
        }
    }
}

impl ClockJumpShape {
    /// Returns the jump in nanoseconds. A leading minus sign means backward.
    pub(super) fn by(&self) -> Result<i64, Located> {
        let SpanText(text) = self.by.get_ref();
        let (sign, span) = match text.strip_prefix('-') {
            Some(span) => (-1, span),
            None => (1, text.as_str()),
        };
        let ns = parse_span(span).map_err(|error| Located::at(self.by.span(), error))?;
        let ns = i64::try_from(ns).map_err(|_| {
            Located::at(
                self.by.span(),
                format!("`{text}` is too large; a clock jump must be under 292 years"),
            )
        })?;
        Ok(sign * ns)
    }
}
