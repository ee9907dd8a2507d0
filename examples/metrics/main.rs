//! Monitoring a log with Prometheus and Grafana.
//!
//! Run `cargo run --release --example metrics`, then `curl http://127.0.0.1:9184/metrics`. With
//! `-- --once`, the example runs for two seconds, prints the metrics and exits.
//!
//! `dashboard.json` is a Grafana dashboard, and `alerts.yml` holds Prometheus alert rules.
//! `tests/dashboard.rs` checks that both use only metrics that this example exports.

mod export;

use std::error::Error;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use metrics_exporter_prometheus::PrometheusHandle;
use seawall::Options;
use seawall::groups::{Group, GroupOptions, LargestGroups, Position};

type Failure = Box<dyn Error + Send + Sync>;

const ADDRESS: &str = "127.0.0.1:9184";
const GROUPS: u64 = 8;
/// The most groups to export, since each costs memory in Prometheus. `seawall groups` lists all.
const EXPORTED: usize = 100;

fn main() -> Result<(), Failure> {
    // Install the recorder before opening the log, so that no metric is missed.
    let exporter = export::install()?;
    let dir = tempfile::tempdir()?;
    let wal = Options::new().segment_size(1 << 20);
    let log = GroupOptions::new().wal(wal).purge_in_background(1 << 20).open(dir.path())?;
    for id in 1..=GROUPS {
        let group = log.create_group(id, None)?;
        thread::spawn(move || work(&group));
    }
    let mut largest = LargestGroups::new(EXPORTED);
    if std::env::args().any(|arg| arg == "--once") {
        thread::sleep(Duration::from_secs(2));
        export::update(&log, &mut largest, &exporter)?;
        print!("{}", exporter.render());
        return Ok(());
    }
    let listener = TcpListener::bind(ADDRESS)?;
    println!("http://{ADDRESS}/metrics");
    for connection in listener.incoming() {
        // Refresh the gauges on each scrape. A log that fails must still be scraped.
        if let Err(e) = export::update(&log, &mut largest, &exporter) {
            eprintln!("the groups were not measured: {e}");
        }
        if let Err(e) = answer(connection?, &exporter) {
            eprintln!("a request was not answered: {e}");
        }
    }
    Ok(())
}

/// A minimal HTTP response. A real application would serve this text from its own HTTP server, or
/// enable the exporter's `http-listener` feature.
fn answer(mut connection: TcpStream, exporter: &PrometheusHandle) -> std::io::Result<()> {
    connection.set_read_timeout(Some(Duration::from_secs(1)))?;
    let mut request = BufReader::new(&connection).lines();
    while request.next().transpose()?.is_some_and(|line| !line.is_empty()) {}
    let text = exporter.render();
    write!(
        connection,
        "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{text}",
        text.len()
    )
}

/// Appends entries and purges the old ones. Group 1 keeps its entries long enough for them to be
/// relocated.
fn work(group: &Group) -> Result<(), seawall::groups::Error> {
    let log = group.log();
    let keeps = if group.id() == 1 { Duration::from_secs(20) } else { Duration::from_millis(200) };
    let mut purged = Instant::now();
    loop {
        let (_, ticket) = group.append(&[vec![7; 2000]])?;
        ticket.wait()?;
        if purged.elapsed() > keeps {
            purged = Instant::now();
            if let Some(Position { index, term }) = group.last()? {
                let mut batch = log.batch();
                batch.purge(group.id(), Position { index, term })?;
                log.commit(batch)?;
            }
        }
        if group.id() == 1 {
            thread::sleep(Duration::from_millis(50));
        }
    }
}
