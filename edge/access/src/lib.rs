//! Drives the [gate](access::gate): keeps its rules up to date, asks the webhook, the script and the Raft log for it, and
//! hands out its grants.
#![allow(
    missing_docs,
    reason = "only the other crates of the edge use these items"
)]

mod address;
mod admission;
mod back_end;
mod grant;
mod key_set;
mod loading;
mod lockouts;
pub mod offers;
mod past;
mod places;
mod players;
mod reviews;
mod rooms;
mod token_keys;
mod tokens;

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use access::gate::{self, Knowledge, Now, Settings};
pub use access::gate::{Caller, Cause, Connect, Delete, Outlet, Play, Publish, Refusal, Request};
use access::{Network, Policy, Verb};
use node::budget::Budget;
use node::problems::LastError;
use parking_lot::{Mutex, MutexGuard};
use problems::{Code, Inspection};
use settings::Tables;
use settings::follow::ForGate;
use tokio::sync::watch;
use tokio::time::Instant;

pub use self::admission::{AtScript, Details, Progress};
use self::back_end::BackEnd;
pub use self::back_end::Permission;
pub use self::grant::{Grant, Watch};
pub use self::loading::AccessError;
pub use self::past::Past;
pub use self::places::Places;
pub use self::reviews::Reviews;
pub use self::rooms::{Introduction, Rooms};
use self::tokens::Tokens;
use edge_cluster::apps::Apps;
use edge_config::Access;
use edge_observe::sessions::Sessions;

/// What a client is told whose request needs the Raft log while that [cannot be written](Gate::set_read_only).
pub const READ_ONLY: &str =
    "The server cannot write to its disk, so it cannot start this stream. Try again later.";

/// The gate of this edge. Clones are the same.
#[derive(Clone, Debug)]
pub struct Gate(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    machine: Mutex<gate::Gate>,
    /// The copy of the followed tables that the machine knows.
    settings: edge_cluster::settings::Settings,
    in_force: watch::Receiver<Arc<InForce>>,
    /// What the rules are made of.
    config: watch::Sender<Arc<Access>>,
    /// Changes when a grant may have ended, or a request that waits may be decided.
    changed: watch::Sender<()>,
    reviewers: Mutex<Vec<tokio::sync::mpsc::UnboundedSender<reviews::Question>>>,
    /// Whether an origin with a majority has reported the issued keys.
    has_keys: watch::Sender<bool>,
    /// Whether the only origin cannot write the Raft log.
    is_read_only: AtomicBool,
    /// Uptime 0.
    began: Instant,
    places: Places,
    apps: Apps,
    budget: Budget,
    /// The grants of HTTP clients by address, to count whom a kick disconnects.
    http_clients: Mutex<HashMap<IpAddr, usize>>,
    players: players::Players,
    sessions: Sessions,
    /// Why the last reload of the access rules has failed.
    not_loaded: LastError,
}

/// The rules at some time.
#[derive(Debug, Default)]
pub struct InForce {
    policy: Arc<Policy>,
    tokens: Option<Tokens>,
    back_end: Option<BackEnd>,
}

impl Gate {
    /// See [`access::gate::Gate::has_key_in`].
    pub fn has_key_in(&self, stream: &model::StreamKey) -> bool {
        self.machine().has_key_in(stream)
    }

    /// See [`access::gate::Gate::may_invite`].
    pub fn may_invite(&self, stream: &model::StreamKey) -> bool {
        self.machine().may_invite(stream)
    }

    /// See [`access::gate::Gate::asks_about_viewers`].
    pub fn asks_about_viewers(&self, stream: &model::StreamKey) -> bool {
        self.machine().asks_about_viewers(stream)
    }

    /// Whether a query has the key of an operator's preview.
    pub fn has_preview_key(&self, query: &str) -> bool {
        model::url::values(query, "key").any(|key| self.machine().is_preview(key))
    }

