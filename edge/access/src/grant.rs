//! Grants, with everything that they hold, and their ends.

use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Instant;

use access::gate::{self, Disclosure, Outlet, Redaction, Sharing};
use access::operations::{Allowed, Identity, Wanted};
use access::{AtOnce, Refused, Verb};
use api::live::{FALLBACK, PULL};
use futures_util::StreamExt as _;
use futures_util::future::OptionFuture;
use futures_util::stream::FuturesUnordered;
use model::{Epoch, StreamKey};
use node::budget::{Account, Budget, Need, Payer, Permit, Short};
use parking_lot::Mutex;
use tokio::task::AbortHandle;

use super::back_end::{Allowance, Permission};
use super::past::Past;
use super::places::{News, Place};
use super::players::{Listed, Player, Players};
use super::{Caller, Cause, Connect, Delete, Gate, Play, Publish, Refusal};
use edge_cluster::apps::{Announced, Visitor};
use edge_cluster::library::Audience;
use edge_cluster::settings::Settings;
use edge_observe::sessions::About;
use edge_observe::trace::{Fault, RequestTrace, Source};
use node::clock::sleep_until;

/// A [grant of the gate](gate::Grant). Whatever it has opened keeps a clone. When the last one is dropped, its slot is
/// free, and the webhook and the script learn of the end.
#[derive(derive_more::Debug)]
#[debug("Grant({:?})", _0.stream)]
pub struct Grant<A>(
    Arc<Inner<A>>,
    /** The rendition that it opens instead of its stream. */ Option<Arc<StreamKey>>,
);

struct Inner<A> {
    /// The stream of `granted`, to lend it without the lock.
    stream: Option<StreamKey>,
    granted: Mutex<gate::Grant<A>>,
    held: Mutex<Held>,
    trace: RequestTrace,
    /// Pays for what the grant opens.
    account: Account,
    /// The edge's copy of the settings. `None` for a grant that opens no live stream.
    settings: Option<Settings>,
}

/// What the steps of the gate have taken for a grant.
#[derive(Default)]
pub(super) struct Held {
    pub(super) allowance: Option<Allowance>,
    pub(super) slot: Option<Slot>,
    pub(super) visitors: Vec<Arc<Visitor>>,
    pub(super) announcement: Option<Announcement>,
    announced: Option<Announced>,
    player: Option<Listed>,
    /// Watches the conditions.
    task: Option<AbortOnDrop>,
    http_client: Option<HttpClient>,
    is_operator: bool,
    /// The only broadcast that an operator's ticket opens.
    broadcast: Option<Epoch>,
    /// The memory of a play.
    pub(super) permit: Option<Permit>,
}

/// What `onPublish` is told about a publisher that has not connected to a script.
pub(super) struct Announcement {
    /// The visits to the owners of the stream, from the outermost instance.
    pub(super) visitors: Vec<Arc<Visitor>>,
    pub(super) query: String,
    pub(super) mode: &'static str,
}

/// A slot of a quota. A stream that replaces another one shares its slot.
#[derive(Clone)]
pub struct Slot(Arc<(AtOnce, tokio::sync::Mutex<Place>)>);

/// Reviews a grant for as long as something keeps it.
pub struct Watch(Weak<dyn Reviewed>);

trait Reviewed {
    fn review(&self, gate: &Gate) -> Result<(), Refusal>;
    fn review_at(&self, gate: &Gate) -> Option<Instant>;
    fn slot(&self) -> Option<Slot>;
    fn hand_over(&self) -> Option<Permission>;
    fn trace(&self) -> &RequestTrace;
}

struct AbortOnDrop(AbortHandle);

/// An entry of the gate's count of HTTP clients.
struct HttpClient(Gate, IpAddr);

impl<A> Grant<A> {
    pub(super) fn new(
        gate: &Gate,
        granted: gate::Grant<A>,
        mut held: Held,
        trace: RequestTrace,
    ) -> Self {
        let caller = granted.caller();
        if caller.is_http() {
            let address = caller.peer().ip();
            *gate.0.http_clients.lock().entry(address).or_default() += 1;
            held.http_client = Some(HttpClient(gate.clone(), address));
        }
        Self::with(Some(gate), granted, held, trace)
    }

    /// A grant that holds nothing but a permit.
    pub(super) fn charged(gate: &Gate, granted: gate::Grant<A>, permit: Permit) -> Self {
        let held = Held {
            permit: Some(permit),
            ..Held::default()
        };
        Self::with(Some(gate), granted, held, RequestTrace::default())
    }

