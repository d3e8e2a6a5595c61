//! A store that replaces its one file with each commit. Each option plants a bug.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;

use crate::store::{Boot, Store, StoreResult, Write};

pub(super) struct Planted {
    boot: Boot,
    values: BTreeMap<String, Vec<u8>>,
}

thread_local! {
    static OPENINGS: Cell<u64> = const { Cell::new(0) };
}

impl Store for Planted {
    const OPTIONS: &[&str] = &[
        "no-sync",
        "no-dir-sync",
        "save-each-write",
        "hide-errors",
        "unwrap",
        "retry-sync",
        "in-place",
        "careless-recovery",
        "forget-on-compact",
        "refuse-compact",
        "global-state",
    ];
    const VALUE_BYTES_MAX: usize = 9;
    const WRITES_MAX: usize = 3;

    fn open(boot: &Boot) -> StoreResult<Self> {
        let mut store = Self { boot: boot.clone(), values: BTreeMap::new() };
        if boot.has("global-state") {
            boot.fs.exists(&OPENINGS.replace(OPENINGS.get() + 1).to_string())?;
        }
        if boot.fs.exists("db")? {
            store.values = decode(&boot.fs.open("db")?.read_all()?).ok_or("the file is damaged")?;
            if boot.has("careless-recovery") && boot.fs.exists("draft")? {
                boot.fs.remove("db")?;
                store.save()?;
            }
        }
        Ok(store)
    }

    fn commit(&mut self, writes: &[Write]) -> StoreResult<()> {
        for write in writes {
            match &write.value {
                Some(value) => self.values.insert(write.key.clone(), value.clone()),
                None => self.values.remove(&write.key),
            };
            if self.boot.has("save-each-write") {
                self.save()?;
            }
        }
        match self.save() {
            Err(_) if self.boot.has("hide-errors") => Ok(()),
            Err(error) if self.boot.has("unwrap") => panic!("</script>\x1b[2J{error}"),
            result => Ok(result?),
        }
    }

    fn get(&mut self, key: &str) -> StoreResult<Option<Vec<u8>>> {
        Ok(self.values.get(key).cloned())
    }

    fn compact(&mut self) -> StoreResult<()> {
        if self.boot.has("forget-on-compact") {
            self.values.clear();
        }
        if self.boot.has("refuse-compact") { Err("not now".into()) } else { Ok(()) }
    }
}

impl Planted {
    fn save(&self) -> io::Result<()> {
        let mut bytes = vec![MAGIC];
        for (key, value) in &self.values {
            bytes.extend_from_slice(&[&[key.len() as u8, value.len() as u8], key.as_bytes(), value].concat());
        }
        bytes.push(0);
        let fs = &self.boot.fs;
        if self.boot.has("in-place") && fs.exists("db")? {
            // This is correct as long as a sector is atomic.
            let file = fs.open("db")?;
            file.write_all_at(&bytes, 0)?;
            file.sync()?;
            return fs.sync_dir("/");
        }
        let file = fs.open_or_create("draft")?;
        file.set_len(512)?;
        file.write_all_at(&bytes, 0)?;
        if !self.boot.has("no-sync") {
            match file.sync() {
                Err(_) if self.boot.has("retry-sync") => file.sync()?,
                result => result?,
            }
        }
        fs.rename("draft", "db")?;
        if self.boot.has("no-dir-sync") { Ok(()) } else { fs.sync_dir("/") }
    }
}

fn decode(bytes: &[u8]) -> Option<BTreeMap<String, Vec<u8>>> {
    let mut rest = bytes.strip_prefix(&[MAGIC])?;
    let mut values = BTreeMap::new();
    while *rest.first()? != 0 {
        let lengths = rest.split_off(..2)?;
        let key = String::from_utf8_lossy(rest.split_off(..lengths[0].into())?);
        values.insert(key.into_owned(), rest.split_off(..lengths[1].into())?.to_vec());
    }
    Some(values)
}

const MAGIC: u8 = 0xdb;
