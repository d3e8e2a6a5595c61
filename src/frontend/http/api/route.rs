//! Binds a method and a path to a handler. The handler's signature gives the types of the query,
//! the body and the reply, for decoding and for the OpenAPI document alike.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::Method;
use axum::response::Response;
use futures_util::future::BoxFuture;
use matchit::Router;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::context::{Context, Parameters};
use super::decode::{json, path, query};
use super::problem::{Code, Problem};
use super::reply::{Described, Reply};
#[cfg(test)]
use super::schemas::{Schemas, Signature};
use crate::shared::access::Stay;
use crate::shared::outage::name_left_out;
use chronon_broker::drain::CallClass;
use chronon_wire::limits::REQUEST_BYTES_MAX;

/// One operation of the API.
pub(super) struct Route {
    /// The method and the path's template, as in `GET /v1/topics/{topic}`.
    pub name: &'static str,
    pub operation_id: &'static str,
    #[cfg_attr(not(test), expect(dead_code, reason = "only the OpenAPI document shows it"))]
    pub summary: &'static str,
    #[cfg_attr(not(test), expect(dead_code, reason = "only the OpenAPI document shows it"))]
    pub tag: &'static str,
    pub class: CallClass,
    pub body_bytes_max: usize,
    /// True if the answer may take any time. The client may then have the request run as a job.
    pub is_job: bool,
    /// True if the body is a file, and not JSON.
    pub is_upload: bool,
    #[cfg(test)]
    pub describe: fn(&mut Schemas) -> Signature,
    handler: Handler,
}

