//! A partitioned message broker. This file is all the glue between Seawall and the application,
//! which is in `broker.rs`. The guide's chapter on partitioned services shows how to run it.

mod broker;

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use seawall::Options;
use seawall::raft::RaftOptions;
use seawall_replica::{HostOptions, Partitions, Tls};
use tokio::task::JoinSet;

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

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
    /// Create partitions 1 to N on hosts 1, 2 and 3. Only for the cluster's first start
    #[arg(long, value_name = "N", default_value_t = 0)]
    create: u64,
}

/// Installs the recorder, which must exist before the log is opened.
fn install_metrics() -> Fallible<PrometheusHandle> {
    let seconds = [0.000_3, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0];
    let builder =
        PrometheusBuilder::new().set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &seconds)?;
    let metrics = builder.install_recorder()?;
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

#[tokio::main]
async fn main() -> Fallible<()> {
    let args = Args::parse();
    let metrics = install_metrics()?;
    let file = |ending| args.certificates.join(format!("member-{}.{ending}", args.id));
    let tls = Tls::from_files(args.certificates.join("ca.pem"), file("pem"), file("key"))?;
    // Small segments, so that the example runs on a small disk.
    let log = RaftOptions::new().node_id(args.id).wal(Options::new().segment_size(4 << 20));
    let options = HostOptions::new().cluster_name("broker").tls(tls).admin(args.admin);
    let host = options.start_in(&args.dir, log, (1..).zip(args.hosts)).await?;

    // Opens the partitions that the log has, joins those that add this host, and deletes those
    // that remove it.
    let partitions = Partitions::start(&host, 1.., |_| broker::empty_partition()).await?;
    let mut creating = JoinSet::new();
    for partition in 1..=args.create {
        let partitions = partitions.clone();
        creating.spawn(async move { partitions.create(partition, [1, 2, 3]).await });
    }
    creating.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;

    let scrape = axum::routing::get(move || std::future::ready(metrics.render()));
    let routes = broker::routes(partitions).route("/metrics", scrape);
    let listener = tokio::net::TcpListener::bind(args.http).await?;
    let served = tokio::select! {
        served = axum::serve(listener, routes) => served,
        stopped = stop_signal() => stopped,
    };
    host.shutdown().await;
    Ok(served?)
}
