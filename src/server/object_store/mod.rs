//! Unstable: a client for S3-compatible object storage. Each method sends one request, and has no timeout.
//!
//! The URL of a request carries its signature, so no error quotes it.

mod location;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronon_wire::causes::in_words;
use chronon_wire::tls;
use http::{HeaderMap, Method, Request, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::{ClientConfig, RootCertStore};
use rusty_s3::S3Action;
use rusty_s3::actions::CreateMultipartUpload;

use location::Location;
pub use location::is_url;

/// The objects under one URL. Its connections belong to the Tokio runtime in which it is first used.
#[derive(Clone, Debug)]
pub struct ObjectStore {
    location: Arc<Location>,
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
}

/// An upload in parts, which becomes an object only when it is finished.
#[derive(Clone, Debug)]
pub struct Upload {
    key: String,
    id: String,
    /// True if finishing it must not replace an object. Some stores ignore that.
    pub only_if_new: bool,
}

/// The reason why a request has failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{why}")]
pub struct ObjectError {
    why: String,
    status: Option<StatusCode>,
}

/// The part of a request that its signature does not cover.
#[derive(Default)]
struct Extras {
    body: Bytes,
    range: Option<Range<u64>>,
    /// True if the store must not replace an object.
    only_if_new: bool,
}

impl ObjectError {
    /// Returns true if the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        self.status.is_none_or(|status| status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS)
    }

    /// Returns true if there is no such object.
    pub fn is_missing(&self) -> bool {
        self.status == Some(StatusCode::NOT_FOUND)
    }

    /// Returns true if the right is lacking. A missing object gives this too, without the right to list the bucket.
    pub fn is_forbidden(&self) -> bool {
        self.status == Some(StatusCode::FORBIDDEN)
    }

    fn without_status(why: String) -> Self {
        Self { why, status: None }
    }
}

impl ObjectStore {
    /// Reads the URL and the process's `AWS_*` variables. It sends no request.
    ///
    /// # Errors
    /// The cause, if one of those is missing or invalid.
    pub fn open(url: &str) -> Result<Self, String> {
        let location = Location::read(url, &|name| std::env::var(name).ok())?;
        let mut trusted = match &location.authorities {
            Some(path) => {
                tls::authorities(path).map_err(|error| format!("variable AWS_CA_BUNDLE: {error}"))?
            }
            None => RootCertStore::empty(),
        };
        trusted.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        let tls = ClientConfig::builder_with_details(tls::provider(), tls::clock::provider())
            .with_safe_default_protocol_versions()
            .expect(tls::USUAL_VERSIONS)
            .with_root_certificates(trusted)
            .with_no_client_auth();
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let https = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1();
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .build(https.wrap_connector(tcp));
        Ok(Self { location: Arc::new(location), client })
    }

    /// Returns the path of the URL, which is the key of an object or a prefix of keys.
    pub fn path(&self) -> &str {
        &self.location.path
    }

    /// Returns the key of the object with this name under the URL.
    pub fn key_of(&self, name: &str) -> String {
        if self.path().is_empty() { name.to_owned() } else { format!("{}/{name}", self.path()) }
    }

    /// Stores an object.
    ///
    /// # Errors
    /// [`ObjectError`], like all other requests.
    pub async fn put(&self, key: &str, body: Bytes) -> Result<(), ObjectError> {
        let Location { bucket, credentials, .. } = &*self.location;
        self.send(bucket.put_object(Some(credentials), key), Extras { body, ..Extras::default() })
            .await
            .map(drop)
    }

    /// Reads a range of an object, which must not be empty.
    ///
    /// # Errors
    /// Also if the answer has another length.
    pub async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, ObjectError> {
        let Location { bucket, credentials, .. } = &*self.location;
        let wanted = range.end - range.start;
        let extras = Extras { range: Some(range), ..Extras::default() };
        let (_, body) = self.send(bucket.get_object(Some(credentials), key), extras).await?;
        if body.len() as u64 != wanted {
            return Err(ObjectError::without_status(format!(
                "it returned {} bytes of {key}, and not {wanted}",
                body.len()
            )));
        }
        Ok(body)
    }

    /// Returns the size of an object.
    ///
    /// # Errors
    /// Also if it is missing.
    pub async fn length(&self, key: &str) -> Result<u64, ObjectError> {
        let Location { bucket, credentials, .. } = &*self.location;
        let (headers, _) = self.send(bucket.head_object(Some(credentials), key), Extras::default()).await?;
        let length = text_of(&headers, &header::CONTENT_LENGTH)?;
        length.parse().map_err(|_| ObjectError::without_status(format!("it gave the length {length:?}")))
    }

    /// Deletes an object.
    ///
    /// # Errors
    /// Not if it is missing.
    pub async fn delete(&self, key: &str) -> Result<(), ObjectError> {
        let Location { bucket, credentials, .. } = &*self.location;
        match self.send(bucket.delete_object(Some(credentials), key), Extras::default()).await {
            Err(error) if !error.is_missing() => Err(error),
            _ => Ok(()),
        }
    }

