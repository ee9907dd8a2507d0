//! Connects to S3, Google Cloud Storage and Azure Blob Storage.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ClientConfigKey, ObjectStore, RetryConfig};
use seawall_archive::Bucket;

/// Opens `scheme://path`, where `path` is a bucket and an optional prefix.
pub(super) fn open(scheme: &str, path: &str, endpoint: Option<&str>) -> Result<Bucket, String> {
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    if bucket.is_empty() {
        return Err("the URL names no bucket".to_owned());
    }
    if endpoint.is_some_and(|url| !url.starts_with("http://") && !url.starts_with("https://")) {
        return Err("--endpoint must begin with http:// or https://".to_owned());
    }
    // Installing the TLS crypto provider fails only if one is installed already.
    #[allow(deprecated, reason = "ring lacks post-quantum key exchange, but builds far faster than aws-lc")]
    drop(rustls::crypto::ring::default_provider().install_default());
    // A request may take as long as a slow link needs, provided that data keeps arriving.
    let mut options = vec![(ClientConfigKey::Timeout, "1h"), (ClientConfigKey::ReadTimeout, "60s")];
    if endpoint.is_some_and(|url| url.starts_with("http://")) {
        options.push((ClientConfigKey::AllowHttp, "true"));
    }
    let retry =
        RetryConfig { max_retries: 4, retry_timeout: Duration::from_secs(60), ..RetryConfig::default() };
    macro_rules! build {
        ($builder:expr, $key:ident, $endpoint_key:ident) => {{
            let builder =
                options.iter().fold($builder, |b, (key, value)| b.with_config($key::Client(*key), *value));
            let builder =
                endpoint.into_iter().fold(builder, |b, url| b.with_config($key::$endpoint_key, url));
            Arc::new(builder.with_retry(retry).build().map_err(|e| e.to_string())?)
        }};
    }
    let store: Arc<dyn ObjectStore> = match scheme {
        "s3" => build!(AmazonS3Builder::from_env().with_bucket_name(bucket), AmazonS3ConfigKey, S3Endpoint),
        "gs" => {
            build!(GoogleCloudStorageBuilder::from_env().with_bucket_name(bucket), GoogleConfigKey, BaseUrl)
        }
        _ => build!(MicrosoftAzureBuilder::from_env().with_container_name(bucket), AzureConfigKey, Endpoint),
    };
    Ok(Bucket::open(store, prefix.trim_matches('/')))
}
