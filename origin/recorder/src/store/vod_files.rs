//! MP4 and FLV files that people have put into `vod.folder` or into the folder of an application, as recordings.
//!
//! Files stay as they are: [`VodFile`] makes the segments when edges read them. Indexes are kept while they are used.
//!
//! These folders may overlap with those of recordings. No segment and no [exported file](exports) is a VOD file.

use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use model::StreamKey;
use node::budget::Budget;
use origin_config::{Config, exports};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use recording::limits::{MOOF_BYTES_MAX, MOOV_BYTES_MAX, VOD_FILES_BYTES};
use recording::vod::{APP, Unplayable, VodFile, flv, mp4};
use recording::{Segment, spelling};
use rustix::fs::{Advice, fadvise};
use tokio::sync::Semaphore;
use tokio::task::JoinError;
use tracing::{info, warn};

use crate::store::folder::aliases::is_alias;

/// How long the index of a file may take before edges are told to ask again. They wait for 2 s.
const PATIENCE: Duration = Duration::from_millis(1_200);

/// A file that was written a moment ago may not be complete.
const QUIET: Duration = Duration::from_secs(2);

/// Files that are indexed at a time: FLV files are read from the beginning to the end.
const INDEXED: usize = 2;

/// The indexes that are kept take at most one part in so many of the memory limit. They are made between large temporary tables, so
/// each keeps several times its size from being returned to the system.
const VOD_FILES_PART: u64 = 32;

/// With so few expected entries the cache has one shard, so it keeps an index as large as its whole capacity.
const VOD_FILES_EXPECTED: usize = 32;

/// Bytes of an FLV file that are read at a time.
const CHUNK: usize = 1 << 20;

/// The folder. Clones are the same.
#[derive(Clone)]
pub struct VodFiles(Arc<Shelf>);

struct Shelf {
    folder: Option<PathBuf>,
    apps: Option<PathBuf>,
    /// The configured folders of exported files. A read-only folder has no marker.
    exported: Vec<PathBuf>,
    vod_files: Cache<Stamp, Indexed, Weight>,
    indexing: Semaphore,
    /// Bounds the threads that find and read files.
    threads: Arc<Semaphore>,
}

/// A file, as it was at a time.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Stamp {
    path: PathBuf,
    len: u64,
    /// Milliseconds since 1970.
    changed_ms: u64,
}

type Indexed = Result<Arc<VodFile>, Arc<str>>;

#[derive(Clone)]
struct Weight;

impl Weighter<Stamp, Indexed> for Weight {
    fn weight(&self, stamp: &Stamp, vod: &Indexed) -> u64 {
        let vod = vod.as_ref().map_or(0, |vod| vod.weight());
        (vod + stamp.path.as_os_str().len() + size_of::<Stamp>()) as u64
    }
}

/// What the folder has for a name.
#[derive(Clone, Debug)]
pub enum Found {
    /// Nothing.
    Nothing,
    /// A VOD file.
    VodFile(Arc<VodFile>),
    /// A file that cannot be played.
    Unplayable(Arc<str>),
    /// A file that is being read, or written.
    Preparing,
}

impl VodFiles {
    pub fn new(config: &Config) -> Self {
        // The rules were validated.
        let rules = config.record.rules().unwrap_or_default();
        Self(Arc::new(Shelf {
            folder: config.vod.folder.clone(),
            apps: config.apps.folder.clone(),
            exported: rules.folders().map(Path::to_owned).collect(),
            vod_files: Cache::with_weighter(
                VOD_FILES_EXPECTED,
                Budget::of_process(0).cache(VOD_FILES_PART, VOD_FILES_BYTES),
                Weight,
            ),
            indexing: Semaphore::new(INDEXED),
            threads: Arc::new(Semaphore::new(origin_config::limits::file_calls())),
        }))
    }

    /// Looks up the VOD file of a stream. Returns [`Found::Preparing`] if that takes longer than [`PATIENCE`].
    pub async fn find(&self, key: &StreamKey) -> Found {
        let found = tokio::time::timeout(PATIENCE, self.wait_for(key));
        found.await.unwrap_or(Found::Preparing)
    }

