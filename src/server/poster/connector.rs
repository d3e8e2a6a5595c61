//! Opens the TCP connection of a webhook: to a checked address, or to the proxy.
//!
//! The addresses that pass the check are the ones that are dialled, so a DNS record that changes in
//! between has no effect. A URL with an IP address is not resolved; the allow-list has named it, or
//! `Allowed::check_unlisted` has judged it.

use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use http::uri::Scheme;
use http::{Extensions, HeaderValue, Uri};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower::Service;

use crate::allowed::{Allowed, Class, Proxy, Reach};

/// Resolves a host name. It may block.
pub(super) type Lookup = fn(&str) -> io::Result<Vec<IpAddr>>;

type Opening<T> = Pin<Box<dyn Future<Output = Result<T, Box<dyn Error + Send + Sync>>> + Send>>;

#[derive(Clone, Debug)]
pub(super) struct Connector {
    direct: HttpConnector<Resolver>,
    proxy: Option<Arc<Matcher>>,
}

#[derive(Clone, Debug)]
struct Resolver {
    allowed: Arc<Allowed>,
    reach: Reach,
    lookup: Lookup,
}

/// A connection to a receiver, through a tunnel, or to a proxy that forwards each request.
#[derive(Debug)]
pub(super) struct Stream {
    tcp: TokioIo<TcpStream>,
    is_forwarded: bool,
    history: History,
}

/// Records that a connection has carried a response. hyper attaches it to responses and errors.
#[derive(Clone, Debug, Default)]
pub(super) struct History(Arc<AtomicBool>);

pub(super) fn system_lookup(host: &str) -> io::Result<Vec<IpAddr>> {
    Ok((host, 0).to_socket_addrs()?.map(|address| address.ip()).collect())
}

impl Connector {
    pub(super) fn new(allowed: &Allowed, reach: Reach, lookup: Lookup) -> Self {
        let mut direct =
            HttpConnector::new_with_resolver(Resolver { allowed: Arc::new(allowed.clone()), reach, lookup });
        direct.enforce_http(false);
        Self { direct, proxy: allowed.proxy.as_ref().map(Proxy::matcher).map(Arc::new) }
    }

    /// Returns the `Proxy-Authorization` of a request. A tunnel sends its own, which the receiver must
    /// not see.
    pub(super) fn proxy_authorization(&self, target: &Uri) -> Option<HeaderValue> {
        let proxy = self.proxy.as_ref().filter(|_| target.scheme() == Some(&Scheme::HTTP))?;
        proxy.intercept(target)?.basic_auth().cloned()
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Opening<Stream>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        let Some(proxy) = self.proxy.as_ref().and_then(|proxy| proxy.intercept(&target)) else {
            let opening = self.direct.call(target);
            return Box::pin(async { Ok(Stream::new(opening.await?)) });
        };
        Box::pin(async move {
            let address = proxy.uri().clone();
            let mut dialler = HttpConnector::new();
            let failed = |error: &dyn Error| {
                format!("the proxy {address} (key `webhook_proxy`) failed: {}", super::in_words(error))
            };
            if target.scheme() == Some(&Scheme::HTTP) {
                let tcp = dialler.call(address.clone()).await.map_err(|error| failed(&error))?;
                return Ok(Stream { is_forwarded: true, ..Stream::new(tcp) });
            }
            let mut tunnel = Tunnel::new(address.clone(), dialler);
            if let Some(credentials) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(credentials.clone());
            }
            Ok(Stream::new(tunnel.call(target).await.map_err(|error| failed(&error))?))
        })
    }
}

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Opening<Self::Response>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let resolver = self.clone();
        Box::pin(async {
            let resolved = tokio::task::spawn_blocking(move || resolver.resolve(name.as_str()));
            Ok(resolved.await??.into_iter())
        })
    }
}

impl Resolver {
    /// Returns the allowed addresses of a host. The connector fills in their port.
    fn resolve(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        let objection = |address: &IpAddr| self.allowed.refusing_key(self.reach, host, *address);
        let (allowed, refused): (Vec<IpAddr>, Vec<IpAddr>) =
            (self.lookup)(host)?.into_iter().partition(|address| objection(address).is_none());
        match refused.first().and_then(|address| Some((address, objection(address)?))) {
            Some((address, key)) if allowed.is_empty() => Err(io::Error::other(format!(
                "{host} resolves to the {} address {address}, which this node may not post to (key `{key}`)",
                Class::of(*address).word()
            ))),
            _ => Ok(allowed.into_iter().map(|address| SocketAddr::new(address, 0)).collect()),
        }
    }
}

impl History {
    pub(super) fn note_response(extensions: &Extensions) {
        if let Some(Self(has_answered)) = extensions.get() {
            has_answered.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn was_reused(connection: &Connected) -> bool {
        let mut extensions = Extensions::new();
        connection.get_extras(&mut extensions);
        extensions.get().is_some_and(|Self(has_answered)| has_answered.load(Ordering::Relaxed))
    }
}

impl Stream {
    fn new(tcp: TokioIo<TcpStream>) -> Self {
        Self { tcp, is_forwarded: false, history: History::default() }
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        self.tcp.connected().proxy(self.is_forwarded).extra(self.history.clone())
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_read(cx, into)
    }
}

impl Write for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(cx)
    }
}
