//! Describes faults for the explanation and the HTML report.

use chronon_core::collections::sorted::SortedSet;

use crate::config::Setup;
use crate::env::net::Endpoint;
use crate::faults::plan::kind::FaultKind;
use crate::faults::roles::{Role, node_text};
use crate::units::show_span;

/// Returns the fault's trace text, or a sentence if the fault isolates exactly one node.
pub(super) fn describe(fault: &FaultKind, config: &Setup) -> String {
    let FaultKind::Cut { links, for_ns } = fault else { return fault.to_string() };
    let cut: SortedSet<(Endpoint, Endpoint)> = links.iter().copied().collect();
    let nodes: Vec<Endpoint> = config.nodes.iter().copied().map(Endpoint::Node).collect();
    let clients = config.client_ids().into_iter().map(Endpoint::Client);
    let everyone: Vec<Endpoint> = nodes.iter().copied().chain(clients).collect();
    let role = fault.clone().nodes_mut().into_iter().find_map(|node| Role::of(*node)).map(Role::id);
    for (peers, from) in [(&everyone, ""), (&nodes, " from the other nodes")] {
        for node in config.nodes.iter().chain(&role) {
            let end = Endpoint::Node(*node);
            let others = peers.iter().filter(|peer| **peer != end);
            if cut == others.flat_map(|peer| [(end, *peer), (*peer, end)]).collect() {
                return format!("{} is cut off{from} for {}", node_text(*node), show_span(*for_ns));
            }
        }
    }
    fault.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forgetful::failing;
    use crate::time::SECOND;

    #[test]
    fn only_a_cut_of_all_links_of_a_node_is_called_cut_off() {
        let (_, config) = failing();
        let node = |index: usize| Endpoint::Node(config.nodes[index]);
        let isolating = |peers: &[Endpoint]| FaultKind::Cut {
            links: peers.iter().flat_map(|peer| [(node(2), *peer), (*peer, node(2))]).collect(),
            for_ns: SECOND,
        };
        let mut peers = vec![node(0), node(1)];
        assert_eq!(describe(&isolating(&peers), &config), isolating(&peers).to_string());
        peers.push(node(3));
        assert_eq!(describe(&isolating(&peers), &config), "node 3 is cut off from the other nodes for 1s");
        peers.extend(config.client_ids().into_iter().map(Endpoint::Client));
        assert_eq!(describe(&isolating(&peers), &config), "node 3 is cut off for 1s");
    }
}
