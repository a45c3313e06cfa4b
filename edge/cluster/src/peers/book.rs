//! Decides about introductions, without sockets or clocks.
//!
//! The book lists the peers of all shards of this edge. A hello for one of them becomes
//! [`Output::Redirect`] and [`Output::Forward`]. Other peers are looked up at one origin after the other
//! ([`Output::Seek`]), and lookups of other edges are answered ([`Output::Verdict`]).
//!
//! For each origin's directory, the book keeps which peers have changed since the last update; a new one gets
//! all. So a slow origin never has more than one pending entry per peer.

mod addresses;
mod interface;
mod present;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use rtmfp::address::Address;
use rtmfp::crypto::identity::Fingerprint;

use self::addresses::{addresses, canonical, network};
pub(super) use self::interface::{
    Answer, Counts, DirectoryId, Initiator, Output, Presence, Verdict,
};
pub use self::interface::{Hello, PeerLocation};
use self::present::PresentPeers;
use edge_config::Introductions;
use edge_config::limits::{
    ABSENT_MAX, ABSENT_TIME, DELAYED_MAX, FORWARD_AGAIN, FORWARDED_ADDRESSES_MAX, LOOKUP_TIMEOUT,
    LOOKUPS_MAX, PAIR_RATE, PEER_RATE, PEERS_RATED_MAX, REDIRECT_AFTER, SOURCE_RATE,
};
use edge_runtime::rates::Rates;

#[derive(Debug)]
struct Link {
    preference: u64,
    /// Peers that have changed since the last update.
    dirty: BTreeSet<Fingerprint>,
}

#[derive(Debug)]
struct Seek {
    hello: Hello,
    at: DirectoryId,
    /// Origins that were asked before.
    tried: BTreeSet<DirectoryId>,
    /// An origin did not respond, so the peer may exist.
    doubt: bool,
    until: Instant,
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Book {
    policy: Introductions,
    /// Whether only listed clients are introduced: access rules decide who that is.
    only_listed: bool,
    peers: PresentPeers,
    links: BTreeMap<DirectoryId, Link>,
    seeks: BTreeMap<u64, Seek>,
    next_seek: u64,
    /// Unknown peers, and how long each is cached.
    absent: BTreeMap<Fingerprint, Instant>,
    /// By address, and for connected clients by their port too.
    sources: Rates<(IpAddr, Option<u16>)>,
    targets: Rates<Fingerprint>,
    pairs: Rates<(IpAddr, Fingerprint)>,
    /// Delayed outputs, by time and number.
    later: BTreeMap<(Instant, u64), Output>,
    next_later: u64,
    outputs: VecDeque<Output>,
    counts: Arc<Counts>,
}

impl Book {
    pub(super) fn new(policy: Introductions, counts: Arc<Counts>) -> Self {
        Self {
            policy,
            only_listed: false,
            peers: PresentPeers::default(),
            links: BTreeMap::new(),
            seeks: BTreeMap::new(),
            next_seek: 0,
            absent: BTreeMap::new(),
            sources: Rates::new(SOURCE_RATE, PEERS_RATED_MAX),
            targets: Rates::new(PEER_RATE, PEERS_RATED_MAX),
            pairs: Rates::new(PAIR_RATE, PEERS_RATED_MAX),
            later: BTreeMap::new(),
            next_later: 0,
            outputs: VecDeque::new(),
            counts,
        }
    }

    /// Sets whether only clients that are listed themselves are introduced to others.
    pub(crate) const fn set_only_listed(&mut self, only_listed: bool) {
        self.only_listed = only_listed;
    }

    /// A client has connected to an application.
    pub(crate) fn add_peer(
        &mut self,
        location: PeerLocation,
        id: Fingerprint,
        app: String,
        observed: SocketAddr,
        now: Instant,
    ) {
        self.remove_peer(location);
        self.peers.add(location, id, app, observed, now);
        self.absent.remove(&id);
        self.changed(id);
    }

