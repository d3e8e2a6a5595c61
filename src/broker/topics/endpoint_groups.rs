//! Keeps the options of an endpoint's consumer group equal to the endpoint's settings.

use chronon_db::catalog::Endpoint;
use chronon_db::events::{EventsCommand, GroupChange, GroupOptions};

use super::catalog::existing;
use super::partition::try_commands;
use crate::api::{Partition, Refused};
use crate::task::{Context, Step};

/// Returns true if [`alter_endpoint_groups`] would change a group with these options.
pub(crate) fn endpoint_group_differs(endpoint: &Endpoint, options: &GroupOptions) -> bool {
    change_to(&endpoint.group_options()) != change_to(options)
}

/// Applies an endpoint's settings to its consumer group, in those partitions that have the group.
pub(crate) fn alter_endpoint_groups(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    endpoint: &Endpoint,
) -> Step<()> {
    let change = change_to(&endpoint.group_options());
    let alter = |topic| EventsCommand::AlterGroup { topic, group: endpoint.group(), change };
    let mut errors = try_commands(cx, partitions, alter)?.into_iter().filter_map(Result::err);
    errors.find(|error| !matches!(error, Refused::NotFound(_))).map_or(Ok(()), |error| Err(error.into()))
}

/// Like [`alter_endpoint_groups`], with the endpoint as the catalog has it now. The cached one may be
/// older than the group's options.
pub(crate) fn reconcile_endpoint_group(cx: &mut Context<'_>, partition: &Partition, name: &str) -> Step<()> {
    let current = existing(cx, &partition.topic.name)?;
    let endpoint = current.topic.endpoints.iter().find(|endpoint| endpoint.name == name);
    match endpoint.filter(|_| current.topic.number == partition.topic.topic.number) {
        Some(endpoint) => alter_endpoint_groups(cx, std::slice::from_ref(partition), endpoint),
        None => Ok(()),
    }
}

fn change_to(options: &GroupOptions) -> GroupChange {
    GroupChange {
        ack_timeout: Some(options.ack_timeout),
        attempts_max: Some(options.attempts_max),
        rest: Some(options.rest),
        rest_max: Some(options.rest_max),
    }
}
