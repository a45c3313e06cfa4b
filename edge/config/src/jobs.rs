//! Pushes, pulls and renditions.

use std::path::{Path, PathBuf};
use std::time::Duration;

use jobs::endpoint::Host;
use jobs::ladder::Renditions as Ladder;
use jobs::limits::RULES_MAX;
use jobs::{Definition, Kind, Rule};
use node::config::{Invalid, Secret};
use serde::de::{self, value::SeqAccessDeserializer};
use serde::{Deserialize, Deserializer, Serialize};

use super::access::{Bitrate, KeyFileError, read_file};
use super::groups::Unusable;

/// How this edge runs jobs.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Jobs {
    /// Whether this edge is a [worker](docs/clustering.md#where-jobs-run), which runs jobs. Each new job goes to the worker with the
    /// fewest jobs, and moves only when that worker drains or is lost. A job rule in a configuration runs only at workers that have that
    /// rule, so give all workers the same rules. Turn this key off at edges that an autoscaler removes, because each move breaks the
    /// connection of a push.
    pub worker: bool,
    /// The [hosts](docs/security.md#allowed-hosts) that job rules from the API, the console and commands may name. `*` allows all hosts.
    /// An entry is `example.com`, `example.com:1935`, `*.example.com` or `*`. The list also applies to redirects, and to every
    /// request for an HLS source. For rules in a configuration, it applies only to redirects of RTMP servers.
    pub hosts: Vec<String>,
    /// Whether job rules from the API, the console and commands may also name any host that the operator
    /// [confirms](docs/security.md#allowed-hosts). A confirmation covers one rule and every port of its hosts, but not other hosts
    /// that the rule is redirected to.
    pub confirm_hosts: bool,
    /// The program FFmpeg; by default the one on the search path. FFmpeg must be release 5.1 or later with the encoders `libx264` and
    /// `aac`, and 6.1 or later for qualities of HEVC, AV1 or VP9. The program may be a script. If the check of FFmpeg fails, the
    /// worker takes no jobs that need FFmpeg, and checks again every 5 s.
    #[serde(deserialize_with = "node::config::path")]
    pub ffmpeg: Option<PathBuf>,
    /// The maximum number of streams whose video this edge transcodes at a time. A conversion of video for WebRTC viewers takes a
    /// free slot, and gives way to an operator's job rule.
    pub transcodes: usize,
    /// Arguments of FFmpeg that replace those for x264. An example is `["-c:v", "h264_nvenc", "-forced-idr", "1"]`. The encoder must
    /// make an IDR frame at each forced key frame. No hardware encoder is tested.
    pub encoder: Vec<String>,
    /// The folder with the images that [fallback rules](docs/fallback.md#add-a-fallback) from the API and commands may
    /// name. `selvage serve` uses `images` in its data folder.
    #[serde(deserialize_with = "node::config::path")]
    pub images: Option<PathBuf>,
    /// How long a neutral image [stays on air](docs/fallback.md#add-a-fallback) after the encoder is lost, for a stream that has a
    /// push and no fallback rule. `0s` turns this off. This fallback needs FFmpeg. `selvage jobs` lists its rule as
    /// `default-fallback`.
    #[serde(with = "node::config::duration")]
    pub default_fallback: Duration,
}

