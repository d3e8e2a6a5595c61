use std::path::PathBuf;

use chronon_core::engine::EngineConfig;
use chronon_core::types::Nanos;

use super::{
    ConfigError, Given, KEYS, RecordSettings, ServeConfig, Settings, Source, TlsFiles, parse_cluster,
    read_file,
};
use crate::disk::backend::{Backend, HAS_IO_URING};

const WHOLE: &str = r#"
data_dir = "/var/lib/chronon"
cluster = "c0ffee"
node = 2
peers = { 1 = "10.0.0.1:9200", 3 = "10.0.0.3:9200" }
"#;

/// Resolves `text` as a file called `c.toml`. Returns an error as its message.
fn resolve(flags: Settings, text: &str) -> Result<ServeConfig, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("c.toml");
    std::fs::write(&path, text).unwrap();
    let words = |error: ConfigError| error.to_string().replace(path.to_str().unwrap(), "c.toml");
    let file = read_file(&path).map_err(words)?;
    ServeConfig::resolve(flags, file)
        .map_err(|error| error.to_string().replace(path.to_str().unwrap(), "c.toml"))
}

fn error(text: &str) -> String {
    resolve(Settings::new(), text).unwrap_err()
}

#[test]
fn a_file_sets_any_key_and_defaults_fill_the_rest() {
    let config = resolve(Settings::new(), WHOLE).unwrap();
    assert_eq!(config.data_dir, PathBuf::from("/var/lib/chronon"));
    assert_eq!((config.cluster.get(), config.node.get()), (0xc0ffee, 2));
    assert_eq!(config.requests.to_string(), "127.0.0.1:9100");
    let peers: Vec<String> = config.peers.iter().map(|(node, address)| format!("{node}={address}")).collect();
    assert_eq!(peers, ["1=10.0.0.1:9200", "3=10.0.0.3:9200"]);
}

#[test]
fn io_uring_is_the_default_if_built_and_an_error_if_not() {
    let disk = |line: &str| resolve(Settings::new(), &format!("{WHOLE}{line}")).map(|config| config.disk);
    assert_eq!(disk(""), Ok(Backend::default()));
    assert_eq!(disk("disk = 'sync'"), Ok(Backend::Sync));
    match disk("disk = 'io_uring'") {
        Ok(disk) => assert!(HAS_IO_URING && disk == Backend::IoUring && disk == Backend::default()),
        Err(error) => assert!(!HAS_IO_URING && error.contains("this build has no io_uring"), "{error}"),
    }
}

#[test]
fn the_allowed_clock_offset_is_bounded() {
    let config = resolve(Settings::new(), &format!("{WHOLE}clock_tolerance_ms = 2000")).unwrap();
    assert_eq!(config.clock_tolerance, Nanos::from_millis(2000));
    let config = resolve(Settings::new(), &format!("{WHOLE}clock_tolerance_ms = \"1s\"")).unwrap();
    assert_eq!(config.clock_tolerance, Nanos::from_millis(1000));
    for wrong in ["0", "60001", "-1", "\"2m\""] {
        let error = error(&format!("{WHOLE}clock_tolerance_ms = {wrong}"));
        assert!(error.contains("`clock_tolerance_ms`") && error.contains("from 1 to 60000"), "{error}");
    }
}

#[test]
fn flushes_in_flight_are_bounded() {
    assert_eq!(resolve(Settings::new(), WHOLE).unwrap().engine, EngineConfig::default());
    let config = resolve(Settings::new(), &format!("{WHOLE}flushes_in_flight = 4")).unwrap();
    assert_eq!(config.engine, EngineConfig { flushes_in_flight_max: 4, ..EngineConfig::default() });
    for (key, wrong) in [("flushes_in_flight", 0), ("flushes_in_flight", 17)] {
        let error = error(&format!("{WHOLE}{key} = {wrong}"));
        assert!(error.contains(&format!("key `{key}`: \"{wrong}\" is not allowed")), "{error}");
    }
}

#[test]
fn a_certificate_has_a_key() {
    assert_eq!(resolve(Settings::new(), WHOLE).unwrap().grpc_tls, None);
    let certificate = "grpc_certificate = \"c.pem\"\n";
    let both = resolve(Settings::new(), &format!("{WHOLE}{certificate}grpc_key = \"k.pem\"")).unwrap();
    let files = TlsFiles { certificate: "c.pem".into(), key: "k.pem".into(), client_ca: None };
    assert_eq!(both.grpc_tls, Some(files));
    assert_eq!(
        error(&format!("{WHOLE}{certificate}")),
        "key `grpc_key` is missing: give --grpc-key, CHRONON_GRPC_KEY or `grpc_key` in the configuration file; \
         it takes the path of a private key in PEM"
    );
    let alone = error(&format!("{WHOLE}grpc_client_ca = \"ca.pem\""));
    assert!(alone.starts_with("key `grpc_certificate` is missing"), "{alone}");
}

