//! Workers pull side effects from three nodes that are killed and paused. Some attempts outlast
//! their lease, and some are never reported.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use chronon::client::{Client, ClientConfig, ClientError, Worker};
use chronon_core::demos::post::{PostAnswer, PostCommand};
use chronon_core::kernel::{Attempt, Retry, SideEffectId};
use chronon_core::types::{Blob, GroupId, Nanos, Prng};

use crate::common::demos::Demos as _;
use crate::common::folder::{CHRONON, Folder};
use crate::common::launch::cluster_of_three;
use crate::common::wait::WAIT_MAX;
use crate::support::nemesis::{FaultCounts, inject_faults};
use crate::support::{assert_delivered, assert_replicas_converge};

const POST: GroupId = GroupId::new(2);

/// The target of the workers' side effects. It applies each key once and rejects stale fencing
/// tokens.
#[derive(Debug, Default)]
struct Sink {
    effects: BTreeMap<SideEffectId, Vec<u8>>,
    token: u64,
    repeated: u64,
    fenced: u64,
    stale: u64,
    recorded: u64,
}

impl Sink {
    /// Applies an attempt. Returns true if it takes effect now or did so before.
    fn take(&mut self, attempt: &Attempt) -> bool {
        if attempt.token.0 < self.token {
            self.fenced += 1;
            return false;
        }
        self.token = attempt.token.0;
        let known = self.effects.insert(attempt.id, attempt.side_effect.body().as_slice().to_vec());
        self.repeated += u64::from(known.is_some());
        true
    }
}

#[test]
fn every_job_takes_effect_once_while_nodes_are_killed_and_leases_expire() {
    let folder = Folder::new("workers");
    let mut cluster = cluster_of_three(&folder);
    let sink = Arc::new(Mutex::new(Sink::default()));
    let stop = Arc::new(AtomicBool::new(false));
    let working: Vec<_> = (0..3_u64)
        .map(|worker| {
            let sink = Arc::clone(&sink);
            let stop = Arc::clone(&stop);
            let addresses = cluster.addresses();
            thread::spawn(move || work(worker, &addresses, &sink, &stop))
        })
        .collect();
    let done = Arc::new(AtomicBool::new(false));
    let posting = {
        let done = Arc::clone(&done);
        let addresses = cluster.addresses();
        thread::spawn(move || post_jobs(&addresses, &done))
    };
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).unwrap();
    let enough = |_: &FaultCounts| {
        let sink = sink.lock().unwrap();
        sink.recorded >= 40 && sink.repeated > 0 && sink.stale > 0
    };
    let faults = inject_faults(
        &mut cluster,
        &mut Prng::from_key(seed),
        Instant::now() + Duration::from_secs(8),
        enough,
    );
    done.store(true, Ordering::Relaxed);
    cluster.wait_ready(WAIT_MAX).unwrap();
    let jobs = posting.join().unwrap();
    jobs.keys().for_each(|job| assert_delivered(&cluster.addresses(), *job));
    stop.store(true, Ordering::Relaxed);
    working.into_iter().for_each(|worker| worker.join().unwrap());
    assert_replicas_converge(&mut cluster);
    let sink = sink.lock().unwrap();
    for (job, body) in &jobs {
        assert_eq!(sink.effects.get(job), Some(body), "job {job}");
    }
    let bodies: BTreeSet<&Vec<u8>> = sink.effects.values().collect();
    assert_eq!(bodies.len(), sink.effects.len(), "a job was executed under two keys");
    let Sink { repeated, fenced, stale, recorded, .. } = *sink;
    let accepted = jobs.len();
    println!(
        "{accepted} jobs, {repeated} repeated, {fenced} fenced, {stale} stale, {recorded} recorded, {faults:?}"
    );
    assert!(accepted >= 30 && recorded >= 30, "only {accepted} jobs were accepted, {recorded} recorded");
    assert!(repeated > 0 && stale > 0, "nothing was granted again");
}