    /// A grant that holds nothing. What it opens is not charged: the server's own jobs have permits of their own.
    pub(super) fn plain(gate: Option<&Gate>, granted: gate::Grant<A>) -> Self {
        Self::with(gate, granted, Held::default(), RequestTrace::default())
    }

    fn with(gate: Option<&Gate>, granted: gate::Grant<A>, held: Held, trace: RequestTrace) -> Self {
        let account = match &held.permit {
            Some(permit) => permit.account().clone(),
            None => Budget::unlimited().account(Payer::Operator),
        };
        Self(
            Arc::new(Inner {
                account,
                settings: gate.map(|gate| gate.leased_settings().clone()),
                stream: granted.resource().cloned(),
                granted: Mutex::new(granted),
                held: Mutex::new(held),
                trace,
            }),
            None,
        )
    }

    /// The trace of the request, to which its holders report.
    pub fn trace(&self) -> &RequestTrace {
        &self.0.trace
    }

    /// Lists the player for as long as this grant lives.
    pub(super) fn list(&self, players: &Players, player: Player) {
        self.0.held.lock().player = Some(players.add(player, self.named().clone()));
    }

    /// Whether both are clones of one grant.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// The client's address.
    pub fn address(&self) -> IpAddr {
        self.0.granted.lock().caller().peer().ip()
    }

    /// Resolves when the webhook, the script or the quota ends the grant; `None` if none of them can. Call it once.
    ///
    /// `is_alive` is asked when another client wants the slot. `media_time` is told to the webhook, in milliseconds.
    pub fn conditions<L, F, T>(
        &self,
        is_alive: L,
        media_time: T,
    ) -> Option<impl Future<Output = Refusal> + use<A, L, F, T>>
    where
        L: Fn() -> F,
        F: Future<Output = bool>,
        T: Fn() -> u32,
    {
        let mut held = self.0.held.lock();
        let check = held.allowance.as_ref().and_then(Allowance::check);
        let (slot, visitors) = (held.slot.clone(), std::mem::take(&mut held.visitors));
        (check.is_some() || slot.is_some() || !visitors.is_empty()).then_some(async move {
            let refused = OptionFuture::from(check.map(|check| check.refused(media_time)));
            let displaced = OptionFuture::from(slot.map(|slot| slot.displaced(is_alive)));
            let mut dismissed: FuturesUnordered<_> = visitors.into_iter().map(Visitor::dismissed).collect();
            tokio::select! {
                Some(why) = refused => Refusal::new(Cause::Denied, "webhook_denied", why),
                Some(why) = displaced => Refusal::new(Cause::Quota, "quota", why),
                Some(why) = dismissed.next() => Refusal::new(Cause::Denied, why.code(), why.description),
            }
        })
    }

    /// Aborts the task that watches the [conditions](Self::conditions) when the grant is dropped.
    pub fn own_task(&self, task: AbortHandle) {
        self.0.held.lock().task = Some(AbortOnDrop(task));
    }

    /// Resolves when the grant has ended, for whatever reason. See [`Self::conditions`].
    pub async fn ended<F: Future<Output = bool>>(
        &self,
        gate: &Gate,
        is_alive: impl Fn() -> F,
    ) -> Refusal {
        let conditions = OptionFuture::from(self.conditions(is_alive, || 0).map(Box::pin));
        let reviews = async {
            let mut changes = gate.changes();
            loop {
                if let Err(refusal) = self.0.review(gate) {
                    return refusal;
                }
                tokio::select! {
                    () = sleep_until(self.0.review_at(gate)) => {}
                    _ = changes.changed() => {}
                }
            }
        };
        let refusal = tokio::select! {
            refusal = reviews => refusal,
            Some(refusal) = conditions => refusal,
        };
        self.trace().close(Fault::from(&refusal));
        refusal
    }

    /// Reviews the grant now.
    pub fn holds(&self, gate: &Gate) -> bool {
        self.0.review(gate).is_ok()
    }

    fn named(&self) -> &StreamKey {
        match &self.0.stream {
            Some(stream) => stream,
            None => unreachable!("only the grant of a connection has no stream"),
        }
    }
}

impl<A: 'static> Grant<A> {
    /// For a holder that reviews its grants itself.
    pub fn watch(&self) -> Watch {
        Watch(Arc::downgrade(&self.0) as _)
    }
}

