//! Kafka's messages: checks and decodes requests, and encodes responses.

mod legacy;
mod shape;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt::Display;

use bytes::{BufMut as _, Bytes};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Encodable, HeaderVersion, StrBytes};

use crate::errors::Close;
use shape::Walk;
pub(crate) use table::{APIS, Api, Request};

/// The header of a request.
#[derive(Clone, Debug)]
pub(crate) struct Head {
    pub api: &'static Api,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: String,
}

/// A request that is safe to decode.
pub(crate) struct Checked {
    pub head: Head,
    elements: usize,
    body: Bytes,
}

impl Head {
    /// False only for ApiVersions, which has an answer for every version.
    pub(crate) fn is_supported(&self) -> bool {
        self.api.versions.contains(&self.version)
    }

    /// Returns the version in which the library decodes the request and encodes its response.
    fn library_version(&self) -> i16 {
        if self.is_supported() { self.version.max(legacy::library_version_min(self.api.key)) } else { 0 }
    }

    /// Encodes the frame of this request's response.
    pub(crate) fn answer<R: Encodable + HeaderVersion>(&self, response: &R) -> Result<Vec<u8>, Close> {
        let version = self.library_version();
        let failed = |error| Close::Internal(format!("cannot encode {} v{version}: {error}", self.api.name));
        let mut frame = self.begin_frame(response.compute_size(version).map_err(failed)?);
        if R::header_version(version) > 0 {
            frame.put_u8(0);
        }
        response.encode(&mut frame, version).map_err(failed)?;
        end_frame(frame)
    }

    /// Returns the reason for closing a connection whose request cannot be decoded.
    fn refusal(&self, why: impl Display) -> Close {
        Close::Malformed(format!("invalid {} v{}: {why}", self.api.name, self.version))
    }

    fn begin_frame(&self, body_bytes: usize) -> Vec<u8> {
        let mut frame = Vec::with_capacity(9 + body_bytes);
        frame.put_i32(0);
        frame.put_i32(self.correlation_id);
        frame
    }
}

impl Checked {
    /// Checks a frame without its size. Like Kafka, it ignores trailing bytes, which librdkafka sends.
    pub(crate) fn new(frame: &Bytes) -> Result<Self, Close> {
        let mut walk = Walk::new(frame);
        let malformed = |why| Close::Malformed(format!("invalid request header: {why}"));
        let key = walk.short().map_err(malformed)?;
        let version = walk.short().map_err(malformed)?;
        let api = APIS.iter().find(|api| api.key as i16 == key);
        let api = api.ok_or_else(|| Close::Unsupported(format!("API key {key} is not supported")))?;
        let correlation_id = walk.int().map_err(malformed)?;
        let mut head = Head { api, version, correlation_id, client_id: String::new() };
        let Api { name, versions, .. } = api;
        if !head.is_supported() && api.key == ApiKey::ApiVersions {
            return Ok(Self { head, elements: 0, body: Bytes::new() });
        } else if !head.is_supported() {
            let first = versions.start();
            let last = versions.end();
            return Err(Close::Unsupported(format!("{name} has versions {first} to {last}, not {version}")));
        } else if api.key != ApiKey::Produce && frame.len() > OTHER_BYTES_MAX {
            return Err(Close::TooLarge(format!("a {name} request has at most {OTHER_BYTES_MAX} bytes")));
        }
        let client_id = String::from_utf8_lossy(walk.text().map_err(malformed)?);
        head.client_id = client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)].to_owned();
        (walk.version, walk.is_flexible) = (version, api.key.request_header_version(version) >= 2);
        walk.fields(&[]).map_err(malformed)?;
        let body = frame.slice_ref(walk.rest);
        walk.fields(api.shape)
            .map_err(|why| Close::Malformed(format!("invalid {name} v{version}: {why}")))?;
        // The decoder ignores the size of a tag that it knows, and would read on into the trailing bytes.
        let body = body.slice(..body.len() - walk.rest.len());
        Ok(Self { head, elements: walk.elements, body })
    }

    /// Estimates the memory of the decoded request, its calls and its response.
    pub(crate) fn decoded_bytes(&self) -> usize {
        (1 + self.elements) * ELEMENT_BYTES
    }

    pub(crate) fn decode(self) -> Result<(Head, Request), Close> {
        let Self { head, body, .. } = self;
        let mut body = legacy::upgraded(head.api.key, head.version, body).map_err(|why| head.refusal(why))?;
        let decoder = head.api.decode;
        let version = head.library_version();
        let request = decoder(&mut body, version).map_err(|why| head.refusal(why))?;
        Ok((head, request))
    }
}

/// Returns true if a frame without its size is a valid request. This is the fuzzer's entry point.
pub fn is_request(frame: &[u8]) -> bool {
    match Checked::new(&Bytes::copy_from_slice(frame)).and_then(Checked::decode) {
        Ok((_, Request::JoinGroup(join))) => {
            join.protocols.iter().all(|of| subscription(&of.metadata).is_some())
        }
        decoded => decoded.is_ok(),
    }
}

/// Reads the topics of a consumer's metadata. All its versions begin alike.
pub(crate) fn subscription(metadata: &[u8]) -> Option<BTreeSet<&str>> {
    let mut walk = Walk::new(metadata.get(2..)?);
    (0..walk.count().ok()?).map(|_| str::from_utf8(walk.text().ok()?).ok()).collect()
}

/// Converts a string to one of the library's types.
pub(crate) fn text<T: From<StrBytes>>(text: impl Into<String>) -> T {
    StrBytes::from_string(text.into()).into()
}

/// Writes a frame's size into its first four bytes.
pub(crate) fn end_frame(mut frame: Vec<u8>) -> Result<Vec<u8>, Close> {
    let size =
        i32::try_from(frame.len() - 4).map_err(|_| Close::TooLarge("the answer exceeds 2 GiB".to_owned()))?;
    frame[..4].copy_from_slice(&size.to_be_bytes());
    Ok(frame)
}

/// The size of a Produce request.
pub(crate) const FRAME_BYTES_MAX: usize = 16 << 20;
/// The size of any other request.
const OTHER_BYTES_MAX: usize = 4 << 20;
const ELEMENT_BYTES: usize = 1024;
/// A longer client id is cut. It is only ever shown.
const CLIENT_ID_BYTES_MAX: usize = 255;
/// The sources of a setting's value.
pub(crate) const TOPIC_SOURCE: i8 = 1;
pub(crate) const CLUSTER_SOURCE: i8 = 3;
pub(crate) const DEFAULT_SOURCE: i8 = 5;
