//! Failover between gateways: the client uses one gRPC connection, and moves to the next gateway
//! when it fails.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use rustls::ClientConfig;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::credentials::login::{Login, Relogin};
use super::error::{EventsError, is_transient};
use super::gateway::{Gateway, public_authorities};
use chronon_wire::proto::ext::DescribeAccessRequest;
use chronon_wire::proto::ext::access_service_client::AccessServiceClient;
use chronon_wire::tls::{self, HTTP_2};

/// The gateways and the current connection. Clones share both.
#[derive(Clone, Debug)]
pub(super) struct Gateways(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    gateways: Vec<Gateway>,
    login: Option<Arc<Login>>,
    patience: Duration,
    current: Mutex<Current>,
    allowing_partial: OnceLock<Gateways>,
}

#[derive(Debug, Default)]
struct Current {
    place: usize,
    channel: Option<Channel>,
}

/// A connection, with the index of its gateway.
#[derive(Debug)]
pub(super) struct Connected {
    pub channel: Channel,
    place: usize,
}

impl Gateways {
    pub(super) fn new(
        addresses: Vec<String>,
        tls: Option<ClientConfig>,
        login: Option<Arc<Login>>,
        patience: Duration,
    ) -> Result<Self, EventsError> {
        let wants_tls = addresses.iter().any(|address| address.to_ascii_lowercase().starts_with("https://"));
        let public =
            || tls::client(public_authorities(), None).expect("only a client certificate can be unusable");
        let tls = tls.or_else(|| wants_tls.then(public)).map(|mut tls| {
            tls.alpn_protocols = vec![HTTP_2.into()];
            Arc::new(tls)
        });
        let gateways =
            addresses.into_iter().map(|address| Gateway::new(address, tls.as_ref(), login.clone(), patience));
        let gateways = gateways.collect::<Result<Vec<_>, _>>()?;
        if gateways.is_empty() {
            return Err(EventsError::NoAddress);
        }
        Ok(Self::of(gateways, login, patience))
    }

    fn of(gateways: Vec<Gateway>, login: Option<Arc<Login>>, patience: Duration) -> Self {
        Self(Arc::new(Inner {
            gateways,
            login,
            patience,
            current: Mutex::default(),
            allowing_partial: OnceLock::new(),
        }))
    }

    /// Returns the same gateways with a second connection, on which every request asks for a partial answer.
    pub(super) fn allowing_partial(&self) -> &Self {
        self.0.allowing_partial.get_or_init(|| {
            let gateways = self.0.gateways.iter().map(Gateway::allowing_partial).collect();
            Self::of(gateways, self.0.login.clone(), self.0.patience)
        })
    }

    pub(super) fn patience(&self) -> Duration {
        self.0.patience
    }

    /// Returns the time that one gateway gets for a call. A hung one thus leaves time for the others.
    pub(super) fn attempt_timeout(&self) -> Duration {
        let turns = u32::try_from(self.0.gateways.len()).unwrap_or(u32::MAX);
        (self.0.patience / turns).max(ATTEMPT_TIMEOUT_MIN).min(self.0.patience)
    }

