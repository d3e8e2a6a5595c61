//! Tests of the errors for wrong usage and bad data directories, and of the demo commands.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};

use crate::common::folder::{CHRONON, Folder};
use crate::common::node::Node;
use crate::common::wait::wait_until;
use chronon_core::types::Hash;
use serde_json::Value;

/// Runs the binary and waits for it.
fn chronon(arguments: &[&str]) -> Output {
    Command::new(CHRONON).args(arguments).env("CHRONON_LOG", "off").output().unwrap()
}

/// Returns the error output of a command that must fail without a panic.
fn error(arguments: &[&str]) -> String {
    let output = chronon(arguments);
    let words = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success(), "{arguments:?} did not fail");
    assert!(!words.contains("panicked"), "{words}");
    words.trim().to_owned()
}

fn format(path: &Path, node: &str) {
    let path = path.to_str().unwrap();
    let output =
        chronon(&["format", "--data-dir", path, "--cluster", "c1", "--node", node, "--voters", "1,2,3"]);
    assert!(output.status.success(), "{output:?}");
}

/// Returns the arguments that serve a data directory on free ports.
fn serve<'a>(path: &'a Path, cluster: &'a str, node: &'a str) -> Vec<&'a str> {
    let free = "127.0.0.1:0";
    let path = path.to_str().unwrap();
    vec![
        "serve",
        "--data-dir",
        path,
        "--cluster",
        cluster,
        "--node",
        node,
        "--requests",
        free,
        "--peers-listen",
        free,
        "--http",
        free,
        "--grpc",
        free,
    ]
}

#[test]
fn a_directory_that_cannot_be_served_is_named_with_the_reason() {
    let folder = Folder::new("directories");
    let path = folder.path().join("n1");
    let words = error(&serve(&path, "c1", "1"));
    assert!(words.ends_with("n1: it does not exist; `chronon format` makes one"), "{words}");
    std::fs::create_dir(&path).unwrap();
    let words = error(&serve(&path, "c1", "1"));
    assert!(
        words.ends_with("it is not formatted (no file `manifest`); `chronon format` makes a new one"),
        "{words}"
    );
    format(&path, "1");
    let words = error(&serve(&path, "c1", "2"));
    assert!(words.contains("n1") && words.contains("it belongs to node 1, not to 2"), "{words}");
    let words = error(&serve(&path, "c2", "1"));
    assert!(words.contains("n1") && words.contains("it belongs to cluster"), "{words}");
    set_format_version(&path, 1000);
    let words = error(&serve(&path, "c1", "1"));
    assert!(words.contains("n1") && words.contains("format version 1000, and this build reads"), "{words}");
}

/// Rewrites every copy of the manifest with another format version and a valid checksum.
fn set_format_version(path: &Path, version: u32) {
    let mut manifest = std::fs::read(path.join("manifest")).unwrap();
    let copy_bytes = manifest.len() / 8;
    for copy in manifest.chunks_mut(copy_bytes).filter(|copy| copy.starts_with(b"CHRNMANI")) {
        copy[8..12].copy_from_slice(&version.to_le_bytes());
        let body_bytes = u32::from_le_bytes(copy[12..16].try_into().unwrap()) as usize;
        let hash = Hash::of(&[&copy[8..24], &copy[56..56 + body_bytes]].concat());
        copy[24..56].copy_from_slice(hash.as_bytes());
    }
    std::fs::write(path.join("manifest"), manifest).unwrap();
}

#[test]
fn a_half_deleted_directory_is_served_only_if_nothing_is_lost() {
    let folder = Folder::new("half-deleted");
    let path = folder.path().join("dev");
    Node::dev_in(&folder, &[]).json("kv set greeting hello");
    std::fs::remove_dir(path.join("snapshots")).unwrap();
    let dev = Node::dev_in(&folder, &[]);
    assert_eq!(dev.json("kv get greeting")["value"], "hello");
    assert!(path.join("snapshots").is_dir());
    let cluster = dev.json("status")[0]["cluster"].as_str().unwrap().to_owned();
    drop(dev);
    let aside = folder.path().join("aside");
    for (gone, why) in
        [("manifest", "its `manifest` file is missing"), ("journal", "journal segment 0: missing")]
    {
        std::fs::rename(path.join(gone), &aside).unwrap();
        let words = error(&serve(&path, &cluster, "1"));
        assert!(words.contains(path.to_str().unwrap()) && words.contains(why), "{words}");
        std::fs::rename(&aside, path.join(gone)).unwrap();
    }
}

