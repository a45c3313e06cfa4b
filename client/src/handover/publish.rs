//! The handover of a publish.
//!
//! The second connection publishes the same name with the same `publisher=`, so the cluster keeps
//! it on standby. At the next key frame the old connection is closed after everything sent before
//! was taken. The new connection begins with that key frame, or with audio or data if there is no
//! video.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Instant;

use bytes::Bytes;
use model::{Class, Kind, MediaTime, Slot};
use rtmp::{MessageKind, StreamId};
use session::PublishMode;
use session::client::Event;

use super::{Attempts, Next, Opened, Reconnect};
use crate::limits::{KEPT_CONFIG_BYTES_MAX, KEPT_CONFIGS_MAX, SEAM_SILENCE_MS};
use crate::{Connection, Error};

/// The second connection of a publish.
#[derive(derive_more::Debug)]
#[debug("Standby")]
pub(crate) struct Standby {
    reconnect: Reconnect,
    tc_url: Option<String>,
    next: Next,
}

impl Standby {
    /// Opens it in the background.
    pub(crate) fn begin(reconnect: &Reconnect, tc_url: Option<String>) -> Self {
        let attempts = reconnect.attempts.requested(Instant::now());
        Self {
            next: open(reconnect, tc_url.as_deref(), attempts),
            reconnect: reconnect.clone(),
            tc_url,
        }
    }

    pub(crate) const fn is_open(&self) -> bool {
        matches!(self.next, Next::Open(_))
    }

    /// Opens the connection, then answers the server while it stays usable. Cancel-safe.
    pub(crate) async fn advance(&mut self) {
        match &mut self.next {
            Next::Opening(opening) => {
                self.next = Next::Open(Box::new(opening.await));
            }
            Next::Open(open) => {
                while let Ok((event, _)) = open.connection.next_event().await {
                    if let Some(tc_url) = super::request(&event) {
                        // This server is about to end, too.
                        self.tc_url = tc_url;
                        break;
                    }
                    if is_over(&event, open.stream) {
                        break;
                    }
                }
                let attempts = open.attempts.failed(Instant::now());
                self.next = self::open(&self.reconnect, self.tc_url.as_deref(), attempts);
            }
        }
    }

    /// Makes progress without waiting.
    pub(crate) async fn nudge(&mut self) {
        poll_fn(|cx| {
            let advance = std::pin::pin!(self.advance());
            let _later = advance.poll(cx);
            Poll::Ready(())
        })
        .await;
    }

    /// Waits until it is open.
    pub(crate) async fn opened(&mut self) {
        while !self.is_open() {
            self.advance().await;
        }
    }

    /// The connection, if it is open.
    pub(crate) fn into_open(self) -> Option<Opened> {
        match self.next {
            Next::Open(open) => Some(*open),
            Next::Opening(_) => None,
        }
    }
}

/// Whether the publish on this connection has ended.
fn is_over(event: &Event, stream: StreamId) -> bool {
    if let Event::Status { stream: of, status } = event {
        return *of == stream && Error::of_publish(status).is_some();
    }
    matches!(event, Event::Closed { .. })
}

fn open(reconnect: &Reconnect, tc_url: Option<&str>, attempts: Attempts) -> Next {
    reconnect.open(tc_url, attempts, |target, options| async move {
        let name = target.stream()?;
        let mut connection = Connection::open(&target, &options).await?;
        let stream = connection.begin_publish(name, PublishMode::Live).await?;
        Ok((connection, stream))
    })
}

/// The configurations in force, which the next server gets first.
///
/// They are sent in the order in which servers send them to new viewers: data, then video, then
/// audio; within a kind in the order in which they were set.
#[derive(Debug, Default)]
pub(crate) struct Configs {
    configs: Vec<Config>,
}

#[derive(Debug)]
struct Config {
    kind: Kind,
    slot: Slot,
    carrier: MessageKind,
    payload: Bytes,
}

impl Configs {
    /// Records a published message and returns its class; `None` for a message that is not media.
    pub(crate) fn note(&mut self, carrier: MessageKind, payload: &Bytes) -> Option<Class> {
        let kind = carrier.frame()?;
        // Invalid media are left for the server to refuse.
        let frame = flv::frame(kind, MediaTime(0), payload.clone()).ok()??;
        let (class, slot) = (frame.class, frame.slot);
        if matches!(class, Class::Config | Class::Clear) {
            self.configs
                .retain(|old| (old.kind, old.slot) != (kind, slot));
        }
        if class == Class::Config && self.has_room_for(payload) {
            self.configs.push(Config {
                kind,
                slot,
                carrier,
                payload: payload.clone(),
            });
        }
        Some(class)
    }

    fn has_room_for(&self, payload: &Bytes) -> bool {
        let bytes: usize = self.configs.iter().map(|old| old.payload.len()).sum();
        self.configs.len() < KEPT_CONFIGS_MAX && bytes + payload.len() <= KEPT_CONFIG_BYTES_MAX
    }

