//! The catalog's commands that split partitions, and give topics settings or groups of their own.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Layout, Split};
use crate::catalog::{CatalogError, CatalogState, PARTITIONS_MAX, Topic};
use crate::events::{KeyHalf, SPLIT_DEPTH_MAX, TopicConfig};
use crate::placement::PlacementError;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{Protocol, u64_of};

/// A command of the catalog's schema 2. Its log form is [`LayoutCommand::body`], and its answer is a
/// `Result<(Topic, Layout), LayoutError>`. Each command is safe to repeat.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum LayoutCommand {
    /// Creates a topic, and a group for each of its partitions.
    CreateDedicated {
        /// Its name.
        name: String,
        /// The number of partitions.
        partitions: u32,
        /// Its configuration.
        config: TopicConfig,
        /// The protocol of the groups. `None` selects that of the cluster's first `events` group.
        protocol: Option<Protocol>,
    },
    /// Records splits as pending, and chooses the groups of their children.
    BeginSplit {
        /// The topic's name.
        name: String,
        /// The topic's number.
        number: u32,
        /// The number of partitions before these splits.
        from: u32,
        /// The positions of the partitions to split, in ascending order.
        parents: Vec<u32>,
        /// As in [`KeyHalf`].
        moves_keys: bool,
    },
    /// Puts pending splits in force, after their parents have committed their fences.
    EndSplit {
        /// The topic's name.
        name: String,
        /// The topic's number.
        number: u32,
        /// The number of partitions before these splits.
        from: u32,
    },
    /// Creates a topic with [`Layout::settings`]. An existing topic is an error.
    CreateWithSettings {
        /// Its name.
        name: String,
        /// The number of partitions.
        partitions: u32,
        /// Its configuration.
        config: TopicConfig,
        /// Its settings.
        settings: BTreeMap<String, String>,
    },
    /// Replaces a topic's configuration and settings.
    Configure {
        /// The topic's name.
        name: String,
        /// The topic's number.
        number: u32,
        /// The new configuration, with the revision of the one that it replaces.
        config: TopicConfig,
        /// The new settings.
        settings: BTreeMap<String, String>,
    },
}

/// The reason that the catalog refused a [`LayoutCommand`]. The state is unchanged.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode, thiserror::Error)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum LayoutError {
    /// The topic is unknown or invalid.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// The cluster cannot found the groups.
    #[error("cannot give each partition a group of its own: {0}")]
    Placement(#[from] PlacementError),
    /// The topic exists with other groups.
    #[error(
        "topic {0} already exists without dedicated groups of this protocol, and partitions cannot change their groups"
    )]
    OtherGroups(String),
    /// Another split came first.
    #[error(
        "the topic's partition count is {actual}, and not {expected} as this split expects; describe the topic, and split it again if necessary"
    )]
    OtherCount {
        /// The count in the command.
        expected: u32,
        /// The count after all splits that have begun.
        actual: u32,
    },
    /// An earlier split is not in force yet.
    #[error("an earlier split of the topic has not finished; try again")]
    Pending,
    /// The parents are not distinct partitions of the topic in ascending order.
    #[error("a split needs one or more partitions of its topic, each named once")]
    BadParents,
    /// The topic would have too many partitions.
    #[error("the split would give the topic {0} partitions, and the limit is {PARTITIONS_MAX}; split fewer")]
    TooWide(u64),
    /// A partition's keys cannot be halved again.
    #[error(
        "the keys of the partition at position {0} have been halved {SPLIT_DEPTH_MAX} times, which is the limit; split another"
    )]
    TooDeep(u32),
    /// The configuration has another revision.
    #[error("the topic was changed concurrently; try again")]
    OtherRevision,
}

