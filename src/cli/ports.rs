//! Explains a connection failure that comes from using the wrong port of a node.
//!
//! `--server` names a node's gRPC port, and `--nodes` its requests port. After a command has failed
//! to get an answer, this module finds out which protocol the user's addresses speak.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use chronon_client::{ClientError, Connector};
use chronon_server::net::peer_resolver::Place;
use clap::ArgMatches;

use crate::args::innermost;

/// The failure of a gRPC command, other than a refusal by the server.
#[derive(Debug)]
pub(crate) struct GrpcFailure(pub String);

impl std::fmt::Display for GrpcFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for GrpcFailure {}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Port {
    Grpc,
    Requests,
    Http,
}

/// Adds the remedy to `error` if one of the command's addresses is the wrong kind of port.
pub(crate) fn explain(error: anyhow::Error, matches: &ArgMatches) -> anyhow::Error {
    let matches = innermost(matches);
    let hint = if error.is::<GrpcFailure>() {
        let mut servers = matches.try_get_many::<String>("server").ok().flatten().into_iter().flatten();
        servers.find_map(|server| {
            let place: Place = server.trim_start_matches("http://").trim_end_matches('/').parse().ok()?;
            wrong_port(place.find().ok()?, Port::Grpc)
        })
    } else if let Some(ClientError::Unreachable { .. } | ClientError::TimedOut { .. }) = error.downcast_ref()
    {
        let mut nodes = matches.try_get_many::<SocketAddr>("nodes").ok().flatten().into_iter().flatten();
        nodes.find_map(|address| not_the_requests_port(*address))
    } else {
        None
    };
    match hint {
        Some(hint) => anyhow::anyhow!("{hint} ({error:#})"),
        None => error,
    }
}

/// Returns the remedy if `address` is a gRPC or HTTP port.
pub(crate) fn not_the_requests_port(address: SocketAddr) -> Option<String> {
    wrong_port(address, Port::Requests)
}

fn wrong_port(address: SocketAddr, needed: Port) -> Option<String> {
    // Try the needed protocol first, so that a correct port never receives foreign bytes.
    let others = [Port::Grpc, Port::Requests, Port::Http].into_iter().filter(|port| *port != needed);
    let found = std::iter::once(needed).chain(others).find(|port| speaks(address, *port))?;
    let remedy = match needed {
        Port::Grpc => "--server needs the node's gRPC port (`serve --grpc`, 9000 by default)",
        _ => "--nodes needs the node's requests port (`serve --requests`, 9100 by default)",
    };
    let found = match found {
        _ if found == needed => return None,
        Port::Grpc => "a gRPC port",
        Port::Requests => "a requests port",
        Port::Http => "an HTTP port",
    };
    Some(format!("{address} is {found}, but {remedy}"))
}

fn speaks(address: SocketAddr, port: Port) -> bool {
    match port {
        Port::Requests => Connector::default().status(address, PROBE_TIMEOUT).is_ok(),
        // The first frame of an HTTP/2 server is SETTINGS (type 4, no flags) on stream 0.
        Port::Grpc => reply_to(address, HTTP2_PREFACE).is_ok_and(|reply| reply[3..] == [4, 0, 0, 0, 0, 0]),
        Port::Http => {
            reply_to(address, b"GET /livez HTTP/1.0\r\n\r\n").is_ok_and(|reply| reply.starts_with(b"HTTP/"))
        }
    }
}

/// Returns the first bytes of the reply: as many as an HTTP/2 frame header has.
fn reply_to(address: SocketAddr, request: &[u8]) -> io::Result<[u8; 9]> {
    let mut stream = TcpStream::connect_timeout(&address, PROBE_TIMEOUT)?;
    stream.set_read_timeout(Some(PROBE_TIMEOUT))?;
    stream.write_all(request)?;
    let mut reply = [0; 9];
    stream.read_exact(&mut reply)?;
    Ok(reply)
}

/// The client preface of HTTP/2, with an empty SETTINGS frame.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
