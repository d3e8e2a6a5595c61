//! The temporary data directory of `serve --dev` without `--data-dir`.
//!
//! A process removes only the directory that it created itself. The directory of a killed run
//! stays, because a user may since have named it with `--data-dir`.

use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::serve::shutdown::Shutdown;

/// A new directory, which is removed when this is dropped.
#[derive(Debug)]
pub(super) struct Temporary(PathBuf);

impl Temporary {
    /// Creates the directory. The signal handlers are installed first, so that no Ctrl-C can leave
    /// it behind.
    pub(super) fn create() -> anyhow::Result<(Self, Shutdown)> {
        let random = getrandom::u64()
            .map_err(|error| anyhow::anyhow!("cannot get random bytes from the system: {error}"))?;
        let path = std::env::temp_dir().join(format!("chronon-dev-{}-{random:016x}", std::process::id()));
        let doomed = path.clone();
        let shutdown =
            Shutdown::with_clean_up(move || remove(&doomed)).context("cannot listen for signals")?;
        let create = || {
            fs::create_dir_all(std::env::temp_dir())?;
            // Not recursive: a directory that exists already is an error.
            DirBuilder::new().mode(0o700).create(&path)
        };
        create()
            .with_context(|| format!("cannot create {}; set TMPDIR or give --data-dir", path.display()))?;
        Ok((Self(path), shutdown))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        remove(&self.0);
    }
}

fn remove(path: &Path) {
    for attempt in 1..=ATTEMPTS_MAX {
        match fs::remove_dir_all(path) {
            Ok(()) => return,
            Err(error) if error.kind() == ErrorKind::NotFound => return,
            // A disk thread has created a file meanwhile.
            Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty && attempt < ATTEMPTS_MAX => {}
            Err(error) => {
                return tracing::warn!(%error, path = %path.display(), "cannot remove the temporary data directory; delete it by hand");
            }
        }
    }
}

const ATTEMPTS_MAX: u32 = 5;
