//! gRPC and webhooks over TLS. Each side rejects a peer without a certificate from the trusted CA.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::{Running, serve_dev};
use crate::common::node::Node;
use crate::common::wait::wait_until;

/// A certificate authority that writes its certificates to a folder.
pub(super) struct Authority<'a> {
    folder: &'a Folder,
    name: &'a str,
    issuer: Issuer<'static, KeyPair>,
}

impl<'a> Authority<'a> {
    pub(super) fn new(folder: &'a Folder, name: &'a str) -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new([]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        fs::write(folder.path().join(name), params.self_signed(&key).unwrap().pem()).unwrap();
        Self { folder, name, issuer: Issuer::new(params, key) }
    }

    pub(super) fn file(&self) -> String {
        text(self.folder.path().join(self.name))
    }

    /// Issues a certificate for 127.0.0.1. Returns the paths of the certificate and of its key.
    pub(super) fn sign(&self, name: &str) -> [String; 2] {
        self.sign_until(name, 4096)
    }

    /// Issues a certificate that expires at the start of `year`.
    fn sign_until(&self, name: &str, year: i32) -> [String; 2] {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.not_after = date_time_ymd(year, 1, 1);
        let files = [format!("{name}.pem"), format!("{name}.key")].map(|file| self.folder.path().join(file));
        fs::write(&files[0], params.signed_by(&key, &self.issuer).unwrap().pem()).unwrap();
        fs::write(&files[1], key.serialize_pem()).unwrap();
        files.map(text)
    }
}

fn text(path: PathBuf) -> String {
    path.to_str().unwrap().to_owned()
}

/// Returns the value of a Prometheus series.
fn metric(node: &Node, series: &str) -> f64 {
    let response = node.get("/metrics");
    let value = response.lines().find_map(|line| line.strip_prefix(series));
    value.unwrap_or_else(|| panic!("{series} is not in\n{response}")).trim().parse().unwrap()
}

/// Publishes one event, which needs a response from the node.
fn ask(node: &Node, flags: &[&str]) -> Output {
    let verb = ["publish", "t", "hello", "--timeout", "1m", "--server", &node.tls_server()];
    Command::new(CHRONON).args(verb).args(flags).output().unwrap()
}

