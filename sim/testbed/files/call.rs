//! The description of one call to the file system.

use super::model::Inode;

#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(crate) enum CallKind {
    Open,
    Create,
    Exists,
    List,
    CreateDir,
    Rename,
    Remove,
    SyncDir,
    Len,
    Read,
    Write,
    SetLen,
    Sync,
}

pub(super) struct Call<'a> {
    pub(super) kind: CallKind,
    /// The arguments in words.
    pub(super) arguments: String,
    pub(super) target: Target<'a>,
}

/// The arguments of the calls that can have an effect although they fail.
pub(super) enum Target<'a> {
    None,
    Write { inode: Inode, offset: u64, data: &'a [u8] },
    Sync(Inode),
}

impl CallKind {
    pub(crate) const WORDS: [(Self, &str); 13] = [
        (Self::Open, "open"),
        (Self::Create, "create"),
        (Self::Exists, "exists"),
        (Self::List, "list"),
        (Self::CreateDir, "create_dir"),
        (Self::Rename, "rename"),
        (Self::Remove, "remove"),
        (Self::SyncDir, "sync_dir"),
        (Self::Len, "len"),
        (Self::Read, "read"),
        (Self::Write, "write"),
        (Self::SetLen, "set_len"),
        (Self::Sync, "sync"),
    ];

    pub(crate) fn word(self) -> &'static str {
        Self::WORDS.iter().find(|(kind, _)| *kind == self).expect("every kind has a word").1
    }

    /// Returns true if the call can alter the cache or the disk.
    pub(crate) fn is_change(self) -> bool {
        match self {
            Self::Open | Self::Exists | Self::List | Self::Len | Self::Read => false,
            Self::Create | Self::CreateDir | Self::Rename | Self::Remove => true,
            Self::Write | Self::SetLen | Self::Sync | Self::SyncDir => true,
        }
    }

    pub(crate) fn needs_space(self) -> bool {
        self.is_change() && self != Self::Remove
    }
}

impl Call<'_> {
    pub(super) fn new(kind: CallKind, arguments: impl Into<String>) -> Self {
        Self { kind, arguments: arguments.into(), target: Target::None }
    }
}
