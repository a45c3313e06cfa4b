//! Tells callers of 0.3.0 from older ones, and refuses those. None of them announces its release.
//!
//! Last needed for release 0.3.0.
//!
//! * An origin's calls look the same in these releases, so this origin dials the caller and probes it.
//! * An edge of 0.3.0 differs only in the `Hello` of its media link. The other links of an edge have connections of their
//!   own, in any order. They are served without waiting for that `Hello`, and end when it shows an older edge.

use std::collections::BTreeSet;

use access::channel::{ChannelName, Role};
use bytes::{Bytes, BytesMut};
use fabric::GRPC_MESSAGE_MAX;
use fabric::v1::{self, to_directory, to_origin};
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use ledger::wire;
use model::{EdgeId, NodeId, StreamKey};
use node::link::{self, Peer, Release, Version};
use prost::Message as _;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::{Extensions, Status};

use crate::raft::RaftHandle;

/// Names of refused edges that are kept. An edge that is forgotten is refused again at its next `Hello`.
const REFUSED_MAX: usize = 1024;

/// The bytes before a gRPC message: a flag and the length.
const PREFIX_BYTES: usize = 5;

/// Checks the origin `from`, which has made a call with these extensions.
pub(super) async fn check_origin(
    raft: &RaftHandle,
    from: NodeId,
    call: &Extensions,
) -> Result<(), Status> {
    if call.get::<Release>().is_some() {
        return Ok(());
    }
    let unknown = |why: &dyn std::fmt::Display| {
        Status::unavailable(format!("cannot ask node {from} for its release: {why}"))
    };
    let address = raft.addresses().find(from);
    let address = address.ok_or_else(|| unknown(&"its address is unknown"))?;
    let Err(error) = raft.connector().connected(&address).await else {
        return Ok(());
    };
    Err(match error.mismatch() {
        Some(mismatch) => link::refuse(call.get(), mismatch),
        None => unknown(&error),
    })
}

/// Keeps private channels from a caller of 0.3.0, which would show them to everybody.
#[derive(Clone, Default)]
pub(crate) struct Withheld(Option<RaftHandle>);

impl Withheld {
    /// For the caller that has made a call with these extensions.
    pub(super) fn from(raft: &RaftHandle, call: &Extensions) -> Self {
        Self(call.get::<Release>().is_none().then(|| raft.clone()))
    }

    /// Marks a call of this origin to its own service, which passes no link and so announces no release.
    pub(crate) fn nothing<T>(mut call: tonic::Request<T>) -> tonic::Request<T> {
        call.extensions_mut().insert(Release::THIS);
        call
    }

    /// Whether the caller must not get this stream, rendition or recording.
    pub(super) fn has(&self, key: &StreamKey) -> bool {
        let Some(raft) = &self.0 else {
            return false;
        };
        // Any ending counts as the suffix of a rendition, because the rules with suffixes may change during a subscription.
        let (path, access) = (key.source().canonical().path(), raft.access());
        let is_private = |name| access.borrow().key(&Role::Private.key_name(name)).is_some();
        ChannelName::candidates(&path).any(is_private)
    }

    /// Fails if the caller must not get this stream, rendition or recording.
    pub(super) fn check(&self, key: &StreamKey) -> Result<(), Status> {
        let why = "a private channel needs release 0.4.0 or later";
        match self.has(key) {
            true => Err(Status::permission_denied(why)),
            false => Ok(()),
        }
    }
}

/// The edges whose last `Hello` was that of a release before 0.3.0. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct OldEdges(watch::Sender<BTreeSet<EdgeId>>);

/// The links of an edge whose first message names it.
#[derive(Clone, Copy)]
enum Link {
    Media,
    Ledger,
    Directory,
    Apps,
}

type Chunks = BoxStream<'static, Result<Bytes, Status>>;

