//! Plays a stream of another RTMP server.

use client::{Item, Options, PlayRequest, PlayStart, Player};
use futures_util::stream;
use jobs::endpoint::Endpoint;
use jobs::pull::Messages;
use jobs::wire::Failure;
use model::Frame;

use super::Frames;
use crate::job::Job;
use crate::remote;

struct Reader<'a> {
    endpoint: &'a Endpoint,
    player: Player,
    messages: Messages,
}

pub(super) async fn open<'a>(job: &'a Job, endpoint: &'a Endpoint) -> Result<Frames<'a>, Failure> {
    let (server, name) = endpoint.server(&job.stream);
    let accepted = remote::connect(job, endpoint, server, Options::player()).await?;
    let request = PlayRequest {
        start: PlayStart::Live,
        ..PlayRequest::default()
    };
    let player = accepted.connection.play(&name, request).await;
    let reader = Box::new(Reader {
        endpoint,
        player: player.map_err(|error| remote::failure(&error, endpoint, true))?,
        messages: Messages::default(),
    });
    Ok(Box::pin(stream::try_unfold(reader, |mut it| async move {
        Ok(it.next().await?.map(|frame| (frame, it)))
    })))
}

impl Reader<'_> {
    /// The next frame; `None` when the server has ended the stream.
    async fn next(&mut self) -> Result<Option<Frame>, Failure> {
        let endpoint = self.endpoint;
        loop {
            let message = match self.player.next().await {
                Ok(Item::Message(arrival)) => arrival.message,
                Ok(Item::Status(status)) if status.code != "NetStream.Play.UnpublishNotify" => {
                    continue;
                }
                Ok(Item::Ended(client::Ended::Failed(code))) => {
                    let code = endpoint.redact(&code);
                    let why = format!("{endpoint} has refused the stream: {code}");
                    return Err(Failure::new("refused", &why));
                }
                Ok(Item::Status(_) | Item::Ended(_)) => return Ok(None),
                Err(error) => {
                    return Err(remote::failure(
                        &error,
                        endpoint,
                        !self.messages.has_media(),
                    ));
                }
            };
            if let Some(kind) = message.kind.frame()
                && let Some(frame) = self
                    .messages
                    .handle_rtmp(kind, message.time, message.payload)
            {
                return Ok(Some(frame));
            }
        }
    }
}