/// Streams that are sent to another server.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Push {
    /// The job rule's name in the status and in metrics: up to 64 letters, digits, `.`, `-` and `_`. The default is the host with a hash,
    /// which changes with the streams, the URL and the key.
    pub name: Option<String>,
    /// Required: a stream, or a pattern as in access rules, such as `live/*`. Every push rule that matches a stream applies.
    pub streams: String,
    /// The [URL of the destination](docs/restream.md#another-server). Either this key or `url_file` is required. In the path, the
    /// query and the key, `{stream}` stands for `live/a` and `{name}` for `a`. A URL with only an application, such as
    /// `rtmp://HOST/app`, keeps the stream's name. In `rtmp://HOST/app#A/B`, the text after `#` is the name. A URL without a
    /// placeholder gets one matching stream at a time. A push sends only the first video track and the first audio track.
    pub url: Option<Secret>,
    /// A file with the URL, instead of `url`.
    #[serde(deserialize_with = "node::config::secret_file")]
    pub url_file: Option<PathBuf>,
    /// The stream key, unless the URL ends with it. For SRT, the key is the stream ID.
    pub key: Option<Secret>,
    /// A file with the stream key, instead of `key`. A change of this file, of `url_file` or of the rule takes effect within seconds,
    /// and the job connects again.
    #[serde(deserialize_with = "node::config::secret_file")]
    pub key_file: Option<PathBuf>,
    /// A file with the authorities that sign the destination's certificate, instead of those that browsers trust.
    #[serde(deserialize_with = "node::config::path")]
    pub ca: Option<PathBuf>,
    /// A quality that is sent instead of the source. If the stream lacks this quality, the push fails with the error `absent` after
    /// 15 s.
    pub rendition: Option<String>,
    /// Whether [silence](docs/restream.md#during-the-broadcast) replaces missing audio, which it does unless this key is `false`. A
    /// stream without audio gets AAC in stereo at 48 kHz. Some destinations ignore a later change of the format, so give that format
    /// to an encoder whose audio starts late.
    pub silence: Option<bool>,
}

/// Streams that come from another server, a camera or an SRT encoder.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Pull {
    /// The job rule's name in the status and in metrics: up to 64 letters, digits, `.`, `-` and `_`.
    pub name: Option<String>,
    /// Required: a stream, or with `on_demand` also a pattern such as `live/*`. If several job rules match a stream, only the rule for
    /// exactly that stream applies, or else the one with the longest pattern. Two clusters may pull from each other. A stream that is
    /// published locally is not pulled, and an encoder can move to the other cluster about 10 s after it has left.
    pub streams: String,
    /// The [URL of the source](docs/cameras.md). Either this key or `url_file` is required. RTSP is read over TCP. An `http` or
    /// `https` URL may also be HTTP-FLV, MPEG-TS, AAC or MP3, and with FFmpeg a file such as MP4, which is repeated. MPEG-DASH,
    /// SAMPLE-AES and DRM are not supported. An SRT listener takes one encoder, and listens only at the worker that runs the job.
    /// With `on_demand`, `{stream}` and `{name}` stand for the stream that a viewer asks for.
    pub url: Option<Secret>,
    /// A file with the URL, instead of `url`. Further lines are spare URLs.
    #[serde(deserialize_with = "node::config::secret_file")]
    pub url_file: Option<PathBuf>,
    /// Spare URLs, which are tried in turn if `url` fails.
    pub fallback: Vec<Secret>,
    /// Whether the pull runs [only while the stream has viewers](docs/cameras.md#connect-only-while-somebody-watches).
    pub on_demand: bool,
    /// A file with the authorities that sign the certificate of an `rtmps`, `rtsps` or `https` source, instead of those that
    /// browsers trust.
    #[serde(deserialize_with = "node::config::path")]
    pub ca: Option<PathBuf>,
    /// Whether the audio of an RTSP, HLS or SRT source is kept as it is, instead of being converted to AAC. The audio of an RTMP
    /// source is always kept. Of several audio tracks, only the first is converted, and the others are published only if they are
    /// AAC.
    pub copy_audio: bool,
    /// Whether the stream is published without the source's audio.
    pub drop_audio: bool,
    /// The [variant of an HLS source](docs/cameras.md#other-sources), such as `720p`; by default the best one. The value is `best`,
    /// `worst`, a height such as `720p`, a size such as `1280x720`, a `BANDWIDTH`, a `NAME`, or a part of the variant's path. If no
    /// variant matches, the job's error lists the variants.
    pub variant: String,
    /// The [priority](docs/fallback.md#add-a-backup-encoder) of this pull among the sources of the stream, from 1 (the main source)
    /// to 9. An encoder names its priority with `?priority=2` after its stream key, and a number above 9 counts as 9. An encoder
    /// without a priority is a main encoder, and is refused while another main encoder is on air. With `priority=1`, or with the same
    /// `publisher=TOKEN` as the other encoder, the new encoder stands by instead.
    pub priority: Option<u64>,
}

