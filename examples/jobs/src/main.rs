//! A replicated job queue: three processes, each with an SQLite database and an HTTP server. It is
//! the model service of the guide's chapter on running a cluster.
//!
//! ```text
//! cargo run -p jobs -- 1 --first-start          # also 2 and 3, each in its own terminal
//! cargo run -p jobs -- 1 --restart              # on every later start
//! curl localhost:7401/jobs -d 'wash the car'    # any member: 7401, 7402, 7403
//! curl -X POST localhost:7402/take/ann          # Ann has a minute for it
//! curl -X POST localhost:7403/finish/1
//! curl localhost:7401/metrics
//! ```
//!
//! <http://localhost:7401> is the status page. To replace the dead member 3, start member 4 with
//! `--first-start`, then run `curl -X DELETE localhost:7401/members/3` and
//! `curl -X PUT localhost:7401/members/4`. `--tls DIRECTORY` turns on mutual TLS between members.

mod args;
mod database;
mod page;
mod queue;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post, put};
use axum::{Json, Router};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use seawall::raft::RaftOptions;
use seawall_replica::{Error, Host, HostOptions, Replica, Status, Tls};

use args::Args;
use database::Database;
use queue::Command;

const GROUP: u64 = 1;

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;
type Queue = State<Replica<Database>>;

/// An error as an HTTP response.
struct HttpError(Error);

impl From<Error> for HttpError {
    fn from(e: Error) -> Self {
        HttpError(e)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let status = match self.0 {
            Error::Invalid { .. } | Error::Refused { .. } => StatusCode::BAD_REQUEST,
            // The command was applied, so a retry would apply it twice.
            Error::NoAnswer { .. } => StatusCode::INTERNAL_SERVER_ERROR,
            // The request is valid. The client should back off, or ask another member.
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, format!("{}\n", self.0)).into_response()
    }
}

/// Responds with the job that the command changed, or with 404.
async fn propose(queue: Replica<Database>, command: Command) -> Result<Response, HttpError> {
    let job = queue.propose(command).await?;
    Ok(job.map_or(StatusCode::NOT_FOUND.into_response(), |job| Json(job).into_response()))
}

async fn add(State(queue): Queue, what: String) -> Result<Response, HttpError> {
    propose(queue, Command::Add { what }).await
}

async fn take(State(queue): Queue, Path(worker): Path<String>) -> Result<Response, HttpError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs());
    propose(queue, Command::Take { worker, now }).await
}

async fn finish(State(queue): Queue, Path(id): Path<u64>) -> Result<Response, HttpError> {
    propose(queue, Command::Finish { id }).await
}

async fn jobs(State(queue): Queue) -> Result<Response, HttpError> {
    let jobs = queue.read(|database| queue::all(&database.connection.lock())).await?;
    Ok(jobs.map(Json).map_err(|e| (StatusCode::INTERNAL_SERVER_ERROR, e.to_string())).into_response())
}

async fn status(State(queue): Queue) -> Result<Json<Status>, HttpError> {
    Ok(Json(queue.status().await?))
}

async fn status_page(State(queue): Queue) -> Result<Html<String>, HttpError> {
    Ok(Html(page::of(&queue.status().await?)))
}

async fn add_member(State(queue): Queue, Path(id): Path<u64>) -> Result<(), HttpError> {
    queue.add_learner(id).await?;
    Ok(queue.promote(id).await?)
}

async fn remove_member(State(queue): Queue, Path(id): Path<u64>) -> Result<(), HttpError> {
    Ok(queue.remove(id).await?)
}

/// Starts this member's host and replica.
async fn start(args: &Args) -> Fallible<(Host, Replica<Database>)> {
    let id = args.id;
    let dir = format!("jobs-{}", args.id);
    let log = RaftOptions::new().node_id(id).first_start(args.is_first_start != Some(false));
    let mut options = HostOptions::new().cluster_name("jobs").snapshots_on_demand(true);
    if let Some(dir) = &args.tls {
        let read = |name: &str| {
            std::fs::read(dir.join(name)).map_err(|e| format!("{}: {e}", dir.join(name).display()))
        };
        let certificate = read(&format!("member-{id}.pem"))?;
        let key = read(&format!("member-{id}.key"))?;
        options = options.tls(Tls::from_pem(&read("ca.pem")?, &certificate, &key)?);
    }
    let host = options.start_in(&dir, log, (1..=id.max(3)).map(|id| (id, address(id)))).await?;
    let has_run = host.log().is_some_and(|log| log.group(GROUP).is_some());
    match args.is_first_start {
        Some(true) if has_run => return Err(format!("{dir} has been used before: pass --restart").into()),
        None if !has_run => eprintln!("warning: assuming --first-start, because {dir} is empty"),
        _ => {}
    }
    let database = Database::open(&format!("{dir}.sqlite"))?;
    let queue = host.open(GROUP, database).await?;
    // A restart continues a first start that ended before the group was founded.
    let is_founder = id <= 3 && queue.status().await?.awaits_init;
    let founding = host.clone();
    tokio::spawn(async move {
        // All listed hosts must answer, so the spare addresses follow afterwards.
        while is_founder && let Err(e) = founding.init(GROUP, [1, 2, 3]).await {
            eprintln!("{e}");
            if !e.is_transient() {
                break;
            }
        }
        (id.max(3) + 1..=9).for_each(|spare| founding.set_address(spare, address(spare)));
    });
    Ok((host, queue))
}

fn address(id: u64) -> String {
    format!("127.0.0.1:{}", 7300 + id)
}

/// Installs the metrics recorder, which must exist before the host starts.
fn install_metrics() -> Fallible<PrometheusHandle> {
    let seconds = [0.000_1, 0.000_3, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0];
    let recorder = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &seconds)?
        .build_recorder();
    let handle = recorder.handle();
    seawall::metrics::set_global_recorder(recorder)?;
    let exporter = handle.clone();
    // Histograms buffer their samples until a scrape or this call.
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            exporter.run_upkeep();
        }
    });
    Ok(handle)
}

/// Completes on Ctrl-C, and on Unix also on SIGTERM.
fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let mut sigterm = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(unix)]
    let terminated = async move { sigterm.recv().await };
    #[cfg(not(unix))]
    let terminated = std::future::pending::<()>();
    Ok(async {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminated => {}
        }
    })
}

#[tokio::main]
async fn main() -> Fallible<()> {
    let args = Args::parse()?;
    let stop = stop_signal()?;
    let metrics = install_metrics()?;
    let (host, queue) = start(&args).await?;
    let routes = Router::new()
        .route("/", get(status_page))
        .route("/status", get(status))
        .route("/metrics", get(move || std::future::ready(metrics.render())))
        .route("/jobs", get(jobs).post(add))
        .route("/take/{worker}", post(take))
        .route("/finish/{id}", post(finish))
        .route("/members/{id}", put(add_member).delete(remove_member))
        .with_state(queue.clone());
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", 7400 + args.id as u16)).await?;
    println!("member {}: http://localhost:{}", args.id, listener.local_addr()?.port());

    // A replica that has ended does not end the process by itself.
    let (sender, ended) = tokio::sync::oneshot::channel();
    let stop = async move {
        tokio::select! {
            () = stop => {}
            why = queue.ended() => drop(sender.send(why)),
        }
    };
    axum::serve(listener, routes).with_graceful_shutdown(stop).await?;
    host.shutdown().await;
    match ended.await {
        Ok(why @ Error::Removed { .. }) => println!("{why}"),
        Ok(why) => return Err(why.to_string().into()),
        Err(_) => {}
    }
    Ok(())
}
