//! Keeps other web sites from calling the API through a visitor's browser.
//!
//! A browser marks a request of another site with `Sec-Fetch-Site` or `Origin`. A site that points
//! its own DNS name at the node is not marked, but shows that name in `Host`.

use std::net::{Ipv4Addr, Ipv6Addr};

use axum::http::{HeaderMap, header};

use super::problem::{Code, Problem};

/// Refuses a request that a page of another origin has made.
pub(super) fn check_site(headers: &HeaderMap, allowed: &[String]) -> Result<(), Problem> {
    let is_own = match (headers.get("sec-fetch-site"), headers.get(header::ORIGIN)) {
        // This also holds behind a proxy that rewrites `Host`.
        (Some(site), _) if site == "same-origin" => true,
        (Some(site), _) if site != "none" => false,
        (_, Some(origin)) => {
            let authority = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
            let mut hosts = host(headers).into_iter().chain(forwarded_host(headers, allowed));
            authority.is_some_and(|(_, origin)| hosts.any(|host| origin.eq_ignore_ascii_case(host)))
        }
        (_, None) => true,
    };
    let why = "a page of another web site may not call this API; call it from a server, or from a page on this \
        node's own address. A proxy must forward `Host`, as with nginx's `proxy_set_header Host $http_host`";
    if is_own { Ok(()) } else { Err(Problem::new(Code::CrossSite, why)) }
}

/// Refuses a `Host` whose DNS record a stranger could own.
pub(super) fn check_host(headers: &HeaderMap, allowed: &[String]) -> Result<(), Problem> {
    // Every browser sends the header.
    let Some(value) = headers.get(header::HOST) else { return Ok(()) };
    if host(headers).is_some_and(|host| is_safe(host, allowed)) {
        return Ok(());
    }
    let why = format!(
        "without access control, this node does not answer under the host name {value:?}; use its IP address or \
         localhost, or add the name to --http-hosts"
    );
    Err(Problem::new(Code::HostNotAllowed, why))
}

fn host(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::HOST)?.to_str().ok()
}

/// Returns the address under which the browser has reached a proxy. Another origin cannot send this
/// header, because the node allows no preflight. A site that points its name at the proxy can.
fn forwarded_host<'a>(headers: &'a HeaderMap, allowed: &[String]) -> Option<&'a str> {
    let first = headers.get("x-forwarded-host")?.to_str().ok()?.split(',').next()?.trim();
    is_safe(first, allowed).then_some(first)
}

fn is_safe(authority: &str, allowed: &[String]) -> bool {
    let port = authority.rsplit_once(':').filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
    let name = port.map_or(authority, |(name, _)| name).to_ascii_lowercase();
    if let Some(address) = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return address.parse::<Ipv6Addr>().is_ok();
    }
    let name = name.strip_suffix('.').unwrap_or(&name);
    name.parse::<Ipv4Addr>().is_ok() || name == "localhost" || allowed.iter().any(|host| host == name)
}

#[cfg(test)]
mod tests {
    use super::{HeaderMap, check_site, is_safe};

    #[test]
    fn only_addresses_localhost_and_listed_names_are_safe() {
        let allowed = ["chronon.test".to_owned()];
        for host in ["127.0.0.1:8080", "10.0.0.1", "[::1]:80", "[::1]", "LocalHost:1", "Chronon.test.:8080"] {
            assert!(is_safe(host, &allowed), "{host}");
        }
        for host in
            ["", "a.test", "127.0.0.1.a.test", "localhost.a.test:80", "[a.test]", "localhost:80@a.test"]
        {
            assert!(!is_safe(host, &allowed), "{host}");
        }
    }

    #[test]
    fn a_request_of_another_origin_is_refused() {
        let is_accepted = |site: Option<&str>, origin: Option<&str>| {
            let mut headers = HeaderMap::new();
            for (name, value) in
                [("host", Some("localhost:8080")), ("sec-fetch-site", site), ("origin", origin)]
            {
                value.into_iter().for_each(|value| drop(headers.insert(name, value.parse().unwrap())));
            }
            check_site(&headers, &[]).is_ok()
        };
        assert!(is_accepted(None, None) && is_accepted(Some("none"), None));
        assert!(is_accepted(None, Some("http://localhost:8080")));
        assert!(is_accepted(Some("same-origin"), Some("https://proxy.test")));
        for origin in ["http://localhost:8081", "http://localhost", "null", "http://localhost:8080.a.test"] {
            assert!(!is_accepted(None, Some(origin)), "{origin}");
        }
        assert!(!is_accepted(Some("same-site"), None) && !is_accepted(Some("cross-site"), None));
    }
}
