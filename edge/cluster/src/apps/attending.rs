//! Answers an origin that asks about the clients of this edge, for operators.

use std::convert::Infallible;
use std::time::Duration;

use fabric::v1::EdgeAnswer;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;

use super::Witness;
use super::pipe::Client;

/// How long it takes to offer answers again.
const PAUSE: Duration = Duration::from_secs(1);

/// Answers one question after the other, for as long as the link to the origin lives.
pub(super) async fn attend(mut client: Client, edge: String, witness: &Witness) -> Infallible {
    loop {
        let (answers, outgoing) = mpsc::channel(1);
        let hello = EdgeAnswer {
            edge: edge.clone(),
            ..EdgeAnswer::default()
        };
        let _ = answers.send(hello).await;
        match client.attend(ReceiverStream::new(outgoing)).await {
            Ok(questions) => {
                let mut questions = questions.into_inner();
                while let Ok(Some(question)) = questions.message().await {
                    if answers.send(witness(question).await).await.is_err() {
                        break;
                    }
                }
            }
            Err(status) => debug!(why = status.message(), "an origin takes no answers"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}
