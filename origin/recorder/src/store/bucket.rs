//! Recordings in an object store, such as S3, under the same names as in the folder. So origins that upload a segment twice
//! write the same.

mod client;
mod index;
mod listing;
mod proof;
mod trash;

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::StreamKey;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::path::{Path, PathPart};
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _};
use parking_lot::Mutex;
use recording::Segment;
use recording::packed::List;

pub use self::client::Retries;
pub(crate) use self::index::may_be_indexed;
use self::listing::Listing;
pub use self::listing::Problem;
pub(crate) use self::proof::{Logs, Proof};
use crate::catalog::stream_named;
use origin_config::parse_store;

/// A refresh lists segments that began up to this long before the newest known one, in milliseconds.
pub(crate) const LATE_MS: u64 = 60_000;

/// How often a name that the catalog lacks may be looked up in the store.
const PROBE_EVERY: Duration = Duration::from_secs(10);

/// Small requests for one recording that are under way at a time.
const REQUESTS: usize = 16;

/// How much of an error is logged. Servers may answer with whole pages.
const ERROR_MAX: usize = 300;

/// How long a download may take: less than an edge waits, so that it learns that the store is the cause.
const READ_TIMEOUT: Duration = Duration::from_secs(4);

/// Recordings below a prefix of a bucket.
pub struct Bucket {
    store: AmazonS3,
    /// The folders above the recordings.
    prefix: String,
    /// Tells it from other stores. It has no credentials.
    address: String,
    listings: Mutex<HashMap<StreamKey, Arc<Listing>>>,
    probed: Mutex<Option<Instant>>,
    /// The last failure to remove segments of each stream. `None` stands for the trash.
    removal_errors: Mutex<BTreeMap<Option<StreamKey>, (Instant, String)>>,
}

/// How old a list may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Age {
    /// Some seconds. The answer comes within this time; the listing goes on after it.
    Recent(Duration),
    /// Everything is listed now.
    Now,
}

/// How far a listing of the whole store has come.
#[derive(Default)]
pub(crate) struct Scan {
    token: Option<String>,
    is_over: bool,
    /// The folders that may have more segments.
    open: BTreeMap<String, Vec<Segment>>,
}

impl Bucket {
    /// A bucket at this address, with the credentials and settings of the environment (`AWS_…`).
    pub fn open(address: &str) -> Result<Self, Error> {
        // It was validated.
        let (_, prefix) = parse_store(address).unwrap_or_default();
        let endpoint = AmazonS3Builder::from_env().get_config_value(&AmazonS3ConfigKey::Endpoint);
        let endpoint = crc32c::crc32c(endpoint.unwrap_or_default().as_bytes());
        Ok(Self {
            store: Retries::RECORDER.connect(address)?,
            prefix: prefix.trim_matches('/').to_owned(),
            address: format!("{address} {endpoint:x}"),
            listings: Mutex::default(),
            probed: Mutex::default(),
            removal_errors: Mutex::default(),
        })
    }

    /// The folder of a stream, or of a path below all streams.
    fn folder(&self, path: &str) -> Path {
        let parts = self.prefix.split('/').chain(path.split('/'));
        let parts = parts.filter(|part| !part.is_empty());
        // Names of streams are valid as they are. Others would be escaped.
        let part = |part| PathPart::parse(part).unwrap_or_else(|_| PathPart::from(part));
        parts.map(part).collect()
    }

