//! The task of an SRT client. It sleeps while packets arrive in order: the listener handles those.

use std::rc::Rc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use relay::publisher::Input;
use srt::{Action, Awaited, Due, Wait};
use tracing::debug;

use super::playing::Outflow;
use super::request::Wanted;
use super::state::{Client, State};
use crate::neutral::{Adapter as _, Parting};
use edge_access::{Grant, Request};
use edge_observe::trace::Fault;
use edge_transport::srt::Timer;

/// How soon deadlines are looked at again while the socket is full.
const BLOCKED_RETRY: Duration = Duration::from_millis(10);

/// How often a client without deadlines is looked after.
const IDLE: Duration = Duration::from_secs(3600);

/// Serves a client until it is over, and cleans up.
pub(super) async fn run(client: &Rc<Client>, wanted: Wanted) {
    let mut outflow = tokio::select! {
        biased;
        outflow = begin(client, wanted) => outflow,
        () = drive(client, None) => None,
    };
    drive(client, outflow.as_mut()).await;
    let mut state = client.state.borrow_mut();
    if outflow.is_some() && matches!(state.parting(), Parting::Silent) {
        state.trace.close(Fault::STALLED);
    }
    state.end_publish(client, Instant::now());
    debug!(client = client.number, peer = %client.peer, "disconnected");
}

/// The datagrams of one batch have arrived.
pub(super) fn handle_batch(client: &Rc<Client>, now: Instant) {
    let mut state = client.state.borrow_mut();
    state.is_touched = false;
    client.note_traffic();
    if let Some(publication) = state.publication(()) {
        publication.ingest.handle_traffic(now);
    }
    state.settle(client, now);
    let is_sooner = state
        .deadline()
        .zip(state.due)
        .is_some_and(|(new, old)| new < old);
    if is_sooner
        || state.is_over()
        || client.is_blocked.get()
        || state.awaits_acks && state.has_room()
    {
        client.wake.notify_one();
    }
}

/// Asks the gate, and opens the publication or the reader.
async fn begin(client: &Rc<Client>, wanted: Wanted) -> Option<Outflow> {
    let (near, query) = (client.state.borrow().path.near, wanted.id.query.expose());
    let begun = match wanted.id.action {
        Action::Publish => wanted
            .admit(client, near, Request::publish)
            .await
            .map(|grant| {
                let mut state = client.state.borrow_mut();
                state.take_grant(client, &grant)?;
                state.publish(client, grant, query, Instant::now());
                None
            }),
        Action::Play => wanted
            .admit(client, near, Request::play)
            .await
            .map(|grant| {
                let mut state = client.state.borrow_mut();
                state.take_grant(client, &grant)?;
                state.play(client, &grant, query, Instant::now())
            }),
    };
    begun.unwrap_or_else(|reason| {
        client.state.borrow_mut().refuse(reason);
        None
    })
}

/// Follows the client's deadlines, and a player's stream, until the client is over.
async fn drive(client: &Rc<Client>, mut outflow: Option<&mut Outflow>) {
    let socket = client.state.borrow().socket.clone();
    let mut timer = Timer::new(Instant::now() + IDLE);
    loop {
        let Some(due) = prepare(client, outflow.as_deref()) else {
            return;
        };
        let takes_frames = {
            let mut state = client.state.borrow_mut();
            state.due = Some(timer.set(due));
            !state.awaits_acks
        };
        let reader = outflow
            .as_deref_mut()
            .filter(|_| takes_frames)
            .map(|it| it.reader.next());
        tokio::select! {
            biased;
            _ = timer.wait(client.wake.notified()) => {}
            () = socket.writable(), if client.is_blocked.get() => {}
            Some(first) = OptionFuture::from(reader) => if let Some(outflow) = outflow.as_deref_mut() {
                let (mut state, now, mut next) = (client.state.borrow_mut(), Instant::now(), Some(first));
                // Frames that are there together leave in one system call.
                while let Some(found) = next {
                    state.handle_next(client, outflow, found, now);
                    next = state.has_room().then(|| outflow.reader.next().now_or_never()).flatten();
                }
            },
        }
    }
}

/// Does what is due. Returns the next deadline, or `None` if the client is over.
fn prepare(client: &Rc<Client>, outflow: Option<&Outflow>) -> Option<Instant> {
    let (mut state, now) = (client.state.borrow_mut(), Instant::now());
    state.handle_connection_timeout(now);
    if state.watched.review_at().is_some_and(|at| at <= now) {
        client.review(&mut state, now);
    }
    if let Some(publication) = state.publication(()) {
        publication.ingest.handle_timeout(Input::Read, now);
    }
    let wait = Wait {
        call: state.call_times(),
        awaited: match outflow {
            Some(outflow) => Awaited::Frames {
                first_by: outflow.first_frame_due,
                may_wait: outflow.may_wait,
            },
            None if state.inflow.is_some() => Awaited::Claim,
            None => Awaited::Grant,
        },
    };
    match (wait.due(now).filter(|_| !state.is_over()), outflow) {
        (Some(Due::Forget), _) => state.ringing = None,
        (Some(Due::Refuse), Some(outflow)) => state.give_up_play(client, outflow),
        (Some(Due::Accept), _) => state.accept(now),
        (Some(Due::Refuse), None) | (None, _) => {}
    }
    state.settle(client, now);
    state.awaits_acks = outflow.is_some() && !state.has_room();
    let own = [wait.deadline(now), state.deadline()];
    let due = own.into_iter().flatten().min().unwrap_or(now + IDLE);
    // Packets stay due while the socket is full.
    let earliest = if client.is_blocked.get() {
        now + BLOCKED_RETRY
    } else {
        due
    };
    (!state.is_over()).then_some(due.max(earliest))
}

impl State {
    /// The gate has granted the request. Returns `None` if the client is gone.
    fn take_grant<V: 'static>(&mut self, own: &Rc<Client>, grant: &Grant<V>) -> Option<()> {
        self.ringing.as_ref()?;
        self.trace = grant.trace().clone();
        own.watch_grant(self, (), grant);
        Some(())
    }

    /// When something is due that does not depend on a player's stream.
    fn deadline(&self) -> Option<Instant> {
        let all = [
            self.call_times().map(|call| call.abandoned_at()),
            self.connection().and_then(srt::Connection::poll_timeout),
            self.inflow
                .as_ref()
                .and_then(|it| it.publication.ingest.deadline()),
            self.watched.review_at(),
        ];
        all.into_iter().flatten().min()
    }
}