impl CatalogState {
    pub(in crate::catalog) fn change_layout(
        &mut self,
        command: LayoutCommand,
    ) -> Result<(Topic, Layout), LayoutError> {
        let (name, topic, layout) = match command {
            LayoutCommand::CreateDedicated { name, partitions, config, protocol } => {
                return self.create_dedicated(name, partitions, config, protocol);
            }
            LayoutCommand::BeginSplit { name, number, from, parents, moves_keys } => {
                let (topic, mut layout) = self.laid_out(&name, number)?;
                if !layout.has_begun(from, &parents, moves_keys) {
                    layout.pending = layout.plan((from, topic.partitions), &parents, moves_keys)?;
                    let children = from..layout.planned_count(from);
                    match layout.dedicated {
                        Some(protocol) => {
                            let groups = self.placement.found_dedicated(children.end - from, protocol)?;
                            layout.groups.extend(children.zip(groups));
                        }
                        None => self.route(number, &mut layout, children),
                    }
                }
                (name, topic, layout)
            }
            LayoutCommand::CreateWithSettings { name, partitions, config, settings } => {
                return self.create_new(name, partitions, config, settings);
            }
            LayoutCommand::Configure { name, number, config, settings } => {
                let (topic, layout) = self.laid_out(&name, number)?;
                if config.revision != topic.config.revision {
                    return Err(LayoutError::OtherRevision);
                }
                let config = TopicConfig { revision: config.revision + 1, ..config };
                (name, Topic { config, ..topic }, Layout { settings, ..layout })
            }
            LayoutCommand::EndSplit { name, number, from } => {
                let (mut topic, mut layout) = self.laid_out(&name, number)?;
                if topic.partitions == from {
                    topic.partitions = layout.planned_count(from);
                    layout.splits.append(&mut layout.pending);
                }
                (name, topic, layout)
            }
        };
        self.topics.insert(name, topic.clone());
        self.layouts.insert(topic.number, layout.clone());
        Ok((topic, layout))
    }

    fn create_new(
        &mut self,
        name: String,
        partitions: u32,
        config: TopicConfig,
        settings: BTreeMap<String, String>,
    ) -> Result<(Topic, Layout), LayoutError> {
        if let Some(Topic { partitions, .. }) = self.check_new(&name, partitions)? {
            return Err(CatalogError::Exists { name, partitions }.into());
        }
        let mut layout = Layout { settings, ..Layout::default() };
        self.route(self.last_number + 1, &mut layout, 0..partitions);
        Ok((self.insert_new(name, partitions, config, layout.clone()), layout))
    }

    fn create_dedicated(
        &mut self,
        name: String,
        partitions: u32,
        config: TopicConfig,
        protocol: Option<Protocol>,
    ) -> Result<(Topic, Layout), LayoutError> {
        if let Some(topic) = self.check_new(&name, partitions)? {
            let layout = self.layout(topic.number);
            let is_same = layout.dedicated.is_some_and(|has| protocol.is_none_or(|wanted| has == wanted));
            return if is_same { Ok((topic, layout)) } else { Err(LayoutError::OtherGroups(name)) };
        }
        let groups = self.placement.found_dedicated(partitions, protocol)?;
        let dedicated = groups.first().map(|first| self.placement.groups[first].protocol);
        let layout = Layout { groups: (0..).zip(groups).collect(), dedicated, ..Layout::default() };
        Ok((self.insert_new(name, partitions, config, layout.clone()), layout))
    }

    fn laid_out(&mut self, name: &str, number: u32) -> Result<(Topic, Layout), CatalogError> {
        let topic = self.topic(name.into())?.clone();
        if topic.number != number {
            return Err(CatalogError::UnknownTopic(name.into()));
        }
        Ok((topic, self.layout(number)))
    }
}

impl Layout {
    /// Returns true if an earlier command has begun these splits.
    fn has_begun(&self, from: u32, parents: &[u32], moves_keys: bool) -> bool {
        let later = self.splits.iter().chain(&self.pending).skip_while(|split| split.child != from);
        let begun = later.take(parents.len()).map(|split| (split.parent, split.half.moves_keys));
        !parents.is_empty() && begun.eq(parents.iter().map(|parent| (*parent, moves_keys)))
    }

    fn plan(
        &self,
        (from, partitions): (u32, u32),
        parents: &[u32],
        moves_keys: bool,
    ) -> Result<Vec<Split>, LayoutError> {
        let actual = self.planned_count(partitions);
        let after = u64::from(from) + u64_of(parents.len());
        if from != actual {
            return Err(LayoutError::OtherCount { expected: from, actual });
        }
        if !self.pending.is_empty() {
            return Err(LayoutError::Pending);
        }
        if !parents.is_sorted_by(|one, next| one < next) || parents.last().is_none_or(|last| *last >= from) {
            return Err(LayoutError::BadParents);
        }
        if after > u64::from(PARTITIONS_MAX) {
            return Err(LayoutError::TooWide(after));
        }
        let split = |(&parent, child)| match self.depth(parent) {
            SPLIT_DEPTH_MAX.. => Err(LayoutError::TooDeep(parent)),
            bit => Ok(Split { parent, child, half: KeyHalf { bit, moves_keys } }),
        };
        parents.iter().zip(from..).map(split).collect()
    }
}
