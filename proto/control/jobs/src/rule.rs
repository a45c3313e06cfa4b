//! Rules: which streams get a job, and what the job does.

use std::path::PathBuf;

use access::Pattern;
use model::{Secret, StreamKey, VhostName};
use serde::{Deserialize, Serialize};

use crate::conversion;
use crate::endpoint::{Endpoint, Host, Scheme};
use crate::fallback;
use crate::ladder::{self, Renditions};
use crate::limits::LIST_MAX;
use crate::via::fingerprint;

/// What the jobs of a rule do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Sends a stream to another server.
    #[default]
    Push,
    /// Publishes a stream from another server, a camera or an encoder.
    Pull,
    /// Makes the renditions of a stream.
    Renditions,
    /// Feeds a stream into an RTMFP group, or publishes a stream of a group. See [`Rule::exchange`].
    Exchange,
    /// Publishes a file, an image or another stream while no encoder of a stream works.
    Fallback,
    /// Converts a track for WebRTC viewers. See [`Conversion`].
    Conversion,
}

/// A rule as it is configured or stored, with its secrets. Empty texts are absent values.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[serde(default)]
#[debug("{} {:?} of {:?}", self.kind.name(), self.name, self.streams)]
pub struct Definition {
    /// Unique in the cluster. The default is a function of the rest.
    pub name: String,
    /// What its jobs do.
    pub kind: Kind,
    /// See [`Streams`].
    pub streams: String,
    /// The destination, or the sources in the order in which they are tried.
    #[serde(serialize_with = "Secret::store_all")]
    pub urls: Vec<Secret>,
    /// The stream name at an RTMP server.
    #[serde(serialize_with = "Secret::store")]
    pub key: Secret,
    /// A file with the authorities for TLS.
    pub ca: Option<PathBuf>,
    /// The same as PEM text, in a rule from the API, which must not name a file.
    pub ca_pem: String,
    /// A push adds no silence for missing audio.
    pub omits_silence: bool,
    /// A pull runs only while it has viewers.
    pub on_demand: bool,
    /// The audio of a pull is not converted to AAC.
    pub copy_audio: bool,
    /// A pull publishes no audio.
    pub drop_audio: bool,
    /// The variant of an HLS source that a pull takes instead of the best one.
    pub variant: String,
    /// A push sends this rendition instead of the source.
    pub rendition: String,
    /// For [`Kind::Renditions`].
    pub renditions: Renditions,
    /// The priority of a pull among the sources of its stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u64>,
    /// For [`Kind::Fallback`].
    #[serde(skip_serializing_if = "fallback::Settings::is_empty")]
    pub slate: fallback::Settings,
    /// An operator has confirmed its hosts, which need not be in `jobs.hosts` then.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_confirmed: bool,
    /// An operator has turned the push off. The rule keeps its key, and has no jobs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_off: bool,
}

/// A valid rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// What everybody may know of it.
    pub about: About,
    /// Its URLs.
    pub endpoints: Vec<Endpoint>,
    /// What it was made of, with its name.
    pub definition: Definition,
}

/// A rule without its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct About {
    /// Its name.
    pub name: String,
    /// What its jobs do.
    pub kind: Kind,
    /// Which streams get a job.
    pub streams: Streams,
    /// Scheme and host of its first URL, what a fallback plays, or empty.
    pub target: String,
    /// The hosts of all its URLs.
    pub hosts: Vec<Host>,
    /// See [`Definition::is_confirmed`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_confirmed: bool,
    /// See [`Definition::on_demand`].
    pub on_demand: bool,
    /// All streams would be pushed to one URL, so only one of them is at a time.
    pub is_single: bool,
    /// Its jobs run FFmpeg.
    pub needs_ffmpeg: bool,
    /// Its jobs run FFmpeg for some sources, so a worker that has it is preferred.
    #[serde(default)]
    pub prefers_ffmpeg: bool,
    /// See [`Definition::renditions`].
    pub renditions: Renditions,
    /// See [`fallback::Settings::image`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub image: String,
    /// For [`Kind::Exchange`], the hash of its group and its stream. It is in no report and no plan.
    #[serde(skip)]
    pub group: String,
}

