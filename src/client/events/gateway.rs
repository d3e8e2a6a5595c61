//! The connection to one gateway, with detection of permanent TLS failures.
//!
//! ```text
//! client                           node that requires client certificates
//!   | ---- hello ----------------> |
//!   | <--- hello, certificate ---- |
//!   | ---- no certificate -------> |   the client considers the handshake complete
//!   | ---- request --------------> |
//!   | <--- alert ----------------- |   the client learns of the failure on its first read
//! ```
//!
//! The HTTP/2 layer hides the cause of a broken connection from the caller. This module therefore
//! records TLS errors below that layer, so that the client does not retry a certificate problem.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::Uri;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls::{AlertDescription, CertificateError, ClientConfig, InvalidMessage, RootCertStore};
use tokio::io::{AsyncRead, Join, ReadBuf, ReadHalf, WriteHalf, join, split};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tower::{BoxError, ServiceExt as _, service_fn};

use super::credentials::bearer::{AddedHeaders, BearerWriter};
use super::credentials::login::Login;
use super::error::EventsError;
use chronon_wire::causes::in_words;

/// One gateway.
#[derive(Clone, Debug)]
pub(super) struct Gateway {
    address: Uri,
    tls: Option<Arc<ClientConfig>>,
    headers: AddedHeaders,
    endpoint: Endpoint,
    refusal: Refusal,
}

/// The last permanent TLS failure of a gateway, if any.
#[derive(Clone, Debug, Default)]
struct Refusal(Arc<Mutex<Option<String>>>);

impl Gateway {
    /// Validates `address`. It must be `https://` if and only if `tls` is given.
    pub(super) fn new(
        address: String,
        tls: Option<&Arc<ClientConfig>>,
        login: Option<Arc<Login>>,
        patience: Duration,
    ) -> Result<Self, EventsError> {
        let bad = || EventsError::BadAddress { address: address.clone() };
        let uri: Uri = address.parse().map_err(|_| bad())?;
        let authority = uri.authority().ok_or_else(bad)?;
        match (uri.scheme_str(), tls) {
            (Some("http"), None) | (Some("https"), Some(_)) => {}
            (Some("https"), None) => return Err(EventsError::NoAuthority { address }),
            (Some("http"), Some(_)) => return Err(EventsError::NotOverTls { address }),
            _ => return Err(bad()),
        }
        // The endpoint sees plain HTTP, and `dial` adds TLS. The endpoint's own TLS would hide the
        // errors.
        let endpoint = Endpoint::from_shared(format!("http://{authority}")).map_err(|_| bad())?;
        let endpoint = endpoint
            .origin(uri.clone())
            .connect_timeout(CONNECT_TIMEOUT.min(patience))
            .http2_keep_alive_interval(KEEP_ALIVE_EVERY)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        let headers = AddedHeaders { login, allows_partial: false };
        Ok(Self { address: uri, tls: tls.cloned(), headers, endpoint, refusal: Refusal::default() })
    }

    /// Returns the same gateway, with connections whose requests all ask for partial answers.
    pub(super) fn allowing_partial(&self) -> Self {
        let headers = AddedHeaders { allows_partial: true, ..self.headers.clone() };
        Self { headers, ..self.clone() }
    }

    pub(super) fn address(&self) -> String {
        self.address.to_string()
    }

    pub(super) async fn connect(&self) -> Result<Channel, String> {
        let address = self.address.clone();
        let tls = self.tls.clone();
        let refusal = self.refusal.clone();
        let headers = self.headers.clone();
        let dialling =
            service_fn(move |_| dial(address.clone(), tls.clone(), headers.clone(), refusal.clone()));
        let connected = self.endpoint.connect_with_connector(dialling).await;
        connected.map_err(|error| self.refusal().unwrap_or_else(|| in_words(&error)))
    }

