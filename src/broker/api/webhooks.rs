//! The call that schedules a webhook without a topic or an endpoint, and the URLs that it takes.

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::Blob;
use chronon_core::types::Nanos;
use chronon_db::catalog::ORIGIN_SCHEME;
pub use chronon_db::events::WebhookTerms;
use chronon_db::events::{Due, Expires, JobOptions, NAME_BYTES_MAX};
use http::Uri;

use super::{Coverage, Field, Header, KnownTopic, Refused, Replaced, Schedule, ScheduleOptions};

/// Schedules a POST to a URL, once or repeatedly. It becomes an event or a schedule of the topic of
/// the URL's origin, which is created with its endpoint on first use.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ScheduleWebhook {
    pub url: String,
    /// It may be empty.
    pub body: Blob,
    /// They may include `Content-Type`.
    pub headers: Vec<Header>,
    /// The message id or the name of the schedule. If it is empty, the broker makes one.
    pub id: String,
    pub timing: WebhookTiming,
    pub expires: Option<Expires>,
    pub if_known: IfKnown,
    /// True if the node's allow-list has the URL. The driver overwrites it, so a front end leaves
    /// it false.
    pub is_allowed: bool,
}

/// Like [`ScheduleWebhook`], with further options. Without a tenant, the id belongs to the caller's identity, and the
/// origins beyond the limit share one topic.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SendWebhook {
    pub webhook: ScheduleWebhook,
    /// Unless it is empty, the webhook goes through this tenant's topic, whatever its host.
    pub tenant: String,
    pub terms: WebhookTerms,
    /// In a topic of many hosts, the flow is the origin unless one is given.
    pub job: JobOptions,
    /// It matters only in a topic that has been split.
    pub coverage: Coverage,
}

/// The result of a [`SendWebhook`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SentWebhook {
    pub scheduled: ScheduledWebhook,
    /// The partition key of the event, which may be empty.
    pub partition_key: String,
}

/// The hosts to which an endpoint posts the scheduled webhooks of its topic.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Hosts<'a> {
    Origin(&'a str),
    /// All that the nodes' allow-lists have.
    Listed,
    /// Those, and all public ones. Only an administrator allows this.
    Public,
}

/// The effect of a single webhook whose id is known.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum IfKnown {
    #[default]
    Duplicate,
    /// As in a [`ReplaceEvent`](super::ReplaceEvent).
    Replace { rearms: bool },
}

/// The times at which a webhook is posted.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum WebhookTiming {
    Once(Due),
    /// The fields are those of [`SetSchedule`](super::SetSchedule).
    Recurring {
        cron: String,
        zone: String,
        every_ms: u64,
        options: ScheduleOptions,
    },
}

/// The result of a [`ScheduleWebhook`].
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct ScheduledWebhook {
    /// The topic and id under which the event or schedule is read, moved and cancelled.
    pub topic: String,
    pub id: String,
    pub outcome: WebhookOutcome,
}

/// The event or schedule of a webhook.
#[derive(Clone, Debug, Encode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum WebhookOutcome {
    /// The receipt may be a refusal.
    Once(Replaced),
    Recurring(Schedule),
}

/// An HTTP or HTTPS URL, in the one spelling that is checked and posted to.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct WebhookUrl {
    /// As in `https://example.com:443`.
    pub origin: String,
    /// The topic of the origin, as in `webhook.https.example.com.443`.
    pub topic: String,
    /// The URL, with its host in lower case, a path, and no default port.
    pub text: String,
}

impl ScheduleWebhook {
    /// Returns the size that budgets and quotas charge for it.
    pub(crate) fn bytes(&self) -> usize {
        let headers: usize = self.headers.iter().map(|header| header.name.len() + header.value.len()).sum();
        self.url.len() + self.id.len() + self.body.as_slice().len() + headers
    }
}

impl SendWebhook {
    /// Returns the size that budgets and quotas charge for it.
    pub(crate) fn bytes(&self) -> usize {
        self.webhook.bytes()
            + self.terms.method.len()
            + self.terms.secret.len()
            + self.job.flow.len()
            + self.job.singleton.len()
    }
}

