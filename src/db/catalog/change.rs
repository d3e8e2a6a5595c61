//! The command by which schema 3 creates and changes topics. It grows by optional fields.

use alloc::borrow::ToOwned as _;
use alloc::boxed::Box;
use alloc::string::String;

use super::groups::GroupKey;
use super::layout::{LayoutCommand, LayoutError, RestoreMark, TopicEntry};
use super::{CatalogCommand, CatalogError, CatalogState, Endpoint, Topic};
use crate::events::GroupOptions;
use chronon_core::codec;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Hash, Protocol, Timestamp};

/// Unstable: a change of one topic. Its answer is a [`ChangeAnswer`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TopicChange {
    pub(super) edit: Edit,
    /// The hash of the topic that the sender has read.
    pub(super) expected: Option<Hash>,
    pub(super) token_base: Option<u64>,
    pub(super) restore: Option<RestoreMark>,
}

/// The positional part of a change.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(super) enum Edit {
    Topic(CatalogCommand),
    Layout(LayoutCommand),
    ResumeRestore(String, RestoreMark),
    EndRestore(RestoreMark),
    EndRebuild,
    FoundGroup(String, GroupKey, GroupOptions),
    ForgetGroup(GroupKey),
}

/// Unstable: the result of a [`TopicChange`].
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum ChangeAnswer {
    /// The topic after the change.
    Changed(Box<TopicEntry>),
    /// The topic is no longer as the sender has read it. The state is unchanged.
    Stale,
    /// The catalog has refused a [`LayoutCommand`].
    Refused(LayoutError),
    /// No topic has the restore's mark any more.
    RestoreEnded,
    /// The fencing tokens of all topics have jumped.
    RebuildEnded,
    /// The consumer group begins with these options.
    GroupFounded(GroupOptions),
    /// The catalog has no options of the consumer group any more.
    GroupForgotten,
}

impl From<CatalogCommand> for TopicChange {
    fn from(command: CatalogCommand) -> Self {
        Self::of(Edit::Topic(command))
    }
}

impl From<LayoutCommand> for TopicChange {
    fn from(command: LayoutCommand) -> Self {
        Self::of(Edit::Layout(command))
    }
}

impl TopicChange {
    /// Creates a topic for a restore, with the number from which its fencing tokens count. An existing
    /// topic is an error.
    pub fn create_restored(
        name: String,
        partitions: u32,
        dedicated: Option<Protocol>,
        token_base: u64,
        restore: Option<RestoreMark>,
    ) -> Self {
        let config = Default::default();
        let create = match dedicated {
            Some(_) => LayoutCommand::CreateDedicated { name, partitions, config, protocol: dedicated },
            None => {
                LayoutCommand::CreateWithSettings { name, partitions, config, settings: Default::default() }
            }
        };
        Self { token_base: Some(token_base), restore, ..create.into() }
    }

    /// Hands a topic to a new attempt. The answer is `Stale` unless it has the mark of the same backup.
    pub fn resume_restore(name: String, mark: RestoreMark) -> Self {
        Self::of(Edit::ResumeRestore(name, mark))
    }

    /// Removes a mark from all topics at once, so that no interruption leaves it on only some.
    pub fn end_restore(mark: RestoreMark) -> Self {
        Self::of(Edit::EndRestore(mark))
    }

    /// Tells the catalog that some consensus groups were rebuilt. Repeating it is safe.
    pub fn end_rebuild() -> Self {
        Self::of(Edit::EndRebuild)
    }

    /// Proposes the options of a new consumer group of the topic with this name and number. The first proposal wins.
    pub fn found_group(topic: String, number: u32, group: String, options: GroupOptions) -> Self {
        Self::of(Edit::FoundGroup(topic, (number, group), options))
    }

    /// Lets a later consumer group of this name have other options.
    pub fn forget_group(number: u32, group: String) -> Self {
        Self::of(Edit::ForgetGroup((number, group)))
    }

    /// Makes the change conditional on the topic being as it was read. A broker changes one setting by
    /// replacing the whole configuration or endpoint, so two brokers would otherwise undo each other's change.
    pub fn unless_changed(self, read: &Topic) -> Self {
        Self { expected: Some(hash_of(read)), ..self }
    }

    /// Returns the endpoint that the change sets, if any.
    pub fn endpoint_mut(&mut self) -> Option<&mut Endpoint> {
        match &mut self.edit {
            Edit::Topic(CatalogCommand::SetEndpoint { endpoint, .. }) => Some(endpoint),
            Edit::Topic(_)
            | Edit::Layout(_)
            | Edit::ResumeRestore(..)
            | Edit::EndRestore(_)
            | Edit::EndRebuild
            | Edit::FoundGroup(..)
            | Edit::ForgetGroup(_) => None,
        }
    }

    fn of(edit: Edit) -> Self {
        Self { edit, expected: None, token_base: None, restore: None }
    }

