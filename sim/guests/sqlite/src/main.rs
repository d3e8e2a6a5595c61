//! SQLite in WAL mode on simulated files, with `synchronous=FULL`, or `OFF` under `sync-off`.

#[cfg(test)]
mod tests;
mod vfs;

use chronon_testbed::store::{self, Boot, Store, StoreResult, Write};
use rusqlite::{Connection, OptionalExtension};

struct Sqlite {
    // The connection comes first, so that it closes while its files are mounted.
    connection: Connection,
    _mount: vfs::Mount,
}

impl Store for Sqlite {
    const OPTIONS: &[&str] = &["sync-off"];

    fn open(boot: &Boot) -> StoreResult<Self> {
        let mount = vfs::mount(boot);
        let connection = Connection::open("db")?;
        // With an exclusive lock, the index of the WAL needs no shared memory.
        connection.pragma_update(None, "locking_mode", "EXCLUSIVE")?;
        connection.pragma_update(None, "synchronous", if boot.has("sync-off") { "OFF" } else { "FULL" })?;
        connection.pragma_update(None, "temp_store", "MEMORY")?;
        let mode: String = connection.query_one("PRAGMA journal_mode = WAL", [], |row| row.get(0))?;
        if mode != "wal" {
            return Err(format!("the journal mode is {mode}, not wal").into());
        }
        // A short run would rarely reach the default of 1,000 pages.
        connection.pragma_update(None, "wal_autocheckpoint", 50)?;
        connection.execute("CREATE TABLE IF NOT EXISTS pairs (key TEXT PRIMARY KEY, value BLOB)", [])?;
        let integrity: String = connection.query_row("PRAGMA integrity_check", [], |row| row.get(0))?;
        if integrity != "ok" {
            return Err(integrity.into());
        }
        Ok(Self { connection, _mount: mount })
    }

    fn commit(&mut self, writes: &[Write]) -> StoreResult<()> {
        let transaction = self.connection.transaction()?;
        for write in writes {
            match &write.value {
                Some(value) => {
                    transaction.execute("REPLACE INTO pairs VALUES (?, ?)", (&write.key, value))?
                }
                None => transaction.execute("DELETE FROM pairs WHERE key = ?", [&write.key])?,
            };
        }
        Ok(transaction.commit()?)
    }

    fn get(&mut self, key: &str) -> StoreResult<Option<Vec<u8>>> {
        let query = "SELECT value FROM pairs WHERE key = ?";
        Ok(self.connection.query_one(query, [key], |row| row.get(0)).optional()?)
    }

    fn compact(&mut self) -> StoreResult<()> {
        self.connection.execute("VACUUM", [])?;
        Ok(self.connection.query_one("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()))?)
    }
}

fn main() -> std::process::ExitCode {
    store::main::<Sqlite>("sqlite-guest")
}
