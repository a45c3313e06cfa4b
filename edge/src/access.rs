//! The access rules in force, and what a client presents to them.

mod address;
mod back_end;
mod guesses;
mod issued;
mod key_set;
mod loading;
mod places;
mod token_keys;
mod tokens;

use std::net::IpAddr;
use std::ops::Deref;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use access::ask::Question;
use access::issued::IssuedKeys;
use access::login::{self, Login, login};
use access::{AtOnce, Client, Grant, Key, Network, Policy, Refused, Verb};
use amf::Value;
use model::{AppInstance, InstanceName, StreamKey};
use session::Connect;
use tokio::sync::watch;

pub(crate) use self::back_end::{Allowance, BackEnd, Check};
use self::guesses::Guesses;
use self::issued::Issued;
pub(crate) use self::loading::AccessError;
pub(crate) use self::loading::{READ_EVERY, read_whole};
pub(crate) use self::places::{News, Place, Places, Turn};
use self::tokens::Tokens;
use crate::config::Access;

/// The rules in force. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Rules {
    now: watch::Receiver<Arc<InForce>>,
    /// What the rules are made of.
    config: Arc<watch::Sender<Arc<Access>>>,
    /// Networks that operators keep out, and until when.
    kept_out: Arc<Mutex<Vec<(Network, Instant)>>>,
    issued: Issued,
    guesses: Guesses,
    places: Places,
    /// Changes when an issued key is revoked.
    less: watch::Receiver<()>,
}

/// Networks that are kept out at a time. The oldest makes room.
const KEPT_OUT_MAX: usize = 1024;

/// The rules at some time.
#[derive(Debug, Default)]
pub(crate) struct InForce {
    policy: Policy,
    tokens: Option<Tokens>,
    back_end: Option<BackEnd>,
    issued: Issued,
}

impl Deref for InForce {
    type Target = Policy;

    fn deref(&self) -> &Policy {
        &self.policy
    }
}

impl Rules {
    /// Loads the rules, and loads them again when files with keys change. Must be called within a tokio
    /// runtime.
    ///
    /// # Errors
    /// A file cannot be read.
    pub(crate) fn load(config: Access) -> Result<Self, AccessError> {
        let (configure, configured) = watch::channel(Arc::new(config));
        let issued = Issued::default();
        let now = loading::follow(configured, issued.clone())?;
        Ok(Self {
            now,
            less: issued.less(),
            guesses: Guesses::default(),
            places: Places::default(),
            issued,
            config: Arc::new(configure),
            kept_out: Arc::default(),
        })
    }

    /// Loads other rules. If they cannot be used, the log says why, and those before stay in force.
    pub(crate) fn replace(&self, config: Access) {
        self.config.send_replace(Arc::new(config));
    }

    /// Resolves when other rules are in force, or an issued key is not valid any more.
    pub(crate) async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.now.changed() => {}
            Ok(()) = self.less.changed() => {}
            // They are final.
            else => std::future::pending().await,
        }
    }

    /// The rules now.
    pub(crate) fn now(&self) -> Arc<InForce> {
        self.now.borrow().clone()
    }

    /// Resolves when the back end knows what has ended, or after its time for an answer.
    pub(crate) async fn told(&self) {
        let back_end = self.now().back_end.clone();
        if let Some(back_end) = back_end {
            back_end.told().await;
        }
    }

    /// Keeps clients from these networks out until then.
    pub(crate) fn keep_out(&self, networks: impl IntoIterator<Item = Network>, until: Instant) {
        let mut kept_out = self.kept_out.lock().unwrap_or_else(PoisonError::into_inner);
        for network in networks {
            kept_out.retain(|(other, _)| *other != network);
            kept_out.push((network, until));
        }
        let surplus = kept_out.len().saturating_sub(KEPT_OUT_MAX);
        kept_out.drain(..surplus);
    }

    /// Whether operators keep clients from this address out.
    pub(crate) fn keeps_out(&self, address: IpAddr, now: Instant) -> bool {
        let kept_out = self.kept_out.lock().unwrap_or_else(PoisonError::into_inner);
        let mut kept_out = kept_out.iter();
        kept_out.any(|(network, until)| now < *until && network.has(address))
    }

    /// Places of keys, users, tokens and addresses that may have only some streams at a time.
    pub(crate) const fn places(&self) -> &Places {
        &self.places
    }

    /// A request from this address is refused. Returns how long the answer must wait.
    pub(crate) fn delay(&self, address: IpAddr, now: Instant) -> Duration {
        self.guesses.refused(address, now)
    }

    /// Makes an issued key invalid until then.
    pub(crate) fn suspend(&self, name: &str, until: Instant) {
        self.issued.suspend(name, until);
    }

    /// Changes the issued keys. `change` returns whether somebody may have lost access.
    pub(crate) fn change_issued(&self, change: impl FnOnce(&mut IssuedKeys) -> bool) {
        self.issued.change(change);
    }

    /// The names of issued keys for which `which` holds.
    pub(crate) fn issued_names(&self, which: impl Fn(&str) -> bool) -> Vec<String> {
        self.issued.names(which)
    }

    /// Resolves when the issued keys are known.
    pub(crate) async fn until_known(&self) {
        self.issued.until_known().await;
    }

    /// An origin has reported its keys.
    pub(crate) fn set_known(&self) {
        self.issued.set_known();
    }
}

