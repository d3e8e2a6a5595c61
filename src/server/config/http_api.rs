//! The settings of the HTTP API.

use super::{ConfigError, Settings, get, parse_switch};

/// The validated keys `http_api`, `http_hosts` and `metrics_auth`.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct HttpApiSettings {
    /// True to serve the API even while access control is off. `None` if the key is not given.
    pub is_always_on: Option<bool>,
    /// Host names in lower case, under which it answers then.
    pub hosts: Vec<String>,
    /// True if `/metrics` and `/status` need a credential. With `None`, they do while access control is on.
    pub metrics_auth: Option<bool>,
}

impl HttpApiSettings {
    /// Validates the settings.
    ///
    /// # Errors
    /// [`ConfigError`] for an invalid value.
    pub fn resolve(settings: &Settings) -> Result<Self, ConfigError> {
        let is_always_on =
            settings.contains_key(API).then(|| get(settings, API, parse_switch)).transpose()?;
        let hosts = settings.contains_key(HOSTS).then(|| get(settings, HOSTS, parse_hosts)).transpose()?;
        let metrics_auth = settings
            .contains_key(METRICS_AUTH)
            .then(|| get(settings, METRICS_AUTH, parse_switch))
            .transpose()?;
        Ok(Self { is_always_on, hosts: hosts.unwrap_or_default(), metrics_auth })
    }
}

fn parse_hosts(text: &str) -> Option<Vec<String>> {
    let is_name =
        |name: &&str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    let names = text.split(',').map(|name| name.trim().trim_end_matches('.')).filter(|name| !name.is_empty());
    names.map(|name| Some(name).filter(is_name).map(str::to_ascii_lowercase)).collect()
}

const API: &str = "http_api";
const HOSTS: &str = "http_hosts";
const METRICS_AUTH: &str = "metrics_auth";

#[cfg(test)]
mod tests {
    use super::parse_hosts;

    #[test]
    fn hosts_are_names_without_ports_schemes_or_wildcards() {
        assert_eq!(parse_hosts(" Chronon, a.test.,").unwrap(), ["chronon", "a.test"]);
        for text in ["a.test:8080", "http://a.test", "*", "a.test,b c"] {
            assert_eq!(parse_hosts(text), None, "{text}");
        }
    }
}
