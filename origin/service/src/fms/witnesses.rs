//! Edges that answer questions about their clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fabric::v1::session_question::Wanted;
use fabric::v1::{EdgeAnswer, EdgeQuestion, SessionAnswer, SessionQuestion};
use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot};
use tonic::{Status, Streaming};

use origin_config::limits::HELLO_TIMEOUT;

/// How long an edge may take.
const PATIENCE: Duration = Duration::from_secs(3);

/// An edge that does not answer may still carry streams for this long: `publish.keep` by default.
const FROZEN_FOR: Duration = Duration::from_secs(30);

/// Questions that wait for one edge.
const QUEUE: usize = 16;

/// The edges that answer. Clones are the same.
#[derive(Clone, Default)]
pub struct Witnesses {
    edges: Arc<Mutex<BTreeMap<String, mpsc::Sender<Asked>>>>,
    /// The edges that have let a question time out and have not come back, and when.
    frozen: Arc<Mutex<BTreeMap<String, Instant>>>,
}

struct Asked {
    question: EdgeQuestion,
    answer: oneshot::Sender<EdgeAnswer>,
}

impl Witnesses {
    /// How long a question waits for an edge that does not answer.
    pub const TIMEOUT: Duration = PATIENCE;

    /// The edges that are asked.
    pub fn edges(&self) -> Vec<String> {
        self.lock().keys().cloned().collect()
    }

    /// Asks all edges about their sessions. An edge of an earlier release answers `None` to a question that it does not know.
    pub async fn ask_sessions(&self, wanted: Wanted) -> BTreeMap<String, Option<SessionAnswer>> {
        let question = EdgeQuestion {
            sessions: Some(SessionQuestion {
                wanted: Some(wanted),
            }),
            ..EdgeQuestion::default()
        };
        let answers = self.ask(&question).await.into_iter();
        answers.map(|(edge, it)| (edge, it.sessions)).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, mpsc::Sender<Asked>>> {
        self.edges.lock()
    }

    /// The edges that are no longer asked, because they have not answered lately.
    pub(crate) fn frozen(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        let mut frozen = self.frozen.lock();
        frozen.retain(|_, at| at.elapsed() < FROZEN_FOR);
        frozen
    }

    /// Asks all edges at the same time. Those that do not answer in time have no answer.
    pub async fn ask(&self, question: &EdgeQuestion) -> BTreeMap<String, EdgeAnswer> {
        let edges = self.lock().clone();
        let ask = |(edge, questions): (String, mpsc::Sender<Asked>)| async move {
            let (answer, answered) = oneshot::channel();
            let question = question.clone();
            questions.try_send(Asked { question, answer }).ok()?;
            let answered = tokio::time::timeout(PATIENCE, answered).await;
            Some((edge, answered.ok()?.ok()?))
        };
        let answers = join_all(edges.into_iter().map(ask)).await;
        answers.into_iter().flatten().collect()
    }

    /// An edge offers answers. It is asked until it is gone.
    pub(crate) async fn attend(
        self,
        mut incoming: Streaming<EdgeAnswer>,
        out: mpsc::Sender<Result<EdgeQuestion, Status>>,
    ) {
        let hello = tokio::time::timeout(HELLO_TIMEOUT, incoming.message()).await;
        let Ok(Ok(Some(EdgeAnswer { edge, .. }))) = hello else {
            return;
        };
        let (questions, mut asked) = mpsc::channel(QUEUE);
        // One that was connected before is gone.
        self.lock().insert(edge.clone(), questions.clone());
        self.frozen().remove(&edge);
        let mut is_frozen = false;
        loop {
            tokio::select! {
                Some(Asked { question, answer }) = asked.recv() => {
                    if out.send(Ok(question)).await.is_err() {
                        break;
                    }
                    let answered = tokio::time::timeout(PATIENCE, incoming.message()).await;
                    is_frozen = answered.is_err();
                    let Ok(Ok(Some(answered))) = answered else {
                        break;
                    };
                    // Nobody may wait for it any more.
                    let _ = answer.send(answered);
                }
                // It says nothing without being asked.
                _ = incoming.message() => break,
            }
        }
        let mut edges = self.lock();
        if edges
            .get(&edge)
            .is_some_and(|it| it.same_channel(&questions))
        {
            edges.remove(&edge);
            self.frozen()
                .extend(is_frozen.then(|| (edge, Instant::now())));
        }
    }
}
