//! Recordings in an object store, such as S3, under the same names as in the folder. So origins that upload a piece twice
//! write the same.

use std::collections::{BTreeSet, HashMap};
use std::env;
use std::path::Path as FilePath;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::{StreamKey, VhostName};
use node::failure::Failure;
use node::http::ClientSettings;
use node::tls::Trust;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::{HttpClient, HttpConnector};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::path::{Path, PathPart};
use object_store::{ClientOptions, Error, ObjectStore as _, ObjectStoreExt as _, RetryConfig};
use recording::Piece;

use crate::config::parse_store;
use crate::limits::STREAMS_LISTED;

/// For how long a list counts.
const FRESH: Duration = Duration::from_secs(2);

/// How often everything is listed: others may have removed pieces, or uploaded late ones.
const WHOLE_EVERY: Duration = Duration::from_secs(600);

/// A refresh lists pieces that began up to this long before the newest known one, in milliseconds.
const LATE_MS: u64 = 60_000;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a piece may take.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);

/// How long requests are retried. Uploads are retried for ever.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);

/// Recordings below a prefix of a bucket.
pub(crate) struct Bucket {
    store: AmazonS3,
    /// The folders above the recordings.
    prefix: String,
    listed: Mutex<HashMap<StreamKey, Arc<tokio::sync::Mutex<Listed>>>>,
}

/// What the bucket has of a stream.
#[derive(Default)]
struct Listed {
    pieces: BTreeSet<Piece>,
    at: Option<Instant>,
    whole_at: Option<Instant>,
}

/// Connects with the roots and the cryptography of all other connections.
#[derive(Debug)]
struct Connector(Arc<Trust>);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> Result<HttpClient, Error> {
        let client = node::http::client(ClientSettings {
            trust: Some(self.0.clone()),
            timeout: Some(TRANSFER_TIMEOUT),
            connect_timeout: Some(CONNECT_TIMEOUT),
            redirects: Some(reqwest::redirect::Policy::default()),
            uses_proxy: true,
            keeps_connections: true,
        });
        client.map(HttpClient::new).map_err(invalid)
    }
}

fn invalid(source: impl Into<Failure>) -> Error {
    Error::Generic {
        store: "S3",
        source: source.into(),
    }
}