    /// A client reports its own addresses.
    pub(crate) fn set_reported(&mut self, location: PeerLocation, addresses: Vec<SocketAddr>) {
        if let Some(id) = self.peers.set_reported(location, addresses) {
            self.changed(id);
        }
    }

    /// A client's address changed.
    pub(crate) fn move_peer(&mut self, location: PeerLocation, to: SocketAddr) {
        if let Some(id) = self.peers.set_observed(location, to) {
            self.changed(id);
        }
    }

    /// A client has disconnected.
    pub(crate) fn remove_peer(&mut self, location: PeerLocation) {
        if let Some(id) = self.peers.remove(location) {
            self.changed(id);
        }
    }

    /// The application of a client that has connected to one.
    pub(crate) fn app_of(&self, location: PeerLocation) -> Option<&str> {
        self.peers.get(location).map(|peer| peer.app.as_str())
    }

    /// An initiator looks for a peer.
    pub(crate) fn handle_hello(&mut self, hello: Hello, now: Instant) {
        Counts::add(&self.counts.lookups);
        let from = network(hello.from);
        let client = self.peers.at(canonical(hello.from));
        let source = (from, client.map(|client| client.observed.port()));
        let allowed = self.sources.take(source, now) && self.pairs.take((from, hello.target), now);
        if self.policy == Introductions::None {
            return Counts::add(&self.counts.refused);
        }
        if !allowed {
            return Counts::add(&self.counts.limited);
        }
        let initiator = self.initiator(&hello);
        if let Some(location) = self.peers.locate(&hello.target) {
            Counts::add(&self.counts.here);
            let target = hello.target;
            if let Some(addresses) = self.may_be_told(location, &initiator, now) {
                // First the initiator: its next hello opens its NAT for the peer's response.
                self.outputs
                    .push_back(Output::Redirect { hello, addresses });
                self.forward(location, target, initiator);
            }
            return;
        }
        if self
            .absent
            .get(&hello.target)
            .is_some_and(|until| now < *until)
        {
            return Counts::add(&self.counts.misses);
        }
        if !self.targets.take(hello.target, now) || self.seeks.len() >= LOOKUPS_MAX {
            return Counts::add(&self.counts.limited);
        }
        self.seek(hello, BTreeSet::new(), false, now);
    }

    /// Another edge looks up a peer, through an origin.
    pub(crate) fn handle_lookup(
        &mut self,
        (link, id): (DirectoryId, u64),
        target: Fingerprint,
        initiator: Initiator,
        now: Instant,
    ) {
        let verdict = match self.peers.locate(&target) {
            None => Verdict::Gone,
            // An initiator may ask at all edges.
            Some(_) if !self.pairs.take((network(initiator.observed), target), now) => {
                Counts::add(&self.counts.limited);
                Verdict::Refused
            }
            Some(location) => match self.may_be_told(location, &initiator, now) {
                None => Verdict::Refused,
                Some(_) => {
                    self.forward_again(location, target, &initiator, now);
                    self.forward(location, target, initiator);
                    Verdict::Forwarded
                }
            },
        };
        self.outputs
            .push_back(Output::Verdict { link, id, verdict });
    }

    /// An origin responds to [`Output::Seek`].
    pub(super) fn handle_response(
        &mut self,
        link: DirectoryId,
        id: u64,
        answer: Answer,
        now: Instant,
    ) {
        if self.seeks.get(&id).is_none_or(|seek| seek.at != link) {
            return;
        }
        let Some(seek) = self.seeks.remove(&id) else {
            return;
        };
        if let Some(answers) = self.counts.answers.0.get() {
            let asked = seek.until.checked_sub(LOOKUP_TIMEOUT);
            let took = asked.map(|asked| now.saturating_duration_since(asked));
            answers.observe(took.unwrap_or_default().as_secs_f64());
        }
        match answer {
            Answer::Found { observed, reported } => {
                Counts::add(&self.counts.elsewhere);
                let addresses = addresses(observed, &reported);
                let hello = seek.hello;
                // Its edge has just forwarded the hello to the peer, whose response opens the peer's NAT, even if
                // the initiator's next hello comes from another port.
                let redirect = Output::Redirect { hello, addresses };
                self.delay(now + REDIRECT_AFTER, redirect);
            }
            Answer::Refused => Counts::add(&self.counts.refused),
            Answer::Unknown => self.seek_on(seek, false, now),
            Answer::Busy => self.seek_on(seek, true, now),
        }
    }

