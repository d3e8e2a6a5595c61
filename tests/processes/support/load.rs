//! Client workloads. They read, write, compare-and-set and transfer money until they are stopped.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use chronon::client::{self, Client, ClientConfig, ClientError};
use chronon_core::demos::bank::{BankAnswer, BankCommand};
use chronon_core::demos::register::{RegisterAnswer, RegisterCommand};
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId, Prng};
use chronon_db::builtin::{BuiltinError, BuiltinQuery, BuiltinView};
use serde_json::{Value, json};

use crate::common::demos::Demos as _;
use crate::support::history::Recorder;

pub const BANK: GroupId = GroupId::new(0);
pub const REGISTERS: GroupId = GroupId::new(1);

/// The number of bank accounts, and the opening balance of each.
pub const ACCOUNTS: u64 = 8;
pub const PAID_IN: u64 = 1000;

/// The number of keys that clients contend for.
const KEYS: u64 = 8;
/// The pause between a client's operations. A higher rate would only make the history longer.
const PAUSE: Duration = Duration::from_millis(2);

/// The state shared by all clients.
#[derive(Debug, Default)]
pub struct Load {
    pub stop: AtomicBool,
    pub history: Recorder,
    /// The number of successful transfers.
    pub transfers: AtomicUsize,
    /// The number of successful audits.
    pub audits: AtomicUsize,
}

pub fn client(addresses: Vec<SocketAddr>) -> Client {
    Client::new(client_config(addresses))
}

fn client_config(addresses: Vec<SocketAddr>) -> ClientConfig {
    ClientConfig {
        attempt_timeout: Duration::from_millis(500),
        request_timeout: Duration::from_secs(5),
        ..ClientConfig::new(addresses)
    }
}

/// Runs a register client. Every value that it writes is unique.
pub fn use_registers(load: &Load, process: usize, addresses: Vec<SocketAddr>) {
    let mut client = client(addresses.clone());
    let mut random = Prng::from_key([u8::try_from(process).unwrap(); 32]);
    let mut query_config = client_config(addresses);
    let mut last_seen: BTreeMap<u64, Option<Blob>> = BTreeMap::new();
    let mut written = 0_u64;
    while !load.stop.load(Ordering::Relaxed) {
        let number = random.below(KEYS);
        let key = format!("key-{number}");
        let expected = last_seen.get(&number).cloned().flatten();
        written += 1;
        let new = Blob::from(format!("{process}-{written}").into_bytes());
        let found = match random.below(4) {
            0 if random.below(2) == 0 => read(load, &mut client, process, &key),
            0 => {
                let count = u64::try_from(query_config.addresses.len()).unwrap();
                query_config.addresses.rotate_left(usize::try_from(random.below(count)).unwrap());
                read_by_query(load, &query_config, process, &key)
            }
            1 => write(load, &mut client, process, &key, new),
            _ => compare_and_set(load, &mut client, process, &key, expected, new),
        };
        if let Some(found) = found {
            last_seen.insert(number, found);
        }
        std::thread::sleep(PAUSE);
    }
}

/// A key's value as last seen by this client, or `None` if the operation's outcome is unknown.
type Found = Option<Option<Blob>>;

fn read(load: &Load, client: &mut Client, process: usize, key: &str) -> Found {
    load.history.invoke(process, "read", key, &Value::Null);
    match client.register(REGISTERS, &RegisterCommand::Read { key: blob(key) }) {
        Ok(RegisterAnswer::Value(found)) => {
            load.history.ok(process, "read", key, &text(found.as_ref()));
            Some(found)
        }
        other => unknown(load, process, "read", key, &other),
    }
}

/// Reads with a linearizable query, which writes no log entry, starting at the first node of
/// `query_config`.
fn read_by_query(load: &Load, query_config: &ClientConfig, process: usize, key: &str) -> Found {
    load.history.invoke(process, "read", key, &Value::Null);
    let question = BuiltinQuery::Value { key: blob(key) };
    match client::query(query_config, REGISTERS, &question, Freshness::Linearizable) {
        Ok((_, BuiltinView::Value(found))) => {
            load.history.ok(process, "read", key, &text(found.as_ref()));
            Some(found)
        }
        Ok((op, other)) => panic!("a read of {key} at op {op} was answered {other:?}"),
        Err(error) => unknown(load, process, "read", key, &Err(error)),
    }
}