impl Grant<Connect> {
    /// The client, for a further request.
    pub fn caller(&self) -> Caller {
        self.0.granted.lock().caller().clone()
    }

    /// See [`gate::Caller::invalid_token`].
    pub fn invalid_token(&self, gate: &Gate) -> Option<&'static str> {
        let now = gate.now().unix;
        self.0.granted.lock().caller().invalid_token(now)
    }

    /// See [`gate::Grant::folders`].
    pub fn folders(&self, verb: Verb, unruled: &[String]) -> Vec<String> {
        self.0.granted.lock().folders(verb, unruled)
    }

    /// Whether rules, keys and tokens still allow to read an object.
    pub fn may_go_on_reading(&self, object: &str) -> bool {
        let granted = self.0.granted.lock();
        let folders = granted.ruled_folders(Verb::Read);
        folders
            .is_none_or(|folders| gate::is_in_folders(object, folders.iter().map(String::as_str)))
    }

    /// See [`gate::Grant::may_operate`].
    pub fn may_operate(&self, wanted: Wanted<'_>, unruled: &[String]) -> Result<Allowed, String> {
        self.0.granted.lock().may_operate(wanted, unruled)
    }

    /// See [`gate::Grant::identity`].
    pub fn identity(&self) -> Option<Identity> {
        self.0.granted.lock().identity().cloned()
    }

    /// See [`gate::Grant::may_peer`].
    pub fn may_peer(&self) -> Result<(), Refused> {
        self.0.granted.lock().may_peer()
    }

    /// See [`gate::Grant::handle_script`].
    pub fn handle_script(&self, read: String, write: String) {
        self.0.granted.lock().handle_script(read, write);
    }
}

impl Grant<Publish> {
    /// The grant with which a part of the server publishes.
    pub fn publish_as_server(stream: StreamKey) -> Self {
        Self::plain(None, gate::Grant::publish_as_server(stream))
    }

    /// The same for a pull, which operators see as a publisher with the protocol `pull`.
    pub fn publish_as_pull(gate: &Gate, stream: StreamKey) -> Self {
        Self::publish_as_job(gate, stream, PULL)
    }

    /// The same for a fallback, with the protocol `fallback`.
    pub fn publish_as_fallback(gate: &Gate, stream: StreamKey) -> Self {
        Self::publish_as_job(gate, stream, FALLBACK)
    }

    fn publish_as_job(gate: &Gate, stream: StreamKey, protocol: &'static str) -> Self {
        let granted = gate::Grant::publish_as_server(stream.clone());
        let is_concealed = gate.has_key_in(&stream);
        let source = Source {
            protocol,
            ..Source::default()
        };
        let trace = RequestTrace::begin(source, || Disclosure {
            action: "publish",
            peer: None,
            app: Some(stream.at.app.clone()),
            stream: None,
            redaction: Redaction::default(),
        });
        trace.grant((!is_concealed).then_some(&stream));
        let session = gate.sessions().prepare(About {
            is_publish: true,
            is_preview: false,
            is_concealed,
            stream,
            address: granted.caller().peer().ip(),
            protocol,
            key: None,
            subject: None,
        });
        Self::with(
            None,
            granted,
            Held::default(),
            trace.with_session(Some(session)),
        )
    }

    /// The public name of the stream.
    pub fn stream(&self) -> &StreamKey {
        self.named()
    }

    /// The bits per second that the publisher may send.
    pub fn bitrate(&self) -> Option<u64> {
        self.0.granted.lock().bitrate()
    }

    /// The publish is accepted. If the client has not connected to a script, the innermost instance that owns the stream gets
    /// `onPublish`, and `onUnpublish` when the grant is dropped.
    pub fn announce(&self) {
        let mut held = self.0.held.lock();
        if let Some(Announcement {
            visitors,
            query,
            mode,
        }) = held.announcement.take()
        {
            let mut inner_first = visitors.iter().rev();
            held.announced = inner_first.find_map(|it| it.announce(self.named(), &query, mode));
        }
    }

    /// The publish is recorded: the webhook that has allowed it is told when the recording is complete.
    pub fn note_recording(&self) {
        if let Some(allowance) = &mut self.0.held.lock().allowance {
            allowance.note_recording();
        }
    }
}

impl Grant<Play> {
    /// See [`gate::Grant::play_within_stream`].
    pub fn play_within_stream(gate: &Gate, stream: StreamKey) -> Self {
        Self::plain(Some(gate), gate::Grant::play_within_stream(stream))
    }

