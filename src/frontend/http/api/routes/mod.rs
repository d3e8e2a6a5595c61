//! The handlers, by subject. Each file lists its routes.

mod access;
mod backup;
mod clock;
mod cluster;
mod dead_letters;
mod deliveries;
mod endpoints;
mod events;
mod groups;
mod layout;
mod placement;
mod publish;
mod schedules;
mod settlements;
mod streams;
mod topics;
mod transactions;
mod webhooks;

use super::route::Route;

pub(super) fn all() -> Vec<Route> {
    let subjects = [
        ("webhooks", webhooks::routes()),
        ("events", publish::routes()),
        ("events", events::routes()),
        ("events", streams::routes()),
        ("schedules", schedules::routes()),
        ("topics", topics::routes()),
        ("topics", layout::routes()),
        ("groups", groups::routes()),
        ("groups", groups::tasks::routes()),
        ("groups", groups::kafka::routes()),
        ("deliveries", deliveries::routes()),
        ("deliveries", settlements::routes()),
        ("deliveries", transactions::routes()),
        ("dead letters", dead_letters::routes()),
        ("endpoints", endpoints::routes()),
        ("endpoints", groups::endpoint_routes()),
        ("cluster", cluster::routes()),
        ("cluster", placement::routes()),
        ("cluster", clock::routes()),
        ("cluster", backup::routes()),
        ("jobs", super::job_routes::routes()),
        ("access", access::routes()),
    ];
    subjects
        .into_iter()
        .flat_map(|(tag, routes)| routes.into_iter().map(move |route| route.tagged(tag)))
        .collect()
}
