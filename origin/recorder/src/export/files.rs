//! Files for people: recordings as MP4 or FLV, of a certain length, in a folder (`record.files`, or that of a rule).
//!
//! The origin that carries a publish when a file becomes complete writes it, from the segments of all origins. It notes the file
//! before, and writes it after the next start if it is killed meanwhile. The next origin does not know how far the lost one has
//! come, and makes its last segments again. So it writes their files unless they are in the folder.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, UNIX_EPOCH};

use model::{Epoch, StreamKey, VhostName};
use node::problems::LastError;
use recording::{Content, Entry, Exporter, Format, Segment, Timeline};
use tokio::sync::mpsc;
use tracing::{info, warn};

use crate::ClusterReader;
use crate::export::notices::{Event, Notices};
use origin_config::{Rules, exports};

/// How often it is checked whether a file is complete, in milliseconds of media.
const CHECK_MS: u64 = 60_000;

/// News that wait while a file is written. Each publish sends one in some seconds.
const NEWS_MAX: usize = 10_000;

/// Publishes that are followed. Those that moved to another origin are forgotten when there are more.
const PUBLISHES_MAX: usize = 10_000;

/// What happens to recordings here.
pub(crate) enum News {
    /// A segment was stored.
    Stored(StreamKey, Segment),
    /// A publish is over.
    Ended(StreamKey, Epoch),
}

/// The queue of the task.
#[derive(Clone)]
pub(crate) struct Files {
    rules: Arc<Rules>,
    news: Option<mpsc::Sender<News>>,
}

struct Writer {
    rules: Arc<Rules>,
    /// Notes about files that are being written.
    notes: PathBuf,
    recordings: ClusterReader,
    notices: Notices,
    publishes: BTreeMap<(StreamKey, Epoch), Publish>,
    error: LastError,
}

/// A publish that this origin carries.
struct Publish {
    /// Its first segment here: files that end before it begins are those of another origin.
    first: u64,
    checked_ms: u64,
    /// The next file.
    next: u64,
}

impl Files {
    /// Starts the thread, which ends after its queue. There is none if no rule has a folder.
    pub(crate) fn start(
        rules: Arc<Rules>,
        notes: PathBuf,
        recordings: ClusterReader,
        notices: Notices,
        error: LastError,
    ) -> io::Result<(Self, Option<JoinHandle<()>>)> {
        if !rules.any(|rule| rule.files.folder.is_some()) {
            return Ok((Self { rules, news: None }, None));
        }
        let (news, mut queue) = mpsc::channel(NEWS_MAX);
        let mut writer = Writer {
            rules: rules.clone(),
            notes,
            recordings,
            notices,
            publishes: BTreeMap::new(),
            error,
        };
        // Nothing else waits for this disk.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let thread = std::thread::Builder::new().name("files".into());
        let thread = thread.spawn(move || {
            for folder in writer.rules.folders() {
                // The folder may have files of earlier releases. A failure is reported when a file is written.
                let _ = exports::mark(folder);
            }
            runtime.block_on(async {
                writer.go_on().await;
                while let Some(news) = queue.recv().await {
                    writer.handle(news).await;
                }
            });
        })?;
        let news = Some(news);
        Ok((Self { rules, news }, Some(thread)))
    }

    /// Tells the thread about a stream, if files of it are written.
    pub(crate) fn push(&self, key: &StreamKey, news: impl FnOnce() -> News) {
        if let Some(queue) = &self.news
            && self.rules.of(key).files.folder.is_some()
            && queue.try_send(news()).is_err()
        {
            warn!("the folder for files of recordings is too slow: some files are not written");
        }
    }
}