    pub(crate) fn all(&self) -> Vec<(MessageKind, Bytes)> {
        [Kind::Data, Kind::Video, Kind::Audio]
            .into_iter()
            .flat_map(|kind| {
                self.configs
                    .iter()
                    .filter(move |config| config.kind == kind)
            })
            .map(|config| (config.carrier, config.payload.clone()))
            .collect()
    }
}

/// Finds the frames at which another server can begin: those that need no earlier video frame.
#[derive(Debug, Default)]
pub(crate) struct SwitchPoints {
    /// Audio without video.
    sound: Alone,
    /// Data without audio and video.
    data: Alone,
}

impl SwitchPoints {
    /// Records a published message with the class from [`Configs::note`]. True at a switch point.
    pub(crate) fn note(&mut self, carrier: MessageKind, class: Class, time: u32) -> bool {
        match (carrier, class) {
            (MessageKind::Video, Class::Config) => {
                self.sound.announce();
                self.data.announce();
                false
            }
            (MessageKind::Video, _) => {
                self.sound.end();
                self.data.end();
                class == Class::Key
            }
            (MessageKind::Audio, Class::Config) => {
                self.data.announce();
                false
            }
            (MessageKind::Audio, _) => {
                self.data.end();
                self.sound.is_alone(time)
            }
            // A stream may consist of configurations in data messages only.
            _ => self.data.is_alone(time),
        }
    }
}

/// Since when a kind is published without the kinds that take precedence.
#[derive(Clone, Copy, Debug, Default)]
enum Alone {
    /// The others were never published.
    #[default]
    Always,
    /// One of the others was published last.
    No,
    /// Since this time.
    Since(u32),
}

impl Alone {
    /// One of the others has a configuration and will follow.
    const fn announce(&mut self) {
        if matches!(self, Self::Always) {
            *self = Self::No;
        }
    }

    /// One of the others is published.
    const fn end(&mut self) {
        *self = Self::No;
    }