    /// Begins an upload in parts.
    ///
    /// # Errors
    /// [`ObjectError`].
    pub async fn begin_upload(&self, key: &str) -> Result<Upload, ObjectError> {
        let Location { bucket, credentials, .. } = &*self.location;
        let (_, body) =
            self.send(bucket.create_multipart_upload(Some(credentials), key), Extras::default()).await?;
        let answer = CreateMultipartUpload::parse_response(&String::from_utf8_lossy(&body))
            .map_err(|error| ObjectError::without_status(format!("its answer has no upload id: {error}")))?;
        Ok(Upload { key: key.to_owned(), id: answer.upload_id().to_owned(), only_if_new: false })
    }

    /// Stores a part, and returns its tag. Parts count from 1, and all but the last have at least 5 MiB.
    ///
    /// # Errors
    /// [`ObjectError`].
    pub async fn put_part(&self, upload: &Upload, number: u16, body: Bytes) -> Result<String, ObjectError> {
        let Location { bucket, credentials, .. } = &*self.location;
        let action = bucket.upload_part(Some(credentials), &upload.key, number, &upload.id);
        let (headers, _) = self.send(action, Extras { body, ..Extras::default() }).await?;
        text_of(&headers, &header::ETAG).map(str::to_owned)
    }

    /// Joins the parts with these tags into the object.
    ///
    /// # Errors
    /// [`ObjectError`].
    pub async fn finish_upload(&self, upload: &Upload, tags: &[String]) -> Result<(), ObjectError> {
        let Location { bucket, credentials, .. } = &*self.location;
        let tags = tags.iter().map(String::as_str);
        let action = bucket.complete_multipart_upload(Some(credentials), &upload.key, &upload.id, tags);
        let list = action.clone().body();
        let body = list
            .map_err(|error| ObjectError::without_status(format!("its parts cannot be listed: {error}")))?
            .into();
        let (_, answer) =
            self.send(action, Extras { body, range: None, only_if_new: upload.only_if_new }).await?;
        // This request sends its status before it has done its work.
        error_code(&answer)
            .map_or(Ok(()), |code| Err(ObjectError::without_status(format!("it answered {code}"))))
    }

    /// Drops the parts of an unfinished upload.
    ///
    /// # Errors
    /// [`ObjectError`].
    pub async fn abort_upload(&self, upload: &Upload) -> Result<(), ObjectError> {
        let Location { bucket, credentials, .. } = &*self.location;
        let action = bucket.abort_multipart_upload(Some(credentials), &upload.key, &upload.id);
        self.send(action, Extras::default()).await.map(drop)
    }

    async fn send<'a, A: S3Action<'a>>(
        &self,
        action: A,
        extras: Extras,
    ) -> Result<(HeaderMap, Bytes), ObjectError> {
        let failed = |error: &dyn std::error::Error| ObjectError::without_status(in_words(error));
        let method = Method::from_bytes(A::METHOD.to_str().as_bytes()).map_err(|error| failed(&error))?;
        let mut request = Request::builder().method(&method).uri(action.sign(SIGNATURE_LIFE).as_str());
        if matches!(method, Method::PUT | Method::POST) {
            // Amazon refuses an empty body without it.
            request = request.header(header::CONTENT_LENGTH, extras.body.len());
        }
        if extras.only_if_new {
            request = request.header(header::IF_NONE_MATCH, "*");
        }
        let mut bytes_max = MESSAGE_BYTES_MAX;
        if let Some(Range { start, end }) = extras.range {
            request = request.header(header::RANGE, format!("bytes={start}-{}", end - 1));
            bytes_max = bytes_max.max(usize::try_from(end - start).unwrap_or(usize::MAX));
        }
        let request = request.body(Full::new(extras.body)).map_err(|error| failed(&error))?;
        let (head, body) = self.client.request(request).await.map_err(|error| failed(&error))?.into_parts();
        let body = Limited::new(body, bytes_max).collect().await.map_err(|error| failed(&*error))?.to_bytes();
        if head.status.is_success() {
            return Ok((head.headers, body));
        }
        let code = error_code(&body).map(|code| format!(" ({code})")).unwrap_or_default();
        let remedy = match head.status {
            StatusCode::FORBIDDEN => "; check the AWS_* variables, their rights and this machine's clock",
            StatusCode::PRECONDITION_FAILED => "; an object of this name exists",
            status if status.is_redirection() => "; check the variable AWS_REGION",
            _ => "",
        };
        Err(ObjectError {
            why: format!("it answered {}{code}{remedy}", head.status),
            status: Some(head.status),
        })
    }
}

fn text_of<'a>(headers: &'a HeaderMap, name: &header::HeaderName) -> Result<&'a str, ObjectError> {
    let text = headers.get(name).and_then(|value| value.to_str().ok());
    text.ok_or_else(|| ObjectError::without_status(format!("its answer lacks the header {name}")))
}

/// Returns the word by which an answer names its error, such as `NoSuchBucket`.
fn error_code(answer: &[u8]) -> Option<&str> {
    let (_, rest) = str::from_utf8(answer).ok()?.split_once("<Code>")?;
    let (code, _) = rest.split_once('<')?;
    (code.len() <= CODE_BYTES_MAX && code.chars().all(|letter| letter.is_ascii_alphanumeric()))
        .then_some(code)
}

const SIGNATURE_LIFE: Duration = Duration::from_secs(900);
/// Amazon closes an idle connection after about 20 s.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// The longest answer other than the content of an object.
const MESSAGE_BYTES_MAX: usize = 64 << 10;
const CODE_BYTES_MAX: usize = 64;
