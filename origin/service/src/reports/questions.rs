//! Questions to edges about their clients.

use std::collections::BTreeMap;

use fabric::v1::node_question::Kind;
use fabric::v1::{NodeAnswer, NodeQuestion};
use futures_util::future::join_all;
use node::task::{Boxed, boxed};
use reports::{ANSWER_TIMEOUT, ConnectionId};
use tokio::sync::oneshot;

use super::Reports;

/// What the edges have answered to one question.
#[derive(Debug, Default)]
pub struct Answers {
    /// By the name of the edge.
    pub by_edge: BTreeMap<String, NodeAnswer>,
    /// The edges that are connected, and have not answered.
    pub silent: Vec<String>,
}

pub(super) enum Unanswered {
    /// The edge is frozen or overloaded, or does not know the question.
    Silent,
    /// The edge has closed its connection, so it has ended.
    Gone,
}

impl Reports {
    /// Asks all edges at the same time.
    pub fn ask_edges(&self, kind: Kind) -> Boxed<'_, Answers> {
        boxed(self.answers(kind, None))
    }

    /// Asks the edge with this name. The result is empty if there is no such edge.
    pub fn ask_edge<'a>(&'a self, edge: &'a str, kind: Kind) -> Boxed<'a, Answers> {
        boxed(self.answers(kind, Some(edge)))
    }

    async fn answers(&self, kind: Kind, only: Option<&str>) -> Answers {
        let answers = self.ask_each(kind, only).await.into_iter();
        let answered = answers.filter_map(|(edge, it)| Some((edge, it.ok()?)));
        let by_edge: BTreeMap<_, _> = answered.collect();
        let view = self.view_now().await;
        let asked = view
            .edges()
            .filter(|it| only.is_none_or(|edge| edge == it.0));
        let silent = asked.filter(|it| !by_edge.contains_key(it.0));
        let silent = silent.map(|it| it.0.to_owned()).collect();
        Answers { by_edge, silent }
    }

    pub(super) async fn ask_each(
        &self,
        kind: Kind,
        only: Option<&str>,
    ) -> Vec<(String, Result<NodeAnswer, Unanswered>)> {
        let mut edges = self.0.state.lock().roster.edges();
        edges.retain(|it| only.is_none_or(|edge| edge == it.0));
        let question = &NodeQuestion { kind: Some(kind) };
        let ask = |(edge, id)| async move { (edge, self.ask(id, question.clone()).await) };
        join_all(edges.into_iter().map(ask)).await
    }

    async fn ask(
        &self,
        id: ConnectionId,
        question: NodeQuestion,
    ) -> Result<NodeAnswer, Unanswered> {
        let (caller, answer) = oneshot::channel();
        {
            let state = &mut *self.0.state.lock();
            let waiting = &mut state.outboxes.get_mut(&id).ok_or(Unanswered::Gone)?.waiting;
            let request = state
                .roster
                .ask(id, question, self.0.sources.problems.now());
            let request = request.ok_or(Unanswered::Silent)?;
            waiting.retain(|_, caller| !caller.is_closed());
            waiting.insert(request.number, caller);
            state.send(id, request);
        }
        match tokio::time::timeout(ANSWER_TIMEOUT, answer).await {
            Ok(Ok(answer)) => answer.ok_or(Unanswered::Silent),
            Ok(Err(_)) => Err(Unanswered::Gone),
            Err(_) => Err(Unanswered::Silent),
        }
    }
}
