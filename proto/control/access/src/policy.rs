//! Rules, and the decision.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use crate::issued;
use crate::pattern::is_within;
use crate::{Key, Network, Page, Pattern, Token, TokenFault};

/// What a client wants to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Verb {
    /// Publish a stream.
    #[display("publish")]
    Publish,
    /// Play a stream.
    #[display("play")]
    Play,
    /// Use a shared object.
    #[display("read")]
    Read,
    /// Change a shared object, or send a message to its users.
    #[display("write")]
    Write,
    /// Connect to other clients directly, over RTMFP.
    #[display("connect to other clients")]
    Peer,
    /// Add to a number in a shared object.
    #[display("increment")]
    Increment,
    /// Add to a list in a shared object.
    #[display("append")]
    Append,
    /// Have a presence slot in a shared object.
    #[display("be present")]
    Presence,
}

impl Verb {
    /// Whether it is decided for a whole connection, and not for one stream.
    pub(crate) const fn is_of_connection(self) -> bool {
        !matches!(self, Self::Publish | Self::Play)
    }
}

/// What one rule allows, and its conditions, which must all hold. Absent conditions always do.
#[derive(Clone, Debug, Default)]
pub struct Rule {
    /// What it allows.
    pub may: Vec<Verb>,
    /// Whether it allows to [delete recordings](Policy::may_delete).
    pub deletes: bool,
    /// The streams or objects that it is about.
    pub on: Option<Pattern>,
    /// One of these keys must be presented.
    pub keys: Vec<Key>,
    /// The client must have logged in as this user, with one of these passwords.
    pub user: Option<(String, Vec<Key>)>,
    /// The client must present a valid token for the object. Such a rule allows nothing but shared objects.
    pub needs_token: bool,
    /// The client's address must be in one of these networks.
    pub from: Vec<Network>,
    /// The player must run on one of these pages.
    pub pages: Vec<Page>,
    /// The public name of what is published with one of the keys. The key can then take the place of the
    /// stream's name.
    pub name: Option<String>,
    /// How many streams may be published and played with one key, as one user or, without both, from one address at
    /// a time.
    pub at_once: Option<u32>,
    /// Bits per second that a publisher may send.
    pub bitrate: Option<u64>,
    /// Limits of increments, appends and presence.
    pub operations: OperationLimits,
}

/// What a rule limits about operations. Absent limits allow everything.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OperationLimits {
    /// The slots that may be incremented or appended to.
    pub slots: Vec<String>,
    /// The greatest amount of an increment, which must then be a whole number from 1.
    pub step: Option<f64>,
    /// The maximum length of a list after `append`.
    pub keep: Option<u32>,
    /// The bytes of an appended item. Without this limit, `keep` implies one.
    pub item_bytes: Option<u32>,
    /// Operations per second of one connection.
    pub rate: Option<u32>,
}

/// The greatest useful [`AtOnce::most`]: places are looked for one after the other.
pub const AT_ONCE_MAX: u32 = 100;

/// What is counted, and how much of it there may be at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AtOnce {
    /// How many.
    pub most: u32,
    /// Identifies the key, user, token or address. It is no secret.
    pub what: String,
}

impl AtOnce {
    pub(crate) fn new(most: u32, kind: &str, value: &str) -> Self {
        let what = issued::hash(&format!("{kind} {value}"));
        Self {
            most,
            what: hex::encode(&what[..10]),
        }
    }
}

/// All rules.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// Clients from these networks are refused, whatever the rules allow.
    pub refuse: Vec<Network>,
    /// One of them is enough.
    pub rules: Vec<Rule>,
    /// What tokens are about: it needs one, unless a rule allows it.
    pub tokens: Vec<Verb>,
    /// Whether `objects.read` limits what clients may read.
    pub has_read_limits: bool,
    /// Whether tokens can allow to delete recordings.
    pub deletes_by_token: bool,
    /// What only clients on this machine may do without a key, because no rule is about it.
    pub local_only: Vec<Verb>,
    /// Whether clients on this machine need a key, too.
    pub distrusts_loopback: bool,
    /// The actions that the authorization webhook decides if no rule, key or token allows them.
    pub webhook: Vec<Verb>,
    /// Applications whose HTTP viewers are not presented to the script. `*` is all of them.
    pub http_without_script: Vec<String>,
}