    /// The grant for a stream of an edge without settings.
    #[cfg(feature = "testing")]
    pub fn play_in_test(stream: StreamKey) -> Self {
        Self::plain(None, gate::Grant::play_within_stream(stream))
    }

    /// See [`gate::Gate::play_for`].
    pub fn play_for(gate: &Gate, outlet: Outlet, stream: StreamKey) -> Self {
        let now = gate.now();
        let granted = gate.machine().play_for(outlet, stream, now);
        Self::plain(Some(gate), granted)
    }

    /// See [`gate::Gate::replay_for`].
    pub fn replay_for(gate: &Gate, shown_on: &StreamKey, recording: StreamKey) -> Option<Self> {
        let now = gate.now();
        let granted = gate.machine().replay_for(shown_on, recording, now)?;
        Some(Self::plain(None, granted))
    }

    /// The grant of an operator whose ticket is valid for one broadcast, or for the stream's whole recording.
    pub fn play_as_operator(stream: StreamKey, broadcast: Option<Epoch>) -> Self {
        let held = Held {
            is_operator: true,
            broadcast,
            ..Held::default()
        };
        let granted = gate::Grant::play_as_operator(stream);
        Self::with(None, granted, held, RequestTrace::default())
    }

    /// The account that pays for what the grant opens.
    pub fn account(&self) -> &Account {
        &self.0.account
    }

    /// Charges `bytes` more for as long as the grant is kept.
    ///
    /// # Errors
    /// The process cannot afford them.
    pub fn charge(&self, bytes: u64) -> Result<(), Short> {
        let mut held = self.0.held.lock();
        let permit = held.permit.get_or_insert_with(|| self.0.account.empty());
        permit.resize(permit.bytes() + bytes, Need::New)
    }

    /// Whether it opens hidden sessions, too.
    pub fn is_operator(&self) -> bool {
        self.0.held.lock().is_operator
    }

    /// The only broadcast that the grant opens; `None` unless it is limited to one.
    pub fn only_broadcast(&self) -> Option<Epoch> {
        self.0.held.lock().broadcast
    }

    /// Which broadcasts of the recording it opens.
    pub fn audience(&self) -> Audience {
        match (self.is_operator(), self.0.granted.lock().is_invited()) {
            (true, _) => Audience::Operator,
            (false, true) => Audience::Invited,
            (false, false) => Audience::Viewer,
        }
    }

    /// The stream, which the webhook may have named, or its rendition.
    pub fn stream(&self) -> &StreamKey {
        self.1.as_deref().unwrap_or_else(|| self.named())
    }

    /// See [`gate::Grant::is_withheld`].
    pub fn is_withheld(&self) -> bool {
        self.0.granted.lock().is_withheld()
    }

    /// The stream that a live output subscribes to. In place of a withheld rehearsal it is a stream that nobody can publish, so every
    /// output behaves as it does off air.
    pub fn live_stream(&self) -> &StreamKey {
        match self.is_withheld() {
            true => StreamKey::never_published(),
            false => self.stream(),
        }
    }

    /// The right to play a stream includes its renditions. For any other key, the grant stays as it is.
    pub fn of_rendition(&self, rendition: Option<StreamKey>) -> Self {
        let own = rendition.filter(|it| it.source() == *self.named());
        if let (Some(rendition), Some(session)) = (&own, self.trace().session()) {
            session.set_rendition(rendition);
        }
        Self(self.0.clone(), own.map(Arc::new))
    }

    /// As [`Self::of_rendition`], for a rendition that the viewer reads beside its stream. `None` if the name would be too long.
    pub fn beside(&self, rendition: &str) -> Option<Self> {
        let key = self.named().rendition(rendition).ok()?;
        Some(Self(self.0.clone(), Some(Arc::new(key))))
    }

    /// The closed frames of the live stream, which every output must leave out.
    pub fn past(&self) -> Past {
        let is_for_destination = self.0.granted.lock().is_for_destination();
        Past::new(self.0.settings.clone(), self.stream(), is_for_destination)
    }

    /// See [`gate::Grant::withdrawn`].
    pub fn withdrawn(&self) -> model::Withdrawn {
        self.0.granted.lock().withdrawn()
    }

    /// See [`gate::Grant::is_unconditional`].
    pub fn is_unconditional(&self) -> bool {
        self.0.granted.lock().is_unconditional()
    }

