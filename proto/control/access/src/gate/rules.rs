//! The step of the gate that compares a request with rules, keys and tokens.

use std::collections::BTreeSet;
use std::time::Duration;

use model::{InstanceName, StreamKey};

use super::grant::{Basis, Terms};
use super::guesses::Turn;
use super::request::{Asked, Wanted};
use super::{Caller, Cause, Connecting, Gate, Grant, Knowledge, Now, Refusal, Request, Sharing};
use crate::issued::{Hash, Presented, hash};
use crate::login::{self, Login, login};
use crate::operations::Rights;
use crate::{Client, Key, MEMBER_PREFIX, Refused, Rule, Token, TokenFault, Verb};

const NO_DELETION: &str =
    "No rule allows to delete this recording: [[access.allow]] with may = [\"delete\"] is missing.";

/// No webhook can overrule this refusal, nor see the key.
pub(super) const KEY_AS_NAME_CODE: &str = "key_as_name";

const KEY_AS_NAME: &str = "This name is a key. Use the name that the stream is published under.";

const NO_STREAM_KEY: &str =
    "A key is needed to publish here, and this stream key is none. Copy it again.";

impl Gate {
    /// The terms on which rules, keys and tokens allow a request.
    pub(super) fn by_rules(&self, asked: &Asked, now: Now) -> Result<Terms, Refusal> {
        let caller = &asked.caller;
        match &asked.wanted {
            Wanted::Connect(_) if caller.is_server => Ok(Terms::default()),
            Wanted::Connect(connecting) => self.connection(caller, connecting, now),
            Wanted::Publish(stream) | Wanted::Delete(stream) if caller.is_server => {
                Ok(open(stream))
            }
            // A script passes on what it plays, so it needs the link or the key that a viewer needs.
            Wanted::Play(stream) if caller.is_server => {
                match self.by_channel(caller, stream, now) {
                    Some(decided) => decided,
                    None if self.needs_key(stream) => self.by_key(caller, stream, now),
                    None => Ok(open(stream)),
                }
            }
            Wanted::Play(stream) | Wanted::Delete(stream) if self.is_named_by_key(stream) => {
                Err(Refusal::new(Cause::Denied, KEY_AS_NAME_CODE, KEY_AS_NAME))
            }
            Wanted::Publish(stream) => self.media(caller, Verb::Publish, stream, now),
            Wanted::Play(stream) => self
                .by_channel(caller, stream, now)
                .unwrap_or_else(|| self.media(caller, Verb::Play, stream, now)),
            Wanted::Delete(stream) => {
                let allowed = self
                    .policy
                    .may_delete(&stream.path(), &self.client(caller, now));
                allowed.map_err(|why| match matches!(why, Refused::Name(_)) {
                    true => Refusal::new(Cause::Denied, why.code(), NO_DELETION),
                    false => Refusal::new(Cause::Denied, why.code(), why.to_string()),
                })?;
                Ok(open(stream))
            }
        }
    }

    pub(super) fn has_webhook(&self, wanted: &Wanted) -> bool {
        let media = wanted.media();
        media.is_some_and(|(verb, stream)| {
            self.policy.webhook.contains(&verb) && !(wanted.is_play() && self.needs_link(stream))
        })
    }

    /// Whether a webhook or a script may decide about the viewers of a stream over HTTP. Both read a viewer's whole query.
    #[must_use]
    pub fn asks_about_viewers(&self, stream: &StreamKey) -> bool {
        let caller = Caller::over_http(Caller::server().peer, "", false);
        let asked = Request::play(caller, stream.clone()).asked;
        let has_webhook = self.policy.webhook.contains(&Verb::Play);
        self.scripts.is_none()
            || has_webhook && self.is_privacy_unknown(stream)
            || self.has_webhook(&asked.wanted)
            || self.is_scripted_for(&asked, &stream.at.app)
    }

    pub(super) fn has_only_webhook(&self, wanted: &Wanted) -> bool {
        let media = wanted.media();
        self.has_webhook(wanted) && media.is_some_and(|(verb, _)| !self.policy.governs(verb))
    }

