//! The publishes and plays of this edge, for the log and the admin API.
//!
//! A session belongs to a grant. It begins with the first media or the right to publish, so requests that find nothing leave
//! no trace here, and it ends with the grant.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use fabric::v1::{self, Encoder, NodeActivity, SessionPage, Viewers};
use model::prefetch::Footprint;
use model::{Epoch, Frame, Kind, StreamKey};
use node::clock::{date_ms, now_ms};
use parking_lot::Mutex;
use problems::encoder::{Format, Progress};
use problems::losses::Losses;
use relay::Priority;
use remux::Notice;
use remux::limits::NOTICES_MAX;
use segment::aligner::Take;
use segment::browsers::{Obstacle, Verdict};
use tracing::info;

use super::viewers::{self, HLS, HlsViewers};

/// Only frames renew the rates of an encoder. After this time without a frame, its rates are reported as unknown.
const RATES_HOLD: Duration = Duration::from_secs(5);

/// The sessions that have begun, by number. Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Sessions(Arc<Mutex<Listed>>);

#[derive(Debug, Default)]
struct Listed {
    all: BTreeMap<u64, Arc<Session>>,
    /// Those of `all` that are publishes. They are inspected twice a second, and may be few among many viewers.
    publishes: BTreeMap<u64, Arc<Session>>,
    last: u64,
}

/// Who does what.
#[derive(Debug)]
pub struct About {
    pub is_publish: bool,
    /// The viewer has an operator's preview.
    pub is_preview: bool,
    pub stream: StreamKey,
    pub address: IpAddr,
    pub protocol: &'static str,
    /// The name of an issued key, or of a user.
    pub key: Option<String>,
    /// The claim `sub` of its token.
    pub subject: Option<String>,
    /// Whether the name of a published stream contains a key.
    pub is_concealed: bool,
}

#[derive(Debug)]
pub struct Session {
    sessions: Sessions,
    about: About,
    began: OnceLock<Began>,
    /// The first one of a publish.
    epoch: OnceLock<Epoch>,
    priority: OnceLock<Priority>,
    bytes: AtomicU64,
    /// Set if a viewer plays a rendition.
    quality: OnceLock<String>,
    /// The play is that of a script or of an operator's preview, and so no viewer.
    is_uncounted: AtomicBool,
    is_recorded: AtomicBool,
    is_kicked: AtomicBool,
    is_over: AtomicBool,
    is_standing_by: AtomicBool,
    /// The edge does not read from the publisher, because no origin takes the frames.
    is_held: AtomicBool,
    /// Only a publish has it.
    measured: Option<Box<Mutex<Measured>>>,
    /// Only a client of SRT has it.
    link: OnceLock<Box<Mutex<v1::LinkFigures>>>,
}

#[derive(Debug, Default)]
struct Measured {
    encoder: Encoder,
    /// When `encoder` was set.
    at: Option<Instant>,
    /// See [`Format::unplayable`].
    unplayable: Vec<(&'static str, &'static str)>,
    progress: Progress,
    /// What is left out of the source.
    skipped: Vec<Notice>,
    /// See [`Losses::damaged`].
    damaged: u64,
}

#[derive(Debug)]
struct Began {
    number: u64,
    at: Instant,
}

impl Sessions {
    /// A session that has not begun.
    pub fn prepare(&self, about: About) -> Arc<Session> {
        Arc::new(Session {
            sessions: self.clone(),
            measured: about.is_publish.then(Box::default),
            is_uncounted: AtomicBool::new(about.is_preview),
            about,
            began: OnceLock::new(),
            link: OnceLock::new(),
            epoch: OnceLock::new(),
            priority: OnceLock::new(),
            bytes: AtomicU64::new(0),
            quality: OnceLock::new(),
            is_recorded: AtomicBool::new(false),
            is_kicked: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            is_standing_by: AtomicBool::new(false),
            is_held: AtomicBool::new(false),
        })
    }

