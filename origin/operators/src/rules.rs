//! The rules for jobs.

use api::{ApiReply, Error};

use super::log::{CHANGE_TIMEOUT, decided};

#[derive(Clone)]
pub(super) struct Rules {
    pub(super) jobs: origin_service::jobs::Service,
}

impl Rules {
    /// The refusal of a rule whose host the operator has yet to confirm.
    pub(super) fn ask_to_confirm(&self, rule: &jobs::Definition) -> Option<ApiReply> {
        let host = self.jobs.host_to_confirm(rule)?;
        Some(ApiReply::new(409, &api::jobs::unconfirmed(&host)))
    }

    /// Returns when the rule's jobs have ended.
    pub(super) async fn remove_rule(&self, name: &str) -> Result<(), Error> {
        decided(CHANGE_TIMEOUT, self.jobs.remove(name)).await?;
        api::live::check_confirmed(&self.jobs.until_ended(name).await)
    }
}
