//! The tables `record` and `vod` of the configuration.

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use access::Pattern;
use model::{Epoch, StreamKey};
use node::config::{Invalid, Secret, Validate};
use serde::{Deserialize, Serialize};

/// Recordings of streams.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Record {
    /// Whether a stream is recorded if its publisher asks for that, with the publish type `record` or `append`. `record` replaces the
    /// stream's recording, except on a channel. `append` continues it, and `appendWithGap` keeps the length of the pause.
    pub on_request: bool,
    /// Streams that are always recorded. A channel has a setting of its own, and this list only decides how a new channel begins.
    pub streams: Vec<String>,
    /// The folder of the recordings; by default `recordings` in the data folder. On a disk that ignores letter case, two streams
    /// whose names differ only in case cannot both be recorded.
    #[serde(deserialize_with = "node::config::path")]
    pub folder: Option<PathBuf>,
    /// An [object store](docs/storage.md#object-storage) for all recordings, as `s3://BUCKET/PREFIX`. Credentials and other settings
    /// come from the usual variables, such as `AWS_ACCESS_KEY_ID`. `AWS_REGION` names the region, `AWS_ENDPOINT_URL` another service
    /// than Amazon's, and `AWS_CA_BUNDLE` a PEM file with its roots. `record.max_age` and `record.max_size` do not apply to the
    /// bucket, and a channel's `--keep` is refused, so use a lifecycle rule. A recorded hour takes about 600 PUT requests, and a
    /// played hour 600 GET requests for each edge. Segments whose upload fails stay in the folder.
    pub store: Option<String>,
    /// The URL of the recording webhook, which Selvage calls when a recording begins and when it is complete. The body is JSON with
    /// `event` (`begin`, `done` or `file`), `stream` and `publish`. `done` adds `file`, `began`, `milliseconds` and `bytes`, and the
    /// event `file` has the path and `bytes` of a written file. A failed request is repeated for half a minute. After the failure of
    /// an origin, an event may come twice, or `done` may not come.
    pub notify_url: Option<Secret>,
    /// [MP4 or FLV files](docs/recordings.md#write-files-automatically) that origins make from recordings.
    pub files: Files,
    /// How many origins keep each recording segment. The default is 2 if there are at least three origins and no
    /// `record.store`, and otherwise 1.
    pub copies: Option<NonZeroU64>,
    /// How long an origin may be away before the other origins replace its copies. Copies are made only while twice
    /// `record.keep_free` stays free.
    #[serde(with = "node::config::duration")]
    pub repair_after: Duration,
    /// How long deleted and replaced segments stay in the [trash](docs/storage.md#the-trash). `0s` removes them at once. A folder's
    /// trash is emptied earlier when less than twice `record.keep_free` is free.
    #[serde(with = "node::config::retention")]
    pub keep_trash: Duration,
    /// The bytes per second at which an origin reads its segments again to
    /// [verify](docs/storage.md#recordings-are-missing-or-damaged) them. `0` turns this off. The default reads a terabyte in 35
    /// hours. Segments in a bucket are not read again.
    #[serde(with = "node::config::bytes")]
    pub scrub_rate: u64,
    /// The longest pause between two publishes that still count as [one
    /// broadcast](docs/recordings.md#where-a-broadcast-begins-and-ends). With `0s`, each publish is a broadcast of its own.
    #[serde(with = "node::config::duration")]
    pub session_gap: Duration,
    /// The space that must stay free on the disk. With less, nothing is recorded.
    #[serde(with = "node::config::bytes")]
    pub keep_free: u64,
    /// The age at which recording segments are removed, such as `90d`, `6months` or `30min`. `0s` keeps them forever. A segment
    /// must be that old both by its name and by its file's modification time, so a wrong clock at an edge removes nothing early.
    #[serde(with = "node::config::retention")]
    pub max_age: Duration,
    /// The maximum size of all recordings at this origin. `0` means no limit. At the limit, the origin records nothing and takes no
    /// copies, as with a [full disk](docs/storage.md#the-disk-is-full-or-fails). The trash gets only the space that recordings leave.
    #[serde(with = "node::config::bytes")]
    pub max_size: u64,
    /// [Other settings for some streams](docs/recordings.md#record-streams-without-a-channel). The first entry that matches a stream
    /// applies. Keys that an entry does not set are taken from the table `record`. All origins need the same list.
    pub rules: Vec<RuleSettings>,
    /// Whether `streams` does not apply to stored channels that have no setting of their own. Origins of 0.5.0 and earlier wrote such
    /// channels, and had an empty list by default.
    #[serde(skip)]
    pub spares_undecided: bool,
}

