//! Links between edges and origins.

use std::time::Duration;

use relay::LinkId;

use super::wire::{ToEdge, ToOrigin};
use super::{BroadcastSimulation, Event, Outcome};
use crate::net::Host;

/// A connection. Each end has it until it detects that it is broken.
pub(super) struct Link {
    pub(super) edge: usize,
    pub(super) origin: usize,
    /// No message arrives any more.
    pub(super) is_broken: bool,
}

/// An edge that cannot connect tries again after this time.
const RETRY: Duration = Duration::from_millis(100);

/// An edge that lost a connection connects again after this time.
pub(super) const RECONNECT: Duration = Duration::from_millis(50);

impl BroadcastSimulation {
    pub(super) fn dial(&mut self, edge: usize, origin: usize) -> Outcome {
        let host = Host::Origin(origin);
        if !self.origins[origin].is_up || self.cuts.contains(&(edge, host)) {
            self.at(RETRY, Event::Dial(edge, origin));
            return Ok(());
        }
        let link = LinkId(self.number());
        let connection = Link {
            edge,
            origin,
            is_broken: false,
        };
        self.links.insert(link, connection);
        self.note(format_args!("e{edge} is linked to o{origin} by {link:?}"));
        let edge_life = self.edges[edge].life.clone();
        self.origins[origin].connect(link, edge_life);
        let (name, now) = (self.origins[origin].name.clone(), self.instant());
        self.edges[edge].link_up(link, name, now);
        self.drain_origin(origin);
        self.drain(edge)
    }

    pub(super) fn handle_to_origin(&mut self, link: LinkId, message: ToOrigin) -> Outcome {
        if let Some(Link {
            origin,
            is_broken: false,
            ..
        }) = self.links.get(&link)
        {
            let origin = *origin;
            self.origins[origin].handle(link, message)?;
            self.drain_origin(origin);
        }
        Ok(())
    }

    pub(super) fn handle_to_edge(&mut self, link: LinkId, message: ToEdge) -> Outcome {
        if let Some(Link {
            edge,
            is_broken: false,
            ..
        }) = self.links.get(&link)
        {
            let (edge, now) = (*edge, self.instant());
            self.edges[edge].handle(link, message, now);
            self.drain(edge)?;
        }
        Ok(())
    }

    /// Sends what an origin has for its edges.
    pub(super) fn drain_origin(&mut self, origin: usize) {
        for (link, message) in self.origins[origin].drain_output() {
            if let Some(Link { edge, .. }) = self.links.get(&link) {
                let (from, to) = (Host::Origin(origin), Host::Edge(*edge));
                self.send(from, to, Event::ToEdge(link, message));
            }
        }
    }

    // ----- broken links

    pub(super) fn handle_link_down(&mut self, link: LinkId) -> Outcome {
        let Some(Link { edge, origin, .. }) = self.links.remove(&link) else {
            return Ok(());
        };
        self.note(format_args!("e{edge} detects that {link:?} is broken"));
        let now = self.instant();
        self.edges[edge].link_down(link, now);
        self.at(RECONNECT, Event::Dial(edge, origin));
        self.drain(edge)
    }

    pub(super) fn handle_link_lost(&mut self, link: LinkId) {
        let now = self.instant();
        // A process that was killed meanwhile does not know the link.
        let origin = self.origins.iter().position(|origin| origin.has(link));
        if let Some(origin) = origin {
            self.origins[origin].disconnect(link, now);
            self.drain_origin(origin);
        }
    }

    /// Links break, and either end detects it after a while.
    pub(super) fn break_links(&mut self, which: impl Fn(&Link) -> bool) {
        for link in self.cut(which) {
            let (least, most) = (Duration::from_millis(1), Duration::from_millis(1500));
            let by_edge = self.dice.between(least, most);
            let by_origin = self.dice.between(least, most);
            self.at(by_edge, Event::EdgeLosesLink(link));
            self.at(by_origin, Event::OriginLosesLink(link));
        }
    }

    /// An origin's process is killed. Edges detect it soon, since their connections are reset.
    pub(super) fn kill(&mut self, origin: usize) {
        self.note(format_args!("o{origin} is killed"));
        self.origins[origin].kill();
        for link in self.cut(|link| link.origin == origin) {
            let (least, most) = (Duration::from_micros(100), Duration::from_millis(20));
            let pause = self.dice.between(least, most);
            self.at(pause, Event::EdgeLosesLink(link));
        }
    }

    /// Marks links as broken. Returns those that were not.
    fn cut(&mut self, which: impl Fn(&Link) -> bool) -> Vec<LinkId> {
        let links = self.links.iter_mut();
        let whole = links.filter(|(_, link)| !link.is_broken && which(link));
        let cut = whole.map(|(id, link)| {
            link.is_broken = true;
            *id
        });
        cut.collect()
    }
}
