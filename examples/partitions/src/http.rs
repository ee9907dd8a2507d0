//! The broker's interface for clients.
//!
//! | request | does |
//! |---|---|
//! | `PUT /topics/news?partitions=4` | creates a topic unless it exists, and answers once its partitions do. `retain_bytes` and `retain_seconds` limit each partition |
//! | `PATCH /topics/news?retain_bytes=1000` | replaces both limits of a topic, even if the disks are nearly full |
//! | `GET /topics` | lists the topics, with the ids of their partitions |
//! | `DELETE /topics/news` | deletes a topic on all hosts |
//! | `POST /7` | appends the body to partition 7, and returns its offset |
//! | `PUT /7` | returns the id of a new producer |
//! | `POST /7?producer=ID&sequence=0` | appends the body, unless that producer has appended its message 0 |
//! | `GET /7` | returns the messages that it retains |
//! | `GET /7/3` | returns the message at offset 3, and waits until there is one |
//! | `DELETE /7` | deletes only this host's replica |
//!
//! A host without a replica of the partition redirects the client to one that has it. A host that
//! is no member of the metadata group, because it is new or retired, answers 503 instead.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, put};
use axum::{Json, Router};
use seawall_replica::{BatchId, Error, Stream, View};
use tokio::time::timeout;

use crate::broker::Broker;
use crate::catalog::{COPIES, Change, Retention, Topic};

const MAX_PARTITIONS: u64 = 1000;

/// The time for which a request waits until the partitions of its new topic are founded.
const CREATION_TIME: Duration = Duration::from_secs(20);

pub(crate) struct Rejection(Box<Response>);

fn reject(status: StatusCode, why: impl Display) -> Rejection {
    Rejection(Box::new((status, format!("{why}\n")).into_response()))
}

/// The client can safely send the request again, to any host.
fn unavailable(why: impl Display) -> Rejection {
    reject(StatusCode::SERVICE_UNAVAILABLE, why)
}

impl From<Error> for Rejection {
    fn from(e: Error) -> Rejection {
        match e {
            Error::Refused { .. } | Error::UnknownProducer { .. } => reject(StatusCode::CONFLICT, e),
            Error::Trimmed { .. } => reject(StatusCode::GONE, e),
            _ if e.had_no_effect() => unavailable(e),
            _ => reject(StatusCode::INTERNAL_SERVER_ERROR, e),
        }
    }
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        *self.0
    }
}

type Reply<T> = Result<T, Rejection>;

/// Reads the topics. A change begins with this, so that a host that has left the cluster refuses it
/// before it could have an effect.
async fn topics(broker: &Broker) -> Reply<BTreeMap<String, Topic>> {
    broker.metadata.read(|it| it.state.topics.clone()).await.map_err(unavailable)
}

