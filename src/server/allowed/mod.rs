//! The allow-list of URLs that a node may post webhooks and side effects to. Clients choose the
//! targets, so the operator must permit them.

mod networks;
mod proxy;

use std::net::IpAddr;

use chronon_broker::api::WebhookUrl;
use chronon_db::catalog::{ORIGIN_SCHEME, TOPIC_SCHEME};
use http::Uri;
use percent_encoding::percent_decode;

pub(crate) use networks::Class;
pub use networks::Networks;
pub use proxy::Proxy;

/// An allow-list of URL prefixes, and the ways by which they may be reached.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Allowed {
    prefixes: Vec<Receiver>,
    pub(crate) networks: Networks,
    /// The addresses of hosts that are not listed. `None` means the public ones.
    public_networks: Option<Networks>,
    pub(crate) proxy: Option<Proxy>,
}

/// The way in which a host is allowed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Reach {
    Listed,
    /// An administrator has allowed any public host.
    Unlisted,
}

/// One allowed URL prefix.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Receiver {
    scheme: String,
    host: String,
    /// `None` allows any port.
    port: Option<u16>,
    /// The required path prefix.
    path: String,
}

/// The reason why a URL is refused. No text quotes the URL, which may hold a secret.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum Objection {
    #[error("it must be topic:NAME, or an http or https URL such as https://hooks.example.com/in")]
    Malformed,
    #[error("the URL must not have a user or password; send an Authorization header")]
    UserInfo,
    #[error("the path has a `\\`, or a segment that a server could read as `.` or `..`; remove it")]
    DotSegment,
    #[error("the path has %2F or %5C, so the key `webhooks` must allow the whole host, as in https://HOST/")]
    EncodedSlash,
    #[error(
        "the key `webhooks` has no entry with this scheme, host and port; add one, as in --webhooks https://HOST/"
    )]
    UnlistedOrigin,
    #[error("in the key `webhooks`, `*` stands only for a port; name each host, as in https://HOST:*/")]
    WildcardHost,
    #[error("the key `webhooks` allows only other paths of this host; add a prefix of this URL to it")]
    UnlistedPath,
}

impl Allowed {
    /// Parses a list such as
    /// `https://hooks.example.com/,http://127.0.0.1:*/in/`, where `*` allows any port. Returns `None`
    /// if an item is invalid.
    pub fn parse(text: &str) -> Option<Self> {
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        let receiver = |part: &str| {
            Receiver::parse(part)
                .ok()
                .filter(|prefix| !part.contains('?') && !has_encoded_slash(&prefix.path))
        };
        Some(Self { prefixes: parts.map(receiver).collect::<Option<_>>()?, ..Self::default() })
    }

    /// Sets the networks that host names may resolve to.
    #[must_use]
    pub fn within(self, networks: Networks) -> Self {
        Self { networks, ..self }
    }

    /// Sets the networks that count as public, for hosts that are not listed.
    pub(crate) fn with_public(self, networks: Networks) -> Self {
        Self { public_networks: Some(networks), ..self }
    }

    /// Sends requests through a proxy, which then resolves their host names.
    #[must_use]
    pub fn through(self, proxy: Proxy) -> Self {
        Self { proxy: Some(proxy), ..self }
    }

    /// Returns true if `target` is a URL that some allow-list could permit.
    pub fn is_target(target: &str) -> bool {
        Receiver::of_target(target).is_ok()
    }

    /// Checks the target of an endpoint, and returns the form to store: a URL gets a scheme in lower
    /// case and a path.
    pub fn endpoint_target(target: &str) -> Result<String, String> {
        if [TOPIC_SCHEME, ORIGIN_SCHEME].iter().any(|scheme| target.starts_with(scheme)) {
            return Ok(target.to_owned());
        }
        let (scheme, rest) = target.split_once("://").unwrap_or_default();
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let slash = if path.starts_with('/') { "" } else { "/" };
        let url = format!("{}://{authority}{slash}{path}", scheme.to_ascii_lowercase());
        Receiver::of_target(&url).map_err(|objection| objection.to_string())?;
        Ok(url)
    }