/// What is known of a client.
#[derive(Clone, Debug)]
pub struct Client<'a> {
    /// Its address.
    pub address: IpAddr,
    /// See [`Peer::is_relayed`](crate::Peer::is_relayed).
    pub is_relayed: bool,
    /// Whether a browser sends the request for a foreign web origin, which must not use the rights of its visitor's
    /// address.
    pub is_cross_origin: bool,
    /// The page that it says it runs on, or empty.
    pub page: &'a str,
    /// The keys that it presents.
    pub keys: Vec<&'a str>,
    /// The user that it has logged in as.
    pub user: Option<&'a str>,
    /// What its tokens allow.
    pub tokens: Vec<Token>,
    /// The issued keys among those that it presents.
    pub issued: Vec<issued::Presented>,
    /// The time since 1970.
    pub now: Duration,
}

/// Why a request is refused. The text is for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused<V = Verb> {
    /// A key is missing.
    NoKey(V),
    /// No key is right.
    WrongKey(V),
    /// Another user, or none, is needed.
    User(V),
    /// A token is missing, or does not allow this.
    Token(V, TokenFault),
    /// The address is in no network that is allowed.
    Address(V),
    /// The page is not allowed.
    Page(V),
    /// Only the address would allow it, and a foreign web origin asks.
    CrossOrigin(V),
    /// No rule is about this stream or object.
    Name(V),
}

impl Client<'_> {
    /// A client of which only the address is known.
    #[must_use]
    pub const fn at(address: IpAddr) -> Self {
        Self {
            address,
            is_relayed: false,
            is_cross_origin: false,
            page: "",
            keys: Vec::new(),
            user: None,
            tokens: Vec::new(),
            issued: Vec::new(),
            now: Duration::ZERO,
        }
    }

    /// The folders of objects for which the client's issued keys allow an action in an instance.
    pub(crate) fn folders_of_keys(&self, verb: Verb, app: &str, instance: &str) -> Vec<String> {
        let valid = self.issued.iter().filter(|presented| {
            let is_over = presented.until.is_some_and(|until| until <= self.now);
            presented.key.may.contains(&verb) && !is_over
        });
        let folders = valid.filter_map(|presented| presented.key.on.folder_in(app, instance));
        folders.collect()
    }

    /// A loopback network stands for this machine, so it does not contain clients whose requests only pass through it.
    fn is_in(&self, network: &Network) -> bool {
        network.has(self.address) && !(self.is_relayed && network.is_loopback())
    }
}

impl Policy {
    /// Whether any rule is about this, if only that it needs an issued key. If not, everybody may do it.
    #[must_use]
    pub fn governs(&self, verb: Verb) -> bool {
        self.tokens.contains(&verb)
            || self.local_only.contains(&verb)
            || self.rules.iter().any(|rule| rule.may.contains(&verb))
    }

    /// Whether everybody may do this.
    #[must_use]
    pub fn is_open(&self, verb: Verb) -> bool {
        !self.governs(verb) && !self.webhook.contains(&verb)
    }

    fn is_local(&self, client: &Client<'_>) -> bool {
        !self.distrusts_loopback
            && !client.is_relayed
            && client.address.to_canonical().is_loopback()
    }

    /// Whether clients from this address are refused.
    #[must_use]
    pub fn refuses(&self, address: IpAddr) -> bool {
        self.refuse.iter().any(|network| network.has(address))
    }

    /// The passwords of a user.
    pub fn passwords(&self, user: &str) -> impl Iterator<Item = &Key> {
        let users = self.rules.iter().filter_map(|rule| rule.user.as_ref());
        users
            .filter(move |(name, _)| name == user)
            .flat_map(|(_, passwords)| passwords)
    }

    /// Whether an encoder at this address can publish in an application only as some user. What it will
    /// publish is not known when it connects, so it is not asked if another rule may allow that.
    #[must_use]
    pub fn needs_user(&self, app: &str, address: IpAddr) -> bool {
        let here = self.about(Verb::Publish).filter(|rule| {
            let is_in = rule.on.as_ref().is_none_or(|on| on.is_in(app));
            is_in && (rule.from.is_empty() || rule.from.iter().any(|from| from.has(address)))
        });
        let mut rules = here.peekable();
        rules.peek().is_some() && rules.all(|rule| rule.user.is_some())
    }