impl<'a> Hosts<'a> {
    /// Reads an endpoint's target. Returns `None` unless each event names its own URL.
    pub fn of_target(target: &'a str) -> Option<Self> {
        Some(match target.strip_prefix(ORIGIN_SCHEME)? {
            "listed" => Self::Listed,
            "public" => Self::Public,
            origin => Self::Origin(origin),
        })
    }

    /// Returns the hosts that a topic of this name serves at first, if it is for scheduled webhooks.
    pub(crate) fn target_of_topic(topic: &str) -> Option<String> {
        if Self::are_many_in(topic) {
            return Some(Self::Listed.target());
        }
        WebhookUrl::origin_of_topic(topic).map(|origin| Hosts::Origin(&origin).target())
    }

    /// Returns true if a topic of this name holds the webhooks of many origins.
    pub(crate) fn are_many_in(topic: &str) -> bool {
        topic == WEBHOOK_OVERFLOW_TOPIC || topic.starts_with(WEBHOOK_TENANT_PREFIX)
    }

    /// Reverses [`Self::of_target`].
    pub fn target(self) -> String {
        let hosts = match self {
            Self::Origin(origin) => origin,
            Self::Listed => "listed",
            Self::Public => "public",
        };
        format!("{ORIGIN_SCHEME}{hosts}")
    }

    pub(crate) fn are_many(self) -> bool {
        !matches!(self, Self::Origin(_))
    }
}

impl KnownTopic {
    /// Refuses a call that would overwrite a webhook with an event that lacks its URL and headers.
    pub(crate) fn check_holds_no_webhooks(&self) -> Result<(), Refused> {
        if self.topic.endpoints.iter().all(|endpoint| endpoint.origin().is_none()) {
            return Ok(());
        }
        Err(Refused::invalid(format!(
            "topic {} holds webhooks, which have a URL and headers; to change one, schedule the webhook again \
             with its id, and with `replace` unless it recurs",
            self.name
        )))
    }
}

impl Default for WebhookTiming {
    fn default() -> Self {
        Self::Once(Due::In(0))
    }
}

impl WebhookUrl {
    /// Returns the origin whose scheduled webhooks a topic of this name holds.
    pub(crate) fn origin_of_topic(topic: &str) -> Option<String> {
        let (scheme, authority) = topic.strip_prefix(WEBHOOK_TOPIC_PREFIX)?.split_once('.')?;
        let (host, port) = authority.rsplit_once('.')?;
        let url = Self::read(&format!("{scheme}://{host}:{port}")).ok()?;
        (url.topic == topic).then_some(url.origin)
    }

    /// Parses a URL. An error does not quote it, because it may hold a secret.
    ///
    /// # Errors
    /// [`Refused::Invalid`].
    pub fn read(url: &str) -> Result<Self, Refused> {
        let invalid = |why: &str| Refused::invalid_field(Field::Url, format!("invalid url: {why}"));
        if url.len() > URL_BYTES_MAX {
            return Err(invalid(&format!("it has {} bytes; the limit is {URL_BYTES_MAX}", url.len())));
        }
        if !url.bytes().all(|byte| byte.is_ascii_graphic() && !b"#\\<>`".contains(&byte)) {
            return Err(invalid("percent-encode blanks, text outside ASCII, and the signs # \\ < > `"));
        }
        let uri: Uri = url.parse().map_err(|_| {
            invalid("it must be http:// or https://, then HOST[:PORT][/PATH], with %22 for a \" in its query")
        })?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(invalid("it must begin with http:// or https://"));
        };
        if authority.as_str().contains('@') {
            return Err(invalid("it must not have a user or password; send an Authorization header"));
        }
        let port = Self::port_of(&uri).filter(|port| *port > 0);
        let port = port.ok_or_else(|| invalid("its port must be 1 to 65535"))?;
        let host = authority.host().to_ascii_lowercase();
        let is_host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
            None => {
                !host.is_empty()
                    && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
            }
        };
        let topic = format!("{WEBHOOK_TOPIC_PREFIX}{scheme}.{host}.{port}");
        if !is_host || !u32::try_from(topic.len()).is_ok_and(|bytes| bytes <= NAME_BYTES_MAX) {
            return Err(invalid("its host must be an IP address, or a name of at most 235 bytes"));
        }
        let origin = format!("{scheme}://{host}:{port}");
        let base = if port == default_port(&uri) { format!("{scheme}://{host}") } else { origin.clone() };
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self { text: format!("{base}{}{query}", uri.path()), origin, topic })
    }

    /// Returns the port that a request to `uri` goes to, or `None` if anything but a port follows
    /// the host. [`Uri`] itself takes a malformed port for an absent one.
    pub fn port_of(uri: &Uri) -> Option<u16> {
        match uri.authority()?.as_str().strip_prefix(uri.host()?)? {
            "" => Some(default_port(uri)),
            suffix => suffix.strip_prefix(':')?.parse().ok(),
        }
    }
}

