//! Reads the keys of a [`GroupLog`].

use std::ops::RangeBounds;

use super::log::GroupLog;
use crate::groups::table::keys::KeyTable;
use crate::groups::types::error::{Error, Result};
use crate::groups::types::key_types::{KeyScope, KeyValue, ScanOrder};

impl GroupLog {
    /// The value of a key of a group, or of [`KeyScope::Log`]. It is read from memory, and includes
    /// batches that are submitted but not yet durable.
    ///
    /// # Example
    ///
    /// ```
    /// use seawall::groups::{GroupLog, KeyScope, ScanOrder};
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let dir = tempfile::tempdir()?;
    /// let log = GroupLog::open(dir.path())?;
    /// log.create_group(1, None)?;
    /// let mut batch = log.batch();
    /// batch.put(KeyScope::Log, b"store id", b"17")?;
    /// batch.put(1, b"peer/2", b"10.0.0.2:7000")?;
    /// batch.put(1, b"peer/3", b"10.0.0.3:7000")?;
    /// log.commit(batch)?;
    ///
    /// assert_eq!(log.get(KeyScope::Log, b"store id")?, Some(b"17".to_vec()));
    /// let peers = b"peer/".as_slice()..b"peer0".as_slice();
    /// assert_eq!(log.scan(1, peers, ScanOrder::Descending, 1)?[0].key, b"peer/3");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn get(&self, scope: impl Into<KeyScope>, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.read_keys(scope.into(), |keys| keys.get(key).map(|stored| stored.value.to_vec()))
    }

    /// The first `limit` keys in `range`, in this order, with their values. The result is a
    /// consistent snapshot. A batch that writes to the scope waits while it is copied, so read many
    /// keys in pages: exclude the last key of each page from the next range.
    ///
    /// # Errors
    /// [`Error::NoSuchGroup`].
    pub fn scan<'a>(
        &self,
        scope: impl Into<KeyScope>,
        range: impl RangeBounds<&'a [u8]>,
        order: ScanOrder,
        limit: usize,
    ) -> Result<Vec<KeyValue>> {
        let start = range.start_bound().cloned();
        let end = range.end_bound().cloned();
        self.read_keys(scope.into(), |keys| keys.scan(start, end, order, limit))
    }

    fn read_keys<T>(&self, scope: KeyScope, read: impl FnOnce(&KeyTable) -> T) -> Result<T> {
        self.wal().opener().check()?;
        let KeyScope::Group(id) = scope else {
            return Ok(read(&self.all_groups().log_keys().contents.read().keys));
        };
        let group = self.all_groups().get(id).ok_or(Error::NoSuchGroup { group: id })?;
        let contents = group.contents.read();
        if contents.gone {
            return Err(Error::NoSuchGroup { group: id });
        }
        Ok(read(&contents.keys))
    }
}
