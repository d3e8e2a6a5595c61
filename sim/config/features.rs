//! The features of a seed. Each is drawn independently of the others, so that all of them meet.
//! A profile or a range of seeds only forces a feature on.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::random::Draw;

/// A part of the product, or a kind of trouble, that only some seeds have.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Deserialize, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Feature {
    Kafka,
    Transactions,
    Placement,
    NodeChanges,
    Access,
    Backup,
    Restore,
    Webhooks,
    Cron,
    Splits,
    Upgrades,
    Wipes,
    Corruption,
    Jobs,
    Runs,
    History,
}

impl Feature {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        <Self as clap::ValueEnum>::value_variants().iter().copied()
    }

    /// Returns the percentage of the seeds with brokers that draw the feature.
    fn percent(self) -> u64 {
        match self {
            Self::Kafka => 38,
            Self::Access | Self::Webhooks => 42,
            // An occurrence counts only once a consumer has got it.
            Self::Cron => 60,
            Self::Transactions => 45,
            Self::Placement | Self::Splits => 50,
            // A restore takes many steps without a fault, so few succeed before the faults end.
            Self::Backup => 85,
            // A change needs most nodes at once, so many end only after the faults.
            Self::NodeChanges => 60,
            // Only the seeds with the generator can use it.
            Self::Jobs => 88,
            // Many runs are too short to fill an object.
            Self::History => 60,
            // The user who takes backups also restores one.
            Self::Restore => 0,
            // These add to the faults that every seed draws.
            Self::Upgrades | Self::Wipes => 10,
            Self::Corruption => 0,
            // Seeds without brokers draw it too.
            Self::Runs => 0,
        }
    }

    /// Returns the calls that the generator favours for the feature. Others have clients, operators or faults of their own.
    pub(super) fn calls(self) -> &'static [&'static str] {
        match self {
            Self::Access => &["EnableAccess", "CreateToken", "RevokeToken"],
            Self::Backup | Self::Restore => &["Backup"],
            Self::Webhooks => &["SetEndpoint", "ScheduleWebhook"],
            Self::Cron => &["SetSchedule", "UpdateSchedule"],
            Self::Splits => &["SplitTopic"],
            Self::Jobs => &["SetGroupLimits"],
            _ => &[],
        }
    }

    pub(super) fn nodes_min(self) -> usize {
        match self {
            Self::Placement | Self::Wipes | Self::Corruption => 3,
            Self::NodeChanges => 2,
            _ => 1,
        }
    }

    /// Returns true if the feature's users wait for an upgrade to end. Jobs have only the generator.
    pub(super) fn needs_current_build(self) -> bool {
        matches!(self, Self::Placement | Self::NodeChanges | Self::Jobs)
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(clap::ValueEnum::to_possible_value(self).expect("no variant is skipped").get_name())
    }
}

/// The features of a seed that has brokers.
pub(super) struct Features {
    chosen: Vec<Feature>,
    /// True if some node may run the previous build until the run ends.
    pub keeps_old_builds: bool,
}

impl Features {
    pub(super) fn draw(draw: &mut Draw, forced: &[Feature], nodes: usize) -> Self {
        let mut chosen: Vec<Feature> =
            Feature::all().filter(|feature| draw.below(100) < feature.percent()).collect();
        chosen.retain(|feature| feature.nodes_min() <= nodes);
        if forced.contains(&Feature::Wipes) || forced.contains(&Feature::Corruption) {
            // Most changes of members leave no room for those in the fault budget.
            chosen.retain(|feature| {
                !matches!(feature, Feature::Placement | Feature::NodeChanges | Feature::Wipes)
            });
        }
        chosen.extend(forced);
        Self { chosen, keeps_old_builds: false }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.chosen.contains(&feature)
    }

    /// Drops the features whose users would wait for ever.
    pub(super) fn keep_old_builds(&mut self) {
        self.chosen.retain(|feature| !feature.needs_current_build());
        self.keeps_old_builds = true;
    }
}
