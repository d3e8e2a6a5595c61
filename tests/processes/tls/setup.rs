//! Runs commands and nodes in a test's folder, in which `chronon tls` keeps its files.
//!
//! A holder is the path of a certificate in that folder without its extension, such as `tls/admin`.

use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::Duration;

use chronon::client::Connector;
use chronon_lab::local_cluster::LocalCluster;
use chronon_wire::status::SecurityReport;
use chronon_wire::tls;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::common::folder::{CHRONON, Folder};

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// The flags of the administrator that `tls init` creates.
pub(super) const AS_ADMIN: &str =
    "--tls-ca tls/ca.pem --tls-certificate tls/admin.pem --tls-key tls/admin.key";

pub(super) fn command(folder: &Folder, line: &str) -> Command {
    let mut command = Command::new(CHRONON);
    command.current_dir(folder.path()).args(line.split_whitespace());
    command
}

/// Returns the standard output of a command that must succeed.
pub(super) fn run(folder: &Folder, line: &str) -> String {
    let Output { status, stdout, stderr } = command(folder, line).output().unwrap();
    assert!(status.success(), "{line}: {}", String::from_utf8_lossy(&stderr));
    String::from_utf8(stdout).unwrap()
}

/// Checks that a command fails and prints `reason`.
pub(super) fn assert_refused(folder: &Folder, line: &str, reason: &str) {
    let Output { status, stdout, stderr } = command(folder, line).output().unwrap();
    let printed = String::from_utf8([stdout, stderr].concat()).unwrap();
    assert!(!status.success() && printed.contains(reason), "{line}: expected `{reason}` in: {printed}");
}

/// Returns a holder's certificate, its key, and the authorities of its directory.
pub(super) fn files_of(folder: &Folder, holder: &str) -> [PathBuf; 3] {
    let path = folder.path().join(holder);
    [path.with_extension("pem"), path.with_extension("key"), path.with_file_name("ca.pem")]
}

/// Gives a node the files of `holder` for `port`, which is `node`, `grpc` or `http`.
pub(super) fn give(cluster: &mut LocalCluster, index: usize, port: &str, folder: &Folder, holder: &str) {
    let keys = ["certificate", "key", if port == "node" { "ca" } else { "client-ca" }];
    let flags = keys.iter().zip(files_of(folder, holder));
    cluster.remove_serve_flags(index, &format!("--{port}-"));
    cluster.add_serve_flags(index, flags.map(|(key, path)| format!("--{port}-{key}={}", path.display())));
}

/// Runs `tls init`, and gives each node its own certificate for each of `ports`.
pub(crate) fn protect(mut cluster: LocalCluster, folder: &Folder, ports: &[&str]) -> LocalCluster {
    run(folder, "tls init");
    for index in 0..cluster.size() {
        for port in ports {
            give(&mut cluster, index, port, folder, &format!("tls/node-{}", index + 1));
        }
    }
    cluster.set_connector(connector(folder, "tls/admin"));
    cluster
}

pub(crate) fn connector(folder: &Folder, holder: &str) -> Connector {
    let [certificate, key, authorities] = files_of(folder, holder);
    Connector::tls(&authorities, Some((&certificate, &key))).unwrap()
}

pub(super) fn security(connector: &Connector, address: SocketAddr) -> Option<SecurityReport> {
    Some(connector.status_with_consensus(address, TIMEOUT).ok()?.1.security().clone())
}

/// Returns an ordinary TLS client's configuration, which trusts `tls/ca.pem` and checks host names.
pub(super) fn client_config(folder: &Folder, holder: Option<&str>) -> ClientConfig {
    let roots = tls::authorities(&folder.path().join("tls/ca.pem")).unwrap();
    let files = holder.map(|holder| files_of(folder, holder));
    tls::client(roots, files.as_ref().map(|[certificate, key, _]| (certificate.as_path(), key.as_path())))
        .unwrap()
}

pub(super) fn dial(config: ClientConfig, address: SocketAddr) -> StreamOwned<ClientConnection, TcpStream> {
    StreamOwned::new(ClientConnection::new(Arc::new(config), address.ip().into()).unwrap(), plain(address))
}

pub(super) fn plain(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
}
