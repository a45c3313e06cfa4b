//! Asks the gate for a client, reviews its grants, and ends its connection when one of them ends.

use std::rc::{Rc, Weak};
use std::time::Instant;

use access::Verb;
use relay::limits::IN_TRANSIT;
use tokio::sync::oneshot;
use tracing::info;

use super::{Adapter, Client};
use edge_access::{Cause, Details, Grant, Progress, Refusal, Request, Watch};
use edge_observe::trace::Fault;

/// The grants of a client, each with its stream `S`. Publications and plays keep them.
pub struct Watched<S> {
    grants: Vec<(S, Watch)>,
    review_at: Option<Instant>,
}

impl<S> Default for Watched<S> {
    fn default() -> Self {
        Self {
            grants: Vec::new(),
            review_at: None,
        }
    }
}

impl<S> Watched<S> {
    /// When a token or key of one of the grants ends, and [`Client::review`] is due.
    pub(crate) const fn review_at(&self) -> Option<Instant> {
        self.review_at
    }

    pub fn iter(&self) -> impl Iterator<Item = &(S, Watch)> {
        self.grants.iter()
    }
}

impl<A: Adapter> Client<A> {
    /// Asks the gate. If the future is dropped, the decision is still finished, so that a wrong guess counts.
    ///
    /// # Errors
    /// The gate refuses.
    pub(crate) async fn admit<V: 'static>(
        self: &Rc<Self>,
        request: Request<V>,
        details: impl FnOnce() -> Details,
    ) -> Result<Grant<V>, Refusal> {
        let undecided = match self.context.settings.gate.admit(request, self.source()) {
            Progress::Decided(decided) => return decided,
            Progress::Undecided(undecided) => undecided,
        };
        // The task keeps the client, so connection permits also bound the open questions.
        let (client, details, (answer, decided)) = (self.clone(), details(), oneshot::channel());
        node::task::spawn_local(async move {
            let _ = answer.send(
                client
                    .context
                    .settings
                    .gate
                    .decide(undecided, details)
                    .await,
            );
        });
        let ended = |_| {
            Err(Refusal::new(
                Cause::Unavailable,
                "unavailable",
                "The edge is shutting down.",
            ))
        };
        decided.await.unwrap_or_else(ended)
    }

    /// Reviews a grant from now on, and follows what its webhook, script and quota say.
    pub(crate) fn watch_grant<V: 'static>(
        self: &Rc<Self>,
        state: &mut A,
        stream: A::Stream,
        grant: &Grant<V>,
    ) {
        let (watched, watch) = (state.watched(), grant.watch());
        let ends = [
            watched.review_at,
            watch.review_at(&self.context.settings.gate),
        ];
        watched.review_at = ends.into_iter().flatten().min();
        watched.grants.retain(|(_, watch)| watch.is_kept());
        watched.grants.push((stream, watch));

        let [asked, timed, client] = [(); 3].map(|()| Rc::downgrade(self));
        let is_alive = move || Self::is_alive(asked.clone());
        let media_time = move || timed.upgrade().map_or(0, |it| it.media_time(stream));
        if let Some(ended) = grant.conditions(is_alive, media_time) {
            let task = node::task::spawn_local(async move {
                let refusal = ended.await;
                if let Some(client) = client.upgrade() {
                    client.update(|state, now| client.withdraw_grant(state, refusal, now));
                }
            });
            grant.own_task(task.abort_handle());
        }
    }

    /// Ends the connection if the client does what it may no longer do.
    pub(crate) fn review(self: &Rc<Self>, state: &mut A, now: Instant) {
        let (gate, watched) = (&self.context.settings.gate, state.watched());
        let watches = || watched.grants.iter().map(|(_, watch)| watch);
        let reviewed = watches().try_for_each(|watch| watch.review(gate));
        let review_at = watches().filter_map(|watch| watch.review_at(gate)).min();
        watched.review_at = review_at.filter(|_| reviewed.is_ok());
        match reviewed {
            Ok(()) => state.handle_review(self, now),
            Err(refusal) => self.withdraw_grant(state, refusal, now),
        }
    }

    /// Logs that the gate has refused a stream.
    pub(crate) fn log_refusal(&self, verb: Verb, refusal: &Refusal) {
        let hint = self.context.settings.gate.hint(verb);
        let hint = hint.filter(|_| refusal.cause == Cause::Denied);
        let (client, protocol) = (self.number, self.protocol.name());
        info!(client, peer = %self.peer, %verb, why = refusal.text, hint, protocol, "access refused");
    }

    /// A grant has ended. The client is told the refusal's own text, which traces may not have.
    fn withdraw_grant(self: &Rc<Self>, state: &mut A, refusal: Refusal, now: Instant) {
        state.close_traces(&Fault::from(&refusal));
        state.expel(self, Fault::new(refusal.code, refusal.text), now);
    }

    /// The time of the last frame that the client has published on a stream, in milliseconds.
    fn media_time(&self, stream: A::Stream) -> u32 {
        let mut state = self.state.borrow_mut();
        state
            .publication(stream)
            .map_or(0, |it| it.ingest.media_time())
    }

    /// Whether the client gives a sign of life when it is asked for one.
    async fn is_alive(this: Weak<Self>) -> bool {
        // What is in transit already says nothing.
        tokio::time::sleep(IN_TRANSIT).await;
        let Some(this) = this.upgrade() else {
            return false;
        };
        let heard = this.heard.notified();
        tokio::pin!(heard);
        heard.as_mut().enable();
        this.is_asked.set(true);
        this.state.borrow_mut().ping();
        this.wake.notify_one();
        let timeout = this.context.settings.ingest.publisher.timeout;
        tokio::time::timeout(timeout, heard).await.is_ok()
    }
}
