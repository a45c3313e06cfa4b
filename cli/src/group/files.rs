//! `selvage group share` and `selvage group fetch`: files as objects of a group.
//!
//! Object 0 describes the file. The objects behind it have the hashes of its pieces, and those behind them the
//! pieces. So each piece is checked when it arrives.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{GroupEvent, GroupSpec, NetGroup, NetGroupEvents, Value};
use sha2::{Digest as _, Sha256};

use super::{Entrance, Joined, check_enabled, refused};
use crate::peer::say;
use crate::remote::seconds;
use cli_exit::{self as exit, Failure};

/// Share a file with all members of a group that want it.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = exit::HELP)]
pub(crate) struct Share {
    /// The groupspec, from `selvage group make`. A group has one file.
    #[arg(value_name = "GROUPSPEC")]
    spec: GroupSpec,
    /// The file.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    entrance: Entrance,
}

/// Get the file that a member of a group shares. What has arrived is shared at once.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = exit::HELP)]
pub(crate) struct Fetch {
    /// The groupspec, from `selvage group make`.
    #[arg(value_name = "GROUPSPEC")]
    spec: GroupSpec,
    /// Where to write the file.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    entrance: Entrance,
    /// The hash that `selvage group share` prints; any file is accepted without it.
    #[arg(long, value_name = "HASH")]
    hash: Option<String>,
    /// Go on sharing for this many seconds after the file is complete.
    #[arg(long, value_name = "S", default_value = "0", value_parser = seconds)]
    stay: Duration,
}

/// Bytes of a piece.
const PIECE: u64 = 16 * 1024;

/// Hashes in one object.
const HASHES: u64 = 2000;

/// A file: its description, hashes and pieces.
struct Shared {
    file: File,
    path: String,
    size: u64,
    /// The hashes of all pieces, one behind the other.
    hashes: Vec<u8>,
}

impl Shared {
    fn failed(path: &Path, source: io::Error) -> Failure {
        let path = path.display().to_string();
        Failure::File { path, source }
    }

    /// Reads a file.
    fn open(path: &Path) -> Result<Self, Failure> {
        let read = || {
            let file = File::open(path)?;
            let size = file.metadata()?.len();
            let mut shared = Self {
                file,
                path: path.display().to_string(),
                size,
                hashes: Vec::new(),
            };
            for piece in 0..shared.pieces() {
                let bytes = shared.read(piece)?;
                shared.hashes.extend(Sha256::digest(&bytes));
            }
            Ok(shared)
        };
        read().map_err(|source| Self::failed(path, source))
    }

    const fn pieces(&self) -> u64 {
        self.size.div_ceil(PIECE)
    }

    const fn lists(&self) -> u64 {
        self.pieces().div_ceil(HASHES)
    }

    /// The number of objects.
    const fn objects(&self) -> u64 {
        1 + self.lists() + self.pieces()
    }

    fn read(&self, piece: u64) -> io::Result<Vec<u8>> {
        let at = piece * PIECE;
        let len = PIECE.min(self.size.saturating_sub(at));
        let mut bytes = vec![0; usize::try_from(len).unwrap_or_default()];
        self.file.read_exact_at(&mut bytes, at)?;
        Ok(bytes)
    }

    /// The hash of the whole: that of all hashes.
    fn hash(&self) -> String {
        hex::encode(Sha256::digest(&self.hashes))
    }

    fn list(&self, list: u64) -> Vec<u8> {
        let lists = self
            .hashes
            .chunks(usize::try_from(HASHES * 32).unwrap_or(usize::MAX));
        let at = usize::try_from(list).unwrap_or(usize::MAX);
        lists
            .into_iter()
            .nth(at)
            .map(<[u8]>::to_vec)
            .unwrap_or_default()
    }

    /// An object, for another member.
    fn object(&self, index: u64) -> io::Result<Vec<u8>> {
        match index.checked_sub(1) {
            None => {
                let description = Value::object([
                    ("size", Value::from(self.size as f64)),
                    ("hash", self.hash().as_str().into()),
                ]);
                let written = amf::amf0::write_all(&[description]);
                written
                    .map(|bytes| bytes.to_vec())
                    .map_err(io::Error::other)
            }
            Some(list) if list < self.lists() => Ok(self.list(list)),
            Some(index) => self.read(index - self.lists()),
        }
    }

    async fn answer(&self, group: &NetGroup, event: &GroupEvent) -> Result<(), Failure> {
        if let GroupEvent::ObjectRequested { peer, index } = event {
            match self.object(*index) {
                Ok(object) => {
                    group
                        .write_requested_object(*peer, *index, object.into())
                        .await?;
                }
                Err(source) => {
                    group.deny_requested_object(*peer, *index).await?;
                    return Err(Self::failed(Path::new(&self.path), source));
                }
            }
        }
        Ok(())
    }
}

fn check_files(spec: &GroupSpec) -> Result<(), Failure> {
    check_enabled(spec.specifier().object_replication, "files", "--objects")
}

pub(crate) async fn share(flags: &Share) -> Result<(), Failure> {
    check_files(&flags.spec)?;
    let shared = Shared::open(&flags.file)?;
    let Joined {
        nc,
        group,
        mut events,
        ..
    } = flags.entrance.join(&flags.spec).await?;
    group.add_have_objects(0..=shared.objects() - 1).await?;
    say(&format!(
        "sharing {} bytes, hash {}",
        shared.size,
        shared.hash()
    ));
    let mut interrupted = std::pin::pin!(exit::interrupted());
    loop {
        tokio::select! {
            event = events.next() => {
                let event = event?;
                if event == GroupEvent::Rejected {
                    return Err(refused());
                }
                shared.answer(&group, &event).await?;
            }
            interrupted = &mut interrupted => {
                interrupted?;
                return Ok(nc.close().await?);
            }
        }
    }
}