#[test]
fn an_empty_path_does_not_turn_tls_off() {
    let both = "grpc_certificate = \"\"\ngrpc_key = \"\"";
    assert_eq!(
        error(&format!("{WHOLE}{both}")),
        "c.toml:6:20: key `grpc_certificate`: \"\" is not allowed; it takes the path of a certificate in PEM"
    );
    for key in ["grpc_client_ca", "webhook_ca"] {
        let error = error(&format!("{WHOLE}{key} = \"\""));
        assert!(
            error.ends_with("\"\" is not allowed; it takes the path of a CA certificate in PEM"),
            "{error}"
        );
    }
}

#[test]
fn peers_are_also_a_list() {
    let listed = WHOLE.replace(
        r#"{ 1 = "10.0.0.1:9200", 3 = "10.0.0.3:9200" }"#,
        r#"["1=10.0.0.1:9200", "3=10.0.0.3:9200"]"#,
    );
    assert_ne!(listed, WHOLE);
    assert_eq!(resolve(Settings::new(), &listed), resolve(Settings::new(), WHOLE));
}

#[test]
fn the_sample_has_every_key() {
    let sample = include_str!("../../../deploy/chronon.toml");
    resolve(Settings::new(), sample).unwrap();
    let is_key = |line: &&str| line.split_once(" = ").is_some_and(|(key, _)| !key.contains(' '));
    let lines = sample.lines().map(|line| line.strip_prefix("# ").filter(is_key).unwrap_or(line));
    let all = Vec::from_iter(lines).join("\n");
    resolve(Settings::new(), &all).unwrap();
    for (key, _) in KEYS {
        assert!(all.lines().any(|line| line.starts_with(&format!("{key} = "))), "{key}");
    }
}

#[test]
fn a_flag_overrides_the_file() {
    let given = Given { text: "7".to_owned(), source: Source::Flag("--node".to_owned()) };
    let config = resolve(Settings::from([("node", given)]), WHOLE).unwrap();
    assert_eq!(config.node.get(), 7);
}

#[test]
fn errors_name_the_source_key_value_and_allowed_values() {
    assert_eq!(
        error("node = 1\n  colour = 3"),
        "c.toml:2:3: unknown key `colour`; allowed are data_dir, disk, cluster, node, requests, peers_listen, http, grpc, grpc_certificate, grpc_key, grpc_client_ca, peers, peers_requests, webhooks, webhook_ca, clock_tolerance_ms, flushes_in_flight, advertise, webhook_networks, webhook_public_networks, webhook_proxy, webhook_no_proxy, webhook_system_ca, chronosdb, buffer_memory, node_certificate, node_key, node_ca, node_tls, http_certificate, http_key, http_client_ca, http_api, http_hosts, metrics_auth, raft_listen, raft_advertise, raft_ca, raft_snapshot_threshold, kafka, kafka_advertise, kafka_certificate, kafka_key, kafka_client_ca, kafka_listeners, udp, record, record_limit, memory, history_url, history_local, history_grace, insecure"
    );
    assert_eq!(
        error(&WHOLE.replace("node = 2", "node = 0")),
        "c.toml:4:8: key `node`: \"0\" is not allowed; it takes a node id: a whole number from 1"
    );
    assert_eq!(
        error(&WHOLE.replace("c0ffee", "t e a")),
        "c.toml:3:11: key `cluster`: \"t e a\" is not allowed; it takes a cluster name such as prod (a letter, then up to 62 letters, digits, `-`, `_` or `.`), or an id of up to 32 hex digits"
    );
    assert_eq!(
        error(&WHOLE.replace("10.0.0.3:9200", "nowhere")),
        "c.toml:5:9: key `peers`: \"1=10.0.0.1:9200,3=nowhere\" is not allowed; \
         it takes a list such as 1=10.0.0.1:9200,2=node-2.example.com:9200, each node once"
    );
    assert_eq!(
        error("node = 1"),
        "key `data_dir` is missing: give --data-dir, CHRONON_DATA_DIR or `data_dir` in the configuration file; \
         it takes the path of a formatted data directory"
    );
    assert!(error("node = 1\nnode = 2").starts_with("c.toml:2:1: "), "{}", error("node = 1\nnode = 2"));
    assert!(error("node = \n").starts_with("c.toml:1:"), "{}", error("node = \n"));
}

#[test]
fn the_buffers_take_a_quarter_of_a_given_memory() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, mebibytes) in [
        ("", 1024),
        ("memory = '1GiB'", 256),
        ("memory = '64MiB'", 128),
        ("memory = '64GiB'", 1024),
        ("memory = '1GiB'\nbuffer_memory = '2GiB'", 2048),
    ] {
        std::fs::write(&file, text).unwrap();
        let buffers = super::buffers(&read_file(file.path()).unwrap()).unwrap();
        assert_eq!(2 * buffers.requests, mebibytes << 20, "{text}");
    }
}

#[test]
fn a_missing_file_is_named() {
    let error = read_file(&PathBuf::from("/nowhere/c.toml")).unwrap_err().to_string();
    assert_eq!(error, "configuration file /nowhere/c.toml: No such file or directory (os error 2)");
}

