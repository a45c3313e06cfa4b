//! Carries out the rounds of [retention](Expiry) in the folder.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use model::StreamKey;
use recording::index::Summary;
use recording::manifest::Held;
use recording::repair::expiry::{self, Answer, Expiry, Step, Stream};
use recording::repair::schedule::sweep::Depth;
use recording::repair::{Fault, Schedule};
use recording::{Day, Segment, retention};
use settings::channel::Channel;
use tonic::Status;
use tracing::info;

use super::context::{Context, fault};
use super::digests::Digests;
use super::losses::LossRows;
use crate::store::folder::Folder;

/// The oldest days of a long recording that one round looks at.
const DAYS: usize = 3;

#[derive(Clone)]
pub(super) struct Retention {
    pub(super) context: Arc<Context>,
    pub(super) losses: LossRows,
    pub(super) digests: Digests,
}

impl Retention {
    /// Whether [`Context::max_age`] is above 0 for any stream.
    fn has_ages(&self) -> bool {
        let setup = &self.context.setup;
        let is_limited = |(_, channel): (&str, Channel)| channel.settings.keep_seconds > Some(0);
        setup.rules.any(|rule| !rule.max_age.is_zero())
            || setup.raft.tables().rows().any(is_limited)
    }

    pub(super) async fn retain_for_ever(self) {
        let setup = &self.context.setup;
        loop {
            self.context.next(Schedule::poll_retention).await;
            let trusted_now = self.context.time_of_cluster().await;
            let round = Expiry::new(expiry::Setup {
                trusted_now,
                has_ages: self.has_ages(),
                max_size: setup.settings.max_size,
                keep_trash: setup.settings.keep_trash,
            });
            let began = Instant::now();
            let failed = self.retain(round, trusted_now).await.err();
            let failed = failed.filter(|why| fault(why) == Fault::Folder);
            let cause =
                |why: Status| format!("Old recordings cannot be removed: {}.", why.message());
            setup.retention_error.set(failed.map(cause));
            self.context
                .change(|it| it.handle_retained(began.elapsed(), Instant::now()));
        }
    }

    /// Returns the last error.
    async fn retain(&self, mut round: Expiry, trusted_now: Option<u64>) -> Result<(), Status> {
        if !self.context.setup.folder.may_delete() {
            return Ok(());
        }
        let (mut removed, mut result) = (0, Ok(()));
        while let Some(step) = round.poll_step() {
            match self.retention_step(step, trusted_now, &mut removed).await {
                Ok(answer) => round.handle_answer(answer),
                Err(why) if round.handle_failure(fault(&why)) => result = Err(why),
                Err(_) => {}
            }
        }
        if removed > 0 {
            info!(segments = removed, "removed old recordings");
        }
        result
    }

    async fn retention_step(
        &self,
        step: Step,
        trusted_now: Option<u64>,
        removed: &mut u64,
    ) -> Result<Answer, Status> {
        match step {
            Step::Barrier => self.context.setup.raft.barrier().await?,
            Step::ReadStreams => {
                let digests = self.digests.digests(Depth::Changed).await?;
                let tables = self.context.setup.raft.tables();
                let streams = digests.iter().map(|(key, digest)| Stream {
                    key: key.clone(),
                    digest: *digest,
                    max_age: self.context.max_age(key),
                    uses_trash: settings::position(&tables).is_none()
                        || Channel::of(&tables, key).is_some(),
                });
                return Ok(Answer::Streams(streams.collect()));
            }
            Step::Survey(key) => {
                let setup = &self.context.setup;
                let tables = setup.raft.tables();
                let decisions = settings::broadcast::decisions(&tables, &key);
                let configured = retention::millis(setup.rules.of(&key).max_age);
                let expired_ms = retention::expired_before(trusted_now, configured);
                let inherited = settings::inheritance::spared(&tables, &key, expired_ms);
                let stays = move |segment: &Segment| {
                    decisions.is_orphan(segment) || inherited.contains(&segment.wall_ms)
                };
                let held = self
                    .context
                    .with_folder(move |folder| oldest(folder, &key, stays));
                return held.await.map(Answer::Survey);
            }
            Step::Redate(key, segments) => {
                self.context
                    .with_folder(move |it| it.redate(&key, &segments))
                    .await?;
            }
            Step::Remove(key, segments) => {
                *removed += self.expire(key, segments, Folder::remove).await?;
            }
            Step::Discard(key, segments) => {
                *removed += self.expire(key, segments, Folder::discard).await?;
            }
            Step::EmptyTrash { before_ms, room } => {
                self.context
                    .with_folder(move |it| it.empty_trash(before_ms, room))
                    .await?;
            }
        }
        Ok(Answer::Done)
    }

    /// Returns how many segments were removed. The catalog follows without waiting for the next sweep.
    async fn expire(
        &self,
        key: StreamKey,
        segments: Vec<Segment>,
        remove: fn(&Folder, &StreamKey, &[Segment]) -> io::Result<u64>,
    ) -> Result<u64, Status> {
        self.losses.note_expiry(&key, &segments).await;
        let own = key.clone();
        let removed = self
            .context
            .with_folder(move |it| remove(it, &own, &segments))
            .await;
        self.context.check(&key);
        removed
    }
}

/// The days of a long recording, beginning with the one that expires first.
fn by_age(folder: &Folder, key: &StreamKey) -> io::Result<Vec<(Day, Summary)>> {
    let mut days = Vec::from_iter(folder.days(key)?);
    days.sort_by_key(|(_, it)| it.digest.oldest_ms);
    Ok(days)
}

/// The segments that may expire: all of a short recording, and the oldest ones of a long one.
fn oldest(
    folder: &Folder,
    key: &StreamKey,
    stays: impl Fn(&Segment) -> bool,
) -> io::Result<Vec<Held>> {
    let mut held = Vec::new();
    if folder.is_long(key) {
        let may_expire = |day: &Summary| !day.outline.segments.iter().all(&stays);
        let days = by_age(folder, key)?
            .into_iter()
            .filter(|it| may_expire(&it.1));
        for (day, _) in days.take(DAYS) {
            held.extend(folder.recall(key, &day.walls())?);
        }
    } else {
        held = folder.recall(key, &(0..u64::MAX))?;
    }
    held.retain(|held| !stays(&held.segment));
    Ok(held)
}
