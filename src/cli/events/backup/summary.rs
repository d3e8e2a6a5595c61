//! Shows the contents of a verified backup.

use std::collections::BTreeMap;
use std::path::Path;

use chronon_broker::api::LeftOutPartitions;
use chronon_frontend::format::Contents;
use chronon_text::escape_line;
use serde_json::json;

use crate::output::{Answer, counted, table};

pub(super) fn answer(path: &Path, is_encrypted: bool, contents: &Contents) -> Answer {
    let Contents {
        format,
        topics,
        kafka_groups,
        access,
        prepared_transactions,
        prepared_acks,
        transactions_left_out,
        ..
    } = contents;
    let file = path.to_string_lossy();
    let events: u64 = topics.values().map(|topic| topic.events).sum();
    let mut text = format!(
        "{} is intact: format {format}, {}, {}, {}, {}",
        escape_line(&file),
        if is_encrypted { "encrypted" } else { "not encrypted" },
        counted(topics.len() as u64, "topic"),
        counted(events, "event"),
        counted(kafka_groups.len() as u64, "Kafka group"),
    );
    text += &format!(
        "\naccess control: {}; identities: {}; tokens: {}; issuer of JWTs: {}; prepared transactions: {}",
        if access.enabled { "on" } else { "off or not included" },
        access.identities.len(),
        access.tokens,
        escape_line(access.jwt_issuer.as_deref().unwrap_or("none")),
        prepared_transactions.len(),
    );
    if *prepared_acks > 0 {
        text += &format!(", with {}", counted(prepared_acks, "acknowledgement"));
    }
    let mut lines = Vec::new();
    let mut rows = Vec::new();
    for (name, topic) in topics {
        let counts = [
            topic.partitions,
            topic.events,
            topic.message_ids,
            topic.consumer_groups,
            topic.endpoints,
            topic.schedules,
            topic.limited_groups,
        ];
        lines.push(std::iter::once(name.clone()).chain(counts.map(|count| count.to_string())));
        let mut row = json!(topic);
        row["topic"] = json!(name);
        rows.push(row);
    }
    if !lines.is_empty() {
        text = format!("{text}\n{}", table(HEADER, lines));
    }
    let json = json!({
        "file": file,
        "format": format,
        "encrypted": is_encrypted,
        "events": events,
        "topics": rows,
        "kafka_groups": kafka_groups,
        "access": access,
        "prepared_transactions": prepared_transactions,
        "prepared_acks": prepared_acks,
    });
    with_left_out(Answer { text, json }, &contents.partitions_left_out, transactions_left_out)
}

/// Adds the partitions and the prepared transactions that a backup lacks to a command's answer.
pub(super) fn with_left_out(
    mut answer: Answer,
    left_out: &LeftOutPartitions,
    transactions: &BTreeMap<String, String>,
) -> Answer {
    for (id, reason) in transactions {
        let line = format!("the prepared transaction {id} is left out, because {reason}");
        answer.text += &format!("\n{}", escape_line(&line));
    }
    answer.json["transactions_left_out"] = json!(transactions);
    if let Some(warning) = left_out.warning() {
        answer.text += &format!("\n{}", escape_line(&warning));
    }
    answer.json["partitions_left_out"] = left_out.topics.iter().cloned().collect();
    answer
}

const HEADER: [&str; 8] = [
    "topic",
    "partitions",
    "events",
    "finished ids",
    "consumer groups",
    "endpoints",
    "schedules",
    "groups with limits",
];
