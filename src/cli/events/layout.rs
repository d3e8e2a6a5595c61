//! `chronon topic split` and `chronon topic layout`: the partitions of a topic.

use chronon_db::catalog::PARTITIONS_MAX;
use clap::Args;
use serde_json::json;

use crate::output::{Answer, counted, table};
use chronon_client::events::{Events, SplitOptions};
use chronon_wire::proto::ext;

#[derive(Args, Debug)]
pub(super) struct SplitArgs {
    /// The topic.
    topic: String,
    /// The id of a partition to split; repeat it for several [default: all].
    #[arg(long = "partition", value_name = "ID")]
    partitions: Vec<i32>,
    /// Move events with an ordering key or a partition key too. A new event may then overtake one of its
    /// key from before the split.
    #[arg(long)]
    move_keys: bool,
    /// Split only if the topic has this many partitions, which makes the command safe to repeat.
    #[arg(long, value_name = "N", value_parser = partition_count)]
    from_partitions: Option<u32>,
}

pub(super) async fn split(events: &Events, args: &SplitArgs) -> anyhow::Result<Answer> {
    let mut options = SplitOptions::default();
    (options.partition_ids, options.move_keys, options.from_partitions) =
        (args.partitions.clone(), args.move_keys, args.from_partitions);
    let ext::SplitTopicResponse { partitions, splits } = events.split_topic(&args.topic, options).await?;
    let keys = if args.move_keys {
        "events of a moved key have no order across the split"
    } else {
        "events with a key stay in their partitions"
    };
    let rows = table(["partition", "new partition"], splits.iter().map(|of| [of.parent_id, of.child_id]));
    let splits: Vec<_> =
        splits.iter().map(|of| json!({ "parent": of.parent_id, "child": of.child_id })).collect();
    Ok(Answer {
        text: format!(
            "topic {} has {}; {keys}\n\n{rows}",
            chronon_text::escape_line(&args.topic),
            counted(partitions, "partition")
        ),
        json: json!({ "topic": args.topic, "partitions": partitions, "splits": splits }),
    })
}

pub(super) async fn show(events: &Events, topic: &str) -> anyhow::Result<Answer> {
    let ext::TopicLayout { partitions, dedicated, splitting } = events.topic_layout(topic).await?;
    let cells = |of: &ext::PartitionRoute| {
        [
            of.partition_id.to_string(),
            of.group.to_string(),
            of.parent_id.map_or("-".to_owned(), |id| id.to_string()),
        ]
    };
    let row = |of: &ext::PartitionRoute| json!({ "partition": of.partition_id, "group": of.group, "parent": of.parent_id });
    let dedicated = Some(dedicated).filter(|protocol| !protocol.is_empty());
    let text = format!(
        "{} in {} groups{}\n\n{}",
        counted(partitions.len(), "partition"),
        dedicated.as_ref().map_or("shared".to_owned(), |protocol| format!("dedicated {protocol}")),
        if splitting { "; a split is in progress" } else { "" },
        table(["partition", "group", "split from"], partitions.iter().map(cells))
    );
    let partitions: Vec<_> = partitions.iter().map(row).collect();
    Ok(Answer {
        text,
        json: json!({ "partitions": partitions, "dedicated": dedicated, "splitting": splitting }),
    })
}

/// Parses a number of partitions. It may have spaces around it, and a comma between thousands.
pub(super) fn partition_count(text: &str) -> Result<u32, String> {
    let groups: Vec<&str> = text.trim().split(',').collect();
    let is_grouped = groups.len() == 1
        || groups[0].starts_with(|first| ('1'..='9').contains(&first))
            && groups[1..].iter().all(|group| group.len() == 3);
    let count = groups.concat().parse().ok().filter(|_| is_grouped);
    count.ok_or_else(|| format!("give a whole number of up to {PARTITIONS_MAX}, such as 200"))
}

#[cfg(test)]
mod tests {
    use super::partition_count;

    #[test]
    fn a_count_may_have_spaces_around_it_and_a_comma_between_thousands() {
        assert_eq!([" 200", "200 ", "1,000"].map(partition_count), [Ok(200), Ok(200), Ok(1000)]);
        for text in ["", "1,5", "0,200", ",200", "1.000", "2 00", "-1"] {
            assert!(partition_count(text).is_err(), "{text}");
        }
    }
}
