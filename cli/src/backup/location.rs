//! Where a backup is: in a file or in a bucket.

use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use std::{fmt, io};

use bytes::Bytes;
use object_store::aws::AmazonS3;
use object_store::path::Path as Key;
use object_store::{ObjectStore as _, ObjectStoreExt as _};

use cli_exit::Failure;

/// The names of backups in a folder begin and end with these, and have the time in between.
const PREFIX: &str = "selvage-";
const ENDING: &str = ".tar";

/// Characters of an error of an object store, which may answer with whole pages.
const ERROR_MAX: usize = 400;

/// A backup, or a folder of backups.
#[derive(Clone)]
pub(crate) enum Location {
    File(PathBuf),
    Object {
        store: Arc<AmazonS3>,
        /// With the scheme and the bucket.
        url: String,
        key: Key,
    },
}

impl Location {
    /// A path, or `s3://BUCKET/KEY`.
    pub(crate) fn parse(text: &str) -> Result<Self, Failure> {
        if text.is_empty() {
            return Err(Failure::Usage("the name of the backup is empty".to_owned()));
        }
        if !text.contains("://") {
            return Ok(Self::File(text.into()));
        }
        // The message does not repeat the URL, which may have a password.
        let refused =
            |why: &dyn fmt::Display| Failure::Usage(format!("the URL of the backup: {why}"));
        let (store, key) = origin::backup::object_store(text).map_err(|why| refused(&why))?;
        Ok(Self::Object {
            store: Arc::new(store),
            url: text.to_owned(),
            key: Key::parse(key).map_err(|why| refused(&why))?,
        })
    }

    pub(crate) fn is_folder(&self) -> bool {
        match self {
            Self::File(path) => path.is_dir() || path.to_string_lossy().ends_with('/'),
            Self::Object { url, key, .. } => url.ends_with('/') || key.as_ref().is_empty(),
        }
    }

    pub(super) fn create_folder(&self) -> Result<(), Failure> {
        let Self::File(path) = self else {
            return Ok(());
        };
        node::private::create_folders(path).map_err(|source| self.failed(source))
    }

    /// The file in this folder for a backup that begins now. Such names sort by time.
    pub(super) fn new_backup(&self) -> Self {
        let time = humantime::format_rfc3339_millis(UNIX_EPOCH + node::clock::since_1970());
        self.join(&format!("{PREFIX}{time}{ENDING}").replace(':', "-"))
    }

    /// The backups in this folder that are named by their time, the oldest first.
    pub(super) async fn backups(&self) -> Result<Vec<Self>, Failure> {
        let mut names: Vec<String> = match self {
            Self::File(path) => {
                let name =
                    |it: io::Result<fs::DirEntry>| Ok(it?.file_name().to_string_lossy().into());
                let names = fs::read_dir(path).and_then(|all| all.map(name).collect());
                names.map_err(|source| self.failed(source))?
            }
            Self::Object { store, key, .. } => {
                let listed = store.list_with_delimiter(Some(key)).await;
                let objects = listed.map_err(|why| self.refused(&why))?.objects;
                let names = objects.iter().filter_map(|it| it.location.filename());
                names.map(str::to_owned).collect()
            }
        };
        let is_backup = |name: &str| {
            let time = name.strip_circumfix(PREFIX, ENDING)?;
            let (date, time) = time.split_once('T')?;
            humantime::parse_rfc3339(&format!("{date}T{}", time.replace('-', ":"))).ok()
        };
        names.retain(|name| is_backup(name).is_some());
        names.sort();
        Ok(names.iter().map(|name| self.join(name)).collect())
    }

    fn join(&self, name: &str) -> Self {
        match self {
            Self::File(path) => Self::File(path.join(name)),
            Self::Object { store, url, key } => Self::Object {
                store: store.clone(),
                url: format!("{}/{name}", url.trim_end_matches('/')),
                key: Key::parse(format!("{key}/{name}")).unwrap_or_else(|_| key.clone().join(name)),
            },
        }
    }

    /// The file with this name in the same folder.
    pub(super) fn sibling(&self, name: &str) -> Self {
        let folder = match self {
            Self::File(path) => Self::File(path.parent().unwrap_or(path).to_owned()),
            Self::Object { store, url, key } => Self::Object {
                store: store.clone(),
                url: url.rsplit_once('/').unwrap_or_default().0.to_owned(),
                key: key.parent().unwrap_or_default(),
            },
        };
        folder.join(name)
    }

    /// The name of the file, without its folder.
    pub(super) fn name(&self) -> String {
        match self {
            Self::File(path) => path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into(),
            Self::Object { key, .. } => key.filename().unwrap_or_default().to_owned(),
        }
    }

    /// Bytes of the file; `None` if there is none.
    pub(super) async fn length(&self) -> Result<Option<u64>, Failure> {
        match self {
            Self::File(path) => match fs::metadata(path) {
                Ok(found) => Ok(Some(found.len())),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                Err(source) => Err(self.failed(source)),
            },
            Self::Object { store, key, .. } => match store.head(key).await {
                Ok(found) => Ok(Some(found.size)),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                Err(why) => Err(self.refused(&why)),
            },
        }
    }

    /// The caller bounds the range.
    pub(super) async fn read(&self, range: Range<u64>) -> Result<Bytes, Failure> {
        match self {
            _ if range.is_empty() => Ok(Bytes::new()),
            Self::File(path) => read_range(path, range).map_err(|source| self.failed(source)),
            Self::Object { store, key, .. } => {
                let read = store.get_range(key, range).await;
                read.map_err(|why| self.refused(&why))
            }
        }
    }

    pub(super) fn failed(&self, source: io::Error) -> Failure {
        let path = self.to_string();
        Failure::File { path, source }
    }

    pub(super) fn refused(&self, why: &object_store::Error) -> Failure {
        let words: Vec<_> = why
            .to_string()
            .split_whitespace()
            .map(str::to_owned)
            .collect();
        let why: String = words.join(" ").chars().take(ERROR_MAX).collect();
        Failure::Unhealthy(format!("{self}: {why}"))
    }

    pub(crate) fn unusable(&self, why: impl fmt::Display) -> Failure {
        Failure::Unusable {
            path: self.to_string(),
            why: why.to_string(),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::File(path) => path.to_string_lossy(),
            Self::Object { url, .. } => url.into(),
        };
        // The name of a base comes from an archive.
        f.write_str(&text.replace(char::is_control, "\u{fffd}"))
    }
}

fn read_range(path: &Path, range: Range<u64>) -> io::Result<Bytes> {
    let mut bytes = vec![0; usize::try_from(range.end - range.start).map_err(io::Error::other)?];
    File::open(path)?.read_exact_at(&mut bytes, range.start)?;
    Ok(bytes.into())
}