/// One stream, such as `live/a`, or a pattern of access rules, such as `live` or `live/cam*`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Streams {
    text: String,
    /// `None` for one stream.
    pattern: Option<Pattern>,
}

/// Why a definition is refused. It has no secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{field}: expected {expected}")]
pub struct Invalid {
    /// The field, as configuration and API name it.
    pub field: &'static str,
    /// What was expected.
    pub expected: &'static str,
}

const NAME_MAX: usize = 64;

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 6] = [
        Self::Push,
        Self::Pull,
        Self::Renditions,
        Self::Exchange,
        Self::Fallback,
        Self::Conversion,
    ];

    /// Its name in the configuration, the API and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Push => "push",
            Self::Pull => "pull",
            Self::Renditions => "renditions",
            Self::Exchange => "exchange",
            Self::Fallback => "fallback",
            Self::Conversion => "conversion",
        }
    }
}

impl Rule {
    /// Checks a definition.
    ///
    /// # Errors
    /// The first field that makes no sense.
    pub fn new(mut definition: Definition) -> Result<Self, Invalid> {
        let it = &definition;
        let streams = Streams::try_from(it.streams.clone());
        let streams = streams.map_err(|expected| Invalid {
            field: "streams",
            expected,
        })?;
        let endpoints = it
            .urls
            .iter()
            .map(|url| Endpoint::parse(url.expose(), it.key.expose()));
        let endpoints: Result<Vec<_>, _> = endpoints.collect();
        let endpoints = endpoints.map_err(|expected| Invalid {
            field: "url",
            expected,
        })?;
        let is_rtmp = endpoints.iter().all(|it| it.scheme.is_rtmp());
        let is_external = |it: &Endpoint| {
            it.scheme == Scheme::Rtsps || it.scheme == Scheme::Srt && !it.is_native_srt()
        };
        let is_per_stream = endpoints.iter().all(Endpoint::is_per_stream);
        let has_http =
            (endpoints.iter()).any(|it| matches!(it.scheme, Scheme::Http | Scheme::Https));
        let is_one = streams.only().is_some();
        let (is_push, is_pull) = (it.kind == Kind::Push, it.kind == Kind::Pull);
        let rules = [
            (
                !matches!(it.kind, Kind::Exchange | Kind::Conversion),
                "kind",
                "push, pull, renditions or fallback",
            ),
            (
                endpoints.is_empty() != (is_push || is_pull),
                "url",
                "one for a push or a pull, and none for renditions or a fallback",
            ),
            (
                it.priority
                    .is_none_or(|priority| is_pull && !it.on_demand && (1..=9).contains(&priority)),
                "priority",
                "a number from 1 to 9, only for a pull that is not on demand",
            ),
            (
                !is_push || matches!(&endpoints[..], [it] if it.takes_push()),
                "url",
                "rtmp://, rtmps://, or srt:// as a caller in live mode, for a push",
            ),
            (endpoints.len() <= LIST_MAX, "fallback", "at most 7 URLs"),
            (
                !is_pull || is_one || it.on_demand,
                "streams",
                "one stream such as live/a, or on_demand = true",
            ),
            (
                !is_pull || is_one || is_per_stream,
                "url",
                "{stream} or {name} in it, since streams is a pattern",
            ),
            (
                it.ca_pem.is_empty() || (is_push || is_pull) && is_certificates(&it.ca_pem),
                "ca",
                "certificates as PEM text, without a private key and not the name of a file, for a push or a pull",
            ),
            (
                is_push || !it.omits_silence,
                "silence",
                "it only for a push",
            ),
            (is_pull || !it.on_demand, "on_demand", "it only for a pull"),
            (
                is_pull || !it.copy_audio,
                "copy_audio",
                "it only for a pull",
            ),
            (
                !it.drop_audio || is_pull && !it.copy_audio,
                "drop_audio",
                "it only for a pull, and not together with copy_audio",
            ),
            (
                it.variant.is_empty() || has_http && crate::hls::is_variant_name(&it.variant),
                "variant",
                "a name such as 720p of up to 64 bytes, only for a pull from http:// or https://",
            ),
            (
                it.rendition.is_empty() || is_push && ladder::is_name(&it.rendition),
                "rendition",
                "the name of a rendition, only for a push",
            ),
            (
                it.kind == Kind::Renditions || it.renditions == Renditions::default(),
                "transcode",
                "it only for renditions",
            ),
            (
                it.name.is_empty() || is_name(&it.name),
                "name",
                "up to 64 letters, digits and . - _, with a letter or digit first",
            ),
        ];
        if let Some((_, field, expected)) = rules.into_iter().find(|(holds, ..)| !holds) {
            return Err(Invalid { field, expected });
        }
        if it.kind == Kind::Renditions {
            it.renditions
                .check()
                .map_err(|(field, expected)| Invalid { field, expected })?;
        }
        it.slate.check(it.kind, &streams)?;
        let is_fallback = it.kind == Kind::Fallback;
        if it.name.is_empty() {
            definition.name = default_name(it, &streams, &endpoints);
        }
        let about = About {
            name: definition.name.clone(),
            kind: definition.kind,
            streams,
            target: endpoints
                .first()
                .map(Endpoint::to_string)
                .or_else(|| is_fallback.then(|| definition.slate.target()))
                .unwrap_or_default(),
            hosts: endpoints.iter().map(|it| it.host.clone()).collect(),
            is_confirmed: definition.is_confirmed,
            on_demand: definition.on_demand,
            is_single: is_push && !is_per_stream,
            needs_ffmpeg: endpoints.iter().any(is_external)
                || definition.renditions.needs_ffmpeg()
                || is_fallback && definition.slate.needs_ffmpeg(),
            prefers_ffmpeg: is_pull && !is_rtmp || !definition.slate.file.is_empty(),
            renditions: definition.renditions.clone(),
            image: definition.slate.image.clone(),
            group: String::new(),
        };
        Ok(Self {
            about,
            endpoints,
            definition,
        })
    }

