//! Admits the readers of `/metrics` and `/status`.

use std::time::Duration;

use axum::http::HeaderValue;
use tokio::time::timeout;

use super::jwt::JwtError;
use super::{Peer, Port, Stay, Visitor, rejected};
use chronon_broker::api::{Credential, Refused};

impl Peer {
    /// Like [`Self::admit`], but also works while the catalog has no quorum. A stranger always needs a credential.
    pub(crate) async fn admit_monitor(
        &self,
        port: &Port,
        path: &str,
        needs_credential: bool,
        authorization: Option<&HeaderValue>,
    ) -> Result<(), Refused> {
        let broker = &port.broker;
        self.visitor.check(broker, &port.status)?;
        if !needs_credential && self.visitor != Visitor::Stranger {
            return Ok(());
        }
        let credential = match self.credential_of(broker, authorization, !broker.is_unrestricted()) {
            Credential::Unverified => rejected(&JwtError::UnknownKey.to_string()),
            credential => credential,
        };
        let Err(refusal) = broker.check_monitor(credential.clone()).await else { return Ok(()) };
        // The token may be newer than the broker's copy. The usual check reads the catalog, and audits a refusal.
        match timeout(CATALOG_TIMEOUT, self.admit(port, path, Stay::Brief, authorization)).await {
            Ok(Ok((credential, _permit))) => broker.check_monitor(credential).await,
            // That check asks for more than the right to monitor.
            Ok(Err(Refused::Denied(_))) => broker.check_monitor(credential).await,
            Ok(Err(Refused::Unavailable(_))) | Err(_) => Err(refusal),
            Ok(Err(current_refusal)) => Err(current_refusal),
        }
    }
}

const CATALOG_TIMEOUT: Duration = Duration::from_secs(3);
