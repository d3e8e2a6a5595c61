//! Sets up machines that all run one command, such as the pods of a StatefulSet.
//!
//! Silence is no proof that a cluster does not exist: the first seed may have lost its disk while the others are
//! down. It therefore founds a cluster only when every other seed says that it is waiting with an empty disk.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use chronon_client::events::Token;
use chronon_core::types::Protocol;
use chronon_server::net::peer_resolver::Place;
use chronon_wire::proto::{TOKEN_DIGITS, TOKEN_PREFIX};

use super::certificate;
use super::folder::{ADMIN_TOKEN, AUTHORITY, Folder, read_authority};
use super::founding::{self, FOUNDER};
use super::joining::{self, Setback};
use super::settings::Machine;
use crate::serve::bind;
use crate::tls::join_token::{JoinToken, read_anchor};

/// Returns once the node is part of a cluster, however long that takes.
pub(super) fn found_or_join(
    folder: &Folder,
    machine: &Machine,
    seeds: &[Place],
    secrets: &Path,
    protocol: Option<Protocol>,
) -> anyhow::Result<()> {
    anyhow::ensure!(seeds.len() <= SEEDS_MAX, "--seeds takes at most {SEEDS_MAX} addresses");
    certificate::load_authority(secrets)?;
    let advertised = machine.advertised(machine.requests)?.to_string();
    let is_own = |seed: &Place| seed.to_string().eq_ignore_ascii_case(&advertised);
    let token = JoinToken {
        secret: Token::read(&secrets.join(ADMIN_TOKEN))?,
        authority: read_anchor(&secrets.join(AUTHORITY))?,
        addresses: seeds.iter().filter(|seed| !is_own(seed)).cloned().collect(),
    };
    check_admin_token(&token.secret)?;
    let formatted_as = folder.identity()?.map(|identity| identity.node);
    let may_found = || match formatted_as {
        Some(node) => node == FOUNDER,
        None => is_own(&seeds[0]) && token.addresses.iter().all(is_waiting),
    };
    let listener = bind("requests", machine.requests)?;
    listener.set_nonblocking(true)?;
    thread::scope(|scope| {
        let (_open, closed) = mpsc::channel();
        if formatted_as.is_none() {
            scope.spawn(move || announce_waiting(&listener, &closed));
        }
        let mut logged = String::new();
        while !may_found() {
            let reason = match joining::attempt(folder, machine, &token) {
                Ok(()) => return Ok(()),
                Err(Setback::Fatal(error)) => return Err(error),
                Err(Setback::Refused(error) | Setback::Unavailable(error)) => format!("{error:#}"),
            };
            if reason != logged {
                let founder = &seeds[0];
                tracing::info!(advertised, %founder, reason, "waiting for a cluster, or for all seeds to start");
                logged = reason;
            }
            thread::sleep(joining::PAUSE);
        }
        folder.store_secrets(&read_authority(secrets)?, &token.secret)?;
        founding::found(folder, machine, protocol, |_, _| Ok(()))
    })
}

/// The front ends take no other form for an API token.
fn check_admin_token(token: &Token) -> anyhow::Result<()> {
    let is_hex =
        |digits: &str| digits.len() == TOKEN_DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    anyhow::ensure!(
        token.expose().strip_prefix(TOKEN_PREFIX).is_some_and(is_hex),
        "{ADMIN_TOKEN} in --secrets must hold {TOKEN_PREFIX} and {TOKEN_DIGITS} random hexadecimal digits"
    );
    Ok(())
}

fn announce_waiting(listener: &TcpListener, closed: &Receiver<()>) {
    while closed.recv_timeout(ACCEPT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        for mut stream in listener.incoming().take(SEEDS_MAX).map_while(Result::ok) {
            if let Err(error) = stream.write_all(WAITING) {
                tracing::debug!(%error, "a seed has left before its answer");
            }
        }
    }
}

/// A running node waits for a TLS handshake instead.
fn is_waiting(seed: &Place) -> bool {
    let read = || -> io::Result<bool> {
        let mut stream = TcpStream::connect_timeout(&seed.find()?, PROBE_TIMEOUT)?;
        stream.set_read_timeout(Some(PROBE_TIMEOUT))?;
        let mut answer = [0; WAITING.len()];
        stream.read_exact(&mut answer)?;
        Ok(answer == WAITING)
    };
    read().is_ok_and(|is_waiting| is_waiting)
}

const WAITING: &[u8] = b"chronon: waiting with an empty disk\n";
const SEEDS_MAX: usize = 120;
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const ACCEPT_INTERVAL: Duration = Duration::from_millis(20);