    /// Decides about a stream at `path`, such as `live/a`. Returns its public name, if that is another.
    ///
    /// # Errors
    /// Nothing allows it.
    pub fn decide<'a>(
        &'a self,
        verb: Verb,
        path: &str,
        client: &'a Client<'_>,
    ) -> Result<Option<&'a str>, Refused> {
        let mut issued = client.issued.iter();
        if let Some(it) = issued.find(|it| it.allows(verb, path, client.now)) {
            return Ok(it.key.public.as_deref());
        }
        if !self.governs(verb) {
            return Ok(None);
        }
        self.decide_by_rules(verb, path, client).or_else(|refused| {
            if !self.tokens.contains(&verb) {
                return Err(refused);
            }
            let mut tokens = client.tokens.iter();
            if tokens.any(|token| token.allows(verb, path, client.now)) {
                return Ok(None);
            }
            let fault = TokenFault::of(&client.tokens, path, client.now, |it| {
                it.may.contains(&verb)
            });
            let by_token = Refused::Token(verb, fault);
            Err(if refused.rank() > by_token.rank() {
                refused
            } else {
                by_token
            })
        })
    }

    /// When a stream must end that [`Self::decide`] has allowed: with the last token or issued key that allows it, if
    /// no rule does.
    #[must_use]
    pub fn until(&self, verb: Verb, path: &str, client: &Client<'_>) -> Option<Duration> {
        if self.governs(verb) && self.decide_by_rules(verb, path, client).is_ok() {
            return None;
        }
        let issued = client.issued.iter();
        let issued = issued.filter(|it| it.allows(verb, path, client.now));
        let tokens = client
            .tokens
            .iter()
            .filter(|token| self.tokens.contains(&verb) && token.allows(verb, path, client.now));
        let ends = issued
            .map(|it| it.until)
            .chain(tokens.map(|token| token.until));
        // One without an end is the latest.
        let latest = ends.map(|until| until.unwrap_or(Duration::MAX)).max();
        latest.filter(|until| *until != Duration::MAX)
    }

    /// How many streams what allows this one may have at a time; `None` if there is no limit.
    #[must_use]
    pub fn at_once(&self, verb: Verb, path: &str, client: &Client<'_>) -> Option<AtOnce> {
        let issued = client.issued.iter();
        let issued = issued.filter(|it| it.allows(verb, path, client.now));
        let issued = issued.map(|it| Some(AtOnce::new(it.key.at_once?, "issued", &it.key.name)));
        let rules = self.allowing(verb, path, client);
        let rules = rules.map(|rule| rule.counted(path, client));
        let tokens = client.tokens.iter();
        let tokens = tokens
            .filter(|token| self.tokens.contains(&verb) && token.allows(verb, path, client.now));
        let tokens = tokens.map(Token::quota);
        // Whatever has no limit is enough.
        let all: Option<Vec<AtOnce>> = issued.chain(rules).chain(tokens).collect();
        all?.into_iter().max()
    }

    /// The bits per second that a publisher of this stream may send; `None` if there is no limit.
    #[must_use]
    pub fn bitrate(&self, path: &str, client: &Client<'_>) -> Option<u64> {
        let verb = Verb::Publish;
        let mut issued = client.issued.iter();
        let mut tokens = client.tokens.iter();
        let is_granted =
            self.tokens.contains(&verb) && tokens.any(|token| token.allows(verb, path, client.now));
        if is_granted || issued.any(|it| it.allows(verb, path, client.now)) {
            return None;
        }
        let rules = self.allowing(verb, path, client).map(|rule| rule.bitrate);
        let all: Option<Vec<u64>> = rules.collect();
        all?.into_iter().max()
    }

    /// The rules that allow something.
    pub(crate) fn allowing<'a>(
        &'a self,
        verb: Verb,
        path: &'a str,
        client: &'a Client<'_>,
    ) -> impl Iterator<Item = &'a Rule> {
        let last = path.rsplit('/').next().unwrap_or_default();
        self.about(verb).filter(move |rule| {
            let as_name = rule.name.is_some().then_some(last);
            let is_about_it = rule.on.as_ref().is_none_or(|on| on.has(path));
            is_about_it && rule.admits(verb, client, as_name).is_ok()
        })
    }

    fn decide_by_rules(
        &self,
        verb: Verb,
        path: &str,
        client: &Client<'_>,
    ) -> Result<Option<&str>, Refused> {
        if self.local_only.contains(&verb) {
            return match (self.is_local(client), client.keys.is_empty()) {
                (true, _) => Ok(None),
                (false, true) => Err(Refused::NoKey(verb)),
                (false, false) => Err(Refused::WrongKey(verb)),
            };
        }
        let mut refused = Refused::Name(verb);
        for rule in self.about(verb) {
            if !rule.on.as_ref().is_none_or(|on| on.has(path)) {
                continue;
            }
            // An encoder's stream key is the last segment of the path.
            let last = path.rsplit('/').next().unwrap_or_default();
            let as_name = rule.name.is_some().then_some(last);
            match rule.admits(verb, client, as_name) {
                Ok(()) => return Ok(rule.name.as_deref()),
                Err(why) if why.rank() > refused.rank() => refused = why,
                Err(_) => {}
            }
        }
        Err(refused)
    }

    /// The folders of objects that a client of an instance of an application may read or write; `None` if no
    /// rule is about that.
    #[must_use]
    pub fn folders(
        &self,
        verb: Verb,
        (app, instance): (&str, &str),
        client: &Client<'_>,
    ) -> Option<Vec<String>> {
        let is_local = self.local_only.contains(&verb) && self.is_local(client);
        if !self.governs(verb) || is_local {
            return None;
        }
        let rules = self.about(verb);
        let folders = rules.flat_map(|rule| rule.admitted_folders(verb, (app, instance), client));
        let is_valid = |token: &&Token| {
            let is_over = token.until.is_some_and(|until| until <= client.now);
            self.tokens.contains(&verb) && token.may.contains(&verb) && !is_over
        };
        let granted = client.tokens.iter().filter(is_valid);
        let granted = granted.flat_map(|token| &token.on);
        let granted = granted.filter_map(|on| on.folder_in(app, instance));
        let issued = client.folders_of_keys(verb, app, instance);
        Some(folders.chain(granted).chain(issued).collect())
    }

    fn about(&self, verb: Verb) -> impl Iterator<Item = &Rule> {
        self.rules
            .iter()
            .filter(move |rule| rule.may.contains(&verb))
    }
}

