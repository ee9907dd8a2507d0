//! An S3 client without TLS. It replaces the transport and hashes of `object_store`, which would
//! build C code.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream;
use hmac::{Hmac, KeyInit as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper_util::client::legacy::{Client, connect::HttpConnector as Tcp};
use hyper_util::rt::TokioExecutor;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::{
    ClientOptions, CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, HttpClient, HttpConnector,
    HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody, HttpService,
    Signer, SigningAlgorithm,
};
use object_store::{BackoffConfig, RetryConfig};
use sha2::digest::{FixedOutput, Update};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, timeout_at};

/// How long an answer may take, on any machine.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Connects to a bucket. The client never retries, so every fault reaches the archive.
pub fn bucket(address: &str, name: &str, [key, secret]: [&str; 2]) -> AmazonS3 {
    let backoff = BackoffConfig {
        init_backoff: Duration::from_millis(1),
        max_backoff: Duration::from_millis(5),
        base: 2.,
    };
    AmazonS3Builder::new()
        .with_endpoint(address)
        .with_allow_http(true)
        .with_region("nowhere")
        .with_bucket_name(name)
        .with_access_key_id(key)
        .with_secret_access_key(secret)
        .with_retry(RetryConfig { backoff, max_retries: 0, retry_timeout: Duration::from_secs(1) })
        .with_http_connector(Transport)
        .with_crypto_provider(std::sync::Arc::new(Hashes))
        .build()
        .unwrap()
}

#[derive(Debug)]
struct Transport;

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        let mut tcp = Tcp::new();
        tcp.set_nodelay(true);
        Ok(HttpClient::new(Connections(Client::builder(TokioExecutor::new()).build(tcp))))
    }
}

#[derive(Debug)]
struct Connections(Client<Tcp, HttpRequestBody>);

#[async_trait]
impl HttpService for Connections {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let end = Instant::now() + TIMEOUT;
        let late = |e| HttpError::new(HttpErrorKind::Timeout, e);
        let answer = timeout_at(end, self.0.request(request)).await.map_err(late)?;
        let (head, mut body) =
            answer.map_err(|e| HttpError::new(HttpErrorKind::Interrupted, e))?.into_parts();
        // Like other transports, deliver the start of a truncated body before the error.
        let mut frames = Vec::new();
        while let Some(frame) = timeout_at(end, body.frame()).await.map_err(late).transpose() {
            let frame = frame.and_then(|f| f.map_err(|e| HttpError::new(HttpErrorKind::Interrupted, e)));
            let is_last = frame.is_err();
            frames.push(frame);
            if is_last {
                break;
            }
        }
        Ok(HttpResponse::from_parts(head, HttpResponseBody::new(StreamBody::new(stream::iter(frames)))))
    }
}

/// SHA-256 for signatures.
#[derive(Debug)]
struct Hashes;

impl CryptoProvider for Hashes {
    fn digest(&self, _: DigestAlgorithm) -> object_store::Result<Box<dyn DigestContext>> {
        Ok(Box::new(Hash { state: Sha256::new(), result: Vec::new() }))
    }

    fn hmac(&self, _: DigestAlgorithm, secret: &[u8]) -> object_store::Result<Box<dyn HmacContext>> {
        let state = Hmac::<Sha256>::new_from_slice(secret).unwrap();
        Ok(Box::new(Hash { state, result: Vec::new() }))
    }

    fn sign(&self, _: SigningAlgorithm, _: &[u8]) -> object_store::Result<Box<dyn Signer>> {
        unreachable!("only Google's cloud needs it")
    }
}

struct Hash<T> {
    state: T,
    result: Vec<u8>,
}

impl<T: Update + FixedOutput + Clone> Hash<T> {
    fn result(&mut self) -> &[u8] {
        self.result = self.state.clone().finalize_fixed().to_vec();
        &self.result
    }
}

impl DigestContext for Hash<Sha256> {
    fn update(&mut self, data: &[u8]) {
        Update::update(&mut self.state, data);
    }

    fn finish(&mut self) -> object_store::Result<&[u8]> {
        Ok(self.result())
    }
}

impl HmacContext for Hash<Hmac<Sha256>> {
    fn update(&mut self, data: &[u8]) {
        Update::update(&mut self.state, data);
    }

    fn finish(&mut self) -> object_store::Result<&[u8]> {
        Ok(self.result())
    }
}
