//! A partitioned message broker. The tutorial `docs/start/cluster.md` shows how to run it.
//!
//! A metadata group holds the `catalog` of topics. Each host's `broker` follows it, and creates,
//! trims and deletes the partitions, each of which is a replicated stream. Clients use `http`.

mod broker;
mod catalog;
mod http;

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use seawall::Options;
use seawall::raft::RaftOptions;
use seawall_replica::{HostOptions, Tls};

use crate::broker::Broker;

type Fallible<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Parser)]
struct Args {
    /// This host's id
    id: u64,
    /// The directory of its log
    dir: PathBuf,
    /// The addresses of hosts 1, 2 and so on, at least up to this one
    #[arg(long, required = true, value_delimiter = ',')]
    hosts: Vec<String>,
    /// The directory with ca.pem, member-ID.pem and member-ID.key
    #[arg(long)]
    certificates: PathBuf,
    /// The address for `seawall cluster`
    #[arg(long)]
    admin: String,
    /// The address for clients and Prometheus
    #[arg(long)]
    http: String,
    /// The directory for `seawall cluster backup`
    #[arg(long)]
    backups: Option<PathBuf>,
    /// In place of `seawall cluster init`, found the cluster on hosts 1, 2 and 3, with partitions 1
    /// to N
    #[arg(long, value_name = "N", default_value_t = 0)]
    create: u64,
}

/// Installs the recorder, which must exist before the log is opened.
fn install_metrics() -> Fallible<PrometheusHandle> {
    let seconds = [0.000_3, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0];
    let builder =
        PrometheusBuilder::new().set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &seconds)?;
    let recorder = builder.build_recorder();
    let metrics = recorder.handle();
    seawall::metrics::set_global_recorder(recorder)?;
    let exporter = metrics.clone();
    // Histograms buffer their samples until a scrape or this call.
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            exporter.run_upkeep();
        }
    });
    Ok(metrics)
}

/// Completes on Ctrl-C, and on Unix also on SIGTERM.
async fn stop_signal() -> std::io::Result<()> {
    #[cfg(unix)]
    {
        let mut sigterm = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        tokio::select! {
            interrupted = tokio::signal::ctrl_c() => interrupted,
            _ = sigterm.recv() => Ok(()),
        }
    }
    #[cfg(not(unix))]
    tokio::signal::ctrl_c().await
}

/// Ends only with an error. A retired host keeps running until it is stopped.
async fn maintain(broker: &Broker, args: &Args) -> Fallible<()> {
    if args.create > 0 {
        broker.found_cluster(args.create).await?;
    }
    broker.follow_catalog(&args.http).await?;
    std::future::pending().await
}

#[tokio::main]
async fn main() -> Fallible<()> {
    let args = Args::parse();
    let metrics = install_metrics()?;
    let file = |ending| args.certificates.join(format!("member-{}.{ending}", args.id));
    let tls = Tls::from_files(args.certificates.join("ca.pem"), file("pem"), file("key"))?;
    // Small segments, so that the example runs on a small disk.
    let log = RaftOptions::new().node_id(args.id).wal(Options::new().segment_size(4 << 20));
    let options = HostOptions::new().cluster_name("broker").intended_voters(catalog::COPIES);
    let options = args.backups.iter().fold(options.tls(tls).admin(&args.admin), HostOptions::backup_dir);
    let host = options.start_in(&args.dir, log, (1..).zip(&args.hosts)).await?;
    let broker = Broker::start(&host).await?;

    let scrape = axum::routing::get(move || std::future::ready(metrics.render()));
    let routes = http::routes(broker.clone()).route("/metrics", scrape);
    let listener = tokio::net::TcpListener::bind(&args.http).await?;
    let served = tokio::select! {
        served = axum::serve(listener, routes) => served.map_err(Into::into),
        failed = maintain(&broker, &args) => failed,
        stopped = stop_signal() => stopped.map_err(Into::into),
    };
    host.shutdown().await;
    served
}
