//! The directory of peers for edges: each link is a task that reads, and a queue out.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fabric::limits::{GROUP_NEWS_MAX, PEER_NEWS_MAX};
use fabric::peers::{id, initiator, observed, reported};
use fabric::v1::peers_server::{Peers, PeersServer};
use fabric::v1::{
    FromDirectory, Greeting, GroupMember, GroupNeighbour, GroupNeighbours, GroupService,
    Introduction, NameCheck, Outcome, PeerPresence, ToDirectory, from_directory, to_directory,
};
use fabric::{GRPC_MESSAGE_MAX, Invalid, LinkError};
use group::GroupId;
use group::bootstrap::Stay;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::slots::Slots;
use crate::directory::names::Names;
use crate::directory::{Counts, Directory, Life, Output, PeersLinkId, Presence};
use crate::reports::Reports;
use node::clock::now;
use origin_config::limits::{HELLO_TIMEOUT, Limits, PEERS_QUEUE};

/// How long a name check waits for the members. An edge must be able to start while the Raft log is busy.
const ABSENT_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(100);

/// The directory, and the links of the edges to it. Clones refer to the same one.
#[derive(Clone, Default)]
pub struct SharedDirectory(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    directory: Directory,
    names: Names,
    links: BTreeMap<PeersLinkId, EdgeLink>,
    next: u64,
    closed: bool,
}

struct EdgeLink {
    out: mpsc::Sender<Result<FromDirectory, Status>>,
    /// Dropping it ends the task that reads.
    _over: oneshot::Sender<()>,
}

impl State {
    /// Sends a message to an edge. If its queue is full, the message is dropped: clients repeat their
    /// requests, and members of groups find their neighbours through others, too.
    fn send(&self, link: PeersLinkId, body: from_directory::Body) {
        if let Some(edge) = self.links.get(&link) {
            let _ = edge.out.try_send(Ok(FromDirectory { body: Some(body) }));
        }
    }
}

impl SharedDirectory {
    /// The counters.
    pub fn counts(&self) -> Counts {
        self.lock().directory.counts()
    }

    /// The number of groups, and of their members.
    pub fn groups(&self) -> (usize, usize) {
        self.lock().directory.groups()
    }

    /// Ends all links, and refuses new ones.
    pub fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        state.links.clear();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Calls the directory, and sends its messages.
    fn with<T>(&self, act: impl FnOnce(&mut Directory) -> T) -> T {
        let mut state = self.lock();
        let done = act(&mut state.directory);
        let mut neighbours: BTreeMap<PeersLinkId, Vec<GroupNeighbour>> = BTreeMap::new();
        while let Some(output) = state.directory.poll_output() {
            let (link, body) = match output {
                Output::Introduction {
                    link,
                    id,
                    peer,
                    initiator,
                } => {
                    let introduction = Introduction {
                        id,
                        peer: peer.to_vec().into(),
                        initiator: Some(initiator),
                    };
                    (link, from_directory::Body::Introduction(introduction))
                }
                Output::Outcome {
                    link,
                    id,
                    state,
                    presence,
                } => {
                    let mut outcome = Outcome {
                        id,
                        state: state.into(),
                        ..Outcome::default()
                    };
                    if let Some(presence) = presence {
                        outcome.observed = Some(presence.observed.into());
                        outcome.reported = presence.reported.into_iter().map(Into::into).collect();
                    }
                    (link, from_directory::Body::Outcome(outcome))
                }
                Output::Neighbour(it) => {
                    neighbours.entry(it.at).or_default().push(GroupNeighbour {
                        group: it.group.0.to_vec().into(),
                        member: it.member.to_vec().into(),
                        neighbour: it.other.to_vec().into(),
                        stay: it.stay,
                    });
                    continue;
                }
                Output::End { link } => {
                    state.links.remove(&link);
                    continue;
                }
            };
            state.send(link, body);
        }
        for (link, all) in neighbours {
            for some in all.chunks(GROUP_NEWS_MAX) {
                let neighbours = some.to_vec();
                let some = GroupNeighbours { neighbours };
                state.send(link, from_directory::Body::Neighbours(some));
            }
        }
        done
    }
}

/// Serves the directory.
#[derive(Clone)]
pub struct Service {
    shared: SharedDirectory,
    reports: Reports,
    slots: Slots,
}

impl Service {
    pub fn server(shared: SharedDirectory, reports: Reports, limits: &Limits) -> PeersServer<Self> {
        let slots = Slots::per_link(limits);
        PeersServer::new(Self {
            shared,
            reports,
            slots,
        })
        .max_decoding_message_size(GRPC_MESSAGE_MAX)
        .max_encoding_message_size(GRPC_MESSAGE_MAX)
    }
}

#[tonic::async_trait]
impl Peers for Service {
    type KeepStream = Pin<Box<dyn Stream<Item = Result<FromDirectory, Status>> + Send>>;

    async fn keep(
        &self,
        request: Request<Streaming<ToDirectory>>,
    ) -> Result<Response<Self::KeepStream>, Status> {
        let slot = self.slots.take()?;
        let (out, outgoing) = mpsc::channel(PEERS_QUEUE);
        let (over, ended) = oneshot::channel();
        let link = {
            let mut state = self.shared.lock();
            if state.closed {
                return Err(fabric::status::of(&LinkError::Leaving));
            }
            state.next += 1;
            let link = PeersLinkId(state.next);
            let edge = EdgeLink {
                out: out.clone(),
                _over: over,
            };
            state.links.insert(link, edge);
            link
        };
        let (shared, mut incoming) = (self.shared.clone(), request.into_inner());
        node::task::spawn(async move {
            let outcome = tokio::select! {
                outcome = read(&shared, link, &mut incoming) => outcome,
                // It was replaced or silent, or this origin shuts down.
                _ = ended => Ok(()),
                // The edge has disconnected.
                () = out.closed() => Ok(()),
            };
            shared.with(|directory| directory.link_down(link));
            shared.lock().links.remove(&link);
            if let Err(error) = outcome {
                tracing::warn!(%error, "closed a link of the directory: the edge violated the protocol");
                let _ = out.try_send(Err(fabric::status::of(&error)));
            }
        });
        Ok(slot.respond(ReceiverStream::new(outgoing)))
    }