/// This host's replica of a partition, or else the way to one.
async fn route(broker: &Broker, partition: u64, uri: &Uri) -> Reply<Stream> {
    if let Some(replica) = broker.partitions.get(partition) {
        // A host that was replaced while it was down starts with replicas that are about to end.
        // The outcome of a command would then be unknown, whereas a failed read has had no effect.
        if replica.watch().borrow().leader.is_none() {
            replica.read(|_| ()).await.map_err(unavailable)?;
        }
        return Ok(replica.stream());
    }
    let is_member = |view: &View| view.voters.iter().chain(&view.learners).any(|id| *id == broker.host.id());
    if !is_member(&broker.metadata.watch().borrow()) {
        return Err(unavailable("this host is not part of the cluster: ask another"));
    }
    // The view of a replica that has learned of its removal from a peer still has this host.
    let reading = broker.metadata.read_within(Duration::MAX, |it| it.state.http_addresses.clone());
    let addresses = reading.await.map_err(unavailable)?;
    let not_found = |_| reject(StatusCode::NOT_FOUND, format!("no host serves partition {partition}"));
    let location = broker.host.locate(partition).await.map_err(not_found)?;
    // A replica without a leader may be stale, and name hosts that would redirect again.
    let leader = location.leader.filter(|leader| *leader != broker.host.id());
    let address = leader.and_then(|leader| addresses.get(&leader));
    let address = address.ok_or_else(|| unavailable(format!("partition {partition} has no leader")))?;
    Err(Rejection(Redirect::temporary(&format!("http://{address}{uri}")).into_response().into()))
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Origin {
    producer: Option<u64>,
    #[serde(default)]
    sequence: u64,
}

async fn register_producer(State(broker): State<Broker>, Path(id): Path<u64>, uri: Uri) -> Reply<String> {
    Ok(route(&broker, id, &uri).await?.register_producer().await?.to_string())
}

async fn append(
    State(broker): State<Broker>,
    Path(id): Path<u64>,
    Query(Origin { producer, sequence }): Query<Origin>,
    uri: Uri,
    message: String,
) -> Reply<Json<u64>> {
    let stream = route(&broker, id, &uri).await?;
    let offsets = match producer {
        Some(producer) => stream.append_once(BatchId { producer, sequence }, &[message]).await?,
        None => stream.append(&[message]).await?,
    };
    Ok(Json(offsets.start))
}

async fn list(State(broker): State<Broker>, Path(id): Path<u64>, uri: Uri) -> Reply<Json<Vec<String>>> {
    let stream = route(&broker, id, &uri).await?;
    let mut offsets = stream.offsets().await?;
    let mut texts = Vec::new();
    while !offsets.is_empty() {
        let messages = match stream.read(offsets.start, 1 << 20).await {
            // The list has only retained messages, so a trim makes it start over.
            Err(Error::Trimmed { first, .. }) => {
                texts.clear();
                offsets.start = first;
                continue;
            }
            read => read?,
        };
        let Some(last) = messages.last() else { break };
        texts.extend(messages.iter().map(|message| String::from_utf8_lossy(&message.payload).into_owned()));
        offsets.start = last.offset + 1;
    }
    Ok(Json(texts))
}

async fn consume(
    State(broker): State<Broker>,
    Path((id, offset)): Path<(u64, u64)>,
    uri: Uri,
) -> Reply<Bytes> {
    let stream = route(&broker, id, &uri).await?;
    stream.wait_for(offset).await?;
    let message = stream.read(offset, 1).await?.into_iter().next();
    Ok(message.ok_or_else(|| unavailable(format!("this host is catching up to message {offset}")))?.payload)
}

async fn delete_replica(State(broker): State<Broker>, Path(id): Path<u64>) -> Reply<()> {
    Ok(broker.partitions.delete(id).await?)
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct NewTopic {
    partitions: u64,
    retain_bytes: Option<u64>,
    retain_seconds: Option<u64>,
}

async fn create_topic(
    State(broker): State<Broker>,
    Path(name): Path<String>,
    Query(NewTopic { partitions, retain_bytes, retain_seconds }): Query<NewTopic>,
) -> Reply<Json<Option<Topic>>> {
    if !(1..=MAX_PARTITIONS).contains(&partitions) {
        return Err(reject(StatusCode::BAD_REQUEST, format!("a topic has 1 to {MAX_PARTITIONS} partitions")));
    }
    topics(&broker).await?;
    let hosts = hosts_for_new_topic(&broker).await?;
    let retention = Retention { retain_bytes, retain_seconds };
    broker.metadata.propose(Change::CreateTopic { name: name.clone(), partitions, retention, hosts }).await?;
    // A client must not use a partition before the catalog has recorded its founding.
    let created = broker.metadata.wait_for(|it| match it.state.topics.get(&name) {
        Some(topic) if !topic.is_created() => None,
        topic => Some(topic.cloned()),
    });
    let unfinished = |_| unavailable(format!("the partitions of {name} are not founded yet: ask again"));
    Ok(Json(timeout(CREATION_TIME, created).await.map_err(unfinished)??))
}

/// Leaves out the hosts that are down, if the others suffice for all copies.
async fn hosts_for_new_topic(broker: &Broker) -> Result<Vec<u64>, Error> {
    let mut members = broker.metadata.status().await?.members;
    if members.iter().filter(|member| member.trouble.is_none()).count() >= COPIES {
        members.retain(|member| member.trouble.is_none());
    }
    Ok(members.iter().map(|member| member.id).collect())
}

async fn list_topics(State(broker): State<Broker>) -> Reply<Json<BTreeMap<String, Topic>>> {
    Ok(Json(topics(&broker).await?))
}

/// A missing limit is removed, so a misspelt one must be refused.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct NewLimits {
    retain_bytes: Option<u64>,
    retain_seconds: Option<u64>,
}

async fn set_retention(
    State(broker): State<Broker>,
    Path(name): Path<String>,
    Query(NewLimits { retain_bytes, retain_seconds }): Query<NewLimits>,
) -> Reply<()> {
    if !topics(&broker).await?.contains_key(&name) {
        return Err(reject(StatusCode::NOT_FOUND, format!("there is no topic {name}")));
    }
    let retention = Retention { retain_bytes, retain_seconds };
    Ok(broker.metadata.freeing_space().propose(Change::SetRetention { name, retention }).await?)
}

async fn delete_topic(State(broker): State<Broker>, Path(name): Path<String>) -> Reply<()> {
    topics(&broker).await?;
    Ok(broker.metadata.freeing_space().propose(Change::DeleteTopic { name }).await?)
}

pub(crate) fn routes(broker: Broker) -> Router {
    Router::new()
        .route("/topics", get(list_topics))
        .route("/topics/{name}", put(create_topic).patch(set_retention).delete(delete_topic))
        .route("/{partition}", get(list).put(register_producer).post(append).delete(delete_replica))
        .route("/{partition}/{offset}", get(consume))
        .with_state(broker)
}
