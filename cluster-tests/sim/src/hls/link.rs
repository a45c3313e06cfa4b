//! Links between edges and origins.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use messages::Arrival;
use model::{Epoch, Position};
use relay::publisher::{Grant, Outgoing, Uplink};
use relay::stream::Item;
use relay::{LinkId, Parting};

use super::{HlsSimulation, LINK_TIMEOUT};

/// The indexes of the two directions in [`HlsSimulation::cuts`].
pub(super) const TO_ORIGIN: usize = 0;
pub(super) const TO_EDGE: usize = 1;

/// `id` is the number of a publish or a subscription on the link.
pub(super) enum ToOrigin {
    Publish {
        id: u32,
        ingest: u64,
        epoch: Epoch,
        completes: Option<Epoch>,
    },
    Frame {
        id: u32,
        arrival: Arrival,
    },
    Unpublish {
        id: u32,
        how: Parting,
    },
    Subscribe {
        id: u32,
        resume: Option<Position>,
        last_cut: Bytes,
    },
    Unsubscribe {
        id: u32,
    },
}

pub(super) enum ToEdge {
    Granted {
        id: u32,
        ingest: u64,
        grant: Grant,
        last_cut: Bytes,
    },
    Refused {
        ingest: u64,
        epoch: Epoch,
    },
    Published {
        id: u32,
        next: Position,
    },
    Vacant {
        id: u32,
    },
    Item {
        id: u32,
        item: Item,
    },
}

pub(super) struct Link {
    pub(super) id: LinkId,
    pub(super) to_origin: Rc<RefCell<VecDeque<ToOrigin>>>,
    pub(super) to_edge: VecDeque<ToEdge>,
    /// The publishes and subscriptions that the origin has on this link.
    pub(super) publishes: Vec<u32>,
    pub(super) subscriptions: Vec<u32>,
    /// When both directions worked last.
    worked: Duration,
}

impl Link {
    pub(super) fn send(&self, message: ToOrigin) {
        self.to_origin.borrow_mut().push_back(message);
    }

    pub(super) fn wire(&self, id: u32) -> Wire {
        let (link, queue) = (self.id, self.to_origin.clone());
        Wire { link, id, queue }
    }
}

/// The way of one publish to its origin.
pub(super) struct Wire {
    link: LinkId,
    id: u32,
    queue: Rc<RefCell<VecDeque<ToOrigin>>>,
}

impl Uplink for Wire {
    type Sample = ();

    fn link(&self) -> LinkId {
        self.link
    }

    fn send(&mut self, item: Outgoing<'_>, _: Option<&()>, _: u64) {
        let arrival = match item {
            Outgoing::InForce(at, frame) => Arrival::InForce {
                seq: at.seq,
                frame: frame.clone(),
            },
            Outgoing::Frame(item) => Arrival::Numbered {
                seq: item.at.seq,
                frame: item.frame.clone(),
            },
        };
        let id = self.id;
        self.queue
            .borrow_mut()
            .push_back(ToOrigin::Frame { id, arrival });
    }

    fn flush(&mut self) {}

    fn unpublish(self, how: Parting) {
        let id = self.id;
        self.queue
            .borrow_mut()
            .push_back(ToOrigin::Unpublish { id, how });
    }
}

impl HlsSimulation {
    /// Whether messages between an edge and an origin arrive in this direction.
    pub(super) fn is_open(&self, pair: (usize, usize), direction: usize) -> bool {
        self.cuts
            .get(&pair)
            .is_none_or(|until| until[direction] <= self.now)
    }

    /// Opens the links that can be opened, and closes those that have timed out.
    pub(super) fn tend_links(&mut self) {
        for edge in 0..self.edges.len() {
            for origin in 0..self.origins.len() {
                let pair = (edge, origin);
                let works = self.is_open(pair, TO_ORIGIN)
                    && self.is_open(pair, TO_EDGE)
                    && self.edges[edge].paused_until <= self.now
                    && self.origins[origin].paused_until <= self.now;
                match self.links.get_mut(&pair) {
                    Some(link) if works => link.worked = self.now,
                    Some(link) if link.worked + LINK_TIMEOUT <= self.now => self.close(pair),
                    None if works => self.open(pair),
                    Some(_) | None => {}
                }
            }
        }
    }

    fn open(&mut self, pair: (usize, usize)) {
        let link = Link {
            id: LinkId(self.number().into()),
            to_origin: Rc::default(),
            to_edge: VecDeque::new(),
            publishes: Vec::new(),
            subscriptions: Vec::new(),
            worked: self.now,
        };
        self.links.insert(pair, link);
    }

    /// Closes a link. The messages on it are lost.
    pub(super) fn close(&mut self, (edge, origin): (usize, usize)) {
        let Some(link) = self.links.remove(&(edge, origin)) else {
            return;
        };
        self.note(format_args!("the link of e{edge} and o{origin} closes"));
        let now = self.instant();
        self.origins[origin].lose(&link, now);
        for ingest in self.ingests.values_mut() {
            ingest.lose(link.id, now);
        }
        self.edges[edge]
            .subscription
            .take_if(|it| it.origin == origin);
    }

    /// The origin that an edge uses for the stream: the preferred one if it has a link to it.
    pub(super) fn route(&self, edge: usize, preferred: usize) -> Option<usize> {
        let mut origins = std::iter::once(preferred).chain(0..self.origins.len());
        origins.find(|origin| self.links.contains_key(&(edge, *origin)))
    }
}