    async fn check_name(&self, request: Request<Greeting>) -> Result<Response<NameCheck>, Status> {
        let Greeting { edge, incarnation } = request.into_inner();
        model::EdgeId::new(&edge)
            .map_err(|error| Status::invalid_argument(format!("Greeting.edge: {error}")))?;
        let life = Life { edge, incarnation };
        let absent = tokio::time::timeout(ABSENT_TIMEOUT, self.reports.absent_origins()).await;
        let mut state = self.shared.lock();
        let connected = state.directory.is_name_in_use(&life);
        let taken = state.names.is_taken(&life, connected, now());
        let known = state.names.known_for(now());
        drop(state);
        tracing::debug!(edge = life.edge, taken, "checked the name of an edge");
        Ok(Response::new(NameCheck {
            taken,
            known_millis: u64::try_from(known.as_millis()).unwrap_or(u64::MAX),
            absent_origins: absent.unwrap_or(0).try_into().unwrap_or(u32::MAX),
        }))
    }
}

/// Reads until the edge ends the link or is silent.
async fn read(
    shared: &SharedDirectory,
    link: PeersLinkId,
    incoming: &mut Streaming<ToDirectory>,
) -> Result<(), LinkError> {
    let first = tokio::time::timeout(HELLO_TIMEOUT, incoming.message()).await;
    let Ok(Ok(Some(first))) = first else {
        return Ok(());
    };
    let Some(to_directory::Body::Greeting(greeting)) = first.body else {
        return Err(LinkError::OutOfOrder(
            "the first message must be Greeting".to_owned(),
        ));
    };
    let Greeting { edge, incarnation } = greeting;
    tracing::debug!(edge, "an edge is connected to the directory of peers");
    let life = Life { edge, incarnation };
    shared.with(|directory| directory.link_up(link, life, now()));
    let groups = from_directory::Body::Groups(GroupService {});
    shared.lock().send(link, groups);
    while let Some(expires_at) = shared.with(|directory| directory.expires_at(link)) {
        tokio::select! {
            message = incoming.message() => match message {
                Ok(Some(message)) => handle(shared, link, message)?,
                Ok(None) | Err(_) => return Ok(()),
            },
            () = tokio::time::sleep_until(expires_at.into()) => {
                shared.with(|directory| directory.handle_timeout(now()));
            }
        }
    }
    Ok(())
}

fn handle(
    shared: &SharedDirectory,
    link: PeersLinkId,
    message: ToDirectory,
) -> Result<(), LinkError> {
    let now = now();
    match message.body {
        Some(to_directory::Body::News(news)) => {
            if news.peers.len() > PEER_NEWS_MAX {
                let text = format!("{} peers in one message", news.peers.len());
                return Err(LinkError::LimitExceeded(text));
            }
            let peers: Result<Vec<_>, Invalid> = news.peers.iter().map(presence).collect();
            let peers = peers?;
            shared.with(|directory| {
                directory.heard(link, now);
                for (peer, presence) in peers {
                    directory.news(link, peer, presence, now);
                }
            });
        }
        Some(to_directory::Body::Groups(news)) => {
            if news.members.len() > GROUP_NEWS_MAX {
                let text = format!("{} members of groups in one message", news.members.len());
                return Err(LinkError::LimitExceeded(text));
            }
            let members = news.members.iter().map(|member| stay(member, now));
            let members = members.collect::<Result<Vec<_>, Invalid>>()?;
            shared.with(|directory| {
                directory.heard(link, now);
                directory.group_news(link, members);
            });
        }
        Some(to_directory::Body::Seek(seek)) => {
            let (peer, initiator) = (id(&seek.peer)?, initiator(seek.initiator)?);
            shared.with(|directory| {
                directory.heard(link, now);
                directory.seek((link, seek.id), peer, initiator, now);
            });
        }
        Some(to_directory::Body::Verdict(verdict)) => shared.with(|directory| {
            directory.heard(link, now);
            directory.verdict(link, verdict.id, verdict.state());
        }),
        Some(to_directory::Body::Greeting(_)) => {
            return Err(LinkError::OutOfOrder("a second Greeting".to_owned()));
        }
        Some(to_directory::Body::Alive(_)) | None => {
            shared.with(|directory| directory.alive(link, now));
        }
    }
    Ok(())
}

fn stay(
    wire: &GroupMember,
    now: Instant,
) -> Result<(GroupId, fabric::peers::PeerId, Option<Stay>), Invalid> {
    let since = now.checked_sub(Duration::from_millis(wire.age_millis));
    let stay = (wire.stay != 0).then_some(Stay {
        since: since.unwrap_or(now),
        number: wire.stay,
    });
    let group = fabric::peers::group(&wire.group)?;
    Ok((GroupId(group), id(&wire.peer)?, stay))
}

fn presence(wire: &PeerPresence) -> Result<(fabric::peers::PeerId, Option<Presence>), Invalid> {
    let peer = id(&wire.peer)?;
    if wire.observed.is_none() {
        return Ok((peer, None));
    }
    let presence = Presence {
        observed: observed(wire.observed.as_ref())?,
        reported: reported(&wire.reported)?,
        age: Duration::from_millis(wire.age_millis),
    };
    Ok((peer, Some(presence)))
}