    /// An origin did not respond to [`Output::Seek`].
    pub(crate) fn handle_no_response(&mut self, link: DirectoryId, id: u64, now: Instant) {
        self.handle_response(link, id, Answer::Busy, now);
    }

    /// An origin's directory is connected. Those with the highest preference are asked first.
    pub(crate) fn add_directory(&mut self, link: DirectoryId, preference: u64) {
        let dirty = self.peers.ids().collect();
        self.links.insert(link, Link { preference, dirty });
    }

    /// An origin's directory is disconnected.
    pub(crate) fn remove_directory(&mut self, link: DirectoryId, now: Instant) {
        self.links.remove(&link);
        let lost = self.seeks.iter().filter(|(_, seek)| seek.at == link);
        let lost: Vec<_> = lost.map(|(id, _)| *id).collect();
        for id in lost {
            self.handle_no_response(link, id, now);
        }
    }

    /// Whether there is an update for an origin.
    pub(crate) fn has_update(&self, link: DirectoryId) -> bool {
        self.links.get(&link).is_some_and(|it| !it.dirty.is_empty())
    }

    /// The next update for an origin, of at most `max` peers: their addresses, or `None` if they have
    /// disconnected.
    pub(crate) fn take_update(
        &mut self,
        link: DirectoryId,
        max: usize,
        now: Instant,
    ) -> Vec<(Fingerprint, Option<Presence>)> {
        let Some(link) = self.links.get_mut(&link) else {
            return Vec::new();
        };
        let mut news = Vec::new();
        while news.len() < max
            && let Some(id) = link.dirty.pop_first()
        {
            let presence = self.peers.presence(&id, now);
            news.push((id, presence));
        }
        news
    }

    /// When to call [`Self::handle_timeout`].
    pub(super) fn deadline(&self) -> Option<Instant> {
        let later = self.later.keys().next().map(|(at, _)| *at);
        let seeks = self.seeks.values().map(|seek| seek.until);
        seeks.chain(later).min()
    }

    /// Gives up on origins that have not responded in time, and emits delayed outputs.
    pub(super) fn handle_timeout(&mut self, now: Instant) {
        while let Some(first) = self.later.first_entry().filter(|it| it.key().0 <= now) {
            let due = first.remove();
            let is_there = |location: &PeerLocation, target: &Fingerprint| {
                let peer = self.peers.get(*location);
                peer.is_some_and(|peer| peer.id == *target)
            };
            let stale = matches!(&due, Output::Forward { location, target, .. } if !is_there(location, target));
            if !stale {
                self.outputs.push_back(due);
            }
        }
        let late = self.seeks.iter().filter(|(_, seek)| seek.until <= now);
        let late: Vec<_> = late.map(|(id, seek)| (*id, seek.at)).collect();
        for (id, link) in late {
            self.handle_no_response(link, id, now);
        }
    }

    /// What the task must do next.
    pub(super) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn changed(&mut self, id: Fingerprint) {
        for link in self.links.values_mut() {
            link.dirty.insert(id);
        }
    }

    /// The initiator of a hello. If its address is that of a client, more is known of it.
    fn initiator(&self, hello: &Hello) -> Initiator {
        let observed = canonical(hello.from);
        let peer = self.peers.at(observed);
        Initiator {
            observed,
            reported: peer.map(|peer| peer.reported.clone()).unwrap_or_default(),
            app: peer.map(|peer| peer.app.clone()).unwrap_or_default(),
            tag: hello.tag.clone(),
        }
    }

