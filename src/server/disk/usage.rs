//! Reports the disk usage of a running node's data directory. It reads only metadata, never file
//! contents.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::SystemTime;

use super::JOURNAL;

/// A handle for measuring a data directory without locking it.
#[derive(Clone, Debug)]
pub struct DiskUsage {
    /// The path of the directory.
    pub data_dir: PathBuf,
}

/// The disk usage of the journal.
#[derive(Clone, Debug)]
pub struct JournalUsage {
    /// The segment files that take space, sorted by name. Some only hold payloads of the archive.
    pub segments: Vec<SegmentUsage>,
    /// Free bytes on the file system.
    pub available_bytes: u64,
}

/// A segment's file.
#[derive(Clone, Debug)]
pub struct SegmentUsage {
    /// Its name.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// Time of the last write.
    pub written_at: SystemTime,
}

impl DiskUsage {
    /// Returns the journal's current disk usage.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error.
    pub fn journal(&self) -> io::Result<JournalUsage> {
        let mut segments = Vec::new();
        for entry in fs::read_dir(self.data_dir.join(JOURNAL))? {
            let entry = entry?;
            let known = entry.metadata()?;
            let name = entry.file_name().to_string_lossy().into_owned();
            segments.push(SegmentUsage { name, bytes: known.len(), written_at: known.modified()? });
        }
        segments.retain(|segment| segment.bytes > 0);
        segments.sort_by(|a, b| a.name.cmp(&b.name));
        let system = rustix::fs::statvfs(&self.data_dir)?;
        Ok(JournalUsage { segments, available_bytes: system.f_bavail.saturating_mul(system.f_frsize) })
    }
}
