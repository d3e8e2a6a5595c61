//! The secret with which a client proves its identity, and the sources of such secrets.

use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::events::error::EventsError;
use chronon_wire::limits::TOKEN_BYTES_MAX;
use chronon_wire::proto::{TOKEN_DIGITS, TOKEN_PREFIX};

/// An API token or a JWT. Its `Debug` text hides it.
#[derive(Clone, Eq, PartialEq)]
pub struct Token(String);

/// A supplier of tokens that expire.
///
/// The client asks it when it connects, when the cluster refuses the current token, and before a call
/// that it cannot repeat. Calls, publishers and subscriptions then go on with the new token.
#[derive(Clone)]
pub struct TokenSource(Arc<dyn Fn() -> Fetching + Send + Sync>);

type Fetching = Pin<Box<dyn Future<Output = Result<Token, String>> + Send>>;

impl Token {
    /// Wraps a token, without the white space around it.
    ///
    /// # Errors
    /// [`EventsError::Refused`] unless it has 1 to 32,768 visible ASCII characters.
    pub fn new(secret: &str) -> Result<Self, EventsError> {
        let secret = secret.trim();
        if !(1..=TOKEN_BYTES_MAX).contains(&secret.len())
            || !secret.bytes().all(|byte| byte.is_ascii_graphic())
        {
            let why = format!("a token must have 1 to {TOKEN_BYTES_MAX} visible ASCII characters");
            return Err(EventsError::Refused { why });
        }
        Ok(Self(secret.to_owned()))
    }

    /// Reads a file that holds only a token.
    ///
    /// # Errors
    /// [`EventsError::Refused`] if the file cannot be read, or holds anything else.
    pub fn read(path: &Path) -> Result<Self, EventsError> {
        let unusable = |cause: &dyn fmt::Display| EventsError::Refused {
            why: format!("cannot use the token file {}: {cause}", path.display()),
        };
        let mut text = String::new();
        let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text));
        if read.map_err(|error| unusable(&error))? as u64 > FILE_BYTES_MAX {
            return Err(unusable(&format_args!("it has more than {FILE_BYTES_MAX} bytes")));
        }
        Self::new(text.trim_start_matches('\u{feff}')).map_err(|error| unusable(&error))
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

impl TokenSource {
    /// Reads the token from a file that another program keeps current, as Kubernetes does.
    pub fn file(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        Self(Arc::new(move || {
            let path = path.clone();
            Box::pin(async move {
                let read = tokio::task::spawn_blocking(move || Token::read(&path)).await;
                read.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
            })
        }))
    }

    /// Gets the token from an asynchronous function, which must answer within the client's timeout.
    pub fn function<F, E>(fetch: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Token, E>> + Send + 'static,
        E: fmt::Display,
    {
        Self(Arc::new(move || {
            let fetching = fetch();
            Box::pin(async { fetching.await.map_err(|error| format!("the token function failed: {error}")) })
        }))
    }

    pub(in crate::events) async fn fetch(&self, patience: Duration) -> Result<Token, String> {
        let fetched = tokio::time::timeout(patience, self.0()).await;
        fetched.map_err(|_| format!("the token source did not answer within {patience:?}"))?
    }
}

impl fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenSource(..)")
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

const FILE_BYTES_MAX: u64 = 64 << 10;
