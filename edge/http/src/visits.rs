//! Viewers over HTTP, and their grants.
//!
//! A player of HLS or of a file has no connection, only requests. Its visit lasts as long as it keeps asking, and has one
//! grant: the webhook and the script are asked once, the quota counts it once, and it has one trace.
//!
//! Requests from one address for one stream belong to one visit if they agree in everything that the gate's decision
//! depends on; see [`Link`].

mod guest;
mod link;
mod wanted;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use axum::http::header;
use axum::response::Response;
use model::{StreamKey, url};
use node::budget::{Need, Payer};
use node::http::subscriber;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

pub(super) use self::guest::Guest;
use self::link::{Digest, Link};
pub(super) use self::wanted::Wanted;
use super::sender::{FIRST_NUMBER, Sender};
use edge_access::{Caller, Cause, Gate, Grant, Play, Progress, Refusal, Request};
use edge_config::prices;

/// All visits. Clones are the same.
#[derive(Clone)]
pub struct Visits(Arc<Inner>);

struct Inner {
    gate: Gate,
    /// The most visits of one address.
    per_address: usize,
    listed: Mutex<Listed>,
    last_number: AtomicU64,
}

#[derive(Default)]
struct Listed {
    /// A visit is listed under one or two links.
    by_player: HashMap<Player, Vec<Arc<Visit>>>,
    /// The addresses (for IPv6, the /64) and streams of kicked visits, with their number.
    kicked: HashMap<(IpAddr, StreamKey), usize>,
    by_address: HashMap<IpAddr, usize>,
}

/// Requests are of one player if they have one address and one link, and come from one page.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Player {
    address: IpAddr,
    is_relayed: bool,
    link: Link,
    stream: StreamKey,
}

/// The entries of a visit in [`Listed`].
struct Listing {
    players: Vec<Player>,
}

struct Visit {
    /// Scheme and host of the page that the player is on, or empty.
    page: String,
    is_cross_origin: bool,
    state: watch::Sender<State>,
    /// The changes of the gate since a request last reviewed the grant. `None` before the first request.
    changes: Mutex<Option<watch::Receiver<()>>>,
    usage: Mutex<Usage>,
    /// Set whenever the player takes something.
    is_alive: Arc<AtomicBool>,
    /// Whether the player has got files of the live stream.
    is_live: AtomicBool,
    /// Notified when the visit may be over before [`IDLE`].
    left: Notify,
}

#[derive(Clone)]
enum State {
    Undecided,
    Granted(Grant<Play>),
    Over(Refusal),
}

/// What follows the end of a visit.
enum End {
    /// The player's next request is decided anew.
    Plain,
    /// The webhook or a script has ended it. They decide about a request with another link.
    Dismissed,
    /// An operator has ended the visit to this stream.
    Kicked(StreamKey),
}

struct Usage {
    requests: usize,
    last: Instant,
    /// How long the player may be silent without losing its slot to another one.
    pause: Duration,
    /// Whether the visit waits for the next request.
    is_kept: bool,
    is_over: bool,
}

struct Stay {
    visit: Arc<Visit>,
    is_listed: bool,
}

/// A player that has not asked for this long is gone.
const IDLE: Duration = Duration::from_secs(20);

/// How long a player has to take something if another one wants its slot.
const SIGN_OF_LIFE: Duration = Duration::from_secs(2);

/// How long a player is refused after the webhook, the script or an operator has ended its visit. Its next request would
/// otherwise begin a new visit, and it would notice nothing.
///
/// After a kick, the player's address begins no visit to that stream for this time, because a player chooses everything
/// else itself. The time is short, since others may share the address.
const DISMISSED: Duration = Duration::from_secs(10);

/// Pages at one address with one link.
const PAGES_MAX: usize = 32;

impl Visits {
    pub fn new(gate: Gate, per_address: usize) -> Self {
        Self(Arc::new(Inner {
            gate,
            per_address,
            listed: Mutex::default(),
            last_number: AtomicU64::new(FIRST_NUMBER),
        }))
    }

