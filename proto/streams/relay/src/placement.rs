//! Which origin carries which stream.
//!
//! *A publication* is claimed first: the replicated log decides who holds a name, and in which epoch.
//! Its media then goes to the [owner](crate::route) of the name among the reachable origins, which is
//! recorded in the log. When the link breaks or the origin drains, the publisher reports its position
//! and the next owner continues the publish. The log learns of it afterwards; media does not wait for
//! the log. An owner that returns takes the stream back after [`SETTLE`], so that edges agree again.
//!
//! Several sources of one stream take turns by their priorities: see the module `turns`.
//!
//! Origins that cannot store recordings are avoided while there are others: see the module `recordings`.
//!
//! The end of a recorded publish is kept until an origin has stored it: see the module `tails`.
//!
//! *A subscription* goes where the log says that the media is, or to the owner if the log says nothing.
//! It stays where the stream is published, and is placed again when it is not, or no longer, published
//! there.
//!
//! How the machine is driven is described in the [crate's documentation](crate).

mod interface;
mod publications;
mod recordings;
mod subscriptions;
mod tails;
mod turns;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use model::{OriginId, StreamKey};

pub use self::interface::{Action, Command, Notice, Request, Settings, TailState, ToLog};
use self::publications::Publication;
use self::subscriptions::Subscription;
use self::tails::Tails;
use self::turns::Turns;
use crate::link::LinkId;
use crate::publication::PublicationId;
use crate::route::owner;
use crate::stream::{Reach, SubscriptionId};
use crate::telemetry::Traces;

/// An origin that has been up for this long takes its streams back. Long enough for the other edges to
/// have connected to it too.
pub const SETTLE: Duration = Duration::from_secs(2);

/// An edge that starts connects to some origins before others, and would place streams where no other
/// edge looks. So it places none until all known addresses have answered, except those of absent
/// origins, or until this time has passed.
pub const DISCOVERY: Duration = Duration::from_secs(3);

/// Places publications and subscriptions at origins. See the [module](self).
#[derive(Debug)]
pub struct Placement<T: Traces> {
    settings: Settings,
    /// Known addresses of origins. One origin may have several.
    addresses: usize,
    /// How many of them the discovery does not wait for.
    absent: usize,
    /// While set, no stream is placed. See [`DISCOVERY`].
    discovery_ends: Option<Instant>,
    links: BTreeMap<LinkId, Link>,
    publications: BTreeMap<PublicationId, Publication<T>>,
    subscriptions: BTreeMap<SubscriptionId, Subscription<T>>,
    by_key: BTreeMap<(StreamKey, Reach), SubscriptionId>,
    last_subscription: u64,
    turns: Turns,
    tails: Tails,
    deadline: Option<Instant>,
    reachable: BTreeSet<OriginId>,
    /// No origin is reachable, and the operator has been notified.
    is_cut_off: bool,
    actions: VecDeque<Action<T>>,
}

/// A connected origin.
#[derive(Debug)]
struct Link {
    origin: OriginId,
    /// From then on it takes over streams that other origins carry.
    settles: Instant,
    is_draining: bool,
    /// Its folder for recordings takes segments.
    is_writable: bool,
    /// The last number that was given to a publication or subscription.
    last_id: u32,
}

impl<T: Traces> Placement<T> {
    /// An edge that knows no origin.
    #[must_use]
    pub const fn new(settings: Settings) -> Self {
        Self {
            settings,
            addresses: 0,
            absent: 0,
            discovery_ends: None,
            links: BTreeMap::new(),
            publications: BTreeMap::new(),
            subscriptions: BTreeMap::new(),
            by_key: BTreeMap::new(),
            last_subscription: 0,
            turns: Turns::new(),
            tails: Tails::new(),
            deadline: None,
            reachable: BTreeSet::new(),
            is_cut_off: false,
            actions: VecDeque::new(),
        }
    }

    // ----- links

    /// The number of origin addresses that are known or still connected.
    pub fn handle_addresses(&mut self, count: usize, now: Instant) {
        if self.addresses == 0 && count > 0 {
            let ends = now + DISCOVERY;
            self.discovery_ends = Some(ends);
            self.wake_by(ends);
        }
        self.addresses = count;
    }

    /// Other origins have said that the origins at this many addresses are absent. No edge places streams there.
    pub const fn handle_absent(&mut self, count: usize) {
        self.absent = count;
    }

    /// A link to an origin is up.
    pub fn handle_link_up(&mut self, link: LinkId, origin: OriginId, now: Instant) {
        // The origins that an edge finds when it starts need not settle.
        let settles = if self.is_open() { now + SETTLE } else { now };
        self.forget_refusals(&origin);
        self.links.insert(
            link,
            Link {
                origin,
                settles,
                is_draining: false,
                is_writable: true,
                last_id: 0,
            },
        );
        self.count_origins();
        self.place_all(now);
        self.wake_by(settles);
    }

