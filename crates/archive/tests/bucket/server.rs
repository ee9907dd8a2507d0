//! An S3 server on loopback that injects faults, but keeps every object that it acknowledged.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s_fs::FileSystem;
use tokio::net::TcpListener;
use tokio::runtime::Handle;

pub const KEYS: [&str; 2] = ["somebody", "a secret"];

/// A fault that is injected into one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The answer takes its time.
    Slow,
    /// Nothing is done.
    Refused,
    /// It is done, and the answer is an error.
    DoneAndDenied,
    /// It is done, and the connection ends before the answer.
    DoneAndLost,
    /// The connection ends in the middle of the request.
    HalfARequest,
    /// A byte of an upload changes on the way.
    ChangedRequest,
    /// The connection ends in the middle of the answer.
    HalfAnAnswer,
    /// A byte of an object changes on the way back.
    ChangedAnswer,
    /// No answer, until the connection ends.
    Silence,
}

impl Fault {
    const ALL: [Fault; 9] = [
        Fault::Slow,
        Fault::Refused,
        Fault::DoneAndDenied,
        Fault::DoneAndLost,
        Fault::HalfARequest,
        Fault::ChangedRequest,
        Fault::HalfAnAnswer,
        Fault::ChangedAnswer,
        Fault::Silence,
    ];

    /// Whether it can happen to a request of this kind.
    fn can_hit(self, kind: Kind) -> bool {
        match self {
            Fault::HalfARequest | Fault::ChangedRequest => kind == "upload",
            // A list has no checksum but that of the connection.
            Fault::ChangedAnswer => kind == "download",
            _ => true,
        }
    }
}

/// See the module's documentation.
pub struct Server {
    service: S3Service,
    random: Mutex<u64>,
    /// About one request in this many gets a fault; 0 disables faults.
    one_in: AtomicUsize,
    /// How often each fault hit an upload or another request.
    met: Mutex<BTreeMap<(Fault, Kind), u32>>,
}

/// Whether it is an upload, a download or another request.
type Kind = &'static str;

type Answer = Response<s3s::Body>;

impl Server {
    /// Serves the buckets in this directory; returns the address too.
    pub fn start(runtime: &Handle, dir: &Path, seed: u64) -> (Arc<Server>, String) {
        let mut service = S3ServiceBuilder::new(FileSystem::new(dir).unwrap());
        service.set_auth(SimpleAuth::from_single(KEYS[0], KEYS[1]));
        let server = Arc::new(Server {
            service: service.build(),
            random: Mutex::new(seed),
            one_in: AtomicUsize::new(0),
            met: Mutex::default(),
        });
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let serving = Arc::clone(&server);
        runtime.spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                let server = Arc::clone(&serving);
                connection.set_nodelay(true).unwrap();
                let answer = service_fn(move |request| Arc::clone(&server).answer(request));
                let http = hyper::server::conn::http1::Builder::new();
                // Connections end in all ways here.
                tokio::spawn(
                    async move { drop(http.serve_connection(TokioIo::new(connection), answer).await) },
                );
            }
        });
        (server, address)
    }

    /// Injects a fault into about one of every `requests` requests.
    pub fn fault_one_in(&self, requests: usize) {
        self.one_in.store(requests, Ordering::Relaxed);
    }

    pub fn met(&self) -> BTreeMap<(Fault, Kind), u32> {
        self.met.lock().unwrap().clone()
    }

    /// Whether every fault that can hit requests of this kind has done so.
    pub fn has_tried_all(&self, kind: Kind) -> bool {
        let met = self.met.lock().unwrap();
        Fault::ALL.into_iter().all(|fault| !fault.can_hit(kind) || met.contains_key(&(fault, kind)))
    }

    fn draw(&self, n: usize) -> usize {
        let mut random = self.random.lock().unwrap();
        *random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(*random >> 33).unwrap() % n
    }

    fn fault(&self, of: &Request<Incoming>) -> Option<Fault> {
        let one_in = self.one_in.load(Ordering::Relaxed);
        if one_in == 0 || self.draw(one_in) > 0 {
            return None;
        }
        let is_list = of.uri().query().is_some();
        let kind = match *of.method() {
            Method::PUT => "upload",
            Method::GET if !is_list => "download",
            _ => "other",
        };
        // Round robin, so that every fault occurs.
        let mut met = self.met.lock().unwrap();
        let times = |fault: &Fault| met.get(&(*fault, kind)).copied().unwrap_or(0);
        let fault = Fault::ALL.into_iter().filter(|fault| fault.can_hit(kind)).min_by_key(times)?;
        *met.entry((fault, kind)).or_default() += 1;
        Some(fault)
    }

    async fn pass(&self, request: Request<s3s::Body>) -> io::Result<Answer> {
        self.service.call(request).await.map_err(io::Error::other)
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> io::Result<Answer> {
        let fault = self.fault(&request);
        let lost = || io::Error::from(io::ErrorKind::ConnectionAborted);
        let failed = |status| Ok(Response::builder().status(status).body(s3s::Body::empty()).unwrap());
        match fault {
            Some(Fault::Slow) => tokio::time::sleep(Duration::from_millis(20)).await,
            Some(Fault::Refused) => return failed(StatusCode::SERVICE_UNAVAILABLE),
            Some(Fault::Silence) => {
                tokio::time::sleep(Duration::from_millis(250)).await;
                return Err(lost());
            }
            _ => {}
        }
        let (head, body) = request.into_parts();
        let bytes = body.collect().await.map_err(io::Error::other)?.to_bytes();
        let body = match fault {
            Some(Fault::HalfARequest) => broken_off(&bytes),
            Some(Fault::ChangedRequest) => self.changed(&bytes).into(),
            _ => bytes.into(),
        };
        let answer = self.pass(Request::from_parts(head, body)).await;
        match fault {
            Some(Fault::DoneAndDenied) => return failed(StatusCode::INTERNAL_SERVER_ERROR),
            Some(Fault::DoneAndLost | Fault::HalfARequest) => return Err(lost()),
            _ => {}
        }
        let (head, body) = answer?.into_parts();
        let bytes = body.collect().await.map_err(io::Error::other)?.to_bytes();
        let body = match fault {
            Some(Fault::HalfAnAnswer) => broken_off(&bytes),
            Some(Fault::ChangedAnswer) => self.changed(&bytes).into(),
            _ => bytes.into(),
        };
        Ok(Response::from_parts(head, body))
    }

    fn changed(&self, bytes: &[u8]) -> Vec<u8> {
        let mut bytes = bytes.to_vec();
        let at = self.draw(bytes.len().max(1));
        bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 0x10);
        bytes
    }
}

/// A body that fails after half of these bytes.
fn broken_off(bytes: &[u8]) -> s3s::Body {
    let half = Frame::data(Bytes::copy_from_slice(&bytes[..bytes.len() / 2]));
    let frames = [Ok(half), Err(io::Error::from(io::ErrorKind::ConnectionReset))];
    s3s::Body::http_body(StreamBody::new(stream::iter(frames)))
}
