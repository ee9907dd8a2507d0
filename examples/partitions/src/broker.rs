//! The application: a list of messages in each partition, and its HTTP interface.
//!
//! | request | does |
//! |---|---|
//! | `POST /7` | appends the body to partition 7, and returns its offset |
//! | `GET /7` | returns all its messages |
//! | `GET /7/3` | returns the message at offset 3, and waits until there is one |
//! | `DELETE /7` | deletes this host's replica; send it to all hosts |
//!
//! A host without a replica of the partition answers 404, and the client tries the next host.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use seawall_replica::{Error, InMemory, Partitions, Replica};

#[derive(Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Messages(Vec<String>);

impl seawall_replica::Json for Messages {}

pub(crate) type Partition = InMemory<Messages, String, u64>;

pub(crate) fn empty_partition() -> Partition {
    InMemory::new(Messages::default(), |Messages(messages), message| {
        messages.push(message);
        messages.len() as u64 - 1
    })
}

type Broker = State<Partitions<Partition>>;
type HttpError = (StatusCode, String);

fn replica(State(partitions): Broker, partition: u64) -> Result<Replica<Partition>, HttpError> {
    partitions.get(partition).ok_or((StatusCode::NOT_FOUND, format!("partition {partition} is not here\n")))
}

/// After 503 the client can safely send the request again, to any host.
fn failed(e: Error) -> HttpError {
    let status =
        if e.had_no_effect() { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::INTERNAL_SERVER_ERROR };
    (status, format!("{e}\n"))
}

async fn append(broker: Broker, Path(partition): Path<u64>, message: String) -> Result<Json<u64>, HttpError> {
    replica(broker, partition)?.propose(message).await.map(Json).map_err(failed)
}

async fn list(broker: Broker, Path(partition): Path<u64>) -> Result<Json<Vec<String>>, HttpError> {
    replica(broker, partition)?.read(|machine| Json(machine.state.0.clone())).await.map_err(failed)
}

async fn consume(broker: Broker, Path((partition, offset)): Path<(u64, usize)>) -> Result<String, HttpError> {
    replica(broker, partition)?.wait_for(|machine| machine.state.0.get(offset).cloned()).await.map_err(failed)
}

async fn delete(State(partitions): Broker, Path(partition): Path<u64>) -> Result<(), HttpError> {
    partitions.delete(partition).await.map_err(failed)
}

pub(crate) fn routes(partitions: Partitions<Partition>) -> Router {
    Router::new()
        .route("/{partition}", get(list).post(append).delete(delete))
        .route("/{partition}/{offset}", get(consume))
        .with_state(partitions)
}
