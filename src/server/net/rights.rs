//! Has the broker judge the clients of the requests port. Nodes need no check.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use chronon_broker::api::{Administer, Credential};
use chronon_core::types::Hash;
use chronon_wire::tls::Identity;

use super::members::Members;

/// The broker, as the node's thread sees it.
pub(crate) trait Judge: Debug + Send + Sync {
    fn ask(&self, credential: Credential, call: Administer) -> Box<dyn Verdicts>;

    /// Returns true if access control is known to be off.
    fn is_unrestricted(&self) -> bool;

    /// Returns true if access control is known to be on.
    fn is_enabled(&self) -> bool;
}

/// The verdicts on one client: its admission, and later perhaps the end of its right. Dropping this
/// cancels the call.
pub(crate) trait Verdicts: Debug + Send {
    /// Returns the next verdict if there is one, without waiting.
    fn poll(&mut self) -> Option<Result<(), String>>;
}

/// The place where a node finds its broker. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rights {
    judge: Arc<OnceLock<Box<dyn Judge>>>,
    /// True if access control was on when the node last knew, even before a restart.
    was_enabled: Arc<AtomicBool>,
    pub members: Members,
}

/// A verdict that needs no broker.
#[derive(Debug)]
pub(super) struct Decided(pub Option<Result<(), String>>);

impl Rights {
    /// Registers a broker, unless the node has one.
    pub(crate) fn attach(&self, judge: impl Judge + 'static) {
        self.judge.get_or_init(|| Box::new(judge));
    }

    /// Returns true if access control is on, or was so before the broker's first read of the catalog.
    pub(crate) fn is_protected(&self) -> bool {
        let Some(judge) = self.judge.get() else { return self.was_enabled.load(Ordering::Relaxed) };
        !judge.is_unrestricted() && (self.was_enabled.load(Ordering::Relaxed) || judge.is_enabled())
    }

    pub(super) fn remember(&self, is_enabled: bool) {
        self.was_enabled.store(is_enabled, Ordering::Relaxed);
    }

    /// Asks if a client may use the port. A `token` takes precedence over the certificate's `holder`.
    pub(super) fn ask(
        &self,
        client: SocketAddr,
        holder: Option<&Identity>,
        token: &[u8],
    ) -> Box<dyn Verdicts> {
        let is_certified = matches!(holder, Some(Identity::Admin(_)));
        let Some(judge) = self.judge.get() else {
            let verdict = if is_certified { Ok(()) } else { Err(NO_CERTIFICATE.to_owned()) };
            return Box::new(Decided(Some(verdict)));
        };
        let credential = match holder {
            _ if token.contains(&b'.') => Credential::Rejected(Arc::new(NO_JWT.to_owned())),
            _ if !token.is_empty() => Credential::Token(Hash::of(token)),
            Some(Identity::Admin(name) | Identity::Client(name)) => {
                Credential::Certificate(Arc::new(name.clone()))
            }
            _ => Credential::None,
        };
        judge.ask(credential, Administer { client: client.to_string(), is_certified })
    }
}

impl Verdicts for Decided {
    fn poll(&mut self) -> Option<Result<(), String>> {
        self.0.take()
    }
}

const NO_CERTIFICATE: &str = "the requests port needs an administrator's certificate; give --tls-certificate and \
    --tls-key from `chronon tls issue --admin NAME`";
const NO_JWT: &str = "the requests port takes an API token or a certificate, and no JWT";
