//! Reads OpenTelemetry's standard `OTEL_*` variables.
//!
//! No error quotes the value of an endpoint or a header, because those may hold a secret.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use http::Uri;
use http::header::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use rustls::{ClientConfig, RootCertStore};

use chronon_wire::tls;

/// The validated settings of the exporter.
pub struct TraceSettings {
    pub(super) endpoint: Uri,
    pub(super) headers: HeaderMap,
    pub(super) compression: Compression,
    pub(super) tls: ClientConfig,
    pub(super) timeout: Duration,
    pub(super) resource: BTreeMap<String, String>,
    pub(super) delay: Duration,
    pub(super) queue_max: usize,
    pub(super) batch_max: usize,
}

/// The encoding of a request's body.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Compression {
    None,
    Gzip,
}

/// The default attributes of the node's resource.
#[derive(Clone, Debug)]
pub struct Identity {
    pub instance: String,
    pub version: String,
}

/// Looks a variable up. An empty one counts as not set.
struct Variables<'a>(&'a dyn Fn(&str) -> Option<String>);

impl TraceSettings {
    /// Returns `None` unless the variables ask for an export.
    ///
    /// # Errors
    /// The name of an unusable variable, and the values that it takes.
    pub fn read(variable: &dyn Fn(&str) -> Option<String>, node: Identity) -> Result<Option<Self>, String> {
        let variables = Variables(variable);
        let Some(endpoint) = variables.endpoint()? else { return Ok(None) };
        if let Some((name, value)) = variables.of_exporter("PROTOCOL")
            && !value.eq_ignore_ascii_case("http/protobuf")
        {
            return Err(format!("{name} is {value:?}, and this node supports only http/protobuf"));
        }
        let mut resource = BTreeMap::from(
            [("name", "chronon".to_owned()), ("instance.id", node.instance), ("version", node.version)]
                .map(|(key, value)| (format!("service.{key}"), value)),
        );
        resource.extend(pairs(variables.get("OTEL_RESOURCE_ATTRIBUTES"))?);
        resource
            .extend(variables.get("OTEL_SERVICE_NAME").map(|(_, name)| ("service.name".to_owned(), name)));
        let millis =
            |given, default| number(given, 1..=600_000, default).map(|ms| Duration::from_millis(ms as u64));
        let queue_max = number(variables.get("OTEL_BSP_MAX_QUEUE_SIZE"), 1..=65_536, 2048)?;
        let batch_max = number(variables.get("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"), 1..=65_536, 512)?;
        Ok(Some(Self {
            endpoint,
            headers: variables.headers()?,
            compression: variables.compression()?,
            tls: variables.tls()?,
            timeout: millis(variables.of_exporter("TIMEOUT"), 10_000)?,
            resource,
            delay: millis(variables.get("OTEL_BSP_SCHEDULE_DELAY"), 5000)?,
            queue_max,
            batch_max: batch_max.min(queue_max),
        }))
    }

    /// Returns the collector's host and port, which are safe to log.
    pub fn collector(&self) -> &str {
        self.endpoint.authority().map_or("", |authority| authority.as_str())
    }
}

impl fmt::Debug for TraceSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TraceSettings").field("collector", &self.collector()).finish_non_exhaustive()
    }
}

impl Variables<'_> {
    /// Returns the name and the value of a variable.
    fn get(&self, name: &str) -> Option<(String, String)> {
        let value = self.0(name)?.trim().to_owned();
        (!value.is_empty()).then(|| (name.to_owned(), value))
    }

    /// Returns the exporter's variable for traces, or else the one for all signals.
    fn of_exporter(&self, suffix: &str) -> Option<(String, String)> {
        self.get(&format!("OTEL_EXPORTER_OTLP_TRACES_{suffix}"))
            .or_else(|| self.get(&format!("OTEL_EXPORTER_OTLP_{suffix}")))
    }

    fn endpoint(&self) -> Result<Option<Uri>, String> {
        let lower = |name| self.get(name).map(|(_, value)| value.to_ascii_lowercase());
        let exporters = lower("OTEL_TRACES_EXPORTER");
        if lower("OTEL_SDK_DISABLED").as_deref() == Some("true") || exporters.as_deref() == Some("none") {
            return Ok(None);
        }
        if exporters.as_ref().is_some_and(|all| all.split(',').all(|exporter| exporter.trim() != "otlp")) {
            return Err("OTEL_TRACES_EXPORTER must be otlp or none".to_owned());
        }
        let (name, url) = match self.of_exporter("ENDPOINT") {
            Some((name, url)) if name.contains("TRACES") => (name, url),
            Some((name, base)) => (name, format!("{}/v1/traces", base.trim_end_matches('/'))),
            None => return Ok(exporters.map(|_| Uri::from_static("http://localhost:4318/v1/traces"))),
        };
        let is_usable = |uri: &Uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.authority().is_some_and(|authority| !authority.as_str().contains('@'))
        };
        let uri = url.parse().ok().filter(is_usable);
        uri.map(Some)
            .ok_or_else(|| format!("{name} must be a URL without a user, such as http://collector:4318"))
    }

    fn compression(&self) -> Result<Compression, String> {
        let Some((name, value)) = self.of_exporter("COMPRESSION") else { return Ok(Compression::None) };
        match value.to_ascii_lowercase().as_str() {
            "none" => Ok(Compression::None),
            "gzip" => Ok(Compression::Gzip),
            _ => Err(format!("{name} is {value:?}; it takes gzip or none")),
        }
    }

    fn headers(&self) -> Result<HeaderMap, String> {
        let header = |(name, value): (String, String)| {
            let mut value = HeaderValue::try_from(value).ok()?;
            value.set_sensitive(true);
            Some((HeaderName::try_from(name).ok()?, value))
        };
        let headers: Option<_> = pairs(self.of_exporter("HEADERS"))?.into_iter().map(header).collect();
        headers.ok_or_else(|| {
            "OTEL_EXPORTER_OTLP_HEADERS has a name or value that HTTP does not allow".to_owned()
        })
    }

    fn tls(&self) -> Result<ClientConfig, String> {
        let trusted = match self.of_exporter("CERTIFICATE") {
            Some((name, path)) => {
                tls::authorities(Path::new(&path)).map_err(|why| format!("{name}: {why}"))?
            }
            None => RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() },
        };
        let certificate = self.of_exporter("CLIENT_CERTIFICATE");
        let key = self.of_exporter("CLIENT_KEY");
        let shown = match (&certificate, &key) {
            (Some((_, certificate)), Some((_, key))) => Some((Path::new(certificate), Path::new(key))),
            (None, None) => None,
            (Some((name, _)), None) | (None, Some((name, _))) => {
                return Err(format!(
                    "{name} is set, but a client certificate and its key must be given together"
                ));
            }
        };
        tls::client(trusted, shown).map_err(|why| why.to_string())
    }
}

