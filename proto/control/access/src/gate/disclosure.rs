//! What traces may say about a request. The name of a stream may be a key, so only the gate can tell.

use model::{AppName, StreamKey};

use super::request::{Asked, Wanted};
use super::{Caller, Gate, Grant, Knowledge, Request};
use crate::{Key, Peer, Verb};

/// A request without its secrets.
#[derive(Debug)]
pub struct Disclosure {
    /// `connect`, `publish`, `play` or `delete`.
    pub action: &'static str,
    /// `None` for a part of the server.
    pub peer: Option<Peer>,
    /// `None` if its name may be a key.
    pub app: Option<AppName>,
    /// The public name of the stream; `None` for a connection, and if the name may be a key.
    pub stream: Option<StreamKey>,
    /// Removes the client's secrets from what a script says about it.
    pub redaction: Redaction,
}

/// The secrets that a client has presented to a script.
#[derive(Default, derive_more::Debug)]
#[debug("Redaction")]
pub struct Redaction(Vec<String>);

/// What stands for a secret.
pub const CONCEALED: &str = model::secret::REDACTED;

/// Characters of a key that `selvage key new` draws.
const DRAWN_KEY_LEN: usize = 26;

/// Characters of a key that trying does not find.
const UNGUESSABLE_LEN: usize = 16;

impl Gate {
    /// What may be told about a request that is not granted yet, and may never be.
    #[must_use]
    pub fn disclose<A>(&self, request: &Request<A>) -> Disclosure {
        let (caller, wanted) = (&request.asked.caller, &request.asked.wanted);
        let (action, app, stream) = match wanted {
            Wanted::Connect(connecting) => ("connect", &connecting.at.app, None),
            Wanted::Publish(stream) => ("publish", &stream.at.app, Some(stream)),
            Wanted::Play(stream) => ("play", &stream.at.app, Some(stream)),
            Wanted::Delete(stream) => ("delete", &stream.at.app, Some(stream)),
        };
        let is_secret = |text: &str| self.is_key(text) || has_form_of_key(text);
        let stream = stream.and_then(|stream| {
            let path = stream.path();
            if let Some(public) = self.public_name(last_segment(&path)) {
                return StreamKey::at_path(stream.at.vhost.clone(), &public).ok();
            }
            let may_be_key = matches!(wanted, Wanted::Publish(_)) && self.may_be_key(caller, &path);
            (!may_be_key && !path.split('/').any(is_secret)).then(|| stream.clone())
        });
        // RTMFP clients may have the developer key in place of an application.
        let may_be_developer_key =
            matches!(wanted, Wanted::Connect(it) if it.has_developer_key.is_some());
        let has_script = self.scripts.iter().all(|all| all.contains(app.as_str()))
            || self.deployed.contains(app.as_str());
        Disclosure {
            action,
            peer: (!caller.is_server).then_some(caller.peer),
            app: (!may_be_developer_key && !is_secret(app.as_str())).then(|| app.clone()),
            stream,
            redaction: match has_script {
                true => Redaction::of(caller),
                false => Redaction::default(),
            },
        }
    }

    /// Whether a granted name contains a key. People try to watch their stream under its key.
    #[must_use]
    pub fn has_key_in(&self, stream: &StreamKey) -> bool {
        stream.path().split('/').any(|segment| self.is_key(segment))
    }

    /// The name of the issued key that a granted client has presented, or of its user.
    #[must_use]
    pub fn key_name<A>(&self, grant: &Grant<A>) -> Option<String> {
        let Asked { caller, wanted } = &grant.granted.asked;
        let path = match wanted {
            Wanted::Publish(stream) => Some(stream.path()),
            Wanted::Connect(_) | Wanted::Play(_) | Wanted::Delete(_) => None,
        };
        let keys = caller.keys.iter().map(String::as_str);
        let mut secrets = keys.chain(path.as_deref().map(last_segment));
        let issued = secrets.find_map(|secret| self.issued.find(secret));
        // A client that a key has let in can claim any name, even the key itself.
        let is_known = |(user, password): &&(String, Key)| {
            self.policy.passwords(user).any(|it| it.is(password.text()))
        };
        let user = || {
            caller
                .user
                .as_ref()
                .filter(is_known)
                .map(|(user, _)| user.clone())
        };
        issued.map(|it| it.key.name.clone()).or_else(user)
    }