impl Default for Record {
    fn default() -> Self {
        Self {
            on_request: true,
            streams: vec!["live/*".to_owned()],
            folder: None,
            store: None,
            notify_url: None,
            files: Files::default(),
            copies: None,
            repair_after: Duration::from_secs(120),
            keep_trash: Duration::from_secs(86_400),
            scrub_rate: 8 << 20,
            session_gap: Duration::from_secs(300),
            keep_free: 1 << 30,
            max_age: Duration::ZERO,
            max_size: 0,
            rules: Vec::new(),
            spares_undecided: false,
        }
    }
}

impl Record {
    /// The streams of `streams`.
    ///
    /// # Errors
    /// One of the patterns is invalid.
    pub fn patterns(&self) -> Result<Vec<Pattern>, Invalid> {
        patterns(&self.streams)
    }

    /// The [rules](Self::rules) for stored channels that have no setting of their own.
    ///
    /// # Errors
    /// Those of [`Self::rules`].
    pub fn rules_for_undecided(&self) -> Result<Rules, Invalid> {
        let mut record = self.clone();
        record.streams.retain(|_| !self.spares_undecided);
        record.rules()
    }

    /// How each stream is recorded.
    ///
    /// # Errors
    /// The first value of `streams`, `files` or `rules` that makes no sense.
    pub fn rules(&self) -> Result<Rules, Invalid> {
        let others = Rule {
            is_recorded: false,
            max_age: self.max_age,
            files: self.files.clone(),
        };
        let listed = Rule {
            is_recorded: true,
            ..others.clone()
        };
        let streams = self.patterns()?;
        self.files
            .validate()
            .map_err(|invalid| invalid.within("files"))?;
        let rules = self.rules.iter().enumerate().map(|(index, settings)| {
            let rule = settings.rule(&listed);
            rule.map_err(|invalid| invalid.within(&format!("rules.{index}")))
        });
        let mut about = rules.collect::<Result<Vec<_>, _>>()?;
        about.push((streams, listed));
        Ok(Rules { about, others })
    }
}

fn patterns(streams: &[String]) -> Result<Vec<Pattern>, Invalid> {
    let parse = |text: &String| {
        let expected = "a stream, or a pattern such as live/*";
        let pattern = text.parse();
        pattern.map_err(|()| Invalid::new("streams", format!("{text:?}"), expected))
    };
    streams.iter().map(parse).collect()
}

/// How some streams are recorded. What is absent is taken from [`Record`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RuleSettings {
    /// The streams of this entry, such as `live/cam*`. These streams are always recorded.
    pub streams: Vec<String>,
    /// Replaces `record.max_age` for these streams.
    pub max_age: Option<Retention>,
    /// The files that origins make from the recordings of an entry's streams.
    pub files: RuleFiles,
}

/// Files of the recordings of some streams. What is absent is taken from [`Files`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RuleFiles {
    /// Replaces `record.files.folder`.
    #[serde(deserialize_with = "node::config::path")]
    pub folder: Option<PathBuf>,
    /// Replaces `record.files.length`.
    pub length: Option<Time>,
    /// Replaces `record.files.name`.
    pub name: Option<String>,
}

