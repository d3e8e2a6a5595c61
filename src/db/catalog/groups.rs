//! The options with which the consumer groups of topics with several partitions begin.
//!
//! Each partition creates a group by itself. While the only partition that has it is down, this record keeps the
//! others from creating it with other options.

use alloc::string::String;
use core::ops::Bound;

use super::{CatalogError, CatalogState};
use crate::events::GroupOptions;
use chronon_core::codec;

/// The number of a topic, and the name of its consumer group.
pub(super) type GroupKey = (u32, String);

impl CatalogState {
    /// Records the options unless the group has some, and returns those that hold.
    pub(super) fn found_group(
        &mut self,
        topic: String,
        key: GroupKey,
        options: GroupOptions,
    ) -> Result<GroupOptions, CatalogError> {
        let number = key.0;
        if self.topic(topic.clone())?.number != number {
            return Err(CatalogError::UnknownTopic(topic));
        }
        if let Some(recorded) = self.groups.get(&key) {
            return Ok(recorded.clone());
        }
        // These bounds exceed those of a partition, which refuses such a group and says why.
        let fits = codec::encode(&(&key, &options)).len() <= RECORD_BYTES_MAX
            && self.groups_of(number).count() < RECORDS_MAX;
        if fits {
            self.groups.insert(key, options.clone());
        }
        Ok(options)
    }

    pub(super) fn forget_groups(&mut self, number: u32) {
        for key in alloc::vec::Vec::from_iter(self.groups_of(number).cloned()) {
            self.groups.remove(&key);
        }
    }

    fn groups_of(&self, number: u32) -> impl Iterator<Item = &GroupKey> {
        let from = self.groups.range(Bound::Included(&(number, String::new())));
        from.map(|(key, _)| key).take_while(move |key| key.0 == number)
    }
}

const RECORD_BYTES_MAX: usize = 16 << 10;
/// The records of one topic.
const RECORDS_MAX: usize = 512;

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use crate::catalog::{CatalogCommand, CatalogError, CatalogState, ChangeAnswer, TopicChange};
    use crate::events::{GroupOptions, Mode, Start, TopicConfig};
    use chronon_core::codec;

    use crate::model::Feature;
    use chronon_core::types::{Nanos, Timestamp};

    fn found(state: &mut CatalogState, mode: Mode) -> Result<Mode, CatalogError> {
        let span = Nanos::from_secs(1);
        let options = GroupOptions {
            mode,
            start: Start::Earliest,
            ack_timeout: span,
            attempts_max: 0,
            rest: span,
            rest_max: span,
            filter: Vec::new(),
        };
        let change = TopicChange::found_group("a".into(), 1, "g".into(), options);
        match codec::decode(&state.apply(&change.body(), Timestamp::default())?) {
            Ok(ChangeAnswer::GroupFounded(options)) => Ok(options.mode),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_first_options_of_a_group_hold_until_it_or_its_topic_is_deleted() {
        let state = &mut CatalogState { schema: Feature::TaggedForm.first_schema(), ..Default::default() };
        state.create("a".into(), 2, TopicConfig::default()).unwrap();
        assert_eq!(found(state, Mode::Ordered), Err(CatalogError::Malformed));
        state.schema = Feature::SafeDefaults.first_schema();
        assert_eq!(found(state, Mode::Ordered), Ok(Mode::Ordered));
        assert_eq!(found(state, Mode::Shared), Ok(Mode::Ordered));

        state.apply(&TopicChange::forget_group(1, "g".into()).body(), Timestamp::default()).unwrap();
        assert_eq!(found(state, Mode::Shared), Ok(Mode::Shared));
        state.execute(CatalogCommand::Delete { name: "a".into() }).unwrap();
        state.execute(CatalogCommand::Remove { name: "a".into(), number: 1 }).unwrap();
        assert!(state.groups.is_empty());
    }
}