    /// This kind is published. True if the others need not be waited for.
    const fn is_alone(&mut self, time: u32) -> bool {
        match *self {
            Self::Always => true,
            Self::No => {
                *self = Self::Since(time);
                false
            }
            Self::Since(since) => {
                let passed = time.wrapping_sub(since).cast_signed();
                if passed < 0 {
                    // The publisher has set its clock back.
                    *self = Self::Since(time);
                }
                passed >= SEAM_SILENCE_MS.cast_signed()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEQUENCE_START: Bytes = Bytes::from_static(b"\x90hvc1\x01");
    const COLOUR_INFO: Bytes = Bytes::from_static(b"\x94hvc1\x02\x00\x09colorInfo");

    /// The configuration of one of many tracks.
    fn track(id: u8) -> Bytes {
        Bytes::from([b"\x96\x00hvc1", &[id][..], b"\x01"].concat())
    }

    fn configs(published: &[(MessageKind, Bytes)]) -> Vec<(MessageKind, Bytes)> {
        let mut configs = Configs::default();
        for (kind, payload) in published {
            configs.note(*kind, payload);
        }
        configs.all()
    }

    #[test]
    fn a_publish_switches_at_a_key_frame_or_at_any_audio_without_video() {
        let (mut configs, mut points) = (Configs::default(), SwitchPoints::default());
        let mut note = |kind, payload| {
            let class = configs.note(kind, &Bytes::from_static(payload)).unwrap();
            points.note(kind, class, 0)
        };
        assert!(!note(MessageKind::Audio, &[0xaf, 0, 1, 2]));
        assert!(note(MessageKind::Audio, &[0xaf, 1, 1, 2]));
        assert!(!note(MessageKind::Video, &[0x17, 0, 0, 0, 0, 1]));
        assert!(note(MessageKind::Video, &[0x17, 1, 0, 0, 0, 1]));
        assert!(!note(MessageKind::Video, &[0x27, 1, 0, 0, 0, 1]));
        assert!(!note(MessageKind::Audio, &[0xaf, 1, 1, 2]));
        let kinds: Vec<_> = configs.all().into_iter().map(|(kind, _)| kind).collect();
        assert_eq!(kinds, [MessageKind::Video, MessageKind::Audio]);
    }

    #[test]
    fn a_publish_of_data_alone_switches_at_any_message() {
        let data = MessageKind::DataAmf0;
        let mut points = SwitchPoints::default();
        assert!(points.note(data, Class::Config, 0));
        assert!(points.note(data, Class::Data, 0));
        assert!(!points.note(MessageKind::Audio, Class::Config, 0));
        assert!(!points.note(data, Class::Data, 40));
        assert!(points.note(MessageKind::Audio, Class::Audio, 40));
        assert!(!points.note(data, Class::Data, 80));
    }

    #[test]
    fn a_publish_switches_at_audio_or_data_after_video_has_ended() {
        use MessageKind::{Audio, DataAmf0 as Data, Video};
        // The clock of a publisher wraps.
        let at = |ms: u32| (u32::MAX - 1000).wrapping_add(ms);
        let silence = SEAM_SILENCE_MS;
        let mut points = SwitchPoints::default();
        assert!(points.note(Video, Class::Key, at(0)));
        // Infrequent video frames count, whatever the audio's clock says.
        for ms in [0, 2 * silence, 4 * silence] {
            assert!(!points.note(Audio, Class::Audio, at(ms)));
            assert!(!points.note(Video, Class::Delta, at(ms)));
        }
        for ms in (0..silence).step_by(100) {
            assert!(!points.note(Audio, Class::Audio, at(ms)), "{ms}");
            assert!(!points.note(Data, Class::Data, at(ms)), "{ms}");
        }
        // A repeated configuration does not restart the wait.
        assert!(!points.note(Video, Class::Config, at(silence)));
        assert!(points.note(Audio, Class::Audio, at(silence)));
        assert!(!points.note(Data, Class::Data, at(silence)));
        assert!(points.note(Audio, Class::Audio, at(silence + 20)));
        // Audio ends, too.
        assert!(!points.note(Data, Class::Data, at(silence + 40)));
        assert!(points.note(Data, Class::Data, at(2 * silence + 40)));
        // Video resumes.
        assert!(!points.note(Video, Class::Delta, at(0)));
        assert!(!points.note(Audio, Class::Audio, at(2 * silence)));
        assert!(points.note(Video, Class::Key, at(0)));
    }

    #[test]
    fn a_clock_that_is_set_back_restarts_the_wait() {
        let mut points = SwitchPoints::default();
        points.note(MessageKind::Video, Class::Delta, 100_000);
        assert!(!points.note(MessageKind::Audio, Class::Audio, 100_000));
        assert!(!points.note(MessageKind::Audio, Class::Audio, 0));
        assert!(points.note(MessageKind::Audio, Class::Audio, SEAM_SILENCE_MS));
    }

    #[test]
    fn all_configurations_in_force_are_kept() {
        let video = |payload| (MessageKind::Video, payload);
        let audio = |payload| (MessageKind::Audio, Bytes::from_static(payload));
        let start = audio(b"\x90Opus\x01");
        let channels = audio(b"\x94Opus\x01\x02\x03");
        let all = [
            video(SEQUENCE_START),
            video(COLOUR_INFO),
            video(track(1)),
            video(track(2)),
            start.clone(),
            channels.clone(),
        ];
        assert_eq!(configs(&all), all);
        // In the order in which they were set, with audio behind video.
        let [start_of_video, colours, ..] = all;
        let mixed = [
            start.clone(),
            start_of_video.clone(),
            channels.clone(),
            colours.clone(),
            start_of_video.clone(),
        ];
        assert_eq!(configs(&mixed), [colours, start_of_video, start, channels]);
    }

    #[test]
    fn data_comes_first_until_it_is_cleared() {
        let data = |payload| (MessageKind::DataAmf0, Bytes::from_static(payload));
        let metadata = data(b"\x02\x00\x0d@setDataFrame\x02\x00\x0aonMetaData\x05");
        let title = (
            MessageKind::DataAmf3,
            Bytes::from_static(b"\x00\x02\x00\x0d@setDataFrame\x02\x00\x05title\x05"),
        );
        let sound = (MessageKind::Audio, Bytes::from_static(&[0xaf, 0, 1, 2]));
        let mut published = vec![sound.clone(), metadata.clone(), title.clone()];
        published.push(data(b"\x02\x00\x05onCue\x05"));
        assert_eq!(
            configs(&published),
            [metadata.clone(), title, sound.clone()]
        );
        published.push(data(b"\x02\x00\x0f@clearDataFrame\x02\x00\x05title"));
        assert_eq!(configs(&published), [metadata, sound]);
    }

    #[test]
    fn configurations_are_limited_in_number_and_bytes() {
        let mut configs = Configs::default();
        for id in 0..=u8::MAX {
            configs.note(MessageKind::Video, &track(id));
        }
        assert_eq!(configs.all().len(), KEPT_CONFIGS_MAX);
        let mut long = SEQUENCE_START.to_vec();
        long.resize(KEPT_CONFIG_BYTES_MAX, 0);
        let mut configs = Configs::default();
        configs.note(MessageKind::Video, &track(1));
        configs.note(MessageKind::Video, &SEQUENCE_START);
        configs.note(MessageKind::Video, &long.into());
        // An outdated configuration is removed even if its successor is too large.
        assert_eq!(configs.all(), [(MessageKind::Video, track(1))]);
    }
}
