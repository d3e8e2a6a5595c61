//! The record of calls and faults. Its texts hold the guest's paths, and are not yet escaped.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use super::call::CallKind;
use super::fault::{FaultKind, Loss};
use super::model::{Change, Fate, FileSystem, Place, SECTOR_BYTES};
use crate::units::plural;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Event {
    Call {
        kind: CallKind,
        arguments: String,
        error: Option<String>,
        /// True if any change is unsynced after the call.
        is_dirty: bool,
    },
    Fault {
        kind: FaultKind,
        moment: String,
        damage: Damage,
    },
}

/// The unsynced changes at a crash, and their fates. Changes are numbered from 1.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Damage {
    pub(crate) fates: Vec<Fate>,
    /// The sectors of one write form a group. Every other change is alone in its group.
    pub(crate) groups: Vec<Group>,
    /// The changes of each sector and length, of which a crash keeps a prefix. Each change of a name
    /// is a chain of its own.
    pub(crate) chains: Vec<Vec<usize>>,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Group {
    pub(crate) numbers: RangeInclusive<usize>,
    text: String,
}

impl Damage {
    /// Cuts the power of `files`, and describes the result.
    pub(super) fn inflict(files: &mut FileSystem, mut fates: Vec<Fate>) -> Self {
        let mut groups = Vec::new();
        let mut count = 0;
        for changes in files.unsynced().chunk_by(is_same_write) {
            groups.push(Group { numbers: count + 1..=count + changes.len(), text: describe(files, changes) });
            count += changes.len();
        }
        let mut chains = Vec::new();
        let mut by_place: BTreeMap<Place<'_>, Vec<usize>> = BTreeMap::new();
        for (number, change) in (1..).zip(files.unsynced()) {
            match change.places().next().expect("every change has a place") {
                Place::Name(_) => chains.push(vec![number]),
                place => by_place.entry(place).or_default().push(number),
            }
        }
        chains.extend(by_place.into_values());
        files.crash(&mut fates);
        Self { fates, groups, chains }
    }

    /// Returns the numbers of the changes that were lost or torn.
    pub(crate) fn lost(&self) -> Vec<usize> {
        (1..=self.fates.len()).filter(|number| self.fates[number - 1] != Fate::Kept).collect()
    }

    pub(crate) fn torn_count(&self) -> usize {
        self.fates.iter().filter(|fate| matches!(fate, Fate::Torn(_))).count()
    }

    /// Returns one line for each group, and whether the whole group was kept.
    pub(crate) fn lines(&self) -> impl Iterator<Item = (String, bool)> {
        self.groups.iter().map(|Group { numbers, text }| {
            let fates = &self.fates[numbers.start() - 1..*numbers.end()];
            let kept_count = fates.iter().filter(|fate| **fate == Fate::Kept).count();
            let fate = match kept_count {
                _ if fates.iter().any(|fate| matches!(fate, Fate::Torn(_))) => "TORN within a sector",
                0 => "LOST",
                _ if kept_count < fates.len() => "PARTLY LOST",
                _ => "kept",
            };
            (format!("change {}, {text}: {fate}", Loss::Numbers(numbers.clone())), kept_count == fates.len())
        })
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Call { kind, arguments, error: None, .. } => write!(f, "{} {arguments}", kind.word()),
            Self::Call { kind, arguments, error: Some(error), .. } => {
                write!(f, "{} {arguments} fails: {error}", kind.word())
            }
            Self::Fault { kind: FaultKind::Crash, moment, damage } => {
                let changes = plural(damage.fates.len(), "unsynced change");
                write!(f, "crash {moment}, which loses {} of {changes}", damage.lost().len())
            }
            Self::Fault { kind, moment, .. } => write!(f, "{} {moment}", kind.word()),
        }
    }
}

fn is_same_write(change: &Change, next: &Change) -> bool {
    let Change::Data { inode, sector, write_offset, .. } = change else { return false };
    let expected = (*inode, sector + 1, *write_offset);
    matches!(next, Change::Data { inode, sector, write_offset, .. } if (*inode, *sector, *write_offset) == expected)
}

fn describe(files: &FileSystem, group: &[Change]) -> String {
    match &group[0] {
        Change::Data { inode, sector, write_offset, .. } => {
            let offset = (*write_offset).max((sector * SECTOR_BYTES) as u64);
            format!("the write to {} at {offset} ({})", files.path_of(*inode), plural(group.len(), "sector"))
        }
        Change::Length { inode, len } => format!("the length {len} of {}", files.path_of(*inode)),
        Change::Create { path, .. } => format!("the creation of {path}"),
        Change::Remove { path } => format!("the removal of {path}"),
        Change::Rename { from, to, .. } => format!("the rename of {from} to {to}"),
    }
}
