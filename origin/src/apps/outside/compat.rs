//! Publishes the stream of a script at an edge of 0.3.0, which has no `Apps.Ingest`: by RTMP inside `Apps.Pipe`.
//!
//! Last needed for release 0.3.0.

use client::{Error, PublishMode};

use super::ends::Sink;
use super::relay::Place;
use crate::apps::pipes::Pipes;

/// Call it when no edge has taken the frames. Fails unless there is an edge of 0.3.0.
pub(super) async fn publish(
    place: &Place,
    pipes: &Pipes,
    name: &str,
    mode: PublishMode,
    token: &str,
) -> Result<Sink, Error> {
    if !pipes.has_edge_without_ingest() {
        return Err(Error::Disconnected);
    }
    let connection = place.connect(pipes, place.stream_options()).await?;
    let name = format!("{name}?publisher={token}");
    Ok(Sink::Server(Box::new(
        connection.publish(&name, mode).await?,
    )))
}