    /// Loads the rules, and loads them again when files with keys change. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn load(
        config: Access,
        settings: Settings,
        apps: Apps,
        budget: Budget,
    ) -> Result<Self, AccessError> {
        let (config, configured) = watch::channel(Arc::new(config));
        let not_loaded = LastError::default();
        let mut in_force = loading::follow(configured, not_loaded.clone())?;
        let policy = in_force.borrow_and_update().policy.clone();
        let inner = Arc::new(Inner {
            machine: Mutex::new(gate::Gate::new(policy, settings)),
            settings: edge_cluster::settings::Settings::default(),
            in_force: in_force.clone(),
            config,
            changed: watch::Sender::default(),
            reviewers: Mutex::default(),
            has_keys: watch::Sender::default(),
            is_read_only: AtomicBool::new(false),
            began: Instant::now(),
            places: Places::default(),
            apps,
            budget,
            http_clients: Mutex::default(),
            players: players::Players::default(),
            sessions: Sessions::default(),
            not_loaded,
        });
        let gate = Arc::downgrade(&inner);
        node::task::spawn(async move {
            while in_force.changed().await.is_ok()
                && let Some(gate) = gate.upgrade()
            {
                gate.changed.send_replace(());
            }
        });
        Ok(Self(inner))
    }

    /// A gate with these rules, in a cluster without scripts and issued keys.
    #[cfg(any(test, feature = "testing"))]
    #[allow(clippy::unwrap_used, reason = "only tests call this")]
    pub fn with_rules(toml: &str) -> Self {
        let config = edge_config::Config::default();
        let (apps, _) = edge_cluster::apps::channel();
        let gate = Self::load(
            toml::from_str(toml).unwrap(),
            config.gate(),
            apps,
            Budget::unlimited(),
        )
        .unwrap();
        gate.learn_scripts(BTreeSet::new());
        gate.learn_keys(Knowledge::Confirmed);
        gate
    }

    /// Loads other rules. If they cannot be used, the log says why, and those before stay in force.
    pub fn replace(&self, config: Access) {
        self.0.config.send_replace(Arc::new(config));
    }

    /// Reports rules that cannot be loaded, the servers that they depend on, and clients that are locked out.
    pub fn inspect(&self, inspection: &mut Inspection) {
        self.inspect_lockouts(inspection);
        if let Some(cause) = self.0.not_loaded.get() {
            inspection.find_here(Code::ConfigNotApplied, "access", &cause);
        }
        let rules = self.in_force();
        let back_end = rules.back_end.as_ref();
        if let Some(cause) = back_end.and_then(|it| it.failure(inspection.settings.remember)) {
            inspection.find_here(Code::AuthorizationFailed, "access.ask.url", &cause);
        }
        if let Some(cause) = rules.tokens.as_ref().and_then(Tokens::failure) {
            inspection.find_here(Code::AuthorizationFailed, "access.tokens.key_url", &cause);
        }
    }

    /// Changes when grants must be reviewed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.0.changed.subscribe()
    }

    /// The rules in force, to explain them. They decide only through [`Self::admit`].
    pub fn policy(&self) -> Arc<Policy> {
        self.0.in_force.borrow().policy.clone()
    }

    /// See [`gate::Gate::restricts_peers`].
    pub fn restricts_peers(&self) -> bool {
        self.machine().restricts_peers()
    }

    /// See [`gate::Gate::decrypt_srt`].
    pub fn decrypt_srt(&self, stream_id: &str) -> Option<access::srt::Decrypted> {
        self.machine().decrypt_srt(stream_id)
    }

    /// What an operator can do about a refusal that is due to the defaults.
    pub fn hint(&self, verb: Verb) -> Option<&'static str> {
        let policy = self.policy();
        let hint = match policy.distrusts_loopback {
            true => "clients need a key: selvage key new; or set access.open",
            false => "clients from other machines need a key: selvage key new; or set access.open",
        };
        policy.local_only.contains(&verb).then_some(hint)
    }

    /// Resolves when the webhook knows what has ended, or after its time for an answer.
    pub async fn told(&self) {
        if let Some(back_end) = &self.in_force().back_end {
            back_end.told().await;
        }
    }

    /// The budget that grants are charged to.
    pub fn budget(&self) -> &Budget {
        &self.0.budget
    }

    /// Slots of quotas.
    pub fn places(&self) -> &Places {
        &self.0.places
    }

    // ----- what operators and the cluster decide

    /// Refuses new requests from a network for a time.
    pub fn ban(&self, network: Network, time: Duration) {
        let now = self.now();
        self.machine()
            .ban(network, now.uptime.saturating_add(time), now);
    }

    /// Whether `access.refuse` or a ban refuses an address.
    pub fn refuses(&self, address: IpAddr) -> bool {
        let now = self.now();
        self.machine().refuses(address, now)
    }

    /// Ends the grants of the clients in a network. Returns the addresses of the HTTP clients among them.
    pub fn kick(&self, network: Network) -> Vec<IpAddr> {
        let clients = self.0.http_clients.lock();
        let meant = clients.iter().filter(|(address, _)| network.has(**address));
        let meant = meant.flat_map(|(address, count)| std::iter::repeat_n(*address, *count));
        let meant = meant.collect();
        drop(clients);
        self.machine().kick(network);
        self.0.changed.send_replace(());
        meant
    }

    /// The publishes and plays that this gate has granted.
    pub fn sessions(&self) -> &Sessions {
        &self.0.sessions
    }

    /// Ends the grant of one session.
    pub fn kick_session(&self, number: u64) -> Option<fabric::v1::Session> {
        let session = self.0.sessions.kick(number)?;
        self.0.changed.send_replace(());
        Some(session)
    }

    /// Makes an issued key, or the tokens of a member, invalid for a time.
    pub fn suspend(&self, name: &str, time: Duration) {
        let now = self.now();
        self.machine()
            .suspend(name, now.uptime.saturating_add(time), now);
        self.0.changed.send_replace(());
    }

    /// This edge's copy of the [followed tables](settings::follow). The copy decides nothing: what it says about a channel is
    /// only for clients with a grant.
    pub fn settings(&self) -> Arc<Tables> {
        self.0.settings.tables()
    }

    /// The same copy with its lease.
    pub fn leased_settings(&self) -> &edge_cluster::settings::Settings {
        &self.0.settings
    }

    /// An origin has answered a question that was sent at `asked`. See [`gate::Gate::set_contact`].
    pub fn note_contact(&self, asked: Instant) {
        let until = (asked + settings::lease::TERM).duration_since(self.0.began);
        let now = self.now();
        let was_cut_off = self.machine().set_contact(until, now);
        self.0.changed.send_if_modified(|()| was_cut_off);
    }

    /// See [`settings::stage::has_ended`].
    pub fn has_ended(&self, stream: &model::StreamKey, epoch: model::Epoch) -> bool {
        settings::stage::has_ended(&self.settings(), stream, epoch)
    }

    /// See [`settings::stage::holds_encoders`].
    pub fn holds_encoders(&self, stream: &model::StreamKey) -> bool {
        settings::stage::holds_encoders(&self.settings(), stream)
    }

    /// Enforces a new copy of the followed tables. Only one task calls this.
    pub fn set_settings(&self, tables: Arc<Tables>) {
        let change = ForGate::between(&self.settings(), &tables);
        let now = self.now();
        // Both change under one lock. So a grant that is reviewed after a read of the copy covers what was read, and a grant for a
        // stream that has just opened finds the stream's floor.
        let mut machine = self.machine();
        let is_less = change.apply(&mut machine, now);
        self.0.settings.set_tables(tables);
        drop(machine);
        self.0.changed.send_if_modified(|()| is_less);
    }

    /// An origin has reported its keys and bans.
    pub fn learn_keys(&self, knowledge: Knowledge) {
        let is_better = self.machine().learn_keys(knowledge);
        self.0.changed.send_if_modified(|()| is_better);
        if knowledge == Knowledge::Confirmed {
            self.0.has_keys.send_replace(true);
        }
    }

    /// Sets whether the only origin cannot write the Raft log. Requests that need an entry are refused at once meanwhile.
    pub fn set_read_only(&self, is_read_only: bool) {
        self.0.is_read_only.store(is_read_only, Ordering::Relaxed);
    }

    /// See [`Self::set_read_only`].
    pub fn is_read_only(&self) -> bool {
        self.0.is_read_only.load(Ordering::Relaxed)
    }

    /// Origins have reported the applications with a script.
    pub fn learn_scripts(&self, applications: BTreeSet<String>) {
        let is_first = self.machine().learn_scripts(applications);
        self.0.changed.send_if_modified(|()| is_first);
    }

    /// The cluster has reported which publishes are renditions of other streams.
    pub fn learn_suffixes(&self, suffixes: Vec<access::channel::Suffixes>) {
        let is_new = self.machine().learn_suffixes(suffixes);
        self.0.changed.send_if_modified(|()| is_new);
    }

    /// See [`gate::Gate::learn_replays`].
    pub fn learn_replays(&self, rules: Vec<gate::Replay>) {
        self.machine().learn_replays(rules);
    }

    /// See [`gate::Gate::withdrawn`].
    pub fn withdrawn(&self, stream: &model::StreamKey) -> model::Withdrawn {
        let now = self.now();
        self.machine().withdrawn(stream, now)
    }

    /// See [`gate::Gate::channel`].
    pub fn channel(&self, stream: &model::StreamKey) -> gate::Channel {
        self.machine().channel(stream)
    }

    /// Resolves when the issued keys are confirmed.
    pub async fn until_known(&self) {
        // The sender lives as long as this.
        let _ = self.0.has_keys.subscribe().wait_for(|has| *has).await;
    }

    // ----- the machine

    fn in_force(&self) -> Arc<InForce> {
        self.0.in_force.borrow().clone()
    }

    /// The machine, with the newest rules.
    fn machine(&self) -> MutexGuard<'_, gate::Gate> {
        let mut machine = self.0.machine.lock();
        machine.set_policy(self.policy());
        machine
    }

    fn now(&self) -> Now {
        Now {
            uptime: self.0.began.elapsed(),
            unix: unix_time(),
        }
    }

    /// The instant of an uptime; `None` if it is too far away to name.
    fn instant(&self, uptime: Duration) -> Option<Instant> {
        self.0.began.checked_add(uptime)
    }

    /// Signatures are slow, so they are verified outside the machine's lock.
    fn verify_tokens(&self, caller: &mut Caller) {
        if caller.tokens().next().is_some() {
            let (rules, address, now) = (self.in_force(), caller.peer().ip(), unix_time());
            caller.verify_tokens(|token| {
                let verified = rules.tokens.as_ref()?.verify(token, address, now);
                Some(verified.unwrap_or_else(|fault| access::Token {
                    fault: Some(fault),
                    ..access::Token::default()
                }))
            });
        }
    }
}

/// The time since 1970.
fn unix_time() -> Duration {
    node::clock::since_1970()
}