impl Writer {
    async fn handle(&mut self, news: News) {
        match news {
            News::Stored(key, segment) => {
                if self.publishes.len() >= PUBLISHES_MAX {
                    self.publishes.pop_first();
                }
                let publish = self.publishes.entry((key.clone(), segment.epoch));
                let publish = publish.or_insert(Publish {
                    first: segment.first,
                    checked_ms: segment.time.0,
                    next: 0,
                });
                let every = CHECK_MS.min(self.rules.of(&key).files.length_ms());
                if every > 0 && segment.time.0.saturating_sub(publish.checked_ms) >= every {
                    publish.checked_ms = segment.time.0;
                    self.write_complete(&key, segment.epoch, false).await;
                }
            }
            News::Ended(key, epoch) => {
                self.write_complete(&key, epoch, true).await;
                self.publishes.remove(&(key, epoch));
            }
        }
    }

    /// Writes what is complete of a publish.
    async fn write_complete(&mut self, key: &StreamKey, epoch: Epoch, is_over: bool) {
        let all = self.parts(key, epoch).await;
        let Some(publish) = self.publishes.get_mut(&(key.clone(), epoch)) else {
            return;
        };
        let newest = all.keys().next_back().copied().unwrap_or_default();
        let mut complete = Vec::new();
        for (number, segments) in all {
            let is_own = segments
                .last()
                .is_some_and(|last| last.next >= publish.first);
            if number >= publish.next && is_own && (is_over || number < newest) {
                complete.push((number, segments));
                publish.next = number + 1;
            }
        }
        for (number, segments) in complete {
            self.write_noted(key, epoch, number, &segments).await;
        }
    }

    /// The segments of each file of a publish. They depend on the recording alone.
    async fn parts(&self, key: &StreamKey, epoch: Epoch) -> BTreeMap<u64, Vec<Segment>> {
        let timeline = self.recordings.of_publish(key, epoch).await;
        let length_ms = self.rules.of(key).files.length_ms();
        let mut parts: BTreeMap<u64, Vec<Segment>> = BTreeMap::new();
        for entry in timeline.entries() {
            let number = entry.position_ms.checked_div(length_ms);
            let part = parts.entry(number.unwrap_or_default()).or_default();
            part.push(entry.segment);
        }
        parts
    }

    async fn write_noted(&self, key: &StreamKey, epoch: Epoch, number: u64, segments: &[Segment]) {
        let note = self.notes.join(format!("{}-{number}", epoch.0));
        let noted =
            node::private::create_folders(&self.notes).and_then(|()| fs::write(&note, key.path()));
        if let Err(error) = noted {
            warn!(stream = %key, %error, "cannot note that a file is written");
        }
        match self.write_all(key, epoch, segments).await {
            Ok(()) => self.error.set(None),
            Err(_) if self.recordings.has_deleted(key, segments).await => {
                info!(stream = %key, "a recording was deleted or replaced before its file was written");
            }
            Err(error) => {
                warn!(stream = %key, %error, "cannot write a file of a recording");
                let cause = format!("The last file of a recording could not be written: {error}.");
                self.error.set(Some(cause));
            }
        }
        let _ = fs::remove_file(note);
    }

    /// Writes the files that this origin was writing when it was killed.
    async fn go_on(&self) {
        let notes = fs::read_dir(&self.notes).into_iter().flatten().flatten();
        for note in notes.map(|note| note.path()) {
            let name = note.file_name().and_then(|name| name.to_str());
            let numbers = name.and_then(|name| name.split_once('-'));
            let numbers = numbers.and_then(|(epoch, number)| {
                Some((Epoch(epoch.parse().ok()?), number.parse::<u64>().ok()?))
            });
            let path = fs::read_to_string(&note).unwrap_or_default();
            let key = StreamKey::at_path(VhostName::default_vhost(), &path);
            if let (Some((epoch, number)), Ok(key)) = (numbers, key)
                && let Some(segments) = self.parts(&key, epoch).await.remove(&number)
            {
                self.write_noted(&key, epoch, number, &segments).await;
            }
            let _ = fs::remove_file(note);
        }
    }

