//! Connects to a peer's `RaftService`, over TCP or mutual TLS.

use std::sync::Arc;
use std::time::Duration;

use chronon_server::config::TlsFiles;
use chronon_server::net::peer_resolver::Place;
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

pub(super) type Client = RaftServiceClient<Channel>;

/// Returns a client that connects at its first call, and again after an idle connection was closed.
pub(super) fn client(place: &Place, files: Option<&TlsFiles>) -> Result<Client, Status> {
    let endpoint = Endpoint::from_shared(format!("http://{place}"))
        .map_err(|error| Status::unavailable(in_words(&error)))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE_EVERY)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT);
    let place = place.clone();
    let channel = match files.cloned() {
        Some(files) => {
            endpoint.connect_with_connector_lazy(service_fn(move |_| secure(place.clone(), files.clone())))
        }
        None => endpoint.connect_lazy(),
    };
    Ok(RaftServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX))
}

async fn secure(place: Place, files: TlsFiles) -> Result<TokioIo<TlsStream<TcpStream>>, BoxError> {
    let stream = TcpStream::connect(place.to_string()).await?;
    stream.set_nodelay(true)?;
    // Each connection reads the files, so that certificates can be rotated.
    let config = spawn_blocking(move || read_config(&files)).await??;
    let name = ServerName::try_from(place.host().trim_matches(['[', ']']).to_owned())?;
    Ok(TokioIo::new(TlsConnector::from(Arc::new(config)).connect(name, stream).await?))
}

fn read_config(files: &TlsFiles) -> Result<ClientConfig, BoxError> {
    let authority = files.client_ca.as_deref().expect("the transport starts only with a CA");
    let mut config = tls::client(tls::authorities(authority)?, Some((&files.certificate, &files.key)))?;
    config.alpn_protocols.push(tls::HTTP_2.into());
    Ok(config)
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A peer that is silent during a call is pinged after this time, and then has the timeout to answer.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: usize = 4 << 10;
