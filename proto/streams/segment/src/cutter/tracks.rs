//! Which tracks a publish has, and when they change.

use media::{Configs, Limits};
use model::{Class, Frame, Kind};

use crate::format::Signature;
use crate::limits::{ANNOUNCED_WAIT_MS, UNANNOUNCED_WAIT_MS};
use crate::mapping::{Both, Medium, is_media};
use crate::silence;
use crate::track::{self, Track};

/// The main video track and the main audio track of a publish: those with the lowest IDs.
#[derive(Clone, Debug, Default)]
pub(super) struct Tracks {
    configs: Configs,
    main: Both<Main>,
    has_metadata: bool,
}

#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
struct Main {
    id: Option<u8>,
    /// A configuration or the metadata has named the track.
    is_announced: bool,
    /// It has sent frames, and has not ended.
    is_running: bool,
    /// `None` if HLS cannot carry it.
    description: Option<Track>,
    signature: Signature,
    fingerprint: Option<u64>,
    /// The description may be out of date.
    is_stale: bool,
    /// It differs from that of the open segment.
    is_changed: bool,
    /// The open segment lacks the track.
    is_added: bool,
}

impl Tracks {
    /// Looks at the next frame. Returns its medium if it is video or audio of a main track.
    pub(super) fn note(&mut self, frame: &Frame) -> Option<Medium> {
        if matches!(frame.class, Class::Config | Class::Clear) {
            self.configure(frame);
            return None;
        }
        let medium = Medium::of(frame.kind).filter(|_| is_media(frame))?;
        let (main, id) = (&mut self.main[medium], track::id(frame));
        if !main.choose(id) {
            return None;
        }
        let was_listed = main.is_listed();
        main.is_running = true;
        let is_own = |it: &Frame| (it.kind, track::id(it)) == (frame.kind, id);
        let first = Some(frame).filter(|frame| frame.class != Class::Delta);
        if let Some(first) = first {
            let has_config = self.configs.frames().iter().any(is_own);
            let fingerprint = track::fingerprint(first, has_config);
            main.is_stale |= fingerprint.is_some() && fingerprint != main.fingerprint;
            main.fingerprint = fingerprint.or(main.fingerprint);
        }
        main.describe(self.configs.frames(), medium, first);
        main.is_added |= !was_listed && main.is_listed();
        main.is_changed &= was_listed;
        let other = &mut self.main[medium.other()];
        if other.is_listed() {
            other.describe(self.configs.frames(), medium.other(), None);
        }
        Some(medium)
    }

    #[cold]
    fn configure(&mut self, frame: &Frame) {
        let is_same = |it: &Frame| it.slot == frame.slot && it.payload == frame.payload;
        if self.configs.frames().iter().any(is_same) {
            return;
        }
        self.configs.note(frame, &Limits::DEFAULT);
        if let Some(medium) = Medium::of(frame.kind) {
            let main = &mut self.main[medium];
            main.choose(track::id(frame));
            (main.is_announced, main.is_stale) = (true, true);
        } else if frame.kind == Kind::Data && frame.slot == flv::METADATA_SLOT {
            self.has_metadata = true;
            let names = |key: &[u8]| frame.payload.windows(key.len()).any(|it| it == key);
            let Both([video, audio]) = &mut self.main;
            video.is_announced |= names(b"videocodecid") || names(b"width");
            audio.is_announced |= names(b"audiocodecid") || names(b"audiosamplerate");
            // It may have the rotation.
            video.is_stale = true;
        }
    }

    pub(super) fn ids(&self) -> Both<u8> {
        Both(self.main.0.each_ref().map(|it| it.id.unwrap_or_default()))
    }

    /// The tracks of an init segment.
    pub(super) fn listed(&self) -> Both<bool> {
        Both(self.main.0.each_ref().map(Main::is_listed))
    }

    pub(super) fn audio(&self) -> Option<&Track> {
        self.main[Medium::Audio].description.as_ref()
    }

    /// The sequence header of a stream's only video track.
    pub(super) fn video_config(&self) -> Option<&Frame> {
        self.configs
            .frames()
            .iter()
            .find(|it| it.kind == Kind::Video && it.slot.0 == 0)
    }

