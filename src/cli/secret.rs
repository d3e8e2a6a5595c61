//! The value of `--token`, or of a URL with a password.

use std::convert::Infallible;
use std::fmt;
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