fn default_port(uri: &Uri) -> u16 {
    if uri.scheme_str() == Some("https") { 443 } else { 80 }
}

/// The start of the name of each topic that a [`ScheduleWebhook`] creates.
pub const WEBHOOK_TOPIC_PREFIX: &str = "webhook.";
/// The start of the name of a tenant's topic, which the tenant's name follows.
pub const WEBHOOK_TENANT_PREFIX: &str = "webhook.tenant.";
/// The topic of the origins that have no topic of their own.
pub const WEBHOOK_OVERFLOW_TOPIC: &str = "webhook.other";
/// The name of such a topic's endpoint.
pub const WEBHOOK_ENDPOINT: &str = "origin";
/// The meta key under which an event of such a topic has its URL.
pub const WEBHOOK_URL_KEY: &str = "url";
/// The methods that a webhook may have.
pub const WEBHOOK_METHODS: [&str; 5] = ["POST", "PUT", "PATCH", "DELETE", "GET"];
/// A post holds a slot of its node, so an event gets no more time than an endpoint can have.
pub(crate) const POST_TIMEOUT_MAX: Nanos = Nanos::from_secs(600);
const URL_BYTES_MAX: usize = 2048;

#[cfg(test)]
mod tests {
    use super::{Uri, WebhookUrl};

    #[test]
    fn the_spellings_of_an_origin_share_a_topic() {
        for url in ["HTTPS://Example.test?a=B", "https://example.test:443/?a=B"] {
            let WebhookUrl { origin, topic, text } = WebhookUrl::read(url).unwrap();
            assert_eq!(origin, "https://example.test:443");
            assert_eq!(topic, "webhook.https.example.test.443");
            assert_eq!(text, "https://example.test/?a=B");
        }
        assert_eq!(WebhookUrl::read("http://[::1]:8/in").unwrap().text, "http://[::1]:8/in");
        assert_eq!(WebhookUrl::read("http://[::1]").unwrap().origin, "http://[::1]:80");
    }

    #[test]
    fn the_path_and_the_query_stay_as_written() {
        for url in ["http://a/?", "http://a//B/../%zz?c=?@", "http://a_b.:443/{\"c\"}|^[]"] {
            assert_eq!(WebhookUrl::read(url).unwrap().text, url);
        }
        assert_eq!(WebhookUrl::read("http://a:+080").unwrap().text, "http://a/");
    }

    #[test]
    fn an_accepted_url_is_posted_to_its_origin() {
        let pieces = ["", "A", "[::1]", "[", "]", ":", "81", "@", "/", "?", "\"", "%"];
        let mut urls = vec!["http://".to_owned()];
        for _ in 0..4 {
            urls = urls.iter().flat_map(|url| pieces.map(|piece| format!("{url}{piece}"))).collect();
        }
        let accepted: Vec<_> = urls.iter().filter_map(|url| WebhookUrl::read(url).ok()).collect();
        assert!(accepted.len() > 100, "{}", accepted.len());
        for url in accepted {
            let uri: Uri = url.text.parse().unwrap();
            assert_eq!(
                format!("http://{}:{}", uri.host().unwrap(), uri.port_u16().unwrap_or(80)),
                url.origin
            );
            assert_eq!(WebhookUrl::read(&url.text).unwrap(), url);
        }
    }

    #[test]
    fn a_url_that_parsers_read_differently_is_refused() {
        let hosts = [
            "", "a@b", "a\\@b", "a#b", "a b", "a:0", "a:65536", "a:*", "a:1:2", "[a]", "[::1]a:1", "a:",
            "%61", "ä", "a/\r\n",
        ];
        for url in
            hosts.map(|host| format!("http://{host}/")).iter().map(String::as_str).chain(["a", "ftp://a/"])
        {
            assert!(WebhookUrl::read(url).is_err(), "{url}");
        }
    }
}