fn refusal(output: &Output) -> String {
    assert!(!output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn assert_answered(output: &Output) {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_node_and_its_clients_authenticate_each_other() {
    let folder = Folder::new("tls");
    let own = Authority::new(&folder, "ca.pem");
    let foreign = Authority::new(&folder, "foreign.pem");
    let [certificate, key] = own.sign("node");
    let ca = own.file();
    let shown = ["--grpc-certificate", &certificate, "--grpc-key", &key];
    let node = Node::dev_in(&folder, &shown);
    assert_answered(&ask(&node, &["--tls-ca", &ca]));
    let refused = refusal(&ask(&node, &["--tls-ca", &foreign.file()]));
    assert!(refused.contains("certificate"), "{refused}");
    let refused = refusal(&ask(&node, &[]));
    assert!(refused.contains("give the certificate of the authority"), "{refused}");
    drop(node);

    let node = Node::dev_in(&folder, &[&shown[..], &["--grpc-client-ca", &ca]].concat());
    let [certificate, key] = own.sign("client");
    let known = ["--tls-ca", &ca, "--tls-certificate", &certificate, "--tls-key", &key];
    assert_answered(&ask(&node, &known));
    refusal(&ask(&node, &["--tls-ca", &ca]));
    let [certificate, key] = foreign.sign("stranger");
    refusal(&ask(&node, &["--tls-ca", &ca, "--tls-certificate", &certificate, "--tls-key", &key]));
}

#[test]
fn an_unusable_certificate_is_reported_before_serving() {
    let folder = Folder::new("no-tls");
    let own = Authority::new(&folder, "ca.pem");
    let [certificate, key] = own.sign("node");
    let [_, other_key] = own.sign("other");
    let missing = text(folder.path().join("missing.pem"));
    let cases = [
        (&missing, &key, "missing.pem: No such file"),
        (&key, &key, "node.key: the file contains no CERTIFICATE in PEM format"),
        (&certificate, &certificate, "node.pem: the file contains no PRIVATE KEY in PEM format"),
        (&certificate, &other_key, "node.pem with the key"),
    ];
    for (certificate, key, why) in cases {
        let output =
            serve_dev(&folder, &["--grpc-certificate", certificate, "--grpc-key", key]).output().unwrap();
        let refused = refusal(&output);
        assert!(refused.contains(why), "{refused}");
        assert!(output.stdout.is_empty(), "it invites nobody");
    }
}

#[test]
fn a_rejected_client_gets_the_reason_and_does_not_retry() {
    let folder = Folder::new("refused");
    let own = Authority::new(&folder, "ca.pem");
    let foreign = Authority::new(&folder, "foreign.pem");
    let [certificate, key] = own.sign("node");
    let ca = own.file();
    let served = ["--grpc-certificate", &certificate, "--grpc-key", &key, "--grpc-client-ca", &ca];
    let node = Node::dev_in(&folder, &served);
    let [stranger, stranger_key] = foreign.sign("stranger");
    let [late, late_key] = own.sign_until("late", 2020);
    let cases = [
        (vec![], "the server requires a client certificate"),
        (vec!["--tls-certificate", &stranger, "--tls-key", &stranger_key], "unknown CA"),
        (vec!["--tls-certificate", &late, "--tls-key", &late_key], "the client certificate has expired"),
    ];
    for (shown, why) in cases {
        for verb in [["subscribe", "t", "--group=g"], ["publish", "t", "hello"]] {
            let begun = Instant::now();
            let mut asking = Command::new(CHRONON);
            asking
                .args(verb)
                .args(["--timeout", "1m", "--server", &node.tls_server(), "--tls-ca", &ca])
                .args(&shown);
            let refused = refusal(&asking.output().unwrap());
            assert!(refused.contains(why), "{verb:?}: {refused}");
            assert!(begun.elapsed() < Duration::from_secs(20), "{verb:?} waited");
        }
    }
    let log = node.log();
    assert!(log.contains("peer=127.0.0.1:") && log.contains("peer sent no certificates"), "{log}");
    assert!(log.matches("a TLS handshake failed").count() < 6, "it is not said each time: {log}");
    for (reason, least, most) in
        [("no_certificate", 2.0, 20.0), ("bad_certificate", 4.0, 40.0), ("other", 0.0, 0.0)]
    {
        let counted =
            || metric(&node, &format!("chronon_tls_handshakes_failed_total{{reason=\"{reason}\"}}"));
        // The last client may exit before the node counts its failure.
        wait_until(reason, || counted() >= least);
        assert!(counted() <= most, "{reason}: {}", counted());
    }
}

#[test]
fn a_tls_client_never_falls_back_to_plain_text() {
    let folder = Folder::new("clear");
    let own = Authority::new(&folder, "ca.pem");
    let [certificate, key] = own.sign("node");
    let ca = own.file();
    let asked = |server: &str, flags: &[&str]| {
        let asking = Command::new(CHRONON)
            .args(["subscribe", "t", "--group=g", "--server", server])
            .args(flags)
            .output();
        refusal(&asking.unwrap())
    };
    let node = Node::dev_in(&folder, &[]);
    let plain = node.server();
    for server in [plain.clone(), format!("https://127.0.0.1:1,{plain}")] {
        let refused = asked(&server, &["--tls-ca", &ca]);
        assert!(refused.contains(&format!("{plain} is not reached over TLS")), "{refused}");
    }
    let refused = asked(&node.tls_server(), &["--tls-ca", &ca]);
    assert!(refused.contains("the server may speak without TLS"), "{refused}");
    assert!(node.log().contains("grpc_over=\"plain TCP\""), "{}", node.log());
    drop(node);

    let node = Node::dev_in(&folder, &["--grpc-certificate", &certificate, "--grpc-key", &key]);
    let refused = asked(&node.server(), &[]);
    assert!(refused.contains("the server speaks TLS"), "{refused}");
    assert!(node.log().contains("grpc_over=\"TLS\""), "{}", node.log());
}

#[test]
fn replaced_certificates_are_reloaded_without_dropping_connections() {
    let folder = Folder::new("renewed");
    let before = Authority::new(&folder, "before.pem");
    let after = Authority::new(&folder, "after.pem");
    let [certificate, key] = before.sign_until("node", 2020);
    let node = Node::dev_in(&folder, &["--grpc-certificate", &certificate, "--grpc-key", &key]);
    wait_until("it warns", || node.log().contains("the certificate for gRPC has expired"));
    assert_eq!(metric(&node, "chronon_tls_certificate_expiry_timestamp_seconds"), 1_577_836_800.0);

    before.sign("node");
    wait_until("it is renewed", || ask(&node, &["--tls-ca", &before.file()]).status.success());
    let mut subscribing = Command::new(CHRONON);
    subscribing.args([
        "subscribe",
        "t",
        "--group=g",
        "--server",
        &node.tls_server(),
        "--tls-ca",
        &before.file(),
    ]);
    let mut subscribed = Running(subscribing.stdout(Stdio::piped()).spawn().unwrap());
    let mut deliveries = BufReader::new(subscribed.0.stdout.take().unwrap()).lines();
    let mut is_delivered = || deliveries.next().is_some_and(|line| line.unwrap().ends_with("hello"));
    assert!(is_delivered());

    let [other, other_key] = after.sign("other");
    fs::rename(other_key, &key).unwrap();
    wait_until("it says that they do not fit", || node.log().contains("the previous ones stay in use"));
    assert_answered(&ask(&node, &["--tls-ca", &before.file()]));
    assert!(is_delivered());
    fs::rename(other, &certificate).unwrap();
    wait_until("it is another's", || ask(&node, &["--tls-ca", &after.file()]).status.success());
    assert!(is_delivered(), "who trusts only the old one is connected still");
}

#[test]
fn webhooks_reach_receivers_with_a_private_ca() {
    let folder = Folder::new("webhook-ca");
    let own = Authority::new(&folder, "ca.pem");
    let files = own.sign("receiver");
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}/in", receiver.local_addr().unwrap());
    let receiving = thread::spawn(move || receive_over_tls(receiver.accept().unwrap().0, &files));
    let node = Node::dev_in(&folder, &["--webhooks", "https://127.0.0.1:*/", "--webhook-ca", &own.file()]);
    let sent = Command::new(CHRONON)
        .args(["post", "send", &url, "hello", "--nodes", &node.requests.to_string()])
        .output();
    assert_answered(&sent.unwrap());
    assert!(receiving.join().unwrap().ends_with("hello"));
}

#[test]
fn webhooks_tunnel_through_a_proxy_and_trust_the_systems_authorities() {
    let folder = Folder::new("webhook-proxy");
    let own = Authority::new(&folder, "ca.pem");
    let files = own.sign("receiver");
    // The proxy is the end of its own tunnel. Nobody accepts on the target's port.
    let [proxy, target] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [via, to] = [&proxy, &target].map(|listener| listener.local_addr().unwrap());
    let receiving = thread::spawn(move || {
        let mut tcp = proxy.accept().unwrap().0;
        let lines = BufReader::new(&tcp).lines().map(Result::unwrap);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
        tcp.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
        (head, receive_over_tls(tcp, &files))
    });
    let via = format!("http://user:pass@{via}");
    let flags = ["--webhooks", "https://127.0.0.1:*/", "--webhook-proxy", &via, "--webhook-system-ca"];
    let node = Node::spawn(
        &folder,
        serve_dev(&folder, &flags).env("SSL_CERT_FILE", own.file()).env_remove("SSL_CERT_DIR"),
    );
    let send = ["post", "send", &format!("https://{to}/in"), "hello", "--nodes", &node.requests.to_string()];
    assert_answered(&Command::new(CHRONON).args(send).output().unwrap());
    let (head, request) = receiving.join().unwrap();
    assert!(head.starts_with(&format!("CONNECT {to} ")) && head.contains("Proxy-Authorization"), "{head}");
    assert!(
        request.ends_with("hello") && !request.to_lowercase().contains("proxy-authorization"),
        "{request}"
    );
}

/// Answers the first request and returns it.
fn receive_over_tls(tcp: TcpStream, [certificate, key]: &[String; 2]) -> String {
    let certificate = CertificateDer::from_pem_file(certificate).unwrap();
    let shown = ServerConfig::builder_with_provider(chronon_wire::tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], PrivateKeyDer::from_pem_file(key).unwrap());
    let connection = ServerConnection::new(Arc::new(shown.unwrap())).unwrap();
    let mut stream = StreamOwned::new(connection, tcp);
    let mut request = String::new();
    let mut bytes = [0; 4096];
    while !request.ends_with("hello") {
        let read = stream.read(&mut bytes).unwrap();
        request.push_str(std::str::from_utf8(&bytes[..read]).unwrap());
    }
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").unwrap();
    request
}
