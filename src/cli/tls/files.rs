//! The directory of an authority: `NAME.pem` and `NAME.key` for it and for each holder.
//!
//! A key is never readable by others, not even while it is written. A reader never sees a partly
//! replaced file.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use chronon_wire::tls::Identity;

use super::authority::Signed;

pub(super) struct Directory(PathBuf);

impl Directory {
    /// Makes the path absolute, so that it can be printed for a configuration file.
    pub(super) fn at(path: &Path) -> anyhow::Result<Self> {
        std::path::absolute(path).map(Self).with_context(|| format!("--dir {}", path.display()))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    pub(super) fn certificate(&self, name: &str) -> PathBuf {
        self.0.join(format!("{name}.pem"))
    }

    pub(super) fn key(&self, name: &str) -> PathBuf {
        self.0.join(format!("{name}.key"))
    }

    /// Returns a file of that name that exists already.
    pub(super) fn existing(&self, name: &str) -> Option<PathBuf> {
        [self.certificate(name), self.key(name)].into_iter().find(|path| path.symlink_metadata().is_ok())
    }

    /// Writes new files. Fails if one exists.
    pub(super) fn create(&self, name: &str, signed: &Signed) -> anyhow::Result<()> {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&self.0);
        made.with_context(|| format!("cannot create {}", self.0.display()))?;
        self.write_with(name, signed, write_new)
    }

    /// Replaces the files of that name.
    pub(super) fn replace(&self, name: &str, signed: &Signed) -> anyhow::Result<()> {
        self.write_with(name, signed, |path, text, mode| {
            let temporary = path.with_added_extension(format!("{}.new", std::process::id()));
            write_new(&temporary, text, mode)?;
            fs::rename(temporary, path)
        })
    }

    fn write_with(
        &self,
        name: &str,
        signed: &Signed,
        write: fn(&Path, &str, u32) -> io::Result<()>,
    ) -> anyhow::Result<()> {
        for (path, text, mode) in
            [(self.key(name), &signed.key, 0o600), (self.certificate(name), &signed.certificate, 0o644)]
        {
            write(&path, text, mode).with_context(|| format!("cannot write {}", path.display()))?;
        }
        let synced = File::open(&self.0).and_then(|directory| directory.sync_all());
        synced.with_context(|| format!("cannot sync {}", self.0.display()))
    }
}

/// Returns the name of a holder's files.
pub(super) fn name_of(holder: &Identity) -> String {
    match holder {
        Identity::Admin(name) if name == FIRST_ADMIN => name.clone(),
        Identity::Admin(name) => format!("admin-{name}"),
        other => other.to_string().replace(' ', "-"),
    }
}

fn write_new(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// The name of the authority's files.
pub(super) const AUTHORITY: &str = "ca";
/// The name of the administrator that `init` creates.
pub(super) const FIRST_ADMIN: &str = "admin";