    /// The publishes, in the order of their numbers.
    pub(super) fn publishes(&self) -> Vec<(u64, Arc<Session>)> {
        self.0
            .lock()
            .publishes
            .iter()
            .map(|(number, it)| (*number, it.clone()))
            .collect()
    }

    /// Whether a pull publishes the stream that an operator names.
    pub fn is_pulled(&self, stream: &str) -> bool {
        let is_meant = |it: &Arc<Session>| {
            it.about.protocol == api::live::PULL && it.about.stream.is_called(stream)
        };
        self.0.lock().publishes.values().any(is_meant)
    }

    /// Whether the session with this number has not ended.
    pub fn has(&self, number: u64) -> bool {
        self.0.lock().all.contains_key(&number)
    }

    /// All publishers, and the numbers of viewers. `hls` replaces the HLS sessions, which count IP addresses and not players.
    pub fn summary(&self, hls: &HlsViewers) -> NodeActivity {
        let all: Vec<_> = self.0.lock().all.values().cloned().collect();
        let (mut activity, mut counts) = (NodeActivity::default(), HashMap::new());
        for session in all.iter().filter(|it| !it.is_uncounted.load(Relaxed)) {
            let about = &session.about;
            if about.is_publish {
                activity.publishes.extend(session.describe());
            } else if session.is_recorded.load(Relaxed) {
                activity.recording_viewers += 1;
            } else if about.protocol != HLS {
                let quality = session.quality.get().map_or("", String::as_str);
                let group = (&about.stream, about.protocol, quality);
                *counts.entry(group).or_default() += 1;
            }
        }
        let viewers = counts
            .into_iter()
            .map(|((stream, protocol, quality), count)| Viewers {
                stream: stream.path(),
                protocol: protocol.to_owned(),
                quality: quality.to_owned(),
                count,
                ..Viewers::default()
            });
        activity.viewers = viewers.chain(hls.reports()).collect();
        activity
    }

    /// The share of the edge with this name in a page.
    pub fn page(&self, edge: &str, page: &SessionPage) -> Vec<v1::Session> {
        let after = match edge.cmp(&page.after_edge) {
            std::cmp::Ordering::Less => return Vec::new(),
            std::cmp::Ordering::Equal => Bound::Excluded(page.after),
            std::cmp::Ordering::Greater => Bound::Unbounded,
        };
        let later = |listed: &Listed| -> Vec<_> {
            let later = listed.all.range((after, Bound::Unbounded));
            later.map(|(_, session)| session.clone()).collect()
        };
        let later = later(&self.0.lock());
        let is_meant =
            |it: &&Arc<Session>| page.stream.is_empty() || it.about.stream.path() == page.stream;
        let meant = later.iter().filter(is_meant).take(page.limit as usize);
        meant.filter_map(|session| session.describe()).collect()
    }

    /// Marks a session, so that the next review ends its grant.
    pub fn kick(&self, number: u64) -> Option<v1::Session> {
        let session = self.0.lock().all.get(&number)?.clone();
        session.is_kicked.store(true, Relaxed);
        session.describe()
    }
}

impl Session {
    /// Only the first call counts.
    pub fn begin(self: &Arc<Self>) {
        if self.began.get().is_some() {
            return;
        }
        {
            let mut listed = self.sessions.0.lock();
            // From the clock on, so that a number of the edge's last run does not name another client.
            let number = (listed.last + 1).max(now_ms());
            let at = Instant::now();
            let began = Began { number, at };
            if self.is_over.load(Relaxed) || self.began.set(began).is_err() {
                return;
            }
            listed.last = number;
            listed.all.insert(number, self.clone());
            if self.about.is_publish {
                listed.publishes.insert(number, self.clone());
            }
        }
        let About {
            address,
            protocol,
            key,
            subject: sub,
            ..
        } = &self.about;
        let (stream, epoch) = (&self.about.stream, self.epoch.get().map(|it| it.0));
        let id = self.began.get().map(|it| it.number);
        // The log limits each statement by itself, so a crowd of viewers does not hide a publish.
        match self.about.is_publish {
            true => info!(id, %stream, epoch, %address, protocol, key, sub, "publish begins"),
            false => info!(id, %stream, %address, protocol, key, sub, "play begins"),
        }
    }

