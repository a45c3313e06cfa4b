//! Gives the tracks of an RTP session one time. Each has its own clock, which begins anywhere and may drift.
//!
//! Video keeps its clock, and audio follows: at first by `RTP-Info`, later by sender reports. Cameras get both wrong, so
//! they count only if they roughly agree with the times of arrival, or with each other. The times of arrival are also used if
//! there is nothing else.

use model::Kind;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Sync {
    /// Video and audio.
    clocks: [Clock; 2],
    /// When the present comparison of the clocks began.
    window_ms: Option<i64>,
    /// How much the audio's offset should exceed the one that the times of arrival suggest.
    bias: Option<i64>,
    /// The difference of the offsets that the last comparison has suggested.
    suggested: Option<i64>,
    has_used_reports: bool,
    /// The time of the last audio packet.
    audio_ms: i64,
    /// See [`Self::audio_floor`].
    floor: Option<i64>,
}

#[derive(Debug, Default)]
struct Clock {
    rate: i64,
    /// The last timestamp that the next one has confirmed. A wrong one must not be taken for a wrap.
    anchor: i64,
    last: i64,
    /// What is added to its milliseconds; `None` before its first packet.
    offset: Option<i64>,
    /// Whether `RTP-Info` has evidently set its beginning.
    has_info: bool,
    /// The least difference between arrival and timestamp in this window.
    transit: Option<i64>,
    /// That difference for the last packet.
    last_transit: i64,
    /// The difference between NTP and its milliseconds, and the windows for which that is still used.
    report: Option<(i64, u8)>,
}

/// The time of the first packet. Decoding times and the other track may begin before it.
const FIRST_MS: i64 = 1_000;

/// The clocks are compared this often. Both tracks usually get a sender report in that time.
const WINDOW_MS: i64 = 10_000;

/// A sender report is used for this many windows.
const REPORT_WINDOWS: u8 = 6;

/// How far `RTP-Info` may differ from the times of arrival, and the same if the server may have sent none.
const INFO_MS: i64 = 1_500;
const DOUBTFUL_INFO_MS: i64 = 250;

/// How far sender reports may differ from the times of arrival.
const PLAUSIBLE_MS: i64 = 3_000;

/// How far both may differ from the times of arrival if they agree with each other. An encoder may send one track that much
/// before the other.
const AGREED_MS: i64 = 10_000;

/// Smaller differences are not corrected, if they come from reports or from the times of arrival.
const REPORTED_MS: i64 = 50;
const ARRIVED_MS: i64 = 400;

/// Timestamps that are fewer seconds apart confirm each other.
const NEAR_SECONDS: i64 = 600;

impl Clock {
    fn ticks(&self, stamp: u32) -> i64 {
        let step = (i64::from(stamp) - self.anchor + (1 << 31)).rem_euclid(1 << 32) - (1 << 31);
        self.anchor + step
    }

    const fn millis(&self, ticks: i64) -> i64 {
        (ticks * 1_000 + self.rate / 2).div_euclid(self.rate)
    }
}

impl Sync {
    /// The rates of the clocks of video and audio, which are not 0.
    pub(super) fn new(rates: [Option<u32>; 2]) -> Self {
        Self {
            clocks: rates.map(|rate| Clock {
                rate: rate.unwrap_or(1).into(),
                ..Clock::default()
            }),
            window_ms: None,
            bias: None,
            suggested: None,
            has_used_reports: false,
            audio_ms: 0,
            floor: None,
        }
    }

