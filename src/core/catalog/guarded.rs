//! Conditional changes of a topic, which schema 3 accepts.
//!
//! A broker changes one setting by reading the topic and replacing the whole configuration or endpoint.
//! Without a condition, two brokers that do so at once would undo each other's change.

use alloc::string::String;

use super::{CatalogCommand, CatalogError, CatalogState, Topic};
use crate::codec;
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::Hash;

/// Unstable: a command that runs only if a topic is still as its sender has read it. The answer is an
/// `Option<Topic>`, which is `None` if the topic has changed.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub struct GuardedCommand {
    topic: String,
    /// The hash of the encoded topic.
    expected: Hash,
    /// The change.
    pub command: CatalogCommand,
}

impl GuardedCommand {
    /// Guards a command by the topic with this name, as it was read.
    pub fn new(name: String, read: &Topic, command: CatalogCommand) -> Self {
        Self { topic: name, expected: hash_of(read), command }
    }
}

impl CatalogState {
    pub(super) fn execute_guarded(&mut self, guarded: GuardedCommand) -> Result<Option<Topic>, CatalogError> {
        if self.topics.get(&guarded.topic).map(hash_of) != Some(guarded.expected) {
            return Ok(None);
        }
        self.execute(guarded.command).map(Some)
    }
}

fn hash_of(topic: &Topic) -> Hash {
    Hash::of(&codec::encode(topic))
}

#[cfg(test)]
mod tests {
    use super::{CatalogCommand, CatalogError, CatalogState, GuardedCommand, Topic, codec};
    use crate::events::TopicConfig;
    use crate::kernel::Schema;
    use crate::model::Feature;
    use crate::types::Timestamp;

    #[test]
    fn the_second_of_two_changes_from_one_read_is_not_applied() {
        let mut state = CatalogState::default();
        let read = state.create("a".into(), 1, TopicConfig::default()).expect("a new topic");
        let alter = |state: &mut CatalogState, pending_max| {
            let config = TopicConfig { pending_max, ..read.config.clone() };
            let command = CatalogCommand::Alter { name: "a".into(), config };
            let body = GuardedCommand::new("a".into(), &read, command).body();
            let answer: Option<Topic> =
                codec::decode(&state.apply(&body, Timestamp::default())?).expect("an answer");
            Ok(answer.map(|topic| topic.config.pending_max))
        };
        assert_eq!(alter(&mut state, 7), Err(CatalogError::Malformed), "an earlier build refuses it too");
        state.schema = Schema::introducing(Feature::GuardedChanges);
        assert_eq!(alter(&mut state, 7), Ok(Some(7)));
        assert_eq!(alter(&mut state, 8), Ok(None));
        assert_eq!(state.topic("a".into()).map(|topic| topic.config.pending_max), Ok(7));
    }
}
