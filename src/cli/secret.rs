//! The value of `--token`, or of a URL with a password.

use std::convert::Infallible;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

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
