//! Whole clusters over TLS: daily use, the move from plain TCP, and the rotation of certificates.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use chronon::client::{Client, ClientConfig, Connector, Reader};
use chronon_core::demos::register::{RegisterAnswer, RegisterCommand};
use chronon_core::types::Blob;
use chronon_lab::local_cluster::LocalCluster;

use super::setup::{
    AS_ADMIN, TIMEOUT, assert_refused, client_config, command, connector, dial, give, protect, run, security,
};
use crate::common::demos::Demos as _;
use crate::common::folder::{Folder, log_of};
use crate::common::launch::{nodes, started};
use crate::common::wait::{WAIT_MAX, wait_until};
use crate::support::assert_logged;
use crate::support::load::REGISTERS;

fn wait_for_tls_links(cluster: &LocalCluster, admin: &Connector) {
    for address in cluster.addresses() {
        wait_until("both links use TLS", || {
            security(admin, address).is_some_and(|it| it.tls_peers.len() == 2)
        });
    }
}

/// Runs `change` while a client writes and reads a register. No request may fail.
fn under_load(cluster: &mut LocalCluster, connector: Connector, change: impl FnOnce(&mut LocalCluster)) {
    /// Stops the client even if `change` panics.
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let mut client = Client::new(ClientConfig::new(cluster.addresses())).over(connector);
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            for number in (0_u64..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                let key = Blob::from(b"key".to_vec());
                let value = Blob::from(number.to_string().into_bytes());
                client
                    .register(REGISTERS, &RegisterCommand::Write { key: key.clone(), value: value.clone() })
                    .unwrap();
                let read = client.register(REGISTERS, &RegisterCommand::Read { key }).unwrap();
                assert_eq!(read, RegisterAnswer::Value(Some(value)));
                thread::sleep(TIMEOUT / 1000);
            }
        });
        let _stop = Stop(&is_done);
        change(cluster);
    });
}

