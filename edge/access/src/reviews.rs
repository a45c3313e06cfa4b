//! Tells a thread when to review the grants of its clients, and lets the edge wait for those reviews. An edge confirms a change only
//! after the reviews. So a viewer whom the change shuts out gets no frame that was sent after the operator's request has succeeded.

use tokio::sync::{mpsc, oneshot, watch};

use crate::Gate;

/// Dropping this value answers [`Gate::until_reviewed`].
pub(crate) type Question = oneshot::Sender<()>;

/// One thread's duty to review.
#[derive(Debug)]
pub struct Reviews {
    changes: watch::Receiver<()>,
    questions: mpsc::UnboundedReceiver<Question>,
    /// The question that waits for the running review.
    waiting: Option<Question>,
}

impl Gate {
    /// Adds a thread that reviews grants.
    pub fn reviews(&self) -> Reviews {
        let (asking, questions) = mpsc::unbounded_channel();
        self.0.reviewers.lock().push(asking);
        Reviews {
            changes: self.changes(),
            questions,
            waiting: None,
        }
    }

    /// Waits until each thread has reviewed its grants by all changes so far.
    pub async fn until_reviewed(&self) {
        let ask = |reviewer: &mpsc::UnboundedSender<Question>| {
            let (question, answer) = oneshot::channel();
            let _has_ended = reviewer.send(question);
            answer
        };
        let answers = Vec::from_iter(self.0.reviewers.lock().iter().map(ask));
        for answer in answers {
            let _is_dropped = answer.await;
        }
    }
}

impl Reviews {
    /// Ends the previous review, and waits until another one is due. Returns false if the gate is gone.
    pub async fn next(&mut self) -> bool {
        self.waiting = None;
        loop {
            tokio::select! {
                changed = self.changes.changed() => return changed.is_ok(),
                Some(question) = self.questions.recv() => {
                    if self.changes.borrow_and_update().has_changed() {
                        self.waiting = Some(question);
                        return true;
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures_util::FutureExt as _;

    use crate::Gate;

    #[tokio::test]
    async fn a_change_counts_as_reviewed_only_after_the_review_has_ended() {
        let gate = Gate::with_rules("");
        let mut reviews = gate.reviews();
        gate.suspend("amy", Duration::from_secs(1));
        let mut reviewed = pin!(gate.until_reviewed());
        assert_eq!(reviewed.as_mut().now_or_never(), None);
        assert!(reviews.next().await);
        assert_eq!(reviewed.as_mut().now_or_never(), None);
        tokio::select! {
            () = reviewed => {}
            _ = reviews.next() => panic!("nothing has changed"),
        }
    }
}
