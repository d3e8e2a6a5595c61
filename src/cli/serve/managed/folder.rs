//! The files of a self-managed node, in a folder of its data directory that only the owner can read.

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use anyhow::Context as _;
use chronon_client::events::Token;
use chronon_core::engine::Identity;
use chronon_core::types::Protocols;
use chronon_server::disk::{self, DataDirectory, DirectoryError, MANAGED, sync_disk};
use chronon_server::small_file;
use chronon_wire::protocol::AuthorityFiles;

use crate::secret::write_private;

#[derive(Clone, Debug)]
pub(super) struct Folder {
    pub data_dir: PathBuf,
    pub path: PathBuf,
}

impl Folder {
    pub(super) fn in_data_dir(data_dir: &Path) -> anyhow::Result<Self> {
        let data_dir = std::path::absolute(data_dir).context("cannot resolve --data-dir")?;
        Ok(Self { path: data_dir.join(MANAGED), data_dir })
    }

    pub(super) fn exists(&self) -> bool {
        self.has(AUTHORITY) || self.is_set_up()
    }

    pub(super) fn is_set_up(&self) -> bool {
        self.has(SETTINGS)
    }

    pub(super) fn has_secrets(&self) -> bool {
        self.has(ADMIN_TOKEN)
    }

    pub(super) fn authority_file(&self) -> PathBuf {
        self.path.join(AUTHORITY)
    }

    /// Fails if the data directory holds anything but an interrupted set-up.
    pub(super) fn check_unused(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.exists() || !self.has_other_files(),
            "{self} is not empty, and no `serve --init` or `--join` has set it up; give an empty --data-dir"
        );
        Ok(())
    }

    /// Returns `None` if the data directory is not formatted. Fails if a node runs on it.
    pub(super) fn identity(&self) -> anyhow::Result<Option<Identity>> {
        match DataDirectory::open(&self.data_dir) {
            Err(DirectoryError::Missing { .. } | DirectoryError::NotFormatted { .. }) => Ok(None),
            directory => Ok(Some(directory?.identity()?)),
        }
    }

    pub(super) fn format(&self, identity: &Identity, protocols: &Protocols) -> anyhow::Result<()> {
        // Only then is everything that appears beside the marker ours to delete.
        anyhow::ensure!(!self.has_other_files(), "{self} is not empty; give an empty --data-dir");
        self.write(FORMATTING, "")?;
        sync_disk::format_with(&self.data_dir, identity, protocols)?;
        fs::remove_file(self.path.join(FORMATTING))
            .with_context(|| format!("cannot finish formatting {self}"))
    }

    /// Deletes what an interrupted [`Self::format`] has left. No node has run on it.
    pub(super) fn discard_partial_format(&self) -> io::Result<()> {
        assert!(!self.is_set_up(), "a directory that is set up may hold data");
        if !self.has(FORMATTING) {
            return Ok(());
        }
        for entry in disk::contents(&self.data_dir)? {
            match entry?.path() {
                path if path == self.path => {}
                path if path.is_dir() => fs::remove_dir_all(path)?,
                path => fs::remove_file(path)?,
            }
        }
        Ok(())
    }

    pub(super) fn store_authority(&self, authority: &AuthorityFiles) -> anyhow::Result<()> {
        self.write(AUTHORITY_KEY, &authority.key)?;
        self.write(AUTHORITY, &authority.certificate)
    }

    pub(super) fn store_secrets(
        &self,
        authority: &AuthorityFiles,
        admin_token: &Token,
    ) -> anyhow::Result<()> {
        self.store_authority(authority)?;
        self.write(ADMIN_TOKEN, &format!("{}\n", admin_token.expose()))
    }

    pub(super) fn admin_token(&self) -> anyhow::Result<Token> {
        Ok(Token::read(&self.path.join(ADMIN_TOKEN))?)
    }

    pub(super) fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        write_private(&self.path.join(name), text)
    }

    fn has_other_files(&self) -> bool {
        disk::contents(&self.data_dir)
            .is_ok_and(|entries| entries.flatten().any(|entry| entry.file_name() != MANAGED))
    }

    fn has(&self, name: &str) -> bool {
        self.path.join(name).exists()
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.data_dir.display().fmt(f)
    }
}

pub(super) fn read_authority(directory: &Path) -> anyhow::Result<AuthorityFiles> {
    let read = |name| {
        let path = directory.join(name);
        small_file::read(&path).with_context(|| format!("cannot read {}", path.display()))
    };
    Ok(AuthorityFiles { certificate: read(AUTHORITY)?, key: read(AUTHORITY_KEY)? })
}

pub(super) const SETTINGS: &str = "chronon.toml";
pub(super) const AUTHORITY: &str = "ca.pem";
pub(super) const AUTHORITY_KEY: &str = "ca.key";
pub(super) const ADMIN_TOKEN: &str = "admin.token";
/// The first join token.
pub(super) const JOIN_TOKEN: &str = "join.token";
/// The node's certificate and its key. They share a file, so that no crash can part them.
pub(super) const CERTIFICATE: &str = "node.pem";
/// The path of the first start's --config.
pub(super) const CONFIG_PATH: &str = "config-path";
/// Exists while the data directory is being formatted.
const FORMATTING: &str = "formatting";
/// Exists once a starting node has found that it is no longer in the cluster. Its data is then obsolete.
pub(super) const DEPARTED: &str = "departed";
