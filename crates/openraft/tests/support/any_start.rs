//! For the tests that start and restart a log with the same code.

use std::path::Path;
use std::sync::Arc;

use seawall::io::Disk;
use seawall_openraft::{Error, Log, LogOptions, Result};

/// Declares a first start if the log is missing. The returned handle creates missing groups.
pub trait AnyStart {
    fn open_or_create(self, dir: impl AsRef<Path>) -> Result<Log>;
    fn open_or_create_on(self, disk: Arc<dyn Disk>) -> Result<Log>;
}

impl AnyStart for LogOptions {
    fn open_or_create(self, dir: impl AsRef<Path>) -> Result<Log> {
        open_or_create(self, |options| options.open(&dir))
    }

    fn open_or_create_on(self, disk: Arc<dyn Disk>) -> Result<Log> {
        open_or_create(self, |options| options.open_on(Arc::clone(&disk)))
    }
}

fn open_or_create(options: LogOptions, open: impl Fn(LogOptions) -> Result<Log>) -> Result<Log> {
    match open(options.clone()) {
        Err(Error::NoLog { .. }) => open(options.first_start(true)),
        opened => Ok(opened?.first_start()),
    }
}
