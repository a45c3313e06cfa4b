//! Writes an archive to a file, a bucket or standard output. A file or an object gets its name only when it is whole.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use archive::{Extent, Id, Item, Manifest, Name, Seal, Writer};
use bytes::BytesMut;
use indicatif::{HumanBytes, ProgressBar};
use node::config::Secret;
use object_store::{MultipartUpload, ObjectStoreExt as _};
use tempfile::NamedTempFile;

use super::location::Location;
use super::seal::Key;
use cli_exit::Failure;

/// How the name of a file begins while it is written.
const UNFINISHED: &str = ".selvage-unfinished-";

/// An archive that is being written.
pub(super) struct Output {
    id: Id,
    writer: Writer,
    key: Key,
    seal: Seal,
    sink: Sink,
    /// For messages.
    location: Location,
    progress: ProgressBar,
}

enum Sink {
    /// Only its owner can read it.
    File(NamedTempFile, PathBuf),
    Upload(Upload),
    Stdout,
}

struct Upload {
    upload: Box<dyn MultipartUpload>,
    pending: BytesMut,
    parts: usize,
}

impl Output {
    /// `None` is standard output. A restore will need `token`.
    pub(super) async fn create(
        to: Option<&Location>,
        id: Id,
        token: &Secret,
    ) -> Result<Self, Failure> {
        if let Some(location) = to {
            check_free(location).await?;
        }
        let location = to.cloned();
        let location = location.unwrap_or_else(|| Location::File("standard output".into()));
        let writer = Writer::new(id, node::clock::since_1970().as_secs());
        let writer = writer.map_err(|source| location.failed(source))?;
        let (key, seal) = Key::new(token).map_err(|source| location.failed(source))?;
        let sink = match to {
            Some(Location::File(path)) => {
                let file = create_beside(path).map_err(|source| location.failed(source))?;
                Sink::File(file, path.clone())
            }
            Some(Location::Object { store, key, .. }) => {
                let upload = store.put_multipart(key).await;
                Sink::Upload(Upload {
                    upload: upload.map_err(|why| location.refused(&why))?,
                    pending: BytesMut::new(),
                    parts: 0,
                })
            }
            None if io::stdout().is_terminal() => {
                let why =
                    "standard output is a terminal: redirect it, and use kubectl exec without -t";
                return Err(Failure::Usage(why.to_owned()));
            }
            None => Sink::Stdout,
        };
        let mut this = Self {
            id,
            writer,
            key,
            seal,
            sink,
            location,
            progress: ProgressBar::new_spinner(),
        };
        // With the first bytes, the file can be recognized as left over.
        this.write(|_| Ok(())).await?;
        Ok(this)
    }

    pub(super) const fn id(&self) -> Id {
        self.id
    }

    /// See [`Writer::append`]. A secret entry is sealed.
    pub(super) async fn append(&mut self, name: &Name, content: &[u8]) -> Result<Extent, Failure> {
        let sealed = name.is_secret().then(|| self.key.seal(name, content));
        let sealed = sealed.transpose();
        let sealed = sealed.map_err(|source| self.location.failed(source))?;
        let content = sealed.as_deref().unwrap_or(content);
        self.write(|writer| writer.append(name, content)).await
    }

    /// See [`Writer::list`].
    pub(super) async fn list(&mut self, item: &Item) -> Result<(), Failure> {
        self.write(|writer| writer.list(item)).await
    }

    /// Appends an entry, and lists it.
    pub(super) async fn add(&mut self, name: Name, content: &[u8]) -> Result<(), Failure> {
        let extent = self.append(&name, content).await?;
        self.list(&Item { name, extent }).await
    }

    /// See [`Writer::finish`].
    pub(super) async fn finish(&mut self, manifest: &mut Manifest) -> Result<(), Failure> {
        manifest.seal = Some(self.seal.clone());
        self.write(|writer| writer.finish(manifest)).await
    }