    fn media(
        &self,
        caller: &Caller,
        verb: Verb,
        stream: &StreamKey,
        now: Now,
    ) -> Result<Terms, Refusal> {
        let policy = &*self.policy;
        // A publisher on an open server may still have a key in place of a name.
        if verb == Verb::Play && policy.is_open(verb) {
            return if self.is_open_to_play(stream) {
                Ok(open(stream))
            } else {
                self.by_key(caller, stream, now)
            };
        }
        let (mut client, path) = (self.client(caller, now), stream.path());
        let name = self.find(path.rsplit('/').next().unwrap_or_default(), now);
        client
            .issued
            .extend(name.filter(|it| it.key.public.is_some()));
        let has_key = client
            .issued
            .iter()
            .any(|it| it.allows(verb, &path, now.unix));
        let refusal = |why: Refused| match why == Refused::User(verb) {
            true => Refusal::new(Cause::NoLogin, why.code(), why.to_string()),
            false => Refusal::new(Cause::Denied, why.code(), why.to_string()),
        };
        if !has_key && !policy.governs(verb) && policy.webhook.contains(&verb) {
            return Err(refusal(Refused::Name(verb)));
        }
        // The owner of a key that stands for a name has nothing to add to it.
        let refusal =
            |why: Refused| match why == Refused::NoKey(Verb::Publish) && self.has_named_keys() {
                true => Refusal::new(Cause::Denied, why.code(), NO_STREAM_KEY),
                false => refusal(why),
            };
        let public = match policy.decide(verb, &path, &client).map_err(refusal)? {
            Some(name) => StreamKey::at_path(stream.at.vhost.clone(), name)
                .map(crate::spelling::canonical)
                .map_err(|_| refusal(Refused::Name(verb)))?,
            None if verb == Verb::Publish && self.is_former_key(caller, &path) => {
                return Err(refusal(Refused::NoKey(verb)));
            }
            None => stream.clone(),
        };
        if policy.is_open(verb) {
            return Ok(open(&public));
        }
        let has_token = policy.tokens.contains(&verb)
            && client
                .tokens
                .iter()
                .any(|it| it.allows(verb, &path, now.unix));
        let by_rules = policy.allowing(verb, &path, &client).map(sharing);
        let by_secret = (has_key || has_token).then_some(Sharing::Private);
        Ok(Terms {
            basis: Basis::Rules,
            stream: Some(public),
            until: policy
                .until(verb, &path, &client)
                .map(|end| uptime_at(end, now)),
            at_once: policy.at_once(verb, &path, &client),
            bitrate: policy
                .bitrate(&path, &client)
                .filter(|_| verb == Verb::Publish),
            sharing: by_rules.chain(by_secret).min().unwrap_or(Sharing::Ambient),
            ..Terms::default()
        })
    }

    fn connection(
        &self,
        caller: &Caller,
        connecting: &Connecting,
        now: Now,
    ) -> Result<Terms, Refusal> {
        if connecting.has_developer_key == Some(false) {
            let why = "A developer key of this server is needed.";
            return Err(Refusal::new(Cause::Denied, "wrong_key", why));
        }
        let user = self.log_in(caller, connecting, now)?;
        let (policy, at) = (&*self.policy, &connecting.at);
        let mut client = self.client(caller, now);
        client.user = user.as_ref().map(|(user, _)| user.as_str()).or(client.user);
        let folders = |verb| policy.folders(verb, (at.app.as_str(), at.instance.as_str()), &client);
        let path = if at.instance == InstanceName::default_instance() {
            at.app.to_string()
        } else {
            at.to_string()
        };
        let not_introduced = if policy.governs(Verb::Peer) {
            policy.decide(Verb::Peer, &path, &client).err()
        } else {
            self.lacks_key_to_peer(at, &path, &client)
        };
        let ends = client.issued.iter().map(|it| it.until);
        let ends = ends
            .chain(client.tokens.iter().map(|it| it.until))
            .flatten();
        let next_end = ends.filter(|end| now.unix < *end).min();
        Ok(Terms {
            basis: Basis::Rules,
            until: next_end.map(|end| uptime_at(end, now)),
            read: folders(Verb::Read)
                .or_else(|| self.unruled_folders())
                .or_else(|| self.readable_by_key(at, &client)),
            write: folders(Verb::Write),
            operations: Rights::of(policy, at.app.as_str(), at.instance.as_str(), &client),
            not_introduced,
            user,
            ..Terms::default()
        })
    }