pub(crate) async fn fetch(flags: &Fetch) -> Result<(), Failure> {
    check_files(&flags.spec)?;
    let Joined {
        nc,
        group,
        mut events,
        ..
    } = flags.entrance.join(&flags.spec).await?;
    let description = describe(flags, &group, &mut events).await?;
    let (size, hash) = description;
    // The file gets its name when it is complete.
    let part = PathBuf::from(format!("{}.part", flags.file.display()));
    let failed = |source| Shared::failed(&part, source);
    let mut options = File::options();
    let file = options.read(true).write(true).create(true).truncate(true);
    let file = file.open(&part).map_err(failed)?;
    file.set_len(size).map_err(failed)?;
    let mut shared = Shared {
        file,
        path: part.display().to_string(),
        size,
        hashes: Vec::new(),
    };
    let started = Instant::now();
    hashes(&mut shared, &hash, &group, &mut events, flags).await?;
    let first = 1 + shared.lists();
    let mut missing = shared.pieces();
    if missing > 0 {
        group.add_want_objects(first..=shared.objects() - 1).await?;
    }
    while missing > 0 {
        let event = next(&mut events, flags).await?;
        let GroupEvent::ObjectFetched { index, object } = event else {
            shared.answer(&group, &event).await?;
            continue;
        };
        let piece = index.saturating_sub(first);
        if is_piece(&shared, piece, &object) {
            let written = shared.file.write_all_at(&object, piece * PIECE);
            written.map_err(failed)?;
            group.add_have_objects(index..=index).await?;
            missing -= 1;
        } else {
            group.add_want_objects(index..=index).await?;
        }
    }
    std::fs::rename(&part, &flags.file).map_err(failed)?;
    let took = started.elapsed().as_secs_f64();
    say(&format!("fetched {size} bytes in {took:.1} s, hash {hash}"));
    let until = tokio::time::Instant::now() + flags.stay;
    while let Ok(event) = tokio::time::timeout_at(until, events.next()).await {
        shared.answer(&group, &event?).await?;
    }
    Ok(nc.close().await?)
}

fn is_piece(shared: &Shared, piece: u64, object: &Bytes) -> bool {
    let at = usize::try_from(piece * 32).unwrap_or(usize::MAX);
    let hash = shared.hashes.get(at..).and_then(|rest| rest.get(..32));
    hash == Some(&Sha256::digest(object)[..])
}

/// Waits for the next event, but not forever.
async fn next(events: &mut NetGroupEvents, flags: &Fetch) -> Result<GroupEvent, Failure> {
    let patience = flags.entrance.patience + SLOW;
    let Ok(event) = tokio::time::timeout(patience, events.next()).await else {
        return Err(Failure::Refused("no member sends the file".to_owned()));
    };
    let event = event?;
    if event == GroupEvent::Rejected {
        return Err(refused());
    }
    Ok(event)
}

/// A member may take ten seconds to send an object, before another one is asked.
const SLOW: Duration = Duration::from_secs(20);

/// Gets the size and the hash of the file.
async fn describe(
    flags: &Fetch,
    group: &NetGroup,
    events: &mut NetGroupEvents,
) -> Result<(u64, String), Failure> {
    group.add_want_objects(0..=0).await?;
    loop {
        let GroupEvent::ObjectFetched { index: 0, object } = next(events, flags).await? else {
            continue;
        };
        let values = amf::amf0::read_all(&object).unwrap_or_default();
        let field = |name| values.first().and_then(|value| value.get(name));
        let size = field("size").and_then(Value::as_f64);
        let hash = field("hash").and_then(Value::as_str);
        if let Some((size, hash)) = size.zip(hash)
            && (0.0..=SIZE_MAX).contains(&size)
            && flags.hash.as_deref().is_none_or(|wanted| wanted == hash)
        {
            #[allow(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "it was checked"
            )]
            return Ok((size as u64, hash.to_owned()));
        }
        // Somebody else may have the right one.
        group.add_want_objects(0..=0).await?;
    }
}

/// Bytes of the longest file: its hashes have 200 MB.
const SIZE_MAX: f64 = 1e11;

/// Gets the hashes of all pieces.
async fn hashes(
    shared: &mut Shared,
    hash: &str,
    group: &NetGroup,
    events: &mut NetGroupEvents,
    flags: &Fetch,
) -> Result<(), Failure> {
    let lists = shared.lists();
    let mut found = std::collections::BTreeMap::new();
    if lists > 0 {
        group.add_want_objects(1..=lists).await?;
    }
    loop {
        if found.len() as u64 == lists {
            shared.hashes = found.values().flatten().copied().collect();
            if shared.hashes.len() as u64 == shared.pieces() * 32 && shared.hash() == hash {
                group.add_have_objects(0..=lists).await?;
                return Ok(());
            }
            found.clear();
            group.add_want_objects(1..=lists).await?;
        }
        if let GroupEvent::ObjectFetched { index, object } = next(events, flags).await? {
            found.insert(index, object);
        }
    }
}
