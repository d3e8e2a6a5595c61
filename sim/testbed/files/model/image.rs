//! One complete state of the file system: either the cache or the disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::change::{Change, Entry, Inode};
use super::contents::{Contents, SECTOR_BYTES};

#[derive(Clone, Debug, Default)]
pub(super) struct Image {
    /// Every path but the root's, which is empty.
    pub(super) names: BTreeMap<String, Entry>,
    pub(super) files: BTreeMap<Inode, Contents>,
}

impl Image {
    pub(super) fn entry(&self, path: &str) -> Option<Entry> {
        if path.is_empty() { Some(Entry::Directory) } else { self.names.get(path).copied() }
    }

    pub(super) fn named_files(&self) -> impl Iterator<Item = Inode> {
        self.names.values().filter_map(|entry| match entry {
            Entry::File(inode) => Some(*inode),
            Entry::Directory => None,
        })
    }

    pub(super) fn apply(&mut self, change: &Change) {
        match change {
            Change::Data { inode, sector, bytes, .. } => self.file(*inode).put(*sector, bytes.clone()),
            Change::Length { inode, len } => self.file(*inode).set_len(*len),
            Change::Create { path, entry } => {
                let replaced = self.names.insert(path.clone(), *entry);
                assert_eq!(replaced, None, "the changes of a name apply in order");
            }
            Change::Remove { path } => {
                self.names.remove(path).expect("the changes of a name apply in order");
            }
            Change::Rename { from, to, inode } => {
                self.names.remove(from).expect("the changes of a name apply in order");
                self.names.insert(to.clone(), Entry::File(*inode));
            }
        }
    }

    /// Applies a change of data on one side of a byte that it alters.
    pub(super) fn tear(&mut self, change: &Change, choice: u64) {
        let Change::Data { inode, sector, bytes, .. } = change else { return };
        let file = self.file(*inode);
        let mut mixed = *file.sector(*sector);
        let altered: Vec<usize> = (0..SECTOR_BYTES).filter(|at| mixed[*at] != bytes[*at]).collect();
        if altered.len() < 2 {
            return;
        }
        let cut = altered[1 + (choice / 2 % (altered.len() as u64 - 1)) as usize];
        let side = if choice.is_multiple_of(2) { 0..cut } else { cut..SECTOR_BYTES };
        mixed[side.clone()].copy_from_slice(&bytes[side]);
        file.put(*sector, Arc::new(mixed));
    }

    /// Drops the names in lost directories, and the data past the end of each file.
    pub(super) fn drop_unreachable(&mut self) {
        // A directory sorts before its entries.
        for (path, entry) in std::mem::take(&mut self.names) {
            if self.entry(parent_of(&path)) == Some(Entry::Directory) {
                self.names.insert(path, entry);
            }
        }
        for file in self.files.values_mut() {
            file.trim();
        }
    }

    fn file(&mut self, inode: Inode) -> &mut Contents {
        self.files.get_mut(&inode).expect("a file outlives its changes")
    }
}

pub(super) fn parent_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}
