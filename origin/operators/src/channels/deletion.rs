//! Deletes a channel, unless its live stream would become public or its recording would expire.

use api::Error;
use api::live::check_confirmed;
use model::StreamKey;
use origin_recorder::Reach;
use parking_lot::Mutex;
use settings::channel::{Channel, ChannelName};
use settings::request::{self, Change, Changed};

use super::Channels;
use crate::log::{CHANGE_TIMEOUT, decided};

impl Channels {
    pub(super) async fn delete_channel(
        &self,
        name: &ChannelName,
        row: Channel,
        with_recording: bool,
    ) -> Result<(), Error> {
        if row.settings.rehearsal && self.is_published(&name.stream()).await? {
            let why =
                format!("{name} is on air in a rehearsal: end the rehearsal's broadcast first");
            return Err(Error::Refused(why));
        }
        if row.settings.private {
            self.check_off_air(name, &row).await?;
        }
        if !with_recording {
            self.check_nothing_expires(name, &row).await?;
        }
        let change = Change::Delete {
            checked: row.settings,
            with_recording,
        };
        if !with_recording {
            return check_confirmed(&self.change_channel(name, &change).await?.unconfirmed);
        }
        let (stream, now_ms) = (name.stream(), node::clock::now_ms());
        let was_live = self.is_published(&stream).await?;
        let changed = Mutex::new(Changed::default());
        let delete_channel = |draft: &mut settings::Draft<'_>| {
            *changed.lock() = request::change(draft, name, &change, now_ms)?;
            Ok(())
        };
        let repair = self.recorder.repair();
        decided(
            2 * CHANGE_TIMEOUT,
            repair
                .edits
                .delete_with(&stream, Reach::AllFrames, &delete_channel),
        )
        .await?;
        let stored = self
            .await_effects(name, &change, changed.into_inner())
            .await;
        // An encoder is recorded until its edge has learned that the key is revoked.
        if was_live {
            absent_is_none(self.recordings.delete_recording(&stream).await)?;
        }
        check_confirmed(&stored.unconfirmed)
    }

    /// Without its channel, a live stream is as open as the access rules make it.
    async fn check_off_air(&self, name: &ChannelName, row: &Channel) -> Result<(), Error> {
        let (stream, path) = (name.stream(), name.path());
        if self.is_published(&stream).await? {
            return Err(Error::Refused(format!(
                "{name} is private and on air: end the broadcast first, also its fallback (`selvage kick {path}`), or make the channel public"
            )));
        }
        for rendition in Vec::from_iter(settings::rendition::streams(name, row)) {
            if self.is_published(&rendition).await? {
                return Err(Error::Refused(format!(
                    "{name} is private, and everybody could play its rendition {} afterwards: \
                     end that publish, or make the channel public first",
                    rendition.path()
                )));
            }
        }
        Ok(())
    }

    /// Without its channel, a recording is kept only for `record.max_age`.
    async fn check_nothing_expires(&self, name: &ChannelName, row: &Channel) -> Result<(), Error> {
        let stream = name.stream();
        let configured = self.recorder.configured_max_age(&stream);
        let is_longer = |kept: u64| kept == 0 || kept > configured.as_secs();
        if !configured.is_zero()
            && row.settings.keep_seconds.is_some_and(is_longer)
            && self.has_recording(&stream).await?
        {
            return Err(Error::Refused(format!(
                "{name} keeps its recording for longer than record.max_age, which would remove the older part afterwards: \
                 set the channel's time for recordings to the default first, or delete the recording with the channel"
            )));
        }
        Ok(())
    }

    async fn is_published(&self, stream: &StreamKey) -> Result<bool, Error> {
        let (published, path) = (self.raft.streams(usize::MAX).await?, stream.path());
        Ok(published.iter().any(|(key, _)| key.is_called(&path)))
    }

    async fn has_recording(&self, stream: &StreamKey) -> Result<bool, Error> {
        Ok(absent_is_none(self.recordings.recording(stream).await)?.is_some())
    }
}

fn absent_is_none<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::NotFound(_)) => Ok(None),
        result => result.map(Some),
    }
}