    /// How many players each stream has.
    pub(super) fn audience(&self) -> Vec<(StreamKey, usize)> {
        let mut audience = HashMap::new();
        let listed = self.0.listed.lock();
        // Counting these two kinds of link counts each visit once.
        let once = listed.by_player.iter();
        let once = once.filter(|(player, _)| matches!(player.link, Link::Url(_) | Link::Valid(_)));
        for visit in once.flat_map(|(_, visits)| visits) {
            if let State::Granted(grant) = &*visit.state.borrow()
                && visit.is_live.load(Ordering::Relaxed)
            {
                *audience.entry(grant.stream().clone()).or_default() += 1;
            }
        }
        audience.into_iter().collect()
    }

    /// Admits a request that the viewers' page makes beside its player. The player may hold the only quota slot, so this takes none
    /// if the rules alone decide.
    ///
    /// # Errors
    /// The response for a client that may not play.
    pub(super) async fn admit_page(
        &self,
        sender: &Sender,
        stream: StreamKey,
        name: &str,
    ) -> Result<Grant<Play>, Box<Response>> {
        if let Some(grant) = sender.allowed(&self.0.gate, &stream) {
            return Ok(grant);
        }
        let guest = self.admit(sender, stream, Wanted::Playlist(name)).await?;
        // The page asks again soon, and the webhook must not hear of a new viewer each time.
        guest.stay.visit.usage.lock().is_kept = guest.stay.is_listed;
        Ok(guest.grant)
    }

    /// Finds the visit of a request, or begins one at the gate.
    ///
    /// # Errors
    /// The response for a client that may not play.
    pub(super) async fn admit(
        &self,
        sender: &Sender,
        stream: StreamKey,
        wanted: Wanted<'_>,
    ) -> Result<Guest, Box<Response>> {
        let deny = |refusal: Refusal| Box::new(sender.deny("play", &refusal));
        let stay = self.enter(sender, stream, wanted).map_err(deny)?;
        let is_preview = sender.is_console || self.0.gate.has_preview_key(sender.query());
        let mut state = stay.visit.state.subscribe();
        loop {
            match state.borrow_and_update().clone() {
                State::Granted(grant) => {
                    stay.visit.review(&grant, &self.0.gate).map_err(deny)?;
                    let has_own_visit = matches!(wanted, Wanted::Stream);
                    if is_preview
                        && has_own_visit
                        && let Some(session) = grant.trace().session()
                    {
                        session.set_uncounted();
                    }
                    return Ok(Guest {
                        grant,
                        is_preview,
                        stay,
                    });
                }
                State::Over(refusal) => return Err(deny(refusal)),
                State::Undecided => {}
            }
            // The sender lives as long as the visit.
            let _ = state.changed().await;
        }
    }

