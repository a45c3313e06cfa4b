//! The one access decision for every protocol.
//!
//! ```text
//!  Request ─▶ ban ▶ rate limit ▶ closed data ▶ private channel, or rules, keys, tokens ▶ webhook ▶ script ▶ quota ─▶ Grant
//! ```
//!
//! [`Gate::admit`] returns a [`Step`]. If only another party can answer, the step holds the request as [`Pending`].
//! The driver asks that party, records the answer there, and calls [`Gate::resume`]. Each call decides from the
//! beginning, so a key that is revoked meanwhile does not pass, and no step can be left out.
//!
//! The holder of a [`Grant`] calls [`Gate::review`] at [`Grant::review_at`], and whenever rules, keys or bans have
//! changed. The gate fails closed: what it cannot decide yet waits, and is refused after [`Settings::wait`].

mod bans;
mod channels;
mod closed_paths;
mod closure;
mod disclosure;
mod grant;
mod guesses;
mod lockouts;
mod outlets;
mod passes;
mod pending;
mod refusal;
mod rehearsals;
mod request;
mod rules;
mod script;
mod standing;
#[cfg(test)]
mod tests;
mod withdrawals;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use model::{AppInstance, AppName, StreamKey};

use self::bans::Bans;
pub use self::channels::Channel;
pub use self::disclosure::{CONCEALED, Disclosure, Redaction};
use self::grant::{Basis, Granted};
pub use self::grant::{Grant, Sharing};
use self::guesses::{Guesses, Turn};
pub use self::lockouts::{Closed, OldKey};
pub use self::outlets::Outlet;
use self::pending::{Case, Need};
pub use self::pending::{Pending, Step};
pub use self::refusal::{Cause, Refusal};
use self::request::{Asked, Wanted};
pub use self::request::{Caller, Connect, Connecting, Delete, Play, Publish, Request};
pub use self::script::ScriptAccess;
pub use self::standing::Standing;
pub use self::withdrawals::{Replay, Withdrawal};
use crate::channel::{ChannelName, Suffixes, Visibility};
use crate::closed_paths::ClosedPaths;
use crate::closure::Closure;
use crate::issued::IssuedKeys;
pub use crate::pattern::is_in_folders;
use crate::{Network, Policy, Rates, Verb, srt};

/// The two clocks of the gate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The time since any fixed moment. It never decreases. All deadlines are on this clock.
    pub uptime: Duration,
    /// The time since 1970, for the ends of tokens and keys.
    pub unix: Duration,
}

/// The limits of a gate.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// How long a request waits until the scripts and keys of the cluster are known.
    pub wait: Duration,
    /// Requests to publish per address and second; 0 is any number.
    pub publishes_per_second: u32,
    /// Wrong keys and passwords per address and second; 0 is any number.
    pub guesses_per_second: u32,
}

/// How well the issued keys and the channels are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Knowledge {
    /// No origin has reported them.
    None,
    /// Only an origin without a majority has. It may have missed a revocation, so no issued key is valid.
    Unconfirmed,
    /// An origin that was up to date has reported them.
    Confirmed,
}

/// See the [module](self).
#[derive(Debug)]
pub struct Gate {
    policy: Arc<Policy>,
    wait: Duration,
    issued: IssuedKeys,
    closed: ClosedPaths,
    knowledge: Knowledge,
    closure: Closure,
    /// See [`Self::set_contact`].
    contact_until: Duration,
    /// The applications with a script; `None` until an origin has reported them.
    scripts: Option<BTreeSet<String>>,
    /// `None` until an origin has reported the rules for renditions.
    suffixes: Option<Vec<Suffixes>>,
    channels: BTreeMap<ChannelName, Visibility>,
    /// The suffixes in the rows of channels. They hold while the worker with their rule is away.
    stored_suffixes: BTreeMap<ChannelName, Vec<String>>,
    /// The channels that tokens open while they are private.
    admitting_tokens: BTreeSet<ChannelName>,
    pass_secrets: passes::Secrets,
    /// The channels that are in rehearsal.
    rehearsals: BTreeSet<ChannelName>,
    /// The names of each channel's destinations that are off.
    stopped_destinations: BTreeMap<ChannelName, Vec<String>>,
    withdrawals: withdrawals::Withdrawals,
    /// Private channels that were deleted, and the uptime until which their streams stay closed.
    deleted: BTreeMap<ChannelName, Duration>,
    /// The applications with a deployed version. They have a script even before an origin has reported that.
    deployed: BTreeSet<String>,
    /// The applications that have had a script. They refuse clients while it is missing.
    scripted: BTreeSet<String>,
    bans: Bans,
    publishes: Option<Rates<IpAddr, Duration>>,
    guesses: Guesses,
    /// The refused publishes with outdated secrets, by the name of the key.
    old_keys: BTreeMap<String, OldKey>,
}