    /// Looks up the VOD file of a stream, and waits for its index without a timeout.
    async fn wait_for(&self, key: &StreamKey) -> Found {
        if self.0.apps.is_none() && name(&key.path()).is_none() {
            return Found::Nothing;
        }
        // The task finishes the index even if the edge does not wait.
        let (vod_files, key) = (self.clone(), key.clone());
        let found = node::task::spawn(async move { vod_files.open(key).await });
        found.await.unwrap_or(Found::Nothing)
    }

    async fn open(&self, key: StreamKey) -> Found {
        let shelf = self.0.clone();
        let located = self.on_thread(move || shelf.locate(&key));
        let Ok(Some(stamp)) = located.await else {
            return Found::Nothing;
        };
        if is_new(stamp.changed_ms) {
            return Found::Preparing;
        }
        let indexing = async {
            let _turn = self.0.indexing.acquire().await.map_err(drop)?;
            let stamp = stamp.clone();
            let indexed = node::task::spawn_blocking(move || index(&stamp));
            indexed.await.map_err(drop)
        };
        match self.0.vod_files.get_or_insert_async(&stamp, indexing).await {
            Ok(Ok(vod)) => Found::VodFile(vod),
            Ok(Err(why)) => Found::Unplayable(why),
            Err(()) => Found::Nothing,
        }
    }

    /// Works on files without holding up the runtime.
    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let thread = self.0.threads.clone().acquire_owned().await;
        node::task::spawn_blocking(move || {
            // The work goes on if the caller leaves.
            let _held = thread;
            work()
        })
        .await
    }

    /// The file of a segment; `None` if it is not one of a VOD file.
    pub async fn read(&self, key: &StreamKey, segment: Segment) -> Option<io::Result<Bytes>> {
        let Found::VodFile(vod) = self.wait_for(key).await else {
            return None;
        };
        let range = vod.range(&segment)?;
        let (shelf, key) = (self.0.clone(), key.clone());
        let read = move || {
            let missing = || io::Error::from(io::ErrorKind::NotFound);
            let stamp = shelf.locate(&key).ok_or_else(missing)?;
            let file = File::open(stamp.path)?;
            // The frames are read one by one, which disks do not expect.
            let len = (range.end - range.start).try_into().ok();
            let _ = fadvise(&file, range.start, len, Advice::WillNeed);
            let data = vod.file(&segment, |at, len| {
                let mut part = BytesMut::zeroed(len);
                file.read_exact_at(&mut part, at)?;
                Ok(part)
            })?;
            data.map(|data| data.concat().into()).ok_or_else(missing)
        };
        let read = self.on_thread(read).await;
        Some(read.unwrap_or_else(|error| Err(io::Error::other(error))))
    }
}

impl Shelf {
    fn locate(&self, key: &StreamKey) -> Option<Stamp> {
        let path = key.path();
        let vod = self.folder.as_deref().zip(name(&path));
        let vod = vod.and_then(|(folder, name)| locate(folder, name));
        let found = vod.or_else(|| in_application(self.apps.as_deref()?, key))?;
        let path = found.path.canonicalize().ok()?;
        (!self.is_recording(&path)).then_some(Stamp { path, ..found })
    }

    /// Whether a file has recorded media, whose broadcast decides who may get it. The path must be canonical.
    fn is_recording(&self, real: &Path) -> bool {
        let name = real.file_name().unwrap_or_default().to_string_lossy();
        // A segment that is unfinished or in the trash has a further ending.
        let segment = name.split_inclusive(".flv").next().unwrap_or_default();
        let mut exported = (self.exported.iter()).filter_map(|folder| folder.canonicalize().ok());
        segment.parse::<Segment>().is_ok()
            || exports::marker_for(real).is_some()
            || exported.any(|folder| real.starts_with(folder))
    }
}

