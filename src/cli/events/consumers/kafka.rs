//! `chronon consumers kafka`: shows and deletes the consumer groups of Kafka clients.

use chronon_text::escape_line;
use clap::Subcommand;
use serde_json::{Value, json};

use crate::events::lists;
use crate::output::{Answer, counted, table};
use chronon_client::events::{Events, EventsError};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::kafka_group_service_client::KafkaGroupServiceClient;

/// Inspect and delete the consumer groups of Kafka clients.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
    chronon consumers kafka list\n\
    chronon consumers kafka describe billing")]
pub(super) enum KafkaVerb {
    /// List the Kafka groups with their lag.
    #[command(after_help = "chronon consumers kafka list")]
    List,
    /// Show a Kafka group's members, and its offset and lag in each partition.
    #[command(after_help = "chronon consumers kafka describe billing")]
    Describe {
        /// The group.id of its consumers.
        group: String,
    },
    /// Delete a Kafka group that has no members, with its offsets.
    #[command(after_help = "chronon consumers kafka delete billing")]
    Delete {
        /// The group.id of its consumers.
        group: String,
    },
}

pub(super) async fn run(events: &Events, verb: &KafkaVerb) -> anyhow::Result<Answer> {
    match verb {
        KafkaVerb::List => list(events).await,
        KafkaVerb::Describe { group } => Ok(described(&describe(events, group).await?)),
        KafkaVerb::Delete { group } => {
            let ask = rpc!(KafkaGroupServiceClient::delete);
            events.call(ext::KafkaGroupRequest { group: group.clone() }, ask).await?;
            Ok(Answer::line(format!("Kafka group {group} is deleted"), json!({ "group": group })))
        }
    }
}

async fn list(events: &Events) -> anyhow::Result<Answer> {
    let mut details = Vec::new();
    for group in lists::kafka_groups(events).await? {
        match describe(events, &group.name).await {
            // It was deleted after the listing.
            Err(EventsError::NotFound { .. }) => {}
            detail => details.push(detail?),
        }
    }
    let cells = |detail: &ext::KafkaGroupDetail| {
        let ext::KafkaGroup { name, state, topics, .. } = detail.group.clone().unwrap_or_default();
        [name, state, detail.members.len().to_string(), detail.lag.to_string(), topics.join(", ")]
    };
    Ok(Answer {
        text: table(["Kafka group", "state", "members", "lag", "topics"], details.iter().map(cells)),
        json: details.iter().map(json_of).collect(),
    })
}

async fn describe(events: &Events, group: &str) -> Result<ext::KafkaGroupDetail, EventsError> {
    let ask = rpc!(KafkaGroupServiceClient::describe);
    events.call(ext::KafkaGroupRequest { group: group.to_owned() }, ask).await
}

fn described(detail: &ext::KafkaGroupDetail) -> Answer {
    let ext::KafkaGroup { name, state, generation, .. } = detail.group.clone().unwrap_or_default();
    let offset = |of: &ext::KafkaOffset| {
        [
            of.topic.clone(),
            of.partition.to_string(),
            or_dash(of.committed),
            of.end.to_string(),
            or_dash(of.lag),
        ]
    };
    let member = |of: &ext::KafkaMember| {
        [of.id.clone(), of.client_id.clone(), of.host.clone(), or_dash(of.instance.as_ref())]
    };
    let members = counted(detail.members.len(), "member");
    let mut parts = vec![
        format!(
            "Kafka group {}: {state}, generation {generation}, {members}, lag {}",
            escape_line(&name),
            detail.lag
        ),
        table(["topic", "partition", "committed", "end", "lag"], detail.offsets.iter().map(offset)),
    ];
    if !detail.members.is_empty() {
        parts.push(table(["member", "client", "host", "instance"], detail.members.iter().map(member)));
    }
    Answer { text: parts.join("\n\n"), json: json_of(detail) }
}

fn json_of(detail: &ext::KafkaGroupDetail) -> Value {
    let ext::KafkaGroup { name, state, generation, assignor, topics } =
        detail.group.clone().unwrap_or_default();
    let member = |of: &ext::KafkaMember| {
        json!({
            "id": of.id, "instance": of.instance, "client_id": of.client_id, "host": of.host,
        })
    };
    let offset = |of: &ext::KafkaOffset| {
        json!({
            "topic": of.topic, "partition": of.partition, "committed": of.committed,
            "start": of.start, "end": of.end, "lag": of.lag,
        })
    };
    json!({
        "group": name, "state": state, "generation": generation, "topics": topics, "lag": detail.lag,
        "assignor": (!assignor.is_empty()).then_some(assignor),
        "members": detail.members.iter().map(member).collect::<Value>(),
        "offsets": detail.offsets.iter().map(offset).collect::<Value>(),
    })
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}
