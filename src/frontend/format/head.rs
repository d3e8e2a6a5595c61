//! Reads the start of a backup file, and decides whether another backup may take its place.

use std::collections::BTreeSet;
use std::io::Read;

use super::file::Decoder;
use super::restoring::outline;
use chronon_broker::api::RecordOutline;
use chronon_broker::format::backup::{self, FileError, Source};
use chronon_wire::proto::ext::backup_record::What;

/// The facts before a backup's first event. All topics come before it.
#[derive(Clone, Debug, Default)]
pub struct Head {
    /// `None` without a topic, and in a backup of a version before 0.4.0.
    source: Option<Source>,
    topics: BTreeSet<String>,
    /// The partitions that a partial backup lacks.
    left_out: BTreeSet<i32>,
    has_events: bool,
    /// False also if access control follows the events, as it did before version 0.4.0.
    has_access: bool,
}

impl Head {
    /// # Errors
    /// The input does not start like a backup.
    pub fn read(input: impl Read) -> Result<Self, FileError> {
        let corrupt = |error: &dyn std::fmt::Display| FileError::Corrupt(error.to_string());
        let mut decoder = Decoder::open(input)?;
        let mut head = Self::default();
        while !head.has_events
            && let Some(message) = decoder.next_message()?
        {
            let encoded = if let Some(What::Encoded(encoded)) = &message.what { &encoded[..] } else { &[] };
            if let Some(partitions) = backup::left_out(encoded).map_err(|error| corrupt(&error))? {
                head.left_out.extend(partitions.ids());
            }
            match outline(&message) {
                RecordOutline::Topic(topic) => {
                    if head.topics.is_empty() {
                        head.source = Source::of_topic(encoded).map_err(|error| corrupt(&error))?;
                    }
                    head.topics.insert(topic.to_owned());
                }
                RecordOutline::Event { .. } => head.has_events = true,
                RecordOutline::Access => head.has_access = true,
                _ => {}
            }
        }
        Ok(head)
    }

    /// Returns the reason to keep this backup, unless `new` is a later one of the same cluster and topics.
    pub fn reason_to_keep(&self, new: &Self) -> Option<String> {
        if let Some(partition) = new.left_out.difference(&self.left_out).next() {
            return Some(format!("the new backup is partial, and lacks partition {partition}"));
        }
        let missing = self.topics.difference(&new.topics).next();
        let lacks = |topic| format!("it has the topic {topic}, which the new backup lacks");
        let Some((old_source, new_source)) = self.source.as_ref().zip(new.source.as_ref()) else {
            // Nothing shows that both are of one cluster, so only their contents can tell.
            if missing.is_none() && self.has_events && !new.has_events {
                return Some("it has events, and the new backup has none".to_owned());
            }
            if self.has_access && !new.has_access && !new.has_events {
                return Some("it has access control, which the new backup lacks".to_owned());
            }
            return missing.map(lacks);
        };
        if old_source.cluster != new_source.cluster {
            return Some(format!("it is a backup of another cluster, {}", old_source.cluster));
        }
        if new_source.is_behind(old_source) {
            return Some(
                "it is newer than this cluster's state, or of an earlier cluster with the same name"
                    .to_owned(),
            );
        }
        match (old_source.has_all_topics, new_source.has_all_topics) {
            (true, false) => Some(
                "it has all topics and access control, and the new backup has only some topics".to_owned(),
            ),
            // Topics come and go between two backups of everything.
            (true, true) if !self.topics.is_disjoint(&new.topics) => None,
            (true, true) | (false, _) => missing.map(lacks),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Head, Source};

    fn head(cluster: &str, op: u64, topics: &str) -> Head {
        let source = Source { cluster: cluster.to_owned(), has_all_topics: true, positions: vec![(3, op)] };
        let topics = topics.split_whitespace().map(str::to_owned).collect();
        Head { source: Some(source), topics, has_events: true, ..Head::default() }
    }

    #[test]
    fn only_a_later_backup_of_the_same_cluster_and_topics_replaces_one() {
        let old = head("c1", 9, "a b");
        let mut selected = head("c1", 10, "a b");
        selected.source.as_mut().unwrap().has_all_topics = false;
        for new in [head("c1", 9, "a b"), head("c1", 10, "b c")] {
            assert_eq!(old.reason_to_keep(&new), None);
        }
        for (new, reason) in [
            (Head::default(), "topic a"),
            (head("c1", 10, "c"), "topic a"),
            (head("c2", 10, "a b"), "another cluster"),
            (head("c1", 8, "a b"), "same name"),
            (selected, "only some topics"),
            (Head { left_out: [1000].into(), ..head("c1", 10, "a b") }, "partition 1000"),
        ] {
            assert!(old.reason_to_keep(&new).unwrap().contains(reason), "{reason}");
        }
    }

    #[test]
    fn a_backup_without_a_source_is_judged_by_its_contents() {
        let old = Head { source: None, ..head("", 0, "a b") };
        assert_eq!(old.reason_to_keep(&head("c1", 1, "a b c")), None);
        assert!(old.reason_to_keep(&head("c1", 1, "a")).is_some());
        assert!(old.reason_to_keep(&Head { has_events: false, ..head("c1", 1, "a b") }).is_some());
    }
}
