//! A store in a bucket, through the crate `object_store`.

use std::io;
use std::sync::{Arc, mpsc};

use futures_util::TryStreamExt as _;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _, PutMode};
use tokio::runtime::{Builder, Runtime};

use super::{Store, get_then_put};

/// A store in S3, Google Cloud Storage, Azure, or anything else that the crate `object_store`
/// supports.
///
/// Requests run on a private runtime with one thread, so a `Bucket` works with or without a runtime
/// in the application, and keeps working while that runtime shuts down. Calls block: in async code,
/// use [`Archiver::every`](crate::Archiver::every) or `tokio::task::spawn_blocking`.
///
/// Parts start at 1 MiB, grow to 8 MiB on a fast link, and shrink to 16 KiB when uploads time out.
///
/// # Example
///
/// ```no_run
/// use std::sync::Arc;
/// use std::time::Duration;
///
/// use object_store::aws::AmazonS3Builder;
/// use seawall_archive::{Archiver, Bucket};
///
/// fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let log = seawall::Wal::open("/var/lib/log")?;
///     // Reads AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
///     // An http:// endpoint also needs AWS_ALLOW_HTTP=true.
///     let s3 = AmazonS3Builder::from_env().with_bucket_name("backups").build()?;
///     let store = Arc::new(Bucket::open(Arc::new(s3), "node-1"));
///     let archiver = Archiver::new(&log, store).keep_until_saved(10 << 30)?;
///     let running = archiver.every(Duration::from_secs(60));
///
///     if let Some(Err(e)) = running.last() {
///         eprintln!("archiving failed: {e}");
///     }
///     running.stop()?;
///     Ok(())
/// }
/// ```
#[derive(Debug)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    prefix: String,
    /// If the runtime failed to start, every call reports that error. `None` only during drop.
    runtime: Option<io::Result<Runtime>>,
}

impl Bucket {
    /// The store below `prefix` in this bucket. Give each log its own prefix.
    #[must_use]
    pub fn open(store: Arc<dyn ObjectStore>, prefix: impl Into<String>) -> Bucket {
        let mut runtime = Builder::new_multi_thread();
        runtime.worker_threads(1).thread_name("seawall-bucket").enable_all();
        Bucket { store, prefix: prefix.into(), runtime: Some(runtime.build()) }
    }

    /// Runs a request on the private runtime, and waits for it. `block_on` would panic inside
    /// another runtime.
    fn run<T, F>(&self, request: impl FnOnce(Arc<dyn ObjectStore>) -> F) -> io::Result<T>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        let runtime = match &self.runtime {
            Some(Ok(runtime)) => runtime,
            Some(Err(e)) => return Err(io::Error::other(format!("cannot start a runtime: {e}"))),
            None => return Err(io::Error::other("the bucket is closed")),
        };
        let (sender, response) = mpsc::sync_channel(1);
        let request = request(Arc::clone(&self.store));
        runtime.spawn(async move { sender.send(request.await).is_ok() });
        response.recv().map_err(|_| io::Error::other("the request panicked"))?.map_err(to_io_error)
    }

    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.prefix))
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        // Dropping a runtime in the ordinary way panics inside an async task.
        if let Some(Ok(runtime)) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

fn to_io_error(e: object_store::Error) -> io::Error {
    use object_store::Error;
    let kind = match e {
        Error::NotFound { .. } => io::ErrorKind::NotFound,
        Error::AlreadyExists { .. } | Error::Precondition { .. } => io::ErrorKind::AlreadyExists,
        Error::NotImplemented { .. } | Error::NotSupported { .. } => io::ErrorKind::Unsupported,
        // A large object on a slow link must not look like one that the store cannot read.
        _ if has_timed_out(&e) => io::ErrorKind::TimedOut,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, e)
}

/// The error types of the HTTP client exist only with its features, so this goes by the messages.
fn has_timed_out(e: &(dyn std::error::Error + 'static)) -> bool {
    std::iter::successors(Some(e), |e| e.source()).any(|e| e.to_string().contains("timed out"))
}

impl Store for Bucket {
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.path(name);
        let bytes = bytes.to_vec();
        self.run(|store| async move { store.put(&path, bytes.into()).await }).map(drop)
    }

    fn put_if_absent(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.path(name);
        let payload = bytes.to_vec().into();
        match self.run(|store| async move { store.put_opts(&path, payload, PutMode::Create.into()).await }) {
            // Servers without conditional puts answer 501, which `object_store` does not classify.
            Err(e) if e.kind() == io::ErrorKind::Unsupported || e.to_string().contains("Not Implemented") => {
                get_then_put(self, name, bytes)
            }
            created => created.map(drop),
        }
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        let path = self.path(name);
        self.run(|store| async move { store.get(&path).await?.bytes().await }).map(Vec::from)
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let below = self.path(prefix);
        let root = self.path("");
        let paths: Vec<Path> = self.run(|store| async move {
            store.list(Some(&below)).map_ok(|object| object.location).try_collect().await
        })?;
        let name =
            |path: &Path| Some(path.as_ref().strip_prefix(root.as_ref())?.trim_start_matches('/').to_owned());
        Ok(paths.iter().filter_map(name).collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path(name);
        match self.run(|store| async move { store.delete(&path).await }) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn location(&self) -> Option<String> {
        Some(format!("{}/{}", self.store, self.path("")))
    }
}
