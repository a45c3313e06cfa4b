//! Playing through a facade. A play keeps what the program wants and how far it has come, and derives the commands for each server.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::MultiConnection;
use super::carrier::{Carrier, Command, Side, Step};
use super::limits::SETTLE_PATIENCE;
use crate::handover::progress::PlayProgress;
use crate::limits::{EVENTS_MAX, FRESH_MAX};
use crate::timer::sleep_until;
use crate::{Arrival, Blame, Ended, Error, Item, PlayRequest, PlayStart, Progress, StreamEvent};

/// How long two servers send a live stream if no message arrives from both.
const OVERLAP: Duration = Duration::from_secs(5);

/// A play that continues when its facade changes servers. Read it or drop it: while its queue is full, the connection waits.
#[derive(Debug)]
pub struct MultiPlayer {
    items: mpsc::Receiver<Item>,
    is_paused: watch::Sender<bool>,
}

impl MultiConnection {
    /// Plays a stream through the primary, and returns when the server confirms the start. After a change of servers a recording
    /// continues where it was, and a live stream repeats no frame.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's status, no answer within 30 s, or the facade was closed.
    pub async fn play(&self, name: &str, start: PlayStart) -> Result<MultiPlayer, Error> {
        let (sender, items) = mpsc::channel(EVENTS_MAX);
        let (is_paused, pauses) = watch::channel(false);
        let (answer, started) = oneshot::channel();
        let task = PlayTask {
            name: name.to_owned(),
            start,
            is_paused: false,
            is_over: false,
            carrier: Carrier::new(self.primary.clone()),
            progress: PlayProgress::default(),
            early: Vec::new(),
            overlap_until: None,
            answer: Some(answer),
            items: sender,
        };
        let mut closes = self.closes.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                () = task.run(pauses) => {}
                _ = closes.changed() => {}
            }
        });
        let (step, patience) = ("play", SETTLE_PATIENCE);
        let answer = tokio::time::timeout(patience, started).await;
        let answer = answer.map_err(|_| Error::Timeout { step, patience })?;
        answer.map_err(|_| Error::Disconnected)??;
        Ok(MultiPlayer { items, is_paused })
    }
}

impl MultiPlayer {
    /// The next message or status; `None` after [`Item::Ended`], and when the facade was closed. Cancel-safe.
    pub async fn next(&mut self) -> Option<Item> {
        self.items.recv().await
    }

    /// Pauses or resumes. A recording resumes where it was, and a live stream with what is published now.
    pub fn pause(&self, is_paused: bool) {
        self.is_paused.send_replace(is_paused);
    }
}

struct PlayTask {
    name: String,
    start: PlayStart,
    is_paused: bool,
    is_over: bool,
    carrier: Carrier,
    progress: PlayProgress,
    /// Messages of the next server, until the current server has caught up with them.
    early: Vec<Arrival>,
    overlap_until: Option<Instant>,
    /// Until a server has answered the first command.
    answer: Option<oneshot::Sender<Result<(), Error>>>,
    items: mpsc::Sender<Item>,
}

impl PlayTask {
    async fn run(mut self, mut pauses: watch::Receiver<bool>) {
        while !self.is_over {
            tokio::select! {
                biased;
                changed = pauses.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    self.is_paused = *pauses.borrow_and_update();
                    self.apply_pause().await;
                }
                () = sleep_until(self.overlap_until) => self.take_over().await,
                step = self.carrier.step() => self.handle(step).await,
            }
        }
    }

    async fn apply_pause(&mut self) {
        let is_moving = self.carrier.is_opening() || self.carrier.next.is_some();
        if self.is_paused && (is_moving || self.progress.is_skipping()) {
            self.carrier.clear();
        }
        self.send_pause(self.is_paused).await;
        if self.carrier.is_due() {
            self.open();
        }
    }

    async fn send_pause(&mut self, is_paused: bool) {
        if let Some(current) = &mut self.carrier.current {
            // The carrier reports the end of the connection.
            let _ = (current.stream.pause(is_paused, self.progress.position())).await;
        }
    }

    /// A paused play needs no server, and must not keep a server that is left.
    fn open(&mut self) {
        if self.is_paused {
            return self.carrier.clear();
        }
        let request = PlayRequest {
            start: self.progress.start(self.start),
            ..PlayRequest::default()
        };
        self.carrier.open(Command::Play(self.name.clone(), request));
    }

    async fn handle(&mut self, step: Step) {
        match step {
            Step::Due => self.open(),
            Step::Ready => {
                if let Some(answer) = self.answer.take() {
                    // The program may have given up.
                    let _ = answer.send(Ok(()));
                }
                self.early.clear();
                self.overlap_until = Some(Instant::now() + OVERLAP);
                if self.carrier.current.is_none() || self.progress.is_recorded {
                    self.take_over().await;
                }
            }
            Step::Event(side, _, event) => self.handle_event(side, event).await,
            Step::Failed(_, error) => {
                let is_refused = error.blame() == Blame::Stream;
                if let Some(answer) = self.answer.take_if(|_| is_refused) {
                    self.is_over = true;
                    let _ = answer.send(Err(error));
                } else if let Error::Refused { status, .. } = error {
                    self.deliver(Item::Status(status)).await;
                } else if self.carrier.current.is_none() {
                    self.take_over().await;
                }
            }
            Step::Over => self.is_over = true,
        }
    }

    async fn handle_event(&mut self, side: Side, event: StreamEvent) {
        match (side, event) {
            (Side::Next, StreamEvent::Message(arrival)) => {
                let is_reached = self.progress.has(&arrival.message);
                self.early.push(arrival);
                if is_reached || self.early.len() >= FRESH_MAX {
                    self.take_over().await;
                }
            }
            (Side::Current, StreamEvent::Message(arrival)) => {
                let time = arrival.message.time;
                self.pass(arrival).await;
                let mut early = self.early.iter().map(|it| &it.message);
                if early.any(|it| it.time == time && self.progress.has(it)) {
                    self.take_over().await;
                }
            }
            (Side::Current, StreamEvent::Progress(Progress::Recorded)) => {
                self.progress.is_recorded = true;
            }
            (_, StreamEvent::Progress(_)) => {}
            (_, StreamEvent::Status(status)) => {
                if status.is_error() {
                    self.carrier.give_up(side);
                }
                let is_complete = matches!(
                    status.code.as_str(),
                    "NetStream.Play.Stop" | "NetStream.Play.Complete"
                );
                self.is_over = is_complete && side == Side::Current;
                let item = match self.is_over {
                    true => Item::Ended(Ended::Complete),
                    false => Item::Status(status),
                };
                self.deliver(item).await;
            }
        }
    }

    /// Continues with the next message stream, if there is one.
    async fn take_over(&mut self) {
        self.overlap_until = None;
        let early = std::mem::take(&mut self.early);
        if self.carrier.promote() {
            self.progress.restart(Instant::now().into_std());
            for arrival in early {
                self.pass(arrival).await;
            }
        }
    }

    async fn pass(&mut self, arrival: Arrival) {
        if self.progress.must_skip(&arrival.message) {
            self.send_pause(true).await;
            self.send_pause(false).await;
        }
        if self.progress.pass(&arrival) {
            self.deliver(Item::Message(arrival)).await;
        }
    }

    async fn deliver(&mut self, item: Item) {
        self.is_over |= self.items.send(item).await.is_err();
    }
}