    pub(super) fn allows(&self, target: &str) -> bool {
        self.check(target).is_ok()
    }

    pub(crate) fn check(&self, target: &str) -> Result<(), Objection> {
        let target = Receiver::of_target(target)?;
        let of_origin = || self.prefixes.iter().filter(|prefix| prefix.covers_origin(&target));
        if of_origin().next().is_none() {
            let has_wildcard = self.wildcard_hosts().next().is_some();
            return Err(if has_wildcard { Objection::WildcardHost } else { Objection::UnlistedOrigin });
        }
        if !of_origin().any(|prefix| target.path.starts_with(&prefix.path)) {
            return Err(Objection::UnlistedPath);
        }
        // Servers differ on where an encoded slash leads, but it cannot lead to another host.
        if has_encoded_slash(&target.path) && !of_origin().any(|prefix| prefix.path == "/") {
            return Err(Objection::EncodedSlash);
        }
        Ok(())
    }

    /// Returns the key of the setting that forbids an address of a host, if one does.
    pub(crate) fn refusing_key(&self, reach: Reach, host: &str, address: IpAddr) -> Option<&'static str> {
        // Without a name, not even `localhost` is an exception.
        let is_public = self
            .public_networks
            .as_ref()
            .map_or(Class::of(address) == Class::Public, |public| public.allow("", address));
        if reach == Reach::Unlisted && !is_public {
            return Some("webhook_public_networks");
        }
        (!self.networks.allow(host, address)).then_some("webhook_networks")
    }

    /// Checks a URL that the list lacks. The address of a host name is checked when it is resolved.
    pub(crate) fn check_unlisted(&self, target: &str) -> Result<(), String> {
        let Receiver { host, .. } = Receiver::of_target(target).map_err(|objection| objection.to_string())?;
        let Ok(address) = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>() else {
            return Ok(());
        };
        match self.refusing_key(Reach::Unlisted, &host, address) {
            None => Ok(()),
            Some(key) => Err(format!(
                "this node may not post to the {} address {address} (key `{key}`)",
                Class::of(address).word()
            )),
        }
    }

    /// Returns the listed hosts that look like patterns. They match nothing.
    pub(crate) fn wildcard_hosts(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().map(|prefix| prefix.host.as_str()).filter(|host| host.contains('*'))
    }
}

impl Receiver {
    fn covers_origin(&self, target: &Self) -> bool {
        self.scheme == target.scheme
            && self.host == target.host
            && (self.port.is_none() || self.port == target.port)
    }

    fn of_target(url: &str) -> Result<Self, Objection> {
        let target = Self::parse(url)?;
        if target.port.is_some() { Ok(target) } else { Err(Objection::Malformed) }
    }

    fn parse(url: &str) -> Result<Self, Objection> {
        if url.split('/').nth(2).is_some_and(|authority| authority.contains('@')) {
            return Err(Objection::UserInfo);
        }
        let receiver = Self::split(url).ok_or(Objection::Malformed)?;
        if is_plain(&receiver.path) { Ok(receiver) } else { Err(Objection::DotSegment) }
    }

    fn split(url: &str) -> Option<Self> {
        let (scheme, rest) =
            url.split_once("://").filter(|(scheme, _)| ["http", "https"].contains(scheme))?;
        let authority = &rest[..rest.find('/')?];
        // The URL parser rejects `*` as a port, so remove it first.
        let (any_port, url) = match authority.strip_suffix(":*") {
            Some(host) => (true, format!("{scheme}://{host}{}", &rest[authority.len()..])),
            None => (false, url.to_owned()),
        };
        let uri: Uri = url.parse().ok()?;
        let port = if any_port { None } else { Some(WebhookUrl::port_of(&uri)?) };
        let host = uri.host()?.to_ascii_lowercase();
        Some(Self { scheme: scheme.to_owned(), host, port, path: uri.path().to_owned() })
    }
}

fn has_encoded_slash(path: &str) -> bool {
    let lower = path.to_ascii_lowercase();
    lower.contains("%2f") || lower.contains("%5c")
}