/// A duration that may be absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Time(#[serde(with = "node::config::duration")] pub Duration);

/// A time after which recordings are removed, and which may be absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Retention(#[serde(with = "node::config::retention")] pub Duration);

impl RuleSettings {
    /// The streams, and the rule for them.
    fn rule(&self, listed: &Rule) -> Result<(Vec<Pattern>, Rule), Invalid> {
        if self.streams.is_empty() {
            let expected = "at least one stream, or a pattern such as live/*";
            return Err(Invalid::new("streams", "[]", expected));
        }
        let files = self.files.over(&listed.files);
        let rule = Rule {
            is_recorded: true,
            max_age: self.max_age.map_or(listed.max_age, |Retention(age)| age),
            files: files.map_err(|invalid| invalid.within("files"))?,
        };
        Ok((patterns(&self.streams)?, rule))
    }
}

impl RuleFiles {
    fn over(&self, all: &Files) -> Result<Files, Invalid> {
        let files = Files {
            folder: self.folder.clone().or_else(|| all.folder.clone()),
            length: self.length.map_or(all.length, |Time(length)| length),
            name: self.name.clone().unwrap_or_else(|| all.name.clone()),
        };
        files.validate()?;
        if files.folder.is_none() && *self != Self::default() {
            let expected = "a folder for these files, here or as record.files.folder";
            return Err(Invalid::new("folder", "absent", expected));
        }
        Ok(files)
    }
}

/// How a stream is recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    /// Whether it is recorded though nobody asks for it.
    pub is_recorded: bool,
    /// The age from which its recording is removed; 0 keeps it.
    pub max_age: Duration,
    /// Files of its recording.
    pub files: Files,
}

/// The rules for all streams.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    /// The first one that names a stream counts.
    about: Vec<(Vec<Pattern>, Rule)>,
    /// For streams that none of them names.
    others: Rule,
}

impl Rules {
    /// The rule for a stream.
    pub fn of(&self, key: &StreamKey) -> &Rule {
        let path = key.path();
        let names = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.has(&path));
        let found = self.about.iter().find(|(patterns, _)| names(patterns));
        found.map_or(&self.others, |(_, rule)| rule)
    }

    /// The folders that files are written to.
    pub fn folders(&self) -> impl Iterator<Item = &std::path::Path> {
        let rules = self.about.iter().map(|(_, rule)| rule);
        let all = rules.chain([&self.others]);
        all.filter_map(|rule| rule.files.folder.as_deref())
    }

    /// Whether this holds for the rule of any stream.
    pub fn any(&self, holds: impl FnMut(&Rule) -> bool) -> bool {
        let rules = self.about.iter().map(|(_, rule)| rule);
        rules.chain([&self.others]).any(holds)
    }
}

/// The bucket and the prefix of `s3://BUCKET/PREFIX`.
pub fn parse_store(address: &str) -> Option<(&str, &str)> {
    let rest = address.strip_prefix("s3://")?;
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    (!bucket.is_empty() && bucket.bytes().all(is_plain)).then_some((bucket, prefix))
}

pub(super) fn is_address(url: &str) -> bool {
    let url = reqwest::Url::parse(url);
    url.is_ok_and(|url| ["http", "https"].contains(&url.scheme()) && url.has_host())
}

