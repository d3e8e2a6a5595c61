//! Issues a self-managed node's certificate. Every node holds the authority's key, so that it can start after an
//! outage of any length, and admit other nodes.

use std::path::Path;
use std::time::{Duration, SystemTime};

use chronon_client::Connector;
use chronon_core::types::NodeId;
use chronon_wire::tls::{self, Identity};

use super::folder::{AUTHORITY, AUTHORITY_KEY, CERTIFICATE, Folder};
use super::hosts::Hosts;
use crate::tls::{Authority, LOOPBACK};

pub(super) fn load_authority(directory: &Path) -> anyhow::Result<Authority> {
    Authority::load(&directory.join(AUTHORITY), &directory.join(AUTHORITY_KEY))
}

/// Issues a new certificate, unless the current one has these hosts and a third of its lifetime left.
pub(super) fn renew_if_due(folder: &Folder, node: NodeId, hosts: &Hosts) -> anyhow::Result<()> {
    let mut names = hosts.all().to_vec();
    names.extend(LOOPBACK.map(str::to_owned));
    names.sort();
    names.dedup();
    // More time than a whole lifetime is left if the clock was ahead, and the certificate is then not valid yet.
    let is_current = |left: Duration| (LIFETIME / 3..=LIFETIME).contains(&left);
    if time_left(folder, node, &names).is_some_and(is_current) {
        return Ok(());
    }
    let signed = load_authority(&folder.path)?.sign(&Identity::Node(node), &names, LIFETIME)?;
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

/// Returns `None` if the certificate is unreadable, has expired, or has another holder or other names.
fn time_left(folder: &Folder, node: NodeId, names: &[String]) -> Option<Duration> {
    let certificate = tls::certificates(&folder.path.join(CERTIFICATE)).ok()?.swap_remove(0);
    let mut certified = tls::describe(&certificate)?.hosts;
    certified.sort();
    let fits = certified == names && tls::identity(&certificate) == Some(Identity::Node(node));
    tls::expiry(&certificate).filter(|_| fits)?.duration_since(SystemTime::now()).ok()
}

const LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);