    /// Returns the topic's name, or the empty one if the change names none.
    fn name(&self) -> &str {
        match &self.edit {
            Edit::Topic(
                CatalogCommand::Create { name, .. }
                | CatalogCommand::Alter { name, .. }
                | CatalogCommand::SetEndpoint { topic: name, .. }
                | CatalogCommand::RemoveEndpoint { topic: name, .. }
                | CatalogCommand::Pause { name, .. }
                | CatalogCommand::Delete { name }
                | CatalogCommand::Remove { name, .. },
            )
            | Edit::Layout(
                LayoutCommand::CreateDedicated { name, .. }
                | LayoutCommand::BeginSplit { name, .. }
                | LayoutCommand::EndSplit { name, .. }
                | LayoutCommand::CreateWithSettings { name, .. }
                | LayoutCommand::Configure { name, .. },
            )
            | Edit::ResumeRestore(name, _)
            | Edit::FoundGroup(name, ..) => name,
            Edit::EndRestore(_) | Edit::EndRebuild | Edit::ForgetGroup(_) => "",
        }
    }
}

impl CatalogState {
    pub(super) fn end_restore(&mut self, attempt: u128) {
        for (number, _) in self.restores.clone().iter().filter(|(_, mark)| mark.attempt == attempt) {
            self.restores.remove(number);
        }
    }

    pub(super) fn change_topic(
        &mut self,
        change: TopicChange,
        now: Timestamp,
    ) -> Result<ChangeAnswer, CatalogError> {
        let name = change.name().to_owned();
        let TopicChange { edit, expected, token_base, restore } = change;
        // Only the creation of a new topic may have a base, which could otherwise fall.
        if token_base.is_some() || restore.is_some() {
            let Edit::Layout(
                LayoutCommand::CreateWithSettings { partitions, .. }
                | LayoutCommand::CreateDedicated { partitions, .. },
            ) = edit
            else {
                return Err(CatalogError::Malformed);
            };
            if let Ok(Some(Topic { partitions, .. })) = self.check_new(&name, partitions) {
                return Ok(ChangeAnswer::Refused(CatalogError::Exists { name, partitions }.into()));
            }
        }
        if expected.is_some() && self.topics.get(&name).map(hash_of) != expected {
            return Ok(ChangeAnswer::Stale);
        }
        let topic = match edit {
            Edit::Topic(command) => self.execute(command)?,
            Edit::Layout(command) => match self.change_layout(command) {
                Ok((topic, _)) => topic,
                Err(error) => return Ok(ChangeAnswer::Refused(error)),
            },
            Edit::ResumeRestore(_, mark) => {
                let number = self.topic(name.clone())?.number;
                match self.restores.get_mut(&number) {
                    Some(earlier) if earlier.backup == mark.backup => *earlier = mark,
                    _ => return Ok(ChangeAnswer::Stale),
                }
                // By the revision, the partitions refuse the events that the earlier attempt still has in flight.
                let topic = self.topic(name.clone())?;
                topic.config.revision += 1;
                topic.clone()
            }
            Edit::EndRestore(mark) => {
                self.end_restore(mark.attempt);
                return Ok(ChangeAnswer::RestoreEnded);
            }
            Edit::EndRebuild => {
                self.end_rebuild(now);
                return Ok(ChangeAnswer::RebuildEnded);
            }
            Edit::FoundGroup(topic, key, options) => {
                return self.found_group(topic, key, options).map(ChangeAnswer::GroupFounded);
            }
            Edit::ForgetGroup(key) => {
                self.groups.remove(&key);
                return Ok(ChangeAnswer::GroupForgotten);
            }
        };
        if let Some(mark) = restore {
            self.restores.insert(topic.number, mark);
        }
        if let Some(token_base @ 1..) = token_base {
            self.token_bases.insert(topic.number, token_base);
        }
        Ok(ChangeAnswer::Changed(Box::new(self.entry(name, topic))))
    }
}

fn hash_of(topic: &Topic) -> Hash {
    Hash::of(&codec::encode(topic))
}

#[cfg(test)]
mod tests {
    use super::{CatalogCommand, CatalogError, CatalogState, ChangeAnswer, TopicChange, codec};
    use crate::events::TopicConfig;

    use crate::model::Feature;
    use chronon_core::types::Timestamp;

    #[test]
    fn the_second_of_two_changes_from_one_read_is_not_applied() {
        let mut state = CatalogState::default();
        let read = state.create("a".into(), 1, TopicConfig::default()).expect("a new topic");
        let alter = |state: &mut CatalogState, pending_max| {
            let config = TopicConfig { pending_max, ..read.config.clone() };
            let change = TopicChange::from(CatalogCommand::Alter { name: "a".into(), config });
            let answer = state.apply(&change.unless_changed(&read).body(), Timestamp::default())?;
            Ok(match codec::decode(&answer).expect("an answer") {
                ChangeAnswer::Changed(entry) => Some(entry.topic.config.pending_max),
                _ => None,
            })
        };
        assert_eq!(alter(&mut state, 7), Err(CatalogError::Malformed), "an earlier build refuses it too");
        state.schema = Feature::TaggedForm.first_schema();
        assert_eq!(alter(&mut state, 7), Ok(Some(7)));
        assert_eq!(alter(&mut state, 8), Ok(None));
        assert_eq!(state.topic("a".into()).map(|topic| topic.config.pending_max), Ok(7));
    }
}
