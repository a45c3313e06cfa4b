//! Drives the passes on a long recording, [one for each day](recording::repair::pass::Extent) that needs one.

use std::collections::BTreeSet;

use model::StreamKey;
use recording::index::UNINDEXED_MAX;
use recording::repair::pass::{Before, Event, Extent, Place, Tally, Work};
use recording::repair::{Digest, Pass};
use recording::{Day, Recording};
use tonic::Status;

use super::Passes;
use crate::repair::context::fault;

/// The usual duration of a segment.
const SEGMENT_MS: u64 = 6_000;

impl Passes {
    /// [`Extent::Outline`] if the folder of this origin or of another one has too many segments for one pass.
    pub(super) async fn extent(&self, key: &StreamKey) -> Extent {
        let (setup, own) = (&self.context.setup, key.clone());
        let row = setup.raft.tables().get::<Recording>(&key.to_string()).row;
        let listed_ms = row
            .and_then(|it| it.summary())
            .map_or(0, |it| it.duration_ms);
        let is_long = setup.bucket.is_none() && listed_ms > UNINDEXED_MAX as u64 * SEGMENT_MS;
        let has_index = setup.folder.in_thread(move |it| Ok(it.is_long(&own)));
        match is_long || has_index.await.unwrap_or(false) {
            true => Extent::Outline,
            false => Extent::All,
        }
    }

    /// The parts of a recording that each need a pass: all of a short recording, or those days of a long one whose digests are due.
    pub(in crate::repair) async fn parts(
        &self,
        key: &StreamKey,
        is_due: fn(&Digest) -> bool,
    ) -> Result<Vec<Extent>, Status> {
        if self.extent(key).await == Extent::All {
            return Ok(vec![Extent::All]);
        }
        Ok(self
            .days(key, is_due)
            .await?
            .into_iter()
            .map(Extent::Day)
            .collect())
    }

    async fn days(
        &self,
        key: &StreamKey,
        is_due: fn(&Digest) -> bool,
    ) -> Result<BTreeSet<Day>, Status> {
        let key = key.clone();
        let days = self
            .context
            .with_folder(move |it| it.days(&key))
            .await?
            .into_iter();
        Ok(days
            .filter(|it| is_due(&it.1.digest))
            .map(|it| it.0)
            .collect())
    }

    /// Returns the results of the passes. A day that fails does not hold up the others.
    pub(super) async fn repair_by_day(
        &self,
        key: &StreamKey,
        work: Work,
    ) -> Vec<Result<(), Status>> {
        let setup = || self.pass_setup(key);
        let folder = async {
            let mut days = self.drive(Pass::outline(setup(), work)).await?.due_days();
            if work > Work::Tidy {
                days.extend(self.days(key, |it| it.needs_care).await?);
            }
            let passes = days.into_iter().map(|day| Pass::day(setup(), work, day));
            self.drive_days(key, work, passes.collect()).await?;
            self.count_unverified(key).await
        };
        let bucket = async {
            match work {
                Work::Tidy => self
                    .drive(Pass::tidy(setup(), Place::Bucket))
                    .await
                    .map(drop),
                Work::Count | Work::Copy => Ok(()),
            }
        };
        <[_; 2]>::from(tokio::join!(folder, bucket)).into()
    }

    async fn drive_days(
        &self,
        key: &StreamKey,
        work: Work,
        passes: Vec<Pass>,
    ) -> Result<(), Status> {
        let (mut tally, mut result) = (Tally::default(), Ok(()));
        for pass in passes {
            match self.drive_with(pass, Some(&mut tally)).await {
                Ok(_) => {}
                // The whole work is tried again.
                Err(why) if fault(&why) == recording::repair::Fault::Cluster => return Err(why),
                Err(why) => result = Err(why),
            }
        }
        tally
            .finish(work)
            .iter()
            .for_each(|it| self.handle_event(key, it));
        result
    }

    pub(in crate::repair) async fn count_unverified(&self, key: &StreamKey) -> Result<(), Status> {
        let own = key.clone();
        let digest = self.context.with_folder(move |it| it.digest(&own)).await?;
        self.handle_event(
            key,
            &Event::Unverified(digest.map_or(0, |it| it.unverified)),
        );
        Ok(())
    }

    /// Removes from the folder what was deleted by an entry that this origin may not have applied yet.
    pub(super) async fn tidy_after_deletion(&self, key: &StreamKey) -> Result<(), Status> {
        let pass = || Pass::after_deletion(self.pass_setup(key), Place::Folder);
        if self.extent(key).await == Extent::All {
            return self.drive(pass()).await.map(drop);
        }
        self.context.setup.raft.barrier().await?;
        let outlined = self
            .drive(Pass::outline(self.pass_setup(key), Work::Tidy))
            .await?;
        let passes = outlined
            .due_days()
            .into_iter()
            .map(|it| pass().within(Extent::Day(it)));
        self.drive_days(key, Work::Tidy, passes.collect()).await
    }

    /// Does what precedes an outline. Nothing may be claimed or removed by the name of a fold.
    pub(super) async fn prepare_inventory(
        &self,
        key: &StreamKey,
        before: Before,
    ) -> Result<(), Status> {
        match before {
            Before::Nothing | Before::Verify => {}
            Before::Tidy => self.tidy_after_deletion(key).await?,
            Before::Claim => {
                // A folder that cannot be read counts as empty.
                for part in self
                    .parts(key, |it| it.needs_care)
                    .await
                    .unwrap_or_default()
                {
                    self.drive(Pass::inventory(self.pass_setup(key), before).within(part))
                        .await?;
                }
            }
        }
        Ok(())
    }
}
