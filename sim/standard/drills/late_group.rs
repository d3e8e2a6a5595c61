//! A consumer group is created at `latest` through any broker, just after a split (`ReplyTrue`).

use chronon_broker::api::{CreateGroup, DescribeTopics, GroupRequest, SplitTopic};
use chronon_db::events::Start;

use super::site::{GROUP, Site, event};

pub(super) fn run(seed: u64) -> Result<(), String> {
    let site = &mut Site::start(seed, &[3])?;
    let nodes = site.cluster.nodes();
    site.create_topic(TOPIC, 1)?;
    // Each broker caches the topic as it is before the split.
    for node in &nodes {
        site.gateways = vec![*node];
        site.publish(TOPIC, event(&format!("through {node}"), 0))?;
    }
    site.gateways = nodes[..1].to_vec();
    site.call(&SplitTopic {
        topic: TOPIC.to_owned(),
        partition_ids: Vec::new(),
        moves_keys: true,
        from: Some(1),
    })?;
    site.gateways = nodes[1..].to_vec();
    let options = GroupRequest { start: Some(Start::Latest), ..GroupRequest::default() };
    site.call(&CreateGroup { topic: TOPIC.to_owned(), group: GROUP.to_owned(), options })?;

    let topics = site.call(&DescribeTopics { topic: Some(TOPIC.to_owned()) })?;
    let views = topics[0].partitions.iter().filter_map(|state| state.view.as_ref());
    let starts = Vec::from_iter(views.flat_map(|view| &view.groups).map(|group| group.options.start));
    if starts == [Start::Latest; 2] {
        Ok(())
    } else {
        Err(format!("a new group to begin at `latest` in both partitions, but it begins at {starts:?}"))
    }
}

const TOPIC: &str = "orders";
