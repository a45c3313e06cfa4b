//! The events of a run.

use std::time::Duration;

use bytes::Bytes;
use model::LogIndex;
use relay::{LinkId, Parting, PublicationId};

use super::log::Changes;
use super::wire::{ToEdge, ToOrigin};
use super::{BroadcastSimulation, Outcome};
use crate::net::Host;

/// Edges, origins, encoders and viewers are given by their places in the world.
#[derive(Debug)]
pub(super) enum Event {
    /// An edge connects to an origin.
    Dial(usize, usize),
    /// A message arrives at the origin of a link.
    ToOrigin(LinkId, ToOrigin),
    /// A message arrives at the edge of a link.
    ToEdge(LinkId, ToEdge),
    /// The edge detects that a link is broken.
    EdgeLosesLink(LinkId),
    /// The origin detects that a link is broken.
    OriginLosesLink(LinkId),
    /// An edge attaches to the log.
    Attach(usize),
    /// A message of an attached edge arrives at the log.
    ToLog(u64, Bytes),
    /// A message of the log arrives at an attached edge.
    FromLog(u64, Bytes),
    /// An attachment ends.
    Detach(u64),
    /// An entry of the log is applied by an origin, if it is still in this life.
    Applied(usize, u64, LogIndex, Changes),
    /// An encoder publishes.
    Connect(usize),
    /// An encoder sends its next picture.
    Picture(usize),
    /// An encoder stalls for this time.
    Stall(usize, Duration),
    /// It sends again.
    Resume(usize),
    /// A client answers a ping of its edge.
    Alive(usize, PublicationId),
    /// An edge detects that the connection of a client is dead.
    ClientTimeout(usize, PublicationId),
    /// A viewer joins.
    Join(usize),
    /// The next fault.
    Fault,
    /// An origin that was killed starts again.
    Restart(usize),
    /// An edge can reach a host again.
    Repair(usize, Host),
}

impl BroadcastSimulation {
    pub(super) fn handle(&mut self, event: Event) -> Outcome {
        match event {
            Event::Dial(edge, origin) => self.dial(edge, origin),
            Event::ToOrigin(link, message) => self.handle_to_origin(link, message),
            Event::ToEdge(link, message) => self.handle_to_edge(link, message),
            Event::EdgeLosesLink(link) => self.handle_link_down(link),
            Event::OriginLosesLink(link) => {
                self.handle_link_lost(link);
                Ok(())
            }
            Event::Attach(edge) => self.attach(edge),
            Event::ToLog(attachment, message) => self.handle_to_log(attachment, message),
            Event::FromLog(attachment, message) => self.handle_from_log(attachment, message),
            Event::Detach(attachment) => self.detach(attachment),
            Event::Applied(origin, life, index, changes) => {
                self.apply(origin, life, index, &changes);
                Ok(())
            }
            Event::Connect(encoder) => self.connect(encoder),
            Event::Picture(encoder) => self.picture(encoder),
            Event::Alive(edge, publication) => {
                let now = self.instant();
                self.edges[edge].handle_alive(publication, now);
                self.drain(edge)
            }
            Event::ClientTimeout(edge, publication) => {
                let now = self.instant();
                self.edges[edge].leave(publication, Parting::Lost, now);
                self.drain(edge)
            }
            Event::Stall(encoder, time) => {
                self.stall(encoder, true);
                self.at(time, Event::Resume(encoder));
                Ok(())
            }
            Event::Resume(encoder) => {
                self.stall(encoder, false);
                Ok(())
            }
            Event::Join(viewer) => self.subscribe(viewer),
            Event::Fault => self.fault(),
            Event::Restart(origin) => {
                if !self.origins[origin].is_up {
                    self.restart(origin);
                }
                Ok(())
            }
            Event::Repair(edge, host) => {
                self.cuts.remove(&(edge, host));
                Ok(())
            }
        }
    }
}
