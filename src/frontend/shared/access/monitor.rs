//! Admits the readers of `/metrics` and `/status` under the key `metrics_auth`.

use std::time::Duration;

use axum::http::HeaderValue;
use tokio::time::timeout;

use super::jwt::JwtError;
use super::{Peer, Port, Stay, rejected};
use chronon_broker::api::internal::{Credential, Refused};

impl Peer {
    /// Like [`Self::admit`], but also works while the catalog has no quorum.
    pub(crate) async fn admit_monitor(
        &self,
        port: &Port,
        path: &str,
        authorization: Option<&HeaderValue>,
    ) -> Result<(), Refused> {
        let broker = &port.broker;
        let credential = match self.credential_of(broker, authorization, !broker.is_unrestricted()) {
            Credential::Unverified => rejected(&JwtError::UnknownKey.to_string()),
            credential => credential,
        };
        let Err(refusal) = broker.check_monitor(credential).await else { return Ok(()) };
        // The token may be newer than the broker's copy. The usual check reads the catalog, and audits a refusal.
        match timeout(CATALOG_TIMEOUT, self.admit(port, path, Stay::Brief, authorization)).await {
            Ok(Ok((credential, _permit))) => broker.check_monitor(credential).await,
            Ok(Err(Refused::Unavailable(_))) | Err(_) => Err(refusal),
            Ok(Err(current_refusal)) => Err(current_refusal),
        }
    }
}

const CATALOG_TIMEOUT: Duration = Duration::from_secs(3);
