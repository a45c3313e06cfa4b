//! Sends the packets of one session by the ways that its checks have come.

use std::cell::{Cell, OnceCell};
use std::collections::VecDeque;
use std::rc::Rc;

use model::prefetch::Footprint;
use webrtc::Endpoint;

use edge_transport::batch::Batch;
use edge_transport::datagrams::{Path, Socket};
use edge_transport::ice::{Link, tcp};

/// Paths of one session. A browser checks one from each of its interfaces to each candidate.
const LINKS_MAX: usize = 64;

/// The shard's UDP socket for WebRTC, once it is served.
pub type SharedSocket = Rc<OnceCell<Rc<Socket>>>;

thread_local! {
    /// An empty batch that the sessions of a shard use in turn, so that its memory stays in the cache.
    static SPARE: Cell<Batch> = Cell::default();
}

pub(super) struct Wire {
    pub(super) socket: SharedSocket,
    links: Vec<Link>,
    unsent: VecDeque<(Endpoint, Vec<u8>)>,
    /// Datagrams that the socket has not taken.
    refused: Option<(Path, Batch)>,
}

impl Wire {
    pub(super) fn new(socket: SharedSocket) -> Self {
        Self {
            socket,
            links: Vec::new(),
            unsent: VecDeque::new(),
            refused: None,
        }
    }

    /// Whether a signed check has arrived.
    pub(super) const fn is_reached(&self) -> bool {
        !self.links.is_empty()
    }

    pub(super) fn knows(&self, endpoint: Endpoint) -> bool {
        self.link(endpoint).is_some()
    }

    /// A signed check has come by this way. Returns whether there is room for it.
    pub(super) fn add(&mut self, link: Link) -> bool {
        self.links.retain(|it| it.endpoint() != link.endpoint());
        let has_room = self.links.len() < LINKS_MAX;
        self.links.extend(has_room.then_some(link));
        has_room
    }

    pub(super) fn push(&mut self, to: Endpoint, packet: Vec<u8>) {
        self.unsent.push_back((to, packet));
    }

    /// Whether packets wait for a socket.
    pub(super) fn is_blocked(&self) -> bool {
        self.refused.is_some() || !self.unsent.is_empty()
    }

    pub(super) fn held(&self) -> usize {
        let refused = self.refused.iter().map(|it| it.1.capacity());
        self.unsent.iter().map(|it| it.1.len()).chain(refused).sum()
    }

    /// Sends until nothing is left, or until a socket is full. Returns the bytes that have left.
    pub(super) fn flush(&mut self) -> usize {
        webrtc::order_for_offload(self.unsent.make_contiguous());
        let mut sent = 0;
        loop {
            let (path, batch) = match (self.refused.take(), self.unsent.front()) {
                (Some(refused), _) => refused,
                (None, None) => {
                    // The next packets use the first slots, which `footprint` names.
                    self.unsent.clear();
                    return sent;
                }
                (None, Some(&(to, _))) => match self.link(to).cloned() {
                    Some(Link::Udp(path)) => (path, SPARE.take()),
                    Some(Link::Tcp(_, writes)) if writes.capacity() == 0 && !writes.is_closed() => {
                        return sent;
                    }
                    Some(Link::Tcp(_, writes)) => {
                        let mut bytes = Vec::new();
                        while let Some((_, packet)) = self.unsent.pop_front_if(|it| it.0 == to) {
                            tcp::frame(&packet, &mut bytes);
                        }
                        sent += bytes.len();
                        let _is_closed = writes.try_send(bytes);
                        continue;
                    }
                    None => {
                        self.unsent.pop_front();
                        continue;
                    }
                },
            };
            sent += self.send_datagrams(path, batch);
            if self.refused.is_some() {
                return sent;
            }
        }
    }

    fn send_datagrams(&mut self, path: Path, mut batch: Batch) -> usize {
        let (to, unsent, mut sent) = (Endpoint::Udp(path.far), &mut self.unsent, 0);
        let mut next = |out: &mut Vec<u8>| {
            let (_, packet) = unsent.pop_front_if(|it| it.0 == to)?;
            out.extend_from_slice(&packet);
            Some(packet.len())
        };
        let socket = self.socket.get();
        let most = socket.map_or(1, |it| it.batch_max());
        while let Some((datagrams, segment)) = batch.fill(most, &mut next) {
            if socket.is_some_and(|it| !it.try_send(path, datagrams, segment)) {
                self.refused = Some((path, batch));
                return sent;
            }
            sent += datagrams.len();
            batch.take();
        }
        SPARE.set(batch);
        sent
    }

    /// Adds the heap memory that sending a frame touches.
    pub(super) fn footprint(&self, into: &mut Footprint) {
        into.add(&self.links[..]);
        into.add_slots(&self.unsent, 16);
    }

    fn link(&self, endpoint: Endpoint) -> Option<&Link> {
        self.links.iter().find(|it| it.endpoint() == endpoint)
    }
}