    /// Checks what only new rules must satisfy. Stored rules load without this check, and their jobs fail instead.
    ///
    /// # Errors
    /// A URL has an unknown SRT option, or the stream has a query. Lists of jobs would show a key in that.
    pub fn check_new(self) -> Result<Self, Invalid> {
        if self.about.streams.text.contains('?') {
            return Err(Invalid {
                field: "streams",
                expected: "a name without a query: jobs need no key",
            });
        }
        if self.about.name == fallback::DEFAULT_RULE || conversion::is_built_in(&self.about.name) {
            return Err(Invalid {
                field: "name",
                expected: "another name than that of the default fallback or of a built-in conversion",
            });
        }
        let checked = self.endpoints.iter().try_for_each(Endpoint::check_options);
        checked.map(|()| self).map_err(|expected| Invalid {
            field: "url",
            expected,
        })
    }

    /// The rule of an exchange in a configuration. It has no groupspec: `group` is the hash of the group and the stream.
    /// Edges agree on the rule's name if they agree on that, on the direction, and on the stream's name in the group.
    #[must_use]
    pub fn exchange(stream: &StreamKey, group: &str, direction: &str, name_in_group: &str) -> Self {
        let name = format!("{direction}-{:08x}", fingerprint([group, name_in_group]));
        Self {
            about: About {
                group: group.to_owned(),
                ..About::exchange(&name, &stream.path())
            },
            endpoints: Vec::new(),
            definition: Definition {
                name,
                kind: Kind::Exchange,
                streams: stream.path(),
                ..Definition::default()
            },
        }
    }
}

impl About {
    /// An exchange, as origins know it. Its stream is never a pattern.
    pub(crate) fn exchange(name: &str, stream: &str) -> Self {
        Self {
            name: name.to_owned(),
            kind: Kind::Exchange,
            streams: Streams {
                text: stream.to_owned(),
                pattern: None,
            },
            target: String::new(),
            hosts: Vec::new(),
            is_confirmed: false,
            on_demand: false,
            is_single: false,
            needs_ffmpeg: false,
            prefers_ffmpeg: false,
            renditions: Renditions::default(),
            image: String::new(),
            group: String::new(),
        }
    }

    /// Whether viewers choose the names that it pulls.
    #[must_use]
    pub fn is_pulled_by_name(&self) -> bool {
        self.kind == Kind::Pull && self.on_demand && self.streams.only().is_none()
    }

