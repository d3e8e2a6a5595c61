//! Reads the placement map from the catalog, over the requests port.

use anyhow::Context;
use chronon_core::builtin::{BuiltinQuery, BuiltinView};
use chronon_core::node::Freshness;
use chronon_core::placement::{MapQuery, MapView};
use chronon_core::types::GroupId;

use super::kinds;
use super::survey::Survey;
use crate::args::NodesArgs;

/// The catalog's group, and the nodes that answered with a replica of it.
pub(crate) struct Catalog {
    pub group: GroupId,
    pub holders: NodesArgs,
}

impl Catalog {
    pub(crate) fn find(survey: &Survey, nodes: &NodesArgs) -> anyhow::Result<Self> {
        let (group, _) = kinds::of(survey).into_iter().find(|(_, kind)| *kind == "catalog").context(
            "no node that answers runs the group of kind `catalog`, which stores the placement; check --nodes, \
             --token and `chronon status`",
        )?;
        Ok(Self::at(survey, nodes, GroupId::new(group)))
    }

    pub(crate) fn at(survey: &Survey, nodes: &NodesArgs, group: GroupId) -> Self {
        let holders = survey.own().filter(|(_, report)| {
            report.groups.iter().any(|own| own.group == group.get() && own.role != "outside")
        });
        let addresses = holders.map(|(address, _)| address).chain(nodes.nodes.iter().copied()).collect();
        Self {
            group,
            holders: NodesArgs { nodes: addresses, last_answered: Default::default(), ..nodes.clone() },
        }
    }

    /// Reads the map. A node of an earlier release has an empty one.
    pub(crate) fn read(&self, freshness: Freshness) -> anyhow::Result<MapView> {
        let query = BuiltinQuery::placement(MapQuery::Full);
        let read = self.holders.connector().query(&self.holders.client(), self.group, &query, freshness);
        let (_, view): (_, BuiltinView) = read.context("cannot read the placement from the catalog")?;
        Ok(view.placement().unwrap_or_default())
    }
}

/// Returns the map of a cluster that is known to use placement.
pub(crate) fn of(survey: &Survey, nodes: &NodesArgs) -> Option<MapView> {
    let read = Catalog::find(survey, nodes).and_then(|catalog| catalog.read(Freshness::Stale));
    read.inspect_err(|error| tracing::debug!("{error:#}")).ok().filter(|view| view.map.settings.is_some())
}
