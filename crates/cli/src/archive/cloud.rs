//! Connects to S3, Google Cloud Storage and Azure Blob Storage.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ClientConfigKey, ObjectStore, RetryConfig};
use reqwest::Url;
use seawall_archive::Bucket;

/// Why a bucket cannot be opened.
#[derive(Debug)]
pub(super) enum CloudError {
    NoBucket,
    /// A character that the name of a bucket cannot contain.
    BucketName(char),
    Endpoint {
        text: String,
        problem: EndpointProblem,
    },
    /// The name of an invalid environment variable. Its value may be a secret.
    Variable(&'static str),
    Client(object_store::Error),
}

#[derive(Debug)]
pub(super) enum EndpointProblem {
    Scheme,
    Character(char),
    Syntax(<Url as FromStr>::Err),
}

impl fmt::Display for CloudError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CloudError::NoBucket => f.write_str("the URL names no bucket"),
            CloudError::BucketName(wrong) => write!(f, "the name of a bucket cannot contain {wrong:?}"),
            CloudError::Endpoint { text, problem } => {
                write!(f, "the endpoint {text:?} is not valid: {problem}")
            }
            CloudError::Variable(name) => write!(f, "{name} contains white space or is not ASCII"),
            CloudError::Client(e) => e.fmt(f),
        }
    }
}

impl fmt::Display for EndpointProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EndpointProblem::Scheme => f.write_str("it must begin with http:// or https://"),
            EndpointProblem::Character(wrong) => write!(f, "it contains {wrong:?}"),
            EndpointProblem::Syntax(e) => e.fmt(f),
        }
    }
}

impl std::error::Error for CloudError {}

/// Opens `scheme://path`, where `path` is a bucket and an optional prefix.
pub(super) fn open(scheme: &str, path: &str, endpoint: Option<&str>) -> Result<Bucket, CloudError> {
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    if bucket.is_empty() {
        return Err(CloudError::NoBucket);
    }
    if let Some(wrong) = bucket.chars().find(|c| !c.is_ascii_alphanumeric() && !"._-".contains(*c)) {
        return Err(CloudError::BucketName(wrong));
    }
    check_environment(scheme)?;
    // Installing the TLS crypto provider fails only if one is installed already.
    #[allow(deprecated, reason = "ring lacks post-quantum key exchange, but builds far faster than aws-lc")]
    drop(rustls::crypto::ring::default_provider().install_default());
    // A request may take as long as a slow link needs, provided that data keeps arriving.
    let options = [(ClientConfigKey::Timeout, "1h"), (ClientConfigKey::ReadTimeout, "60s")];
    let retry =
        RetryConfig { max_retries: 4, retry_timeout: Duration::from_mins(1), ..RetryConfig::default() };
    macro_rules! build {
        ($builder:expr, $key:ident, $endpoint_key:ident $(, $fallback_key:ident)?) => {{
            let builder =
                options.iter().fold($builder, |b, (key, value)| b.with_config($key::Client(*key), *value));
            let builder =
                endpoint.into_iter().fold(builder, |b, url| b.with_config($key::$endpoint_key, url));
            let url = builder.get_config_value(&$key::$endpoint_key)
                $(.or_else(|| builder.get_config_value(&$key::$fallback_key)))?;
            let builder = match url.as_deref().map(parse_endpoint).transpose()? {
                Some(url) if url.scheme() == "http" => builder.with_config($key::Client(ClientConfigKey::AllowHttp), "true"),
                _ => builder,
            };
            Arc::new(builder.with_retry(retry).build().map_err(CloudError::Client)?)
        }};
    }
    let store: Arc<dyn ObjectStore> = match scheme {
        "s3" => build!(
            AmazonS3Builder::from_env().with_bucket_name(bucket),
            AmazonS3ConfigKey,
            S3Endpoint,
            Endpoint
        ),
        "gs" => {
            build!(GoogleCloudStorageBuilder::from_env().with_bucket_name(bucket), GoogleConfigKey, BaseUrl)
        }
        _ => build!(MicrosoftAzureBuilder::from_env().with_container_name(bucket), AzureConfigKey, Endpoint),
    };
    Ok(Bucket::open(store, prefix.trim_matches('/')))
}

/// Checks the server's URL, from `--endpoint` or the environment. The client panics on an invalid
/// one.
fn parse_endpoint(text: &str) -> Result<Url, CloudError> {
    let refuse = |problem| CloudError::Endpoint { text: seawall_archive::without_credentials(text), problem };
    if !text.starts_with("http://") && !text.starts_with("https://") {
        return Err(refuse(EndpointProblem::Scheme));
    }
    // `Url` would escape these, but the client uses the text as it is.
    if let Some(wrong) = text.chars().find(|c| !c.is_ascii_graphic() || "\"<>\\^`{|}".contains(*c)) {
        return Err(refuse(EndpointProblem::Character(wrong)));
    }
    Url::parse(text).map_err(|e| refuse(EndpointProblem::Syntax(e)))
}

/// Refuses white space in the variables that become part of a URL or a header, where the client
/// would panic.
fn check_environment(scheme: &str) -> Result<(), CloudError> {
    let names: &[&str] = match scheme {
        "s3" => &["AWS_REGION", "AWS_DEFAULT_REGION", "AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN"],
        "az" => &["AZURE_STORAGE_ACCOUNT_NAME"],
        _ => &[],
    };
    let is_invalid =
        |name: &&&str| std::env::var(name).is_ok_and(|value| !value.bytes().all(|b| b.is_ascii_graphic()));
    names.iter().find(is_invalid).map_or(Ok(()), |name| Err(CloudError::Variable(name)))
}