/// The variants of streams in HLS.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Renditions {
    /// The job rule's name in the status and in metrics: up to 64 letters, digits, `.`, `-` and `_`.
    pub name: Option<String>,
    /// Required: a stream, or a pattern such as `live/*`. If several job rules match a stream, only the rule for exactly that stream
    /// applies, or else the one with the longest pattern.
    pub streams: String,
    /// The qualities that FFmpeg makes: `true` for the [default ladder](docs/qualities.md#let-the-server-make-the-qualities), or a
    /// list of your own. One FFmpeg makes all qualities of a stream, whether or not anybody watches. Qualities are progressive H.264
    /// with 8 bits and the source's frame rate, key frames and audio. HDR is not tone-mapped.
    pub transcode: Transcode,
    /// Whether FFmpeg [converts audio](docs/qualities.md#convert-audio) that HLS cannot carry. Transcoding includes this conversion.
    /// While audio is converted, further tracks and publishes are not listed in HLS.
    pub convert_audio: bool,
    /// Publishes whose names have these endings are [qualities of the stream](docs/qualities.md#separate-streams). These publishes
    /// get the audio of the main stream. In a channel, they are as private as the channel, and are not recorded.
    pub suffixes: Vec<String>,
    /// The [language tags](docs/qualities.md#languages) of the audio tracks.
    pub languages: Vec<String>,
}

/// What is on air while no encoder of a stream is. Without `file`, `image` and `stream`, it is a neutral image.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Fallback {
    /// The job rule's name in the status and in metrics: up to 64 letters, digits, `.`, `-` and `_`.
    pub name: Option<String>,
    /// Required: a stream, or a pattern such as `live/*`. If several job rules match a stream, only the rule for exactly that stream
    /// applies, or else the one with the longest pattern.
    pub streams: String,
    /// A VOD file that is played in a loop, such as `vod/break`. The name may also be a recording, of which viewers get only the
    /// broadcasts that they may see. The file is read when a broadcast begins, and again after `selvage fallback restart`. Without
    /// FFmpeg, the file plays in its own format.
    pub file: String,
    /// A PNG or JPEG file that is shown.
    #[serde(deserialize_with = "node::config::path")]
    pub image: Option<PathBuf>,
    /// Another live stream that is shown. That stream is passed on unchanged, so give it the encoder's format. While that stream
    /// sends nothing, the neutral image is shown.
    pub stream: String,
    /// How long the fallback stays on air; by default 10 minutes.
    #[serde(with = "node::config::duration_option")]
    pub duration: Option<Duration>,
    /// Whether the fallback stays on air until an encoder returns, instead of for `duration`.
    pub always: bool,
    /// Whether the fallback also goes on air after an encoder has ended the stream on purpose.
    pub after_end: bool,
}

/// A ladder.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Transcode {
    /// The default one, or none.
    Default(bool),
    /// These qualities.
    Rungs(Vec<Rung>),
}

/// A transcoded quality.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rung {
    /// The quality's name in URLs; by default its height and `p`, such as `720p`.
    pub name: Option<String>,
    /// The length of the video's shorter side, in pixels.
    pub height: u16,
    /// The bit rate of the video, such as `3M`.
    pub bitrate: Bitrate,
}

/// Returns the text of a file, or `None` if files are not read.
type Read<'a> = &'a dyn Fn(&Path) -> Result<Option<String>, KeyFileError>;

/// The rules of a configuration.
type Tables<'a> = (&'a [Push], &'a [Pull], &'a [Renditions], &'a [Fallback]);

impl Default for Jobs {
    fn default() -> Self {
        let platforms = [
            "*.youtube.com",
            "*.twitch.tv",
            "*.live-video.net",
            "*.facebook.com",
        ];
        Self {
            worker: true,
            hosts: platforms.map(str::to_owned).into(),
            confirm_hosts: true,
            ffmpeg: None,
            transcodes: 4,
            encoder: Vec::new(),
            images: None,
            default_fallback: Duration::from_secs(600),
        }
    }
}

