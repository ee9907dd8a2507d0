//! Archives to a SeaweedFS server on loopback that is stopped and restarted under load.
//!
//! `SEAWALL_WEED=/path/to/weed cargo test -p seawall-archive --all-features --test bucket --
//! --ignored`

use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use seawall::{Options, Wal};
use seawall_archive::{Archiver, Bucket, Moment, Store, restore, status, verify};

use crate::client;

const KEYS: [&str; 2] = ["test", "not-a-secret"];
const RESTARTS: usize = 3;

/// Kills the server when dropped.
struct Weed(Child);

impl Weed {
    /// `ports` are the HTTP and gRPC ports of master, volume server, filer and S3 gateway.
    fn start(dir: &Path, ports: [u16; 8]) -> Weed {
        let mut command = Command::new(std::env::var_os("SEAWALL_WEED").expect("SEAWALL_WEED is not set"));
        command.args(["server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
        command.args(["-s3.port.iceberg=0", "-volume.preStopSeconds=1", "-master.volumeSizeLimitMB=64"]);
        for (role, pair) in ["master", "volume", "filer", "s3"].into_iter().zip(ports.chunks(2)) {
            command.args([format!("-{role}.port={}", pair[0]), format!("-{role}.port.grpc={}", pair[1])]);
        }
        command.args(["-volume.max=40", "-dir=."]).current_dir(dir);
        command.env("AWS_ACCESS_KEY_ID", KEYS[0]).env("AWS_SECRET_ACCESS_KEY", KEYS[1]);
        let log = std::fs::File::create(dir.join("weed.log")).unwrap();
        Weed(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap())
    }

    fn stop(mut self) {
        assert!(Command::new("kill").arg(self.0.id().to_string()).status().unwrap().success());
        self.0.wait().unwrap();
    }
}

impl Drop for Weed {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

fn wait_until(what: &str, mut is_done: impl FnMut() -> Result<(), String>) {
    let begun = Instant::now();
    while let Err(e) = is_done() {
        assert!(begun.elapsed() < Duration::from_secs(90), "{what}: {e}");
        thread::sleep(Duration::from_millis(200));
    }
}

fn second(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap().as_secs()
}

/// Runs archivers until `is_over`, a new one every few runs. Returns the successes and failures.
fn archive(wal: &Wal, store: &Arc<Bucket>, is_over: &AtomicBool) -> (u32, u32) {
    let mut succeeded = 0;
    let mut failed = 0;
    while !is_over.load(Ordering::Relaxed) {
        let mut archiver = Archiver::new(wal, store.clone()).keep_for(Duration::from_hours(1));
        for _ in 0..20 {
            *(if archiver.save().is_ok() { &mut succeeded } else { &mut failed }) += 1;
            thread::sleep(Duration::from_millis(100));
        }
    }
    (succeeded, failed)
}

#[test]
#[ignore = "needs the program `weed`"]
fn every_reported_second_is_restored_after_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let server = tempfile::tempdir().unwrap();
    let ports =
        [(); 8].map(|()| TcpListener::bind("127.0.0.1:0").unwrap()).map(|l| l.local_addr().unwrap().port());
    let weed = Weed::start(server.path(), ports);
    let bucket = client::bucket(&format!("http://127.0.0.1:{}", ports[6]), "archives", KEYS);
    let store = Arc::new(Bucket::open(Arc::new(bucket), "log"));
    // The first put creates the bucket.
    let is_up = || store.put("probe", b"up").map_err(|e| e.to_string());
    wait_until("starting", is_up);
    assert_eq!(store.put_if_absent("probe", b"x").unwrap_err().kind(), std::io::ErrorKind::AlreadyExists);

    let wal = Options::new().segment_size(4 << 20).open(dir.path().join("log")).unwrap();
    let is_over = AtomicBool::new(false);
    let ((lsns, (succeeded, failed)), _weed) = thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let append = |n: u64| {
                thread::sleep(Duration::from_millis(20));
                wal.append(n.to_le_bytes().repeat(20)).unwrap()
            };
            (0..).take_while(|_| !is_over.load(Ordering::Relaxed)).map(append).collect::<Vec<_>>()
        });
        let archiver = scope.spawn(|| archive(&wal, &store, &is_over));
        let restarts = scope.spawn(|| {
            let mut weed = weed;
            for _ in 0..RESTARTS {
                thread::sleep(Duration::from_secs(4));
                weed.stop();
                weed = Weed::start(server.path(), ports);
                wait_until("restarting", is_up);
            }
            weed
        });
        let restarted = restarts.join();
        is_over.store(true, Ordering::Relaxed);
        let results = (writer.join().unwrap(), archiver.join().unwrap());
        (results, restarted.unwrap())
    });
    wait_until("the last run", || {
        Archiver::new(&wal, store.clone()).save().map(drop).map_err(|e| e.to_string())
    });

    let status = status(&*store).unwrap();
    let report = verify(&*store, |_| {}).unwrap();
    assert!(status.is_ok() && report.is_ok() && status.timelines.len() == 1, "{status:?} {report:?}");
    let [range] = status.ranges.as_slice() else { panic!("{:?}", status.ranges) };
    let written: Vec<u64> = lsns.iter().map(|lsn| second(wal.time_of(*lsn).unwrap().unwrap())).collect();
    let seconds = second(*range.start())..=second(*range.end());
    for wanted in seconds.clone().rev().step_by(3) {
        let copy = tempfile::tempdir().unwrap();
        restore(&*store, copy.path(), Moment::At(UNIX_EPOCH + Duration::from_secs(wanted))).unwrap();
        let restored: Vec<_> = Wal::open(copy.path()).unwrap().iter().map(|r| r.unwrap().lsn()).collect();
        assert!(restored == lsns[..written.partition_point(|at| *at <= wanted)], "second {wanted}");
    }
    println!(
        "{RESTARTS} restarts, {} records, {succeeded} runs succeeded, {failed} failed, {} s restorable",
        lsns.len(),
        seconds.count()
    );
    assert!(succeeded > 0 && failed > 0);
}
