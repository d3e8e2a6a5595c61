//! The schema that introduced each feature.

use crate::model::Feature;
use chronon_core::kernel::Schema;

impl Feature {
    /// A feature of the newest schema. A consensus group that has it has all others.
    pub const NEWEST: Self = Self::SafeDefaults;

    /// A feature of the oldest schema under which a node serves.
    pub const LEAST: Self = Self::TaggedForm;

    /// Returns the first schema that has the feature.
    #[inline]
    pub const fn first_schema(self) -> Schema {
        Schema(match self {
            Self::Fates
            | Self::LateAcks
            | Self::Logs
            | Self::ResumedRetention
            | Self::AccessControl
            | Self::Coordinator
            | Self::EndpointHeaders
            | Self::Layouts
            | Self::Placement => 2,
            Self::FairRetries
            | Self::GrantRuns
            | Self::IndexedChunks
            | Self::ScheduledIdsApart
            | Self::OldestFirst
            | Self::StaleSettlements
            | Self::ScheduleContinuity
            | Self::TaggedForm
            | Self::AnnouncedAccess
            | Self::JwtKeysUrl
            | Self::WholeRestores
            | Self::TimeResets
            | Self::Rebuilds
            | Self::Jobs
            | Self::KafkaSettings
            | Self::LogHolds
            | Self::Runs
            | Self::History
            | Self::StableOffsets
            | Self::GrantsAfterRetention
            | Self::HolesPassed
            | Self::RefusalsKeepOrder
            | Self::StagedIdsStay
            | Self::RecordRetention
            | Self::Allotments
            | Self::Enrolment
            | Self::TimedProducerIds => 3,
            Self::SafeDefaults => 4,
        })
    }
}

impl From<Feature> for Schema {
    #[inline]
    fn from(feature: Feature) -> Self {
        feature.first_schema()
    }
}
