//! Continues a connection at another server when its own is lost.

use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;

use rtmfp::crypto::identity::Discriminator;
use rtmfp::endpoint::{Endpoint, OpeningId};
use session::ClientSession;
use session::client::{Closed, Welcome};

use super::{Connection, EndReason, dial};
use crate::limits::{SEEK_NEXT, SEEK_ROUND};
use crate::{Options, Target};

/// The servers that a connection may use.
pub(super) struct Servers {
    pub(super) targets: Vec<Target>,
    pub(super) options: Options,
    /// The index of the current or last one.
    pub(super) at: usize,
    /// Since when none has accepted `connect`.
    pub(super) lost: Option<Instant>,
}

impl Servers {
    pub(super) const fn new(targets: Vec<Target>, options: Options, at: usize) -> Self {
        let lost = None;
        Self {
            targets,
            options,
            at,
            lost,
        }
    }

    /// Searches the servers after the current one first, and the current one last.
    fn search(&self, now: Instant, until: Instant) -> ServerSearch {
        let count = self.targets.len();
        let order = (1..=count).map(|step| (self.at + step) % count.max(1));
        let targets = order.filter_map(|at| {
            let target = self.targets.get(at)?;
            let speaks = target.scheme.without_datagrams().is_some();
            speaks.then(|| (at, target.clone()))
        });
        // If all servers refuse the client, it pauses between rounds.
        let again = self.lost.is_some_and(|lost| lost < now);
        let begin = if again { now + SEEK_NEXT } else { now };
        ServerSearch::new(targets.collect(), begin, until)
    }
}

impl Connection {
    /// After the loss of the server, searches for another one if some are configured. Streams with
    /// peers continue; open requests and the server's streams and objects are gone. Returns whether
    /// it searches.
    pub(crate) fn search_server(&mut self) -> bool {
        let with_peers = self.with_peers(|peers, _, _| peers.is_with_any());
        let now = Instant::now();
        let Some(servers) = &mut self.servers else {
            return false;
        };
        if matches!(self.end, None | Some(EndReason::Session(Closed::Here))) {
            return false;
        }
        let until = *servers.lost.get_or_insert(now) + servers.options.patience;
        // With peers the search goes on without a deadline.
        if until <= now && with_peers != Some(true) {
            return false;
        }
        let search = servers.search(now, until);
        self.wire.search(search);
        self.end = None;
        self.events.clear();
        self.session.close();
        while self.session.poll_output().is_some() {}
        true
    }

    /// The current server, if others are configured.
    pub(crate) fn server(&self) -> Option<&Target> {
        let servers = self.servers.as_ref()?;
        servers.targets.get(servers.at)
    }

    /// Sends `connect` to a server that the search found.
    pub(super) fn connect_found(&mut self) {
        let Some(at) = self.wire.take_found() else {
            return;
        };
        let Some(servers) = &mut self.servers else {
            return;
        };
        let Some(target) = servers.targets.get(at) else {
            return;
        };
        servers.at = at;
        match ClientSession::new(&servers.options.setup_for(target), Instant::now()) {
            Ok(session) => self.session = session,
            Err(error) => self.end = Some(EndReason::Misbehaved(error)),
        }
    }

    /// Handles the answer to a repeated `connect`.
    pub(super) fn reconnected(&mut self, welcome: &Welcome) {
        let again = self
            .servers
            .as_mut()
            .and_then(|servers| servers.lost.take());
        if again.is_none() {
            return;
        }
        self.welcome = Some(Box::new(welcome.clone()));
        self.traces.welcome(welcome);
        if let Err(error) = self.report() {
            self.end = Some(EndReason::Misbehaved(error));
        }
    }
}

/// A search for a server on an open socket: they are tried with a short delay between them, and the
/// first that answers wins.
pub(super) struct ServerSearch {
    targets: Vec<(usize, Target)>,
    resolving: Vec<Resolving>,
    /// Resolved servers that are to be tried.
    candidates: Vec<Candidate>,
    openings: Vec<(OpeningId, usize)>,
    next: Instant,
    /// When all are tried anew, because hellos are repeated less and less often.
    anew: Instant,
    /// The deadline for a client without peers.
    until: Instant,
}

struct Candidate {
    rank: usize,
    at: usize,
    url: Vec<u8>,
    addrs: Vec<SocketAddr>,
}

type Resolving = Pin<Box<dyn Future<Output = Option<Candidate>> + Send>>;

impl ServerSearch {
    fn new(targets: Vec<(usize, Target)>, begin: Instant, until: Instant) -> Self {
        let mut search = Self {
            targets,
            resolving: Vec::new(),
            candidates: Vec::new(),
            openings: Vec::new(),
            next: begin,
            anew: begin,
            until,
        };
        search.resolve(begin);
        search
    }

    fn resolve(&mut self, now: Instant) {
        self.anew = now + SEEK_ROUND;
        self.next = now;
        let targets = self.targets.iter().cloned().enumerate();
        self.resolving = targets
            .map(|(rank, (at, target))| -> Resolving { Box::pin(candidate(rank, at, target)) })
            .collect();
        self.candidates.clear();
    }

    /// Tries the next server if it is time. Returns whether it did.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        endpoint: &mut Endpoint,
        now: Instant,
    ) -> bool {
        if self.anew <= now {
            self.give_up(endpoint);
            self.resolve(now);
        }
        let candidates = &mut self.candidates;
        self.resolving
            .retain_mut(|resolving| match resolving.as_mut().poll(cx) {
                Poll::Ready(candidate) => {
                    candidates.extend(candidate);
                    false
                }
                Poll::Pending => true,
            });
        if self.next > now {
            return false;
        }
        let ranks = self.candidates.iter().enumerate();
        let Some((first, _)) = ranks.min_by_key(|(_, candidate)| candidate.rank) else {
            return false;
        };
        let candidate = self.candidates.swap_remove(first);
        let opening = endpoint.open(
            &Discriminator::server(&candidate.url),
            &candidate.addrs,
            now,
        );
        self.openings.push((opening, candidate.at));
        self.next = now + SEEK_NEXT;
        true
    }

    /// When to call [`Self::poll`].
    pub(super) fn deadline(&self, now: Instant) -> Instant {
        let next = (!self.candidates.is_empty()).then_some(self.next);
        let until = Some(self.until).filter(|until| *until > now);
        let others = next.into_iter().chain(until);
        others.fold(self.anew, Instant::min)
    }

    /// Whether the deadline for a client without peers has passed.
    pub(super) fn is_late(&self, now: Instant) -> bool {
        self.until <= now
    }

    /// The server that an attempt reached.
    pub(super) fn found(&self, opening: Option<OpeningId>) -> Option<usize> {
        let mut all = self.openings.iter();
        all.find(|(id, _)| Some(*id) == opening).map(|(_, at)| *at)
    }

    /// Ends all attempts.
    pub(super) fn give_up(&mut self, endpoint: &mut Endpoint) {
        for (opening, _) in self.openings.drain(..) {
            endpoint.cancel(opening);
        }
    }
}

async fn candidate(rank: usize, at: usize, target: Target) -> Option<Candidate> {
    let addrs = dial::resolve(&target).await.ok()?;
    let url = target.tc_url().into_bytes();
    Some(Candidate {
        rank,
        at,
        url,
        addrs,
    })
}
