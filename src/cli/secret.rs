//! Secrets: the value of `--token` or of a URL with a password, and the files that keep them.

use std::convert::Infallible;
use std::fmt;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::Context as _;
use chronon_client::events::{EventsError, Token};

/// A token as the user gave it. Parsing cannot fail, because a usage error would print the value.
#[derive(Clone)]
pub(crate) struct Secret(String);

impl Secret {
    pub(crate) fn expose(&self) -> &str {
        &self.0
    }

    /// Validates the token. An empty one, as from a variable that is set to nothing, means none.
    pub(crate) fn token(&self) -> Result<Option<Token>, EventsError> {
        (!self.0.is_empty()).then(|| Token::new(&self.0)).transpose()
    }
}

/// Validates `--token`, which excludes `--token-file`.
pub(crate) fn given_token(token: Option<&Secret>, file: Option<&PathBuf>) -> anyhow::Result<Option<Token>> {
    let token = token.map(Secret::token).transpose()?.flatten();
    anyhow::ensure!(
        token.is_none() || file.is_none(),
        "both --token (CHRONON_TOKEN) and --token-file (CHRONON_TOKEN_FILE) are given; remove one"
    );
    Ok(token)
}

/// Replaces a file atomically and durably. Only its owner can read it, or a folder that this creates for it.
pub(crate) fn write_private(path: &Path, text: &str) -> anyhow::Result<()> {
    let write = || -> io::Result<()> {
        let folder = path.parent().ok_or(io::ErrorKind::IsADirectory)?;
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let unfinished = path.with_added_extension(format!("{}.new", std::process::id()));
        // A container's process has the same id after a crash.
        if unfinished.exists() {
            fs::remove_file(&unfinished)?;
        }
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&unfinished)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&unfinished, path)?;
        File::open(folder)?.sync_all()
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

impl FromStr for Secret {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}