/// The file in `APP/streams/INSTANCE`, or in a virtual directory of the application.
fn in_application(apps: &Path, key: &StreamKey) -> Option<Stamp> {
    let (app, path) = (key.at.app.as_str(), key.path());
    let folder = Some(apps.join(app)).filter(|it| !app.starts_with('.') && it.is_dir())?;
    // A path does not say where the instance ends and the name begins.
    let whole = path.strip_prefix(app)?.strip_prefix('/')?;
    let mapped = script::Settings::in_folder(&folder).stream_folders;
    let mut mapped = mapped
        .iter()
        .flat_map(|it| [(it, whole), (it, key.name.as_str())]);
    let found = mapped.find_map(|((prefix, to), name)| {
        let name = match prefix.is_empty() {
            true => name,
            false => name.strip_prefix(prefix.as_str())?.strip_prefix('/')?,
        };
        locate(&folder.join(to), name)
    });
    let streams = folder.join("streams");
    found
        .or_else(|| locate(&streams.join("_definst_"), whole))
        .or_else(|| locate(&streams, whole).filter(|_| whole.contains('/')))
}

/// The name of a VOD file, if this is the path of one.
fn name(path: &str) -> Option<&str> {
    path.strip_prefix(APP)?.strip_prefix('/')
}

/// The file of this name, in any of its [spellings](spelling).
fn locate(folder: &Path, name: &str) -> Option<Stamp> {
    // Hidden files, what is above the folder, and absolute paths, which would replace it.
    let is_outside = |part: &str| part.is_empty() || part.starts_with('.');
    if name.split('/').any(is_outside) {
        return None;
    }
    let mut parts = name.split('/');
    let file = parts.next_back()?;
    let folder = parts.try_fold(folder.to_owned(), |folder, part| {
        let mut names = spelling::of_folder(part).into_iter();
        let name = names.find(|it| folder.join(it).is_dir() && !is_alias(&folder, it))?;
        Some(folder.join(name))
    })?;
    spelling::of_file(file).into_iter().find_map(|name| {
        let path = folder.join(&name);
        let is_meant = |it: &Metadata| it.is_file() && !is_alias(&folder, &name);
        let metadata = fs::metadata(&path).ok().filter(is_meant)?;
        let changed = metadata.modified().ok()?.duration_since(UNIX_EPOCH);
        Some(Stamp {
            path,
            len: metadata.len(),
            changed_ms: millis(changed.unwrap_or_default()),
        })
    })
}

fn is_new(changed_ms: u64) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let age = millis(now.unwrap_or_default()).checked_sub(changed_ms);
    age.is_some_and(|age| age < millis(QUIET))
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn index(stamp: &Stamp) -> Indexed {
    let file = stamp.path.display();
    match read(stamp) {
        Ok(Ok(vod)) => {
            let missing = vod.missing().join(", ");
            if missing.is_empty() {
                info!(%file, "a VOD file is opened");
            } else {
                warn!(%file, missing, "players do not know the codecs of some tracks");
            }
            Ok(Arc::new(vod))
        }
        Ok(Err(why)) => {
            warn!(%file, %why, "a VOD file cannot be played");
            Err(why.to_string().into())
        }
        Err(error) => {
            warn!(%file, %error, "a VOD file cannot be read");
            Err("the file cannot be read".into())
        }
    }
}

