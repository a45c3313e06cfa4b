//! Reads backups.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use archive::{Base, Extent, Id, Item, Manifest, read};
use bytes::Bytes;
use model::StreamKey;
use recording::Segment;

use super::location::Location;
use cli_exit::{self as exit, Failure};

/// The last second of the year 9999. `humantime` formats no later one.
const TIME_MAX: u64 = 253_402_300_799;

/// A backup whose beginning, end and manifest are verified.
pub(crate) struct Stored {
    pub(crate) location: Location,
    pub(crate) manifest: Manifest,
    length: u64,
}

/// The earlier archives that a backup needs.
#[derive(Default)]
pub(crate) struct Bases {
    pub(crate) found: BTreeMap<Id, Stored>,
    /// Why each of the others cannot be used.
    pub(crate) absent: Vec<String>,
}

impl Stored {
    /// Opens the backup that an argument names. For a folder, that is its newest one.
    pub(crate) async fn find(argument: &str) -> Result<Self, Failure> {
        if argument == "-" {
            let why = "a backup is read by ranges, so it cannot come from standard input";
            return Err(Failure::Usage(why.to_owned()));
        }
        let location = Location::parse(argument)?;
        if !location.is_folder() {
            return Self::open(location).await;
        }
        let newest = location.backups().await?.pop();
        let none = || location.unusable("no backup there is named by its time: name the file");
        Self::open(newest.ok_or_else(none)?).await
    }

    pub(super) async fn open(location: Location) -> Result<Self, Failure> {
        let length = location.length().await?;
        let length = length.ok_or_else(|| location.unusable("there is no such file"))?;
        let head = location.read(0..length.min(read::HEAD_BYTES)).await?;
        read::check_head(&head).map_err(|why| location.unusable(why))?;
        let tail = location
            .read(length.saturating_sub(read::TAIL_BYTES)..length)
            .await?;
        let extent = read::tail(&tail, length).map_err(|why| location.unusable(why))?;
        let mut this = Self {
            location,
            manifest: Manifest::default(),
            length,
        };
        let manifest = read::manifest(&this.content(&extent).await?, extent.archive);
        this.manifest = manifest.map_err(|why| this.location.unusable(why))?;
        Ok(this)
    }

    /// The verified content of an entry of this archive.
    pub(crate) async fn content(&self, extent: &Extent) -> Result<Bytes, Failure> {
        let unusable = |why| self.location.unusable(why);
        let range = read::range(extent, self.length).map_err(unusable)?;
        let bytes = self.location.read(range).await?;
        Ok(bytes.slice(read::content(extent, &bytes).map_err(unusable)?))
    }

    /// The items in a part of the index.
    pub(crate) async fn items(&self, part: &Extent) -> Result<Vec<Item>, Failure> {
        read::items(&self.content(part).await?).map_err(|why| self.location.unusable(why))
    }

    pub(super) fn as_base(&self) -> Base {
        Base {
            id: self.manifest.id,
            name: self.location.name(),
        }
    }
}

impl Bases {
    /// Looks for each base among the `given` backups, and then by its name next to `backup`.
    pub(crate) async fn find(backup: &Stored, given: &[String]) -> Result<Self, Failure> {
        let mut bases = Self::default();
        for argument in given {
            let base = Stored::find(argument).await?;
            bases.found.insert(base.manifest.id, base);
        }
        for Base { id, name } in &backup.manifest.bases {
            if bases.found.contains_key(id) {
                continue;
            }
            let why = match Stored::open(backup.location.sibling(name)).await {
                Ok(base) if base.manifest.id == *id => {
                    bases.found.insert(*id, base);
                    continue;
                }
                Ok(other) => other
                    .location
                    .unusable("this is another backup of the same name"),
                Err(why) if is_lasting(&why) => why,
                Err(why) => return Err(why),
            };
            let why = exit::message(&why);
            bases
                .absent
                .push(format!("an earlier backup is needed: {why}"));
        }
        Ok(bases)
    }
}

/// Whether a failure to read is due to the file, and not to an object store that may answer next time.
pub(crate) const fn is_lasting(failure: &Failure) -> bool {
    matches!(failure, Failure::Unusable { .. } | Failure::File { .. })
}

/// Seconds since 1970, for people.
pub(crate) fn date(seconds: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_secs(seconds.min(TIME_MAX));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// Names a segment with its time, for people.
pub(crate) fn describe(key: &StreamKey, segment: &Segment) -> String {
    let (from, seconds) = (
        date(segment.wall_ms / 1_000),
        segment.duration_ms.div_ceil(1_000),
    );
    format!("{}, {seconds} s from {from} ({segment})", key.path())
}
