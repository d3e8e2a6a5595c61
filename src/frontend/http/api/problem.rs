//! Errors as problem documents (RFC 9457).

use axum::http::StatusCode;
use axum::http::header::{self, HeaderValue};
use axum::response::Response;
use serde::Serialize;

use chronon_broker::api::{self as api, ErrorCode, Field, Refused};
use chronon_wire::limits::shorten;

/// An error (RFC 9457).
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct Problem {
    /// Always `about:blank`; `code` has the kind.
    r#type: &'static str,
    /// The name of the HTTP status.
    title: &'static str,
    /// The HTTP status.
    status: u16,
    code: Code,
    /// The cause and the remedy, for people. Its wording may change.
    detail: String,
    retry: Retry,
    /// The time to wait before a retry, in milliseconds. `Retry-After` has it in whole seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u32>,
    /// The field or parameter at fault, as in `events[2].at`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(value_type = Option<String>))]
    field: Option<Box<str>>,
    /// With `lease_lost`, true if the event was cancelled. Its consumer should stop the work.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    cancelled: bool,
    #[serde(skip)]
    allow: Option<Box<str>>,
}

/// The kind of an error, for programs. Later versions may add kinds.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub(super) enum Code {
    Invalid,
    MalformedJson,
    Unauthenticated,
    Denied,
    CrossSite,
    HostNotAllowed,
    ApiDisabled,
    NoRoute,
    NotFound,
    MethodNotAllowed,
    RequestTimeout,
    Conflict,
    NotScheduled,
    LeaseLost,
    IdInTransaction,
    TooLarge,
    UnsupportedMediaType,
    OverQuota,
    TopicFull,
    Internal,
    Overloaded,
    Unavailable,
}

/// Advice on sending the same request again: `never`, `later` on any node, or now and `elsewhere`.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
enum Retry {
    Never,
    Later,
    Elsewhere,
}

