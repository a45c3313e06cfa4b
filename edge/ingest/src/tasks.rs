//! Ingests for sources that are no RTMP sessions. Each runs in a task, so it follows the cluster while its source waits.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use model::{Frame, StreamKey};
use node::metrics::Counter;
use parking_lot::{Mutex, MutexGuard};
use problems::End;
use relay::PublicationId;
use relay::publisher::Input;
use segment::Cut;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::info;

use super::{Event, Ingest, Options, Setup, why_ended, why_refused};
use edge_access::{Grant, Publish};
use edge_cluster::link::PublishEvent;
use edge_observe::trace;
use edge_runtime::ids::Numbers;
use edge_runtime::mailbox::Mailbox;
use node::clock::sleep_until;

/// Opens ingests. Clones are the same.
#[derive(Clone)]
pub struct Ingests(Arc<Inner>);

struct Inner {
    setup: Setup,
    /// Counts published frames.
    frames: Counter,
    open: Mutex<Open>,
}

struct Open {
    numbers: Numbers,
    tasks: HashMap<PublicationId, (StreamKey, mpsc::UnboundedSender<ToTask>)>,
}

/// The sending end of an ingest. If it is dropped, viewers wait for another publisher as for one that was lost.
pub struct Source {
    frames: mpsc::Sender<Result<Frame, End>>,
    state: watch::Receiver<State>,
}

#[derive(Clone, PartialEq, Eq)]
enum State {
    Requested,
    /// With the last segment boundary of the publish before.
    Accepted(Option<Box<Cut>>),
    Over(Over),
}

/// Why an ingest takes no frames.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stream cannot be published: {0}")]
pub struct Over(String);

const KICKED: &str = "an operator has ended it";

impl Over {
    pub fn is_kick(&self) -> bool {
        self.0 == KICKED
    }
}

impl From<Over> for jobs::wire::Failure {
    fn from(over: Over) -> Self {
        Self::new("cluster", &over.to_string())
    }
}

enum ToTask {
    Event(PublishEvent),
    Trace(Arc<str>, trace::Request, oneshot::Sender<bool>),
    Kick,
}

/// Frames that wait for the task. Beyond them, the source waits.
const FRAMES_AHEAD: usize = 16;

impl Ingests {
    /// Their publications have the numbers of a shard with the index `mailbox`, which no real shard has.
    pub fn new(setup: Setup, mailbox: usize, frames: Counter) -> Self {
        let open = Mutex::new(Open {
            numbers: Numbers::new(mailbox),
            tasks: HashMap::new(),
        });
        Self(Arc::new(Inner {
            setup,
            frames,
            open,
        }))
    }

    /// Publishes the stream of a grant.
    ///
    /// # Errors
    /// The cluster refuses it.
    pub async fn open(&self, grant: Grant<Publish>, options: Options) -> Result<Source, Over> {
        let (sender, inbox) = mpsc::unbounded_channel();
        let id = {
            let mut open = self.0.open();
            let id = PublicationId(open.numbers.draw());
            open.tasks.insert(id, (grant.stream().clone(), sender));
            id
        };
        let ingest = Ingest::open(&self.0.setup, id, grant, options, Instant::now());
        let (frames, taken) = mpsc::channel(FRAMES_AHEAD);
        let (told, mut state) = watch::channel(State::Requested);
        node::task::spawn(run(self.0.clone(), ingest, inbox, taken, told));
        let _ = state.wait_for(|state| *state != State::Requested).await;
        let answer = state.borrow().clone();
        match answer {
            State::Over(why) => Err(why),
            State::Requested | State::Accepted(_) => Ok(Source { frames, state }),
        }
    }

    /// How many are open.
    pub fn count(&self) -> usize {
        self.0.open().tasks.len()
    }

    /// See [`UncarriedTracks`](super::UncarriedTracks). It covers the ingests of RTMP sessions, too.
    pub fn describe_uncarried(&self) -> Vec<api::response::UncarriedTrack> {
        self.0.setup.uncarried.describe()
    }

    /// Ends the ingests of a stream that an operator names. Returns how many there were.
    pub fn kick(&self, stream: &str) -> usize {
        let open = self.0.open();
        let meant = open.tasks.values().filter(|(key, _)| key.is_called(stream));
        meant
            .filter(|(_, task)| task.send(ToTask::Kick).is_ok())
            .count()
    }

    /// See [`Ingest::trace`]. Returns the replies.
    pub fn trace(
        &self,
        stream: &Arc<str>,
        request: &trace::Request,
    ) -> Vec<oneshot::Receiver<bool>> {
        let ask = |(_, task): &(StreamKey, mpsc::UnboundedSender<ToTask>)| {
            let (reply, answer) = oneshot::channel();
            let _ = task.send(ToTask::Trace(stream.clone(), request.clone(), reply));
            answer
        };
        self.0.open().tasks.values().map(ask).collect()
    }
}