#[test]
fn hex_is_a_cluster_id_and_a_name_maps_to_a_fixed_one() {
    let id = |text: &str| parse_cluster(text).map(chronon_core::types::ClusterId::get);
    assert_eq!([id("c1"), id("CAFE"), id(&format!("{:040x}", 7))], [Some(0xc1), Some(0xcafe), Some(7)]);
    assert_eq!(id("hello"), Some(0xea8f_163d_b386_8292_5e44_91c5_e58d_4bb3));
    assert!(id("eu-west_1.prod").is_some() && id("Prod") != id("prod"));
    for text in ["", "+1", "-1", "0xc1", "1prod", "pr od", "prod\n", "pröd", &"f".repeat(33), &"x".repeat(64)]
    {
        assert_eq!(id(text), None, "{text:?}");
    }
}

#[test]
fn a_size_is_read_as_people_write_it() {
    let sizes = ["134217728", "128MiB", " 128 mib ", "128Mi", "2GB", "1g", "1GiB"].map(super::parse_size);
    assert_eq!(
        sizes,
        [128 << 20, 128 << 20, 128 << 20, 128 << 20, 2_000_000_000, 1_000_000_000, 1 << 30].map(Some)
    );
    for nonsense in ["", "MiB", "-1G", "1.5G", "1 tons", "99999999999999999999", "9999999999999GiB"] {
        assert_eq!(super::parse_size(nonsense), None, "{nonsense}");
    }
}

fn raft(keys: &[(&'static str, &str)]) -> Result<super::RaftSettings, String> {
    let given =
        keys.iter().map(|(key, text)| (*key, Given { text: (*text).to_owned(), source: Source::Default }));
    super::RaftSettings::resolve(&given.collect()).map_err(|error| error.to_string())
}

#[test]
fn the_snapshot_threshold_may_have_digit_separators() {
    let read =
        |text| raft(&[("raft_snapshot_threshold", text)]).map(|raft| raft.snapshot_threshold.unwrap().get());
    for text in ["10000", " 10_000 ", "10,000"] {
        assert_eq!(read(text), Ok(10_000));
    }
    for text in ["", "0", "-1", "1,5", "10.000", "1000000001"] {
        assert!(read(text).unwrap_err().contains("from 1 to 1000000000"), "{text}");
    }
}

#[test]
fn no_raft_key_is_ignored_and_its_tls_is_always_mutual() {
    let listen = ("raft_listen", "0.0.0.0:9300");
    let ca = ("raft_ca", "nodes");
    let all = [listen, ("grpc_certificate", "c"), ("grpc_key", "k"), ("grpc_client_ca", "clients"), ca];
    for (keys, error) in [
        (&[("raft_advertise", "node-1:9300")][..], "`raft_listen` is missing"),
        (&[listen, ("raft_advertise", "[::]:9300")], "that other nodes can reach"),
        (&[listen, ca], "`grpc_certificate` is missing"),
        (&all[..3], "`raft_ca` is missing"),
    ] {
        assert!(raft(keys).unwrap_err().contains(error), "{error}");
    }
    let authority = |keys| raft(keys).unwrap().tls.unwrap().client_ca.unwrap();
    assert_eq!([&all[..4], &all].map(authority), ["clients", "nodes"].map(PathBuf::from));
}

#[test]
fn a_recording_has_a_bounded_limit_and_the_limit_needs_a_directory() {
    let limit = |keys: &[(&'static str, &str)]| {
        let given = |text: &str| Given { text: text.to_owned(), source: Source::Default };
        let settings = keys.iter().map(|(key, text)| (*key, given(text))).collect();
        let resolved = RecordSettings::resolve(&settings).map_err(|error| error.to_string())?;
        Ok::<_, String>(resolved.map(|record| record.bytes_max))
    };
    assert_eq!(limit(&[]), Ok(None));
    assert_eq!(limit(&[("record", "r")]), Ok(Some(1 << 30)));
    assert_eq!(limit(&[("record", "r"), ("record_limit", "64MiB")]), Ok(Some(64 << 20)));
    assert!(limit(&[("record", "r"), ("record_limit", "0")]).unwrap_err().contains("from 1MiB to 1024GiB"));
    assert!(limit(&[("record_limit", "1GiB")]).unwrap_err().starts_with("key `record` is missing"));
}

#[test]
fn a_wrong_proxy_is_refused_without_its_password() {
    let with = |line: &str| resolve(Settings::new(), &format!("{WHOLE}{line}"));
    for right in ["proxy:3128", " http://ada:s%40cret@proxy:3128/", "http://[::1]:8080"] {
        assert!(with(&format!("webhook_proxy = '{right}'")).is_ok(), "{right}");
    }
    for wrong in
        ["https://ada:cret@proxy:1", "ada:s@cret@proxy:1", "http://ada:cret@proxy", "proxy:1/path", ""]
    {
        let error = with(&format!("webhook_proxy = '{wrong}'")).unwrap_err();
        assert!(error.contains("http://HOST:PORT") && !error.contains("cret"), "{error}");
    }
    assert!(with("webhook_no_proxy = ['localhost']").unwrap_err().contains("`webhook_proxy` is missing"));
    assert!(with("webhook_networks = ['intranet']").unwrap_err().contains("link-local"));
}