#[test]
fn a_directory_is_formatted_once() {
    let folder = Folder::new("once");
    let path = folder.path().join("n1");
    format(&path, "1");
    let path = path.to_str().unwrap();
    let again = ["format", "--data-dir", path, "--cluster", "c1", "--node", "1", "--voters", "1,2,3"];
    let words = error(&again);
    assert!(
        words.contains("n1: it is not empty") && words.contains("only an empty directory can be formatted"),
        "{words}"
    );
}

#[test]
fn a_manifest_of_nonsense_is_refused_without_a_panic() {
    let folder = Folder::new("nonsense");
    let path = folder.path().join("n1");
    format(&path, "1");
    let manifest = path.join("manifest");
    let bytes = std::fs::metadata(&manifest).unwrap().len();
    for byte in [0x00, 0xff] {
        std::fs::write(&manifest, vec![byte; usize::try_from(bytes).unwrap()]).unwrap();
        let words = error(&serve(&path, "c1", "1"));
        assert!(words.contains("n1") && words.contains("manifest"), "{words}");
    }
    std::fs::write(&manifest, b"short").unwrap();
    let words = error(&serve(&path, "c1", "1"));
    assert!(words.contains("n1") && words.contains("manifest"), "{words}");
}

#[test]
fn a_taken_port_is_named_with_its_key() {
    let folder = Folder::new("port");
    let path = folder.path().join("n1");
    format(&path, "1");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    for (flag, key) in [("--requests", "requests"), ("--peers-listen", "peers_listen"), ("--http", "http")] {
        let mut arguments = serve(&path, "c1", "1");
        let place = arguments.iter().position(|argument| *argument == flag).unwrap();
        arguments[place + 1] = &address;
        let words = error(&arguments);
        assert!(words.contains(&format!("key `{key}`: {address} is taken by another process")), "{words}");
    }
}

#[test]
fn a_variable_with_a_bad_value_is_named() {
    let output = Command::new(CHRONON)
        .args(["serve", "--data-dir", "x", "--cluster", "c1"])
        .env("CHRONON_NODE", "one")
        .output()
        .unwrap();
    let words = String::from_utf8(output.stderr).unwrap();
    assert!(
        words.contains("variable CHRONON_NODE: key `node`: \"one\" is not allowed; it takes a node id: a whole number from 1"),
        "{words}"
    );
}

/// Returns the status line and the body of the response to a GET request.
fn get(node: &Node, path: &str) -> (String, String) {
    let response = node.get(path);
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.lines().next().unwrap().to_owned(), body.to_owned())
}

#[test]
fn a_dev_node_needs_no_setup_and_keeps_its_data() {
    let folder = Folder::new("dev");
    let dev = Node::dev_in(&folder, &[]);
    assert_eq!(dev.json("kv get greeting")["value"], Value::Null);
    assert_eq!(dev.json("kv set greeting hello")["written"], true);
    assert_eq!(dev.json("kv cas greeting goodbye --expected hello")["written"], true);
    dev.json("bank open 1 100");
    dev.json("bank open 2 0");
    dev.json("bank transfer 1 2 30");
    assert_eq!(dev.json("bank audit")["total"], 100);
    let balance = dev.json("bank balance 1");
    assert_eq!(balance["balance"], 70);
    assert!(balance["op"].as_u64().unwrap() > 0, "an answer says what it reflects");
    assert_eq!(dev.json("bank balance 1 --stale")["balance"], 70);
    let missing = error(&["bank", "balance", "3", "--nodes", &dev.requests.to_string()]);
    assert!(missing.contains("account 3"), "{missing}");
    let sent = dev.json(&format!("post send http://{}/health hello", dev.http));
    let letter = sent["letter"].as_str().unwrap().to_owned();
    let refused = dev.json(&format!("post send http://{}/nowhere hello", dev.http));
    let refused = refused["letter"].as_str().unwrap().to_owned();
    let state = |letter: &str| dev.json(&format!("post show {letter}"))["state"].as_str().unwrap().to_owned();
    wait_until("both letters are settled", || state(&letter) == "delivered" && state(&refused) == "given_up");
    let told = dev.json(&format!("post show {refused}"));
    assert!(told["why"].as_str().unwrap().contains("404"), "{told}");
    assert!(error(&["post", "show", "x", "--nodes", &dev.requests.to_string()]).contains("64 hex digits"));
    let elsewhere =
        error(&["kv", "get", "greeting", "--consensus-group", "0", "--nodes", &dev.requests.to_string()]);
    assert!(elsewhere.contains("group 0 holds no registers"), "{elsewhere}");
    let refused = error(&["bank", "transfer", "1", "2", "71", "--nodes", &dev.requests.to_string()]);
    assert_eq!(refused, "error: account 1 holds 70, which is less than asked for");
    let unknown = error(&["kv", "get", "x", "--consensus-group", "9", "--nodes", &dev.requests.to_string()]);
    assert_eq!(
        unknown,
        "error: group 9: the cluster has no such group; `chronon status` lists its consensus groups"
    );
    drop(dev);

    let dev = Node::dev_in(&folder, &[]);
    assert_eq!(dev.json("kv get greeting")["value"], "goodbye");
    assert_eq!(dev.json("bank balance 2")["balance"], 30);
    assert_eq!(dev.json("status")[0]["incarnation"], 2);
    let ok = ("HTTP/1.1 200 OK".to_owned(), "OK".to_owned());
    for path in ["/health", "/livez"] {
        assert_eq!(get(&dev, path), ok, "{path}");
    }
    // The HTTP port serves a cached status, which may lag briefly.
    wait_until("HTTP is ready", || get(&dev, "/readyz") == ok);
    let (_, status) = get(&dev, "/status");
    assert_eq!(serde_json::from_str::<Value>(&status).unwrap()["phase"], "running");
}

