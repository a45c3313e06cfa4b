//! The streams that scripts publish at this edge: an origin sends their frames, and an ingest takes them.

use std::sync::Arc;

use fabric::convert::{self, Arrival};
use fabric::v1::ingest_report::{Accepted, Report};
use fabric::v1::{IngestFrame, IngestReport, IngestRequest};
use node::budget::Account;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tracing::debug;

use super::{Ingests, Options, Source};
use edge_access::Grant;
use edge_cluster::apps::{Client, Publisher};
use edge_config::prices;
use edge_transport::Admitted;
use edge_transport::permits::Permits;

/// Takes the streams of scripts. Each counts as a connection. Clones are the same.
#[derive(Clone)]
pub struct Publishers {
    pub ingests: Ingests,
    pub permits: Permits,
    pub account: Account,
    /// `limits.streams`.
    pub streams_max: usize,
}

impl Publishers {
    pub fn into_hook(self) -> Publisher {
        Arc::new(move |client, request| node::task::boxed(self.clone().serve(client, request)))
    }

    /// Follows the request of an origin until the publish is over. Without room it does not answer, so the origin asks another
    /// edge.
    async fn serve(self, mut client: Client, request: IngestRequest) {
        let admit = |permit| Admitted::new(permit, self.account.clone(), prices::TUNNEL);
        let Ok(_admitted) = self.permits.take_own().and_then(admit) else {
            return;
        };
        // The number, the answer and the end.
        let (reports, outgoing) = mpsc::channel(3);
        let report = |report| {
            let report = Some(report);
            let _ = reports.try_send(IngestReport { report });
        };
        report(Report::Number(request.number));
        let mut frames = match client.ingest(ReceiverStream::new(outgoing)).await {
            Ok(response) => response.into_inner(),
            Err(status) => {
                return debug!(
                    why = status.message(),
                    "a script does not publish after all"
                );
            }
        };
        let outcome = match self.open(request).await {
            Ok(source) => {
                report(Report::Accepted(Accepted {}));
                pass_on(&mut frames, source).await
            }
            Err(why) => Err(why),
        };
        if let Err(why) = outcome {
            report(Report::Why(why));
        }
        drop(reports);
        // Dropping the response would cancel the call before the origin has read the reports.
        while let Ok(Some(_)) = frames.message().await {}
    }

    async fn open(&self, request: IngestRequest) -> Result<Source, String> {
        if self.ingests.count() >= self.streams_max {
            return Err("the edge holds as many streams as it may (limits.streams)".to_owned());
        }
        let record = convert::record_mode(request.record());
        let stream = convert::key(request.key, "IngestRequest.key").map_err(text)?;
        let options = Options {
            token: request.token,
            record,
            ..Options::default()
        };
        let grant = Grant::publish_as_server(stream);
        self.ingests.open(grant, options).await.map_err(text)
    }
}

/// Publishes frames until the script ends the stream.
async fn pass_on(frames: &mut Streaming<IngestFrame>, mut source: Source) -> Result<(), String> {
    loop {
        let message = tokio::select! {
            message = frames.message() => message.map_err(text)?,
            over = source.ended() => return Err(text(over)),
        };
        let Some(frame) = message.ok_or("the script is gone")?.frame else {
            source.close().await;
            return Ok(());
        };
        let (Arrival::Numbered { frame, .. } | Arrival::InForce { frame, .. }) =
            convert::arrival(frame).map_err(text)?;
        source.push(frame).await.map_err(text)?;
    }
}

fn text(why: impl std::fmt::Display) -> String {
    why.to_string()
}