impl Rule {
    /// The folder of objects that the rule covers in an instance of an application.
    pub(crate) fn folder_in(&self, app: &str, instance: &str) -> Option<String> {
        let on = self.on.as_ref();
        on.map_or_else(|| Some("/".to_owned()), |on| on.folder_in(app, instance))
    }

    /// The folders in which the rule admits a client. A token that the rule needs narrows them to the token's own.
    pub(crate) fn admitted_folders(
        &self,
        verb: Verb,
        (app, instance): (&str, &str),
        client: &Client<'_>,
    ) -> Vec<String> {
        let own = self.folder_in(app, instance);
        let Some(own) = own.filter(|_| self.admits_but_for_token(verb, client, None).is_ok())
        else {
            return Vec::new();
        };
        if !self.needs_token {
            return vec![own];
        }
        let tokens = client.tokens.iter();
        let tokens = tokens.filter(|it| it.satisfies_rule(verb, client.now));
        let folders = tokens
            .flat_map(|it| &it.on)
            .filter_map(|on| on.folder_in(app, instance));
        let common = |folder: String| match is_within(&folder, &own) {
            true => Some(folder),
            false => is_within(&own, &folder).then(|| own.clone()),
        };
        folders.filter_map(common).collect()
    }

    /// Whether the rule is only for those who know a key or a password.
    pub(crate) const fn needs_secret(&self) -> bool {
        !self.keys.is_empty() || self.user.is_some()
    }

