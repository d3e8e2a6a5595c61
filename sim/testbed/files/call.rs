//! The description of one call to the file system.

use super::model::Inode;

#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) enum CallKind {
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

impl Call<'_> {
    pub(super) fn new(kind: CallKind, arguments: impl Into<String>) -> Self {
        Self { kind, arguments: arguments.into(), target: Target::None }
    }
}