    /// Returns the gateway's permanent TLS failure, if it has one.
    pub(super) fn refusal(&self) -> Option<String> {
        self.refusal.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Returns Mozilla's root certificates and those of the operating system, or of `SSL_CERT_FILE` and
/// `SSL_CERT_DIR`. A client trusts them for an `https://` address unless it is given others.
pub fn public_authorities() -> RootCertStore {
    let mut trusted = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
    let system = rustls_native_certs::load_native_certs();
    for error in &system.errors {
        tracing::warn!(%error, "cannot read some of the system's CA certificates");
    }
    trusted.add_parsable_certificates(system.certs);
    trusted
}

impl Refusal {
    fn set(&self, why: Option<String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = why;
    }
}

type Line = TokioIo<MaybeHttpsStream<TokioIo<TcpStream>>>;

async fn dial(
    address: Uri,
    tls: Option<Arc<ClientConfig>>,
    headers: AddedHeaders,
    refusal: Refusal,
) -> Result<TokioIo<Join<Listener, BearerWriter<WriteHalf<Line>>>>, BoxError> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    let dialled = match tls {
        Some(tls) => HttpsConnector::from((tcp, tls)).oneshot(address).await,
        None => tcp.oneshot(address).await.map(MaybeHttpsStream::Http).map_err(BoxError::from),
    };
    let line = dialled.inspect_err(|error| refusal.set(permanent_failure(error.as_ref())))?;
    let (line, writer) = split(TokioIo::new(line));
    let writer = BearerWriter::new(writer, headers);
    Ok(TokioIo::new(join(Listener { line, refusal, has_received: false }, writer)))
}

/// The read half of a connection. It records permanent TLS failures.
struct Listener {
    line: ReadHalf<Line>,
    refusal: Refusal,
    has_received: bool,
}

impl AsyncRead for Listener {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        let read = ready!(Pin::new(&mut self.line).poll_read(context, into));
        match &read {
            Err(error) => self.refusal.set(permanent_failure(error)),
            Ok(()) if self.has_received => {}
            Ok(()) => {
                self.has_received = true;
                let speaks_tls = into.filled()[before..].starts_with(&TLS_ALERT);
                self.refusal.set(speaks_tls.then(|| SPEAKS_TLS.to_owned()));
            }
        }
        Poll::Ready(read)
    }
}

/// Explains an error if it is a permanent TLS failure.
fn permanent_failure(error: &(dyn Error + 'static)) -> Option<String> {
    let error = tls_error(error)?;
    if let Some(remedy) = chronon_wire::tls::remedy(error) {
        return Some(remedy.to_owned());
    }
    let meaning = match error {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "the certificate of the server is not trusted; give the certificate of the authority that signed it, \
             as with --tls-ca FILE"
        }
        rustls::Error::InvalidCertificate(_) => "the certificate of the server is not trusted",
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the server may speak without TLS; try http://"
        }
        rustls::Error::AlertReceived(alert) => match alert {
            AlertDescription::CertificateRequired => "the server requires a client certificate",
            AlertDescription::UnknownCA => "the server rejects the client certificate: unknown CA",
            AlertDescription::CertificateExpired => "the client certificate has expired; renew it",
            AlertDescription::CertificateRevoked => {
                "the client certificate is revoked; get a new one from the CA"
            }
            AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::AccessDenied
            | AlertDescription::DecryptError => {
                "the server refuses the client certificate; check that it matches its key and is signed \
                 by a CA that the server trusts"
            }
            AlertDescription::HandshakeFailure
            | AlertDescription::ProtocolVersion
            | AlertDescription::NoApplicationProtocol => {
                "the server does not support this TLS version or gRPC"
            }
            _ => return None,
        },
        _ => return None,
    };
    Some(format!("{meaning} ({error})"))
}

/// Finds the TLS error among an error's causes. `io::Error::source` skips the wrapped error, so
/// that is checked separately.
fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(found) = error.downcast_ref() {
            return Some(found);
        }
        let inner = error.downcast_ref().and_then(io::Error::get_ref);
        next = inner.map(|inner| inner as &(dyn Error + 'static)).or_else(|| error.source());
    }
    None
}

/// The first bytes of a TLS alert, which a TLS server sends in reply to plain text. No first HTTP/2
/// frame begins so, because it would be too long.
const TLS_ALERT: [u8; 2] = [21, 3];
const SPEAKS_TLS: &str = "the server speaks TLS; use https:// and give a CA certificate";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval between HTTP/2 pings on a silent connection.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(3);
/// The connection is considered dead if a ping is not answered within this time.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
