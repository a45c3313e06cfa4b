//! The review of [closed](settings::closure) data, and the step that opens it.

use access::closure::Actions;
use api::Error;
use api::response::{self, Expiring};
use origin_recorder::{Recorder, stream_named};
use origin_service::reports::Reports;
use settings::closure::{self, Review};
use tracing::info;

use super::log::Log;
use super::recordings::Recordings;

#[derive(Clone)]
pub(super) struct Opening {
    pub(super) log: Log,
    pub(super) recordings: Recordings,
    pub(super) reports: Reports,
    pub(super) recorder: Recorder,
}

impl Opening {
    pub(super) async fn review(&self) -> Result<response::Opening, Error> {
        let review = Review::of(&*self.log.settings().await?);
        // Retention never removes segments from an object store.
        let held_back = if review.is_restored && self.recorder.bucket().is_none() {
            self.recordings.summaries(true).await?
        } else {
            Vec::new()
        };
        let now = node::clock::since_1970();
        let expiring = held_back.iter().filter_map(|recording| {
            let key = stream_named(&recording.stream)?;
            let max_age = self.recorder.repair().context.max_age(&key);
            let before = now.saturating_sub(max_age).as_secs();
            let is_due = !max_age.is_zero() && recording.began_ms / 1_000 <= before;
            let stream = recording.stream.clone();
            is_due.then_some(Expiring { stream, before })
        });
        let names = |actions: Actions| actions.verbs().map(|verb| verb.to_string()).collect();
        Ok(response::Opening {
            review: review.is_closed().then(|| review.id()),
            restored: review.is_restored,
            unruled: names(review.unruled),
            missing_rules: names(review.missing),
            expiring: expiring.collect(),
        })
    }

    pub(super) async fn open(&self, reviewed: &str) -> Result<(), Error> {
        let opened = self.log.transact(|draft| closure::open(draft, reviewed));
        if opened.await? {
            info!(reviewed, "an operator has opened the server");
        }
        // An edge that is late stays closed a little longer, which is safe.
        self.reports.unconfirmed().await;
        Ok(())
    }
}
