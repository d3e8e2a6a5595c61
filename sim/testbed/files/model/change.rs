//! The changes that wait for a sync, and the order in which they can reach the disk.
//!
//! Changes to one sector, to one file's length or to one name become durable in order. All others
//! are independent.

use std::collections::BTreeSet;

use super::contents::Sector;

/// The identity of a file, which stays the same when the file is renamed.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(crate) struct Inode(pub(crate) u64);

/// The target of a name.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Entry {
    File(Inode),
    Directory,
}

/// The smallest change that a crash keeps or loses.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// A whole sector, as the write that starts at `write_offset` left it.
    Data {
        inode: Inode,
        sector: usize,
        bytes: Sector,
        write_offset: u64,
    },
    Length {
        inode: Inode,
        len: u64,
    },
    Create {
        path: String,
        entry: Entry,
    },
    Remove {
        path: String,
    },
    Rename {
        from: String,
        to: String,
        inode: Inode,
    },
}

/// A part of the disk whose changes become durable in order.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Place<'a> {
    Sector(Inode, usize),
    Length(Inode),
    Name(&'a str),
}

/// The effect of a crash on one change.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Fate {
    Kept,
    Lost,
    /// The start or the end of a sector is kept. The number chooses the side and the byte. Changes
    /// other than data are lost.
    Torn(u64),
}

impl Change {
    pub(crate) fn places(&self) -> impl Iterator<Item = Place<'_>> {
        let places = match self {
            Self::Data { inode, sector, .. } => [Some(Place::Sector(*inode, *sector)), None],
            Self::Length { inode, .. } => [Some(Place::Length(*inode)), None],
            Self::Create { path, .. } | Self::Remove { path } => [Some(Place::Name(path)), None],
            Self::Rename { from, to, .. } => [Some(Place::Name(from)), Some(Place::Name(to))],
        };
        places.into_iter().flatten()
    }

    /// Returns the file whose sync makes this change durable. A change of a name has none.
    pub(super) fn file(&self) -> Option<Inode> {
        match self {
            Self::Data { inode, .. } | Self::Length { inode, .. } => Some(*inode),
            Self::Create { .. } | Self::Remove { .. } | Self::Rename { .. } => None,
        }
    }

    /// Returns the file to which this change gives a name.
    pub(super) fn named_file(&self) -> Option<Inode> {
        match self {
            Self::Create { entry: Entry::File(inode), .. } | Self::Rename { inode, .. } => Some(*inode),
            _ => None,
        }
    }
}

/// Also keeps every change that must be durable before a kept change.
pub(super) fn keep_predecessors(changes: &[Change], fates: &mut [Fate]) {
    assert_eq!(changes.len(), fates.len(), "each change has one fate");
    let mut kept_places = BTreeSet::new();
    for (change, fate) in changes.iter().zip(fates).rev() {
        if *fate == Fate::Kept || change.places().any(|place| kept_places.contains(&place)) {
            *fate = Fate::Kept;
            kept_places.extend(change.places());
        }
    }
}
