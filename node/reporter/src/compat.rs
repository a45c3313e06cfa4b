//! Reports to an origin of 0.4.0, which takes problems by `Operate.Report` and asks edges by `Apps.Attend`.
//!
//! Last needed for release 0.4.0.

use fabric::v1::apps_client::AppsClient;
use fabric::v1::operate_client::OperateClient;
use fabric::v1::{EdgeAnswer, ProblemMessage};
use node::origins::Origin;
use node::shutdown::Drain;
use node::task::boxed;
use reports::{ANSWER_TIMEOUT, compat};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{Reporter, closed};

/// Returns `Ok` after the last report, and an error when a call fails or the origin has been updated.
pub(super) async fn attend(
    reporter: &Reporter,
    origin: &Origin,
    stop: &Drain,
) -> Result<(), Status> {
    let exchange = move |report| {
        boxed(async move {
            let report = ProblemMessage {
                json: compat::encode_report(&report),
                has_reports: false,
            };
            let mut client = OperateClient::new(origin.clone());
            let answer = timeout(ANSWER_TIMEOUT, client.report(report)).await;
            let answer = answer
                .map_err(|_| Status::unavailable("timed out"))??
                .into_inner();
            let receipt = compat::decode_receipt(&answer.json).filter(|_| !answer.has_reports);
            receipt.ok_or_else(|| Status::unavailable("the origin wants another kind of report"))
        })
    };
    let summary = reporter.summary();
    tokio::select! {
        reported = reporter.report_health(&exchange, stop) => reported,
        ended = answer(reporter, origin, &summary.name), if !summary.is_origin => ended,
    }
}

/// Answers one question after the other, until the call fails.
async fn answer(reporter: &Reporter, origin: &Origin, edge: &str) -> Result<(), Status> {
    let (answers, outgoing) = mpsc::channel(1);
    let hello = EdgeAnswer {
        edge: edge.to_owned(),
        ..EdgeAnswer::default()
    };
    answers.send(hello).await.map_err(|_| closed())?;
    let mut client = AppsClient::new(origin.clone());
    let mut questions = client
        .attend(ReceiverStream::new(outgoing))
        .await?
        .into_inner();
    while let Some(question) = questions.message().await? {
        let answer = reporter
            .answer(compat::decode_request(question, edge))
            .await;
        let sent = answers.send(compat::encode_answer(answer)).await;
        sent.map_err(|_| closed())?;
    }
    Err(closed())
}
