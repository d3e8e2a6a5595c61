//! The token that a client sends, and its replacement when the cluster refuses it.
//!
//! The cluster does not execute a request whose token it refuses, so the request is safe to repeat. A call
//! or stream fails once the cluster has also refused the token that was fetched for it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::time::sleep;
use tonic::{Code, Status};

use super::token::{Token, TokenSource};
use crate::events::error::EventsError;

/// The token of a client. All its connections share it.
#[derive(Debug)]
pub(in crate::events) struct Login {
    current: Mutex<Arc<Token>>,
    /// True if the cluster has accepted the current token.
    has_worked: AtomicBool,
    /// Locked during a fetch, so that calls that are refused together cause only one.
    source: Option<tokio::sync::Mutex<TokenSource>>,
    patience: Duration,
}

/// The attempts of one call or stream to get its token accepted.
pub(in crate::events) struct Relogin<'a> {
    login: Option<&'a Login>,
    /// The token of the last attempt.
    sent: Option<Arc<Token>>,
    /// True if the last attempt came straight after a fetch.
    is_fresh: bool,
}

impl Login {
    /// Returns `None` for a client without a token.
    pub(in crate::events) async fn start(
        token: Option<Token>,
        source: Option<TokenSource>,
        patience: Duration,
    ) -> Result<Option<Arc<Self>>, EventsError> {
        let first = match (token, &source) {
            (None, None) => return Ok(None),
            (Some(token), None) => Ok(token),
            (None, Some(source)) => source.fetch(patience).await,
            (Some(_), Some(_)) => Err("give either `token` or `token_source`, and not both".to_owned()),
        };
        Ok(Some(Arc::new(Self {
            current: Mutex::new(Arc::new(first.map_err(|reason| EventsError::Refused { why: reason })?)),
            has_worked: AtomicBool::new(false),
            source: source.map(tokio::sync::Mutex::new),
            patience,
        })))
    }

    pub(in crate::events) fn token(&self) -> Arc<Token> {
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(in crate::events) fn has_source(&self) -> bool {
        self.source.is_some()
    }

    /// Asks the source before a call that cannot be repeated.
    pub(in crate::events) async fn refresh(&self) {
        let Some(source) = &self.source else { return };
        if let Err(why) = self.replace(&*source.lock().await).await {
            tracing::warn!(why, "the previous token stays in use");
        }
    }

    /// Fetches a token. Returns true if it is a new one.
    async fn replace(&self, source: &TokenSource) -> Result<bool, String> {
        let token = source.fetch(self.patience).await?;
        let is_new = token != *self.token();
        if is_new {
            *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(token);
            self.has_worked.store(false, Ordering::Relaxed);
        }
        Ok(is_new)
    }

    /// Replaces a refused token. The successor of one that has worked may be late or half written, so
    /// the source then has until the timeout.
    async fn replace_refused(&self, source: &TokenSource) -> Result<(), String> {
        let start = Instant::now();
        let is_patient = self.has_worked.swap(false, Ordering::Relaxed);
        loop {
            match self.replace(source).await {
                Ok(true) => return Ok(()),
                _ if is_patient && start.elapsed() < self.patience => sleep(FETCH_INTERVAL).await,
                Ok(false) => return Err("the token's source has no newer one".to_owned()),
                Err(why) => return Err(why),
            }
        }
    }
}

impl<'a> Relogin<'a> {
    pub(in crate::events) fn new(login: Option<&'a Login>) -> Self {
        Self { login, sent: login.map(Login::token), is_fresh: false }
    }

    /// Notes that the cluster has accepted an attempt.
    pub(in crate::events) fn accepted(&mut self) {
        self.reset();
        if let Some(login) = self.login {
            login.has_worked.store(true, Ordering::Relaxed);
        }
    }

    /// Notes that time has passed, in which a fetched token may have expired too.
    pub(in crate::events) fn reset(&mut self) {
        self.is_fresh = false;
    }

    /// Handles a failure that is not transient. Returns `Ok` if there is a new token to try.
    pub(in crate::events) async fn recover(&mut self, status: &Status) -> Result<(), EventsError> {
        let is_curable = status.code() == Code::Unauthenticated && !self.is_fresh;
        let Some(login @ Login { source: Some(source), .. }) = self.login.filter(|_| is_curable) else {
            return Err(EventsError::of(status));
        };
        let source = source.lock().await;
        // Another call may have replaced the token meanwhile.
        if self.sent == Some(login.token()) {
            let refused = |reason| EventsError::Refused { why: format!("{} ({reason})", status.message()) };
            login.replace_refused(&source).await.map_err(refused)?;
            self.is_fresh = true;
        }
        self.sent = Some(login.token());
        Ok(())
    }
}

const FETCH_INTERVAL: Duration = Duration::from_millis(500);
