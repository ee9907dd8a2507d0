//! A store in a bucket, through the crate `object_store`.

use std::error::Error as StdError;
use std::sync::{Arc, mpsc};
use std::{fmt, io};

use futures_util::TryStreamExt as _;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _, PutMode};
use tokio::runtime::{Builder, Runtime};

use super::retrying_client::is_refusal;
use super::{Store, get_then_put, without_credentials};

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
///     let running = Archiver::new(&log, store).every(Duration::from_mins(1));
///
///     if let Some(Err(e)) = running.last() {
///         eprintln!("archiving failed: {e}");
///     }
///     running.stop()?;
///     Ok(())
/// }
/// ```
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
        response.recv().map_err(|_| io::Error::other("the request panicked"))?.map_err(|e| to_io_error(&e))
    }

    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.prefix))
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The `Debug` of an `ObjectStore` prints its credentials.
        let store = without_credentials(&self.store.to_string());
        f.debug_struct("Bucket").field("store", &store).field("prefix", &self.prefix).finish_non_exhaustive()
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

/// Keeps only a message, because the error's `Debug` and its sources have the request's URL.
fn to_io_error(e: &object_store::Error) -> io::Error {
    let mut message = without_credentials(&e.to_string());
    // After its message, a server's answer may repeat the request, with its session token.
    let end = ["</Message>", "</Code>"].iter().find_map(|tag| Some(message.find(tag)? + tag.len()));
    message.truncate(end.unwrap_or(message.len()));
    io::Error::new(kind_of(e), message)
}

/// Classifies an error for [`is_refusal`]. The error types of the HTTP client are private, or exist
/// only with its features, so this goes by their messages.
fn kind_of(e: &object_store::Error) -> io::ErrorKind {
    use object_store::Error;
    let causes = || std::iter::successors(Some(e as &(dyn StdError + 'static)), |e| (*e).source());
    let says = |text: &str| causes().any(|cause| cause.to_string().contains(text));
    let status = causes()
        .find_map(|cause| cause.to_string().split_once("status code: ")?.1.get(..3)?.parse::<u16>().ok());
    match (e, status) {
        (Error::NotFound { .. }, _) => io::ErrorKind::NotFound,
        (Error::Precondition { .. }, _) | (Error::AlreadyExists { .. }, _) => io::ErrorKind::AlreadyExists,
        (Error::NotImplemented { .. } | Error::NotSupported { .. }, _) | (_, Some(501)) => {
            io::ErrorKind::Unsupported
        }
        (Error::PermissionDenied { .. }, _) | (_, Some(403)) => io::ErrorKind::PermissionDenied,
        // The uploader answers these with smaller objects.
        _ if matches!(status, Some(408 | 504)) || says("timed out") || says("RequestTimeout") => {
            io::ErrorKind::TimedOut
        }
        // The request was understood, as when the object's encryption key is disabled.
        (_, Some(400 | 410)) => io::ErrorKind::InvalidData,
        // A store on a local disk.
        _ if !says("HTTP error") && causes().filter_map(|cause| cause.downcast_ref()).any(is_refusal) => {
            io::ErrorKind::InvalidData
        }
        _ => io::ErrorKind::Other,
    }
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
            // The server has no conditional puts.
            Err(e) if e.kind() == io::ErrorKind::Unsupported => get_then_put(self, name, bytes),
            created => created.map(drop),
        }
    }

    fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        let path = self.path(name);
        let answer = self.run(|store| async move {
            let object = store.get(&path).await?;
            Ok((object.meta.size, object.bytes().await?))
        });
        match answer {
            // A transport may end a body early without an error. That is not a corrupt object.
            Ok((size, bytes)) if (bytes.len() as u64) < size => Err(io::ErrorKind::UnexpectedEof.into()),
            Ok((_, bytes)) => Ok(bytes.into()),
            // Azure answers 409 for a blob in its archive tier.
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
                Err(io::Error::new(io::ErrorKind::InvalidData, e))
            }
            Err(e) => Err(e),
        }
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
