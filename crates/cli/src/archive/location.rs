//! The arguments that say where an archive is.

use std::path::PathBuf;

use seawall_archive::{Directory, Error, Store, moments, without_credentials};

use super::print::point;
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
    pub(crate) fn new(archive: PathBuf, endpoint: Option<String>) -> Location {
        Location { archive, endpoint }
    }

    /// Converts an error from this location's `store`. If the archive does not have the requested
    /// time or LSN, the message says where it begins, or that there is no archive.
    pub(crate) fn failed(&self, store: &dyn Store, e: Error) -> Failure {
        if !matches!(e, Error::NoMoment) {
            return e.into();
        }
        match moments(store).map(|all| all.first().copied()) {
            Ok(None) => Failure::Undone(self.why_empty(store)),
            Ok(Some(first)) => Failure::Undone(format!(
                "the archive begins at {}; `seawall archive status` shows what can be restored",
                point(first)
            )),
            Err(e) => e.into(),
        }
    }

    /// Explains why `store` has no restore point. An archiver's first request to write creates the
    /// identity object, so a place without it has never been used.
    pub(super) fn why_empty(&self, store: &dyn Store) -> String {
        let archive = self.archive.display();
        match store.get("catalog/version") {
            Ok(_) => "nothing was saved in this archive yet".to_owned(),
            Err(_) if self.archive.is_dir() => format!(
                "there is no archive in {archive}: check the path, and that its volume is mounted. If both \
                 are right, nothing was saved in this archive yet"
            ),
            Err(_) => format!(
                "there is no archive at {archive}: check the bucket, and that the prefix is exactly the one \
                 that the archiver was given"
            ),
        }
    }

    /// Opens the store. A missing directory is not created.
    pub(crate) fn open(&self) -> Result<Box<dyn Store>, Failure> {
        let refuse = |why: &str| self.refuse(&why);
        match self.archive.to_str().and_then(|text| text.split_once("://")) {
            Some((scheme @ ("s3" | "gs" | "az"), rest)) => self.open_bucket(scheme, rest),
            _ if self.endpoint.is_some() => Err(refuse("--endpoint needs an s3://, gs:// or az:// URL")),
            _ if self.archive.is_dir() => Ok(Box::new(Directory::open(&self.archive)?)),
            Some(_) => Err(refuse("give a directory, or an s3://, gs:// or az:// URL")),
            None => Err(refuse("there is no such directory")),
        }
    }

    fn refuse(&self, why: &dyn std::fmt::Display) -> Failure {
        Failure::Undone(without_credentials(&format!("{}: {why}", self.archive.display())))
    }

    #[cfg(feature = "cloud")]
    fn open_bucket(&self, scheme: &str, rest: &str) -> Result<Box<dyn Store>, Failure> {
        Ok(Box::new(super::cloud::open(scheme, rest, self.endpoint.as_deref()).map_err(|e| self.refuse(&e))?))
    }

    #[cfg(not(feature = "cloud"))]
    fn open_bucket(&self, _: &str, _: &str) -> Result<Box<dyn Store>, Failure> {
        Err(self.refuse(&crate::disabled_commands::hint("access to buckets", "cloud")))
    }

    /// The directory whose owner and group permissions a restored log gets. Every archive has it.
    /// For a bucket it does not exist.
    pub(crate) fn permissions_template(&self) -> PathBuf {
        self.archive.join("moments")
    }
}
