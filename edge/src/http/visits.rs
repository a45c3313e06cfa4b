//! Viewers over HTTP, and their grants.
//!
//! A player of HLS or of a file has no connection, only requests. Its visit lasts as long as it keeps asking, and has one
//! grant: the webhook and the script are asked once, the quota counts it once, and it has one trace.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::HttpBody as _;
use axum::http::header;
use axum::response::Response;
use model::StreamKey;
use node::telemetry::SpanPlace;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::sender::{FIRST_NUMBER, Sender};
use crate::access::{Cause, Gate, Grant, Play, Progress, Refusal, Request};
use crate::limits::{VISIT_BYTES, VISITS_BYTES};
use crate::observe::trace::{Failed, Fault, Source};

/// All visits. Clones are the same.
#[derive(Clone)]
pub(crate) struct Visits(Arc<Inner>);

struct Inner {
    gate: Gate,
    /// The most visits of one address.
    per_address: usize,
    listed: Mutex<Listed>,
    last_number: AtomicU64,
}

#[derive(Default)]
struct Listed {
    by_player: HashMap<Player, Vec<Arc<Visit>>>,
    by_address: HashMap<IpAddr, usize>,
    bytes: usize,
}

/// Requests are of one player if they have one address and one link, and come from one page.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Player {
    address: IpAddr,
    is_relayed: bool,
    /// Zero if there is neither a query nor `Authorization`.
    credentials: [u8; 32],
    stream: StreamKey,
}

/// What a request is for.
#[derive(Clone, Copy)]
pub(super) enum Wanted<'a> {
    /// A playlist of HLS, with its name.
    Playlist(&'a str),
    /// A segment of HLS, with its name. Some browsers do not name their page for segments.
    Segment(&'a str),
    /// A recording as one file, of which a player asks for several ranges.
    File,
    /// An endless response. It is a viewer of its own.
    Stream,
}

impl<'a> Wanted<'a> {
    /// The playlist or segment, or an empty text.
    pub(super) const fn file(self) -> &'a str {
        match self {
            Self::Playlist(file) | Self::Segment(file) => file,
            Self::File | Self::Stream => "",
        }
    }

    const fn source(self) -> Source {
        Source {
            protocol: "http",
            client: None,
            format: Some(match self {
                Self::Playlist(_) | Self::Segment(_) => "hls",
                Self::File => "file",
                Self::Stream => "flv",
            }),
            context: None,
        }
    }
}