    /// See [`gate::Grant::has_quota`].
    pub fn has_quota(&self) -> bool {
        self.0.granted.lock().has_quota()
    }

    /// See [`gate::Gate::valid_credentials`].
    pub fn valid_credentials(&self, gate: &Gate) -> access::issued::Hash {
        let (granted, now) = (self.0.granted.lock(), gate.now());
        gate.machine().valid_credentials(&granted, now)
    }

    /// See [`gate::Gate::issue_pass`].
    pub fn pass(&self, gate: &Gate) -> Option<String> {
        let (granted, now) = (self.0.granted.lock(), gate.now());
        gate.machine().issue_pass(&granted, now)
    }

    /// Who else may have a response.
    pub fn sharing(&self) -> Sharing {
        match self.is_operator() {
            true => Sharing::Private,
            false => self.0.granted.lock().sharing(),
        }
    }
}

impl Grant<Delete> {
    /// The stream whose recording may be deleted.
    pub fn stream(&self) -> &StreamKey {
        self.named()
    }
}

impl<A> Clone for Grant<A> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), self.1.clone())
    }
}

impl<A> Reviewed for Inner<A> {
    fn review(&self, gate: &Gate) -> Result<(), Refusal> {
        if self.trace.session().is_some_and(|it| it.is_kicked()) {
            return Err(Refusal::kicked());
        }
        let mut granted = self.granted.lock();
        gate.verify_tokens(granted.caller_mut());
        let now = gate.now();
        gate.machine().review(&mut granted, now)
    }

    fn review_at(&self, gate: &Gate) -> Option<Instant> {
        let uptime = self.granted.lock().review_at()?;
        gate.instant(uptime).map(Into::into)
    }

    fn slot(&self) -> Option<Slot> {
        self.held.lock().slot.clone()
    }

    fn hand_over(&self) -> Option<Permission> {
        Some(self.held.lock().allowance.as_mut()?.hand_over())
    }

    fn trace(&self) -> &RequestTrace {
        &self.trace
    }
}

impl Watch {
    /// Whether something still keeps the grant.
    pub fn is_kept(&self) -> bool {
        self.0.strong_count() > 0
    }

    /// Checks the grant against the rules, keys and bans in force.
    ///
    /// # Errors
    /// It has ended.
    pub fn review(&self, gate: &Gate) -> Result<(), Refusal> {
        self.0.upgrade().map_or(Ok(()), |grant| grant.review(gate))
    }

    /// When a token or key of the grant ends.
    pub fn review_at(&self, gate: &Gate) -> Option<Instant> {
        self.0.upgrade()?.review_at(gate)
    }

    /// The trace of the grant, if that is still kept.
    pub fn trace(&self) -> Option<RequestTrace> {
        Some(self.0.upgrade()?.trace().clone())
    }

    /// What the webhook has allowed, for the edge that goes on with the session and tells the webhook of its end.
    pub fn hand_over(&self) -> Option<Permission> {
        self.0.upgrade()?.hand_over()
    }

    /// The slot that the grant has.
    pub fn slot(&self) -> Option<Slot> {
        self.0.upgrade()?.slot()
    }
}

impl Slot {
    pub(super) fn new(quota: AtOnce, place: Place) -> Self {
        Self(Arc::new((quota, tokio::sync::Mutex::new(place))))
    }

    pub(super) fn is_of(&self, quota: &AtOnce) -> bool {
        self.0.0 == *quota
    }

    /// Resolves when another client has the slot. One of the grants that share it answers challenges at a time.
    async fn displaced<F: Future<Output = bool>>(self, is_alive: impl Fn() -> F) -> &'static str {
        let mut place = self.0.1.lock().await;
        loop {
            match place.news().await {
                News::Challenged if is_alive().await => place.affirm(),
                News::Challenged => {
                    return "Another client has this place, because this one is silent.";
                }
                News::Lost => return "Another client has this place.",
            }
        }
    }
}

impl<A> Drop for Inner<A> {
    fn drop(&mut self) {
        if let Some(session) = self.trace.session() {
            session.end();
        }
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Drop for HttpClient {
    fn drop(&mut self) {
        let mut clients = self.0.0.http_clients.lock();
        match clients.get_mut(&self.1) {
            Some(count @ 2..) => *count -= 1,
            Some(_) | None => drop(clients.remove(&self.1)),
        }
    }
}