impl OldEdges {
    /// Lets the messages of a request end with an error as soon as its caller is known to be an old edge.
    pub(crate) fn guard(&self, request: http::Request<Body>) -> http::Request<Body> {
        let link = Link::at(request.uri().path());
        let Some(link) = link.filter(|_| request.extensions().get::<Release>().is_none()) else {
            return request;
        };
        let (edges, peer) = (self.clone(), request.extensions().get().cloned());
        request.map(|body| {
            let chunks = axum::body::Body::new(body).into_data_stream();
            let chunks = chunks.map_err(|error| Status::from_error(error.into_inner()));
            let guarded = stream::once(edges.admit(link, peer, chunks.boxed())).try_flatten();
            Body::new(axum::body::Body::from_stream(guarded))
        })
    }

    async fn admit(
        self,
        link: Link,
        peer: Option<Peer>,
        mut chunks: Chunks,
    ) -> Result<Chunks, Status> {
        let mut head = BytesMut::new();
        while first_message(&head).is_none() && head.len() < PREFIX_BYTES + GRPC_MESSAGE_MAX {
            match chunks.try_next().await? {
                Some(chunk) => head.extend_from_slice(&chunk),
                None => return Ok(stream::iter([Ok(head.freeze())]).boxed()),
            }
        }
        let edge = first_message(&head).and_then(|message| self.identify(link, message));
        let chunks = stream::iter([Ok(head.freeze())]).chain(chunks);
        // The service refuses a malformed message.
        let (Some(edge), Err(mismatch)) = (edge, Release::THIS.check(OLD)) else {
            return Ok(chunks.boxed());
        };
        let refused = async move {
            // `self` holds the sender.
            let _ = self.0.subscribe().wait_for(|old| old.contains(&edge)).await;
            link::refuse(peer.as_ref(), mismatch)
        };
        let guarded = stream::unfold(Some((Box::pin(refused), chunks)), async |state| {
            let (mut refused, mut chunks) = state?;
            tokio::select! {
                biased;
                status = &mut refused => Some((Err(status), None)),
                chunk = chunks.next() => Some((chunk?, Some((refused, chunks)))),
            }
        });
        Ok(guarded.boxed())
    }

    /// The edge that the first message of a link names. Notes what a `Hello` shows about its release.
    fn identify(&self, link: Link, message: &[u8]) -> Option<EdgeId> {
        match link {
            Link::Media => {
                let to_origin::Body::Hello(hello) = v1::ToOrigin::decode(message).ok()?.body?
                else {
                    return None;
                };
                let edge = EdgeId::new(&hello.edge).ok()?;
                self.0.send_if_modified(|old| {
                    if hello.wants_members {
                        return old.remove(&edge);
                    }
                    if old.len() >= REFUSED_MAX {
                        old.pop_first();
                    }
                    old.insert(edge.clone())
                });
                Some(edge)
            }
            Link::Ledger => {
                let first = v1::ToLedger::decode(message).ok()?.messages;
                let first = wire::ToOrigin::decode(first.into_iter().next()?).ok()?;
                let wire::ToOrigin::Attach { edge, .. } = first else {
                    return None;
                };
                Some(edge.edge)
            }
            Link::Directory => {
                let first = v1::ToDirectory::decode(message).ok()?.body?;
                let to_directory::Body::Greeting(greeting) = first else {
                    return None;
                };
                EdgeId::new(&greeting.edge).ok()
            }
            Link::Apps => EdgeId::new(&v1::ToApps::decode(message).ok()?.edge).ok(),
        }
    }
}

/// The newest release whose edges do not ask for the members.
const OLD: Release = Release::unannounced(Version::new(0, 2, 0));

impl Link {
    fn at(path: &str) -> Option<Self> {
        match path.strip_prefix("/selvage.fabric.v1.")? {
            "Media/Link" => Some(Self::Media),
            "Shared/Attach" => Some(Self::Ledger),
            "Peers/Keep" => Some(Self::Directory),
            "Apps/Serve" => Some(Self::Apps),
            _ => None,
        }
    }
}

/// The first gRPC message, once it is complete.
fn first_message(bytes: &[u8]) -> Option<&[u8]> {
    let ([_flag, length @ ..], rest) = bytes.split_first_chunk::<PREFIX_BYTES>()?;
    rest.get(..usize::try_from(u32::from_be_bytes(*length)).ok()?)
}