struct Visit {
    /// Scheme and host of the page that the player is on, or empty.
    page: String,
    is_cross_origin: bool,
    state: watch::Sender<State>,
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

struct Usage {
    requests: usize,
    last: Instant,
    /// How long the player may be silent without losing its slot to another one.
    pause: Duration,
    /// Whether the visit waits for the next request.
    is_kept: bool,
    is_over: bool,
}

/// One request of a visit. The visit does not become idle while this lives.
pub(super) struct Guest {
    pub(super) grant: Grant<Play>,
    stay: Stay,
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
const DISMISSED: Duration = Duration::from_secs(10);

/// Pages at one address with one link.
const PAGES_MAX: usize = 32;

impl Visits {
    pub(crate) fn new(gate: Gate, per_address: usize) -> Self {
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
        for visit in lock(&self.0.listed).by_player.values().flatten() {
            if let State::Granted(grant) = &*visit.state.borrow()
                && visit.is_live.load(Ordering::Relaxed)
            {
                *audience.entry(grant.stream().clone()).or_default() += 1;
            }
        }
        audience.into_iter().collect()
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
        let mut state = stay.visit.state.subscribe();
        loop {
            match state.borrow_and_update().clone() {
                State::Granted(grant) => return Ok(Guest { grant, stay }),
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
        let pairs =
            model::url::parameters(sender.query()).filter(|pair| !pair.starts_with("_HLS_"));
        let query = &pairs.collect::<Vec<_>>().join("&");
        let page = origin_of(sender.page());
        let player = Player::of(sender, query, stream.clone());
        let is_shared = !matches!(wanted, Wanted::Stream);
        // Any request with `Origin` is compared, because its response can be read by that origin.
        let is_any_page =
            matches!(wanted, Wanted::Segment(_)) && !sender.headers.contains_key(header::ORIGIN);
        let is_it = |visit: &Visit| {
            is_any_page || visit.page == page && visit.is_cross_origin == sender.is_cross_origin
        };
        if is_shared && let Some(stay) = lock(&self.0.listed).join(&player, is_it) {
            return Ok(stay);
        }

        let caller = sender.caller(query);
        let bytes = VISIT_BYTES + caller.bytes();
        let app = stream.at.app.clone();
        let request = Request::play(caller, stream);
        let (state, undecided) = match self.0.gate.admit(request, wanted.source()) {
            Progress::Decided(decided) => (State::Granted(decided?), None),
            Progress::Undecided(undecided) => {
                let number = self.0.last_number.fetch_add(1, Ordering::Relaxed);
                let details = sender.details(number, app.as_str(), query, wanted.file());
                (State::Undecided, Some(Box::new((undecided, details))))
            }
        };
        // The webhook's question keeps the headers of the first request.
        let heads = sender
            .headers
            .values()
            .map(|value| value.len())
            .sum::<usize>();
        let bytes = bytes + undecided.as_ref().map_or(0, |_| query.len() + heads);
        let visit = Arc::new(Visit::new(page, sender.is_cross_origin, state));
        let mut listing = None;
        if is_shared {
            let mut listed = lock(&self.0.listed);
            if let Some(stay) = listed.join(&player, is_it) {
                // Another of its first requests was faster.
                return Ok(stay);
            }
            if listed.add(&player, &visit, bytes, self.0.per_address) {
                listing = Some((player, bytes));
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
        let visits = self.clone();
        node::task::spawn(async move {
            let gate = &visits.0.gate;
            if let Some(undecided) = undecided {
                let (undecided, details) = *undecided;
                let decided = Box::pin(gate.decide(undecided, details)).await;
                visit
                    .state
                    .send_replace(decided.map_or_else(State::Over, State::Granted));
            }
            let (refusal, is_dismissed) = visit.until_over(gate).await;
            if is_dismissed && listing.is_some() {
                visit.state.send_replace(State::Over(refusal.clone()));
                tokio::time::sleep(DISMISSED).await;
            }
            lock(&visit.usage).is_over = true;
            if let Some((player, bytes)) = listing {
                lock(&visits.0.listed).remove(&player, &visit, bytes);
            }
            visit.state.send_replace(State::Over(refusal));
        });
        Ok(stay)
    }
}

impl Player {
    fn of(sender: &Sender, query: &str, stream: StreamKey) -> Self {
        let authorization = sender.headers.get(header::AUTHORIZATION);
        let authorization =
            String::from_utf8_lossy(authorization.map_or(&[], |value| value.as_bytes()));
        let credentials = match query.is_empty() && authorization.is_empty() {
            true => [0; 32],
            false => access::issued::hash(&format!("{query} {authorization}")),
        };
        Self {
            address: sender.peer.ip(),
            is_relayed: sender.peer.is_relayed,
            credentials,
            stream,
        }
    }
}

impl Listed {
    fn join(&self, player: &Player, is_it: impl Fn(&Visit) -> bool) -> Option<Stay> {
        let visits = self.by_player.get(player)?.iter();
        visits.filter(|visit| is_it(visit)).find_map(Stay::join)
    }

    /// Returns whether there was room.
    fn add(
        &mut self,
        player: &Player,
        visit: &Arc<Visit>,
        bytes: usize,
        per_address: usize,
    ) -> bool {
        let pages = self.by_player.get(player).map_or(0, Vec::len);
        let here = self.by_address.get(&player.address).copied().unwrap_or(0);
        if pages >= PAGES_MAX || here >= per_address || self.bytes + bytes > VISITS_BYTES {
            return false;
        }
        self.bytes += bytes;
        self.by_address.insert(player.address, here + 1);
        self.by_player
            .entry(player.clone())
            .or_default()
            .push(visit.clone());
        true
    }

    fn remove(&mut self, player: &Player, visit: &Arc<Visit>, bytes: usize) {
        self.bytes -= bytes;
        match self.by_address.get_mut(&player.address) {
            Some(count @ 2..) => *count -= 1,
            Some(_) | None => drop(self.by_address.remove(&player.address)),
        }
        if let Some(visits) = self.by_player.get_mut(player) {
            visits.retain(|it| !Arc::ptr_eq(it, visit));
            if visits.is_empty() {
                self.by_player.remove(player);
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

    /// Resolves when the grant has ended or the player is gone, with whether the webhook or the script has ended it.
    async fn until_over(&self, gate: &Gate) -> (Refusal, bool) {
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
                    let is_dismissed =
                        refusal.cause == Cause::Denied && grant.watch().review(gate).is_ok()
                            || grant.trace().session().is_some_and(|it| it.is_kicked());
                    (refusal, is_dismissed)
                }
                () = self.until_idle() => (gone(), false),
            },
            State::Over(refusal) => (refusal, false),
            State::Undecided => (gone(), false),
        }
    }

    async fn is_alive(&self) -> bool {
        if lock(&self.usage).is_between_requests() {
            return true;
        }
        self.is_alive.store(false, Ordering::Relaxed);
        tokio::time::sleep(SIGN_OF_LIFE).await;
        self.is_alive.load(Ordering::Relaxed)
    }

    async fn until_idle(&self) {
        loop {
            let ends = {
                let (mut usage, now) = (lock(&self.usage), Instant::now());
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
        let mut usage = lock(&visit.usage);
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
        let mut usage = lock(&self.visit.usage);
        usage.requests -= 1;
        usage.last = Instant::now();
        if usage.requests == 0 && !usage.is_kept {
            self.visit.left.notify_one();
        }
    }
}

impl Guest {
    /// A request of an operator. It belongs to no listed visit, so it does not count as a viewer.
    pub(super) fn of_operator(grant: Grant<Play>) -> Self {
        let stay = Stay {
            visit: Arc::new(Visit::new("", false, State::Granted(grant.clone()))),
            is_listed: false,
        };
        Self { grant, stay }
    }

    /// The player has got a part of a recording, so its visit waits for the next request. Requests for streams that do
    /// not exist leave nothing behind. Such players fetch ahead and then pause, so they keep their slot to the end.
    pub(super) fn keep(&self) {
        let mut usage = lock(&self.stay.visit.usage);
        usage.is_kept = self.stay.is_listed;
        usage.pause = IDLE;
    }

    /// As [`Self::keep`], for a viewer of the live stream, who counts in its audience and asks regularly.
    pub(super) fn keep_live(&self) {
        lock(&self.stay.visit.usage).is_kept = self.stay.is_listed;
        self.stay.visit.is_live.store(true, Ordering::Relaxed);
    }

    /// Tells the visit's trace how one of its requests is answered. `publish` returns the span of the stream's publish.
    pub(super) fn report(
        &self,
        response: &Response,
        file: &str,
        publish: impl FnOnce() -> Option<SpanPlace>,
    ) {
        let (trace, status) = (self.grant.trace(), response.status().as_u16());
        match response.extensions().get::<Fault>() {
            Some(fault) => trace.fail_response(fault, Failed { status, file }),
            None => {
                let length = response.headers().get(header::CONTENT_LENGTH);
                let length = length.and_then(|it| it.to_str().ok()?.parse().ok());
                // A download has no such name. It is counted while it is sent, since it may be given up.
                if !file.is_empty() {
                    trace.count(length.unwrap_or_else(|| response.body().size_hint().lower()));
                }
                trace.start_playing(publish);
            }
        }
    }

    /// To be set whenever the client takes something.
    pub(super) fn sign_of_life(&self) -> Arc<AtomicBool> {
        self.stay.visit.is_alive.clone()
    }

    /// Resolves when the client may not play any more.
    pub(super) fn ended(&self) -> impl Future<Output = Refusal> + Send + use<> {
        let mut state = self.stay.visit.state.subscribe();
        async move {
            let over = state
                .wait_for(|state| matches!(state, State::Over(_)))
                .await;
            match over.as_deref() {
                Ok(State::Over(refusal)) => refusal.clone(),
                Ok(State::Undecided | State::Granted(_)) | Err(_) => {
                    Refusal::new(Cause::Unavailable, "unavailable", "The session has ended.")
                }
            }
        }
    }

    /// Waits for something, unless the grant ends before.
    ///
    /// # Errors
    /// It has ended.
    pub(super) async fn unless_ended<T>(
        &self,
        work: impl Future<Output = T>,
    ) -> Result<T, Refusal> {
        tokio::select! {
            biased;
            done = work => Ok(done),
            refusal = self.ended() => Err(refusal),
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
