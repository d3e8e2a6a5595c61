//! Reads and changes the placement map in the catalog, over the requests port.

use std::collections::BTreeMap;

use anyhow::Context;
use chronon_broker::membership::map_command;
use chronon_core::codec;
use chronon_core::node::{Freshness, Role};
use chronon_core::types::{Blob, GroupId};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_db::placement::{Change, MapQuery, MapView, PlacementError};
use chronon_wire::status::StatusReport;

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
            report.groups.iter().any(|own| own.group == group.get() && !own.is(Role::Outside))
        });
        let addresses = holders.map(|(address, _)| address).chain(nodes.nodes.iter().copied()).collect();
        Self {
            group,
            holders: NodesArgs { nodes: addresses, last_answered: Default::default(), ..nodes.clone() },
        }
    }

    /// Reads the map, which is empty while placement is off.
    pub(crate) fn read(&self, freshness: Freshness) -> anyhow::Result<MapView> {
        let query = BuiltinQuery::placement(MapQuery::Full);
        let read = self.holders.connector().query(&self.holders.client(), self.group, &query, freshness);
        let (_, view): (_, BuiltinView) = read.context("cannot read the placement from the catalog")?;
        Ok(view.placement().unwrap_or_default())
    }

    /// Executes an encoded command, and decodes its answer.
    pub(crate) fn execute<T: codec::wire::Decode<()>>(&self, body: Vec<u8>) -> anyhow::Result<T> {
        let (_, answer) = self.holders.session().ask(self.group, Blob::from(body))?;
        Ok(codec::decode(answer.as_slice())?)
    }

    /// Records a change. A refusal is a [`PlacementError`]. Only the change that turns placement on needs `reports`.
    pub(crate) fn change(&self, change: &Change, reports: &[&StatusReport]) -> anyhow::Result<()> {
        Ok(self.execute::<Result<(), PlacementError>>(map_command(change, reports).body())??)
    }
}

/// Like [`Survey::of_all`], and also reads the map if some group is not on every node.
pub(super) fn survey(nodes: &NodesArgs) -> Survey {
    let mut survey = Survey::of_all(nodes);
    let known = survey.reports().map(|report| report.peers.len() + 1).max().unwrap_or_default();
    if survey.groups().iter().any(|(_, group)| group.members.len() < known) {
        match Catalog::find(&survey, nodes).and_then(|catalog| catalog.read(Freshness::Stale)) {
            Ok(view) => survey.map = view.map,
            Err(error) => {
                tracing::debug!("{error:#}");
                survey.is_catalog_down = is_catalog_down(&survey, &kinds::of(&survey));
            }
        }
    }
    survey
}

/// Returns true if the cluster has events, no running group is its catalog, and a node is down.
pub(super) fn is_catalog_down(survey: &Survey, kinds: &BTreeMap<u32, &str>) -> bool {
    let is_other = |group| kinds.get(&group).is_some_and(|kind| *kind != "catalog");
    kinds.values().any(|kind| *kind == "events")
        && survey.groups().iter().all(|(_, group)| is_other(group.group))
        && survey.reports().flat_map(|report| &report.peers).any(|peer| !survey.is_up(peer.node))
}