    fn enter(
        &self,
        sender: &Sender,
        stream: StreamKey,
        wanted: Wanted<'_>,
    ) -> Result<Stay, Refusal> {
        let is_shared = !matches!(wanted, Wanted::Stream);
        let mut player = Player {
            address: sender.peer.ip(),
            is_relayed: sender.peer.is_relayed,
            link: Link::Open,
            stream: access::spelling::canonical(stream),
        };
        let page = origin_of(sender.page());
        // Any request with `Origin` is compared, because its response can be read by that origin.
        let is_any_page =
            matches!(wanted, Wanted::Segment(_)) && !sender.headers.contains_key(header::ORIGIN);
        let is_it = |visit: &Visit| {
            is_any_page || visit.page == page && visit.is_cross_origin == sender.is_cross_origin
        };
        // A link or a token opens more of a public channel than the visit of a neighbour has: its private broadcasts.
        let has_secret = sender.headers.contains_key(header::AUTHORIZATION)
            || sender.pass.is_some()
            || url::parameters(sender.query()).any(Caller::reads);
        let may_be_invited = has_secret && self.0.gate.may_invite(&player.stream);
        if is_shared
            && !may_be_invited
            && let Some(stay) = self.0.listed.lock().join(&player, is_it)
        {
            return Ok(stay);
        }
        let authorization = sender.headers.get(header::AUTHORIZATION);
        let authorization = authorization.map_or(&[][..], |value| value.as_bytes());
        // No header has a line break, so a visit with a pass is found only by that pass.
        let pass = sender.pass.as_ref().map(|pass| format!("\n{pass}"));
        let authorization = pass.as_ref().map_or(authorization, String::as_bytes);
        // A player's later requests have the query as its playlists spell it.
        let escaped = url::escape_query(sender.query());
        let parameters = url::parameters(&escaped);
        let secrets = parameters.clone().filter(|pair| Caller::reads(pair));
        let credentials = Link::Credentials(Digest::of(authorization, secrets));
        player.link = credentials;
        if is_shared && let Some(stay) = self.0.listed.lock().join(&player, is_it) {
            return Ok(stay);
        }
        let is_lasting = |pair: &&str| !pair.starts_with("_HLS_");
        let pairs = parameters.filter(is_lasting);
        // A viewer who rewinds names a session. The visit without that parameter may already play all sessions.
        let names_session = |pair: &str| pair.starts_with("publish=");
        if is_shared && pairs.clone().any(names_session) {
            let others = pairs.clone().filter(|pair| !names_session(pair));
            player.link = Link::Url(Digest::of(authorization, others));
            if let Some(stay) = self.0.listed.lock().join(&player, is_it) {
                return Ok(stay);
            }
        }
        let whole = Link::Url(Digest::of(authorization, pairs));
        player.link = whole;
        if is_shared && let Some(stay) = self.0.listed.lock().join(&player, is_it) {
            return Ok(stay);
        }
        self.0
            .listed
            .lock()
            .check_kicks(player.address, &player.stream)?;

        let as_sent = url::parameters(sender.query()).filter(is_lasting);
        let query = &as_sent.collect::<Vec<_>>().join("&");
        let caller = sender.caller(query);
        let credentials_len = caller.bytes();
        let gate = &self.0.gate;
        let request = Request::play(caller, player.stream.clone());
        let (state, links, undecided) = match gate.admit(request, wanted.source()) {
            Progress::Decided(decided) => {
                let grant = decided?;
                let links = match grant.is_unconditional() {
                    // The second link keeps the visit if the stream stops being open to all.
                    true => vec![Link::Open, whole],
                    false => vec![credentials, Link::Valid(grant.valid_credentials(gate))],
                };
                (State::Granted(grant), links, None)
            }
            Progress::Undecided(undecided) => {
                // The webhook's question keeps the headers of the first request. The grant will pay for the rest of the visit.
                let heads: usize = sender.headers.values().map(|value| value.len()).sum();
                let bytes = prices::PLAY + (credentials_len + query.len() + heads) as u64;
                let account = gate.budget().account(Payer::viewer(player.address));
                let permit = match account.take(bytes, Need::New) {
                    Ok(permit) => permit,
                    Err(short) => {
                        return Err(undecided.refuse(Refusal::new(
                            Cause::Unavailable,
                            "limit",
                            short.to_string(),
                        )));
                    }
                };
                let number = self.0.last_number.fetch_add(1, Ordering::Relaxed);
                let app = player.stream.at.app.as_str();
                let details = sender.details(number, app, query, wanted.file());
                (
                    State::Undecided,
                    vec![whole],
                    Some(Box::new((undecided, details, permit))),
                )
            }
        };
        let visit = Arc::new(Visit::new(page, sender.is_cross_origin, state));
        let mut listing = None;
        if is_shared {
            let with_link = |link| Player {
                link,
                ..player.clone()
            };
            let players: Vec<_> = links.into_iter().map(with_link).collect();
            let mut listed = self.0.listed.lock();
            if let Some(stay) = players.iter().find_map(|it| listed.join(it, is_it)) {
                // Another of its first requests was faster, or has the same valid credentials.
                return Ok(stay);
            }
            let entries = Listing { players };
            if listed.add(player.address, &entries, &visit, self.0.per_address) {
                listing = Some(entries);
            } else if let Some(undecided) = undecided {
                // It would be a new viewer for the webhook, the script and the quota with each request.
                let why = "This server has as many viewers as it may. Try again later.";
                let refusal = Refusal::new(Cause::Unavailable, "limit", why);
                return Err(undecided.0.refuse(refusal));
            }
        }
        let stay = Stay {
            visit: visit.clone(),
            is_listed: listing.is_some(),
        };
        let (visits, address) = (self.clone(), player.address);
        node::task::spawn(async move {
            if let Some(undecided) = undecided {
                let (undecided, details, _permit) = *undecided;
                let decided = Box::pin(visits.0.gate.decide(undecided, details)).await;
                // The webhook may have renamed the stream.
                let decided = decided.and_then(|grant| {
                    visits
                        .0
                        .listed
                        .lock()
                        .check_kicks(address, grant.stream())?;
                    Ok(grant)
                });
                visit
                    .state
                    .send_replace(decided.map_or_else(State::Over, State::Granted));
            }
            visits.attend(address, &visit, listing).await;
        });
        Ok(stay)
    }

