//! This edge's copy of the [followed tables](settings::follow), and the [lease](settings::lease) under which it serves recordings.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::LogIndex;
use settings::Tables;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a request waits for the renewal of a lease that has lapsed.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);

/// See the [module](self). Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Settings(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    tables: Arc<Tables>,
    leased_until: Option<Instant>,
    origin_token: Bytes,
    reviewers: Vec<watch::Receiver<Option<LogIndex>>>,
}

/// A job that sends earlier frames from its own memory. The value is the position of the settings by which the job has checked
/// those frames, or `None` while it sends none. The edge confirms no later position while this value lives.
pub type Reviewer = watch::Sender<Option<LogIndex>>;

impl State {
    fn is_leased(&self) -> bool {
        self.leased_until.is_some_and(|end| Instant::now() < end)
    }
}

impl Settings {
    /// Whether the copy has every change that was acknowledged.
    pub fn is_leased(&self) -> bool {
        self.0.borrow().is_leased()
    }

    /// The copy, which may be outdated.
    pub fn tables(&self) -> Arc<Tables> {
        self.0.borrow().tables.clone()
    }

    /// The copy, if it has every change that was acknowledged. `None` if the lease has lapsed, and is not renewed soon.
    pub async fn confirmed(&self) -> Option<Arc<Tables>> {
        let mut states = self.0.subscribe();
        let leased = tokio::time::timeout(RENEWAL_TIMEOUT, states.wait_for(State::is_leased));
        Some(leased.await.ok()?.ok()?.tables.clone())
    }

    /// Waits until the copy has every change that was committed before the call. Returns at once if origins grant no leases.
    pub async fn until_current(&self) {
        let (mut states, least) = (self.0.subscribe(), Instant::now() + settings::lease::TERM);
        let is_current = |state: &State| state.leased_until.is_none_or(|end| end >= least);
        drop(states.wait_for(is_current).await);
    }

    /// Waits for a new copy, or for at most the pause between two renewals. The wait begins with the call.
    pub fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut states = self.0.subscribe();
        async move { drop(tokio::time::timeout(settings::lease::RENEW_EVERY, states.changed()).await) }
    }

    /// The fingerprint of the admin token of the origin that has renewed the lease last. Empty if that origin has no token.
    pub fn origin_token(&self) -> Bytes {
        self.0.borrow().origin_token.clone()
    }

    /// Adds a [`Reviewer`] that sends nothing yet.
    pub fn add_reviewer(&self) -> Reviewer {
        let (reviewer, position) = watch::channel(None);
        self.0.send_if_modified(|state| {
            state.reviewers.retain(|known| known.has_changed().is_ok());
            state.reviewers.push(position);
            false
        });
        reviewer
    }

    /// Waits until no [`Reviewer`] sends frames by earlier settings than these.
    pub async fn until_reviewed(&self, position: LogIndex) {
        let reviewers = self.0.borrow().reviewers.clone();
        for mut reviewer in reviewers {
            let is_current = |checked: &Option<LogIndex>| checked.is_none_or(|at| at >= position);
            let _has_ended = reviewer.wait_for(is_current).await;
        }
    }

    /// Takes a new copy.
    pub fn set_tables(&self, tables: Arc<Tables>) {
        self.0.send_modify(|state| state.tables = tables);
    }

    /// Renews the lease. The copy must have the position that the origin has named.
    pub fn renew(&self, asked: Instant, origin_token: Bytes) {
        self.0.send_modify(|state| {
            state.leased_until = Some(asked + settings::lease::TERM);
            state.origin_token = origin_token;
        });
    }

    /// Ends the lease at once.
    pub fn end_lease(&self) {
        self.0.send_modify(|state| state.leased_until = None);
    }
}
