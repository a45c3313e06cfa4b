//! Media messages between edges and origins: those of the real link.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use messages::{convert, v1};
use relay::publisher::{Outgoing, Uplink};
use relay::{LinkId, Parting};

/// From an edge.
pub(super) type ToOrigin = v1::to_origin::Body;

/// From an origin.
pub(super) type ToEdge = v1::to_edge::Body;

/// Messages of an edge's publishers.
pub(super) type Outbox = Rc<RefCell<VecDeque<(LinkId, ToOrigin)>>>;

/// The frames of one publish on their way to an origin.
pub(super) struct Wire {
    link: LinkId,
    id: u32,
    batch: Vec<v1::Frame>,
    outbox: Outbox,
}

impl Wire {
    pub(super) fn new(link: LinkId, id: u32, outbox: &Outbox) -> Self {
        Self {
            link,
            id,
            batch: Vec::new(),
            outbox: Outbox::clone(outbox),
        }
    }

    fn push(&self, message: ToOrigin) {
        self.outbox.borrow_mut().push_back((self.link, message));
    }
}

impl Uplink for Wire {
    type Sample = ();

    fn link(&self) -> LinkId {
        self.link
    }

    fn send(&mut self, item: Outgoing<'_>, _: Option<&()>, _: u64) {
        self.batch.push(match item {
            Outgoing::InForce(at, frame) => convert::in_force(self.id, at.seq, frame),
            Outgoing::Frame(frame) => convert::sequenced(self.id, frame),
        });
    }

    fn flush(&mut self) {
        let frames = std::mem::take(&mut self.batch);
        self.push(ToOrigin::Frames(v1::Frames {
            frames,
            ..v1::Frames::default()
        }));
    }

    fn unpublish(self, how: Parting) {
        self.push(unpublish(self.id, how));
    }
}

pub(super) fn unpublish(id: u32, how: Parting) -> ToOrigin {
    ToOrigin::Unpublish(v1::Unpublish {
        id,
        moved: how == Parting::Moved,
        lost: how == Parting::Lost,
    })
}

/// Splits a batch into the frames of each publication or subscription.
pub(super) fn by_id(batch: v1::Frames) -> Vec<(u32, Vec<v1::Frame>)> {
    let mut parts: Vec<(u32, Vec<v1::Frame>)> = Vec::new();
    for frame in batch.frames {
        match parts.last_mut() {
            Some((id, frames)) if *id == frame.id => frames.push(frame),
            _ => parts.push((frame.id, vec![frame])),
        }
    }
    parts
}