#[test]
fn a_cluster_works_with_tls_on_every_port() {
    let folder = Folder::new("tls-everywhere");
    let cluster = started(protect(nodes(&folder, 3).with_own_groups(), &folder, &["node", "grpc", "http"]));
    wait_for_tls_links(&cluster, &connector(&folder, "tls/admin"));
    let admin = |line: &str| run(&folder, &format!("{line} --nodes {} {AS_ADMIN}", cluster.addresses()[2]));
    let status = admin("status");
    assert!(status.starts_with("healthy: 3 of 3") && status.contains("catalog"), "{status}");
    assert!(!status.contains("warning"), "{status}");
    admin("kv set colour blue");
    assert!(admin("kv get colour").contains("blue"));
    assert!(admin("log entry --consensus-group 1 --op 1 --json").contains("\"op\":1"));
    assert!(admin("effect list --json").contains("\"dead\":[]"));
    admin("cluster transfer 1 2");

    // At least two of these brokers reach the partition's primary over its requests port.
    run(&folder, "tls issue --client shop");
    let flags = AS_ADMIN.replace("admin", "client-shop");
    let at = |index, line: &str| format!("{line} --server {} {flags}", cluster.grpc_address(index));
    let client = |index, line: &str| run(&folder, &at(index, line));
    client(0, "topic create orders --partitions 1");
    let large = "0123456789".repeat(200_000);
    fs::write(folder.path().join("large"), &large).unwrap();
    for index in 0..3 {
        let input = File::open(folder.path().join("large")).unwrap();
        let output = command(&folder, &at(index, "publish orders -")).stdin(input).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(client(1, "subscribe orders --group all --count 3").matches(&large).count(), 3);

    let get = |holder| {
        let mut stream = dial(client_config(&folder, holder), cluster.http_address(0));
        let mut response = String::new();
        stream.write_all(b"GET /status HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")?;
        stream.read_to_string(&mut response).map(|_| response)
    };
    assert!(get(Some("tls/client-shop")).unwrap().contains(r#""node_tls":"require""#));
    assert!(get(None).is_err());
    assert_logged(&cluster, 0, "it presented no certificate");
}

#[test]
fn a_running_cluster_moves_to_tls_node_by_node() {
    let folder = Folder::new("tls-migration");
    let mut cluster = started(nodes(&folder, 3).with_own_groups());
    run(&folder, "tls init");
    let admin = connector(&folder, "tls/admin");
    let topic = |cluster: &LocalCluster, index, line: &str| {
        run(&folder, &format!("{line} --server {}", cluster.grpc_address(index)))
    };
    topic(&cluster, 0, "topic create orders");
    let restart = |cluster: &mut LocalCluster, index| {
        assert!(cluster.terminate(index).unwrap().unwrap().success());
        cluster.start(index).unwrap();
        cluster.wait_ready(WAIT_MAX).unwrap();
        wait_until("the node has both links", || {
            cluster.wait_ready(WAIT_MAX).unwrap()[index].peers.iter().all(|peer| peer.linked)
        });
        topic(cluster, index, "topic describe orders");
        topic(cluster, index, "publish orders hello");
    };
    under_load(&mut cluster, Connector::default(), |cluster| {
        // Node 2 first: it both dials a plain node and is dialled by one.
        for index in [1, 0, 2] {
            give(cluster, index, "node", &folder, &format!("tls/node-{}", index + 1));
            cluster.add_serve_flags(index, ["--node-tls=prefer"]);
            restart(cluster, index);
        }
        wait_for_tls_links(cluster, &admin);
        run(&folder, &format!("health --nodes {}", cluster.addresses()[0]));
    });
    cluster.set_connector(admin.clone());
    under_load(&mut cluster, admin.clone(), |cluster| {
        for index in 0..3 {
            cluster.remove_serve_flags(index, "--node-tls");
            restart(cluster, index);
        }
    });
    wait_for_tls_links(&cluster, &admin);
    assert_refused(&folder, &format!("status --nodes {}", cluster.addresses()[0]), "requires TLS");
}

#[test]
fn certificates_and_the_authority_rotate_without_a_restart() {
    let folder = Folder::new("tls-rotation");
    let mut cluster = started(protect(nodes(&folder, 3), &folder, &["node"]));
    run(&folder, "tls init --dir new --valid-for 10d");
    let read = |name: &str| fs::read(folder.path().join(name)).unwrap();
    let write = |name: &str, contents: &[u8]| {
        fs::write(folder.path().join("next"), contents).unwrap();
        fs::rename(folder.path().join("next"), folder.path().join(name)).unwrap();
    };
    let new_authority = read("new/ca.pem");
    let both = [read("tls/ca.pem"), read("new/ca.pem")].concat();
    let reloaded = |cluster: &LocalCluster, times| {
        for index in 0..3 {
            wait_until("the files are reloaded", || {
                log_of(cluster, index).matches("reloaded the node's").count() >= times
            });
        }
    };
    write("tls/ca.pem", &both);
    write("new/ca.pem", &both);
    reloaded(&cluster, 1);
    let old_admin = connector(&folder, "tls/admin");
    let new_admin = connector(&folder, "new/admin");
    let address = cluster.addresses()[0];
    let mut open = Reader::connect_over(old_admin.clone(), address, TIMEOUT).unwrap();
    let warns = |text| security(&new_admin, address).unwrap().warnings.concat().contains(text);

    under_load(&mut cluster, new_admin.clone(), |cluster| {
        let replace = |extension| {
            for node in 1..=3 {
                write(
                    &format!("tls/node-{node}.{extension}"),
                    &read(&format!("new/node-{node}.{extension}")),
                );
            }
        };
        replace("key");
        wait_until("a key without its certificate is reported", || warns("the previous ones stay in use"));
        replace("pem");
        reloaded(cluster, 2);
        assert!(warns("node-1.pem expires at"));
        assert!(open.poll().is_ok(), "a new certificate closes no connection");

        write("tls/ca.pem", &new_authority);
        reloaded(cluster, 3);
        wait_until("the old administrator is disconnected", || open.poll().is_err());
        wait_for_tls_links(cluster, &new_admin);
    });
    let refusal = old_admin.status(address, TIMEOUT).unwrap_err().to_string();
    assert!(refusal.contains("it does not trust the authority"), "{refusal}");
    assert!((0..3).any(|index| log_of(&cluster, index).contains("an authority was removed")));
}
