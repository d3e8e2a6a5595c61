//! Counts the features and calls that runs used under faults, and the checks that they waived.
//!
//! A run is under faults from the first planned fault that strikes until the healing phase.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use chronon_broker::api::Request;
use serde::{Deserialize, Serialize};

use crate::config::Feature;

/// The usage of one run.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Usage {
    /// The features that did work under faults.
    pub features: BTreeSet<Feature>,
    /// The calls that succeeded under faults, or sent an item of their stream.
    pub calls: BTreeSet<Cow<'static, str>>,
    /// The number of times that each check was switched off or excused.
    pub waivers: BTreeMap<Cow<'static, str>, u64>,
}

impl Usage {
    pub(crate) fn merge(&mut self, other: &Self) {
        self.features.extend(&other.features);
        self.calls.extend(other.calls.iter().cloned());
        for (waiver, count) in &other.waivers {
            *self.waivers.entry(waiver.clone()).or_default() += count;
        }
    }
}

/// The usage of many runs.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct UsageTally {
    runs: u64,
    runs_by_feature: BTreeMap<Feature, u64>,
    total: Usage,
}

impl UsageTally {
    pub(crate) fn add(&mut self, run: &Usage) {
        self.runs += 1;
        for feature in &run.features {
            *self.runs_by_feature.entry(*feature).or_default() += 1;
        }
        self.total.merge(run);
    }

    /// Returns every feature with the share of the runs in which it did work under faults.
    pub(crate) fn feature_shares(&self) -> impl Iterator<Item = (Feature, f64)> {
        Feature::all().map(|feature| {
            let runs = self.runs_by_feature.get(&feature).copied().unwrap_or_default();
            (feature, runs as f64 / self.runs.max(1) as f64)
        })
    }

    /// Returns the calls of the broker's table that no run made under faults.
    pub(crate) fn unused_calls(&self) -> Vec<&'static str> {
        Request::NAMES.iter().copied().filter(|name| !self.total.calls.contains(*name)).collect()
    }

    pub(crate) fn waivers(&self) -> &BTreeMap<Cow<'static, str>, u64> {
        &self.total.waivers
    }
}

#[cfg(test)]
mod tests {
    use super::{Feature, Request, Usage, UsageTally};

    #[test]
    fn a_tally_counts_runs_for_features_and_adds_up_waivers() {
        let run = Usage {
            features: [Feature::Cron].into(),
            calls: ["Publish".into()].into(),
            waivers: [("a check".into(), 3)].into(),
        };
        let mut tally = UsageTally::default();
        [&run, &run, &Usage::default(), &Usage::default()].into_iter().for_each(|usage| tally.add(usage));
        let used: Vec<_> = tally.feature_shares().filter(|(_, share)| *share > 0.0).collect();
        assert_eq!(used, [(Feature::Cron, 0.5)]);
        assert_eq!(tally.waivers()["a check"], 6);
        let unused = tally.unused_calls();
        assert_eq!(unused.len(), Request::NAMES.len() - 1);
        assert!(!unused.contains(&"Publish"));
    }
}