impl Jobs {
    /// A sentence for each entry of `hosts` that names no host. It does not repeat the entry, which may be a URL with a key.
    pub(crate) fn unusable_hosts(&self) -> Vec<String> {
        let unusable = self
            .hosts
            .iter()
            .zip(1..)
            .filter(|(entry, _)| !Host::is_pattern(entry));
        let describe = |(_, number): (_, usize)| {
            format!(
                "entry {number} of `jobs.hosts` matches no host: write example.com, example.com:1935, *.example.com or *, not a URL"
            )
        };
        unusable.map(describe).collect()
    }
}

impl Default for Transcode {
    fn default() -> Self {
        Self::Default(false)
    }
}

/// By hand, because an untagged enum would hide what is wrong with a rung.
impl<'de> Deserialize<'de> for Transcode {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> de::Visitor<'de> for Visitor {
            type Value = Transcode;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("true, or a list such as [{ height = 720, bitrate = \"3M\" }]")
            }

            fn visit_bool<E>(self, value: bool) -> Result<Transcode, E> {
                Ok(Transcode::Default(value))
            }

            fn visit_seq<A: de::SeqAccess<'de>>(self, rungs: A) -> Result<Transcode, A::Error> {
                Deserialize::deserialize(SeqAccessDeserializer::new(rungs)).map(Transcode::Rungs)
            }
        }
        from.deserialize_any(Visitor)
    }
}

/// Checks what can be checked without files.
pub(super) fn validate(tables: Tables<'_>) -> Result<(), Invalid> {
    match rules(tables, &|_| Ok(None)) {
        Err(Unusable::Value(invalid)) => Err(invalid),
        Ok(_) | Err(Unusable::File(_)) => Ok(()),
    }
}

/// The rules, with the secrets in files.
pub(super) fn load(tables: Tables<'_>) -> Result<Vec<Rule>, Unusable> {
    rules(tables, &|file| read_file(file).map(Some))
}

fn rules(
    (pushes, pulls, renditions, fallbacks): Tables<'_>,
    read: Read<'_>,
) -> Result<Vec<Rule>, Unusable> {
    let pushes = pushes
        .iter()
        .map(|it| (Kind::Push, it.define(read)))
        .enumerate();
    let pulls = pulls
        .iter()
        .map(|it| (Kind::Pull, it.define(read)))
        .enumerate();
    let renditions = renditions
        .iter()
        .map(|it| (Kind::Renditions, Ok(Some(it.define()))))
        .enumerate();
    let fallbacks = fallbacks
        .iter()
        .map(|it| (Kind::Fallback, Ok(Some(it.define()))))
        .enumerate();
    let mut rules: Vec<Rule> = Vec::new();
    for (index, (kind, definition)) in pushes.chain(pulls).chain(renditions).chain(fallbacks) {
        let within =
            |invalid: Invalid| Unusable::Value(invalid.within(&format!("{}.{index}", kind.name())));
        let definition = definition.map_err(|unusable| match unusable {
            Unusable::Value(invalid) => within(invalid),
            Unusable::File(error) => {
                Unusable::File(error.within(&format!("{}.{index}", kind.name())))
            }
        });
        let Some(definition) = definition? else {
            continue;
        };
        // Names of streams are logged and listed.
        if definition.streams.contains("://") {
            let expected = "a stream such as live/a, not a URL";
            return Err(within(Invalid::new("streams", "***", expected)));
        }
        let rule = Rule::new(definition)
            .and_then(Rule::check_new)
            .map_err(|why| within(Invalid::new(why.field, "***", why.expected)))?;
        let about = &rule.about;
        let is_twice = |it: &Rule| {
            kind != Kind::Push && (it.about.kind, &it.about.streams) == (kind, &about.streams)
        };
        let refuse =
            |key, value: &str, expected: &str| Err(within(Invalid::new(key, value, expected)));
        if rules.iter().any(is_twice) {
            return refuse(
                "streams",
                about.streams.as_str(),
                "other streams than in an earlier entry",
            );
        } else if rules.iter().any(|it| it.about.name == about.name) {
            return refuse(
                "name",
                &about.name,
                "another name, or another destination, than in an earlier entry",
            );
        } else if rules.len() >= RULES_MAX {
            return refuse("name", &about.name, &format!("at most {RULES_MAX} rules"));
        }
        if let Some(ca) = &rule.definition.ca {
            read(ca).map_err(Unusable::File)?;
        }
        rules.push(rule);
    }
    Ok(rules)
}

