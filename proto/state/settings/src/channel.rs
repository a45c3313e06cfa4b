//! A channel is one row: everything that the operator wants for one recurring broadcast. [`request`](crate::request) changes it.

mod settings;
mod state;

pub use access::channel::ChannelName;
use access::channel::Visibility;
use jobs::Definition;
use ledger::tables::{Draft, Tables};
use model::StreamKey;
use serde::{Deserialize, Serialize};

pub use self::settings::{Changes, Settings, line};
use crate::Refusal;
use crate::command::Command;
use crate::issued::{self, Named};
use crate::poster::{Poster, Slot};
use crate::row::{SecretHash, json_table};

/// Channels of a cluster. Each edge has a copy of all.
pub const CHANNELS_MAX: usize = 1_000;

/// Bytes of the jobs in a row, which has at most 64 KiB: about a hundred destinations. Further rules are rows of their own.
const JOBS_BYTES_MAX: usize = 40 << 10;

/// The row of a channel, under its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Channel {
    /// Seconds since 1970.
    pub created: u64,
    /// The texts, the visibility and the other plain settings.
    pub settings: Settings,
    /// The poster, whose file is an [upload](crate::upload).
    pub poster: Option<Poster>,
    /// The picture for a fallback, stored like a poster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub picture: Option<Poster>,
    /// What [`stage`](crate::stage) remembers of the operator's last commands.
    pub cues: Cues,
    /// The stream key.
    pub key: Option<Named>,
    /// Signs the channel's [passes](access::pass). It is random, and exists while the settings allow a CDN.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pass_secret: Option<SecretHash>,
    /// Whether broadcasts are recorded. `None` leaves that to the configuration.
    pub record: Option<Command>,
    /// The destinations, the camera, the qualities and the fallback, in the order of their names.
    pub jobs: Vec<Job>,
    /// The suffixes that [published renditions](crate::rendition) of the channel have had.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suffixes: Vec<String>,
}

json_table!(Channel, "channel-settings");

/// The part of a channel's row that dates the operator's commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cues {
    /// The ID of the last broadcast before the channel went live. Only the end of a later broadcast begins the next rehearsal.
    pub live_after: u64,
    /// When "starting soon" was last requested, in milliseconds since 1970. A new value also restarts a picture that was kicked.
    pub starting_ms: u64,
    /// The epochs of the last encoder, and of the fallback after it, of the broadcast that an operator has ended last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended: Option<(u64, u64)>,
    /// See [`State::holds_encoders`](crate::show::State::holds_encoders).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub holds_encoders: bool,
}

/// What one rule does with a channel's stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The rule with its secrets, but without `streams`.
    pub definition: Definition,
    /// An entry that is older than the last restore only if the job is. Other changes of the row must not start a paused push.
    pub written: u64,
}

impl Channel {
    /// All channels, in the order of their names.
    pub fn all(tables: &Tables) -> impl Iterator<Item = (ChannelName, Self)> {
        let rows = tables.rows::<Self>();
        rows.filter_map(|(name, row)| Some((name.parse().ok()?, row)))
    }

    /// The channel whose own stream this is.
    #[must_use]
    pub fn of(tables: &Tables, stream: &StreamKey) -> Option<Self> {
        tables.get(ChannelName::of(stream)?.as_str()).row
    }

    /// Changes the settings or the cues of a stream's channel, if the stream has one.
    pub(crate) fn edit(draft: &mut Draft<'_>, stream: &StreamKey, change: impl FnOnce(&mut Self)) {
        let Some(name) = ChannelName::of(stream) else {
            return;
        };
        if let Some(mut row) = draft.get::<Self>(name.as_str()) {
            let before = (row.settings.clone(), row.cues);
            change(&mut row);
            if (&row.settings, row.cues) != (&before.0, before.1) {
                draft.put(name.as_str(), Some(&row));
            }
        }
    }

    /// Who may watch.
    #[must_use]
    pub const fn visibility(&self) -> Visibility {
        match self.settings.private {
            true => Visibility::Private,
            false => Visibility::Public,
        }
    }

    /// The image in a slot.
    #[must_use]
    pub const fn image(&self, slot: Slot) -> Option<&Poster> {
        match slot {
            Slot::Poster => self.poster.as_ref(),
            Slot::Picture => self.picture.as_ref(),
        }
    }

    /// The image in the preferred slot, or else the other image.
    #[must_use]
    pub fn any_image(&self, preferred: Slot) -> Option<(Slot, &Poster)> {
        let mut slots = [preferred].into_iter().chain(Slot::ALL);
        slots.find_map(|slot| Some((slot, self.image(slot)?)))
    }

    /// The poster and the picture.
    pub fn images(&self) -> impl Iterator<Item = &Poster> {
        self.poster.iter().chain(&self.picture)
    }

    /// The key that operators are shown as the stream key. If the row has no valid key, that is the oldest other valid key
    /// that stands for the stream.
    #[must_use]
    pub fn stream_key(&self, tables: &Tables, name: &ChannelName, now: u64) -> Option<Named> {
        let path = name.path();
        let is_usable = |it: &Named| it.key.public == path && it.key.is_valid(now);
        self.key.clone().filter(is_usable).or_else(|| {
            let others = issued::separate(tables).filter(is_usable);
            others.min_by_key(|it| it.key.issued)
        })
    }

    /// The part of the row that edges get. The secrets of jobs go only to their workers, so the row names only the destinations that
    /// are off. Only origins record.
    #[must_use]
    pub fn for_edges(mut self) -> Self {
        (self.record, self.settings.keep_seconds) = (None, None);
        self.jobs.retain(|job| job.definition.is_off);
        for job in &mut self.jobs {
            let definition = Definition {
                name: std::mem::take(&mut job.definition.name),
                is_off: true,
                ..Definition::default()
            };
            (job.definition, job.written) = (definition, 0);
        }
        self
    }

    /// A text that changes with the texts, the poster and the latency: the field `revision` of the API.
    #[must_use]
    pub fn revision(&self) -> String {
        self.card_hash().short()
    }

    pub(crate) fn card_hash(&self) -> SecretHash {
        let it = &self.settings;
        let card = (
            &it.title,
            &it.description,
            &it.off_air_text,
            it.low_latency,
            &self.poster,
        );
        SecretHash(access::issued::hash(
            &serde_json::to_string(&card).unwrap_or_default(),
        ))
    }

    /// Returns false if the row has no room for the job.
    pub(crate) fn add_job(&mut self, mut job: Job) -> bool {
        job.definition.streams.clear();
        let all = self.jobs.iter().chain([&job]);
        let fits = all.map(|it| it.definition.encode().len()).sum::<usize>() <= JOBS_BYTES_MAX;
        if fits {
            self.jobs.push(job);
            self.jobs
                .sort_by(|a, b| a.definition.name.cmp(&b.definition.name));
        }
        fits
    }
}

impl Job {
    pub(crate) fn for_stream(mut self, path: String) -> Self {
        self.definition.streams = path;
        self
    }
}

/// The refusal of a request about a channel that does not exist.
#[must_use]
pub fn unknown(name: &str) -> Refusal {
    Refusal::NotFound(format!("there is no channel {name}"))
}