/// Returns true if the path has no dot segments or backslashes, which a server could resolve to a
/// path outside the prefix.
fn is_plain(path: &str) -> bool {
    // Each proxy on the way may decode the path once more.
    let mut decoded = path.as_bytes().to_vec();
    for _ in 0..DECODINGS_MAX {
        let next: Vec<u8> = percent_decode(&decoded).collect();
        if next == decoded {
            return !path.contains('\\') && !decoded.split(|byte| b"/\\".contains(byte)).any(is_dot_segment);
        }
        decoded = next;
    }
    false
}

/// Returns true if some server reads the segment as `.` or `..`. Servlet containers drop path
/// parameters (`..;x`) before they resolve dots; other servers cut or trim the segment.
fn is_dot_segment(segment: &[u8]) -> bool {
    let name = segment.split(|byte| b";?#\0".contains(byte)).next().unwrap_or_default();
    matches!(name.trim_ascii(), b"." | b"..")
}

/// A path that still changes after so many rounds of percent-decoding is refused.
const DECODINGS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::Allowed;

    #[test]
    fn dots_behind_parameters_or_encodings_do_not_leave_the_allowed_path() {
        let allowed = Allowed::parse("http://localhost/in/").unwrap();
        let allows = |segment: &str| allowed.allows(&format!("http://localhost/in/{segment}/other"));
        for dots in ["..", ".", "%2e%2E", ".%2e", "%252e%252e", "%25%32%65."] {
            for tail in ["", ";", ";a=b", ";;", "%3b", "%3Bx", "%253b", "%00", "%20", "%09;", "%3f", "%252f"]
            {
                assert!(!allows(&format!("{dots}{tail}")), "{dots}{tail}");
            }
        }
        assert!(!allows(&format!("%{}2e", "25".repeat(20))));
        for harmless in ["a;v=1", "a;..", "...", "..a", "v1.2", ".well-known", "100%25", "a%252fb", "%C3%BC"]
        {
            assert!(allows(harmless), "{harmless}");
        }
    }

    #[test]
    fn text_after_an_ipv6_address_does_not_hide_the_port() {
        let allowed = Allowed::parse("http://[::1]/").unwrap();
        assert!(allowed.allows("http://[::1]:80/"));
        assert!(!allowed.allows("http://[::1]a:81/"));
    }

    #[test]
    fn a_url_is_allowed_by_scheme_host_port_and_the_beginning_of_its_path() {
        let allowed =
            Allowed::parse("https://hooks.example.com/in/, http://127.0.0.1:8000/,http://localhost:*/")
                .unwrap();
        for right in [
            "https://hooks.example.com/in/a",
            "https://HOOKS.example.com:443/in/",
            "http://127.0.0.1:8000/any?where",
            "http://localhost/",
            "http://localhost:81/in",
        ] {
            assert!(allowed.allows(right), "{right}");
        }
        for wrong in [
            "https://hooks.example.com/out",
            "http://hooks.example.com/in/",
            "https://hooks.example.com.evil.org/in/",
            "https://hooks.example.com:444/in/",
            "http://127.0.0.1:80001/",
            "http://localhost:81@evil.org/",
            "http://localhost:*/",
            "http://localhost:99999/",
            "https://hooks.example.com/in/../out",
            "https://hooks.example.com/in/%2E%2e/out",
            "https://hooks.example.com/in/..%2fout",
            "https://hooks.example.com/in/a\\..\\out",
            "file:///etc/passwd",
            "/in/",
        ] {
            assert!(!allowed.allows(wrong), "{wrong}");
        }
        assert!(Allowed::is_target("https://elsewhere.org/in"));
        for wrong in
            ["http://localhost:99999/", "http://local host/", "http://localhost:*/", "https://nowhere"]
        {
            assert!(!Allowed::is_target(wrong), "{wrong}");
        }
        assert_eq!(Allowed::parse(""), Some(Allowed::default()));
        for wrong in [
            "https://hooks.example.com",
            "https://hooks.example.com/in?x=1",
            "https://hooks.example.com:x/",
            "ftp://example.com/",
            "http:///",
            "example.com/",
        ] {
            assert_eq!(Allowed::parse(wrong), None, "{wrong}");
        }
    }
}