/// Addresses that each rate limit counts at a time: more than ask within some seconds.
const ADDRESSES_MAX: usize = 100_000;

impl Gate {
    /// A gate that knows nothing of the cluster yet.
    #[must_use]
    pub fn new(policy: Arc<Policy>, settings: Settings) -> Self {
        let publishes = settings.publishes_per_second;
        Self {
            policy,
            wait: settings.wait,
            issued: IssuedKeys::default(),
            closed: ClosedPaths::default(),
            knowledge: Knowledge::None,
            closure: Closure::default(),
            contact_until: Duration::MAX,
            scripts: None,
            suffixes: None,
            channels: BTreeMap::new(),
            stored_suffixes: BTreeMap::new(),
            admitting_tokens: BTreeSet::new(),
            pass_secrets: passes::Secrets::default(),
            rehearsals: BTreeSet::new(),
            stopped_destinations: BTreeMap::new(),
            withdrawals: withdrawals::Withdrawals::default(),
            deleted: BTreeMap::new(),
            deployed: BTreeSet::new(),
            scripted: BTreeSet::new(),
            bans: Bans::default(),
            publishes: (publishes > 0).then(|| Rates::new(publishes, ADDRESSES_MAX)),
            guesses: Guesses::new(settings.guesses_per_second),
            old_keys: BTreeMap::new(),
        }
    }

    // ----- requests

    /// Decides about a request.
    pub fn admit<A>(&mut self, request: Request<A>, now: Now) -> Step<A> {
        let case = Case::new(request.asked, self.bans.kicks(), now.uptime + self.wait);
        self.resume(Pending::new(case), now)
    }

    /// Goes on with a request after its answer was recorded, its time has come, or the gate has changed.
    pub fn resume<A>(&mut self, mut pending: Pending<A>, now: Now) -> Step<A> {
        match self.advance(&mut pending.case, now) {
            Ok(need) => {
                if let Need::Nothing(terms) = &need {
                    self.note_granted(&pending.case.asked, terms);
                }
                pending.into_step(need)
            }
            Err(refusal) => {
                self.note_refused(&pending.case.asked, now);
                Step::Refused(refusal)
            }
        }
    }

    /// Checks whether a grant still holds, and updates its terms.
    ///
    /// # Errors
    /// The grant has ended. Its holder must stop what it opened with it.
    pub fn review<A>(&self, grant: &mut Grant<A>, now: Now) -> Result<(), Refusal> {
        self.review_granted(&mut grant.granted, now)
    }