    pub(super) fn relogin(&self) -> Relogin<'_> {
        Relogin::new(self.0.login.as_deref())
    }

    /// Like [`Self::connect`], for a call that cannot be repeated if its token has expired.
    pub(super) async fn connect_with_fresh_token(&self) -> Result<Connected, EventsError> {
        if let Some(login) = &self.0.login {
            login.refresh().await;
        }
        self.connect().await
    }

    /// Shows each new token of the source to the current gateway.
    pub(super) async fn show_new_tokens(&self) -> Infallible {
        let Some(login) = self.0.login.as_ref().filter(|login| login.has_source()) else {
            std::future::pending().await
        };
        let mut shown = login.token();
        loop {
            sleep(TOKEN_POLL_INTERVAL).await;
            login.refresh().await;
            let token = login.token();
            // No failover: only the gateway that runs the job can prolong it.
            let Some(channel) = self.current().channel.clone().filter(|_| token != shown) else { continue };
            match AccessServiceClient::new(channel).describe(DescribeAccessRequest {}).await {
                Ok(_) => shown = token,
                Err(status) => {
                    tracing::warn!(why = status.message(), "the node has not accepted the next token")
                }
            }
        }
    }

    /// Returns a connection to the current gateway, or to the next one that accepts it.
    pub(super) async fn connect(&self) -> Result<Connected, EventsError> {
        let mut last = String::new();
        for _ in &self.0.gateways {
            let place = {
                let current = self.current();
                let place = current.place;
                if let Some(channel) = current.channel.clone() {
                    return Ok(Connected { channel, place });
                }
                place
            };
            match self.0.gateways[place].connect().await {
                Ok(channel) => {
                    *self.current() = Current { place, channel: Some(channel.clone()) };
                    return Ok(Connected { channel, place });
                }
                Err(error) => {
                    last = error;
                    self.fail_over_from(place);
                }
            }
        }
        if let Some(refusal) = self.refusal() {
            return Err(refusal);
        }
        let addresses: Vec<String> = self.0.gateways.iter().map(Gateway::address).collect();
        Err(EventsError::Unreachable { addresses: addresses.join(", "), last })
    }

    /// Moves to the next gateway, unless another task has already left the failed one. Related
    /// streams, such as deliveries and their acknowledgements, thus stay on one gateway.
    pub(super) fn turn(&self, from: &Connected) {
        self.fail_over_from(from.place);
    }

    fn fail_over_from(&self, place: usize) {
        let mut current = self.current();
        if current.place == place {
            *current = Current { place: (place + 1) % self.0.gateways.len(), channel: None };
        }
    }

    /// Makes a call, retrying transient failures on each gateway in turn until the timeout.
    pub(super) async fn call<Q, T, F>(
        &self,
        question: Q,
        ask: impl Fn(Channel, Q) -> F,
    ) -> Result<T, EventsError>
    where
        Q: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut start = Instant::now();
        let patience = self.0.patience;
        let turn = self.attempt_timeout();
        let mut last = None;
        let mut relogin = self.relogin();
        loop {
            let left = patience.saturating_sub(start.elapsed()).min(turn);
            let mut place = self.current().place;
            let asked = async {
                let connected = self.connect().await?;
                place = connected.place;
                Ok::<_, EventsError>(ask(connected.channel, question.clone()).await)
            };
            let words = match timeout(left, asked).await {
                Ok(Ok(Ok(answer))) => {
                    relogin.accepted();
                    return Ok(answer.into_inner());
                }
                Ok(Ok(Err(status))) if is_transient(&status) => status.message().to_owned(),
                Ok(Ok(Err(status))) => {
                    let refused_at = Instant::now();
                    relogin.recover(&status).await?;
                    // The wait for a token has a timeout of its own.
                    start += refused_at.elapsed();
                    continue;
                }
                Ok(Err(error)) => error.to_string(),
                // An earlier error is more informative than the timeout.
                Err(_) => last.take().unwrap_or_else(|| format!("no node answered within {left:.0?}")),
            };
            if let Some(refusal) = self.refusal() {
                return Err(refusal);
            }
            if start.elapsed() + PAUSE >= patience {
                return Err(EventsError::TimedOut { after: patience, last: words });
            }
            last = Some(words);
            self.fail_over_from(place);
            sleep(PAUSE).await;
        }
    }

    /// Sends a request once. After a transient failure, the next call goes to another gateway.
    pub(super) async fn call_once<Q, T, F>(
        &self,
        question: Q,
        ask: impl FnOnce(Channel, Q) -> F,
    ) -> Result<T, EventsError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let start = Instant::now();
        let connected = self.connect_with_fresh_token().await?;
        let words = match timeout(self.0.patience, ask(connected.channel, question)).await {
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            Ok(Err(status)) if is_transient(&status) => status.message().to_owned(),
            Ok(Err(status)) => return Err(EventsError::of(&status)),
            Err(_) => "the node did not answer".to_owned(),
        };
        self.fail_over_from(connected.place);
        let last = format!("{words}; the call is not safe to repeat, and may have taken effect");
        Err(EventsError::TimedOut { after: start.elapsed(), last })
    }

    /// Returns an error if every gateway has failed with a permanent TLS error.
    pub(super) fn refusal(&self) -> Option<EventsError> {
        let refusals = self.0.gateways.iter().map(|gateway| Some((gateway.address(), gateway.refusal()?)));
        let (address, why) = refusals.collect::<Option<Vec<_>>>()?.pop()?;
        Some(EventsError::NoTrust { address, why })
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.0.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The delay before a retry.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
/// The minimum time that one gateway gets to answer.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const TOKEN_POLL_INTERVAL: Duration = Duration::from_secs(1);
