//! A stream that a script publishes in its own cluster. Its frames go to the ingest of an edge.

use bytes::Bytes;
use client::{Error, PublishMode, Status};
use fabric::convert;
use fabric::v1::ingest_report::Report;
use fabric::v1::{IngestFrame, IngestRequest};
use model::{AppInstance, Kind, NameError, RecordMode, StreamKey, Unwrapper, VhostName};
use session::name::Address;
use tokio::time::timeout;

use super::relay::{PATIENCE, Place};
use super::reporter::status;
use crate::pipes::{IngestCall, Pipes};

/// A publish that an edge has accepted. If it is dropped, viewers wait for another publisher.
pub(super) struct Ingest {
    call: IngestCall,
    times: Unwrapper,
}

impl Ingest {
    /// Publishes a stream, whose name means what it would from a client at `place`. `None` if no edge answers.
    ///
    /// # Errors
    /// [`Error::Refused`] with the status for the script, or the edge was lost before it had decided.
    pub(super) async fn open(
        place: &Place,
        pipes: &Pipes,
        name: &str,
        mode: PublishMode,
        token: &str,
    ) -> Result<Option<Self>, Error> {
        let key =
            key(&place.target.app, name).map_err(|why| refusal(&format!("Bad name: {why}.")))?;
        let record = convert::record(match mode {
            PublishMode::Live => None,
            PublishMode::Record => Some(RecordMode::Replace),
            PublishMode::Append => Some(RecordMode::Append),
            PublishMode::AppendWithGap => Some(RecordMode::AppendWithGap),
        });
        let request = IngestRequest {
            number: 0,
            key: Some((&key).into()),
            record: record.into(),
            token: Bytes::copy_from_slice(token.as_bytes()),
        };
        let Some(call) = pipes.open_ingest(&request).await else {
            return Ok(None);
        };
        let times = Unwrapper::default();
        let mut this = Self { call, times };
        let (step, patience) = ("publish", PATIENCE);
        let answer = timeout(patience, this.report()).await;
        match answer.map_err(|_| Error::Timeout { step, patience })? {
            Some(Report::Accepted(_)) => Ok(Some(this)),
            Some(Report::Why(why)) => Err(refusal(&format!("{key}: {why}."))),
            Some(Report::Number(_)) | None => Err(Error::Disconnected),
        }
    }

    /// Sends a message, and waits while the edge is behind. As from any publisher, a message that is no frame is left out.
    ///
    /// # Errors
    /// The publish is over.
    pub(super) async fn send(
        &mut self,
        kind: Kind,
        time: u32,
        payload: Bytes,
    ) -> Result<(), Error> {
        let Ok(Some(frame)) = flv::frame(kind, self.times.unwrap(time), payload) else {
            return Ok(());
        };
        let frame = Some(convert::numbered(0, 0, &frame));
        let sent = self.call.frames.send(Ok(IngestFrame { frame })).await;
        sent.map_err(|_| Error::Disconnected)
    }

    /// Waits until the publish is over. Cancel-safe.
    pub(super) async fn ended(&mut self) -> Error {
        match self.report().await {
            Some(Report::Why(why)) => Error::Unpublished(why),
            Some(Report::Number(_) | Report::Accepted(_)) | None => Error::Disconnected,
        }
    }

    /// Ends the stream, and waits until the edge has done so.
    pub(super) async fn close(mut self) {
        let closing = async {
            let _ = self.call.frames.send(Ok(IngestFrame { frame: None })).await;
            self.ended().await
        };
        let _ = timeout(PATIENCE, closing).await;
    }

    async fn report(&mut self) -> Option<Report> {
        self.call.reports.message().await.ok()??.report
    }
}

fn key(app: &str, name: &str) -> Result<StreamKey, NameError> {
    let path = model::url::without_query(app).trim();
    let at = AppInstance::at_path(VhostName::default_vhost(), path)?;
    Ok(Address::resolve(&at, "", name)?.key)
}

/// Every refusal of a publish has this code, as it has for encoders.
fn refusal(description: &str) -> Error {
    let (code, level) = ("NetStream.Publish.BadName", "error");
    let status = Box::new(Status {
        code: code.to_owned(),
        level: level.to_owned(),
        description: description.to_owned(),
        info: status(code, level, description),
    });
    let step = "publish";
    Error::Refused { step, status }
}