fn write(load: &Load, client: &mut Client, process: usize, key: &str, value: Blob) -> Found {
    let shown = text(Some(&value));
    load.history.invoke(process, "write", key, &shown);
    match client.register(REGISTERS, &RegisterCommand::Write { key: blob(key), value: value.clone() }) {
        Ok(RegisterAnswer::Written) => {
            load.history.ok(process, "write", key, &shown);
            Some(Some(value))
        }
        other => unknown(load, process, "write", key, &other),
    }
}

fn compare_and_set(
    load: &Load,
    client: &mut Client,
    process: usize,
    key: &str,
    expected: Option<Blob>,
    value: Blob,
) -> Found {
    let shown = json!([text(expected.as_ref()), text(Some(&value))]);
    load.history.invoke(process, "cas", key, &shown);
    let command = RegisterCommand::CompareAndSet { key: blob(key), expected, value: value.clone() };
    match client.register(REGISTERS, &command) {
        Ok(RegisterAnswer::Swapped) => {
            load.history.ok(process, "cas", key, &shown);
            Some(Some(value))
        }
        Ok(RegisterAnswer::Mismatch { found }) => {
            load.history.mismatch(process, key, &shown);
            Some(found)
        }
        other => unknown(load, process, "cas", key, &other),
    }
}

/// Records an unknown outcome. Panics on any result other than a timeout or an evicted session.
fn unknown(
    load: &Load,
    process: usize,
    f: &str,
    key: &str,
    result: &Result<RegisterAnswer, ClientError>,
) -> Found {
    let Err(error @ (ClientError::TimedOut { .. } | ClientError::Evicted)) = result else {
        panic!("`{f}` of process {process} was answered {result:?}");
    };
    load.history.unknown(process, f, key, &error.to_string());
    None
}

/// Opens the accounts with their initial balances.
pub fn open_accounts(client: &mut Client) {
    for account in 0..ACCOUNTS {
        let opened = client.bank(BANK, &BankCommand::Open { account, balance: PAID_IN }).unwrap();
        assert_eq!(opened, BankAnswer::Opened);
    }
}

/// Runs a bank client. Every audit must find the initial total.
pub fn use_bank(load: &Load, process: usize, addresses: Vec<SocketAddr>) {
    let mut client = client(addresses);
    let mut random = Prng::from_key([u8::try_from(process).unwrap(); 32]);
    while !load.stop.load(Ordering::Relaxed) {
        let command = if random.chance(1, 8) {
            BankCommand::Audit
        } else {
            let from = random.below(ACCOUNTS);
            let to = random.below(ACCOUNTS);
            BankCommand::Transfer { from, to, amount: random.below(PAID_IN) }
        };
        match client.bank(BANK, &command) {
            Ok(BankAnswer::Transferred) => {
                load.transfers.fetch_add(1, Ordering::Relaxed);
            }
            Ok(BankAnswer::Audit { accounts, total }) => {
                assert_eq!((accounts, total), (ACCOUNTS, ACCOUNTS * PAID_IN), "money came or went");
                load.audits.fetch_add(1, Ordering::Relaxed);
            }
            Err(ClientError::Refused(why))
                if matches!(chronon_core::codec::decode(why.as_slice()), Ok(BuiltinError::Bank(_))) => {}
            Err(ClientError::TimedOut { .. } | ClientError::Evicted) => {}
            other => panic!("{command:?} was answered {other:?}"),
        }
        std::thread::sleep(PAUSE);
    }
}

fn blob(text: &str) -> Blob {
    Blob::from(text.as_bytes().to_vec())
}

fn text(value: Option<&Blob>) -> Value {
    value.map_or(Value::Null, |value| json!(String::from_utf8_lossy(value.as_slice())))
}
