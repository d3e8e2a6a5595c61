//! Issues a self-managed node's certificate. Every node holds the authority's key, so that it can start after an
//! outage of any length, and admit other nodes.

use std::path::Path;
use std::time::{Duration, SystemTime};

use chronon_client::Connector;
use chronon_core::types::NodeId;
use chronon_wire::tls::{self, Identity};
use rustls::CertificateError::{NotValidYet, NotValidYetContext};

use super::folder::{AUTHORITY, AUTHORITY_KEY, CERTIFICATE, Folder};
use super::hosts::Hosts;
use crate::tls::{Authority, LOOPBACK};

pub(super) fn load_authority(directory: &Path) -> anyhow::Result<Authority> {
    Authority::load(&directory.join(AUTHORITY), &directory.join(AUTHORITY_KEY))
}

/// Issues a new certificate, unless the current one has these hosts, is valid, and has a third of its lifetime left.
///
/// While the node holds a jump of its clock, either time may be the right one. The certificate is then valid from the
/// node's time, and its lifetime counts from the machine's. Clients thus connect by either, as does the operator who
/// accepts the jump.
pub(super) fn renew_if_due(folder: &Folder, node: NodeId, hosts: &Hosts) -> anyhow::Result<()> {
    let mut names = hosts.all().to_vec();
    names.extend(LOOPBACK.map(str::to_owned));
    names.sort();
    names.dedup();
    let authority = load_authority(&folder.path)?;
    let node_time = tls::clock::now();
    let machine_time = SystemTime::now();
    let latest_time =
        if machine_time + LIFETIME < authority.expires() { machine_time.max(node_time) } else { node_time };
    // More time than a whole lifetime is left if the clock was ahead.
    let is_current = |left: Duration| (LIFETIME / 3..=LIFETIME).contains(&left);
    if time_left(folder, node, &names, latest_time).is_some_and(is_current) {
        return Ok(());
    }
    let validity = latest_time.duration_since(node_time)? + LIFETIME;
    let signed = authority.sign(&Identity::Node(node), &names, validity)?;
    folder.write(CERTIFICATE, &(signed.certificate + &signed.key))?;
    tracing::info!(
        expires = chronon_text::format_time_seconds(signed.expires),
        "issued the node's certificate"
    );
    Ok(())
}

/// Returns a connector that shows the node's certificate.
pub(super) fn connector(folder: &Folder) -> anyhow::Result<Connector> {
    let file = folder.path.join(CERTIFICATE);
    Ok(Connector::tls(&folder.authority_file(), Some((&file, &file)))?)
}

/// Returns `None` if the certificate is unreadable, is not valid yet, has expired at `time`, or has another holder or other names.
fn time_left(folder: &Folder, node: NodeId, names: &[String], time: SystemTime) -> Option<Duration> {
    let certificate = tls::certificates(&folder.path.join(CERTIFICATE)).ok()?.swap_remove(0);
    let mut certified = tls::describe(&certificate)?.hosts;
    certified.sort();
    let fits = certified == names && tls::identity(&certificate) == Some(Identity::Node(node));
    let is_early = matches!(
        tls::first_objection(&certificate, tls::clock::unix_now()),
        Some(rustls::Error::InvalidCertificate(NotValidYet | NotValidYetContext { .. }))
    );
    tls::expiry(&certificate).filter(|_| fits && !is_early)?.duration_since(time).ok()
}

const LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);
