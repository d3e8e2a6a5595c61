//! Runs commands against a real cluster and records JSON keys, metrics, HTTP routes, the OpenAPI
//! document and gRPC services.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use chronon::client::Connector;
use chronon_lab::local_cluster::{CLUSTER, LocalCluster};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::common::folder::Folder;
use crate::common::launch::nodes_of;
use crate::common::wait::{WAIT_MAX, wait_until};
use crate::interfaces::Lines;
use crate::outputs::Shapes;
use crate::programs::{Client, Programs, stderr, text};
use crate::{openapi, protobuf};

struct Tour<'a> {
    client: Client<'a>,
    shapes: Shapes,
}

/// Returns the lines of each file. Gauges are sampled late, so it waits for `expected_metrics`.
pub fn observe(programs: &Programs, expected_metrics: Option<&Lines>) -> [(&'static str, Lines); 5] {
    let folder = Folder::new("compat-tour");
    let mut cluster = nodes_of(&programs.chronon, folder.path(), 3).founded_with(1);
    let mut shapes = Shapes::default();
    for (node, join) in [(1, ""), (2, "--join"), (3, "--join")] {
        let flags = format!("--data-dir=node-{node} --cluster={CLUSTER} --node={node} --voters=1 {join}");
        let format = format!("chronon -o json format --archive=1024:100 {flags}");
        shapes.note("format", &programs.run(&format, &folder));
    }
    cluster.add_serve_flags(0, ["--http-api", "--kafka=127.0.0.1:0", "--udp=127.0.0.1:0"]);
    cluster.start(0).unwrap();
    let requests = cluster.addresses()[0];
    wait_until("the node is ready", || {
        Connector::default().status(requests, WAIT_MAX).is_ok_and(|report| report.ready)
    });
    let mut tour = Tour { client: Client::new(programs, &folder, &cluster), shapes };
    let http = cluster.http_address(0);

    tour.applications(&folder);
    tour.events();
    tour.deliveries();
    tour.jobs();
    tour.schedules();
    tour.endpoints(http);
    tour.webhooks(http);
    tour.partitions();
    tour.files(&folder);
    tour.access();
    let operations = openapi::list(&serde_json::from_str(&request(http, "GET /openapi.json").1).unwrap());
    let metrics = metrics(http, expected_metrics);
    let routes = ROUTES.iter().map(|route| format!("{route} {}", request(http, route).0)).collect();
    tour.status(http);
    tour.ask("health", "");
    tour.ask("dev clock", "");
    tour.ask("cluster clock", "");
    tour.removals();
    let services = protobuf::observe(cluster.grpc_address(0));

    cluster.start_all().unwrap();
    tour.client = Client::new(programs, &folder, &cluster);
    tour.membership(&cluster);
    cluster.kill(1);
    cluster.kill(2);
    tour.client = Client::new(programs, &folder, &cluster);
    tour.placement();
    cluster.kill(0);
    tour.ask("log verify", "node-1");
    tour.ask("log dump", "node-1");
    [
        ("json", tour.shapes.0),
        ("metrics", metrics),
        ("routes", routes),
        ("openapi", operations),
        ("protobuf", services),
    ]
}

impl Tour<'_> {
    fn ask(&mut self, command: &str, arguments: &str) -> Value {
        let output = self.client.output(&format!("{command} {arguments}"));
        assert!(output.status.success(), "chronon {command} {arguments}: {}", stderr(&output));
        self.shapes.note(command, &output)
    }

    fn applications(&mut self, folder: &Folder) {
        self.ask("kv set", "key a");
        self.ask("kv cas", "key b --expected=a");
        self.ask("kv get", "key");
        self.shapes.note("kv cas that fails", &self.client.output("kv cas key c --expected=a"));
        self.shapes.note("kv get without a key", &self.client.output("kv get"));
        self.ask("bank open", "1 10");
        self.ask("bank open", "2 10");
        self.ask("bank transfer", "1 2 3");
        self.ask("bank balance", "1");
        self.ask("bank audit", "");
        self.ask("log entry", "--consensus-group=1 --op=2");

        let mut letters = Vec::new();
        for _ in 0..2 {
            letters.push(
                text(&self.ask("post send", "worker:queue body --max-attempts=1")["letter"]).to_owned(),
            );
            self.ask("effect work", "queue --count=1 --exec=false");
        }
        self.ask("post show", &letters[0]);
        self.ask("effect list", "");
        self.ask("effect show", &letters[0]);
        self.ask("effect redrive", &letters[0]);
        self.ask("effect discard", &letters[1]);
        self.ask("effect work", "queue --count=1 --exec=env>worker.env");
        self.ask("post show", &letters[0]);
        let environment = fs::read_to_string(folder.path().join("worker.env")).unwrap();
        let names = environment.lines().filter_map(|line| line.split('=').next());
        let lines =
            names.filter(|name| name.starts_with("CHRONON_")).map(|name| format!("effect work: ${name}"));
        self.shapes.0.extend(lines);
    }

    fn events(&mut self) {
        self.ask("topic create", "orders --partitions=1");
        self.ask("topic alter", "orders --retained=100");
        self.ask("topic pause", "orders");
        self.ask("topic resume", "orders");
        self.ask("consumers create", "orders billing");
        self.ask("consumers alter", "orders billing --max-attempts=9");
        self.ask("consumers pause", "orders billing");
        self.ask("consumers resume", "orders billing");
        self.ask("publish", "orders text --id=first");
        self.ask("publish", "orders text --id=first");
        self.ask("subscribe", "orders --group=billing --count=1");
        self.ask("event watch", "orders first");
        self.ask("event show", "orders first");
        self.ask("event list", "orders --state=processed --group=billing");
        self.ask("replay", "orders");
        self.ask("consumers seek", "orders billing --to=beginning");
        self.ask("consumers describe", "orders billing");
        self.ask("consumers list", "");
        self.ask("topic lag", "orders billing");
        self.ask("topic describe", "orders");
        self.ask("topic list", "");
    }

    fn deliveries(&mut self) {
        self.ask("topic create", "jobs --partitions=1");
        self.ask("consumers create", "jobs workers --ack-timeout=1h");
        for number in 0..5 {
            self.ask("publish", "jobs text");
            let claimed = self.ask("effect claim", "jobs workers --within=1m");
            let delivery = text(&claimed[0]["delivery"]);
            self.ask("effect renew", delivery);
            if number == 0 {
                self.ask("effect complete", delivery);
            } else {
                self.ask("effect fail", &format!("{delivery} broken --give-up"));
            }
        }
        self.ask("effect list", "jobs workers");
        let dead = self.ask("dlq list", "jobs workers");
        let letter = |index: usize| format!("jobs workers {}", text(&dead[index]["letter"]));
        self.ask("dlq show", &letter(0));
        self.ask("dlq redrive --dry-run", "jobs workers");
        self.ask("dlq redrive", &letter(0));
        self.ask("dlq discard", &letter(1));
    }

    fn jobs(&mut self) {
        self.ask("topic create", "tasks --partitions=1");
        self.ask("consumers create", "tasks workers --ack-timeout=1h");
        let limits =
            "--concurrency=4 --rate=100/s --flow-concurrency=2 --flow-rate=100/s --attempt-timeout=1h";
        let failures = "--backoff-jitter=10 --max-lost-leases=3 --failure-topic=orders";
        self.ask("consumers limits", &format!("tasks workers {limits} {failures}"));
        let options =
            "--priority=1 --flow=acme --max-attempts=2 --backoff=1s --max-backoff=2s --attempt-timeout=1h";
        self.ask("publish", &format!("tasks text --id=job {options}"));
        let claimed = self.ask("effect claim", "tasks workers --within=1m");
        self.ask("consumers workers", "tasks workers");
        self.ask("effect complete", &format!("{} --result=42", text(&claimed[0]["delivery"])));
        self.ask("event wait", "tasks job");
        self.ask("event show", "tasks job");
        self.ask("publish", "tasks text --id=stopped");
        self.ask("event cancel", "tasks stopped");
        self.ask("publish", "tasks text --flow=acme --in=1h");
        self.ask("event cancel --flow=acme", "tasks");
    }

    fn schedules(&mut self) {
        self.ask("publish", "orders text --id=later --in=1h");
        self.ask("publish", "orders text --id=never --in=1h");
        self.ask("schedule list", "orders");
        self.ask("schedule show", "orders later");
        self.ask("schedule reschedule", "orders later --in=2h");
        self.ask("schedule run-now", "orders later");
        self.ask("schedule cancel", "orders never");
        self.ask("publish --every=1h", "orders text --id=hourly");
        self.ask("schedule recurring", "orders");
        self.ask("schedule pause", "orders hourly");
        self.ask("schedule resume", "orders hourly");
        self.ask("schedule trigger", "orders hourly");
        let now = Timestamp::now();
        let from = now - SignedDuration::from_hours(2);
        self.ask("schedule backfill", &format!("orders hourly --from={from:.0} --to={now:.0}"));
        self.ask("schedule runs", "orders hourly");
        self.ask("schedule delete", "orders hourly");
    }

    fn endpoints(&mut self, http: SocketAddr) {
        self.ask("topic create", "hooks --partitions=1");
        self.ask("endpoint set", &format!("hooks own http://{http}/health"));
        self.ask("publish", "hooks text --id=posted");
        let client = &self.client;
        wait_until("the event is posted", || client.ask("event show hooks posted")["state"] == "PROCESSED");
        wait_until("the breaker is known", || client.ask("endpoint list")[0]["breaker"].is_object());
        wait_until("the status has the endpoint", || client.ask("status")[0]["endpoints"][0].is_object());
        self.ask("endpoint list", "");
    }

    fn webhooks(&mut self, http: SocketAddr) {
        self.ask("endpoint secret", "");
        self.ask("endpoint set", &format!("hooks other http://{http}/health --header=X-Key:secret"));
        self.ask("endpoint pause", "hooks other");
        self.ask("endpoint resume", "hooks other");
        self.ask("event show", "hooks posted");
        self.ask("webhook", &format!("http://{http}/health text --id=single --in=1h"));
        self.ask(
            "webhook --every=1h",
            &format!("http://{http}/health text --id=hourly --count=2 --jitter=1m"),
        );
    }

    fn partitions(&mut self) {
        self.ask("topic split", "jobs");
        self.ask("topic layout", "jobs");
        self.ask("consumers kafka list", "");
    }

    fn files(&mut self, folder: &Folder) {
        fs::write(folder.path().join("rows.jsonl"), r#"{"id": "row", "payload": "text", "in": "1h"}"#)
            .unwrap();
        self.ask("publish --file=rows.jsonl", "jobs");
        self.ask("publish --replace", "jobs other --id=row --in=2h");
        self.ask("tls init", "");
        self.ask("tls issue", "--client=shop");
        self.ask("context set", "saved");
        self.ask("context use", "saved");
        self.ask("context list", "");
        self.ask("context delete", "saved");
    }

    fn access(&mut self) {
        self.ask("identity set", "shop --publish=orders --requests=100");
        self.ask("identity list", "");
        let token = self.ask("token create", "shop --expires=1h");
        self.ask("token list", "");
        self.ask("token revoke", text(&token["id"]));
        self.ask("identity delete", "shop");
        self.ask("auth jwt", "--off");
        self.ask("auth status", "");
        let first = self.ask("auth enable", "");
        self.shapes.note("topic list without a token", &self.client.output("topic list"));
        let admin = self.ask("auth recover", &format!("--token={}", text(&first["token"])));
        self.ask("auth disable", &format!("--token={}", text(&admin["token"])));
    }

    fn status(&mut self, http: SocketAddr) {
        self.ask("status", "");
        self.ask("cluster status", "");
        for route in ["GET /status", "GET /health/ready", "GET /health/deep"] {
            self.shapes
                .note_keys(&format!("{route}: "), &serde_json::from_str(&request(http, route).1).unwrap());
        }
    }

    fn placement(&mut self) {
        self.ask("cluster placement", "--replicas=1 --replicas-per-node=8");
        self.ask("cluster plan", "--groups");
        self.ask("cluster drain", "1 --cancel");
        self.ask("cluster decommission", "2");
    }

    fn removals(&mut self) {
        self.ask("endpoint remove", "hooks own");
        self.ask("cluster backup", "backup --topic=orders");
        self.ask("cluster backup --verify", "backup");
        self.ask("consumers delete", "orders billing --force");
        self.ask("topic delete", "orders --confirm=orders");
        self.ask("cluster restore", "backup");
    }

    fn membership(&mut self, cluster: &LocalCluster) {
        self.ask("cluster add", &format!("2 --address={}", cluster.peer_address(1)));
        self.ask("cluster transfer", "1 2");
        self.status(cluster.http_address(0));
        self.ask("cluster replace", &format!("2 --by=3 --address={}", cluster.peer_address(2)));
        self.ask("cluster remove", "3");
    }
}

/// Scrapes until every expected line was seen. Without `expected`, scrapes for a fixed time.
fn metrics(http: SocketAddr, expected: Option<&Lines>) -> Lines {
    let start = Instant::now();
    let mut seen = Lines::new();
    let limit = if expected.is_some() { WAIT_MAX } else { Duration::from_secs(20) };
    loop {
        seen.extend(request(http, "GET /metrics").1.lines().flat_map(series));
        if expected.is_some_and(|expected| expected.is_subset(&seen)) || start.elapsed() > limit {
            return seen;
        }
        thread::sleep(Duration::from_millis(200));
    }
}

/// Returns the type of a metric, or the labels of a series with the values that are fixed words.
fn series(line: &str) -> Vec<String> {
    if let Some(comment) = line.strip_prefix("# ") {
        return comment.strip_prefix("TYPE ").map(str::to_owned).into_iter().collect();
    }
    let Some((name, rest)) = line.split_once('{') else { return Vec::new() };
    let labels = rest.split('}').next().unwrap().split(',').filter_map(|label| label.split_once('='));
    let noted = |(key, value): (&str, &str)| match key {
        "protocol" | "reason" | "result" | "status" | "what" => format!("{name}{{{key}={value}}}"),
        _ => format!("{name}{{{key}}}"),
    };
    labels.map(noted).collect()
}

/// Sends `"METHOD PATH"`, and returns the status code and the body.
fn request(address: SocketAddr, route: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
    stream
        .write_all(format!("{route} HTTP/1.0\r\nhost: {address}\r\ncontent-length: 0\r\n\r\n").as_bytes())
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().to_owned(), body.to_owned())
}

/// The routes that the OpenAPI document lacks: add the new ones before recording a release.
const ROUTES: [&str; 10] = [
    "GET /health",
    "POST /health",
    "GET /livez",
    "GET /readyz",
    "GET /status",
    "GET /metrics",
    "GET /health/ready",
    "GET /health/deep",
    "GET /openapi.json",
    "GET /",
];
