//! The arguments that say where an archive is.

use std::path::PathBuf;

use seawall_archive::{Directory, Store};

use crate::failure::Failure;

#[derive(clap::Args)]
pub(crate) struct Location {
    /// The archive: a directory, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    ///
    /// Credentials and the region come from the usual environment variables: AWS_ACCESS_KEY_ID,
    /// AWS_SECRET_ACCESS_KEY and AWS_REGION; GOOGLE_APPLICATION_CREDENTIALS;
    /// AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY.
    archive: PathBuf,
    /// The URL of the bucket's server, such as http://127.0.0.1:9000
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
}

impl Location {
    /// Opens the store. A missing directory is not created.
    pub(super) fn open(&self) -> Result<Box<dyn Store>, Failure> {
        let refuse = |why: &str| Failure::Undone(format!("{}: {why}", self.archive.display()));
        match self.archive.to_str().and_then(|text| text.split_once("://")) {
            Some((scheme @ ("s3" | "gs" | "az"), rest)) => {
                self.open_bucket(scheme, rest).map_err(|e| refuse(&e))
            }
            _ if self.endpoint.is_some() => Err(refuse("--endpoint needs an s3://, gs:// or az:// URL")),
            _ if self.archive.is_dir() => Ok(Box::new(Directory::open(&self.archive)?)),
            Some(_) => Err(refuse("give a directory, or an s3://, gs:// or az:// URL")),
            None => Err(refuse("there is no such directory")),
        }
    }

    #[cfg(feature = "cloud")]
    fn open_bucket(&self, scheme: &str, rest: &str) -> Result<Box<dyn Store>, String> {
        Ok(Box::new(super::cloud::open(scheme, rest, self.endpoint.as_deref())?))
    }

    #[cfg(not(feature = "cloud"))]
    fn open_bucket(&self, _: &str, _: &str) -> Result<Box<dyn Store>, String> {
        Err(crate::disabled_commands::hint("access to buckets", "cloud"))
    }

    /// The directory whose owner and permissions a restored log gets. Every archive has it. For a
    /// bucket it does not exist, and the log stays private to the user who restores it.
    pub(super) fn permissions_template(&self) -> PathBuf {
        self.archive.join("moments")
    }
}
