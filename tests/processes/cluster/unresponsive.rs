//! A node that takes connections and answers nothing is waited for once.

use std::net::TcpListener;

use chronon::client::{self, ClientConfig, ClientError};
use chronon_core::kernel::DeadQuery;
use chronon_core::node::{AdminOp, AdminRequest, Freshness};
use chronon_core::types::{GroupId, NodeId};

use crate::folder::Folder;
use crate::support::cluster_of_three;

#[test]
fn questions_and_orders_begin_with_who_answered_last() {
    let folder = Folder::new("silent");
    let cluster = cluster_of_three(&folder);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    silent.set_nonblocking(true).unwrap();
    let calls_of_the_silent = |ask: &dyn Fn(&ClientConfig)| {
        let config = ClientConfig::new([vec![silent.local_addr().unwrap()], cluster.addresses()].concat());
        (0..4).for_each(|_| ask(&config));
        silent.incoming().map_while(Result::ok).count()
    };
    let group = GroupId::new(2);
    let question = |config: &ClientConfig| {
        client::query_dead(config, group, &DeadQuery::List { after: None }, Freshness::Stale).unwrap();
    };
    let order = |config: &ClientConfig| {
        let answer = client::order(config, AdminRequest { group, deed: AdminOp::Lead(NodeId::new(9)) });
        assert!(matches!(answer, Err(ClientError::Declined { .. })), "{answer:?}");
    };
    assert_eq!(calls_of_the_silent(&question), 1);
    // An election may have an order go round once more.
    assert!(calls_of_the_silent(&order) < 4);
}
