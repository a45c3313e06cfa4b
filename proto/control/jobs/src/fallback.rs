//! The fallback: the last source of a stream, which is on air while no encoder is.
//!
//! ```text
//!  the stream ─▶ Watch ─▶ Format ─▶ FFmpeg, once ─▶ Clip ─▶ Loop ─▶ an ingest with the worst priority
//!                  └──────────────── Phase ───────────────────┘
//! ```
//!
//! The job only offers its frames. Whether they go on air is decided as for any source of a stream.
//!
//! A change of source needs a majority of the origins. If the edge of the source on air is lost, the change takes
//! `cluster.edge_lease`. A source goes on air from its newest key frame, so each change can put timestamps ahead of the clock by one
//! key frame interval.

mod clip;
mod format;
mod watch;

use std::path::PathBuf;
use std::time::Duration;

use access::gate::Replay;
use model::{StreamKey, VhostName};
use serde::{Deserialize, Serialize};

pub use self::clip::{CLIP_BYTES_MAX, Clip, Collector, Loop};
pub use self::format::{Audio, Format, Video};
pub use self::watch::{Memo, Phase, Watch};
use crate::{About, Catalog, Definition, Invalid, Kind, Rule, Streams};

/// The name of the rule that gives every stream with a push a neutral image, unless another rule applies. A stream that starts soon has
/// this rule, too.
pub const DEFAULT_RULE: &str = "default-fallback";
/// How long a fallback stays on air unless its rule says otherwise.
const DURATION: Duration = Duration::from_mins(10);
/// The beginning of the [`About::target`] of a fallback that is another stream.
const STREAM: &str = "stream ";
/// The same for a file.
const FILE: &str = "file ";
/// The [`About::target`] of a fallback that shows the picture of a channel.
const PICTURE: &str = "picture";

/// What a rule says about its fallback. With none of the first five, the fallback is a neutral image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The name of a VOD file or a recording, such as `vod/break`.
    pub file: String,
    /// The name of an image in the workers' `jobs.images`.
    pub image: String,
    /// The path of the fallback image. Only a rule in the configuration file may set this path.
    pub image_path: Option<PathBuf>,
    /// The picture of the stream's channel, or else its poster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub picture: bool,
    /// Another live stream.
    pub stream: String,
    /// How long it stays on air, if that is not the default.
    pub seconds: Option<u64>,
    /// It stays on air until an encoder returns.
    pub always: bool,
    /// It also follows an encoder that has ended the stream on purpose.
    pub after_end: bool,
}

impl Settings {
    /// Whether the rule says nothing about a fallback.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The image or the file of a rule for a fallback, as far as workers know them before they have its job.
    #[must_use]
    pub fn of_rule(rule: &About) -> Self {
        Self {
            file: rule
                .target
                .strip_prefix(FILE)
                .unwrap_or_default()
                .to_owned(),
            image: rule.image.clone(),
            picture: rule.target == PICTURE,
            ..Self::default()
        }
    }

    /// Whether the fallback is an image of the operator.
    #[must_use]
    pub const fn has_image(&self) -> bool {
        !self.image.is_empty() || self.image_path.is_some()
    }

    pub(crate) const fn needs_ffmpeg(&self) -> bool {
        self.file.is_empty() && self.stream.is_empty()
    }

    fn duration(&self) -> Option<Duration> {
        (!self.always).then(|| self.seconds.map_or(DURATION, Duration::from_secs))
    }

    /// See [`About::target`].
    pub(crate) fn target(&self) -> String {
        match (only(&self.file), only(&self.stream)) {
            (Some(file), _) => format!("{FILE}{file}"),
            (_, Some(stream)) => format!("{STREAM}{stream}"),
            _ if self.picture => PICTURE.to_owned(),
            _ if self.has_image() => "image".to_owned(),
            _ => "neutral image".to_owned(),
        }
    }

