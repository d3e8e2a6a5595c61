//! Names the holder of a client certificate on the gRPC, HTTP and Kafka ports.
//!
//! The name is the one that the requests port reads. Version 0.2.0 read only the common name here, and
//! identities were set up under that. It therefore counts if the broker does not accept the holder's name.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chronon_broker::api::{Authorize, Credential, Refused};
use chronon_server::broker::BrokerHandle;
use chronon_wire::tls::{self, Identity};

/// The names in the certificate of one connection. The default stands for no certificate.
#[derive(Debug, Default)]
pub struct CertificateNames {
    holder: Credential,
    /// The common name, if it differs from the holder's.
    common_name: Option<Credential>,
    /// True if the broker last accepted the common name. Each refusal costs a read of the catalog.
    uses_common_name: AtomicBool,
}

impl CertificateNames {
    /// Reads a DER certificate, which the TLS handshake must have verified.
    pub(crate) fn of(certificate: Option<&[u8]>) -> Self {
        let Some(der) = certificate else { return Self::default() };
        let named = |name| Credential::Certificate(Arc::new(name));
        let common_name = tls::describe(&der.into()).and_then(|fields| fields.common_name).map(named);
        let holder = match tls::identity(der) {
            Some(Identity::Admin(name) | Identity::Client(name)) => named(name),
            _ => common_name.clone().unwrap_or_default(),
        };
        Self { common_name: common_name.filter(|name| *name != holder), holder, ..Self::default() }
    }

    /// Returns the credential of a request that has no token.
    pub fn credential(&self) -> Credential {
        let common_name = self.common_name.as_ref().filter(|_| self.uses_common_name.load(Ordering::Relaxed));
        common_name.unwrap_or(&self.holder).clone()
    }

    /// Has the broker check a credential of any kind, and returns the one that it has accepted. If it
    /// does not know one name of the certificate, it is asked about the other.
    ///
    /// # Errors
    /// The broker's refusal.
    pub async fn authorize(
        &self,
        broker: &BrokerHandle,
        credential: Credential,
        call: Authorize,
    ) -> Result<Credential, Refused> {
        let ask =
            |credential: &Credential, call: Authorize| broker.begin(credential.clone(), None, call).reply();
        let other_name = match &self.common_name {
            Some(common_name) if credential == self.holder => common_name,
            Some(common_name) if credential == *common_name => &self.holder,
            Some(_) | None => return ask(&credential, call).await.map(|()| credential),
        };
        match ask(&credential, call.clone()).await {
            Err(Refused::Unauthenticated(_)) => {
                ask(other_name, call).await?;
                self.uses_common_name.store(*other_name != self.holder, Ordering::Relaxed);
                Ok(other_name.clone())
            }
            verdict => verdict.map(|()| credential),
        }
    }
}