    /// Writes the file of these segments, or several if a codec changes in a way that MP4 cannot follow.
    async fn write_all(
        &self,
        key: &StreamKey,
        epoch: Epoch,
        segments: &[Segment],
    ) -> io::Result<()> {
        let settings = &self.rules.of(key).files;
        // The configuration may have changed since the file was noted.
        let Some(folder) = &settings.folder else {
            return Ok(());
        };
        let path = |began| folder.join(settings.name_of(&key.path(), epoch, began));
        let format = match path(0).extension() {
            Some(ending) if ending == "flv" => Format::Flv,
            Some(_) | None => Format::Mp4,
        };
        let timeline = Timeline::new(segments.iter().copied());
        let mut exporter = Exporter::new(format);
        for entry in timeline.entries() {
            exporter.push(entry, &self.content(key, entry).await?);
        }
        let export = exporter.finish();
        if export.files.is_empty() {
            let why = format!("{}: use a name with .flv", export.refusal());
            return Err(io::Error::other(why));
        }
        fs::create_dir_all(folder)?;
        exports::mark(folder)?;
        for file in &export.files {
            let began = file.reels.first().map_or(0, |it| it.entry.segment.wall_ms);
            // Without a path, another origin has written it, or does.
            let Some(path) = self.write(key, file, &path(began), began).await? else {
                continue;
            };
            info!(stream = %key, file = %path.display(), "file written");
            if let Some(omitted) = export.omissions() {
                warn!(stream = %key, file = %path.display(), omitted, "the MP4 file lacks tracks: a name with .flv keeps them");
            }
            self.notices.push(key, epoch, Event::File(Arc::from(path)));
        }
        Ok(())
    }

    /// Writes a file, unless it is there. It has its name only when it is whole.
    async fn write(
        &self,
        key: &StreamKey,
        file: &recording::File,
        path: &Path,
        began: u64,
    ) -> io::Result<Option<PathBuf>> {
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder)?;
            // A symbolic link may lead out of the configured folder.
            exports::mark(folder)?;
        }
        let unfinished = path.with_added_extension("part");
        let out = File::options()
            .create(true)
            .write(true)
            .truncate(false)
            .open(&unfinished)?;
        if matches!(out.try_lock(), Err(TryLockError::WouldBlock)) {
            return Ok(None);
        }
        let free = match free(path, file.len(), began) {
            Ok(Some(free)) => free,
            none => {
                let _ = fs::remove_file(&unfinished);
                return none;
            }
        };
        let written = self.fill(&out, key, file).await;
        let named = written.and_then(|()| fs::rename(&unfinished, &free));
        if named.is_err() {
            let _ = fs::remove_file(&unfinished);
        }
        named.map(|()| Some(free))
    }

    async fn fill(&self, out: &File, key: &StreamKey, file: &recording::File) -> io::Result<()> {
        out.set_len(0)?;
        let mut buffer = BufWriter::new(out);
        buffer.write_all(&file.head)?;
        for reel in &file.reels {
            let body = file.body(reel, &self.content(key, &reel.entry).await?);
            let body = body.ok_or_else(|| io::Error::other("a segment has changed"))?;
            for part in body.parts {
                buffer.write_all(&part)?;
            }
        }
        buffer.flush()?;
        out.sync_all()
    }

    async fn content(&self, key: &StreamKey, entry: &Entry) -> io::Result<Content> {
        let content = self.recordings.reader().content(key, &entry.segment).await;
        content.map_err(io::Error::other)
    }
}

/// The name of a new file. If there is another file with it, the new one gets a number. `None` if it is the same file: it has
/// this length, and was written after the recording `began`, in milliseconds since 1970.
fn free(path: &Path, len: u64, began: u64) -> io::Result<Option<PathBuf>> {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let ending = path.extension().unwrap_or_default().to_string_lossy();
    let began = UNIX_EPOCH + Duration::from_millis(began);
    let mut free = path.to_owned();
    for number in 2.. {
        match fs::metadata(&free) {
            Ok(other) if other.len() == len && other.modified()? >= began => return Ok(None),
            Ok(_) => free = path.with_file_name(format!("{stem}-{number}.{ending}")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => break,
            Err(error) => return Err(error),
        }
    }
    Ok(Some(free))
}

/// How long a shutdown waits for files.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(15);
