//! Collects the status reports of a cluster, starting from the addresses that the user gave.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use chronon_client::{ClientError, Connector};
use chronon_core::node::Role;
use chronon_core::types::Protocol;
use chronon_db::placement::Map;
use chronon_wire::status::{ConsensusReport, GroupReport, PeerReport, StatusReport};

use crate::args::NodesArgs;

/// The result of asking each address: first those that were given, then the discovered peers.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub answers: Vec<(SocketAddr, Result<StatusReport, ClientError>)>,
    /// The consensus report from each address that answered.
    pub consensus: BTreeMap<SocketAddr, ConsensusReport>,
    /// The connector that reached them.
    pub connector: Connector,
    /// The placement map, if it was needed to know all groups. Otherwise it is empty.
    pub map: Map,
    /// True if the map was needed, and all holders of the catalog are down.
    pub is_catalog_down: bool,
}

impl Survey {
    /// Asks the given nodes, and every peer whose address they know.
    ///
    /// A discovered peer gets a quarter of the timeout, because its host may be down, or its
    /// address may be reachable only from inside the cluster.
    pub(crate) fn of_all(nodes: &NodesArgs) -> Self {
        Self::take(nodes, nodes.timeout() / 4, |_| true)
    }

    /// Asks the given nodes, and the peers that they are connected to.
    pub(crate) fn of_connected(nodes: &NodesArgs) -> Self {
        Self::take(nodes, nodes.timeout(), |peer| peer.linked)
    }

    fn take(nodes: &NodesArgs, peer_timeout: Duration, is_wanted: fn(&PeerReport) -> bool) -> Self {
        let mut survey = Self { connector: nodes.connector().clone(), ..Self::default() };
        survey.ask(&nodes.nodes, nodes.timeout());
        loop {
            let peers = survey.reports().flat_map(|report| &report.peers);
            let new: BTreeSet<SocketAddr> = peers
                .filter(|peer| is_wanted(peer) && survey.report_of(peer.node).is_none())
                .filter_map(|peer| peer.requests.as_ref()?.parse().ok())
                .filter(|address| survey.answers.iter().all(|(asked, _)| asked != address))
                .collect();
            if new.is_empty() {
                return survey;
            }
            survey.ask(&Vec::from_iter(new), peer_timeout);
        }
    }

    /// Asks all addresses at once, so that unresponsive nodes cost one timeout together.
    fn ask(&mut self, addresses: &[SocketAddr], timeout: Duration) {
        let connector = &self.connector;
        thread::scope(|scope| {
            let ask =
                |&address| scope.spawn(move || (address, connector.status_with_consensus(address, timeout)));
            for asking in addresses.iter().map(ask).collect::<Vec<_>>() {
                let (address, answer) =
                    asking.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                let answer = answer.map(|(report, consensus)| {
                    self.consensus.insert(address, consensus);
                    report
                });
                self.answers.push((address, answer));
            }
        });
    }

    /// Returns every report with its address, including reports from another cluster.
    pub(crate) fn answered(&self) -> impl Iterator<Item = (SocketAddr, &StatusReport)> + Clone {
        self.answers.iter().filter_map(|(address, answer)| Some((*address, answer.as_ref().ok()?)))
    }

    /// Returns the reports from the cluster of the first node that answered, with their addresses.
    pub(crate) fn own(&self) -> impl Iterator<Item = (SocketAddr, &StatusReport)> + Clone {
        let cluster = self.answered().next().map(|(_, first)| &first.cluster);
        self.answered().filter(move |(_, report)| Some(&report.cluster) == cluster)
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = &StatusReport> + Clone {
        self.own().map(|(_, report)| report)
    }

    pub(crate) fn report_of(&self, node: u64) -> Option<&StatusReport> {
        self.reports().find(|report| report.node == node)
    }

    /// Returns true if the node answered, or a node that answered is connected to it.
    pub(crate) fn is_up(&self, node: u64) -> bool {
        self.reports().any(|report| report.reaches(node))
    }

    /// Returns the node's requests address: the one at which it answered, or else its last known.
    pub(crate) fn address_of(&self, node: u64) -> Option<String> {
        let answered = self.own().find(|(_, report)| report.node == node);
        answered.map(|(address, _)| address.to_string()).or_else(|| {
            let peers = self.reports().flat_map(|report| &report.peers);
            peers.filter(|peer| peer.node == node).find_map(|peer| peer.requests.clone())
        })
    }

    /// Returns each group's report from the replica in the highest view, preferring the primary.
    /// The node's id comes with it if that replica is the primary.
    pub(crate) fn groups(&self) -> Vec<(Option<u64>, &GroupReport)> {
        let mut newest: BTreeMap<u32, (Option<u64>, &GroupReport)> = BTreeMap::new();
        for report in self.reports() {
            for group in &report.groups {
                let primary = (group.is(Role::Primary)).then_some(report.node);
                let known = newest.entry(group.group).or_insert((primary, group));
                if (group.view, primary.is_some()) >= (known.1.view, known.0.is_some()) {
                    *known = (primary, group);
                }
            }
        }
        newest.into_values().collect()
    }

    /// Returns a group's protocol, according to the first node that runs the group.
    pub(crate) fn protocol(&self, group: u32) -> Protocol {
        let host = self.own().find(|(_, report)| report.groups.iter().any(|own| own.group == group));
        host.map(|(address, _)| self.consensus[&address].protocol(group)).unwrap_or_default()
    }

    /// Returns the first node that refuses a link with `node`, and its reason.
    pub(crate) fn refusal_of(&self, node: u64) -> Option<(u64, &str)> {
        self.own().find_map(|(address, report)| {
            let (_, reason) = self.consensus[&address].refusals().find(|(peer, _)| *peer == node)?;
            Some((report.node, reason))
        })
    }

    /// Returns the survey if any node answered, or else the last error.
    pub(crate) fn require_an_answer(mut self) -> Result<Self, ClientError> {
        if self.answered().next().is_some() {
            return Ok(self);
        }
        Err(self.answers.pop().and_then(|(_, answer)| answer.err()).unwrap_or(ClientError::NoAddress))
    }
}
