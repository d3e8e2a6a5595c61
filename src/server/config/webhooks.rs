//! The settings that decide how webhooks leave a node.

use std::io;

use rustls::RootCertStore;

use super::{ConfigError, Settings, get, switch};
use crate::allowed::{Allowed, Networks, Objection, Proxy};

/// Reads the allow-list, with its networks and its proxy.
pub(super) fn allowed(settings: &Settings) -> Result<Allowed, ConfigError> {
    let mut allowed = get(settings, "webhooks", Allowed::parse)?;
    for host in allowed.wildcard_hosts() {
        tracing::warn!("the webhook host {host} matches no URL: {}", Objection::WildcardHost);
    }
    if settings.contains_key(NETWORKS) {
        allowed = allowed.within(get(settings, NETWORKS, Networks::parse)?);
    }
    if settings.contains_key(PUBLIC_NETWORKS) {
        allowed = allowed.with_public(get(settings, PUBLIC_NETWORKS, Networks::parse)?);
    }
    let bypassed = settings.get(NO_PROXY).map(|given| given.text.as_str());
    if settings.contains_key(PROXY) || bypassed.is_some() {
        let mut proxy = get(settings, PROXY, Proxy::parse);
        if let Err(ConfigError::Value { found, .. }) = &mut proxy {
            *found = Proxy::redact(found);
        }
        allowed = allowed.through(proxy?.except(bypassed.unwrap_or_default()));
    }
    Ok(allowed)
}

/// Adds the operating system's CAs to `trusted`, if the key `webhook_system_ca` is on.
///
/// # Errors
/// The key has an invalid value, or the system has no usable certificate.
pub fn add_system_authorities(settings: &Settings, trusted: &mut RootCertStore) -> io::Result<()> {
    if !switch(settings, SYSTEM_CA).map_err(io::Error::other)? {
        return Ok(());
    }
    let found = rustls_native_certs::load_native_certs();
    for error in &found.errors {
        tracing::warn!(%error, "cannot read some of the system's CA certificates");
    }
    let (added, skipped) = trusted.add_parsable_certificates(found.certs);
    tracing::info!(added, skipped, "webhooks trust the system's CA certificates");
    if added == 0 {
        return Err(io::Error::other(format!(
            "key `{SYSTEM_CA}` is on, but the system has no usable CA certificate; install its package \
             ca-certificates, or set SSL_CERT_FILE"
        )));
    }
    Ok(())
}

const NETWORKS: &str = "webhook_networks";
const PUBLIC_NETWORKS: &str = "webhook_public_networks";
const PROXY: &str = "webhook_proxy";
const NO_PROXY: &str = "webhook_no_proxy";
const SYSTEM_CA: &str = "webhook_system_ca";