    /// Whether a viewer has presented an operator's preview.
    #[must_use]
    pub fn has_preview<A>(&self, grant: &Grant<A>) -> bool {
        let Asked { caller, wanted } = &grant.granted.asked;
        wanted.is_play() && caller.keys.iter().any(|key| self.is_preview(key))
    }

    /// Whether a name has a key that stands for another name. Nothing is ever published there, and a grant would bring the
    /// key into logs. Saying so confirms a key without counting a guess, so short keys are left out.
    pub(super) fn is_named_by_key(&self, stream: &StreamKey) -> bool {
        let path = stream.path();
        let name = last_segment(&path);
        name.len() >= UNGUESSABLE_LEN && self.public_name(name).is_some()
    }

    /// Whether a publisher that no key has matched uses a rotated, revoked or expired key as its name. Where publishing needs
    /// no key, that name would be granted, logged and listed.
    pub(super) fn is_former_key(&self, caller: &Caller, path: &str) -> bool {
        let name = last_segment(path);
        (self.policy.is_open(Verb::Publish) || self.policy.local_only.contains(&Verb::Publish))
            && (has_form_of_key(name) || self.public_name(name).is_some())
            && self.has_named_keys()
            && self.may_be_key(caller, path)
    }

    /// Whether some keys take the place of names.
    pub(super) fn has_named_keys(&self) -> bool {
        let is_ruled = self.policy.rules.iter().any(|rule| rule.name.is_some());
        is_ruled || self.issued.public_names().next().is_some()
    }

    /// The stream that a key stands for.
    fn public_name(&self, key: &str) -> Option<String> {
        let issued = self.issued.find(key).and_then(|it| it.key.public.clone());
        let named = self.policy.rules.iter().filter(|rule| rule.name.is_some());
        let mut ruled = named.filter(|rule| rule.keys.iter().any(|valid| valid.is(key)));
        issued.or_else(|| ruled.next()?.name.clone())
    }

    /// Whether a publisher's unknown name may be a mistyped key, or one that only the webhook knows.
    fn may_be_key(&self, caller: &Caller, path: &str) -> bool {
        let ruled = self.policy.rules.iter().filter_map(|it| it.name.as_deref());
        let public: Vec<_> = ruled.chain(self.issued.public_names()).collect();
        let names_are_keys = !public.is_empty()
            || self.policy.webhook.contains(&Verb::Publish)
            || self.knowledge != Knowledge::Confirmed;
        let has_credentials =
            !caller.keys.is_empty() || caller.tokens().next().is_some() || caller.user.is_some();
        names_are_keys && !has_credentials && !public.contains(&path)
    }
}

fn last_segment(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// Finds keys that are revoked, or that this gate has not learned yet.
fn has_form_of_key(text: &str) -> bool {
    let is_drawn = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    text.len() == DRAWN_KEY_LEN && text.bytes().all(is_drawn)
}

impl Redaction {
    fn of(caller: &Caller) -> Self {
        let keys = caller.keys.iter().map(String::as_str);
        let secrets = keys.chain(caller.tokens()).filter(|it| !it.is_empty());
        let mut secrets: Vec<_> = secrets.map(str::to_owned).collect();
        // One may be a part of another.
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        Self(secrets)
    }

    /// The text without these secrets, and without words that look like parts of a query.
    #[must_use]
    pub fn apply(&self, text: &str) -> String {
        let conceal = |text: String, secret: &String| text.replace(secret, "\0");
        let text = self.0.iter().fold(text.to_owned(), conceal);
        let words = text.split(' ').map(|word| match word.contains('=') {
            true => "\0",
            false => word,
        });
        words.collect::<Vec<_>>().join(" ").replace('\0', CONCEALED)
    }
}