/// Parses `KEY=VALUE,...` with percent-encoded values.
fn pairs(given: Option<(String, String)>) -> Result<Vec<(String, String)>, String> {
    let Some((name, text)) = given else { return Ok(Vec::new()) };
    let pair = |pair: &str| {
        let (key, value) = pair.split_once('=').filter(|(key, _)| !key.trim().is_empty())?;
        Some((key.trim().to_owned(), percent_decode_str(value.trim()).decode_utf8().ok()?.into_owned()))
    };
    let all = (text.len() <= LIST_BYTES_MAX)
        .then(|| text.split(',').filter(|pair| !pair.trim().is_empty()).map(pair).collect());
    all.flatten().ok_or_else(|| format!("{name} must be KEY=VALUE,... in at most {LIST_BYTES_MAX} bytes"))
}

fn number(
    given: Option<(String, String)>,
    range: RangeInclusive<usize>,
    default: usize,
) -> Result<usize, String> {
    let Some((name, text)) = given else { return Ok(default) };
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("{name} is {text:?}; it takes {} to {}", range.start(), range.end()))
}

const LIST_BYTES_MAX: usize = 16 << 10;

#[cfg(test)]
mod tests {
    use super::{Identity, TraceSettings};

    /// Reads variables that are written as `NAME=VALUE ...`, without `OTEL_` and `EXPORTER_OTLP_`.
    fn read(variables: &str) -> Result<Option<TraceSettings>, String> {
        let variable = |name: &str| {
            let name = format!("{}=", name.trim_start_matches("OTEL_").trim_start_matches("EXPORTER_OTLP_"));
            variables.split(' ').find_map(|pair| pair.strip_prefix(&name)).map(str::to_owned)
        };
        TraceSettings::read(&variable, Identity { instance: "1".to_owned(), version: "0".to_owned() })
    }

    #[test]
    fn only_an_endpoint_or_an_exporter_turns_the_export_on() {
        for (variables, endpoint) in [
            ("", None),
            ("ENDPOINT= SERVICE_NAME=a", None),
            ("ENDPOINT=http://a SDK_DISABLED=TRUE", None),
            ("ENDPOINT=http://a TRACES_EXPORTER=none", None),
            ("TRACES_EXPORTER=otlp", Some("http://localhost:4318/v1/traces")),
            ("ENDPOINT=https://a:1/b/", Some("https://a:1/b/v1/traces")),
            ("ENDPOINT=http://a TRACES_ENDPOINT=http://b/c", Some("http://b/c")),
        ] {
            let found = read(variables).unwrap().map(|settings| settings.endpoint.to_string());
            assert_eq!(found.as_deref(), endpoint, "{variables}");
        }
    }

    #[test]
    fn an_error_names_the_variable_and_no_secret() {
        for (variables, name) in [
            ("ENDPOINT=http://me:secret@a", "ENDPOINT"),
            ("ENDPOINT=a:4318", "ENDPOINT"),
            ("ENDPOINT=http://a HEADERS=secret", "HEADERS"),
            ("ENDPOINT=http://a HEADERS=a=secret%0A", "HEADERS"),
            ("ENDPOINT=http://a PROTOCOL=grpc", "PROTOCOL"),
            ("ENDPOINT=http://a BSP_MAX_QUEUE_SIZE=0", "QUEUE_SIZE"),
            ("ENDPOINT=http://a CLIENT_KEY=k", "CLIENT_KEY"),
        ] {
            let error = read(variables).unwrap_err();
            assert!(error.contains(name) && !error.contains("secret"), "{error}");
        }
    }
}