/// A value that is given directly or in a file; empty if it is absent, and `None` if files are not read.
fn secret(
    key: &str,
    value: Option<&Secret>,
    file: Option<&Path>,
    read: Read<'_>,
) -> Result<Option<Secret>, Unusable> {
    let invalid = |expected: String| Unusable::Value(Invalid::new(key, "***", expected));
    let text = match (value, file) {
        (Some(_), Some(_)) => return Err(invalid(format!("either {key} or {key}_file"))),
        (None, None) => return Ok(Some(Secret::default())),
        (Some(value), None) => Some(value.clone()),
        (None, Some(file)) => {
            let unreadable = |error: KeyFileError| Unusable::File(error.of(&format!("{key}_file")));
            read(file).map_err(unreadable)?.map(Secret::new)
        }
    };
    match text {
        Some(text) if text.expose().trim().is_empty() => {
            Err(invalid("a value that is not empty".to_owned()))
        }
        text => Ok(text),
    }
}

fn lines(text: &Secret) -> impl Iterator<Item = Secret> {
    text.expose()
        .lines()
        .filter(|it| !it.trim().is_empty())
        .map(Secret::new)
}

impl Push {
    fn define(&self, read: Read<'_>) -> Result<Option<Definition>, Unusable> {
        let url = secret("url", self.url.as_ref(), self.url_file.as_deref(), read)?;
        let key = secret("key", self.key.as_ref(), self.key_file.as_deref(), read)?;
        Ok(url.zip(key).map(|(url, key)| Definition {
            name: self.name.clone().unwrap_or_default(),
            kind: Kind::Push,
            streams: self.streams.clone(),
            urls: lines(&url).collect(),
            key,
            ca: self.ca.clone(),
            rendition: self.rendition.clone().unwrap_or_default(),
            omits_silence: self.silence == Some(false),
            ..Definition::default()
        }))
    }
}

impl Pull {
    fn define(&self, read: Read<'_>) -> Result<Option<Definition>, Unusable> {
        let url = secret("url", self.url.as_ref(), self.url_file.as_deref(), read)?;
        let fallback = self.fallback.iter().cloned();
        Ok(url.map(|url| Definition {
            name: self.name.clone().unwrap_or_default(),
            kind: Kind::Pull,
            streams: self.streams.clone(),
            urls: lines(&url).chain(fallback).collect(),
            ca: self.ca.clone(),
            on_demand: self.on_demand,
            copy_audio: self.copy_audio,
            drop_audio: self.drop_audio,
            variant: self.variant.clone(),
            priority: self.priority,
            ..Definition::default()
        }))
    }
}

impl Renditions {
    fn define(&self) -> Definition {
        let (default_ladder, rungs) = match &self.transcode {
            Transcode::Default(is_on) => (*is_on, &[][..]),
            Transcode::Rungs(rungs) => (false, &rungs[..]),
        };
        let rungs = rungs
            .iter()
            .map(|it| jobs::ladder::Rung::new(it.name.clone(), it.height, it.bitrate.0));
        Definition {
            name: self.name.clone().unwrap_or_default(),
            kind: Kind::Renditions,
            streams: self.streams.clone(),
            renditions: Ladder {
                default_ladder,
                rungs: rungs.collect(),
                convert_audio: self.convert_audio,
                suffixes: self.suffixes.clone(),
                languages: self.languages.clone(),
            },
            ..Definition::default()
        }
    }
}

impl Fallback {
    fn define(&self) -> Definition {
        Definition {
            name: self.name.clone().unwrap_or_default(),
            kind: Kind::Fallback,
            streams: self.streams.clone(),
            slate: jobs::fallback::Settings {
                file: self.file.clone(),
                image: String::new(),
                image_path: self.image.clone(),
                picture: false,
                stream: self.stream.clone(),
                seconds: self.duration.map(|it| it.as_secs()),
                always: self.always,
                after_end: self.after_end,
            },
            ..Definition::default()
        }
    }
}
