//! Every command of the catalog, as one type.

use super::CatalogCommand;
use super::access::AccessCommand;
use super::change::{Edit, TopicChange};
use super::layout::LayoutCommand;
use crate::coordinator::{CoordinatorCommand, GroupStep};
use crate::model::Feature;
use crate::placement::PlacementCommand;

/// A decoded command.
pub(super) enum Command {
    Topic(CatalogCommand),
    Change(TopicChange),
    Access(AccessCommand),
    Coordinator(CoordinatorCommand),
    Layout(LayoutCommand),
    Placement(PlacementCommand),
}

impl Command {
    /// Returns the feature without which the command is malformed, as it is for an earlier build.
    pub(super) fn feature(&self) -> Option<Feature> {
        match self {
            Self::Topic(_) => None,
            Self::Change(TopicChange { edit: Edit::FoundGroup(..) | Edit::ForgetGroup(_), .. }) => {
                Some(Feature::SafeDefaults)
            }
            Self::Change(_) => Some(Feature::TaggedForm),
            Self::Access(command) if command.grants_newest_right() => Some(Feature::SafeDefaults),
            Self::Access(AccessCommand::FollowJwtKeys { .. }) => Some(Feature::JwtKeysUrl),
            Self::Access(
                AccessCommand::SetAllottedIdentity { .. } | AccessCommand::AddAllottedToken { .. },
            ) => Some(Feature::Allotments),
            Self::Access(AccessCommand::Restore(_)) | Self::Coordinator(CoordinatorCommand::Adopt { .. }) => {
                Some(Feature::WholeRestores)
            }
            Self::Coordinator(
                CoordinatorCommand::Configure { .. }
                | CoordinatorCommand::AdvertiseListeners(..)
                | CoordinatorCommand::Group(_, GroupStep::DeleteOffsets(_) | GroupStep::Heard(_)),
            ) => Some(Feature::KafkaSettings),
            Self::Access(_) => Some(Feature::AccessControl),
            Self::Coordinator(_) => Some(Feature::Coordinator),
            Self::Layout(_) => Some(Feature::Layouts),
            Self::Placement(PlacementCommand::Change { change, .. }) => Some(change.feature()),
            Self::Placement(_) => Some(Feature::Placement),
        }
    }

    /// Returns true if the command is accepted while a quorum's disks are full.
    pub(super) fn is_urgent(&self) -> bool {
        match self {
            Self::Topic(command) | Self::Change(TopicChange { edit: Edit::Topic(command), .. }) => {
                !matches!(command, CatalogCommand::Create { .. } | CatalogCommand::SetEndpoint { .. })
            }
            Self::Access(command) => command.is_urgent(),
            Self::Layout(command) | Self::Change(TopicChange { edit: Edit::Layout(command), .. }) => {
                matches!(command, LayoutCommand::Configure { .. })
            }
            Self::Change(TopicChange {
                edit: Edit::ResumeRestore(..) | Edit::EndRestore(_) | Edit::FoundGroup(..),
                ..
            }) => false,
            Self::Change(TopicChange { edit: Edit::EndRebuild | Edit::ForgetGroup(_), .. })
            | Self::Coordinator(_)
            | Self::Placement(_) => true,
        }
    }
}
