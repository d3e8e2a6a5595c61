//! Results files in JSON Lines: a header line that identifies the job, then one line per result.
//!
//! Each line is appended with a single write as soon as its result exists. However the writer
//! stops, the file stays readable: only the last line can be incomplete, and readers ignore it.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::input::abridged;

/// The contents of a results file.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Past<H, R> {
    /// The file.
    pub path: PathBuf,
    /// The header, which identifies the job.
    pub header: H,
    /// The results, in file order.
    pub records: Vec<R>,
    /// True if the last line was incomplete and was ignored.
    pub torn: bool,
    /// The byte offset after the last complete line.
    end: u64,
}

/// An error in a line: the column in bytes, from 1, and a message.
pub type LineError = (usize, String);

/// An error in reading or writing results.
#[derive(Debug, Error)]
pub enum ResultsError {
    /// A file system operation failed.
    #[error("{}: {error}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        error: io::Error,
    },
    /// A line is invalid.
    #[error("{}:{line}:{column}: {what}", path.display())]
    Line {
        /// The file.
        path: PathBuf,
        /// The line number, from 1.
        line: u64,
        /// The column in bytes, from 1.
        column: usize,
        /// The invalid content and the expected form.
        what: String,
    },
    /// A directory has no results.
    #[error("{}: no results here; pass a directory that `swarm --out DIR` wrote", dir.display())]
    Missing {
        /// The directory.
        dir: PathBuf,
    },
    /// Results exist, and the caller did not ask to resume.
    #[error("{} already exists; pass --resume to continue it, or use another --out directory", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// Another process writes to the file.
    #[error("{}: another process is writing to it", path.display())]
    Busy {
        /// The file.
        path: PathBuf,
    },
    /// The results come from different builds and cannot be merged.
    #[error(
        "{} and {} come from different builds ({} and {}); only results of the same build can be merged",
        one.0.display(), other.0.display(), one.1, other.1
    )]
    Programs {
        /// One file, and the hash of the executable that wrote it.
        one: (PathBuf, String),
        /// Another file, with a different hash.
        other: (PathBuf, String),
    },
}

/// Parses a line as one JSON value.
///
/// # Errors
/// [`LineError`] if the line is not a valid `T`.
pub fn read_json<T: DeserializeOwned>(line: &[u8]) -> Result<T, LineError> {
    serde_json::from_slice(line).map_err(|error| {
        let what = error.to_string();
        // The parser saw only this line. The caller adds the line number in the file.
        let what = what.rsplit_once(" at line ").map_or(what.as_str(), |(what, _)| what);
        (error.column().max(1), abridged(what))
    })
}

/// Reads a results file with the given parsers. Returns `None` if the file is missing or has no
/// complete first line.
///
/// # Errors
/// [`ResultsError`] if the file cannot be read or a complete line is invalid.
pub fn read_lines<H, R>(
    path: &Path,
    read_header: impl Fn(&[u8]) -> Result<H, LineError>,
    read_record: impl Fn(&[u8]) -> Result<R, LineError>,
) -> Result<Option<Past<H, R>>, ResultsError> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(ResultsError::Io { path: path.to_owned(), error }),
    };
    let mut lines = CompleteLines { file: BufReader::new(file), path, line: Vec::new(), number: 0, end: 0 };
    let Some(header) = lines.next(read_header)? else { return Ok(None) };
    let mut records = Vec::new();
    while let Some(record) = lines.next(&read_record)? {
        records.push(record);
    }
    let torn = !lines.line.is_empty();
    let end = lines.end;
    Ok(Some(Past { path: path.to_owned(), header, records, torn, end }))
}

/// A reader of the newline-terminated lines of a file.
struct CompleteLines<'a> {
    file: BufReader<File>,
    path: &'a Path,
    /// The last line read. At the end of the file it is empty, unless the last line is incomplete.
    line: Vec<u8>,
    number: u64,
    end: u64,
}

impl CompleteLines<'_> {
    fn next<T>(
        &mut self,
        read: impl FnOnce(&[u8]) -> Result<T, LineError>,
    ) -> Result<Option<T>, ResultsError> {
        let path = || self.path.to_owned();
        self.line.clear();
        let length = (&mut self.file)
            .take(LINE_BYTES_MAX as u64 + 1)
            .read_until(b'\n', &mut self.line)
            .map_err(|error| ResultsError::Io { path: path(), error })?;
        if length > LINE_BYTES_MAX {
            let what = format!("the line is longer than {} MiB, so it is no result", LINE_BYTES_MAX >> 20);
            return Err(ResultsError::Line { path: path(), line: self.number + 1, column: 1, what });
        }
        let Some(line) = self.line.strip_suffix(b"\n") else { return Ok(None) };
        self.number += 1;
        self.end += length as u64;
        let number = self.number;
        let refuse = |(column, what)| ResultsError::Line { path: path(), line: number, column, what };
        read(line).map(Some).map_err(refuse)
    }
}

/// A results file that is open for writing. The file stays locked until this value is dropped.
#[derive(Debug)]
pub struct Results {
    file: File,
    path: PathBuf,
}

impl Results {
    /// Opens the file, creating it and its directory if necessary, and reads it like
    /// [`read_lines`]. Call [`Self::begin`] or [`Self::go_on`] next.
    ///
    /// # Errors
    /// [`ResultsError`] if the file cannot be written or read, or another process is writing to it.
    pub fn open<H, R>(
        path: &Path,
        read_header: impl Fn(&[u8]) -> Result<H, LineError>,
        read_record: impl Fn(&[u8]) -> Result<R, LineError>,
    ) -> Result<(Self, Option<Past<H, R>>), ResultsError> {
        let refuse = |error| ResultsError::Io { path: path.to_owned(), error };
        fs::create_dir_all(path.parent().unwrap_or(Path::new("."))).map_err(refuse)?;
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path).map_err(refuse)?;
        // Lock before reading, so that an exiting writer cannot append after the read.
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(ResultsError::Busy { path: path.to_owned() }),
            Err(TryLockError::Error(error)) => return Err(refuse(error)),
        }
        Ok((Self { file, path: path.to_owned() }, read_lines(path, read_header, read_record)?))
    }

    /// Empties the file and writes `header`.
    ///
    /// # Errors
    /// [`ResultsError`] if the file cannot be written.
    pub fn begin(&mut self, header: &impl Serialize) -> Result<(), ResultsError> {
        self.cut(0)?;
        self.add(header)
    }

    /// Prepares to append after `past`, and removes an incomplete last line.
    ///
    /// # Errors
    /// [`ResultsError`] if the file cannot be written.
    pub fn go_on<H, R>(&mut self, past: &Past<H, R>) -> Result<(), ResultsError> {
        self.cut(past.end)
    }

    /// Appends a line.
    ///
    /// # Errors
    /// [`ResultsError`] when the file cannot be written.
    pub fn add(&mut self, record: &impl Serialize) -> Result<(), ResultsError> {
        let mut line = serde_json::to_string(record).expect("plain data is always JSON");
        line.push('\n');
        let written = self.file.write_all(line.as_bytes());
        written.map_err(|error| ResultsError::Io { path: self.path.clone(), error })
    }

    fn cut(&mut self, end: u64) -> Result<(), ResultsError> {
        let cut = self.file.set_len(end).and_then(|()| self.file.seek(SeekFrom::Start(end)));
        cut.map(drop).map_err(|error| ResultsError::Io { path: self.path.clone(), error })
    }
}

const LINE_BYTES_MAX: usize = 16 << 20;
