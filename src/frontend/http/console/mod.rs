//! The web console: static files inside the binary, which call the JSON API from the browser.
//! `docs/guides/troubleshooting.md` is its manual.
//!
//! The files hold no data, so they need no credential. The content security policy lets a page load
//! and call only this node, and forbids inline code and assignments of markup.

use axum::http::header::{self, HeaderValue};
use axum::http::{Method, Uri};
use axum::response::Response;

/// Lists files of `assets/` with their content.
macro_rules! assets {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("assets/", $name)))),*]
    };
}

/// Returns the response to a request for the page at `/`, or for one of its files under `/console/`.
pub(super) fn file(method: &Method, uri: &Uri) -> Option<Response> {
    if method != Method::GET && method != Method::HEAD {
        return None;
    }
    let (name, content) = match uri.path() {
        "/" => ("index.html", PAGE),
        path => {
            let wanted = path.strip_prefix("/console/")?;
            *ASSETS.iter().find(|(name, _)| *name == wanted)?
        }
    };
    let media_type = MEDIA_TYPES.iter().find(|(suffix, _)| name.ends_with(suffix))?.1;
    let mut response = Response::new(content.into());
    response.headers_mut().extend(
        [
            (header::CONTENT_TYPE, media_type),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::X_FRAME_OPTIONS, "DENY"),
            (header::REFERRER_POLICY, "no-referrer"),
            // After an upgrade, a browser must not mix the modules of two versions.
            (header::CACHE_CONTROL, "no-cache"),
        ]
        .map(|(name, value)| (name, HeaderValue::from_static(value))),
    );
    Some(response)
}

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const MEDIA_TYPES: [(&str, &str); 4] = [
    (".html", "text/html; charset=utf-8"),
    (".js", "text/javascript; charset=utf-8"),
    (".css", "text/css; charset=utf-8"),
    (".svg", "image/svg+xml"),
];

const PAGE: &str = include_str!("assets/index.html");

/// The browser test checks that no file is missing here.
const ASSETS: &[(&str, &str)] = assets![
    "icon.svg",
    "lib/api.js",
    "lib/cluster.js",
    "lib/coverage.js",
    "lib/dom.js",
    "lib/draft.js",
    "lib/format.js",
    "lib/groups.js",
    "lib/metrics.js",
    "lib/preferences.js",
    "lib/rights.js",
    "lib/router.js",
    "lib/samples.js",
    "lib/session.js",
    "lib/signals.js",
    "lib/times.js",
    "main.js",
    "pages/cluster.js",
    "pages/dead-letters.js",
    "pages/endpoint.js",
    "pages/endpoints.js",
    "pages/event.js",
    "pages/group.js",
    "pages/groups.js",
    "pages/kafka-group.js",
    "pages/kafka-groups.js",
    "pages/login.js",
    "pages/overview.js",
    "pages/publish.js",
    "pages/schedule.js",
    "pages/schedules.js",
    "pages/search.js",
    "pages/timeline.js",
    "pages/topic.js",
    "pages/topics.js",
    "routes.js",
    "styles/charts.css",
    "styles/components.css",
    "styles/layout.css",
    "styles/theme.css",
    "ui/actions.js",
    "ui/blocks.js",
    "ui/columns.js",
    "ui/due-chart.js",
    "ui/event-actions.js",
    "ui/event-filter.js",
    "ui/event-list.js",
    "ui/examples.js",
    "ui/failure.js",
    "ui/health.js",
    "ui/history.js",
    "ui/icons.js",
    "ui/job-facts.js",
    "ui/line-chart.js",
    "ui/pause.js",
    "ui/payload.js",
    "ui/placement.js",
    "ui/shell.js",
    "ui/states.js",
    "ui/table.js",
];
