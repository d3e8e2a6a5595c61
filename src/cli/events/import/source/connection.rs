//! A connection to Redis. The `redis` crate encodes and parses, and this module owns the socket, so
//! that it can bound a reply before the reply is in memory.
//!
//! No error quotes the URL or the reply to `AUTH`, because either may hold the password.

use std::fmt;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use redis::{Cmd, ConnectionAddr, IntoConnectionInfo as _, Parser, RedisConnectionInfo, ServerError, Value};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use chronon_client::events::public_authorities;
use chronon_wire::tls;

pub(super) struct Server {
    host: String,
    port: u16,
    login: RedisConnectionInfo,
    tls: Option<Arc<ClientConfig>>,
}

pub(super) struct Connection {
    socket: Box<dyn Socket>,
    parser: Parser,
    has_unread_reply: bool,
}

/// A failure that another connection may not have.
#[derive(Debug)]
pub(super) struct Transient(String);

trait Socket: Read + Write {}

impl<T: Read + Write> Socket for T {}

impl Server {
    pub(super) fn new(url: &str, ca: Option<&Path>) -> anyhow::Result<Self> {
        // The crate is built without TLS, and would refuse the scheme.
        let secure = url.strip_prefix("rediss://").map(|rest| format!("redis://{rest}"));
        ensure!(secure.is_some() || ca.is_none(), "--redis-ca needs TLS; start --url with rediss://");
        let info = secure
            .as_deref()
            .unwrap_or(url)
            .into_connection_info()
            .ok()
            .filter(|_| !url.contains(['?', '#']));
        let Some((ConnectionAddr::Tcp(host, port), info)) = info.as_ref().map(|info| (info.addr(), info))
        else {
            bail!("--url must be redis://[USER:PASSWORD@]HOST[:PORT][/DB], with a percent-encoded password");
        };
        let tls = if secure.is_some() { Some(Arc::new(tls::client(authorities(ca)?, None)?)) } else { None };
        Ok(Self { host: host.clone(), port: *port, login: info.redis_settings().clone(), tls })
    }

    pub(super) fn connect(&self) -> anyhow::Result<Connection> {
        let Self { host, port, login, tls } = self;
        let tcp = self
            .dial()
            .map_err(|why| Transient(format!("cannot connect to Redis at {host}:{port}: {why}")))?;
        let socket: Box<dyn Socket> = match tls {
            Some(tls) => {
                let name = host.clone().try_into().context("the host of --url is not valid for TLS")?;
                Box::new(StreamOwned::new(ClientConnection::new(Arc::clone(tls), name)?, tcp))
            }
            None => Box::new(tcp),
        };
        let mut connection = Connection { socket, parser: Parser::new(), has_unread_reply: false };
        if let Some(password) = login.password()
            && let Value::ServerError(error) =
                connection.exchange(redis::cmd("AUTH").arg(login.username()).arg(password))?
        {
            return Err(login_error(&error));
        }
        if login.db() != 0 {
            connection.call(redis::cmd("SELECT").arg(login.db()))?;
        }
        Ok(connection)
    }

    fn dial(&self) -> io::Result<TcpStream> {
        let mut result = Err(io::Error::other("the host has no address"));
        for address in (self.host.as_str(), self.port).to_socket_addrs()? {
            result = result.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT));
        }
        let tcp = result?;
        tcp.set_read_timeout(Some(TIMEOUT))?;
        tcp.set_write_timeout(Some(TIMEOUT))?;
        tcp.set_nodelay(true)?;
        Ok(tcp)
    }
}

impl Connection {
    /// Returns true if the last reply was not read to its end, which makes the connection useless.
    pub(super) fn has_unread_reply(&self) -> bool {
        self.has_unread_reply
    }

    /// Returns the reply to a command, and fails if that is an error.
    pub(super) fn call(&mut self, command: &Cmd) -> anyhow::Result<Value> {
        self.exchange(command).and_then(checked)
    }

    /// Returns the reply to a command, even if that is an error.
    pub(super) fn exchange(&mut self, command: &Cmd) -> anyhow::Result<Value> {
        let lost = |why: &dyn fmt::Display| Transient(format!("the connection to Redis failed: {why}"));
        let sent = self.socket.write_all(&command.get_packed_command()).and_then(|()| self.socket.flush());
        // The first write makes the TLS handshake.
        sent.map_err(|error| match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer)) => {
                lost(&"no trusted CA has signed its certificate; give its CA with --redis-ca FILE")
            }
            _ => lost(&error),
        })?;
        let mut reply = Read::take(&mut self.socket, REPLY_BYTES_MAX);
        let parsed = self.parser.parse_value(Resuming(&mut reply));
        self.has_unread_reply = parsed.is_err();
        match parsed {
            Ok(value) => Ok(value),
            Err(_) if reply.limit() == 0 => bail!(
                "a reply of Redis has more than {REPLY_BYTES_MAX} bytes; lower --batch, or delete an entry of that size"
            ),
            Err(why) if why.is_io_error() => Err(lost(&why).into()),
            Err(_) => bail!("the server at --url does not answer as Redis does"),
        }
    }
}

/// Fails if a reply is an error.
pub(super) fn checked(reply: Value) -> anyhow::Result<Value> {
    let Value::ServerError(error) = reply else { return Ok(reply) };
    if is_at_client_limit(&error) {
        return Err(Transient(CLIENT_LIMIT.to_owned()).into());
    }
    let why = format!("Redis answered {} {}", error.code(), error.details().unwrap_or_default());
    Err(if TRANSIENT.contains(&error.code()) { Transient(why).into() } else { anyhow::anyhow!(why) })
}

/// Explains an error in reply to `AUTH`, without its text.
fn login_error(error: &ServerError) -> anyhow::Error {
    match error.code() {
        _ if is_at_client_limit(error) => Transient(CLIENT_LIMIT.to_owned()).into(),
        code if TRANSIENT.contains(&code) => Transient(format!("Redis answered {code}")).into(),
        "WRONGPASS" => anyhow::anyhow!("Redis refused the user or password of --url (WRONGPASS)"),
        "DENIED" => anyhow::anyhow!("Redis is in protected mode (DENIED); set its `requirepass`"),
        code => anyhow::anyhow!(
            "Redis answered {code} to the login; if it has no password, remove that from --url"
        ),
    }
}

/// Redis has no error code for this condition.
fn is_at_client_limit(error: &ServerError) -> bool {
    error.details().is_some_and(|details| details.starts_with("max number of clients"))
}

/// Returns the CAs of a file, or else the public ones and the system's.
fn authorities(file: Option<&Path>) -> anyhow::Result<RootCertStore> {
    Ok(file.map(tls::authorities).transpose()?.unwrap_or_else(public_authorities))
}

/// Repeats a read that a signal has interrupted, which the parser would take for a failure.
struct Resuming<R>(R);

impl<R: Read> Read for Resuming<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.0.read(out) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }
}

impl fmt::Display for Transient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Transient {}

const CLIENT_LIMIT: &str = "Redis has too many clients; close some, or raise its `maxclients`";
const TIMEOUT: Duration = Duration::from_secs(30);
const REPLY_BYTES_MAX: u64 = 32 << 20;
/// The errors of a server that is starting, failing over or busy, or that has lost the stream.
const TRANSIENT: [&str; 8] =
    ["LOADING", "READONLY", "MASTERDOWN", "TRYAGAIN", "BUSY", "OOM", "NOGROUP", "UNBLOCKED"];