    /// The time of a packet, in milliseconds.
    pub(super) fn place(&mut self, kind: Kind, stamp: u32, now_ms: i64) -> i64 {
        if now_ms >= *self.window_ms.get_or_insert(now_ms) + WINDOW_MS {
            self.compare(false);
            self.window_ms = Some(now_ms);
            for clock in &mut self.clocks {
                clock.transit = None;
                let report = clock.report.take();
                clock.report = report.and_then(|(it, left)| Some((it, left.checked_sub(1)?)));
            }
        }
        let is_agreed = self.reported().is_some_and(|it| it.abs() <= REPORTED_MS);
        let [video, audio] = &mut self.clocks;
        let (own, other) = match kind {
            Kind::Audio => (audio, video),
            Kind::Video | Kind::Data => (video, audio),
        };
        let ticks = own.ticks(stamp);
        if (ticks - own.last).abs() < NEAR_SECONDS * own.rate {
            // A source that only jumps must not make the products overflow.
            own.anchor = ticks % (1 << 45);
        }
        own.last = ticks;
        let ms = own.millis(ticks);
        let transit = now_ms - ms;
        own.transit = Some(own.transit.map_or(transit, |it| it.min(transit)));
        own.last_transit = transit;
        if own.offset.is_none() {
            own.has_info = ticks != 0;
            // The other track may begin as early as `RTP-Info` says.
            let lead = if is_agreed { ms.clamp(0, AGREED_MS) } else { 0 };
            own.offset = Some(other.offset.map_or(FIRST_MS + lead - ms, |offset| {
                let skew = transit - other.transit.unwrap_or(other.last_transit);
                let most = match own.has_info || other.has_info {
                    _ if is_agreed => AGREED_MS,
                    true => INFO_MS,
                    false => DOUBTFUL_INFO_MS,
                };
                offset + if skew.abs() <= most { 0 } else { skew }
            }));
        }
        let time = ms + own.offset.unwrap_or_default();
        if kind == Kind::Audio {
            self.audio_ms = time;
            self.floor = self
                .floor
                .filter(|it| (it - PLAUSIBLE_MS..=*it).contains(&time));
        }
        time
    }

    /// After audio has been moved back, its frames up to this time are dropped, so that its time does not step back.
    pub(super) const fn audio_floor(&self) -> Option<i64> {
        self.floor
    }

    /// Takes a sender report.
    pub(super) fn report(&mut self, kind: Kind, stamp: u32, ntp: u64) {
        let clock = &mut self.clocks[usize::from(kind == Kind::Audio)];
        let ntp_ms = (((ntp >> 16) * 1_000) >> 16).cast_signed();
        clock.report = Some((ntp_ms - clock.millis(clock.ticks(stamp)), REPORT_WINDOWS));
        if !self.has_used_reports {
            self.compare(true);
        }
    }

    /// By how much sender reports say that the audio's offset exceeds the video's. By `RTP-Info` it is 0.
    fn reported(&self) -> Option<i64> {
        let [video, audio] = &self.clocks;
        Some(audio.report?.0 - video.report?.0)
    }

    /// Moves the audio if two comparisons in a row suggest that. The first reports count at once.
    fn compare(&mut self, is_for_first_reports: bool) {
        let reported = self.reported();
        let [video, audio] = &mut self.clocks;
        let (Some((video_offset, offset)), Some((video_transit, transit))) = (
            video.offset.zip(audio.offset),
            video.transit.zip(audio.transit),
        ) else {
            return;
        };
        let (present, arrived) = (offset - video_offset, transit - video_transit);
        let most = |reported: i64| match reported.abs() <= REPORTED_MS {
            true => AGREED_MS,
            false => PLAUSIBLE_MS,
        };
        let reported = reported.filter(|it| (it - arrived).abs() <= most(*it));
        let (target, tolerance) = match reported {
            Some(reported) => {
                (self.bias, self.has_used_reports) = (Some(reported - arrived), true);
                (reported, REPORTED_MS)
            }
            None if is_for_first_reports => return,
            None => {
                let first = Some(present - arrived).filter(|it| it.abs() <= INFO_MS);
                (
                    arrived + *self.bias.get_or_insert(first.unwrap_or(0)),
                    ARRIVED_MS,
                )
            }
        };
        let before = self.suggested.replace(target);
        let is_confirmed = before.is_some_and(|it| (it - target).abs() <= tolerance / 2);
        if (target - present).abs() > tolerance && (is_confirmed || is_for_first_reports) {
            audio.offset = Some(video_offset + target);
            self.floor = Some(self.audio_ms);
        }
    }
}
