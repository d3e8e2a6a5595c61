//! Fetches a small document from an administrator's URL, with the proxy, networks and CAs of webhooks.

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use chronon_wire::causes::in_words;
use http::{Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use tokio::time::timeout;

use super::{AGENT, Poster, with_remedy};
use crate::allowed::Allowed;

impl Poster {
    /// Returns the body of a 200 response. An error quotes neither the URL nor the body.
    pub async fn fetch(&self, url: &str, bytes_max: usize, within: Duration) -> Result<Bytes, String> {
        let uri = self.check_source(url)?;
        timeout(within, self.get(uri, bytes_max))
            .await
            .map_err(|_| format!("no whole answer within {within:?}"))?
    }

    fn check_source(&self, url: &str) -> Result<Uri, String> {
        let uri: Uri = url.parse().ok().filter(|_| Allowed::is_target(url)).ok_or(MALFORMED)?;
        let host = uri.host().ok_or(MALFORMED)?;
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>().ok();
        // The connector checks only the addresses that it resolves.
        if address.is_some_and(|address| !self.allowed.networks.allow(host, address)) {
            return Err(format!("the key `webhook_networks` does not allow the address {host}"));
        }
        let is_loopback = address.map_or(host == "localhost", |address| address.is_loopback());
        if uri.scheme_str() == Some("https") || (is_loopback && self.allows(url)) {
            return Ok(uri);
        }
        Err("the URL must be https, unless it is on loopback and the key `webhooks` allows it".to_owned())
    }

    async fn get(&self, uri: Uri, bytes_max: usize) -> Result<Bytes, String> {
        let mut request = Request::get(&uri).header(header::USER_AGENT, AGENT);
        if let Some(credentials) = self.connector.proxy_authorization(&uri) {
            request = request.header(header::PROXY_AUTHORIZATION, credentials);
        }
        let request = request.body(Full::default()).map_err(|error| error.to_string())?;
        let response = self.listed.unpooled.request(request).await.map_err(|error| with_remedy(&error))?;
        let status = response.status();
        if status != StatusCode::OK {
            let remedy = if status.is_redirection() { "; give the URL that it redirects to" } else { "" };
            return Err(format!("the server answered {status}{remedy}"));
        }
        match Limited::new(response.into_body(), bytes_max).collect().await {
            Ok(body) => Ok(body.to_bytes()),
            Err(error) if error.is::<LengthLimitError>() => {
                Err(format!("the answer has more than {bytes_max} bytes"))
            }
            Err(error) => Err(in_words(&*error)),
        }
    }
}

const MALFORMED: &str = "the URL must have the form https://HOST/PATH, without a user or password";