    /// The grants that a caller has at once for some streams, for listings. Streams that the webhook or a script
    /// decides are left out, and no quota is taken. The keys count as one guess.
    pub fn playable<'a>(
        &mut self,
        caller: &Caller,
        streams: impl IntoIterator<Item = &'a StreamKey>,
        now: Now,
    ) -> Vec<Grant<Play>> {
        if self.knowledge == Knowledge::None || self.refuses(caller.peer.ip(), now) {
            return Vec::new();
        }
        let caller = if self.policy.is_open(Verb::Play) && !self.closed.has_any(Verb::Play) {
            caller.clone()
        } else {
            self.without_excess_guesses(caller, now)
        };
        let grant = |key: &StreamKey| {
            let asked = Request::play(caller.clone(), key.clone()).asked;
            self.check_open(&asked).ok()?;
            self.scripts.as_ref()?;
            let mut terms = self.by_rules(&asked, now).ok()?;
            check_scripts(&asked, &[], &mut terms).ok()?;
            if self.unasked(&asked, &[], &terms) != Ok(None) {
                return None;
            }
            self.invite(&asked, &mut terms, now);
            let kicks = self.bans.kicks();
            Some(Grant::new(Granted {
                asked,
                terms,
                kicks,
            }))
        };
        // Rules and channels name only sources, so they cannot protect a rendition under its own name.
        let sources = streams.into_iter().filter(|it| !it.is_rendition());
        sources.filter_map(grant).collect()
    }

    /// The stream ID and the passphrase of an SRT caller that has an [encrypted key](srt). This decides nothing.
    #[must_use]
    pub fn decrypt_srt(&self, stream_id: &str) -> Option<srt::Decrypted> {
        srt::decrypt(&self.issued, stream_id)
    }

    // ----- what operators and the cluster decide

    /// Puts other rules in force.
    pub fn set_policy(&mut self, policy: Arc<Policy>) {
        self.policy = policy;
    }

    /// The issued keys, to change them.
    pub const fn issued(&mut self) -> &mut IssuedKeys {
        &mut self.issued
    }

    /// An origin has reported the issued keys. Returns whether they are known better than before.
    pub fn learn_keys(&mut self, knowledge: Knowledge) -> bool {
        let is_better = knowledge > self.knowledge;
        self.knowledge = self.knowledge.max(knowledge);
        is_better
    }

    /// An origin has answered. Without a further answer, new plays of channels are refused from the uptime `until` on, because a
    /// channel may have become private. Returns whether they were refused.
    pub fn set_contact(&mut self, until: Duration, now: Now) -> bool {
        std::mem::replace(&mut self.contact_until, until) <= now.uptime
    }

    /// An origin has reported the applications with a script. Returns whether it is the first report.
    pub fn learn_scripts(&mut self, applications: BTreeSet<String>) -> bool {
        self.scripts.replace(applications).is_none()
    }

    /// Sets whether an application has a deployed version.
    pub fn set_deployed(&mut self, app: &str, is_deployed: bool) {
        match is_deployed {
            true => self.deployed.insert(app.to_owned()),
            false => self.deployed.remove(app),
        };
    }

    /// Sets whether an application has had a script.
    pub fn set_scripted(&mut self, app: &str, is_scripted: bool) {
        if is_scripted {
            self.scripted.insert(app.to_owned());
        } else {
            self.scripted.remove(app);
        }
    }

    /// Refuses new requests from a network until then.
    pub fn ban(&mut self, network: Network, until: Duration, now: Now) {
        self.bans.ban(network, until, now.uptime);
    }

    /// Whether `access.refuse` or a ban refuses an address.
    #[must_use]
    pub fn refuses(&self, address: IpAddr, now: Now) -> bool {
        self.policy.refuses(address) || self.bans.refuses(address, now.uptime)
    }

    /// Ends the grants that clients in a network have now.
    pub fn kick(&mut self, network: Network) {
        self.bans.kick(network);
    }

    /// Makes an issued key invalid until then, or all tokens of a [member](crate::MEMBER_PREFIX).
    pub fn suspend(&mut self, name: &str, until: Duration, now: Now) {
        self.bans.suspend(name, until, now.uptime);
    }

    // ----- the steps

    fn advance(&mut self, case: &mut Case, now: Now) -> Result<Need, Refusal> {
        if !case.asked.caller.is_server {
            self.check_bans(case, now)?;
            if let Some(until) = self.limit_rate(case, now)? {
                return Ok(Need::Time(until));
            }
            if self.lacks_knowledge(case, now)? {
                return Ok(Need::Time(case.deadline));
            }
            self.check_open(&case.asked)?;
        } else if let Wanted::Play(stream) = &case.asked.wanted {
            let is_unknown = self.is_privacy_unknown(stream) || self.may_have_closed_source(stream);
            if is_unknown && now.uptime < case.deadline {
                return Ok(Need::Time(case.deadline));
            }
            self.check_open(&case.asked)?;
        }
        let mut terms = match self.by_rules(&case.asked, now) {
            Ok(terms) => terms,
            Err(refusal)
                if refusal.code == rules::KEY_AS_NAME_CODE
                    || !self.has_webhook(&case.asked.wanted) =>
            {
                self.count_guess(case, refusal.cause.may_be_guess(), now);
                return Err(refusal);
            }
            Err(_) => match case.webhook.clone() {
                None => return Ok(Need::Webhook),
                Some(Ok(stream)) => self.by_webhook(&case.asked, stream, now)?,
                Some(Err(refusal)) => {
                    // A webhook that is down says nothing about its secrets, but the rules have refused the keys.
                    let has_keys = !case.asked.caller.keys.is_empty()
                        && !self.has_only_webhook(&case.asked.wanted);
                    if refusal.cause.may_be_guess() || has_keys {
                        self.count_guess(case, true, now);
                    }
                    return Err(refusal);
                }
            },
        };
        self.count_guess(case, false, now);
        if let Wanted::Connect(connecting) = &mut case.asked.wanted {
            // The answer to a challenge is valid only for a minute. The user stays.
            connecting.login.clear();
            connecting.is_encoder = false;
            case.asked.caller.user = terms.user.take().or(case.asked.caller.user.take());
        }
        if self.awaits_script(case, &mut terms)? {
            return Ok(Need::Script);
        }
        if let Some(wanted) = &terms.at_once {
            match &case.slot {
                Some(Ok(taken)) if taken == wanted => {}
                Some(Err(refusal)) => return Err(refusal.clone()),
                Some(Ok(_)) | None => return Ok(Need::Slot(wanted.clone())),
            }
        }
        self.invite(&case.asked, &mut terms, now);
        Ok(Need::Nothing(Box::new(terms)))
    }

    /// The terms for the stream that the webhook has named. The webhook cannot open a private channel under another name.
    fn by_webhook(
        &self,
        asked: &Asked,
        stream: StreamKey,
        now: Now,
    ) -> Result<grant::Terms, Refusal> {
        let terms = grant::Terms::of_webhook(stream);
        let played = terms.stream.as_ref().filter(|_| asked.wanted.is_play());
        let decided = played.and_then(|it| self.by_channel(&asked.caller, it, now));
        decided.unwrap_or(Ok(terms))
    }

    fn check_bans(&self, case: &Case, now: Now) -> Result<(), Refusal> {
        let address = case.asked.caller.peer.ip();
        if self.refuses(address, now) {
            return Err(Refusal::banned());
        }
        match self.bans.has_kicked(address, case.kicks) {
            true => Err(Refusal::kicked()),
            false => Ok(()),
        }
    }

    /// Returns the time that the request must wait for.
    ///
    /// A guess is limited before it is compared. If only refusals were delayed, a quick answer would still tell the
    /// right key, and nobody would have to wait for a refusal.
    fn limit_rate(&mut self, case: &mut Case, now: Now) -> Result<Option<Duration>, Refusal> {
        if case.turn.is_none() {
            let address = case.asked.caller.peer.ip();
            if let (Wanted::Publish(_), Some(rates)) = (&case.asked.wanted, &mut self.publishes)
                && !rates.take(address, now.uptime)
            {
                let why = "This address asks to publish too often: try again in a second.";
                return Err(Refusal::new(Cause::TooOften, "rate_limited", why));
            }
            case.turn = Some(match self.guesses_in(&case.asked) {
                0 => Turn::NoGuess,
                _ if self.guesses.is_limited(address, now.uptime)
                    && self.needs_no_guess(&case.asked, now) =>
                {
                    Turn::NoGuess
                }
                count => self
                    .guesses
                    .take_turn(address, case.asked.digest(), count, now.uptime)?,
            });
        }
        let at = case.turn.as_ref().and_then(Turn::begins);
        Ok(at.filter(|at| now.uptime < *at))
    }

    /// Notes the outcome of a guess, once.
    fn count_guess(&mut self, case: &mut Case, is_wrong: bool, now: Now) {
        let Some(turn) = case.turn.replace(Turn::NoGuess) else {
            return;
        };
        // A connection is accepted with any key, but its objects tell whether one was right.
        let is_wrong = is_wrong || self.has_unknown_connection_key(&case.asked);
        let address = case.asked.caller.peer.ip();
        self.guesses.note(address, &turn, is_wrong, now.uptime);
    }

    /// Whether the request waits for the first reports of an origin.
    fn lacks_knowledge(&self, case: &Case, now: Now) -> Result<bool, Refusal> {
        let (caller, wanted) = (&case.asked.caller, &case.asked.wanted);
        let has_issued_key = || {
            caller
                .keys
                .iter()
                .any(|key| self.issued.find(key).is_some())
        };
        let is_cut_off = now.uptime >= self.contact_until
            && matches!(wanted, Wanted::Play(stream) if self.owner_of(stream).is_some());
        let lacks_keys = match (self.knowledge, wanted) {
            _ if is_cut_off => true,
            // The data may be closed.
            (Knowledge::None, _) => true,
            (_, Wanted::Play(stream)) if self.is_privacy_unknown(stream) => true,
            (_, Wanted::Play(stream)) if self.may_have_closed_source(stream) => true,
            (Knowledge::Confirmed, _) | (_, Wanted::Delete(_)) => false,
            // The name of the stream may be a key, which must not become public.
            (_, Wanted::Publish(_)) => true,
            (_, Wanted::Play(stream)) if self.is_open_to_play(stream) => false,
            (Knowledge::Unconfirmed, _) => has_issued_key(),
        };
        let lacks_scripts = self.scripts.is_none() && !matches!(wanted, Wanted::Delete(_));
        if !lacks_keys && !lacks_scripts {
            return Ok(false);
        }
        if now.uptime < case.deadline {
            return Ok(true);
        }
        let why = match wanted {
            _ if lacks_scripts || self.knowledge == Knowledge::None => {
                "The server has not reached an origin yet. Try again later."
            }
            _ if is_cut_off => "The server has lost all origins. Try again later.",
            // It has the rights of a client without that key until the keys are confirmed.
            Wanted::Connect(_) => return Ok(false),
            Wanted::Play(_) if self.by_rules(&case.asked, now).is_ok() => return Ok(false),
            Wanted::Publish(_) | Wanted::Play(_) | Wanted::Delete(_) => channels::UNCONFIRMED,
        };
        Err(Refusal::new(Cause::Unavailable, "origin_unreachable", why))
    }

    /// Whether the script of an instance has yet to answer.
    fn awaits_script(&self, case: &mut Case, terms: &mut grant::Terms) -> Result<bool, Refusal> {
        if let Some(access) = case.script.take().transpose()? {
            match case.asked.wanted {
                Wanted::Connect(_) => case.asked.caller.script = Some(access),
                Wanted::Publish(_) | Wanted::Play(_) | Wanted::Delete(_) => {
                    case.accepted.push(access);
                }
            }
        }
        // First, so that a client which one instance refuses does not start another one.
        check_scripts(&case.asked, &case.accepted, terms)?;
        case.asking = self.unasked(&case.asked, &case.accepted, terms)?;
        Ok(case.asking.is_some())
    }

    /// The next instance that must accept the client: the one that it connects to, or an [owner](script::owners) of the
    /// stream. If a key or the webhook has renamed the stream, the owners of both names are asked.
    fn unasked(
        &self,
        asked: &Asked,
        accepted: &[ScriptAccess],
        terms: &grant::Terms,
    ) -> Result<Option<AppInstance>, Refusal> {
        let caller = &asked.caller;
        let mut instances = Vec::new();
        match &asked.wanted {
            Wanted::Connect(connecting) if self.is_scripted_for(asked, &connecting.at.app) => {
                instances.push(connecting.at.clone());
            }
            Wanted::Publish(named) | Wanted::Play(named) if !caller.is_server => {
                for stream in std::iter::once(named).chain(&terms.stream) {
                    if self.is_scripted_for(asked, &stream.at.app) {
                        instances.extend(script::owners(stream)?);
                    }
                }
            }
            Wanted::Connect(_) | Wanted::Publish(_) | Wanted::Play(_) | Wanted::Delete(_) => {}
        }
        if let Some(at) = instances.iter().find(|it| !self.has_script(&it.app)) {
            let why = format!("The script of the application {} is missing.", at.app);
            return Err(Refusal::new(Cause::Unavailable, "no_script", why));
        }
        let answers = || caller.script.iter().chain(accepted);
        let mut instances = instances.into_iter();
        Ok(instances.find(|at| answers().all(|answer| answer.at != *at)))
    }

    /// Whether the script of an application must decide about this client. The script may be missing.
    fn is_scripted_for(&self, asked: &Asked, app: &AppName) -> bool {
        let caller = &asked.caller;
        let lists_app = |names: &[String]| names.iter().any(|it| it == "*" || it == app.as_str());
        let is_http_viewer = caller.is_http && asked.wanted.is_play();
        let is_open = is_http_viewer && lists_app(&self.policy.http_without_script);
        let is_scripted = self.has_script(app) || self.scripted.contains(app.as_str());
        is_scripted && !is_open && !caller.skips_scripts
    }

    fn has_script(&self, app: &AppName) -> bool {
        let mut known = self.scripts.iter().chain([&self.deployed]);
        known.any(|all| all.contains(app.as_str()))
    }

    fn review_granted(&self, granted: &mut Granted, now: Now) -> Result<(), Refusal> {
        let was_withheld = granted.terms.is_withheld;
        match (&granted.terms.outlet, &granted.asked.wanted) {
            (Some(outlet), Wanted::Play(stream)) => {
                granted.terms.is_withheld = !self.is_open_to(outlet, stream, now);
            }
            _ if granted.terms.is_unrequested => {}
            (_, wanted) if granted.asked.caller.is_server && !wanted.is_play() => {}
            _ => {
                self.review_terms(granted, now)?;
                self.invite(&granted.asked, &mut granted.terms, now);
            }
        }
        if granted.terms.is_withheld != was_withheld {
            // The terms stay as they were, so that the next review fails, too.
            granted.terms.is_withheld = was_withheld;
            return Err(rehearsals::changed(!was_withheld));
        }
        Ok(())
    }

    fn review_terms(&self, granted: &mut Granted, now: Now) -> Result<(), Refusal> {
        let caller = &granted.asked.caller;
        if !caller.is_server && self.policy.refuses(caller.peer.ip()) {
            return Err(Refusal::banned());
        }
        if !caller.is_server && self.bans.has_kicked(caller.peer.ip(), granted.kicks) {
            return Err(Refusal::kicked());
        }
        self.check_open(&granted.asked)?;
        let before = &mut granted.terms;
        let played = before.stream.as_ref();
        let played = played.filter(|_| granted.asked.wanted.is_play());
        if let Some(decided) = played.and_then(|it| self.by_channel(caller, it, now)) {
            return decided.map(|terms| before.renew(terms, now));
        }
        if before.basis == Basis::Webhook {
            return Ok(());
        }
        match self.by_rules(&granted.asked, now) {
            Ok(terms) if terms.stream != before.stream => {
                let why = "The key is not valid: it stands for another stream now.";
                Err(Refusal::new(Cause::Denied, "wrong_key", why))
            }
            Ok(terms) => {
                before.renew(terms, now);
                Ok(())
            }
            // A webhook that is added to an open server decides only about new requests.
            Err(_)
                if before.basis == Basis::Open && self.has_only_webhook(&granted.asked.wanted) =>
            {
                before.sharing = before.sharing.max(Sharing::Private);
                Ok(())
            }
            Err(refusal) => Err(refusal),
        }
    }
}

/// Compares a stream with the folders of each instance that has accepted the client.
fn check_scripts(
    asked: &Asked,
    accepted: &[ScriptAccess],
    terms: &mut grant::Terms,
) -> Result<(), Refusal> {
    let caller = &asked.caller;
    if caller.is_server {
        return Ok(());
    }
    for script in caller.script.iter().chain(accepted) {
        terms.sharing = terms.sharing.max(Sharing::Private);
        match (&asked.wanted, &terms.stream) {
            (Wanted::Publish(_), Some(stream)) => script.may_publish(stream)?,
            (Wanted::Play(_), Some(stream)) => script.may_play(stream)?,
            _ => {}
        }
    }
    Ok(())
}
