//! Passes the authorization webhook's answer to the edge that takes a session over. So the webhook gets one request for the
//! session, and one notification of its end.

use std::sync::Arc;
use std::time::Duration;

use access::ask::Question;
use model::StreamKey;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{Allowance, BackEnd, UNCLEAR};
use crate::{Cause, Refusal};

/// The webhook's answer for one session, in a form that can be sent to another edge.
#[derive(Clone, Serialize, Deserialize)]
pub struct Permission {
    pub(super) client: u64,
    pub(super) epoch: u64,
    pub(super) renamed: Option<String>,
    pub(super) is_own: bool,
    /// How much longer the webhook's answer is valid.
    pub(super) lasts: Option<Duration>,
}

impl Allowance {
    /// Exports the webhook's answer. The edge that adopts it reports the end of the session, and this edge does not.
    pub(crate) fn hand_over(&mut self) -> Permission {
        Permission {
            client: self.question.client,
            epoch: self.question.epoch,
            renamed: self.question.renamed.clone(),
            is_own: std::mem::take(&mut self.is_own),
            lasts: (self.lasts).map(|it| it.saturating_sub(self.began.elapsed())),
        }
    }
}

impl BackEnd {
    /// Ends [`Self::ask`] with an answer, which another edge may have got to the same question.
    pub(crate) fn adopt(
        &self,
        key: StreamKey,
        question: Question,
        permission: Permission,
    ) -> Result<(StreamKey, Allowance), Refusal> {
        let question = Question {
            client: permission.client,
            epoch: permission.epoch,
            path: key.path(),
            renamed: permission.renamed,
            ..question
        };
        let public = match &question.renamed {
            Some(path) => StreamKey::at_path(key.at.vhost, path).map_err(|_| {
                self.0
                    .complain("it gives a stream a name that cannot be used");
                Refusal::new(Cause::Unavailable, "webhook_invalid", UNCLEAR)
            })?,
            None => key,
        };
        let allowance = Allowance {
            back_end: self.clone(),
            question: Arc::new(question),
            is_own: permission.is_own,
            is_recorded: false,
            began: Instant::now(),
            lasts: permission.lasts,
        };
        Ok((public, allowance))
    }
}