    /// Waits for the end of a decided visit, and removes it.
    async fn attend(&self, address: IpAddr, visit: &Arc<Visit>, listing: Option<Listing>) {
        let (refusal, end) = visit.until_over(&self.0.gate).await;
        if listing.is_some() && !matches!(end, End::Plain) {
            let kicked = match end {
                End::Kicked(stream) => Some((subscriber(address), stream)),
                End::Plain | End::Dismissed => None,
            };
            // Record the kick first: dropping the grant confirms it to the operator.
            if let Some(kicked) = &kicked {
                *self
                    .0
                    .listed
                    .lock()
                    .kicked
                    .entry(kicked.clone())
                    .or_default() += 1;
            }
            visit.state.send_replace(State::Over(refusal.clone()));
            tokio::time::sleep(DISMISSED).await;
            if let Some(kicked) = &kicked {
                count_down(&mut self.0.listed.lock().kicked, kicked);
            }
        }
        visit.usage.lock().is_over = true;
        if let Some(listing) = listing {
            self.0.listed.lock().remove(address, &listing, visit);
        }
        visit.state.send_replace(State::Over(refusal));
    }
}

fn count_down<K: Eq + std::hash::Hash>(counts: &mut HashMap<K, usize>, key: &K) {
    match counts.get_mut(key) {
        Some(count @ 2..) => *count -= 1,
        Some(_) | None => drop(counts.remove(key)),
    }
}

impl Listed {
    /// Joins a visit of the player. `is_its_page` is not asked about a stream that is open to all.
    fn join(&self, player: &Player, is_its_page: impl Fn(&Visit) -> bool) -> Option<Stay> {
        let is_it = |visit: &&Arc<Visit>| match player.link {
            Link::Open => visit.is_unconditional(),
            Link::Credentials(_) | Link::Valid(_) | Link::Url(_) => is_its_page(visit),
        };
        let visits = self.by_player.get(player)?.iter();
        visits.filter(is_it).find_map(Stay::join)
    }

    /// Refuses a new visit while a kicked player could be the one that asks.
    fn check_kicks(&self, address: IpAddr, stream: &StreamKey) -> Result<(), Refusal> {
        match self
            .kicked
            .contains_key(&(subscriber(address), stream.clone()))
        {
            true => Err(Refusal::kicked()),
            false => Ok(()),
        }
    }

    /// Returns whether there was room.
    fn add(
        &mut self,
        address: IpAddr,
        listing: &Listing,
        visit: &Arc<Visit>,
        per_address: usize,
    ) -> bool {
        let Listing { players } = listing;
        let pages = players.iter().filter_map(|it| self.by_player.get(it));
        let pages = pages.map(Vec::len).max().unwrap_or(0);
        let here = self.by_address.get(&address).copied().unwrap_or(0);
        if pages >= PAGES_MAX || here >= per_address {
            return false;
        }
        self.by_address.insert(address, here + 1);
        for player in players {
            let visits = self.by_player.entry(player.clone()).or_default();
            visits.push(visit.clone());
        }
        true
    }

    fn remove(&mut self, address: IpAddr, listing: &Listing, visit: &Arc<Visit>) {
        count_down(&mut self.by_address, &address);
        for player in &listing.players {
            if let Some(visits) = self.by_player.get_mut(player) {
                visits.retain(|it| !Arc::ptr_eq(it, visit));
                if visits.is_empty() {
                    self.by_player.remove(player);
                }
            }
        }
    }
}

impl Visit {
    fn new(page: &str, is_cross_origin: bool, state: State) -> Self {
        Self {
            page: page.to_owned(),
            is_cross_origin,
            state: watch::Sender::new(state),
            changes: Mutex::default(),
            usage: Mutex::new(Usage {
                requests: 1,
                last: Instant::now(),
                pause: Duration::ZERO,
                is_kept: false,
                is_over: false,
            }),
            is_alive: Arc::default(),
            is_live: AtomicBool::new(false),
            left: Notify::new(),
        }
    }