/// The time since 1970.
fn unix_time() -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default()
}

impl InForce {
    /// A client with these keys and tokens in queries.
    pub(crate) fn client<'a>(
        &self,
        address: IpAddr,
        page: &'a str,
        queries: impl Iterator<Item = &'a str> + Clone,
    ) -> Client<'a> {
        let now = unix_time();
        let values = |name| {
            let queries = queries.clone();
            queries
                .flat_map(move |query| values_of(query, name))
                .take(KEYS_MAX)
        };
        let tokens = self.tokens.as_ref();
        let verify = |token| tokens.and_then(|tokens| tokens.verify(token, address, now));
        let grants: Vec<Grant> = values("token=").filter_map(verify).collect();
        let keys: Vec<&str> = values("key=").collect();
        Client {
            page,
            issued: keys
                .iter()
                .filter_map(|key| self.issued.find(key))
                .collect(),
            keys,
            grants,
            now,
            ..Client::at(address)
        }
    }

    /// What an operator can do about a refusal that is due to the defaults.
    pub(crate) fn hint(&self, verb: Verb) -> Option<&'static str> {
        let is_default = self.local_only.contains(&verb);
        is_default.then_some(
            "clients from other machines need a key: selvage key new; or set access.open",
        )
    }

    /// The back end that decides about what no rule and no token allows.
    pub(crate) fn back_end(&self, verb: Verb) -> Option<&BackEnd> {
        self.back_end.as_ref().filter(|it| it.decides(verb))
    }

    /// Whether everybody may do this.
    pub(crate) fn is_open(&self, verb: Verb) -> bool {
        !self.governs(verb) && self.back_end(verb).is_none()
    }

    /// Decides about a stream. Returns its public name, if that is another.
    ///
    /// # Errors
    /// Nothing allows it. A [back end](Self::back_end) may.
    pub(crate) fn admit(
        &self,
        verb: Verb,
        path: &str,
        client: &Client<'_>,
    ) -> Result<(Option<String>, Terms), Refused> {
        let mut issued = client.issued.iter();
        let has_key = issued.any(|it| it.allows(verb, path, client.now));
        if !has_key && !self.governs(verb) && self.back_end(verb).is_some() {
            return Err(Refused::Name(verb));
        }
        let public = self.decide(verb, path, client)?.map(str::to_owned);
        if self.is_open(verb) {
            return Ok((public, Terms::default()));
        }
        let until = self.until(verb, path, client);
        let terms = Terms {
            left: until.map(|until| until.saturating_sub(client.now)),
            at_once: self.at_once(verb, path, client),
            bitrate: match verb {
                Verb::Publish => self.bitrate(path, client),
                Verb::Play | Verb::Read | Verb::Write | Verb::Peer => None,
            },
        };
        Ok((public, terms))
    }
}

/// What a client presented when it connected. There are secrets in it, so it cannot be printed.
#[derive(Default)]
pub(crate) struct Presented {
    page: String,
    tc_url: String,
    swf_url: String,
    flash_ver: String,
    /// Queries of the application and of `tcUrl`.
    queries: [String; 2],
    /// Arguments of `connect`.
    arguments: Vec<String>,
    /// The user, and the password that was right.
    user: Option<(String, Key)>,
}

/// A request that the rules have allowed.
pub(crate) struct Admitted {
    pub(crate) verb: Verb,
    /// What was requested, which may be a key.
    pub(crate) key: StreamKey,
    pub(crate) query: String,
    /// Whether an issued key was presented.
    pub(crate) has_key: bool,
    /// The public name.
    pub(crate) public: StreamKey,
    /// When a token ends it.
    pub(crate) until: Option<Instant>,
}

/// What the rules allow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Terms {
    /// For how long, if there is an end.
    pub(crate) left: Option<Duration>,
    /// A place must be taken first.
    pub(crate) at_once: Option<AtOnce>,
    /// Bits per second of a publisher, at most.
    pub(crate) bitrate: Option<u64>,
}

/// Keys of one client that are compared, and its tokens.
const KEYS_MAX: usize = 16;

impl Presented {
    /// Keys come in the query of the application or of `tcUrl`, and as arguments of `connect`.
    pub(crate) fn of(connect: &Connect, user: Option<(String, Key)>) -> Self {
        let (_, query) = connect.tc_url.split_once('?').unwrap_or_default();
        let arguments = connect.args.iter().filter_map(Value::as_str);
        Self {
            page: connect.page_url.clone(),
            tc_url: connect.tc_url.clone(),
            swf_url: connect.swf_url.clone(),
            flash_ver: connect.flash_ver.clone(),
            queries: [connect.query.clone(), query.to_owned()],
            arguments: arguments.take(KEYS_MAX).map(str::to_owned).collect(),
            user,
        }
    }

