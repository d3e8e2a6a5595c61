//! The background work of a self-managed node: it renews its certificate, and tells the cluster its address and zone.

use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use chronon_core::engine::Identity;
use chronon_core::node::Freshness;
use chronon_core::types::{ClusterId, NodeId};
use chronon_db::placement::Change;
use chronon_server::net::peer_resolver::Place;
use chronon_server::net::tls::NodeTls;

use super::certificate;
use super::folder::{CERTIFICATE, DEPARTED, Folder, read_authority};
use super::settings::Machine;
use crate::args::NodesArgs;
use crate::serve::reachable;
use crate::status::map::Catalog;
use crate::status::survey::Survey;

#[derive(Debug)]
pub(crate) struct Upkeep {
    folder: Folder,
    cluster: ClusterId,
    node: NodeId,
    machine: Machine,
    /// Only through these can a node learn that it has left, because no peer links to it then.
    seeds: Vec<Place>,
    is_announced: bool,
}

impl Upkeep {
    /// Gives the node a certificate to start with.
    pub(super) fn prepare(
        folder: Folder,
        identity: &Identity,
        machine: Machine,
        seeds: Vec<Place>,
    ) -> anyhow::Result<Self> {
        let Identity { cluster, node, .. } = *identity;
        certificate::load_authority(&folder.path)?;
        match certificate::renew_if_due(&folder, node, &machine.hosts) {
            // A node must start on a full disk, so that data can be deleted.
            Err(error) if folder.path.join(CERTIFICATE).exists() => {
                tracing::warn!("{RENEWAL_FAILED}: {error:#}")
            }
            renewed => renewed?,
        }
        Ok(Self { folder, cluster, node, machine, seeds, is_announced: false })
    }

    /// Lets the node admit others, and starts a thread that runs until the process ends.
    pub(in crate::serve) fn start(mut self, tls: &NodeTls) -> anyhow::Result<()> {
        tls.offer_authority(read_authority(&self.folder.path)?);
        let mut logged = Vec::new();
        let work = move || {
            loop {
                thread::sleep(INTERVAL);
                let results = [
                    certificate::renew_if_due(&self.folder, self.node, &self.machine.hosts)
                        .context(RENEWAL_FAILED),
                    self.announce().context("cannot confirm this node's address yet"),
                ];
                let failures: Vec<String> =
                    results.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
                for failure in failures.iter().filter(|failure| !logged.contains(*failure)) {
                    tracing::warn!("{failure}");
                }
                logged = failures;
            }
        };
        thread::Builder::new().name("upkeep".to_owned()).spawn(work).context("cannot start a thread")?;
        Ok(())
    }

    fn announce(&mut self) -> anyhow::Result<()> {
        if self.is_announced {
            return Ok(());
        }
        let node = self.node;
        let seeds = self.seeds.iter().filter_map(|seed| seed.find().ok());
        let addresses = seeds.chain([reachable(self.machine.requests)]).collect();
        let nodes = NodesArgs::of(addresses, certificate::connector(&self.folder)?);
        let catalog = Catalog::find(&Survey::of_connected(&nodes), &nodes)?;
        let map = catalog.read(Freshness::Linearizable)?.map;
        let is_own = map.groups.values().all(|group| group.init.cluster == self.cluster);
        anyhow::ensure!(
            is_own && map.is_enabled(),
            "the catalog that answers is still starting, or of another cluster"
        );
        let Some(entry) = map.nodes.get(&node) else {
            tracing::error!(%node, "this node has left the cluster; delete its data directory, and join again");
            self.folder.write(DEPARTED, "")?;
            // The node holds no replica, so there is nothing to hand over.
            std::process::exit(1);
        };
        let address = self.machine.peer_address()?;
        if entry.address != address {
            catalog.change(&Change::Readdress { node, address: address.clone() }, &[])?;
            tracing::info!(address, "the cluster has this node's new address");
        }
        if let Some(zone) = self.machine.zone.clone().filter(|zone| *zone != entry.zone) {
            let zones = vec![(node, zone)];
            let change = Change::Configure {
                replicas: None,
                replicas_per_node: None,
                replace_after: None,
                move_rate: None,
                zones,
            };
            catalog.change(&change, &[])?;
        }
        self.is_announced = true;
        Ok(())
    }
}

const RENEWAL_FAILED: &str = "cannot renew the node's certificate";
const INTERVAL: Duration = Duration::from_secs(2);