    pub(crate) fn check(&self, kind: Kind, streams: &Streams) -> Result<(), Invalid> {
        let given = [
            !self.file.is_empty(),
            self.has_image(),
            self.picture,
            !self.stream.is_empty(),
        ];
        let is_plain = |name: &str| {
            name.len() <= 255
                && !name.starts_with('.')
                && !name.contains(|it: char| it.is_control() || "/\\".contains(it))
        };
        let rules = [
            (
                kind == Kind::Fallback || self.is_empty(),
                "kind",
                "fallback, with file, image, picture, stream, seconds, always or after_end",
            ),
            (
                given.iter().filter(|it| **it).count() <= 1,
                "file",
                "only one of file, image, picture and stream",
            ),
            (
                self.file.is_empty() || only(&self.file).is_some(),
                "file",
                "the name of a VOD file or a recording, such as vod/break",
            ),
            (
                is_plain(&self.image),
                "image",
                "the name of a file in jobs.images, without a folder",
            ),
            (
                self.stream.is_empty()
                    || only(&self.stream).is_some_and(|it| Some(it.as_str()) != streams.only()),
                "stream",
                "another stream, such as live/b",
            ),
            (
                !self.picture
                    || streams
                        .only()
                        .and_then(access::channel::ChannelName::at)
                        .is_some(),
                "picture",
                "it only for the stream of a channel",
            ),
            (
                !self.always || self.seconds.is_none(),
                "always",
                "either it or a duration",
            ),
            (
                self.seconds
                    .is_none_or(|it| (1..=u32::MAX.into()).contains(&it)),
                "duration",
                "at least 1 s",
            ),
        ];
        let broken = rules.into_iter().find(|(holds, ..)| !holds);
        broken.map_or(Ok(()), |(_, field, expected)| {
            Err(Invalid { field, expected })
        })
    }
}

/// The canonical path, if the text names one stream.
#[must_use]
pub fn only(text: &str) -> Option<String> {
    let streams = Streams::try_from(text.to_owned())
        .ok()
        .filter(|_| !text.contains(['?', ':', '{']))?;
    streams.only().map(str::to_owned)
}

/// The rule with the name [`DEFAULT_RULE`]; `None` for a duration of 0.
#[must_use]
pub fn default_rule(duration: Duration) -> Option<Rule> {
    let mut rule = Rule::new(Definition {
        name: DEFAULT_RULE.to_owned(),
        kind: Kind::Fallback,
        streams: "*".to_owned(),
        slate: Settings {
            seconds: Some(duration.as_secs()),
            ..Settings::default()
        },
        ..Definition::default()
    })
    .ok()?;
    // Nobody has asked for it, so a worker without FFmpeg is no problem.
    rule.about.needs_ffmpeg = false;
    Some(rule)
}

impl Catalog {
    /// The rule for the fallback of a stream. A stream that is pulled on demand has none: it would keep the pull from starting.
    #[must_use]
    pub fn fallback_of(&self, path: &str) -> Option<&About> {
        let rules = |kind| {
            self.rules
                .iter()
                .filter(move |it| it.kind == kind && it.streams.has(path))
        };
        let has_default =
            rules(Kind::Push).next().is_some() || self.starting_soon.contains_key(path);
        let applies = |it: &&About| {
            (has_default || it.name != DEFAULT_RULE) && other_stream(it) != Some(path)
        };
        let rank = |it: &&About| {
            (
                it.name != DEFAULT_RULE,
                it.streams.only().is_some(),
                it.streams.as_str().len(),
            )
        };
        rules(Kind::Fallback)
            .filter(applies)
            .max_by_key(rank)
            .filter(|_| !self.is_on_demand(path))
    }

    /// The fallback rules that play a file, a recording or another stream, for the gate.
    #[must_use]
    pub fn replays(rules: &[About]) -> Vec<Replay> {
        let replay = |rule: &About| {
            let path = other_stream(rule).or_else(|| rule.target.strip_prefix(FILE))?;
            Some(Replay {
                shown_on: rule.streams.as_str().parse().ok()?,
                source: StreamKey::at_path(VhostName::default_vhost(), path).ok()?,
            })
        };
        let fallbacks = rules.iter().filter(|rule| rule.kind == Kind::Fallback);
        fallbacks.filter_map(replay).collect()
    }

    /// Whether the fallbacks of a stream lead back to it. Two such streams would pass their last frames to each other for ever.
    #[must_use]
    pub fn has_fallback_loop(&self, path: &str) -> bool {
        let next = |path: &str| self.fallback_of(path).and_then(other_stream);
        std::iter::successors(next(path), |it| next(it))
            .take(self.rules.len())
            .any(|it| it == path)
    }
}

fn other_stream(rule: &About) -> Option<&str> {
    rule.target.strip_prefix(STREAM)
}
