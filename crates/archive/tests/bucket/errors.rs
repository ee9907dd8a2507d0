//! What a server's errors mean for the archive, and what their messages may show.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

use seawall::Wal;
use seawall_archive::{Archiver, Bucket, Directory, Error, Moment, Store, restore, status, verify};

use crate::client;

const KEYS: [&str; 2] = ["dummy-key-id", "dummy-secret"];

/// Starts a server on loopback that answers each request with these bytes. Returns its address.
fn serve(answer: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut connection in listener.incoming().map(Result::unwrap) {
            BufReader::new(&connection).lines().map_while(Result::ok).find(String::is_empty);
            drop(connection.write_all(answer.as_bytes()));
        }
    });
    address
}

fn answer(status: u16, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

fn bucket(endpoint: &str) -> Bucket {
    Bucket::open(Arc::new(client::bucket(endpoint, "archives", KEYS)), "log")
}

/// An archive whose objects below `prefix` are read from a failing server.
struct Partly {
    healthy: Directory,
    failing: Bucket,
    prefix: &'static str,
}

impl Store for Partly {
    fn put(&self, name: &str, bytes: &[u8]) -> std::io::Result<()> {
        self.healthy.put(name, bytes)
    }

    fn get(&self, name: &str) -> std::io::Result<Vec<u8>> {
        if name.starts_with(self.prefix) { self.failing.get(name) } else { self.healthy.get(name) }
    }

    fn list(&self, prefix: &str) -> std::io::Result<Vec<String>> {
        self.healthy.list(prefix)
    }

    fn remove(&self, name: &str) -> std::io::Result<()> {
        self.healthy.remove(name)
    }
}

fn archived_log(dir: &Path) -> (Wal, Directory) {
    let wal = Wal::open(dir.join("log")).unwrap();
    wal.append(b"a record").unwrap();
    let store = Directory::open(dir.join("archive")).unwrap();
    Archiver::new(&wal, Arc::new(store.clone())).save().unwrap();
    (wal, store)
}

#[test]
fn a_busy_server_or_a_broken_connection_is_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let (wal, healthy) = archived_log(dir.path());
    let cut_short = "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nhalf".to_owned();
    let statuses = [408, 429, 500, 502, 503, 504].map(|status| answer(status, ""));
    for answer in statuses.into_iter().chain([String::new(), cut_short]) {
        let endpoint = format!("http://{}", serve(answer.clone()));
        for prefix in ["segments/", "catalog/points/"] {
            let store = Arc::new(Partly { healthy: healthy.clone(), failing: bucket(&endpoint), prefix });
            let mut results = vec![
                verify(&*store, |_| {}).map(drop),
                restore(&*store, dir.path().join("copy"), Moment::Latest).map(drop),
                Archiver::new(&wal, store.clone()).save().map(drop),
            ];
            if prefix != "segments/" {
                results.push(status(&*store).map(drop));
            }
            for result in results {
                assert!(matches!(result, Err(Error::Store { .. })), "{prefix}, {answer:?}: {result:?}");
            }
        }
    }
}

#[test]
fn an_object_that_the_server_refuses_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let (_wal, healthy) = archived_log(dir.path());
    for status in [400, 403, 409] {
        let failing = bucket(&format!("http://{}", serve(answer(status, ""))));
        let store = Partly { healthy: healthy.clone(), failing, prefix: "segments/" };
        assert!(!verify(&store, |_| {}).unwrap().is_ok(), "{status}");
    }
}

#[test]
fn no_credential_is_printed() {
    let body = "<Error><Code>SignatureDoesNotMatch</Code><Message>Check your key.</Message>\
                <CanonicalRequest>x-amz-security-token:dummy-token</CanonicalRequest></Error>";
    let store = bucket(&format!("http://dummy-user:dummy-password@{}", serve(answer(403, body))));
    let error = status(&store).unwrap_err();
    let printed = format!("{store:?} {error} {error:?} {:?}", store.list("catalog/"));
    assert!(!printed.contains("dummy"), "{printed}");
    assert!(printed.contains("Check your key") && printed.contains("127.0.0.1"), "{printed}");
}
