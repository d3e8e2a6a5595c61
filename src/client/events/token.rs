//! The secret with which a client proves its identity.

use std::fmt;

use super::error::EventsError;
use chronon_wire::proto::{TOKEN_DIGITS, TOKEN_PREFIX};

/// An API token or a JWT. Its `Debug` text hides it.
#[derive(Clone, Eq, PartialEq)]
pub struct Token(String);

impl Token {
    /// Wraps a token, without the white space around it.
    ///
    /// # Errors
    /// [`EventsError::Refused`] unless it has 1 to 8,192 visible ASCII characters.
    pub fn new(secret: &str) -> Result<Self, EventsError> {
        let secret = secret.trim();
        if !(1..=BYTES_MAX).contains(&secret.len()) || !secret.bytes().all(|byte| byte.is_ascii_graphic()) {
            let why = format!("a token must have 1 to {BYTES_MAX} visible ASCII characters");
            return Err(EventsError::Refused { why });
        }
        Ok(Self(secret.to_owned()))
    }

    /// Draws the secret of a new API token, for `AccessService.CreateToken`.
    ///
    /// # Errors
    /// [`EventsError::Entropy`].
    pub fn draw() -> Result<Self, EventsError> {
        let mut bytes = [0; TOKEN_DIGITS / 2];
        getrandom::fill(&mut bytes).map_err(EventsError::Entropy)?;
        let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        Ok(Self(format!("{TOKEN_PREFIX}{digits}")))
    }

    /// Returns the secret.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

const BYTES_MAX: usize = 8 << 10;