    /// The addresses of a peer, if the hello may be forwarded to it.
    fn may_be_told(
        &mut self,
        location: PeerLocation,
        initiator: &Initiator,
        now: Instant,
    ) -> Option<Vec<Address>> {
        let peer = self.peers.get(location)?;
        let allowed = match self.policy {
            Introductions::All => !self.only_listed || !initiator.app.is_empty(),
            Introductions::SameApp => !initiator.app.is_empty() && initiator.app == peer.app,
            Introductions::None => false,
        };
        if !allowed {
            Counts::add(&self.counts.refused);
            return None;
        }
        if !self.targets.take(peer.id, now) {
            Counts::add(&self.counts.limited);
            return None;
        }
        Some(addresses(peer.observed, &peer.reported))
    }

    fn forward(&mut self, location: PeerLocation, target: Fingerprint, initiator: Initiator) {
        Counts::add(&self.counts.forwarded);
        let mut from = addresses(initiator.observed, &initiator.reported);
        from.truncate(FORWARDED_ADDRESSES_MAX);
        let tag = initiator.tag;
        self.outputs.push_back(Output::Forward {
            location,
            target,
            from,
            tag,
        });
    }

    /// Forwards the hello once more, later. The peer's first response may arrive before the initiator has sent
    /// anything to the peer, and is then dropped by the initiator's NAT. The initiator would repeat its hello
    /// only after 1.5 seconds.
    fn forward_again(
        &mut self,
        location: PeerLocation,
        target: Fingerprint,
        initiator: &Initiator,
        now: Instant,
    ) {
        let from = addresses(initiator.observed, &[]);
        let tag = initiator.tag.clone();
        let again = Output::Forward {
            location,
            target,
            from,
            tag,
        };
        self.delay(now + FORWARD_AGAIN, again);
    }

    /// Emits an output later. If too many are delayed, the initiator has to ask again.
    fn delay(&mut self, until: Instant, what: Output) {
        if self.later.len() < DELAYED_MAX {
            self.later.insert((until, self.next_later), what);
            self.next_later += 1;
        }
    }

    fn seek_on(&mut self, seek: Seek, doubt: bool, now: Instant) {
        let mut tried = seek.tried;
        tried.insert(seek.at);
        self.seek(seek.hello, tried, seek.doubt || doubt, now);
    }

    /// Asks the next origin that was not asked yet.
    fn seek(&mut self, hello: Hello, tried: BTreeSet<DirectoryId>, doubt: bool, now: Instant) {
        let left = self.links.iter().filter(|(link, _)| !tried.contains(link));
        let next = left.max_by_key(|(_, link)| link.preference);
        let Some(at) = next.map(|(link, _)| *link) else {
            if doubt || tried.is_empty() {
                return Counts::add(&self.counts.limited);
            }
            Counts::add(&self.counts.misses);
            self.is_absent(hello.target, now);
            return;
        };
        let initiator = self.initiator(&hello);
        let (id, target) = (self.next_seek, hello.target);
        self.next_seek += 1;
        let seek = Seek {
            hello,
            at,
            tried,
            doubt,
            until: now + LOOKUP_TIMEOUT,
        };
        self.seeks.insert(id, seek);
        self.outputs.push_back(Output::Seek {
            link: at,
            id,
            target,
            initiator,
        });
    }

    fn is_absent(&mut self, id: Fingerprint, now: Instant) {
        if self.absent.len() >= ABSENT_MAX {
            self.absent.retain(|_, until| now < *until);
        }
        if self.absent.len() < ABSENT_MAX {
            self.absent.insert(id, now + ABSENT_TIME);
        }
    }
}

#[cfg(test)]
#[path = "book_tests.rs"]
mod tests;