    /// The client, with what is in the query of a stream's name.
    fn client<'a>(&'a self, rules: &InForce, address: IpAddr, query: &'a str) -> Client<'a> {
        let own = self.queries.iter().map(String::as_str);
        let mut client = rules.client(address, &self.page, std::iter::once(query).chain(own));
        let arguments = self.arguments.iter().map(String::as_str);
        client
            .issued
            .extend(arguments.clone().filter_map(|key| rules.issued.find(key)));
        client.keys.extend(arguments);
        // The password may have been changed since.
        let user = self.user.as_ref().filter(|(user, password)| {
            let mut passwords = rules.passwords(user);
            passwords.any(|valid| valid == password)
        });
        client.user = user.map(|(user, _)| user.as_str());
        client
    }

    /// The part of a question that is known since the client connected.
    pub(crate) fn question(&self, verb: Verb, address: IpAddr) -> Question {
        Question {
            tc_url: self.tc_url.clone(),
            page_url: self.page.clone(),
            swf_url: self.swf_url.clone(),
            flash_ver: self.flash_ver.clone(),
            ..Question::new(verb, address)
        }
    }

    /// Decides about a stream. Returns its public name.
    ///
    /// # Errors
    /// No rule allows it.
    pub(crate) fn admit(
        &self,
        rules: &InForce,
        (verb, address): (Verb, IpAddr),
        key: StreamKey,
        query: &str,
    ) -> Result<(StreamKey, Terms), Refused> {
        // A publisher may have an issued key in place of a name.
        if rules.is_open(verb) && verb != Verb::Publish {
            return Ok((key, Terms::default()));
        }
        let (mut client, path) = (self.client(rules, address, query), key.path());
        let last = path.rsplit('/').next().unwrap_or_default();
        let stream_key = rules.issued.find(last);
        client
            .issued
            .extend(stream_key.filter(|it| it.key.public.is_some()));
        let (public, terms) = rules.admit(verb, &path, &client)?;
        let public = match public {
            // It was checked when it was configured or issued, so it is a path.
            Some(name) => {
                StreamKey::at_path(key.at.vhost, &name).map_err(|_| Refused::Name(verb))?
            }
            None => key,
        };
        Ok((public, terms))
    }

    /// Whether the client may be introduced to other RTMFP clients of the instance.
    ///
    /// # Errors
    /// No rule allows it.
    pub(crate) fn may_peer(
        &self,
        rules: &InForce,
        address: IpAddr,
        at: &AppInstance,
    ) -> Result<(), Refused> {
        if !rules.governs(Verb::Peer) {
            return Ok(());
        }
        let path = match at.instance == InstanceName::default_instance() {
            true => at.app.to_string(),
            false => format!("{}/{}", at.app, at.instance),
        };
        let client = self.client(rules, address, "");
        rules.decide(Verb::Peer, &path, &client).map(drop)
    }

    /// Whether the client presents an issued key for a stream.
    pub(crate) fn has_issued_key(&self, rules: &InForce, path: &str, query: &str) -> bool {
        let queries = self.queries.iter().map(String::as_str).chain([query]);
        let keys = queries.flat_map(|query| values_of(query, "key=").take(KEYS_MAX));
        let arguments = self.arguments.iter().map(String::as_str);
        let last = path.rsplit('/').next();
        let mut keys = keys.chain(arguments).chain(last);
        keys.any(|key| rules.issued.find(key).is_some())
    }

    /// The folders of objects that the client may read or write; `None` if no rule is about that.
    pub(crate) fn folders(
        &self,
        rules: &InForce,
        (verb, address): (Verb, IpAddr),
        at: &AppInstance,
    ) -> Option<Vec<String>> {
        let at = (at.app.as_str(), at.instance.as_str());
        rules.folders(verb, at, &self.client(rules, address, ""))
    }
}

/// Finds out which user connects. Encoders are asked for one if they can publish only so.
///
/// # Errors
/// The description with which the connection must be rejected, and whether a password was wrong.
pub(crate) fn log_in(
    policy: &Policy,
    connect: &Connect,
    address: IpAddr,
) -> Result<Option<(String, Key)>, (String, bool)> {
    let passwords = |user: &str| policy.passwords(user).collect::<Vec<_>>();
    match login(&connect.query, passwords, unix_time()) {
        Login::User(user, password) => Ok(Some((user, password))),
        Login::Again(description) => Err((description, false)),
        Login::Wrong(description) => Err((description, true)),
        Login::Absent => {
            // Players do not publish, and do not know these logins.
            let is_encoder = connect.flash_ver.starts_with("FMLE/");
            match is_encoder && policy.needs_user(connect.at.app.as_str(), address) {
                true => Err((login::ASK.to_owned(), false)),
                false => Ok(None),
            }
        }
    }
}

/// The values in a query behind `name`, which ends in `=`.
fn values_of<'a>(query: &'a str, name: &'static str) -> impl Iterator<Item = &'a str> {
    query
        .split('&')
        .filter_map(move |pair| pair.strip_prefix(name))
}