    /// A link is down, and with it all that it carried.
    pub fn handle_link_down(&mut self, link: LinkId, now: Instant) {
        self.links.remove(&link);
        self.count_origins();
        self.detach_publications(link);
        self.detach_subscriptions(link, now);
        self.place_all(now);
        self.wake_by(now + self.settings.interrupted);
    }

    /// An origin shuts down: its streams move to other origins.
    pub fn handle_draining(&mut self, link: LinkId, now: Instant) {
        if let Some(link) = self.links.get_mut(&link) {
            link.is_draining = true;
            let notice = Notice::OriginDrains(link.origin.clone());
            self.actions.push_back(Action::Notice(notice));
        }
        self.count_origins();
        self.place_all(now);
    }

    // ----- time and output

    /// When [`handle_timeout`](Self::handle_timeout) must be called.
    #[must_use]
    pub const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Does what is due.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.discovery_ends = self.discovery_ends.filter(|at| *at > now);
        self.expire_subscriptions(now);
        self.expire_turns(now);
        self.count_origins();
        self.place_all(now);
        let settling = self.links.values().map(|link| link.settles);
        let deadlines = settling.chain(self.subscription_deadlines());
        let deadlines = deadlines
            .chain(self.discovery_ends)
            .chain(self.turn_deadlines())
            .chain(self.tails.deadlines());
        self.deadline = deadlines.filter(|at| *at > now).min();
    }

    /// What the shell must do next.
    pub fn poll_output(&mut self) -> Option<Action<T>> {
        self.actions.pop_front()
    }

    // ----- placement

    /// Whether streams are placed.
    const fn is_open(&self) -> bool {
        self.discovery_ends.is_none() && self.addresses > 0
    }

    /// Places all streams again after the set of origins changed.
    fn place_all(&mut self, now: Instant) {
        self.place_tails(now);
        if !self.is_open() {
            return;
        }
        let publications: Vec<_> = self.publications.keys().copied().collect();
        for publication in publications {
            self.place(publication, now);
        }
        let subscriptions: Vec<_> = self.subscriptions.keys().copied().collect();
        for subscription in subscriptions {
            self.follow(subscription, now);
        }
    }

    /// The link to the origin at which a new publish of a stream would begin.
    fn owner(&self, key: &StreamKey, current: Option<LinkId>, now: Instant) -> Option<LinkId> {
        self.owner_among(|link| link.is_writable, key, current, now)
            .or_else(|| self.owner_among(|_| true, key, current, now))
    }

    /// The link to the owner of a stream among the fit origins that are settled or carry it now;
    /// among all fit ones, if none is settled.
    fn owner_among(
        &self,
        is_fit: impl Fn(&Link) -> bool,
        key: &StreamKey,
        current: Option<LinkId>,
        now: Instant,
    ) -> Option<LinkId> {
        if !self.is_open() {
            return None;
        }
        let usable = || {
            self.links
                .iter()
                .filter(|(_, link)| !link.is_draining && is_fit(link))
        };
        let settled = usable().filter(|(id, link)| current == Some(**id) || now >= link.settles);
        let owner = owner(key, settled.map(|(_, link)| &link.origin))
            .or_else(|| owner(key, usable().map(|(_, link)| &link.origin)))?;
        self.link_to(owner)
    }

    /// The newest usable link to an origin. There are several if it has two addresses, or if it
    /// restarted before the loss of the old link was detected.
    fn link_to(&self, origin: &OriginId) -> Option<LinkId> {
        let usable = |(_, link): &(&LinkId, &Link)| !link.is_draining && link.origin == *origin;
        self.links.iter().rfind(usable).map(|(id, _)| *id)
    }

    /// Updates the set of reachable origins.
    fn count_origins(&mut self) {
        // One origin may have several addresses, so links are counted, not origins.
        if self.links.len() + self.absent >= self.addresses {
            self.discovery_ends = None;
        }
        let mut reachable = BTreeSet::new();
        if self.is_open() {
            let usable = self.links.values().filter(|link| !link.is_draining);
            reachable.extend(usable.map(|link| link.origin.clone()));
        }
        let is_cut_off = self.is_open() && reachable.is_empty();
        if self.is_cut_off != is_cut_off {
            self.is_cut_off = is_cut_off;
            self.actions.push_back(Action::Notice(if is_cut_off {
                Notice::NoOrigin
            } else {
                Notice::OriginReachable
            }));
        }
        if self.reachable != reachable {
            self.reachable.clone_from(&reachable);
            self.actions.push_back(Action::Reachable(reachable));
        }
    }

    /// Moves the deadline to `at` if it is later.
    fn wake_by(&mut self, at: Instant) {
        self.deadline = Some(self.deadline.map_or(at, |earlier| earlier.min(at)));
    }

    fn send(&mut self, link: LinkId, command: Command<T>) {
        self.actions.push_back(Action::ToLink { link, command });
    }
}

impl Link {
    /// A number for a new publication or subscription.
    const fn draw_id(&mut self) -> u32 {
        self.last_id = self.last_id.wrapping_add(1);
        self.last_id
    }
}

#[cfg(test)]
mod tests;
