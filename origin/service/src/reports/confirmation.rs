//! Waits until the edges act on a change of the settings, and removes the [leases](lease) of edges that have left.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use fabric::v1::node_question::Kind;
use futures_util::future::join_all;
use ledger::tables::Write;
use problems::Presence;
use settings::lease;

use super::Reports;
use super::questions::Unanswered;

/// The pause before an edge that has not confirmed a change is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(100);

impl Reports {
    /// Waits until the settings that this origin has are in force at all connected edges, but no longer than
    /// [`reports::ANSWER_TIMEOUT`]. Returns the edges that have not confirmed them. An edge that has ended has no clients, and is
    /// not named.
    pub async fn unconfirmed(&self) -> Vec<String> {
        let answers = self.ask_each(self.confirm(), None).await;
        let late = answers.into_iter().filter(|(_, answer)| match answer {
            Ok(answer) => answer.is_late,
            Err(Unanswered::Silent) => true,
            Err(Unanswered::Gone) => false,
        });
        let now = self.0.sources.problems.now();
        let mut edges = self.0.state.lock().roster.frozen_edges(now);
        edges.extend(late.map(|(edge, _)| edge));
        edges.into_iter().collect()
    }

    /// Waits until no edge serves recordings by older settings than this origin has: each holder of a lease has confirmed the
    /// settings, or its lease has lapsed.
    pub async fn until_leases_follow(&self) {
        let (raft, question) = (&self.0.sources.raft, self.confirm());
        let holders = Vec::from_iter(lease::holders(&raft.tables()).map(str::to_owned));
        let confirms = async |edge: &String| {
            while lease::holders(&raft.tables()).any(|holder| holder == edge) {
                let answers = self.ask_each(question.clone(), Some(edge)).await;
                if matches!(&answers[..], [(_, Ok(answer))] if !answer.is_late) {
                    return;
                }
                tokio::time::sleep(ASK_AGAIN).await;
            }
        };
        let all = join_all(holders.iter().map(confirms));
        let _has_lapsed = tokio::time::timeout(lease::LAPSED_AFTER, all).await;
    }

    /// As [`Self::unconfirmed`], for a change that takes access away. If no edge is named, [all leases follow](Self::until_leases_follow).
    pub async fn unconfirmed_closing(&self) -> Vec<String> {
        let (mut connected, mut leases) =
            (pin!(self.unconfirmed()), pin!(self.until_leases_follow()));
        tokio::select! {
            () = &mut leases => connected.await,
            late = &mut connected => {
                if late.is_empty() {
                    leases.await;
                }
                late
            }
        }
    }

    /// While this origin is the leader, removes the leases of edges that no longer report.
    pub async fn retire_leases(self) {
        let raft = &self.0.sources.raft;
        // A failed write is repeated in the next round.
        let store = async |writes: Vec<Write>| {
            join_all(writes.into_iter().map(|write| raft.write(write))).await;
        };
        loop {
            tokio::time::sleep(lease::RENEW_EVERY).await;
            if !self.0.sources.lead.borrow().here || self.is_behind().await {
                continue;
            }
            let view = self.view_now().await;
            let present = view
                .edges()
                .filter(|(_, edge)| edge.presence != Presence::Silent);
            let present = BTreeSet::from_iter(present.map(|(name, _)| name));
            store(lease::retire(&raft.tables(), |edge| {
                !present.contains(edge)
            }))
            .await;
            let retired = lease::remove_retired(&raft.tables());
            if !retired.is_empty() {
                tokio::time::sleep(lease::LAPSED_AFTER).await;
                store(retired).await;
            }
        }
    }

    fn confirm(&self) -> Kind {
        let position = settings::position(&self.0.sources.raft.tables());
        Kind::Confirm(position.unwrap_or_default().0)
    }
}
