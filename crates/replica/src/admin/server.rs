//! Accepts the connections of the admin endpoint, and authenticates their callers.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::calls;
use super::message::{ADMIN_VERSION, CallRequest, Greeting, MAX_REQUEST};
use crate::api::running_host::RunningHost;
use crate::network::Network;
use crate::network::transport::Connection;
use crate::reason::TroubleReason;
use crate::wire::frame::{read_frame, write_frame};

const MAX_ADMIN_CONNECTIONS: usize = 128;

/// The time in which a caller must have sent its whole request.
const REQUEST_TIME: Duration = Duration::from_secs(5);

/// The time in which a caller must have read its whole reply.
const REPLY_TIME: Duration = Duration::from_mins(1);

/// The pause after an error of the listener, such as too many open files.
const LISTENER_BACKOFF: Duration = Duration::from_millis(100);

pub(crate) async fn serve(listener: TcpListener, host: Weak<RunningHost>, network: Arc<Network>) {
    let context = network.context();
    let connections = Arc::new(Semaphore::new(MAX_ADMIN_CONNECTIONS));
    // Further callers wait in the listener's backlog.
    while let Ok(permit) = Arc::clone(&connections).acquire_owned().await {
        let (stream, caller) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(e) => {
                context.troubles.record(
                    TroubleReason::Connection,
                    format_args!("cannot accept an admin connection: {e}"),
                );
                sleep(LISTENER_BACKOFF).await;
                continue;
            }
        };
        let host = Weak::clone(&host);
        let network = Arc::clone(&network);
        context.tasks.spawn(async move {
            // A port check connects and closes, and an operator may interrupt a command.
            if let Err(e) = answer(stream, &host, &network).await
                && matches!(e.kind(), io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied)
            {
                let context = network.context();
                context.metrics.refused_connections.increment(1);
                let caller = caller.to_string();
                context.troubles.record_from(
                    Some(&caller),
                    TroubleReason::Connection,
                    format_args!("refused an admin connection: {e}"),
                );
            }
            drop(permit);
        });
    }
}

async fn answer(stream: TcpStream, host: &Weak<RunningHost>, network: &Network) -> io::Result<()> {
    let (mut connection, request) = timeout(REQUEST_TIME, receive(stream, network)).await??;
    let reply = match (CallRequest::decode(&request), host.upgrade()) {
        (Ok(request), Some(host)) => calls::execute(host, &request).await.map_err(|e| e.to_string()),
        (Ok(_), None) => Err("the host is stopping".to_owned()),
        (Err(e), _) => Err(format!("the host does not understand the request, and may need an upgrade: {e}")),
    };
    send_reply(&mut connection, &reply).await
}

async fn send_reply(connection: &mut Connection, reply: &Result<Value, String>) -> io::Result<()> {
    timeout(REPLY_TIME, write_frame(connection, &serde_json::to_vec(reply)?, REPLY_TIME)).await?
}

async fn receive(stream: TcpStream, network: &Network) -> io::Result<(Connection, Vec<u8>)> {
    stream.set_nodelay(true)?;
    let mut connection: Connection = Box::new(stream);
    #[cfg(feature = "tls")]
    let has_tls = network.tls().is_some();
    #[cfg(not(feature = "tls"))]
    let has_tls = false;
    let greeting = Greeting { version: ADMIN_VERSION, member: network.context().id, has_tls };
    write_frame(&mut connection, &greeting.encode(), REQUEST_TIME).await?;
    #[cfg(feature = "tls")]
    if let Some(tls) = network.tls() {
        let certificate;
        (connection, certificate) = tls.accept(connection).await?;
        if !certificate.is_admin() {
            let why = "the certificate lacks the DNS name `admin`";
            send_reply(&mut connection, &Err(why.to_owned())).await?;
            // Closing with unread bytes would reset the connection, and lose the reply.
            tokio::io::copy(&mut connection, &mut tokio::io::sink()).await.ok();
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
    }
    let mut request = Vec::new();
    read_frame(&mut connection, MAX_REQUEST, &mut request, REQUEST_TIME).await?;
    Ok((connection, request))
}