impl Bucket {
    /// A bucket at this address, with the credentials and settings of the environment (`AWS_…`).
    pub(crate) fn open(address: &str) -> Result<Self, Error> {
        // It was validated.
        let (bucket, prefix) = parse_store(address).unwrap_or_default();
        let trust = match env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) {
            Some(path) => Trust::from_file(FilePath::new(&path)),
            None => Trust::public(),
        };
        let store = AmazonS3Builder::from_env()
            .with_bucket_name(bucket)
            .with_http_connector(Connector(trust.map_err(invalid)?))
            .with_retry(RetryConfig {
                retry_timeout: RETRY_TIMEOUT,
                ..RetryConfig::default()
            })
            .build()?;
        Ok(Self {
            store,
            prefix: prefix.trim_matches('/').to_owned(),
            listed: Mutex::default(),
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

    fn path(&self, key: &StreamKey, piece: &Piece) -> Path {
        self.folder(&key.to_string()).join(piece.to_string())
    }

    fn listed(&self, key: &StreamKey) -> Arc<tokio::sync::Mutex<Listed>> {
        let mut all = self.listed.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= STREAMS_LISTED {
            // Those that nobody asks about at this moment.
            all.retain(|_, listed| Arc::strong_count(listed) > 1);
        }
        all.entry(key.clone()).or_default().clone()
    }

    /// The pieces of a stream that began at this time or later, and the oldest of all.
    pub(crate) async fn pieces(
        &self,
        key: &StreamKey,
        since_ms: u64,
    ) -> Result<(Vec<Piece>, Option<Piece>), Error> {
        let listed = self.listed(key);
        // Whoever comes meanwhile waits for the same answer.
        let mut listed = listed.lock().await;
        if listed.at.is_none_or(|at| at.elapsed() >= FRESH) {
            let is_whole = listed.whole_at.is_none_or(|at| at.elapsed() >= WHOLE_EVERY);
            let newest = listed.pieces.last().map_or(0, |piece| piece.wall_ms);
            let from = if is_whole {
                0
            } else {
                newest.saturating_sub(LATE_MS)
            };
            let found = self.list(key, from).await?;
            let now = Some(Instant::now());
            if is_whole {
                listed.pieces.clear();
                listed.whole_at = now;
            }
            listed.pieces.extend(found);
            listed.at = now;
        }
        let newest = listed.pieces.iter().rev();
        let newest = newest.take_while(|piece| piece.wall_ms >= since_ms);
        Ok((newest.copied().collect(), listed.pieces.first().copied()))
    }

    async fn list(&self, key: &StreamKey, since_ms: u64) -> Result<Vec<Piece>, Error> {
        let folder = format!("{}/", self.folder(&key.to_string()));
        let mut pieces = Vec::new();
        let mut options = PaginatedListOptions {
            // Names sort by time.
            offset: (since_ms > 0).then(|| format!("{folder}{since_ms:013}")),
            ..PaginatedListOptions::default()
        };
        loop {
            // Streams below this one are not part of it.
            options.delimiter = Some("/".into());
            let page = self.store.list_paginated(Some(&folder), options).await?;
            let names = page.result.objects.iter();
            let names = names.filter_map(|object| object.location.filename());
            pieces.extend(names.filter_map(|name| name.parse::<Piece>().ok()));
            if page.page_token.is_none() {
                return Ok(pieces);
            }
            options = PaginatedListOptions {
                page_token: page.page_token,
                ..PaginatedListOptions::default()
            };
        }
    }

    /// The streams that have a recording. Reads the names of all pieces.
    pub(crate) async fn streams(&self) -> Result<BTreeSet<StreamKey>, Error> {
        let root = self.folder("");
        let mut objects = self.store.list(Some(&root));
        let mut streams = BTreeSet::new();
        let mut last = String::new();
        while let Some(object) = objects.try_next().await? {
            let location = object.location.as_ref();
            let Some((folder, name)) = location.rsplit_once('/') else {
                continue;
            };
            if folder == last || name.parse::<Piece>().is_err() {
                continue;
            }
            folder.clone_into(&mut last);
            let path = folder.strip_prefix(root.as_ref()).unwrap_or(folder);
            let path = path.trim_start_matches('/');
            streams.extend(StreamKey::at_path(VhostName::default_vhost(), path));
        }
        Ok(streams)
    }

    /// Uploads a piece.
    pub(super) async fn put(
        &self,
        key: &StreamKey,
        piece: Piece,
        file: Bytes,
    ) -> Result<(), Error> {
        self.store.put(&self.path(key, &piece), file.into()).await?;
        self.listed(key).lock().await.pieces.insert(piece);
        Ok(())
    }

    /// The file of a piece.
    pub(crate) async fn read(&self, key: &StreamKey, piece: &Piece) -> Result<Bytes, Error> {
        self.store.get(&self.path(key, piece)).await?.bytes().await
    }

    /// Removes pieces of a stream. Returns how many.
    pub(crate) async fn remove(&self, key: &StreamKey, pieces: &[Piece]) -> Result<u64, Error> {
        let paths: Vec<_> = pieces
            .iter()
            .map(|piece| Ok(self.path(key, piece)))
            .collect();
        let removed = self.store.delete_stream(stream::iter(paths).boxed());
        let removed = removed.try_fold(0, |sum, _| async move { Ok(sum + 1) });
        let removed = removed.await;
        // What is left is listed again.
        *self.listed(key).lock().await = Listed::default();
        removed
    }
}
