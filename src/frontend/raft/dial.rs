//! Connects to a peer's `RaftService`, over TCP or mutual TLS.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::types::NodeId;
use chronon_server::config::TlsFiles;
use chronon_server::net::peer_resolver::Place;
use chronon_server::net::tls::NodeTls;
use chronon_wire::causes::in_words;
use chronon_wire::proto::raft::raft_service_client::RaftServiceClient;
use chronon_wire::tls;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};
use tower::{BoxError, service_fn};

use super::state::Security;

pub(super) type Client = RaftServiceClient<Channel>;
type Secured = TokioIo<TlsStream<TcpStream>>;

/// Returns a client that connects at its first call, and again after an idle connection was closed.
pub(super) fn client(node: NodeId, place: &Place, security: &Security) -> Result<Client, Status> {
    let endpoint = Endpoint::from_shared(format!("http://{place}"))
        .map_err(|error| Status::unavailable(in_words(&error)))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE_EVERY)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
    let place = place.clone();
    let channel =
        match security.clone() {
            Security::Plain => endpoint.connect_lazy(),
            Security::AnyCertificate(files) => endpoint
                .connect_with_connector_lazy(service_fn(move |_| by_host(place.clone(), files.clone()))),
            Security::NodeCertificates(own) => endpoint
                .connect_with_connector_lazy(service_fn(move |_| by_id(node, place.clone(), own.clone()))),
        };
    Ok(RaftServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX))
}

async fn by_host(place: Place, files: TlsFiles) -> Result<Secured, BoxError> {
    // Each connection reads the files, so that certificates can be rotated.
    let config = spawn_blocking(move || read_config(&files)).await??;
    let name = ServerName::try_from(place.host().trim_matches(['[', ']']).to_owned())?;
    Ok(secure(&place, name, config).await?)
}

async fn by_id(node: NodeId, place: Place, own: NodeTls) -> Result<Secured, BoxError> {
    let secured = secure(&place, tls::node_name(node), Arc::unwrap_or_clone(own.client())).await;
    secured.map_err(|error| tls::cause_of(&error).map(tls::explain).map_or_else(|| error.into(), Into::into))
}

async fn secure(place: &Place, name: ServerName<'static>, mut config: ClientConfig) -> io::Result<Secured> {
    let stream = TcpStream::connect(place.to_string()).await?;
    stream.set_nodelay(true)?;
    config.alpn_protocols.push(tls::HTTP_2.into());
    Ok(TokioIo::new(TlsConnector::from(Arc::new(config)).connect(name, stream).await?))
}

fn read_config(files: &TlsFiles) -> Result<ClientConfig, BoxError> {
    let authority = files.client_ca.as_deref().expect("the transport starts only with a CA");
    Ok(tls::client(tls::authorities(authority)?, Some((&files.certificate, &files.key)))?)
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A peer that is silent during a call is pinged after this time, and then has the timeout to answer.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: usize = 4 << 10;