impl Mailbox<(PublicationId, PublishEvent)> for Ingests {
    fn send(&self, (id, event): (PublicationId, PublishEvent)) {
        match self.0.open().tasks.get(&id) {
            // A task is unlisted before it drops its inbox.
            Some((_, task)) => drop(task.send(ToTask::Event(event))),
            None => event.reject(),
        }
    }
}

impl Inner {
    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock()
    }
}

impl Source {
    /// Passes on a frame, and waits while the origin is behind.
    ///
    /// # Errors
    /// The publish is over.
    pub async fn push(&mut self, frame: Frame) -> Result<(), Over> {
        match self.frames.send(Ok(frame)).await {
            Ok(()) => Ok(()),
            Err(_) => Err(self.ended().await),
        }
    }

    /// Ends the stream after the frames that were pushed.
    pub async fn close(self) {
        self.close_with(End::Unpublished).await;
    }

    /// The same, with the reason for the event `stream.ended`.
    pub async fn close_with(mut self, reason: End) {
        if self.frames.send(Err(reason)).await.is_ok() {
            self.ended().await;
        }
    }

    /// As dropping it, but returns only when the name is free again.
    pub async fn abandon(self) {
        let Self { frames, mut state } = self;
        drop(frames);
        let _ = state
            .wait_for(|state| matches!(state, State::Over(_)))
            .await;
    }

    /// The last segment boundary of the publish before.
    pub fn last_cut(&self) -> Option<Cut> {
        match &*self.state.borrow() {
            State::Accepted(cut) => cut.as_deref().copied(),
            State::Requested | State::Over(_) => None,
        }
    }

    /// Resolves when the publish is over. Cancel safe.
    pub async fn ended(&mut self) -> Over {
        let over = self.state.wait_for(|state| matches!(state, State::Over(_)));
        match over.await.as_deref() {
            Ok(State::Over(why)) => why.clone(),
            Ok(State::Requested | State::Accepted(_)) | Err(_) => {
                Over("the edge is ending".to_owned())
            }
        }
    }
}

/// Drives an ingest until its source or the cluster ends it. An `Err` among the frames is the end of the stream.
async fn run(
    ingests: Arc<Inner>,
    mut ingest: Ingest,
    mut inbox: mpsc::UnboundedReceiver<ToTask>,
    mut frames: mpsc::Receiver<Result<Frame, End>>,
    state: watch::Sender<State>,
) {
    let (id, stream) = (ingest.id(), ingest.stream().clone());
    let mut batch = Vec::new();
    let (why, parting) = 'publish: loop {
        while let Some(event) = ingest.poll_event() {
            match event {
                Event::Accepted => {
                    info!(%stream, epoch = %ingest.epoch(), "publishing");
                    state.send_replace(State::Accepted(ingest.last_cut.clone()));
                }
                Event::Refused(cause) => break 'publish (why_refused(cause).to_owned(), None),
                Event::Ended(cause) => break 'publish (why_ended(cause).to_owned(), None),
                // The source is in this process.
                Event::Challenged => ingest.handle_traffic(Instant::now()),
                Event::Recording(_) => {}
            }
        }
        let takes_frames = ingest.is_requested() || ingest.wants_frames();
        tokio::select! {
            Some(message) = inbox.recv() => match message {
                ToTask::Event(event) => ingest.handle(event, Instant::now()),
                ToTask::Trace(name, request, reply) => drop(reply.send(ingest.trace(&name, &request))),
                ToTask::Kick => break (KICKED.to_owned(), Some(End::Closed)),
            },
            count = frames.recv_many(&mut batch, FRAMES_AHEAD), if takes_frames => {
                if count == 0 {
                    break ("its source is gone".to_owned(), Some(End::Closed));
                }
                for frame in batch.drain(..) {
                    let frame = match frame {
                        Ok(frame) => frame,
                        Err(reason) => break 'publish ("its source ended it".to_owned(), Some(reason)),
                    };
                    ingests.frames.inc();
                    if let Err(why) = ingest.push(frame, || 0) {
                        break 'publish (why, Some(End::Closed));
                    }
                }
                ingest.send(Instant::now());
            }
            () = sleep_until(ingest.deadline()) => {
                ingest.handle_timeout(Input::Paused, Instant::now());
            }
        }
    };
    match parting {
        Some(how @ (End::Unpublished | End::Expired)) => ingest.end(how, "unpublished"),
        Some(how) => ingest.end(how, "disconnected"),
        None => {}
    }
    ingests.open().tasks.remove(&id);
    while let Ok(message) = inbox.try_recv() {
        if let ToTask::Event(event) = message {
            event.reject();
        }
    }
    info!(%stream, why, "publish ended");
    state.send_replace(State::Over(Over(why)));
}