    /// The grant is dropped.
    pub fn end(&self) {
        let began = {
            let mut listed = self.sessions.0.lock();
            self.is_over.store(true, Relaxed);
            let Some(began) = self.began.get() else {
                return;
            };
            listed.all.remove(&began.number);
            listed.publishes.remove(&began.number);
            began
        };
        let About {
            address,
            protocol,
            key,
            subject: sub,
            ..
        } = &self.about;
        let (stream, bytes) = (&self.about.stream, self.bytes.load(Relaxed));
        let seconds = began.at.elapsed().as_secs();
        let (id, kicked) = (began.number, self.is_kicked().then_some(true));
        if self.about.is_publish {
            info!(id, %stream, %address, protocol, key, sub, seconds, bytes, kicked, "publish ends");
        } else {
            info!(id, %stream, %address, protocol, key, sub, seconds, bytes, kicked, "play ends");
        }
    }

    pub fn is_over(&self) -> bool {
        self.is_over.load(Relaxed)
    }

    pub fn is_kicked(&self) -> bool {
        self.is_kicked.load(Relaxed)
    }

    /// Counts bytes that were received from a publisher, or sent to a viewer.
    pub fn count(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Relaxed);
    }

    pub fn set_epoch(&self, epoch: Epoch) {
        let _ = self.epoch.set(epoch);
    }

    pub fn set_priority(&self, priority: Priority) {
        let _ = self.priority.set(priority);
    }

    /// Only a publish has one.
    pub(super) fn priority(&self) -> Option<Priority> {
        self.priority.get().copied()
    }

    pub fn set_recorded(&self, is_recorded: bool) {
        self.is_recorded.store(is_recorded, Relaxed);
    }

    pub fn set_rendition(&self, rendition: &StreamKey) {
        self.quality
            .get_or_init(|| viewers::quality(rendition, Take::Main));
    }

    /// Leaves a play out of the numbers of viewers.
    pub fn set_uncounted(&self) {
        self.is_uncounted.store(true, Relaxed);
    }

    pub fn set_encoder(&self, encoder: Encoder, verdict: &Verdict) {
        if let Some(measured) = &self.measured {
            let mut measured = measured.lock();
            (measured.encoder, measured.at) = (encoder, Some(Instant::now()));
            // MP2 is reported as `not_in_hls`, which alerts may match.
            let obstacles = verdict.obstacles().filter(|it| *it != Obstacle::Mp2);
            measured.unplayable = obstacles.map(Obstacle::explain).collect();
        }
    }

    /// `dropped_frames` are those that the connection itself does not count.
    pub fn set_link(&self, stats: &srt::Stats, is_encrypted: bool, dropped_frames: u64) {
        let link = jobs::wire::Link::from(stats);
        *self.link.get_or_init(Box::default).lock() = v1::LinkFigures {
            latency_ms: link.latency_ms,
            round_trip_ms: link.round_trip_ms.unwrap_or(0),
            lost_packets: link.lost_packets,
            repaired_packets: link.repaired_packets,
            dropped_packets: link.dropped_packets,
            dropped_frames: stats.dropped_frames + dropped_frames,
            is_encrypted,
        };
    }

    /// A part of what a publisher sends is left out.
    pub fn note_skipped(&self, notice: Notice) {
        if let Some(measured) = &self.measured {
            let skipped = &mut measured.lock().skipped;
            if skipped.len() < NOTICES_MAX && !skipped.contains(&notice) {
                skipped.push(notice);
            }
        }
    }

    /// Takes the count of a source's connection. A second connection that only probes has a lower one.
    pub fn set_damaged(&self, count: u64) {
        if let Some(measured) = self.measured.as_ref().filter(|_| count > 0) {
            let damaged = &mut measured.lock().damaged;
            *damaged = count.max(*damaged);
        }
    }

    pub(super) fn link(&self) -> Option<v1::LinkFigures> {
        self.link.get().map(|figures| *figures.lock())
    }

    /// See [`Progress::announce`].
    pub fn announce(&self, kind: Kind) {
        if let Some(measured) = &self.measured {
            measured.lock().progress.announce(kind);
        }
    }

    /// Counts a frame of a publish.
    pub fn note(&self, frame: &Frame) {
        if let Some(measured) = &self.measured {
            measured.lock().progress.note(frame);
        }
    }

    /// Adds the memory that [`Self::note`] and [`Self::set_flow`] touch.
    pub fn footprint(&self, into: &mut Footprint) {
        into.add(&self.is_held);
        into.add(&self.measured);
        self.measured.iter().for_each(|it| into.add(&**it));
    }

    /// Sets whether a publish stands by, and whether its origin takes no more frames.
    pub fn set_flow(&self, is_standing_by: bool, is_held: bool) {
        self.is_standing_by.store(is_standing_by, Relaxed);
        self.is_held.store(is_held, Relaxed);
    }

    pub(super) fn is_standing_by(&self) -> bool {
        self.is_standing_by.load(Relaxed)
    }

    pub(super) fn is_held(&self) -> bool {
        self.is_held.load(Relaxed)
    }

    pub const fn is_concealed(&self) -> bool {
        self.about.is_concealed
    }

    pub(super) const fn stream(&self) -> &StreamKey {
        &self.about.stream
    }

    /// Calls `judge` with what a publish has sent.
    pub(super) fn with_progress(&self, judge: impl FnOnce(&Progress, Format<'_>, &Losses<'_>)) {
        if let Some(measured) = &self.measured {
            let Measured {
                encoder,
                unplayable,
                progress,
                skipped,
                damaged,
                ..
            } = &*measured.lock();
            let format = Format {
                video: &encoder.video,
                audio: &encoder.audio,
                key_frame_interval_ms: encoder.key_frame_interval_ms,
                uncarried: &encoder.uncarried,
                unplayable,
                is_converted: false,
                is_recorded: self.is_recorded.load(Relaxed),
            };
            let skipped = |kind| {
                skipped
                    .iter()
                    .find(|it| it.may_be(kind))
                    .map(Notice::to_string)
            };
            judge(
                progress,
                format,
                &Losses {
                    damaged: *damaged,
                    skipped: &skipped,
                },
            );
        }
    }

    fn describe(&self) -> Option<v1::Session> {
        let (about, began) = (&self.about, self.began.get()?);
        let encoder = self.measured.as_ref().map(|measured| {
            let Measured {
                encoder,
                at,
                skipped,
                ..
            } = &*measured.lock();
            let age = at.map_or(began.at, |it| it.max(began.at)).elapsed();
            let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
            let skipped = skipped.iter().map(Notice::to_string).collect();
            let is_current = age < RATES_HOLD;
            Encoder {
                age_ms,
                skipped,
                bitrate: if is_current { encoder.bitrate } else { 0 },
                frames_per_100_s: if is_current {
                    encoder.frames_per_100_s
                } else {
                    0
                },
                ..encoder.clone()
            }
        });
        Some(v1::Session {
            number: began.number,
            stream: about.stream.path(),
            address: about.address.to_string(),
            protocol: about.protocol.to_owned(),
            key: about.key.clone().unwrap_or_default(),
            subject: about.subject.clone().unwrap_or_default(),
            began_ms: date_ms(began.at),
            duration_ms: began
                .at
                .elapsed()
                .as_millis()
                .try_into()
                .unwrap_or(u64::MAX),
            recorded: self.is_recorded.load(Relaxed),
            encoder,
            link: self.link(),
            priority: self
                .priority()
                .filter(|it| *it != Priority::FALLBACK)
                .map_or(0, |it| it.get().into()),
            is_standing_by: self.is_standing_by(),
        })
    }
}
