//! A file system as a pure state machine.
//!
//! Calls see the cache. Each call that alters the cache also queues changes, which a sync applies to
//! the disk. A crash applies only some of them, and then replaces the cache with the disk.

mod change;
mod contents;
mod image;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::Arc;

use crate::random::Draw;
pub(crate) use change::{Change, Fate, Inode, Place};
use change::{Entry, keep_predecessors};
pub(crate) use contents::SECTOR_BYTES;
use contents::{Contents, pieces};
use image::{Image, parent_of};

#[derive(Clone, Debug, Default)]
pub(crate) struct FileSystem {
    cache: Image,
    disk: Image,
    /// The changes that the disk lacks, oldest first.
    unsynced: Vec<Change>,
    /// The number of each unsynced change among all changes, from 0.
    serials: Vec<u64>,
    pub(crate) change_count: u64,
    /// The number of handles of each open file.
    handles: BTreeMap<Inode, u64>,
    inode_count: u64,
}

impl FileSystem {
    pub(crate) fn open(&mut self, path: &str, create: bool) -> io::Result<Inode> {
        let path = normalized(path)?;
        if create && self.cache.entry(&path).is_none() {
            self.require_room_for(&path)?;
            self.inode_count += 1;
            let inode = Inode(self.inode_count);
            self.cache.files.insert(inode, Contents::default());
            self.disk.files.insert(inode, Contents::default());
            self.change(Change::Create { path: path.clone(), entry: Entry::File(inode) });
        }
        let inode = self.file_at(&path)?;
        *self.handles.entry(inode).or_default() += 1;
        Ok(inode)
    }

    pub(crate) fn close(&mut self, inode: Inode) {
        if let Some(count) = self.handles.remove(&inode).filter(|count| *count > 1) {
            self.handles.insert(inode, count - 1);
        }
    }

    pub(crate) fn len(&self, inode: Inode) -> io::Result<u64> {
        Ok(self.contents(inode)?.len)
    }

    pub(crate) fn read(&self, inode: Inode, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(self.contents(inode)?.read(offset, buffer))
    }

    pub(crate) fn write(&mut self, inode: Inode, offset: u64, data: &[u8]) -> io::Result<()> {
        let len = self.len(inode)?;
        if data.is_empty() {
            return Ok(());
        }
        self.set_len(inode, len.max(offset.saturating_add(data.len() as u64)))?;
        for piece in pieces(offset, data.len()) {
            let sector = piece.sector;
            let mut bytes = *self.cache.files[&inode].sector(sector);
            bytes[piece.in_sector].copy_from_slice(&data[piece.in_buffer]);
            self.change(Change::Data { inode, sector, bytes: Arc::new(bytes), write_offset: offset });
        }
        Ok(())
    }

    pub(crate) fn set_len(&mut self, inode: Inode, len: u64) -> io::Result<()> {
        let old_len = self.len(inode)?;
        if len == old_len {
            return Ok(());
        }
        let growth = len.saturating_sub(old_len);
        if !self.make_room(|files| growth <= CAPACITY_BYTES.saturating_sub(files.used_bytes())) {
            let text = format!("cannot grow a file to {len} bytes: the disk holds {CAPACITY_BYTES} in all");
            return Err(io::Error::new(ErrorKind::StorageFull, text));
        }
        self.change(Change::Length { inode, len });
        Ok(())
    }

    /// Makes a file's data and length durable, but not its name.
    pub(crate) fn sync(&mut self, inode: Inode) -> io::Result<()> {
        self.sync_before(inode, self.change_count)
    }

    /// Completes a sync that began when [`Self::change_count`] was `end`.
    pub(crate) fn sync_before(&mut self, inode: Inode, end: u64) -> io::Result<()> {
        self.contents(inode)?;
        for change in self.take_unsynced(|serial, change| serial < end && change.file() == Some(inode)) {
            self.disk.apply(&change);
        }
        Ok(())
    }

    /// Makes the names in a directory durable, but not the directory's own name.
    pub(crate) fn sync_dir(&mut self, path: &str) -> io::Result<()> {
        self.sync_dir_before(path, self.change_count)
    }

    /// Completes a sync of a directory that began when [`Self::change_count`] was `end`.
    pub(crate) fn sync_dir_before(&mut self, path: &str, end: u64) -> io::Result<()> {
        let path = normalized(path)?;
        self.require_directory(&path)?;
        let is_inside = |place| matches!(place, Place::Name(name) if parent_of(name) == path);
        let mut fates = Vec::new();
        for (change, serial) in self.unsynced.iter().zip(&self.serials) {
            let is_covered = *serial < end && change.places().any(is_inside);
            fates.push(if is_covered { Fate::Kept } else { Fate::Lost });
        }
        keep_predecessors(&self.unsynced, &mut fates);
        let mut fates = fates.into_iter();
        for change in self.take_unsynced(|_, _| fates.next() == Some(Fate::Kept)) {
            self.disk.apply(&change);
        }
        Ok(())
    }