impl Validate for Record {
    fn validate(&self) -> Result<(), Invalid> {
        self.rules()?;
        let url = self.notify_url.as_ref();
        if url.is_some_and(|url| !is_address(url.expose())) {
            // It may contain a password.
            let expected = "an address such as http://127.0.0.1:8000/recorded";
            return Err(Invalid::new("notify_url", "another address", expected));
        }
        match &self.store {
            Some(address) if parse_store(address).is_none() => {
                // It may contain a password.
                let expected = "an address such as s3://BUCKET/PREFIX";
                Err(Invalid::new("store", "another address", expected))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// MP4 or FLV files of recordings, which origins write when they are complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Files {
    /// The folder for the files. Without a folder, no files are written. Each file is written by one origin, so use a shared folder
    /// in a cluster. No file is overwritten: if the name is taken, the new file gets a number. The folder gets the file
    /// `.selvage-private`, below which no file is played as a VOD file.
    #[serde(deserialize_with = "node::config::path")]
    pub folder: Option<PathBuf>,
    /// The length of each file, at least `10s`. `0s` makes one file of each publish.
    #[serde(with = "node::config::duration")]
    pub length: Duration,
    /// The name of each file, which must end with `.mp4` or `.flv`. `{stream}`, `{date}`, `{time}` and `{publish}` are
    /// replaced.
    pub name: String,
}

impl Default for Files {
    fn default() -> Self {
        Self {
            folder: None,
            length: Duration::ZERO,
            name: "{stream}/{date} {time}.mp4".into(),
        }
    }
}

impl Files {
    /// [`Self::length`] in milliseconds.
    pub fn length_ms(&self) -> u64 {
        u64::try_from(self.length.as_millis()).unwrap_or(u64::MAX)
    }

    /// The name of a file that began at this time: milliseconds since 1970.
    pub fn name_of(&self, stream: &str, publish: Epoch, began_ms: u64) -> String {
        let (date, time) = model::date::date_and_time(Duration::from_millis(began_ms));
        let name = self.name.replace("{date}", &date).replace("{time}", &time);
        let name = name.replace("{publish}", &publish.0.to_string());
        name.replace("{stream}", stream)
    }

    fn validate(&self) -> Result<(), Invalid> {
        let is_inside = !self.name.starts_with('/') && self.name.split('/').all(|it| it != "..");
        let has_format = [".mp4", ".flv"].iter().any(|it| self.name.ends_with(it));
        if !is_inside || !has_format || self.name.contains('\0') {
            let expected = "a name below the folder that ends with .mp4 or .flv";
            return Err(Invalid::new("name", format!("{:?}", self.name), expected));
        }
        if !self.length.is_zero() && self.length < Duration::from_secs(10) {
            let length = node::config::format_duration(self.length);
            return Err(Invalid::new("length", length, "at least 10s, or 0"));
        }
        Ok(())
    }
}

/// MP4 and FLV files that are played as recordings are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Vod {
    /// The folder with the files. Every edge plays the file `film.mp4` as `rtmp://HOST/vod/mp4:film.mp4`. One origin with a file is
    /// enough; copies with the same time of change (`cp -p`) survive the loss of an origin. An access rule for one file needs a
    /// pattern such as `vod/talk*`, because players may add `.mp4`. Encrypted files, and files with repeated or reordered parts, are
    /// refused.
    #[serde(deserialize_with = "node::config::path")]
    pub folder: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    use model::VhostName;
    use node::config::Sources;

    use super::*;
    use crate::Config;

    #[test]
    fn names_of_files_have_the_time_and_the_stream() {
        let files = Files {
            name: "{date}/{stream}-{publish}.flv".into(),
            ..Files::default()
        };
        assert_eq!(
            files.name_of("live/{time}", Epoch(7), 0),
            "1970-01-01/live/{time}-7.flv"
        );
        files.validate().unwrap();
        for name in ["/a.mp4", "../a.mp4", "a/../../b.mp4", "a.mkv", ""] {
            let files = Files {
                name: name.into(),
                ..Files::default()
            };
            assert_eq!(files.validate().unwrap_err().key, "name", "{name}");
        }
    }

    fn load(record: &str) -> Result<Record, String> {
        let sources = Sources::new().text("origin.toml", record);
        let loaded = sources.load::<Config>();
        loaded
            .map(|loaded| loaded.value.record)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_first_rule_that_names_a_stream_counts() {
        let record = load(
            "[record]
            streams = ['live/*']
            max_age = '30d'
            files.length = '10m'

            [[record.rules]]
            streams = ['live/cam*', 'yard']
            max_age = '7d'

            [[record.rules]]
            streams = ['live/cam7', 'lectures/*']
            max_age = '0s'
            files.folder = '/archive'
            files.name = '{stream}/{date}.flv'",
        );
        let rules = record.unwrap().rules().unwrap();
        let day = Duration::from_secs(86_400);
        for (path, is_recorded, max_age, folder) in [
            ("live/a", true, 30 * day, None),
            ("live/cam7", true, 7 * day, None),
            ("yard/gate", true, 7 * day, None),
            ("lectures/7", true, Duration::ZERO, Some("/archive")),
            ("chat/a", false, 30 * day, None),
        ] {
            let key = StreamKey::at_path(VhostName::default_vhost(), path).unwrap();
            let rule = rules.of(&key);
            assert_eq!(rule.is_recorded, is_recorded, "{path}");
            assert_eq!(rule.max_age, max_age, "{path}");
            assert_eq!(rule.files.folder, folder.map(PathBuf::from), "{path}");
            assert_eq!(rule.files.length_ms(), 600_000, "{path}");
            let has_own_name = rule.files.name == "{stream}/{date}.flv";
            assert_eq!(has_own_name, folder.is_some(), "{path}");
        }
    }

    #[test]
    fn wrong_values_of_rules_are_refused_with_their_keys() {
        for (rule, key, expected) in [
            ("max_age = '7d'", "streams", "at least one stream"),
            ("streams = ['/']", "streams", "live/*"),
            ("streams = ['a']\nmax_age = '7'", "max_age", "a duration"),
            ("streams = ['a']\nmax_age = 7", "max_age", "a duration"),
            ("streams = ['a']\nmax_age = '6m'", "max_age", "6months"),
            (
                "streams = ['a']\nfiles.folder = ''",
                "files.folder",
                "the path of a",
            ),
            (
                "streams = ['a']\nfiles.folder = 'f'\nfiles.length = '1s'",
                "files.length",
                "at least 10s",
            ),
            (
                "streams = ['a']\nfiles.folder = 'f'\nfiles.name = '../a.mp4'",
                "files.name",
                "below the folder",
            ),
            (
                "streams = ['a']\nfiles.length = '1h'",
                "files.folder",
                "a folder for these files",
            ),
            ("streams = ['a']\nmaxage = '7d'", "maxage", "max_age"),
        ] {
            let first = "[[record.rules]]\nstreams = ['live/a']";
            let refusal = load(&format!("{first}\n[[record.rules]]\n{rule}")).unwrap_err();
            let key = format!("`record.rules.1.{key}`");
            assert!(refusal.contains(&key), "{rule}: {refusal}");
            assert!(refusal.contains(expected), "{rule}: {refusal}");
        }
    }

    #[test]
    fn a_retention_in_minutes_or_months_must_say_which() {
        for key in ["max_age", "keep_trash"] {
            let set = |time: &str| load(&format!("record.{key} = '{time}'"));
            for time in ["6m", "6M", "6 m", "1y 6m", "6m1d", "1.5m"] {
                let refusal = set(time).unwrap_err();
                assert!(refusal.contains("write 6min or 6months"), "{refusal}");
            }
            assert_eq!(set("6min").unwrap(), set("360s").unwrap());
            assert_eq!(set("1month").unwrap(), set("2630016s").unwrap());
        }
    }

    #[test]
    fn addresses_of_object_stores_are_those_of_other_tools() {
        for (address, expected) in [
            ("s3://recordings", Some(("recordings", ""))),
            ("s3://my.bucket-1/a/b/", Some(("my.bucket-1", "a/b/"))),
            ("s3:///a", None),
            ("s3://", None),
            ("recordings", None),
            ("https://s3.eu-west-1.amazonaws.com/recordings", None),
            ("s3://key:secret@bucket/a", None),
        ] {
            assert_eq!(parse_store(address), expected, "{address}");
        }
    }
}
