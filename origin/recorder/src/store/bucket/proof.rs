//! The objects that say whose segments a bucket has: a marker for each Raft log that uses it, and the claims of each log.
//!
//! A claim lists segments that were part of a recording. Claims are never changed, so origins need not agree on who writes one.

use std::collections::BTreeSet;
use std::io;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::StreamKey;
use object_store::path::Path;
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _};
use recording::seal::{HEAD_BYTES, Seal};
use recording::{Evidence, Owner, Segment, packed};

use super::{Bucket, REQUESTS, plain};
use crate::hashed_name;

const MARKERS: &str = "selvage-logs";
const CLAIMS: &str = "selvage-claims";
const SENTINELS: &str = "selvage-sentinel";

const MARKER_TEXT: &str = "A Selvage cluster keeps recordings here. Other clusters do not remove them while this object exists.\n";

/// The logs that use a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Logs {
    pub own: u64,
    /// When the marker of this log was written.
    marked_ms: Option<u64>,
    pub neighbours: Vec<u64>,
}

/// What is known about some segments of a stream.
pub struct Proof {
    pub(crate) evidence: Vec<(Segment, Evidence)>,
    claims: Vec<(Path, Vec<Segment>)>,
}

impl Bucket {
    /// The path of the marker of a log.
    pub(crate) fn marker(&self, log: u64) -> Path {
        self.folder(&format!("{MARKERS}/{log:x}"))
    }

    /// Reads the markers, and writes that of the log `own` if it is missing.
    pub async fn logs(&self, own: u64) -> io::Result<Logs> {
        let folder = self.folder(MARKERS);
        let listed = self.store.list_with_delimiter(Some(&folder)).await;
        let mut logs = Logs {
            own,
            ..Logs::default()
        };
        for object in listed.map_err(plain)?.objects {
            let name = object.location.filename().unwrap_or_default();
            match u64::from_str_radix(name, 16) {
                Ok(log) if log == own => {
                    logs.marked_ms = object.last_modified.timestamp_millis().try_into().ok();
                }
                Ok(log) => logs.neighbours.push(log),
                Err(_) => {}
            }
        }
        if logs.marked_ms.is_none() {
            let marker = self.marker(own);
            self.store
                .put(&marker, MARKER_TEXT.into())
                .await
                .map_err(plain)?;
        }
        Ok(logs)
    }

    /// When the sentinel of a log was written; `None` if the bucket has none.
    pub(crate) async fn sentinel(&self, log: u64) -> io::Result<Option<u64>> {
        match self
            .store
            .head(&self.folder(&format!("{SENTINELS}/{log:x}")))
            .await
        {
            Ok(about) => Ok(about.last_modified.timestamp_millis().try_into().ok()),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(plain(error)),
        }
    }

    /// A sentinel is an object that is kept too young for any lifecycle rule. If it is gone, somebody has emptied the bucket.
    pub(crate) async fn write_sentinel(&self, log: u64) -> io::Result<()> {
        let path = self.folder(&format!("{SENTINELS}/{log:x}"));
        let text = "A Selvage cluster compares all its recordings with this bucket when this object is gone.\n";
        self.store
            .put(&path, text.into())
            .await
            .map(drop)
            .map_err(plain)
    }

    fn claims_folder(&self, key: &StreamKey, log: u64) -> Path {
        self.folder(&format!("{CLAIMS}/{log:x}/{}", hashed_name(key)))
    }

    /// Claims segments of a recording for a log.
    pub async fn claim(&self, key: &StreamKey, log: u64, segments: &[Segment]) -> io::Result<()> {
        let Some(first) = segments.first() else {
            return Ok(());
        };
        let data = packed::pack(segments);
        let name = format!("{:013}-{:08x}", first.wall_ms, crc32c::crc32c(&data));
        let path = self.claims_folder(key, log).join(name);
        self.store.put(&path, data.into()).await.map_err(plain)?;
        Ok(())
    }

    /// The log in the seal of a segment.
    pub(crate) async fn sealed_by(
        &self,
        key: &StreamKey,
        segment: &Segment,
    ) -> io::Result<Option<u64>> {
        let (path, head) = (self.path(key, segment), 0..HEAD_BYTES as u64);
        if segment.bytes < head.end {
            return Ok(None);
        }
        match self.store.get_range(&path, head).await {
            Ok(head) => Ok(Seal::read(&head).and_then(|seal| seal.log_of(key))),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(plain(error)),
        }
    }

    pub(crate) async fn proof(
        &self,
        key: &StreamKey,
        logs: &Logs,
        segments: Vec<Segment>,
    ) -> io::Result<Proof> {
        let paths = self.objects(&self.claims_folder(key, logs.own)).await?;
        let read = stream::iter(paths).map(|path| {
            node::task::boxed(async move {
                let data = match self.get(&path).await {
                    // Another origin has removed the segments, and then their claim.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {
                        return Ok((path, vec![]));
                    }
                    data => data?,
                };
                let sum = format!("-{:08x}", crc32c::crc32c(&data));
                let segments = packed::unpack(&data).filter(|_| path.as_ref().ends_with(&sum));
                Ok::<_, io::Error>((path, segments.unwrap_or_default()))
            })
        });
        let claims: Vec<_> = read.buffer_unordered(REQUESTS).try_collect().await?;
        let claimed: &BTreeSet<Segment> = &claims.iter().flat_map(|it| it.1.clone()).collect();
        let evidence = stream::iter(segments).map(|segment| {
            node::task::boxed(async move {
                let is_claimed = claimed.contains(&segment);
                let sealed = match is_claimed && logs.neighbours.is_empty() {
                    true => None,
                    false => self.sealed_by(key, &segment).await?,
                };
                // Another origin may have removed the object since the listing. Without its seal, that object would seem foreign.
                if sealed.is_none() && !is_claimed {
                    match self.store.head(&self.path(key, &segment)).await {
                        Ok(_) => {}
                        Err(Error::NotFound { .. }) => return Ok(None),
                        Err(error) => return Err(plain(error)),
                    }
                }
                let evidence = Evidence {
                    owner: Owner::of(sealed, logs.own, &logs.neighbours),
                    is_claimed,
                    claims_since_ms: logs.marked_ms.unwrap_or(u64::MAX),
                    may_be_shared: true,
                };
                Ok::<_, io::Error>(Some((segment, evidence)))
            })
        });
        let evidence: Vec<_> = evidence.buffered(REQUESTS).try_collect().await?;
        let evidence = evidence.into_iter().flatten().collect();
        Ok(Proof { evidence, claims })
    }

    /// Removes the claims that `removed` has used up. `left` are the segments that the bucket still has. Both are in order.
    pub async fn release(
        &self,
        proof: Proof,
        removed: &[Segment],
        left: &[Segment],
    ) -> io::Result<()> {
        let has_any =
            |claim: &[Segment], of: &[Segment]| claim.iter().any(|it| of.binary_search(it).is_ok());
        let claims = proof.claims.into_iter();
        let used = claims.filter(|(_, claim)| has_any(claim, removed) && !has_any(claim, left));
        self.delete(used.map(|(path, _)| path).collect()).await
    }
}