/// Claims and executes jobs. Never reports every seventh, and reports every fifth after its lease
/// expired.
fn work(worker: u64, addresses: &[SocketAddr], sink: &Mutex<Sink>, stop: &AtomicBool) {
    let config =
        ClientConfig { request_timeout: Duration::from_secs(2), ..ClientConfig::new(addresses.to_vec()) };
    let lease = Duration::from_millis(300);
    let mut own = Worker::new(config, POST, "jobs".to_owned(), lease);
    let mut count = worker;
    while !stop.load(Ordering::Relaxed) {
        let granted = match own.claim(2) {
            Ok(granted) => granted,
            Err(ClientError::TimedOut { .. }) => continue,
            Err(error) => panic!("{error}"),
        };
        if granted.is_empty() {
            thread::sleep(Duration::from_millis(20));
        }
        for attempt in granted {
            count += 1;
            let took_effect = sink.lock().unwrap().take(&attempt);
            if count.is_multiple_of(7) {
                continue;
            }
            if count.is_multiple_of(5) {
                thread::sleep(lease * 2);
            }
            let reported = if took_effect {
                own.complete(&attempt, b"done".to_vec())
            } else {
                own.fail(&attempt, b"fenced".to_vec(), Duration::ZERO)
            };
            let mut sink = sink.lock().unwrap();
            match reported {
                Ok(()) => sink.recorded += 1,
                Err(ClientError::Stale { .. }) => sink.stale += 1,
                Err(ClientError::TimedOut { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
    }
}

/// Submits jobs with unique bodies until `done` is set. Returns those that were accepted.
fn post_jobs(addresses: &[SocketAddr], done: &AtomicBool) -> BTreeMap<SideEffectId, Vec<u8>> {
    let config =
        ClientConfig { request_timeout: Duration::from_secs(5), ..ClientConfig::new(addresses.to_vec()) };
    let mut own = Client::new(config);
    let mut accepted = BTreeMap::new();
    for number in 0.. {
        if done.load(Ordering::Relaxed) {
            break;
        }
        let body = format!("job {number}").into_bytes();
        let retry =
            Retry { attempts_max: 1000, first: Nanos::from_millis(50), most: Nanos::from_millis(200) };
        let target = "worker:jobs".to_owned();
        let text = Blob::from(body.clone());
        match own.post(POST, &PostCommand::Send { target, body: text, retry }) {
            Ok(PostAnswer::Sent { letter }) => {
                accepted.insert(letter, body);
            }
            Err(ClientError::TimedOut { .. } | ClientError::Evicted) => {}
            Err(error) => panic!("{error}"),
        }
        thread::sleep(Duration::from_millis(30));
    }
    accepted
}

#[test]
fn effect_work_runs_a_command_for_each_job_and_reports_the_outcome() {
    let folder = Folder::new("work");
    let cluster = cluster_of_three(&folder);
    let nodes: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let nodes = nodes.join(",");
    let chronon = |arguments: &[&str]| {
        let output = Command::new(CHRONON)
            .args(arguments)
            .args(["--nodes", &nodes, "-o", "json"])
            .env("CHRONON_LOG", "off")
            .output()
            .unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()
    };
    let send = |body: &str| {
        let sent = chronon(&["post", "send", "worker:press", body]);
        sent["letter"].as_str().unwrap().to_owned()
    };
    let good = send("good");
    let bad = send("bad");
    let exec =
        r#"body=$(cat); [ "$body" = good ] || exit 65; echo "$CHRONON_IDEMPOTENCY_KEY $CHRONON_ATTEMPT""#;
    let worked = chronon(&["effect", "work", "press", "--exec", exec, "--count", "2"]);
    assert_eq!((&worked["done"], &worked["refused"]), (&1.into(), &1.into()));
    let shown = chronon(&["post", "show", &good]);
    assert_eq!((&shown["state"], &shown["answer"]), (&"delivered".into(), &format!("{good} 1\n").into()));
    assert_eq!(chronon(&["post", "show", &bad])["state"], "given_up");
    assert_eq!(chronon(&["effect", "list"])["dead"][0]["id"], bad.as_str());
    chronon(&["effect", "redrive", &bad]);
    let worked = chronon(&["effect", "work", "press", "--exec", "sleep 2", "--lease", "1", "--count", "1"]);
    assert_eq!(worked["done"], 1, "it renews its lease");
    assert_eq!(chronon(&["post", "show", &bad])["state"], "delivered");
}