    async fn write<T>(
        &mut self,
        act: impl FnOnce(&mut Writer) -> io::Result<T>,
    ) -> Result<T, Failure> {
        let failed = |source| self.location.failed(source);
        let result = act(&mut self.writer).map_err(failed)?;
        let bytes = self.writer.take();
        match &mut self.sink {
            _ if bytes.is_empty() => return Ok(result),
            Sink::File(file, _) => file.as_file().write_all(&bytes).map_err(failed)?,
            Sink::Stdout => io::stdout().write_all(&bytes).map_err(failed)?,
            Sink::Upload(upload) => {
                let sent = upload.write(&bytes).await;
                sent.map_err(|why| self.location.refused(&why))?;
            }
        }
        self.progress
            .set_message(HumanBytes(self.writer.bytes()).to_string());
        Ok(result)
    }

    /// Makes the finished archive durable, gives it its name, and returns its length.
    pub(super) async fn commit(self) -> Result<u64, Failure> {
        self.progress.finish_and_clear();
        let location = &self.location;
        match self.sink {
            Sink::File(file, path) => persist(file, &path).map_err(|it| location.failed(it))?,
            Sink::Stdout => io::stdout().flush().map_err(|it| location.failed(it))?,
            Sink::Upload(mut upload) => {
                if let Err(failure) = upload.complete(location, self.writer.bytes()).await {
                    upload.abort().await;
                    return Err(failure);
                }
            }
        }
        Ok(self.writer.bytes())
    }

    /// Removes what was written.
    pub(super) async fn abort(self) {
        self.progress.finish_and_clear();
        if let Sink::Upload(upload) = self.sink {
            upload.abort().await;
        }
    }
}

impl Upload {
    /// The size of the next part of a multipart upload. S3 allows 10,000 parts, and each part is buffered in memory. With these
    /// sizes an archive can have 1.7 TB.
    const fn part_bytes(&self) -> usize {
        match self.parts {
            ..2_000 => 16 << 20,
            2_000..4_000 => 64 << 20,
            4_000.. => 256 << 20,
        }
    }

    async fn write(&mut self, bytes: &[u8]) -> object_store::Result<()> {
        self.pending.extend_from_slice(bytes);
        while self.pending.len() > self.part_bytes() {
            self.send(self.part_bytes()).await?;
        }
        Ok(())
    }

    async fn send(&mut self, bytes: usize) -> object_store::Result<()> {
        self.parts += 1;
        let part = self.pending.split_to(bytes).freeze();
        self.upload.put_part(part.into()).await
    }

    async fn complete(&mut self, location: &Location, bytes: u64) -> Result<(), Failure> {
        let refused = |why| location.refused(&why);
        self.send(self.pending.len()).await.map_err(refused)?;
        // Another backup may have taken the name meanwhile.
        check_free(location).await?;
        match self.upload.complete().await {
            // If the response to an attempt that has succeeded is lost, the next attempt finds no upload.
            Err(why) if location.length().await.ok().flatten() != Some(bytes) => Err(refused(why)),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    async fn abort(mut self) {
        // The backup has failed already, and its parts are no object.
        let _ = self.upload.abort().await;
    }
}

async fn check_free(location: &Location) -> Result<(), Failure> {
    match location.length().await? {
        Some(_) => Err(location.unusable(
            "it exists, and a backup replaces no file: choose another name, or name a folder",
        )),
        None => Ok(()),
    }
}

fn folder_of(path: &Path) -> &Path {
    let folder = path.parent().filter(|it| !it.as_os_str().is_empty());
    folder.unwrap_or_else(|| Path::new("."))
}

/// Creates a locked temporary file, and removes those of backups that were killed: they have content, and no lock.
fn create_beside(path: &Path) -> io::Result<NamedTempFile> {
    let folder = folder_of(path);
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let is_left = entry.file_name().to_string_lossy().starts_with(UNFINISHED)
            && entry
                .metadata()
                .is_ok_and(|it| it.is_file() && it.len() > 0)
            && File::open(entry.path()).is_ok_and(|it| it.try_lock().is_ok());
        if is_left {
            // It only takes space.
            let _ = fs::remove_file(entry.path());
        }
    }
    let file = tempfile::Builder::new()
        .prefix(UNFINISHED)
        .tempfile_in(folder)?;
    // On a file system without locks, no other backup gets the lock either.
    let _ = file.as_file().lock();
    Ok(file)
}

fn persist(file: NamedTempFile, path: &Path) -> io::Result<()> {
    file.as_file().sync_all()?;
    file.persist_noclobber(path)?;
    File::open(folder_of(path))?.sync_all()
}