    fn path(&self, key: &StreamKey, segment: &Segment) -> Path {
        self.folder(&key.to_string()).join(segment.to_string())
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Whether a name that the catalog lacks may be looked up now. People may copy recordings into the store.
    pub fn may_probe(&self) -> bool {
        let mut probed = self.probed.lock();
        let may = probed.is_none_or(|at| at.elapsed() >= PROBE_EVERY);
        if may {
            *probed = Some(Instant::now());
        }
        may
    }

    /// The oldest segments of a stream, and whether there may be more.
    async fn first_page(&self, key: &StreamKey) -> io::Result<(List, bool)> {
        let (folder, mut list) = (self.folder(&key.to_string()), List::default());
        let (objects, token) = self.page(&folder, PaginatedListOptions::default()).await?;
        list.insert(&segments(&objects));
        Ok((list, token.is_some()))
    }

    async fn list_since(&self, key: &StreamKey, since_ms: u64) -> io::Result<List> {
        let (folder, mut list) = (self.folder(&key.to_string()), List::default());
        // Names sort by time.
        let offset = (since_ms > 0).then(|| format!("{folder}/{since_ms:013}"));
        self.pages(&folder, offset, &mut |it| list.insert(&segments(&it)))
            .await?;
        Ok(list)
    }

    /// The objects in a folder.
    async fn objects(&self, folder: &Path) -> io::Result<Vec<Path>> {
        let mut all = Vec::new();
        self.pages(folder, None, &mut |it| all.extend(it)).await?;
        Ok(all)
    }

    /// Passes on the objects in a folder after `offset`, page by page.
    async fn pages(
        &self,
        folder: &Path,
        offset: Option<String>,
        take: &mut (dyn FnMut(Vec<Path>) + Send),
    ) -> io::Result<()> {
        let mut options = PaginatedListOptions {
            offset,
            ..PaginatedListOptions::default()
        };
        loop {
            let (objects, page_token) = self.page(folder, options).await?;
            take(objects);
            if page_token.is_none() {
                return Ok(());
            }
            options = PaginatedListOptions {
                page_token,
                ..PaginatedListOptions::default()
            };
        }
    }

    async fn page(
        &self,
        folder: &Path,
        mut options: PaginatedListOptions,
    ) -> io::Result<(Vec<Path>, Option<String>)> {
        // Streams below this one are not part of it.
        options.delimiter = Some("/".into());
        let prefix = format!("{folder}/");
        let page = self.store.list_paginated(Some(&prefix), options).await;
        let page = page.map_err(plain)?;
        let objects = page.result.objects.into_iter();
        Ok((
            objects.map(|object| object.location).collect(),
            page.page_token,
        ))
    }

    /// Lists the next page of the whole store. Returns the recordings that are complete with it; `None` after the last.
    pub(crate) async fn scan(
        &self,
        scan: &mut Scan,
    ) -> io::Result<Option<Vec<(StreamKey, Vec<Segment>)>>> {
        if scan.is_over {
            return Ok(None);
        }
        let root = self.folder("").to_string();
        let root = if root.is_empty() {
            root
        } else {
            format!("{root}/")
        };
        let options = PaginatedListOptions {
            page_token: scan.token.clone(),
            ..PaginatedListOptions::default()
        };
        let prefix = Some(root.as_str()).filter(|root| !root.is_empty());
        let page = self.store.list_paginated(prefix, options).await;
        let page = page.map_err(plain)?;
        let mut last = "";
        for object in &page.result.objects {
            last = object
                .location
                .as_ref()
                .strip_prefix(&root)
                .unwrap_or_default();
            if let Some((folder, name)) = last.rsplit_once('/')
                && let Ok(segment) = name.parse()
            {
                scan.open
                    .entry(format!("{folder}/"))
                    .or_default()
                    .push(segment);
            }
        }
        scan.is_over = page.page_token.is_none();
        scan.token = page.page_token;
        let has_more =
            |folder: &str| !scan.is_over && (last.is_empty() || last.starts_with(folder));
        let complete = scan.open.extract_if(.., |folder, _| !has_more(folder));
        let named = |(folder, mut segments): (String, Vec<Segment>)| {
            segments.sort();
            Some((stream_named(folder.trim_end_matches('/'))?, segments))
        };
        Ok(Some(complete.filter_map(named).collect()))
    }

    /// The streams that have a recording. Reads the names of all segments.
    pub async fn streams(&self) -> io::Result<Vec<StreamKey>> {
        let (mut scan, mut streams) = (Scan::default(), Vec::new());
        while let Some(found) = self.scan(&mut scan).await? {
            streams.extend(found.into_iter().map(|(key, _)| key));
        }
        Ok(streams)
    }

    /// Uploads a segment.
    pub(crate) async fn put(
        &self,
        key: &StreamKey,
        segment: Segment,
        file: Bytes,
    ) -> io::Result<()> {
        let path = self.path(key, &segment);
        self.store.put(&path, file.into()).await.map_err(plain)?;
        self.note_uploaded(key, segment);
        Ok(())
    }

    /// The file of a segment.
    pub async fn read(&self, key: &StreamKey, segment: &Segment) -> io::Result<Bytes> {
        let path = self.path(key, segment);
        let read = tokio::time::timeout(READ_TIMEOUT, self.get(&path)).await;
        read.unwrap_or_else(|_| Err(io::Error::other(Problem::Slow.to_string())))
    }

    async fn get(&self, path: &Path) -> io::Result<Bytes> {
        let object = self.store.get(path).await.map_err(plain)?;
        object.bytes().await.map_err(plain)
    }

    /// Removes segments of a stream, and the index that has their names.
    pub async fn remove(&self, key: &StreamKey, segments: &[Segment]) -> io::Result<()> {
        if segments.is_empty() {
            return Ok(());
        }
        let mut paths = self.index_objects(key).await?;
        paths.extend(segments.iter().map(|segment| self.path(key, segment)));
        let removed = self.note_removal(Some(key), self.delete(paths).await);
        // What is left is listed again.
        self.listings.lock().remove(key);
        removed
    }

    async fn delete(&self, paths: Vec<Path>) -> io::Result<()> {
        let removed = self
            .store
            .delete_stream(stream::iter(paths).map(Ok).boxed());
        let removed = removed.try_for_each(|_| async { Ok(()) });
        removed.await.map_err(plain)
    }
}

fn segments(objects: &[Path]) -> Vec<Segment> {
    let names = objects.iter().filter_map(Path::filename);
    let mut segments: Vec<Segment> = names.filter_map(|name| name.parse().ok()).collect();
    segments.sort();
    segments
}

/// An error of the object store, in one line.
pub(crate) fn plain(error: Error) -> io::Error {
    if matches!(error, Error::NotFound { .. }) {
        return io::ErrorKind::NotFound.into();
    }
    let text = error.to_string();
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    io::Error::other(line.chars().take(ERROR_MAX).collect::<String>())
}