    /// The visit's task reviews the grant, too, but it may run after a change of the gate has been acknowledged.
    fn review(&self, grant: &Grant<Play>, gate: &Gate) -> Result<(), Refusal> {
        let mut changes = self.changes.lock();
        if changes
            .as_ref()
            .is_none_or(|seen| seen.has_changed().unwrap_or(true))
        {
            let later = gate.changes();
            grant.watch().review(gate)?;
            *changes = Some(later);
        }
        Ok(())
    }

    fn is_unconditional(&self) -> bool {
        matches!(&*self.state.borrow(), State::Granted(grant) if grant.is_unconditional())
    }

    /// Resolves when the grant has ended or the player is gone.
    async fn until_over(&self, gate: &Gate) -> (Refusal, End) {
        let state = self.state.borrow().clone();
        let gone = || {
            Refusal::new(
                Cause::Unavailable,
                "unavailable",
                "The session has ended. Try again.",
            )
        };
        match state {
            State::Granted(grant) => tokio::select! {
                refusal = grant.ended(gate, || self.is_alive()) => {
                    let end = match refusal.cause {
                        // A ban keeps the player out by itself, and may be lifted at any time.
                        Cause::Banned if !gate.refuses(grant.address()) => End::Kicked(grant.stream().clone()),
                        Cause::Denied if grant.watch().review(gate).is_ok() => End::Dismissed,
                        Cause::Banned
                        | Cause::Denied
                        | Cause::TooOften
                        | Cause::NoLogin
                        | Cause::Challenge
                        | Cause::Quota
                        | Cause::Unavailable => End::Plain,
                    };
                    (refusal, end)
                }
                () = self.until_idle() => (gone(), End::Plain),
            },
            State::Over(refusal) => (refusal, End::Plain),
            State::Undecided => (gone(), End::Plain),
        }
    }

    async fn is_alive(&self) -> bool {
        if self.usage.lock().is_between_requests() {
            return true;
        }
        self.is_alive.store(false, Ordering::Relaxed);
        tokio::time::sleep(SIGN_OF_LIFE).await;
        self.is_alive.load(Ordering::Relaxed)
    }

    async fn until_idle(&self) {
        loop {
            let ends = {
                let (mut usage, now) = (self.usage.lock(), Instant::now());
                let ends = match (usage.requests, usage.is_kept) {
                    (0, true) => usage.last + IDLE,
                    (0, false) => now,
                    _ => now + IDLE,
                };
                // Under the lock, so that no request joins a visit that is about to end.
                usage.is_over = ends <= now;
                if usage.is_over {
                    return;
                }
                ends
            };
            tokio::select! {
                () = tokio::time::sleep_until(ends) => {}
                () = self.left.notified() => {}
            }
        }
    }
}

impl Usage {
    /// Whether it is too early to expect the next request.
    fn is_between_requests(&self) -> bool {
        self.is_kept && (self.requests > 0 || self.last.elapsed() < self.pause)
    }
}

impl Stay {
    fn join(visit: &Arc<Visit>) -> Option<Self> {
        let mut usage = visit.usage.lock();
        if usage.is_over {
            return None;
        }
        if usage.requests == 0 {
            // A live player asks once per segment, and the encoder decides how long those are.
            usage.pause = usage.pause.max(usage.last.elapsed() * 3 / 2);
        }
        usage.requests += 1;
        visit.is_alive.store(true, Ordering::Relaxed);
        Some(Self {
            visit: visit.clone(),
            is_listed: true,
        })
    }
}

impl Drop for Stay {
    fn drop(&mut self) {
        let mut usage = self.visit.usage.lock();
        usage.requests -= 1;
        usage.last = Instant::now();
        if usage.requests == 0 && !usage.is_kept {
            self.visit.left.notify_one();
        }
    }
}

/// Scheme and host of a page's URL.
fn origin_of(page: &str) -> &str {
    let end = page
        .match_indices('/')
        .nth(2)
        .map_or(page.len(), |(end, _)| end);
    &page[..end.min(512)]
}
