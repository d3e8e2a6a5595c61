//! Finds the files of a recording, and reads their records.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use chronon_broker::recording::{Decoder, EXTENSION, Origin, Record};
use chronon_core::collections::sorted::Order as _;

use crate::units::plural;

/// The files of one cluster.
#[derive(Debug)]
pub(crate) struct Recording {
    /// At least one file, in the order of their starts.
    pub(crate) files: Vec<RecordingFile>,
    /// Files that end before their first record, because the process was killed at once.
    pub(crate) empty: Vec<PathBuf>,
}

/// One node or broker, from one start.
#[derive(Debug)]
pub(crate) struct RecordingFile {
    pub(crate) path: PathBuf,
    pub(crate) origin: Origin,
}

/// An open file. Its errors are messages without the path.
pub(super) struct Reader {
    file: File,
    decoder: Decoder,
}

impl Recording {
    /// Reads the first record of each file. A path is a directory or a single file.
    ///
    /// # Errors
    /// A message that names the path that is unreadable, empty, foreign or given twice.
    pub(crate) fn find(paths: &[PathBuf]) -> Result<Self, String> {
        let mut files = Vec::new();
        let mut empty = Vec::new();
        for given in paths {
            for path in list(given).map_err(|error| format!("--recording {}: {error}", given.display()))? {
                match origin_of(&path).map_err(|error| format!("{}: {error}", path.display()))? {
                    Some(origin) => files.push(RecordingFile { path, origin }),
                    None => empty.push(path),
                }
            }
        }
        let key = |file: &RecordingFile| (file.origin.started, file.origin.node, file.origin.machine);
        files.order_by_key(key);
        for (one, other) in files.iter().zip(files.iter().skip(1)) {
            let both = format!("{} and {}", one.path.display(), other.path.display());
            if one.origin.cluster != other.origin.cluster {
                return Err(format!("{both} are from different clusters; replay one cluster at a time"));
            }
            if key(one) == key(other) {
                return Err(format!("{both} are the same recording; give it once"));
            }
        }
        if files.is_empty() {
            return Err(format!(
                "--recording: found only {} without any record",
                plural(empty.len(), "file")
            ));
        }
        Ok(Self { files, empty })
    }

    /// Returns the wall-clock time of the first start, in nanoseconds. Other times count from it.
    pub(crate) fn epoch_ns(&self) -> u64 {
        self.files[0].origin.started.as_nanos()
    }
}

impl RecordingFile {
    /// Returns a name such as `broker 2`.
    pub(crate) fn machine_name(&self) -> String {
        format!("{} {}", self.origin.machine.name(), self.origin.node)
    }
}

impl Reader {
    pub(super) fn open(path: &Path) -> Result<Self, String> {
        let file = File::open(path).map_err(|error| error.to_string())?;
        Ok(Self { file, decoder: Decoder::default() })
    }

    /// Returns the next record, or `None` at the end of the file or its torn tail.
    pub(super) fn next_record(&mut self) -> Result<Option<Record>, String> {
        loop {
            if let Some(record) = self.decoder.next_record().map_err(|error| error.to_string())? {
                return Ok(Some(record));
            }
            let mut bytes = Vec::with_capacity(READ_BYTES);
            let read = (&self.file).take(READ_BYTES as u64).read_to_end(&mut bytes);
            if read.map_err(|error| error.to_string())? == 0 {
                return Ok(None);
            }
            self.decoder.push(&bytes);
        }
    }

    pub(super) fn torn_bytes(&self) -> usize {
        self.decoder.pending_bytes()
    }
}

fn list(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !fs::metadata(path)?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut paths = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == EXTENSION));
    paths.order();
    if paths.is_empty() {
        let message = format!("it has no *.{EXTENSION} files; give the directory of `serve --record`");
        return Err(io::Error::other(message));
    }
    Ok(paths)
}

fn origin_of(path: &Path) -> Result<Option<Origin>, String> {
    match Reader::open(path)?.next_record()? {
        Some(Record::Origin(origin)) => Ok(Some(origin)),
        Some(_) => Err("it does not begin with the header of a recording".to_owned()),
        None => Ok(None),
    }
}

const READ_BYTES: usize = 256 << 10;