    pub(crate) fn create_dir(&mut self, path: &str) -> io::Result<()> {
        let path = normalized(path)?;
        if self.cache.entry(&path).is_some() {
            return Err(path_error(ErrorKind::AlreadyExists, &path));
        }
        self.require_room_for(&path)?;
        self.change(Change::Create { path, entry: Entry::Directory });
        Ok(())
    }

    pub(crate) fn exists(&self, path: &str) -> io::Result<bool> {
        Ok(self.cache.entry(&normalized(path)?).is_some())
    }

    /// Returns the names in a directory, sorted.
    pub(crate) fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let path = normalized(path)?;
        self.require_directory(&path)?;
        let inside = self.cache.names.keys().filter(|name| parent_of(name) == path);
        Ok(inside.map(|name| name[path.len()..].trim_start_matches('/').to_owned()).collect())
    }

    /// Renames a file atomically, and replaces any file at `to`.
    pub(crate) fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let from = normalized(from)?;
        let to = normalized(to)?;
        let inode = self.file_at(&from)?;
        self.require_directory(parent_of(&to))?;
        if self.cache.entry(&to) == Some(Entry::Directory) {
            return Err(path_error(ErrorKind::IsADirectory, &to));
        }
        if from != to {
            self.change(Change::Rename { from, to, inode });
        }
        Ok(())
    }

    /// Removes a file's name. Its handles keep working.
    pub(crate) fn remove(&mut self, path: &str) -> io::Result<()> {
        let path = normalized(path)?;
        self.file_at(&path)?;
        self.change(Change::Remove { path });
        Ok(())
    }

    pub(crate) fn unsynced(&self) -> &[Change] {
        &self.unsynced
    }

    /// Returns a file's present path, for messages.
    pub(crate) fn path_of(&self, inode: Inode) -> &str {
        let named = self.cache.names.iter().find(|(_, entry)| **entry == Entry::File(inode));
        named.map_or("a removed file", |(path, _)| path.as_str())
    }

    /// Leaves a file's unsynced data readable, but never writes it. Linux does so when a sync fails.
    /// `is_dropped` chooses the changes by their serial numbers.
    pub(crate) fn mark_clean(&mut self, file: Inode, mut is_dropped: impl FnMut(u64) -> bool) {
        self.take_unsynced(|serial, change| {
            matches!(change, Change::Data { inode, .. } if *inode == file) && is_dropped(serial)
        });
    }

    /// Ends the process. Unsynced changes stay readable, and a later crash can still lose them.
    pub(crate) fn kill(&mut self) {
        self.handles.clear();
    }

    /// Cuts the power. `fates` has one item for each unsynced change, and is corrected where a kept
    /// change needs an earlier one.
    pub(crate) fn crash(&mut self, fates: &mut [Fate]) {
        keep_predecessors(&self.unsynced, fates);
        for (change, fate) in self.take_unsynced(|_, _| true).into_iter().zip(fates) {
            match *fate {
                Fate::Kept => self.disk.apply(&change),
                Fate::Torn(choice) => self.disk.tear(&change, choice),
                Fate::Lost => {}
            }
        }
        self.disk.drop_unreachable();
        self.cache = self.disk.clone();
        self.kill();
        self.free_unused_files();
    }

    /// Cuts the power, and loses none, some or all of the data, of the lengths and of the names.
    pub(crate) fn crash_randomly(&mut self, draw: &mut Draw) {
        let data_percent = *draw.pick(&LOSS_PERCENTS);
        let length_percent = *draw.pick(&LOSS_PERCENTS);
        let name_percent = *draw.pick(&LOSS_PERCENTS);
        let mut fates = Vec::new();
        for change in &self.unsynced {
            let percent = match change {
                Change::Data { .. } => data_percent,
                Change::Length { .. } => length_percent,
                Change::Create { .. } | Change::Remove { .. } | Change::Rename { .. } => name_percent,
            };
            fates.push(if draw.below(100) < percent { Fate::Lost } else { Fate::Kept });
        }
        self.crash(&mut fates);
    }

    fn change(&mut self, change: Change) {
        if self.unsynced.len() == UNSYNCED_MAX {
            self.write_back(UNSYNCED_MAX / 2);
        }
        self.cache.apply(&change);
        self.unsynced.push(change);
        self.serials.push(self.change_count);
        self.change_count += 1;
    }

    /// Removes the unsynced changes that `is_taken` chooses. It sees each once, oldest first.
    fn take_unsynced(&mut self, mut is_taken: impl FnMut(u64, &Change) -> bool) -> Vec<Change> {
        assert_eq!(self.unsynced.len(), self.serials.len(), "each change has a serial number");
        let mut serials = std::mem::take(&mut self.serials).into_iter();
        let taken = self.unsynced.extract_if(.., |change| {
            let serial = serials.next().expect("the lengths are equal");
            if is_taken(serial, change) {
                return true;
            }
            self.serials.push(serial);
            false
        });
        taken.collect()
    }

    /// Makes the oldest changes durable, which a cache may do at any time.
    fn write_back(&mut self, count: usize) {
        self.serials.drain(..count);
        for change in self.unsynced.drain(..count) {
            self.disk.apply(&change);
        }
    }

    /// Frees removed files until `has_room` holds. Returns false if it never does.
    fn make_room(&mut self, has_room: impl Fn(&Self) -> bool) -> bool {
        if has_room(self) {
            return true;
        }
        self.free_unused_files();
        if has_room(self) {
            return true;
        }
        // Space returns only when its release is durable. A call that fails anyway syncs nothing.
        let mut flushed = self.clone();
        flushed.write_back(self.unsynced.len());
        flushed.free_unused_files();
        if has_room(&flushed) {
            *self = flushed;
        }
        has_room(self)
    }

    fn used_bytes(&self) -> u64 {
        let files = self.cache.files.values().zip(self.disk.files.values());
        files.map(|(cached, durable)| cached.len.max(durable.len)).sum()
    }

    /// Frees the files that have no handle, and that no crash can leave with a name.
    fn free_unused_files(&mut self) {
        let mut used: BTreeSet<Inode> = self.handles.keys().copied().collect();
        used.extend(self.disk.named_files());
        used.extend(self.unsynced.iter().filter_map(Change::named_file));
        self.cache.files.retain(|inode, _| used.contains(inode));
        self.disk.files.retain(|inode, _| used.contains(inode));
        self.take_unsynced(|_, change| change.file().is_some_and(|inode| !used.contains(&inode)));
    }

    fn contents(&self, inode: Inode) -> io::Result<&Contents> {
        if !self.handles.contains_key(&inode) {
            return Err(io::Error::other("the file is closed"));
        }
        Ok(&self.cache.files[&inode])
    }

    fn file_at(&self, path: &str) -> io::Result<Inode> {
        match self.cache.entry(path) {
            Some(Entry::File(inode)) => Ok(inode),
            Some(Entry::Directory) => Err(path_error(ErrorKind::IsADirectory, path)),
            None => Err(path_error(ErrorKind::NotFound, path)),
        }
    }

    fn require_directory(&self, path: &str) -> io::Result<()> {
        match self.cache.entry(path) {
            Some(Entry::Directory) => Ok(()),
            Some(Entry::File(_)) => Err(path_error(ErrorKind::NotADirectory, path)),
            None => Err(path_error(ErrorKind::NotFound, path)),
        }
    }

    fn require_room_for(&mut self, path: &str) -> io::Result<()> {
        self.require_directory(parent_of(path))?;
        if !self.make_room(|files| files.cache.names.len().max(files.cache.files.len()) < FILES_MAX) {
            let text = format!("cannot create `{path}`: the disk holds {FILES_MAX} files and directories");
            return Err(io::Error::new(ErrorKind::StorageFull, text));
        }
        Ok(())
    }
}

/// Returns a path from the root, without `.`, `..` or spare slashes.
fn normalized(path: &str) -> io::Result<String> {
    if path.len() > PATH_BYTES_MAX {
        let text = format!("a path has {} bytes; use at most {PATH_BYTES_MAX}", path.len());
        return Err(io::Error::new(ErrorKind::InvalidFilename, text));
    }
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => names.truncate(names.len().saturating_sub(1)),
            _ => names.push(name),
        }
    }
    Ok(names.join("/"))
}

fn path_error(kind: ErrorKind, path: &str) -> io::Error {
    io::Error::new(kind, format!("`{path}`: {kind}"))
}

/// The shares of a kind of change that a random crash loses.
pub(crate) const LOSS_PERCENTS: [u64; 7] = [0, 0, 5, 50, 90, 100, 100];
const CAPACITY_BYTES: u64 = 256 << 20;
const FILES_MAX: usize = 4096;
const PATH_BYTES_MAX: usize = 512;
const UNSYNCED_MAX: usize = 1 << 17;
