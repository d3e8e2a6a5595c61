//! redb as a store. `BackendError` is the one type that differs between its versions.

use crate::BackendError;
use chronon_testbed::store::{Boot, File, Store, StoreResult, Write};
use redb::{Database, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition, TableError};

const TABLE: TableDefinition<&str, &[u8]> = TableDefinition::new("values");

#[derive(Debug)]
struct Backend(File);

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len().map_err(BackendError::from)
    }
    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<(), BackendError> {
        self.0.read_exact_at(buffer, offset).map_err(BackendError::from)
    }
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.0.write_all_at(data, offset).map_err(BackendError::from)
    }
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.set_len(len).map_err(BackendError::from)
    }
    fn sync_data(&self) -> Result<(), BackendError> {
        self.0.sync().map_err(BackendError::from)
    }
}

pub(crate) struct Redb(Database);

impl Store for Redb {
    fn open(boot: &Boot) -> StoreResult<Self> {
        // redb refuses a file whose creation was interrupted.
        boot.open_atomically("db", |file| Ok(Self(Database::builder().create_with_backend(Backend(file))?)))
    }

    fn commit(&mut self, writes: &[Write]) -> StoreResult<()> {
        let transaction = self.0.begin_write()?;
        for write in writes {
            let mut table = transaction.open_table(TABLE)?;
            match &write.value {
                Some(value) => table.insert(write.key.as_str(), value.as_slice())?,
                None => table.remove(write.key.as_str())?,
            };
        }
        Ok(transaction.commit()?)
    }

    fn get(&mut self, key: &str) -> StoreResult<Option<Vec<u8>>> {
        match self.0.begin_read()?.open_table(TABLE) {
            Err(TableError::TableDoesNotExist(_)) => Ok(None),
            table => Ok(ReadableTable::get(&table?, key)?.map(|value| value.value().to_vec())),
        }
    }
}
