//! Every socket here is a listener of the test on loopback. Names go to a stub resolver.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use chronon_core::types::ClusterId;
use http::header::{self, HeaderMap, HeaderValue};

use super::Manner;
use super::{BYTES, Post, Posted, Poster, Receivers, retry_after};
use crate::allowed::{Allowed, Networks, Proxy};

#[test]
fn a_name_is_not_dialled_outside_the_allowed_networks() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://hooks.test:{}/", listener.local_addr().unwrap().port());
    let posted = post(within("public"), &url);
    assert!(why(&posted).contains("hooks.test resolves to the loopback address 127.0.0.1"), "{posted:?}");
    listener.set_nonblocking(true).unwrap();
    assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
}

#[test]
fn an_allowed_network_or_a_listed_address_is_dialled() {
    for (networks, host) in
        [("loopback", "hooks.test"), ("127.0.0.0/24", "hooks.test"), ("public", "127.0.0.1")]
    {
        let (port, head) = answering(OK);
        assert_eq!(post(within(networks), &format!("http://{host}:{port}/in")), Posted::Done(Vec::new()));
        assert!(head.join().unwrap().starts_with("post /in http/1.1"));
    }
}

#[test]
fn a_proxy_forwards_http_and_gets_its_password() {
    let (port, head) = answering(OK);
    let proxy = Proxy::parse(&format!("ada:p%40ss@127.0.0.1:{port}")).unwrap();
    assert!(!format!("{proxy:?}").contains("p%40ss"));
    assert_eq!(post(within("public").through(proxy), "http://hooks.test/in"), Posted::Done(Vec::new()));
    let head = head.join().unwrap();
    assert!(head.starts_with("post http://hooks.test/in http/1.1") && head.contains(CREDENTIALS), "{head}");
}

#[test]
fn a_proxy_is_asked_for_a_tunnel_to_https() {
    let (port, head) = answering("HTTP/1.1 407 Who\r\n\r\n");
    let proxy = Proxy::parse(&format!("http://ada:p%40ss@127.0.0.1:{port}/")).unwrap();
    let posted = post(within("public").through(proxy), "https://hooks.test/in");
    assert!(
        why(&posted).contains("proxy authorization required") && !why(&posted).contains("ada"),
        "{posted:?}"
    );
    let head = head.join().unwrap();
    assert!(head.starts_with("connect hooks.test:443 http/1.1") && head.contains(CREDENTIALS), "{head}");
}

#[test]
fn a_bypassed_host_sees_no_proxy_password() {
    let unused = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, head) = answering(OK);
    let proxy = Proxy::parse(&format!("ada:pass@{}", unused.local_addr().unwrap())).unwrap().except(".test");
    let posted = post(within("loopback").through(proxy), &format!("http://hooks.test:{port}/in"));
    assert_eq!(posted, Posted::Done(Vec::new()));
    assert!(!head.join().unwrap().contains("proxy-authorization"));
}

#[test]
fn a_host_that_is_not_listed_is_reached_only_at_a_public_address() {
    let manner = Manner { method: "PUT", may_be_unlisted: true };
    let (port, head) = answering(OK);
    for host in ["customer.test", "localhost", "127.0.0.1", "[::ffff:127.0.0.1]"] {
        let posted = send(Allowed::default(), &format!("http://{host}:{port}/in"), manner);
        assert!(why(&posted).contains("`webhook_public_networks`"), "{host}: {posted:?}");
    }
    let target = format!("http://customer.test:{port}/in");
    let widened = || Allowed::default().with_public(Networks::parse("loopback").unwrap());
    assert!(why(&post(widened(), &target)).contains("`webhooks`"));
    assert!(
        why(&send(widened().within(Networks::parse("public").unwrap()), &target, manner))
            .contains("`webhook_networks`")
    );
    assert_eq!(send(widened(), &target, manner), Posted::Done(Vec::new()));
    assert!(head.join().unwrap().starts_with("put /in "));
}

#[test]
fn retry_after_is_seconds_or_a_date() {
    let now = httpdate::parse_http_date("Sun, 22 Nov 2026 20:00:00 GMT").unwrap();
    let rest = |text: &'static str| {
        let value = HeaderValue::from_static(text);
        retry_after(&HeaderMap::from_iter([(header::RETRY_AFTER, value)]), now)
    };
    assert_eq!(rest("120"), Duration::from_secs(120));
    assert_eq!(rest("Sun, 22 Nov 2026 20:01:00 GMT"), Duration::from_secs(60));
    assert_eq!(rest("Sun, 22 Nov 2026 19:00:00 GMT"), Duration::ZERO);
    assert_eq!(rest("soon"), Duration::ZERO);
    assert_eq!(rest("99999999999"), Duration::from_secs(24 * 3600));
    assert_eq!(retry_after(&HeaderMap::new(), SystemTime::now()), Duration::ZERO);
}

fn within(networks: &str) -> Allowed {
    let allowed = Allowed::parse("http://hooks.test:*/,https://hooks.test/,http://127.0.0.1:*/").unwrap();
    allowed.within(Networks::parse(networks).unwrap())
}

/// Posts an empty body. Every name resolves to 127.0.0.1.
fn post(allowed: Allowed, target: &str) -> Posted {
    send(allowed, target, Manner { method: "POST", may_be_unlisted: false })
}

fn send(allowed: Allowed, target: &str, manner: Manner) -> Posted {
    let lookup = |_: &str| Ok(vec![IpAddr::from(Ipv4Addr::LOCALHOST)]);
    let poster = Poster::resolving_with(ClusterId::new(1), Receivers::new(allowed), lookup);
    let body = Bytes::new();
    let timeout = Duration::from_secs(20);
    let post = Post {
        target,
        key: "k",
        token: "1:1",
        headers: &[],
        content_type: BYTES,
        body,
        wants_answer: true,
        timeout,
    };
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(poster.post_noting(post, manner, &mut None))
}

fn why(posted: &Posted) -> &str {
    let Posted::Failed { why, .. } = posted else { panic!("{posted:?}") };
    why
}

/// Starts a server for one request. Returns its port, and the request's head in lower case.
fn answering(response: &'static str) -> (u16, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let head = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let lines = BufReader::new(&stream).lines().map(Result::unwrap);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
        stream.write_all(response.as_bytes()).unwrap();
        head.to_ascii_lowercase()
    });
    (port, head)
}

const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
/// `ada:p@ss` in Base64, in lower case.
const CREDENTIALS: &str = "proxy-authorization: basic ywrhonbac3m=";
