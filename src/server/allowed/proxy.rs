//! The outbound HTTP proxy for webhooks.

use std::fmt;

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;

/// The URL of a proxy, which may hold a password, and the hosts that bypass it.
#[derive(Clone, Eq, PartialEq)]
pub struct Proxy {
    url: String,
    bypassed: String,
}

impl Proxy {
    /// Parses `[http://][USER:PASSWORD@]HOST:PORT[/]`.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let url = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
        let uri: Uri = url.parse().ok()?;
        let is_plain = uri.scheme_str() == Some("http") && uri.path_and_query()? == "/";
        let has_host = !uri.host()?.is_empty() && uri.port_u16().is_some() && url.matches('@').count() <= 1;
        (is_plain && has_host).then_some(Self { url, bypassed: String::new() })
    }

    /// Sets the hosts that are reached directly, in the syntax of curl's `NO_PROXY`.
    #[must_use]
    pub fn except(self, bypassed: &str) -> Self {
        Self { bypassed: bypassed.to_owned(), ..self }
    }

    pub(crate) fn matcher(&self) -> Matcher {
        // The matcher applies `*` to names only, and curl to addresses too.
        if self.bypassed.split(',').any(|host| host.trim() == "*") {
            return Matcher::builder().build_lossy();
        }
        Matcher::builder().all(self.url.as_str()).no(self.bypassed.as_str()).build_lossy()
    }

    /// Returns a proxy's URL, valid or not, without its user and password.
    pub(crate) fn redact(text: &str) -> String {
        text.rsplit_once('@').map_or_else(|| text.to_owned(), |(_, host)| format!("***@{host}"))
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proxy({}, except {:?})", Self::redact(&self.url), self.bypassed)
    }
}