impl Code {
    fn status(self) -> StatusCode {
        match self {
            Self::Invalid | Self::MalformedJson => StatusCode::BAD_REQUEST,
            Self::Unauthenticated => StatusCode::UNAUTHORIZED,
            Self::Denied | Self::CrossSite | Self::HostNotAllowed => StatusCode::FORBIDDEN,
            Self::ApiDisabled | Self::NoRoute | Self::NotFound => StatusCode::NOT_FOUND,
            Self::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            Self::RequestTimeout => StatusCode::REQUEST_TIMEOUT,
            Self::Conflict | Self::NotScheduled | Self::LeaseLost | Self::IdInTransaction => {
                StatusCode::CONFLICT
            }
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::UnsupportedMediaType => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::OverQuota | Self::TopicFull => StatusCode::TOO_MANY_REQUESTS,
            Self::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Overloaded | Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

impl Problem {
    pub(super) fn new(code: Code, detail: impl Into<String>) -> Self {
        let retry = match code {
            Code::OverQuota | Code::TopicFull | Code::IdInTransaction | Code::RequestTimeout => Retry::Later,
            Code::Overloaded | Code::Unavailable => Retry::Elsewhere,
            _ => Retry::Never,
        };
        let retry_after_ms = (!matches!(retry, Retry::Never)).then_some(RETRY_AFTER_MS);
        let status = code.status();
        let mut detail = detail.into();
        shorten(&mut detail, TEXT_BYTES_MAX);
        let title = status.canonical_reason().unwrap_or_default();
        Self {
            r#type: "about:blank",
            title,
            status: status.as_u16(),
            code,
            detail,
            retry,
            retry_after_ms,
            field: None,
            cancelled: false,
            allow: None,
        }
    }

    /// Returns the error for the value of one field or parameter.
    pub(super) fn invalid(field: &str, why: impl std::fmt::Display) -> Self {
        let mut field = field.to_owned();
        shorten(&mut field, FIELD_BYTES_MAX);
        let problem = Self::new(Code::Invalid, format!("`{field}`: {why}"));
        Self { field: Some(field.into()), ..problem }
    }

    /// Returns the error for a reply of the broker that cannot belong to its call.
    pub(super) fn unexpected() -> Self {
        Self::new(Code::Internal, "the broker sent an answer of another kind of call")
    }

    /// Returns the error for a settlement of a cancelled event. Its code is one that every worker handles.
    pub(super) fn cancelled() -> Self {
        Self { cancelled: true, ..Self::new(Code::LeaseLost, "the event was cancelled; stop its work") }
    }

    /// Attributes the error to an element of the request's list `list`.
    pub(super) fn within(self, list: &str, index: usize) -> Self {
        let part = format!("{list}[{index}]");
        let field = self.field.as_ref().map_or(part.clone(), |field| format!("{part}.{field}"));
        Self { detail: format!("{part}: {}", self.detail), field: Some(field.into()), ..self }
    }

    /// Advises against a retry, whatever the code.
    pub(super) fn without_retry(self) -> Self {
        Self { retry: Retry::Never, retry_after_ms: None, ..self }
    }

    /// Adds the `Allow` header of a 405.
    pub(super) fn allowing(self, methods: String) -> Self {
        Self { allow: Some(methods.into()), ..self }
    }

    pub(super) fn respond(self) -> Response {
        let json = serde_json::to_string(&self).expect("a problem has only strings and numbers") + "\n";
        let mut response = Response::new(json.into());
        *response.status_mut() = self.code.status();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
        if let Some(ms) = self.retry_after_ms {
            headers.insert(header::RETRY_AFTER, ms.div_ceil(1000).max(1).into());
        }
        if let Some(methods) = self.allow {
            headers.insert(header::ALLOW, HeaderValue::from_str(&methods).expect("methods are tokens"));
        }
        if self.code == Code::Unauthenticated {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

impl From<Refused> for Problem {
    fn from(refused: Refused) -> Self {
        let code = match refused.code() {
            ErrorCode::Unavailable => Code::Unavailable,
            ErrorCode::Overloaded => Code::Overloaded,
            ErrorCode::Invalid => Code::Invalid,
            ErrorCode::NotScheduled => Code::NotScheduled,
            ErrorCode::NotFound => Code::NotFound,
            ErrorCode::NotAMember => Code::LeaseLost,
            ErrorCode::Replaced => Code::Conflict,
            ErrorCode::Unauthenticated => Code::Unauthenticated,
            ErrorCode::Denied => Code::Denied,
            ErrorCode::OverQuota => Code::OverQuota,
        };
        let (retry, retry_after_ms) = match refused.retry() {
            api::Retry::Never => (Retry::Never, None),
            api::Retry::Safe | api::Retry::OutcomeUnknown => (Retry::Elsewhere, Some(RETRY_AFTER_MS)),
            api::Retry::After(pause) => {
                (Retry::Later, Some(u32::try_from(pause.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)))
            }
        };
        let field = refused.field().map(|field| field_name(field).into());
        Self { retry, retry_after_ms, field, ..Self::new(code, refused.to_string()) }
    }
}

/// Returns the name that requests of this API have for a field.
pub(super) fn field_name(field: Field) -> &'static str {
    match field {
        Field::MessageId => "id",
        Field::OrderingKey => "key",
        Field::PartitionKey => "meta.partition_key",
        Field::PayloadBytesMax => "max_payload_bytes",
        Field::DedupIdsMax => "max_dedup_ids",
        Field::Group => "group",
        Field::AckTimeout => "lease",
        Field::Credits => "credits",
        Field::Wait => "wait",
        Field::Timeout => "timeout",
        Field::Rate => "rate",
        Field::Every => "every",
        Field::Start => "start",
        Field::End => "end",
        Field::Jitter => "jitter",
        Field::Grace => "grace",
        same => same.name(),
    }
}

pub(super) const MEDIA_TYPE: &str = "application/problem+json";
/// The advice where nothing better is known.
const RETRY_AFTER_MS: u32 = 1000;
/// An error may quote a request.
const TEXT_BYTES_MAX: usize = 1 << 10;
const FIELD_BYTES_MAX: usize = 256;