    /// The first of its hosts that a worker does not connect to, if the rule is from the API. `listed` and `takes_confirmed` are the
    /// worker's `jobs.hosts` and `jobs.confirm_hosts`.
    #[must_use]
    pub fn refused_host(&self, listed: &[String], takes_confirmed: bool) -> Option<&Host> {
        let unlisted = self.hosts.iter().find(|it| !it.is_in(listed));
        unlisted.filter(|_| !(self.is_confirmed && takes_confirmed))
    }

    /// The lease of its job for a stream. Jobs that must not run side by side have the same one.
    #[must_use]
    pub fn lease(&self, stream: &str) -> String {
        match self.kind {
            Kind::Push if self.is_single => format!("push {}", self.name),
            Kind::Push => format!("push {} {stream}", self.name),
            Kind::Pull | Kind::Renditions | Kind::Fallback => {
                format!("{} {stream}", self.kind.name())
            }
            Kind::Conversion => format!("{} {stream}", self.name),
            // Without the direction: a stream that comes from a group must not go into it, whatever other edges are
            // configured with.
            Kind::Exchange => format!("group {}", self.group),
        }
    }
}

fn is_certificates(pem: &str) -> bool {
    let count = |mark| pem.matches(mark).count();
    let blocks = count("-----BEGIN ");
    blocks > 0
        && blocks == count("-----BEGIN CERTIFICATE-----")
        && blocks == count("-----END CERTIFICATE-----")
}

fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    text.len() <= NAME_MAX
        && text.bytes().all(is_allowed)
        && text.starts_with(|it: char| it.is_ascii_alphanumeric())
}

/// The same at every edge, wherever the rule stands in a file. A stream has one pull, so the name need not depend on its
/// URL, whose password may be weak enough to be guessed from 24 bits. Pushes to one host differ only in their long keys,
/// so the name of a push depends on everything but its login.
fn default_name(it: &Definition, streams: &Streams, endpoints: &[Endpoint]) -> String {
    let secrets = it.urls.iter().chain([&it.key]).map(|it| it.expose().trim());
    let secrets = secrets.filter(|_| it.kind == Kind::Push);
    let secrets = secrets.map(|text| {
        let login = model::url::Url::parse(text).and_then(|url| url.login);
        login.map_or(text, |login| {
            text.split_once(&format!("{login}@")).unwrap_or_default().1
        })
    });
    let texts = [it.kind.name(), &streams.text].into_iter().chain(secrets);
    let host = endpoints.first().map(|it| it.host.name.as_str());
    let host = host.filter(|host| is_name(host) && host.len() + 7 <= NAME_MAX);
    format!(
        "{}-{:06x}",
        host.unwrap_or(it.kind.name()),
        fingerprint(texts) >> 8
    )
}

impl Streams {
    pub(crate) fn all() -> Self {
        Self {
            text: "*".to_owned(),
            pattern: "*".parse().ok(),
        }
    }

    /// Whether it includes the stream with this path.
    #[must_use]
    pub fn has(&self, path: &str) -> bool {
        self.pattern
            .as_ref()
            .map_or(self.text == path, |it| it.has(path))
    }

    /// The path, if it is one stream.
    #[must_use]
    pub fn only(&self) -> Option<&str> {
        self.pattern.is_none().then_some(&self.text)
    }

    /// Of several rules that match a stream, the one with the greatest value applies.
    #[must_use]
    pub fn precedence(&self) -> impl Ord + use<> {
        (self.pattern.is_none(), self.text.len())
    }

    /// As it is written.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl TryFrom<String> for Streams {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        let expected = "a stream such as live/a, or a pattern such as live/*";
        let text = text.trim().trim_matches('/');
        let key =
            |path: &str| StreamKey::at_path(VhostName::default_vhost(), path).map_err(|_| expected);
        if text.contains('/') && !text.contains('*') {
            return Ok(Self {
                // Viewers can ask only for the canonical name.
                text: access::spelling::canonical(key(text)?).path(),
                pattern: None,
            });
        }
        key(&format!("{text}/a"))?;
        Ok(Self {
            text: text.to_owned(),
            pattern: Some(text.parse().map_err(|()| expected)?),
        })
    }
}

impl From<Streams> for String {
    fn from(streams: Streams) -> Self {
        streams.text
    }
}
