//! Fetches the keys for JWTs from their issuer's URL, and follows their rotation.
//!
//! The keys stay in the catalog. Every node fetches the set, and proposes it if it differs. A failed fetch
//! changes nothing, so the last good keys outlast an outage of the issuer and a restart.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronon_db::catalog::access::JwtIssuer;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::key_set::{KEY_SET_BYTES_MAX, KeySet, read_key_set};
use chronon_broker::api::{AccessDescription, Credential, DescribeAccess, KeySource, Refused, SetJwtIssuer};
use chronon_server::broker::BrokerHandle;
use chronon_server::poster::Poster;

/// A node's source of keys.
#[derive(Debug)]
pub(crate) struct KeyFetcher {
    broker: BrokerHandle,
    poster: Arc<Poster>,
    demands: mpsc::Sender<Demand>,
    /// The earliest start of the next fetch.
    next_fetch: Mutex<Instant>,
}

/// A request whose JWT has an unknown key. It waits until this is dropped.
type Demand = oneshot::Sender<Infallible>;

impl KeyFetcher {
    /// Returns the fetcher, and the task that follows rotations.
    pub(crate) fn new(broker: BrokerHandle, poster: Arc<Poster>) -> (Arc<Self>, impl Future<Output = ()>) {
        let (demands, incoming) = mpsc::channel(DEMANDS_MAX);
        let fetcher = Arc::new(Self { broker, poster, demands, next_fetch: Mutex::new(Instant::now()) });
        (Arc::clone(&fetcher), fetcher.follow(incoming))
    }

    /// Makes the cluster trust the keys at `url`, if the caller is an administrator and they can be fetched.
    pub(crate) async fn trust(
        &self,
        credential: Credential,
        issuer: String,
        audience: String,
        url: &str,
    ) -> Result<(), Refused> {
        let url = url.trim();
        let access = self.broker.begin(credential.clone(), None, DescribeAccess).reply().await?;
        let keys = if is_admin(&access) {
            let keys = self.fetch(url).await.and_then(|text| read_key_set(&text));
            keys.map_err(|why| Refused::invalid(format!("cannot fetch the key set: {why}")))?
        } else {
            // Nobody else may make the node fetch a URL. The broker refuses the call, and records that.
            Vec::new()
        };
        let issuer = Some(JwtIssuer { issuer, audience, keys });
        let call = SetJwtIssuer { issuer, source: KeySource::Url(url.to_owned()) };
        self.broker.begin(credential, None, call).reply().await
    }

    /// Returns the URL of the keys, if there is one and the caller may see it.
    pub(crate) fn url_for(&self, access: &AccessDescription) -> Option<String> {
        self.broker.access().jwt_keys_url().filter(|_| is_admin(access)).map(str::to_owned)
    }

    /// Waits for a fetch, unless an unknown key has just caused one.
    pub(super) async fn look_for_new_keys(&self) {
        let (demand, served) = oneshot::channel();
        if self.broker.access().jwt_keys_url().is_some() && self.demands.try_send(demand).is_ok() {
            let Err(_dropped) = served.await;
        }
    }

    async fn follow(self: Arc<Self>, mut demands: mpsc::Receiver<Demand>) {
        let mut next_refresh = Instant::now();
        let mut next_demand = Instant::now();
        loop {
            let periodic = async {
                sleep_until(next_refresh).await;
                self.broker.until_access(|state| state.jwt_keys_url().is_some()).await;
            };
            let demand = tokio::select! {
                () = periodic => None,
                demand = demands.recv() => demand,
            };
            if demand.is_some() && Instant::now() < next_demand {
                continue;
            }
            next_refresh = match self.refresh().await {
                Ok(()) => Instant::now() + REFRESH_EVERY,
                Err(why) => {
                    tracing::warn!(why, "cannot refresh the keys for JWTs, so the last ones stay in use");
                    Instant::now() + RETRY_AFTER
                }
            };
            if demand.is_some() {
                next_demand = Instant::now() + DEMAND_PAUSE;
            }
        }
    }

    async fn refresh(&self) -> Result<(), String> {
        let state = self.broker.access();
        let Some((trusted, url)) = state.jwt_issuer().zip(state.jwt_keys_url()) else { return Ok(()) };
        let text = self.fetch(url).await?;
        let served = KeySet::parse(&text)?.usable;
        // The order of a set has no meaning, and some issuers vary it.
        if served.iter().all(|key| trusted.keys.contains(key))
            && trusted.keys.iter().all(|key| served.contains(key))
        {
            return Ok(());
        }
        let call = SetJwtIssuer {
            // This logs the skipped keys, once for each rotation.
            issuer: Some(JwtIssuer { keys: read_key_set(&text)?, ..trusted.clone() }),
            source: KeySource::Rotation { url: url.to_owned(), replaces: Box::new(trusted.clone()) },
        };
        self.broker.begin(Credential::None, None, call).reply().await.map_err(|error| error.to_string())
    }

    async fn fetch(&self, url: &str) -> Result<String, String> {
        {
            let mut next_fetch = self.next_fetch.lock().await;
            sleep_until(*next_fetch).await;
            *next_fetch = Instant::now() + FETCH_PAUSE;
        }
        let body = self.poster.fetch(url, KEY_SET_BYTES_MAX, FETCH_TIMEOUT).await?;
        let text = chronon_text::decode(&body).map_err(|error| format!("the key set, {error}"))?;
        Ok(text.into_owned())
    }
}

fn is_admin(access: &AccessDescription) -> bool {
    !access.is_enabled || access.caller.as_ref().is_some_and(|(_, identity)| identity.is_admin)
}

/// The time for which a key that the issuer has withdrawn may still be accepted.
const REFRESH_EVERY: Duration = Duration::from_secs(300);
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// Anybody can show an unknown key, so this bounds the fetches that strangers cause.
const DEMAND_PAUSE: Duration = Duration::from_secs(5);
/// The time between the starts of any two fetches.
const FETCH_PAUSE: Duration = Duration::from_millis(200);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Further requests are judged by the current keys.
const DEMANDS_MAX: usize = 4096;
