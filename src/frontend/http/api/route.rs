//! Binds a method and a path to a handler. The handler's signature gives the types of the query,
//! the body and the reply, for decoding and for the OpenAPI document alike.

use axum::http::Method;
use axum::response::Response;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use utoipa::ToSchema;

use super::context::{Context, Parameters};
use super::decode::{json, path, query};
use super::problem::{Code, Problem};
use super::reply::{Reply, Schemas};
use crate::shared::access::Stay;
use crate::shared::outage::name_left_out;
use chronon_broker::drain::CallClass;

/// One operation of the API.
pub(super) struct Route {
    /// The method and the path's template, as in `GET /v1/topics/{topic}`.
    pub name: &'static str,
    pub operation_id: &'static str,
    pub summary: &'static str,
    pub tag: &'static str,
    pub class: CallClass,
    pub body_bytes_max: usize,
    /// True if the answer may take any time. The client may then have the request run as a job.
    pub is_job: bool,
    /// True if the body is a file, and not JSON.
    pub is_upload: bool,
    pub describe: fn(&mut Schemas) -> Signature,
    handler: Handler,
}

/// The OpenAPI description of a handler's types.
pub(super) struct Signature {
    pub query: Value,
    /// The schema of the body, and a reference to it. `None` if the handler takes no field.
    pub body: Option<(Value, Value)>,
    pub responses: Value,
}

/// The query or the body of a handler that takes none.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Nothing {}

type Answer = BoxFuture<'static, Result<Response, Problem>>;
type Handler = Box<dyn Fn(Context, &str, Vec<u8>) -> Result<Answer, Problem> + Send + Sync>;

impl Route {
    pub(super) fn new<Q, B, R, F>(
        name: &'static str,
        operation_id: &'static str,
        summary: &'static str,
        handler: fn(Context, Q, B) -> F,
    ) -> Self
    where
        Q: DeserializeOwned + ToSchema + 'static,
        B: DeserializeOwned + ToSchema + 'static,
        R: Reply,
        F: Future<Output = Result<R, Problem>> + Send + 'static,
    {
        let handler = move |cx: Context, query: &str, body: Vec<u8>| {
            Ok(answer(handler(cx.clone(), query::decode(query)?, json::decode(&body)?), cx))
        };
        let describe = |schemas: &mut Schemas| Signature {
            query: schemas.inline::<Q>(),
            body: (B::name() != Nothing::name()).then(|| (schemas.inline::<B>(), schemas.refer::<B>())),
            responses: R::describe(schemas),
        };
        Self::of([name, operation_id, summary], describe, Box::new(handler))
    }

    /// Like [`Self::new`], for a handler that takes a file.
    pub(super) fn upload<Q, R, F>(
        name: &'static str,
        operation_id: &'static str,
        summary: &'static str,
        handler: fn(Context, Q, Vec<u8>) -> F,
    ) -> Self
    where
        Q: DeserializeOwned + ToSchema + 'static,
        R: Reply,
        F: Future<Output = Result<R, Problem>> + Send + 'static,
    {
        let handler = move |cx: Context, query: &str, file: Vec<u8>| {
            Ok(answer(handler(cx.clone(), query::decode(query)?, file), cx))
        };
        let describe = |schemas: &mut Schemas| Signature {
            query: schemas.inline::<Q>(),
            body: None,
            responses: R::describe(schemas),
        };
        let route = Self::of([name, operation_id, summary], describe, Box::new(handler));
        Self { is_upload: true, ..route.with_payloads() }
    }

    fn of(
        [name, operation_id, summary]: [&'static str; 3],
        describe: fn(&mut Schemas) -> Signature,
        handler: Handler,
    ) -> Self {
        Self {
            name,
            operation_id,
            summary,
            tag: "",
            class: CallClass::Other,
            body_bytes_max: BODY_BYTES_MAX,
            is_job: false,
            is_upload: false,
            describe,
            handler,
        }
    }

    /// Allows a body with payloads.
    pub(super) fn with_payloads(self) -> Self {
        Self { body_bytes_max: chronon_wire::limits::REQUEST_BYTES_MAX, ..self }
    }

    pub(super) fn of_class(self, class: CallClass) -> Self {
        Self { class, ..self }
    }

    pub(super) fn tagged(self, tag: &'static str) -> Self {
        Self { tag, ..self }
    }

    pub(super) fn job(self) -> Self {
        Self { is_job: true, ..self }
    }

    pub(super) fn stay(&self) -> Stay {
        let waits =
            ["/claim", "/tail", "/replay", "/watch", "/outcome"].iter().any(|end| self.name.ends_with(end));
        if waits { Stay::Waiting } else { Stay::Brief }
    }

    pub(super) fn method_and_path(&self) -> (&'static str, &'static str) {
        self.name.split_once(' ').expect("a route's name is a method and a path")
    }

    /// Decodes a request, and returns the future of its answer.
    pub(super) fn start(&self, cx: Context, query: &str, body: Vec<u8>) -> Result<Answer, Problem> {
        (self.handler)(cx, query, body)
    }
}

fn answer<R: Reply>(reply: impl Future<Output = Result<R, Problem>> + Send + 'static, cx: Context) -> Answer {
    Box::pin(async move {
        let mut response = reply.await?.respond(&cx);
        name_left_out(response.headers_mut(), &cx.left_out());
        Ok(response)
    })
}

/// Returns the route of a request, with the parameters of its path.
pub(super) fn find<'a>(
    routes: &'a [Route],
    method: &Method,
    requested: &str,
) -> Result<(&'a Route, Parameters), Problem> {
    let escaped;
    let requested = if routes.iter().any(|route| path::matches(route.method_and_path().1, requested)) {
        requested
    } else {
        escaped = path::escape_event_id(requested).ok_or_else(|| unknown(requested))?;
        &escaped
    };
    let mut allowed = Vec::new();
    for route in routes {
        let (own, template) = route.method_and_path();
        if path::matches(template, requested) {
            // The server leaves the body out of its answer to HEAD.
            let methods: &[&str] = if own == "GET" { &["GET", "HEAD"] } else { &[own] };
            if methods.contains(&method.as_str()) {
                return Ok((route, path::parameters(template, requested)?));
            }
            allowed.extend_from_slice(methods);
        }
    }
    Err(if allowed.is_empty() { unknown(requested) } else { wrong_method(method, &allowed) })
}

pub(super) fn unknown(path: &str) -> Problem {
    let why = format!(
        "no such route: {path:.256}; /openapi.json lists the routes. Write a `/` in a name or id as %2F, \
         which a proxy must pass on unchanged"
    );
    Problem::new(Code::NoRoute, why)
}

pub(super) fn wrong_method(method: &Method, allowed: &[&str]) -> Problem {
    let allowed = allowed.join(", ");
    Problem::new(Code::MethodNotAllowed, format!("this route takes {allowed}, and not {method}"))
        .allowing(allowed)
}

const BODY_BYTES_MAX: usize = 1 << 20;
