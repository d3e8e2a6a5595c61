//! Hints for a user who names an endpoint where its consumer group, `endpoint:NAME`, is wanted.
//!
//! A hint is advice: if its lookup fails, the command's own result stands.

use std::time::Duration;

use super::{ServerArgs, block_on, connect, lists};
use crate::output::warn;
use chronon_client::events::{Coverage, Events};

/// Passes on the result of a command about a consumer group, given as topic and name. If the group
/// is unknown and an endpoint has its name, the error says so.
pub(super) fn with_endpoint_hint<T>(
    server: &ServerArgs,
    named: Option<(&str, &str)>,
    result: anyhow::Result<T>,
) -> anyhow::Result<T> {
    result.map_err(|error| match named {
        Some((topic, group)) if error.to_string().contains("consumer group") => {
            let lookup = block_on(async { is_endpoint_only(&connect(server).await?, topic, group).await });
            if or_no_hint(lookup) {
                anyhow::anyhow!("{error:#}; did you mean endpoint:{}?", chronon_text::escape_line(group))
            } else {
                error
            }
        }
        _ => error,
    })
}

/// Warns if a command is about to make a new consumer group with an endpoint's name.
pub(super) async fn warn_of_new_group(events: &Events, topic: &str, group: &str) {
    if or_no_hint(is_endpoint_only(events, topic, group).await) {
        warn(format_args!("this creates a new consumer group {group}; did you mean endpoint:{group}?"));
    }
}

/// Returns true if the topic has an endpoint called `name`, and no consumer group of that name.
async fn is_endpoint_only(events: &Events, topic: &str, name: &str) -> anyhow::Result<bool> {
    let lookup = async {
        if !lists::endpoints(events, topic).await?.iter().any(|endpoint| endpoint.name == name) {
            return Ok(false);
        }
        let groups = lists::groups(&events.with_coverage(Coverage::Whole), topic).await?;
        Ok(!groups.iter().any(|group| group.consumer_group == name))
    };
    tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await?
}

fn or_no_hint(lookup: anyhow::Result<bool>) -> bool {
    lookup.unwrap_or_else(|error| {
        tracing::debug!(
            "cannot check whether the consumer group's name is also an endpoint's, so no hint is shown: \
             {error:#}"
        );
        false
    })
}

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
