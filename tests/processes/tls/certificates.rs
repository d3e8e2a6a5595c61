//! The `chronon tls` commands.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use chronon_core::types::NodeId;
use chronon_wire::tls::{self, Identity};

use super::setup::{assert_refused, run};
use crate::common::folder::Folder;

fn files(folder: &Folder) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(folder.path().join("tls")).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

/// Returns a certificate's holder and hosts, and true if a server may present it.
fn read(folder: &Folder, name: &str) -> (Identity, String, bool) {
    let chain = tls::certificates(&folder.path().join(format!("tls/{name}.pem"))).unwrap();
    let roots = tls::authorities(&folder.path().join("tls/ca.pem")).unwrap();
    let hosts = tls::describe(&chain[0]).unwrap().hosts.join(" ");
    (tls::identity(&chain[0]).unwrap(), hosts, tls::verify_chain(&chain, &roots).is_ok())
}

#[test]
fn certificates_name_their_holders_and_keys_are_private() {
    let folder = Folder::new("tls-init");
    let printed = run(&folder, "tls init --node 1=A.example:9200,1=10.0.0.1,2=[fd00::2]:9200");
    let key = format!("  node_key = \"{}/tls/node-1.key\"\n", folder.path().display());
    assert!(printed.contains(&key) && printed.contains("export CHRONON_TLS_CA="), "{printed}");
    run(&folder, "tls issue --node 7");
    run(&folder, "tls issue --admin ada");
    run(&folder, "tls issue --client shop");
    let before = files(&folder);
    run(&folder, "tls renew node-1 client-shop.pem");

    let node = |id| Identity::Node(NodeId::new(id));
    for (name, holder, hosts) in [
        ("node-1", node(1), "a.example localhost 10.0.0.1 127.0.0.1 ::1"),
        ("node-2", node(2), "localhost fd00::2 127.0.0.1 ::1"),
        ("node-7", node(7), "localhost 127.0.0.1 ::1"),
        ("admin", Identity::Admin("admin".to_owned()), ""),
        ("admin-ada", Identity::Admin("ada".to_owned()), ""),
        ("client-shop", Identity::Client("shop".to_owned()), ""),
    ] {
        assert_eq!(read(&folder, name), (holder, hosts.to_owned(), name.starts_with("node")));
    }
    let after = files(&folder);
    assert_eq!(after.len(), 14);
    for (path, contents) in &after {
        let is_renewed = ["node-1", "client-shop"].iter().any(|name| path.file_stem().unwrap() == *name);
        assert_eq!(before[path] != *contents, is_renewed, "{path:?}");
        let mode = fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert!(path.extension().unwrap() == "pem" || mode == 0o600, "{path:?}: {mode:o}");
    }
}

#[test]
fn a_refused_command_changes_no_file() {
    let folder = Folder::new("tls-refused");
    run(&folder, "tls init");
    run(&folder, "tls init --dir other");
    fs::copy(folder.path().join("tls/ca.key"), folder.path().join("other/ca.key")).unwrap();
    fs::copy(folder.path().join("tls/admin.pem"), folder.path().join("tls/client-x.pem")).unwrap();
    let before = files(&folder);
    for (line, reason) in [
        ("tls init --node 9", "ca.pem exists already"),
        ("tls issue --node 4,2", "node-2.pem exists already"),
        ("tls issue --admin admin", "give --replace"),
        ("tls issue --client ../x", "a name is a letter or digit"),
        ("tls issue --node 4=0.0.0.0:9200", "is a wildcard"),
        ("tls issue --node 4=a,b", "give each host with its node"),
        ("tls issue --node 4=a/b", "neither a host name nor an IP address"),
        ("tls issue --node 4 --valid-for 1826d", "from 1s to 1825d"),
        ("tls issue --node 4 --dir missing", "cannot load the authority"),
        ("tls issue --node 4 --dir other", "is not the key of any authority"),
        ("tls renew node-1 node-9", "node-9.pem: No such file"),
        ("tls renew client-x", "was not issued under this name"),
        ("tls renew ca", "an authority is not renewed"),
    ] {
        assert_refused(&folder, line, reason);
    }
    assert_eq!(files(&folder), before);
    run(&folder, "tls issue --node 2=b.example --replace");
    assert!(read(&folder, "node-2").1.starts_with("b.example"));
}
