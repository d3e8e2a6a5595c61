//! Opens a backup for reading, from a file, a pipe or a bucket.

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read, Write as _};
use std::path::Path;

use anyhow::{Context as _, bail};
use chronon_frontend::format::FileError;

use super::encryption::{Decrypting, Key, MAGIC};
use super::remote::{self, Object};

/// Writes all that is read to a file, for a second pass.
pub(super) struct Copying<'a, R> {
    pub input: R,
    pub copy: &'a File,
}

impl<R: Read> Read for Copying<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(into)?;
        self.copy.write_all(&into[..count]).map_err(|error| {
            io::Error::other(format!("cannot write a temporary copy (variable TMPDIR): {error}"))
        })?;
        Ok(count)
    }
}

pub(super) fn open(name: &Path) -> anyhow::Result<Box<dyn Read>> {
    match remote::url_of(name) {
        Some(url) => Ok(Box::new(Object::open(url)?.into_reader()?)),
        None => Ok(Box::new(File::open(name)?)),
    }
}

/// Returns the bytes of a backup, which must be encrypted if there is a key.
pub(super) fn decrypted<'a>(input: impl Read + 'a, key: Option<&Key>) -> anyhow::Result<Box<dyn Read + 'a>> {
    let (start, input) = split_start(input)?;
    if key.is_some() && start != MAGIC {
        bail!("the file is not an encrypted backup; for a plain one, omit --key-file");
    }
    plain_or_decrypted(Cursor::new(start).chain(input), key)
}

/// Like [`decrypted`], but a plain backup needs no key and minds none.
pub(super) fn plain_or_decrypted<'a>(
    input: impl Read + 'a,
    key: Option<&Key>,
) -> anyhow::Result<Box<dyn Read + 'a>> {
    let (start, input) = split_start(BufReader::new(input))?;
    if start != MAGIC {
        return Ok(Box::new(Cursor::new(start).chain(input)));
    }
    let key = key.context("the backup is encrypted; give its key with --key-file")?;
    Ok(Box::new(Decrypting::start(key, input).context(FileError::Truncated)?))
}

/// Reads as many bytes as [`MAGIC`] has. A pipe may deliver them in pieces.
fn split_start<R: Read>(mut input: R) -> io::Result<(Vec<u8>, R)> {
    let mut start = Vec::new();
    input.by_ref().take(MAGIC.len() as u64).read_to_end(&mut start)?;
    Ok((start, input))
}
