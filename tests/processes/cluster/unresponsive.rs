//! A client waits only once for a node that accepts connections but never responds.

use std::net::TcpListener;

use chronon::client::{ClientConfig, ClientError, Connector};
use chronon_core::kernel::DeadQuery;
use chronon_core::node::{AdminOp, AdminRequest, Freshness};
use chronon_core::types::{GroupId, NodeId};

use crate::common::folder::Folder;
use crate::common::launch::cluster_of_three;

#[test]
fn queries_and_admin_requests_start_at_the_node_that_last_responded() {
    let folder = Folder::new("silent");
    let cluster = cluster_of_three(&folder);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    silent.set_nonblocking(true).unwrap();
    let connections_to_silent_node = |ask: &dyn Fn(&ClientConfig)| {
        let config = ClientConfig::new([vec![silent.local_addr().unwrap()], cluster.addresses()].concat());
        (0..4).for_each(|_| ask(&config));
        silent.incoming().map_while(Result::ok).count()
    };
    let group = GroupId::new(2);
    let question = |config: &ClientConfig| {
        Connector::default()
            .query_dead(config, group, &DeadQuery::List { after: None }, Freshness::Stale)
            .unwrap();
    };
    let order = |config: &ClientConfig| {
        let answer =
            Connector::default().order(config, AdminRequest { group, deed: AdminOp::Lead(NodeId::new(9)) });
        assert!(matches!(answer, Err(ClientError::Declined { .. })), "{answer:?}");
    };
    assert_eq!(connections_to_silent_node(&question), 1);
    // An election may make an admin request try all nodes once more.
    assert!(connections_to_silent_node(&order) < 4);
}