    /// The formats of the tracks that have sent frames.
    pub(super) fn running_formats(&self) -> Both<Signature> {
        Both(self.main.0.each_ref().map(|it| {
            if it.is_listed() {
                it.signature
            } else {
                Signature::UNKNOWN
            }
        }))
    }

    /// The same, with what configurations and metadata say of the others. `is_settled` says that no track is awaited.
    pub(super) fn formats(&self, is_settled: bool) -> Both<Signature> {
        Both(Medium::BOTH.map(|medium| {
            let main = &self.main[medium];
            if main.is_listed() {
                return main.signature;
            }
            if is_settled || main.is_running || self.has_metadata && !main.is_announced {
                return Signature::ABSENT;
            }
            let configured = Track::of(
                self.configs.frames(),
                (medium.kind(), main.id.unwrap_or_default()),
                None,
            );
            configured.map_or(Signature::UNKNOWN, |track| Signature::of(medium, &track))
        }))
    }

    pub(super) fn has_mp3(&self) -> bool {
        let audio = &self.main[Medium::Audio];
        audio.description.as_ref().is_some_and(Track::is_mp3)
    }

    /// Whether silence can stand in for the audio while video goes on.
    pub(super) fn may_fill(&self) -> bool {
        let audio = self.main[Medium::Audio].description.as_ref();
        self.listed() == Both([true; 2]) && audio.and_then(silence::frame).is_some()
    }

    pub(super) fn is_running(&self, medium: Medium) -> bool {
        self.main[medium].is_running
    }

    /// Whether MP4 would have a video track if all configured tracks came.
    pub(super) fn expects_video(&self) -> bool {
        let video = &self.main[Medium::Video];
        let is_config = |it: &Frame| it.kind == Kind::Video && track::is_carried(it.codec);
        video.is_listed() || self.configs.frames().iter().any(is_config)
    }

    /// Milliseconds from the beginning of the publish for which a missing track is awaited.
    pub(super) fn wait_ms(&self) -> u64 {
        let missing = self.main.0.iter().filter(|main| !main.is_running);
        let waits = missing.map(|main| match (main.is_announced, self.has_metadata) {
            (true, _) => ANNOUNCED_WAIT_MS,
            (false, true) => 0,
            (false, false) => UNANNOUNCED_WAIT_MS,
        });
        waits.max().unwrap_or_default()
    }

    /// Whether a track does not fit the open segment. `may_grow` says that tracks can still be added to it.
    pub(super) fn differs(&self, medium: Medium, may_grow: bool) -> bool {
        let main = &self.main[medium];
        main.is_changed || main.is_added && !may_grow
    }

    /// A track has sent nothing for a long time.
    pub(super) fn end(&mut self, medium: Medium) {
        let main = &mut self.main[medium];
        main.is_changed |= main.is_listed();
        main.is_running = false;
    }

    /// A segment begins with the tracks as they are.
    pub(super) fn handle_cut(&mut self) {
        for main in &mut self.main.0 {
            (main.is_changed, main.is_added) = (false, false);
        }
    }
}

impl Main {
    const fn is_listed(&self) -> bool {
        self.is_running && self.description.is_some()
    }

    /// Whether this is the ID of the main track, from now on.
    fn choose(&mut self, id: u8) -> bool {
        if self.id.is_none_or(|main| id < main) {
            self.is_changed |= self.is_listed();
            (self.id, self.is_stale) = (Some(id), true);
        }
        self.id == Some(id)
    }

    /// Renews the description. Some codecs need `first`, a key frame or an audio frame, for that.
    fn describe(&mut self, configs: &[Frame], medium: Medium, first: Option<&Frame>) {
        if self.is_stale {
            self.renew(configs, medium, first);
        }
    }

    #[cold]
    fn renew(&mut self, configs: &[Frame], medium: Medium, first: Option<&Frame>) {
        let id = self.id.unwrap_or_default();
        let description = Track::of(configs, (medium.kind(), id), first);
        if description.is_some() || first.is_some() {
            self.is_changed |= self.description.is_some() && self.description != description;
            // A later frame may say more.
            self.is_stale = description.is_none();
            self.signature = description
                .as_ref()
                .map_or(Signature::UNKNOWN, |it| Signature::of(medium, it));
            self.description = description;
        }
    }
}
