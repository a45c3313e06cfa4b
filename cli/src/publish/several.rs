//! One stream to several servers, each with a task of its own, so that none waits for another.
//!
//! All connections have the same `publisher=`. So one edge of a cluster carries the stream and the others are on standby, while
//! independent servers each publish it.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use bytes::Bytes;
use client::{Options, Publisher, Target};
use rtmp::MessageKind;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::remote::{tell_fallback, warn_about};
use cli_exit::Failure;

/// Messages that wait for one server: more than a stream has in the time after which a silent server is given up.
const QUEUE: usize = 4096;

enum Job {
    Send(MessageKind, u32, Bytes),
    /// The sender is dropped when everything before is written.
    Flush(oneshot::Sender<()>),
}

/// The publishes.
pub(super) struct Several {
    queues: Vec<mpsc::Sender<Job>>,
    tasks: JoinSet<Result<(), (Target, Failure)>>,
    needs_all: bool,
    /// A server has taken the whole stream.
    is_published: bool,
}

impl Several {
    /// Returns when one server has accepted the publish, or all with `needs_all`. Later ones catch up.
    pub(super) async fn open(
        targets: Vec<Target>,
        options: Options,
        needs_all: bool,
        quiet: bool,
    ) -> Result<Self, Failure> {
        let needed = if needs_all { targets.len() } else { 1 };
        let (options, token) = (Arc::new(options), RandomState::new().hash_one(0));
        let (opened, mut accepted) = mpsc::channel(targets.len());
        let mut this = Self {
            queues: Vec::new(),
            tasks: JoinSet::new(),
            needs_all,
            is_published: false,
        };
        for target in targets {
            let (queue, jobs) = mpsc::channel(QUEUE);
            let (options, opened) = (options.clone(), opened.clone());
            this.queues.push(queue);
            this.tasks.spawn(node::task::boxed(async move {
                let published = async {
                    let mut publisher =
                        Publisher::open(&target.clone().with_publisher(token), &options).await?;
                    tell_fallback(publisher.connection(), quiet);
                    // Nobody waits for a late one.
                    let _ = opened.try_send(());
                    serve(publisher, jobs, &options).await
                };
                published.await.map_err(|error| (target, error.into()))
            }));
        }
        let mut count = 0;
        while count < needed {
            tokio::select! {
                _ = accepted.recv() => count += 1,
                Some(ended) = this.tasks.join_next() => this.note(ended.ok())?,
            }
        }
        Ok(this)
    }

    pub(super) async fn send(
        &mut self,
        kind: MessageKind,
        time: u32,
        payload: &Bytes,
    ) -> Result<(), Failure> {
        for queue in &self.queues {
            // A task that has ended reports why.
            let _ = queue.send(Job::Send(kind, time, payload.clone())).await;
        }
        while let Some(ended) = self.tasks.try_join_next() {
            self.note(ended.ok())?;
        }
        Ok(())
    }

    /// Ends all publishes at the same time, so that no standby takes over for the last frames.
    pub(super) async fn close(mut self) -> Result<(), Failure> {
        for queue in &self.queues {
            let (flush, flushed) = oneshot::channel();
            // Both fail if the task has ended.
            let _ = queue.send(Job::Flush(flush)).await;
            let _ = flushed.await;
        }
        self.queues.clear();
        while let Some(ended) = self.tasks.join_next().await {
            self.note(ended.ok())?;
        }
        Ok(())
    }

    /// A task has ended. Fails if too few servers are left.
    fn note(&mut self, ended: Option<Result<(), (Target, Failure)>>) -> Result<(), Failure> {
        let Err((target, failure)) = ended.ok_or(client::Error::Disconnected)? else {
            self.is_published = true;
            return Ok(());
        };
        warn_about(&target, &failure);
        match self.needs_all || (self.tasks.is_empty() && !self.is_published) {
            true => Err(failure),
            false => Ok(()),
        }
    }
}

async fn serve(
    mut publisher: Publisher,
    mut jobs: mpsc::Receiver<Job>,
    options: &Options,
) -> Result<(), client::Error> {
    let patience = options.patience;
    loop {
        let job = tokio::select! {
            biased;
            job = jobs.recv() => job,
            ended = publisher.idle() => match ended? {},
        };
        let written = match job {
            Some(Job::Send(kind, time, payload)) => {
                tokio::time::timeout(patience, publisher.send(kind, time, payload)).await
            }
            Some(Job::Flush(_flushed)) => tokio::time::timeout(patience, publisher.flush()).await,
            None => return publisher.close().await,
        };
        let step = "the stream's data";
        written.map_err(|_| client::Error::Timeout { step, patience })??;
    }
}