    /// The user of an encoder that logs in. An encoder is asked for one if it cannot publish otherwise.
    fn log_in(
        &self,
        caller: &Caller,
        connecting: &Connecting,
        now: Now,
    ) -> Result<Option<(String, Key)>, Refusal> {
        let passwords = |user: &str| self.policy.passwords(user).collect::<Vec<_>>();
        let app = connecting.at.app.as_str();
        match login(&connecting.login, passwords, now.unix) {
            Login::User(user, password) => Ok(Some((user, password))),
            Login::Again(description) => {
                Err(Refusal::new(Cause::Challenge, "no_login", description))
            }
            Login::Wrong(description) => {
                Err(Refusal::new(Cause::NoLogin, "wrong_login", description))
            }
            Login::Absent
                if connecting.is_encoder && self.policy.needs_user(app, caller.peer.ip()) =>
            {
                Err(Refusal::new(Cause::Challenge, "no_login", login::ASK))
            }
            Login::Absent => Ok(None),
        }
    }

    /// What the rules know of a caller.
    pub(super) fn client<'a>(&self, caller: &'a Caller, now: Now) -> Client<'a> {
        let keys = caller.keys.iter().map(String::as_str);
        let user = caller.user.as_ref().filter(|(user, password)| {
            let mut passwords = self.policy.passwords(user);
            passwords.any(|valid| valid.is(password.text()))
        });
        Client {
            address: caller.peer.ip(),
            is_relayed: caller.peer.is_relayed,
            is_cross_origin: caller.is_cross_origin,
            page: &caller.page,
            issued: keys.clone().filter_map(|key| self.find(key, now)).collect(),
            keys: keys.collect(),
            user: user.map(|(user, _)| user.as_str()),
            tokens: self.tokens(caller, now),
            now: now.unix,
        }
    }

    /// The caller's tokens. Those of a banned member allow nothing.
    pub(super) fn tokens(&self, caller: &Caller, now: Now) -> Vec<Token> {
        let is_banned = |subject: &String| {
            let name = format!("{MEMBER_PREFIX}{subject}");
            self.bans.is_suspended(&name, now.uptime)
        };
        let checked = |token: &Token| match token.subject.as_ref().is_some_and(is_banned) {
            true => Token {
                fault: Some(TokenFault::Banned),
                ..Token::default()
            },
            false => token.clone(),
        };
        caller.verified.iter().map(checked).collect()
    }

    /// The issued key with this secret, if it is valid.
    pub(super) fn find(&self, secret: &str, now: Now) -> Option<Presented> {
        let found = self.issued.find(secret)?;
        let is_suspended = self.bans.is_suspended(&found.key.name, now.uptime);
        (self.knowledge == Knowledge::Confirmed && !is_suspended).then_some(found)
    }

    /// A digest of the valid keys, tokens and logins that the client of a grant has presented. A client cannot change it
    /// by adding texts of its own.
    #[must_use]
    pub fn valid_credentials<A>(&self, grant: &Grant<A>, now: Now) -> Hash {
        let client = self.client(grant.caller(), now);
        let keys = client.keys.iter().copied().filter(|key| self.is_key(key));
        let tokens = client.tokens.iter().filter(|token| token.fault.is_none());
        let tokens = tokens.map(|token| token.id.as_str());
        // A grant with a pass exists only if the pass is valid.
        let others = client
            .user
            .into_iter()
            .chain(grant.caller().pass.as_deref());
        let valid: BTreeSet<_> = keys.chain(tokens).chain(others).collect();
        hash(&format!("{valid:?}"))
    }

    // ----- guesses

    /// How many secrets the answer to a request would confirm or rule out.
    pub(super) fn guesses_in(&self, asked: &Asked) -> u32 {
        let caller = &asked.caller;
        let keys = u32::try_from(caller.keys.len()).unwrap_or(u32::MAX);
        match &asked.wanted {
            Wanted::Connect(connecting) => {
                let has_password = model::url::values(&connecting.login, "response")
                    .next()
                    .is_some();
                let others =
                    u32::from(has_password) + u32::from(connecting.has_developer_key.is_some());
                others + if self.has_connection_keys() { keys } else { 0 }
            }
            Wanted::Publish(_) if self.policy.is_open(Verb::Publish) => 0,
            Wanted::Play(stream) if self.is_open_to_play(stream) => 0,
            // The name may be a key.
            Wanted::Publish(_) => keys.max(1),
            Wanted::Play(_) if self.has_webhook(&asked.wanted) => {
                keys.max(u32::from(caller.secrets.is_some()))
            }
            Wanted::Play(_) | Wanted::Delete(_) => keys,
        }
    }

    /// Whether a request is allowed whatever its guesses are, for example by its network or by a signed token.
    pub(super) fn needs_no_guess(&self, asked: &Asked, now: Now) -> bool {
        let plain = Asked {
            caller: asked.caller.without_guesses(),
            wanted: asked.wanted.clone(),
        };
        let is_allowed_as_named = |terms: Terms| match &asked.wanted {
            Wanted::Connect(_) => false,
            Wanted::Publish(stream) | Wanted::Play(stream) | Wanted::Delete(stream) => {
                terms.stream.as_ref() == Some(stream)
            }
        };
        self.by_rules(&plain, now).is_ok_and(is_allowed_as_named)
    }

    /// The caller of a listing, without its keys if its address has guessed too often.
    pub(super) fn without_excess_guesses(&mut self, caller: &Caller, now: Now) -> Caller {
        let (Some(digest), false) = (caller.secrets, caller.keys.is_empty()) else {
            return caller.clone();
        };
        let (address, count) = (
            caller.peer.ip(),
            u32::try_from(caller.keys.len()).unwrap_or(u32::MAX),
        );
        let turn = self.guesses.take_turn(address, digest, count, now.uptime);
        match turn.ok().filter(|turn: &Turn| turn.begins().is_none()) {
            Some(turn) => {
                let is_wrong = caller.keys.iter().any(|key| !self.is_key(key));
                self.guesses.note(address, &turn, is_wrong, now.uptime);
                caller.clone()
            }
            None => caller.without_guesses(),
        }
    }

    pub(super) fn has_unknown_connection_key(&self, asked: &Asked) -> bool {
        matches!(asked.wanted, Wanted::Connect(_))
            && self.has_connection_keys()
            && asked.caller.keys.iter().any(|key| !self.is_key(key))
    }

    /// Whether some key opens shared objects or introductions.
    fn has_connection_keys(&self) -> bool {
        let is_such = |rule: &Rule| {
            !rule.keys.is_empty() && rule.may.iter().any(|verb| verb.is_of_connection())
        };
        self.issued.has_key_for_connections() || self.policy.rules.iter().any(is_such)
    }

    pub(super) fn is_key(&self, text: &str) -> bool {
        let mut keys = self.policy.rules.iter().flat_map(|rule| &rule.keys);
        self.issued.find(text).is_some() || keys.any(|key| key.is(text))
    }
}

fn open(stream: &StreamKey) -> Terms {
    Terms {
        stream: Some(stream.clone()),
        ..Terms::default()
    }
}

fn sharing(rule: &Rule) -> Sharing {
    if !rule.keys.is_empty() || rule.user.is_some() {
        Sharing::Private
    } else if !rule.from.is_empty() || !rule.pages.is_empty() {
        Sharing::Ambient
    } else if rule.at_once.is_some() {
        Sharing::Private
    } else {
        Sharing::Public
    }
}

/// The uptime at a time since 1970.
pub(super) fn uptime_at(unix: Duration, now: Now) -> Duration {
    now.uptime.saturating_add(unix.saturating_sub(now.unix))
}