#[test]
fn dead_side_effects_are_listed_redriven_and_discarded() {
    let folder = Folder::new("effect");
    let dev = Node::dev_in(&folder, &[]);
    let sent = dev.json(&format!("post send http://{}/nowhere hello", dev.http));
    let letter = sent["letter"].as_str().unwrap();
    let dead = |dev: &Node| dev.json("effect list")["dead"].as_array().unwrap().clone();
    let wait_until_dead_after = |attempts: u64| {
        wait_until("the letter is dead", || {
            dead(&dev).first().is_some_and(|row| row["attempts"] == attempts)
        });
    };
    wait_until_dead_after(1);
    assert_eq!(dead(&dev)[0]["id"], letter);
    assert!(dead(&dev)[0]["why"].as_str().unwrap().contains("404"));
    let shown = dev.json(&format!("effect show {letter}"));
    assert_eq!((&shown["body"], &shown["attempts_max"]), (&"hello".into(), &20.into()));
    assert!(dev.json(&format!("effect redrive {letter}"))["redriven_by"].as_u64().unwrap() > 0);
    wait_until_dead_after(2);
    assert_eq!(dev.json("status")[0]["groups"][2]["dead"], 1);
    drop(dev);

    let dev = Node::dev_in(&folder, &[]);
    assert_eq!(dead(&dev).len(), 1, "a start forgets none");
    let words = chronon(&["effect", "list", "--nodes", &dev.requests.to_string()]).stdout;
    assert!(String::from_utf8(words).unwrap().contains(letter));
    assert!(dev.json(&format!("effect discard {letter}"))["discarded_by"].as_u64().unwrap() > 0);
    assert_eq!(dead(&dev), Vec::<Value>::new());
    for verb in ["redrive", "discard", "show"] {
        let words = error(&["effect", verb, letter, "--nodes", &dev.requests.to_string()]);
        assert!(words.contains(letter) && words.contains("chronon effect list"), "{words}");
        assert!(
            error(&["effect", verb, "x", "--nodes", &dev.requests.to_string()]).contains("64 hex digits")
        );
    }
    let words = error(&["effect", "list", "--consensus-group", "9", "--nodes", &dev.requests.to_string()]);
    assert_eq!(
        words,
        "error: group 9: the cluster has no such group; `chronon status` lists its consensus groups"
    );
}

#[test]
fn completions_include_every_command() {
    for shell in ["bash", "zsh", "fish"] {
        let output = chronon(&["completions", shell]);
        assert!(output.status.success(), "{output:?}");
        let script = String::from_utf8(output.stdout).unwrap();
        for verb in ["publish", "redrive", "completions"] {
            assert!(script.contains(verb), "{shell}: {verb} is not in the script");
        }
    }
    let words = error(&["completions", "sh"]);
    assert!(words.contains("bash"), "{words}");
}

#[test]
fn every_visible_command_gets_a_man_page_with_its_examples() {
    let folder = Folder::new("man");
    let dir = folder.path().join("man1");
    assert!(chronon(&["man", dir.to_str().unwrap()]).status.success());
    let page = std::fs::read_to_string(dir.join("chronon-topic-create.1")).unwrap();
    assert!(page.contains(".SH EXAMPLES\n.nf\nchronon topic create orders\n"), "{page}");
    assert!(dir.join("chronon.1").is_file() && !dir.join("chronon-effect-retry.1").exists());
    assert!(error(&["man", dir.join("chronon.1").to_str().unwrap()]).contains("cannot create"));
}