    /// What is counted for a client that the rule admits; `None` if there is no limit.
    fn counted(&self, path: &str, client: &Client<'_>) -> Option<AtOnce> {
        let most = self.at_once?;
        let name = path.rsplit('/').next().filter(|_| self.name.is_some());
        let mut presented = client.keys.iter().copied().chain(name);
        let key = presented.find(|text| self.keys.iter().any(|key| key.is(text)));
        Some(match (key, client.user) {
            (Some(key), _) => AtOnce::new(most, "key", key),
            (None, Some(user)) if self.user.is_some() => AtOnce::new(most, "user", user),
            (None, _) => AtOnce::new(most, "address", &client.address.to_canonical().to_string()),
        })
    }

    /// Whether all conditions hold. `name` is presented as a key, too. Only [`Self::admitted_folders`] compares tokens.
    pub(crate) fn admits<V>(
        &self,
        verb: V,
        client: &Client<'_>,
        name: Option<&str>,
    ) -> Result<(), Refused<V>> {
        match self.needs_token {
            true => Err(Refused::Name(verb)),
            false => self.admits_but_for_token(verb, client, name),
        }
    }

    fn admits_but_for_token<V>(
        &self,
        verb: V,
        client: &Client<'_>,
        name: Option<&str>,
    ) -> Result<(), Refused<V>> {
        let has_other_condition = self.needs_secret() || self.needs_token || !self.pages.is_empty();
        // Before the address is compared, so that the answer tells the web origin nothing about it.
        if client.is_cross_origin && !self.from.is_empty() && !has_other_condition {
            return Err(Refused::CrossOrigin(verb));
        }
        if !self.from.is_empty() && !self.from.iter().any(|from| client.is_in(from)) {
            return Err(Refused::Address(verb));
        }
        if !self.pages.is_empty() && !self.pages.iter().any(|page| page.has(client.page)) {
            return Err(Refused::Page(verb));
        }
        if let Some((user, _)) = &self.user
            && client.user != Some(user)
        {
            return Err(Refused::User(verb));
        }
        if self.keys.is_empty() {
            return Ok(());
        }
        // All are compared, so that the time does not depend on the key that is right.
        let presented = client.keys.iter().copied().chain(name);
        let is_right = presented.fold(false, |found, text| {
            self.keys
                .iter()
                .fold(found, |found, key| key.is(text) | found)
        });
        match is_right {
            true => Ok(()),
            false if client.keys.is_empty() && name.is_none() => Err(Refused::NoKey(verb)),
            false => Err(Refused::WrongKey(verb)),
        }
    }
}

impl<V> Refused<V> {
    /// See [`Refusal::code`](crate::gate::Refusal::code).
    pub(crate) const fn code(&self) -> &'static str {
        match self {
            Self::NoKey(_) => "no_key",
            Self::WrongKey(_) => "wrong_key",
            Self::User(_) => "no_login",
            Self::Token(..) => "wrong_token",
            Self::Address(_) | Self::Page(_) | Self::CrossOrigin(_) | Self::Name(_) => {
                "not_allowed"
            }
        }
    }

    /// The greater, the closer the client was.
    pub(crate) const fn rank(&self) -> u8 {
        match self {
            Self::Name(_) => 0,
            Self::Address(_) => 1,
            Self::Page(_) | Self::CrossOrigin(_) => 2,
            Self::Token(_, TokenFault::Missing | TokenFault::Malformed) => 3,
            Self::User(_) => 4,
            Self::NoKey(_) => 5,
            Self::Token(..) => 6,
            Self::WrongKey(_) => 7,
        }
    }
}

impl<V: fmt::Display> fmt::Display for Refused<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoKey(verb) => write!(
                f,
                "A key is needed to {verb} here: add ?key=KEY to the name."
            ),
            Self::WrongKey(verb) => {
                write!(f, "The key is not valid: it does not allow to {verb} here.")
            }
            Self::Token(verb, fault) => write!(
                f,
                "A valid token is needed to {verb} here: {}.",
                fault.text()
            ),
            Self::User(verb) => write!(f, "A user name and a password are needed to {verb} here."),
            Self::Address(verb) => write!(f, "Clients at this address may not {verb} here."),
            Self::Page(verb) => write!(f, "Players on this page may not {verb} here."),
            Self::CrossOrigin(verb) => write!(
                f,
                "Pages of other hosts may not {verb} with the rights of a network: add the page to http.pages."
            ),
            Self::Name(verb) => write!(f, "Nobody may {verb} under this name."),
        }
    }
}

#[cfg(test)]
mod tests;
