//! Plays a stream of another RTMP server.

use client::{Item, Options, PlayRequest, PlayStart, Player};
use futures_util::stream;
use jobs::endpoint::Endpoint;
use jobs::wire::Failure;
use model::{Frame, Kind, Unwrapper};

use super::Frames;
use crate::job::Job;
use crate::remote;

struct Reader<'a> {
    endpoint: &'a Endpoint,
    player: Player,
    times: Unwrapper,
    /// Whether the server has sent video or audio.
    has_begun: bool,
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
        times: Unwrapper::default(),
        has_begun: false,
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
                Err(error) => return Err(remote::failure(&error, endpoint, !self.has_begun)),
            };
            let (Some(kind), payload) = (message.kind.frame(), message.payload) else {
                continue;
            };
            // These messages are meant for this connection, not for viewers.
            let is_own = |name: &[u8]| {
                kind == Kind::Data && payload.get(3..).is_some_and(|it| it.starts_with(name))
            };
            if payload.is_empty()
                || is_own(b"|RtmpSampleAccess")
                || is_own(b"onStatus")
                || is_own(b"onPlayStatus")
            {
                continue;
            }
            // Data may have the time 0 whenever it is sent.
            let mut times = self.times;
            let time = times.unwrap(message.time);
            if kind != Kind::Data {
                self.times = times;
            }
            if let Ok(Some(frame)) = flv::frame(kind, time, payload) {
                self.has_begun |= kind != Kind::Data;
                return Ok(Some(frame));
            }
        }
    }
}
