//! A beacon: what one viewers' page reports about itself.

use std::time::Duration;

use model::url;

use crate::playback::Playback;

/// How often a page decides whether it sends a beacon.
pub const INTERVAL: Duration = Duration::from_secs(10);

/// The longest time that one beacon stands for.
const PERIOD_MAX: Duration = Duration::from_secs(60);

/// The lowest probability that a beacon may claim.
pub(crate) const CHANCE_MIN: f64 = 1e-6;

/// The longest start-up time that counts, in milliseconds.
const STARTUP_MAX_MS: u64 = 60_000;

/// A page stalls at most once in so many milliseconds.
const STALL_MIN_MS: u64 = 200;

/// A page's report about the time since its last one, whether that was sent or not.
#[derive(Clone, Debug, PartialEq)]
pub struct Beacon {
    /// The probability with which the page has sent the beacon.
    pub chance: f64,
    /// The time until the page's next report.
    pub period: Duration,
    /// Whether the page plays the live stream, and does not wait for it.
    pub is_watching: bool,
    /// The name of the rendition that the page plays, or empty. The caller must check the name.
    pub quality: String,
    /// How playback went.
    pub playback: Playback,
}

impl Beacon {
    /// Reads the query of a request. `None` without a valid `chance`. The other values are cut to what one page can have seen.
    #[must_use]
    pub fn parse(query: &str) -> Option<Self> {
        let text = |name| url::values(query, name).next();
        let number = |name| text(name)?.parse::<u64>().ok();
        let chance = text("chance")?.parse::<f64>().ok();
        let period = number("period").map_or(INTERVAL, Duration::from_secs);
        let period = period.clamp(INTERVAL, PERIOD_MAX);
        let period_ms = period.as_secs() * 1_000;
        let watched_ms = number("watched_ms").unwrap_or(0).min(period_ms);
        let startup_ms = number("startup_ms").map(|it| it.min(STARTUP_MAX_MS));
        Some(Self {
            chance: chance.filter(|it| (CHANCE_MIN..=1.0).contains(it))?,
            period,
            is_watching: text("watching").is_some(),
            quality: url::decode(text("quality").unwrap_or_default()).into_owned(),
            playback: Playback::of_page(
                watched_ms,
                number("stalls")
                    .unwrap_or(0)
                    .min(watched_ms.div_ceil(STALL_MIN_MS)),
                number("stalled_ms").unwrap_or(0).min(watched_ms),
                startup_ms,
            ),
        })
    }
}