/// The query or the body of a handler that takes none.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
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
        Q: DeserializeOwned + Described + 'static,
        B: DeserializeOwned + Described + 'static,
        R: Reply,
        F: Future<Output = Result<R, Problem>> + Send + 'static,
    {
        let handler = move |cx: Context, query: &str, body: Vec<u8>| {
            Ok(answer(handler(cx.clone(), query::decode(query)?, json::decode(&body)?), cx))
        };
        Self {
            name,
            operation_id,
            summary,
            tag: "",
            class: CallClass::Other,
            body_bytes_max: BODY_BYTES_MAX,
            is_job: false,
            is_upload: false,
            #[cfg(test)]
            describe: signature::<Q, B, R>,
            handler: Box::new(handler),
        }
    }

    /// Like [`Self::new`], for a handler that takes a file.
    pub(super) fn upload<Q, R, F>(
        name: &'static str,
        operation_id: &'static str,
        summary: &'static str,
        handler: fn(Context, Q, Vec<u8>) -> F,
    ) -> Self
    where
        Q: DeserializeOwned + Described + 'static,
        R: Reply,
        F: Future<Output = Result<R, Problem>> + Send + 'static,
    {
        let handler = move |cx: Context, query: &str, file: Vec<u8>| {
            Ok(answer(handler(cx.clone(), query::decode(query)?, file), cx))
        };
        Self {
            name,
            operation_id,
            summary,
            tag: "",
            class: CallClass::Other,
            body_bytes_max: REQUEST_BYTES_MAX,
            is_job: false,
            is_upload: true,
            #[cfg(test)]
            describe: signature::<Q, Nothing, R>,
            handler: Box::new(handler),
        }
    }

    /// Allows a body with payloads.
    pub(super) fn with_payloads(self) -> Self {
        Self { body_bytes_max: REQUEST_BYTES_MAX, ..self }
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

#[cfg(test)]
fn signature<Q: Described, B: Described, R: Reply>(schemas: &mut Schemas) -> Signature {
    let has_body = B::name() != Nothing::name();
    Signature {
        query: schemas.inline::<Q>(),
        body: has_body.then(|| (schemas.inline::<B>(), schemas.refer::<B>())),
        responses: R::describe(schemas),
    }
}

fn answer<R: Reply>(reply: impl Future<Output = Result<R, Problem>> + Send + 'static, cx: Context) -> Answer {
    Box::pin(async move {
        let mut response = reply.await?.respond(&cx);
        name_left_out(response.headers_mut(), &cx.left_out());
        Ok(response)
    })
}

/// All routes of the API.
pub(super) struct Routes {
    pub all: Vec<Route>,
    /// Indexes of `all`. Each method has its own router, because one's fixed segment may be another's parameter.
    by_method: BTreeMap<&'static str, Router<usize>>,
}

impl Routes {
    pub(super) fn new(all: Vec<Route>) -> Self {
        let mut by_method = BTreeMap::<_, Router<usize>>::new();
        for (index, route) in all.iter().enumerate() {
            let (method, template) = route.method_and_path();
            by_method
                .entry(method)
                .or_default()
                .insert(template, index)
                .expect("each route has its own path");
        }
        Self { all, by_method }
    }

    /// Returns the route of a request, with the parameters of its path.
    pub(super) fn find(&self, method: &Method, requested: &str) -> Result<(&Route, Parameters), Problem> {
        // The router would take the empty segment for a parameter.
        if requested.contains("//") {
            return Err(unknown(requested));
        }
        // The server leaves the body out of its answer to HEAD.
        let name = if method == Method::HEAD { "GET" } else { method.as_str() };
        if let Some(found) = self.by_method.get(name).and_then(|router| router.at(requested).ok()) {
            let route = &self.all[*found.value];
            let mut parameters = Parameters::new();
            for (name, (_, segment)) in path::names(route.method_and_path().1).zip(found.params.iter()) {
                parameters.push((name, path::parameter(name, segment)?));
            }
            return Ok((route, parameters));
        }
        let allowed = self.methods_of(requested);
        if !allowed.is_empty() {
            return Err(wrong_method(method, &allowed));
        }
        match path::escape_event_id(requested) {
            Some(escaped) if escaped != requested => self.find(method, &escaped),
            _ => Err(unknown(requested)),
        }
    }

    /// Returns the methods that a path takes, in the order of their routes.
    fn methods_of(&self, requested: &str) -> Vec<&'static str> {
        let found = self.by_method.values().filter_map(|router| router.at(requested).ok());
        let mut methods = Vec::new();
        for index in BTreeSet::from_iter(found.map(|found| *found.value)) {
            let (method, _) = self.all[index].method_and_path();
            methods.push(method);
            methods.extend((method == "GET").then_some("HEAD"));
        }
        methods
    }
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

#[cfg(test)]
mod tests {
    use axum::http::Method;

    use super::{Routes, path};
    use crate::http::api::routes;

    #[test]
    fn each_route_is_found_even_if_its_parameters_are_words_of_other_routes() {
        let routes = Routes::new(routes::all());
        let words = routes.all.iter().flat_map(|route| route.method_and_path().1.split('/').skip(1));
        for word in std::collections::BTreeSet::from_iter(words) {
            for route in &routes.all {
                let (method, template) = route.method_and_path();
                let segments =
                    template.split('/').map(|part| if part.starts_with('{') { word } else { part });
                let requested = Vec::from_iter(segments).join("/");
                let (found, parameters) = routes.find(&method.parse().unwrap(), &requested).unwrap();
                assert_eq!(found.name, route.name, "{requested}");
                assert_eq!(
                    parameters,
                    Vec::from_iter(path::names(template).map(|name| (name, word.to_owned())))
                );
            }
        }
    }

    #[test]
    fn a_path_matches_only_with_all_its_segments() {
        let routes = Routes::new(routes::all());
        for requested in
            ["/v1/topics/", "/v1/topics//events", "/v1/topics/a/", "/v1/topics/a/b/events", "/v2/topics"]
        {
            assert!(routes.find(&Method::GET, requested).is_err(), "{requested}");
        }
        let (_, parameters) = routes.find(&Method::HEAD, "/v1/topics/a%2Fb/events/c/d").unwrap();
        assert_eq!(parameters, [("topic", "a/b".to_owned()), ("id", "c/d".to_owned())]);
    }
}