fn read(stamp: &Stamp) -> io::Result<Result<VodFile, Unplayable>> {
    let mut file = File::open(&stamp.path)?;
    if !header(&file, 0)?.is_some_and(|first| first.begins_a_file()) {
        return scan(&mut file, stamp.changed_ms);
    }
    let mut at = 0;
    let mut reader = None;
    while let Some(header) = header(&file, at)? {
        let begin = at;
        at = header.len.map_or(stamp.len, |len| at.saturating_add(len));
        let content = |limit| {
            let len = at - begin - header.own;
            let len = usize::try_from(len).ok().filter(|len| *len <= limit);
            let mut content = vec![0; len.unwrap_or_default()];
            file.read_exact_at(&mut content, begin + header.own)?;
            io::Result::Ok(len.map(|_| content))
        };
        if at > stamp.len {
            // It is cut off.
            break;
        }
        let taken = match (&header.name, &mut reader) {
            (b"moov", None) => match content(MOOV_BYTES_MAX)? {
                Some(moov) => mp4::Reader::new(&moov, stamp.len).map(|new| reader = Some(new)),
                None => Err(Unplayable::TooLong),
            },
            (b"moof", Some(reader)) => match content(MOOF_BYTES_MAX)? {
                Some(moof) => reader.handle_fragment(begin, &moof),
                None => Err(Unplayable::TooLong),
            },
            _ => Ok(()),
        };
        if let Err(why) = taken {
            return Ok(Err(why));
        }
        if reader.as_ref().is_some_and(|it| !it.is_fragmented()) {
            break;
        }
    }
    Ok(match reader {
        Some(reader) => reader.finish(stamp.changed_ms),
        None => Err(Unplayable::NoIndex),
    })
}

/// The header of the box at this place; `None` at the end, or if there is none.
fn header(file: &File, at: u64) -> io::Result<Option<mp4::Header>> {
    let mut bytes = [0; 16];
    let mut len = 0;
    while len < bytes.len() {
        match file.read_at(&mut bytes[len..], at.saturating_add(len as u64))? {
            0 => break,
            read => len += read,
        }
    }
    Ok(mp4::Header::read(&bytes[..len]))
}

fn scan(file: &mut File, changed_ms: u64) -> io::Result<Result<VodFile, Unplayable>> {
    let mut scan = flv::Scan::default();
    let mut chunk = vec![0; CHUNK];
    loop {
        let read = file.read(&mut chunk)?;
        if let Err(why) = scan.handle_bytes(&chunk[..read]) {
            return Ok(Err(why));
        }
        if read == 0 {
            return Ok(scan.finish(changed_ms));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endings_have_any_case_and_names_either_normal_form() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("\u{e9}")).unwrap();
        let decomposed = "\u{e9}/Zoe\u{308}.Mov";
        for file in ["GOPR0001.MP4", "a.mp4", "a.MP4", "b.FLV", decomposed] {
            fs::write(folder.path().join(file), "").unwrap();
        }
        for (name, file) in [
            ("GOPR0001", Some("GOPR0001.MP4")),
            ("GOPR0001.mp4", Some("GOPR0001.MP4")),
            ("gopr0001", None),
            ("GOPR0001.mov", None),
            ("a", Some("a.mp4")),
            ("a.MP4", Some("a.MP4")),
            ("b", Some("b.FLV")),
            ("\u{e9}/Zo\u{eb}", Some(decomposed)),
            ("e\u{301}/Zo\u{eb}.MOV", Some(decomposed)),
        ] {
            let found = locate(folder.path(), name).map(|stamp| stamp.path);
            assert_eq!(found, file.map(|it| folder.path().join(it)), "{name}");
        }
    }

    #[test]
    fn names_stay_in_the_folder() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path().join("vod_files");
        fs::create_dir_all(folder.join("a b")).unwrap();
        for file in ["a b/Zoë.mp4", "100%.flv", "../above.flv", ".hidden.flv"] {
            fs::write(folder.join(file), "").unwrap();
        }
        let found = |name: &str| {
            let path = locate(&folder, name)?.path;
            Some(path.strip_prefix(&folder).unwrap().display().to_string())
        };
        for name in ["a b/Zoë.mp4", "a b/Zoë"] {
            assert_eq!(found(name).as_deref(), Some("a b/Zoë.mp4"), "{name}");
        }
        assert_eq!(found("100%").as_deref(), Some("100%.flv"));
        let above = temporary.path().join("above").display().to_string();
        let hidden = [&*above, "../above", "a b/../../above", ".hidden"];
        for name in hidden.into_iter().chain(["a b", "", "/above"]) {
            assert_eq!(found(name), None, "{name}");
        }
    }
}
