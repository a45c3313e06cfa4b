//! Who asks for what. Requests contain secrets, so they cannot be printed.

use std::marker::PhantomData;
use std::net::{Ipv4Addr, SocketAddr};

use model::{AppInstance, StreamKey, url};
use sha2::{Digest as _, Sha256};

use super::ScriptAccess;
use crate::token::TokenFault;
use crate::{Key, Peer, Token, Verb};

/// The action of connecting to an application. Its grant opens shared objects.
#[derive(Debug)]
pub enum Connect {}

/// The action of publishing a stream.
#[derive(Debug)]
pub enum Publish {}

/// The action of playing a stream or its recording.
#[derive(Debug)]
pub enum Play {}

/// The action of deleting a recording.
#[derive(Debug)]
pub enum Delete {}

/// A request for the action `A`.
pub struct Request<A> {
    pub(super) asked: Asked,
    action: PhantomData<fn() -> A>,
}

/// A request for any action.
#[derive(Clone)]
pub(super) struct Asked {
    pub(super) caller: Caller,
    pub(super) wanted: Wanted,
}

/// An action and its resource. The name of a stream may be a key.
#[derive(Clone)]
pub(super) enum Wanted {
    Connect(Connecting),
    Publish(StreamKey),
    Play(StreamKey),
    Delete(StreamKey),
}

/// What a client says when it connects.
#[derive(Clone)]
pub struct Connecting {
    /// The instance of the application.
    pub at: AppInstance,
    /// The query of the application, which may have a step of a [login](crate::login).
    pub login: String,
    /// Whether the client is an encoder. Only encoders can be asked for a user and a password.
    pub is_encoder: bool,
    /// Whether the client has the developer key; `None` if it needs none.
    pub has_developer_key: Option<bool>,
}

/// A client, and everything that it presents.
#[derive(Clone)]
pub struct Caller {
    pub(super) peer: Peer,
    pub(super) is_server: bool,
    pub(super) skips_scripts: bool,
    pub(super) is_http: bool,
    pub(super) is_cross_origin: bool,
    pub(super) page: String,
    pub(super) keys: Vec<String>,
    tokens: Vec<String>,
    /// A [pass](crate::pass). With one, nothing else that the client presents counts.
    pub(super) pass: Option<String>,
    /// What the tokens allow.
    pub(super) verified: Vec<Token>,
    /// A user and the password, which is compared at each decision.
    pub(super) user: Option<(String, Key)>,
    /// A digest of everything that may be a secret; `None` if there is nothing.
    pub(super) secrets: Option<[u8; 32]>,
    pub(super) script: Option<ScriptAccess>,
}

/// Keys of one client that are compared.
const KEYS_MAX: usize = 32;

/// Tokens of one client that are verified. Each costs a signature.
const TOKENS_MAX: usize = 8;

/// Bytes of a key, a token or a page's URL. No longer one fits into the head of an HTTP request.
const TEXT_MAX: usize = 16 * 1024;

/// The application of VOD files, whose names players may percent-encode.
const VOD: &str = "vod";

impl Caller {
    /// A client over RTMP or RTMFP. `page` is the URL of the page that it claims to run on, or empty.
    #[must_use]
    pub fn new(peer: Peer, page: &str) -> Self {
        // Only the web origin of the page is compared, which is at its beginning.
        let page = &page[..page.floor_char_boundary(512)];
        Self {
            peer,
            is_server: false,
            skips_scripts: false,
            is_http: false,
            is_cross_origin: false,
            page: page.to_owned(),
            keys: Vec::new(),
            tokens: Vec::new(),
            pass: None,
            verified: Vec::new(),
            user: None,
            secrets: None,
            script: None,
        }
    }

    /// A client over HTTP. `is_cross_origin` says that a browser asks for a web origin that is not ours, and that the
    /// operator has not listed.
    #[must_use]
    pub fn over_http(peer: Peer, page: &str, is_cross_origin: bool) -> Self {
        Self {
            is_http: true,
            is_cross_origin,
            ..Self::new(peer, page)
        }
    }

    /// A part of the server, such as a relay or a group member. No rule limits it, but private channels and rehearsals do.
    #[must_use]
    pub fn server() -> Self {
        Self {
            skips_scripts: true,
            ..Self::script()
        }
    }

    /// A script that connects to an application. No rule limits it, but the script of that application may reject it.
    #[must_use]
    pub fn script() -> Self {
        let here = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Self {
            is_server: true,
            ..Self::new(Peer::direct(here), "")
        }
    }

    /// Adds the parameters `key` and `token` of a query. Encoders write a value as it is, and browsers encode it, so
    /// both readings count.
    pub fn present_query(&mut self, query: &str) {
        self.present_other(query);
        for key in url::values(query, "key") {
            add(&mut self.keys, key, KEYS_MAX);
            add(&mut self.keys, &url::decode(key), KEYS_MAX);
        }
        for token in url::values(query, "token") {
            add(&mut self.tokens, &url::decode(token), TOKENS_MAX);
        }
    }

    /// Whether rules, keys and tokens read this parameter of a query, such as `key=a`.
    #[must_use]
    pub fn reads(parameter: &str) -> bool {
        url::value(parameter, "token").is_some() || url::value(parameter, "key").is_some()
    }

    /// Adds a [pass](crate::pass). It is too long to be guessed.
    pub fn present_pass(&mut self, pass: &str) {
        self.pass = Some(pass.to_owned());
    }

    /// Adds a text that may be a key, such as an argument of `connect`.
    pub fn present_key(&mut self, key: &str) {
        self.present_other(key);
        add(&mut self.keys, key, KEYS_MAX);
    }

    /// Adds the credentials of `Authorization: Bearer`: a token if they have the three parts of a JWT, else a key.
    pub fn present_bearer(&mut self, credentials: &str) {
        if credentials.matches('.').count() != 2 {
            return self.present_key(credentials);
        }
        self.present_other(credentials);
        add(&mut self.tokens, credentials, TOKENS_MAX);
    }

    /// Adds the credentials of `Authorization: Basic`. The password may also be a key.
    pub fn present_login(&mut self, user: &str, password: &str) {
        self.present_other(user);
        self.present_key(password);
        self.user = Some((user.to_owned(), Key::new(password)));
    }

    /// Adds a text that somebody else compares with a secret, so that it counts as a guess.
    pub fn present_other(&mut self, text: &str) {
        if !text.is_empty() {
            let before = self.secrets.unwrap_or_default();
            let digest = Sha256::new().chain_update(before).chain_update(text);
            self.secrets = Some(digest.finalize().into());
        }
    }

    /// The tokens as they were presented.
    pub fn tokens(&self) -> impl Iterator<Item = &str> {
        self.tokens.iter().map(String::as_str)
    }

    /// Verifies the signatures of the tokens. Until then they allow nothing.
    pub fn verify_tokens(&mut self, verify: impl FnMut(&str) -> Option<Token>) {
        self.verified = self.tokens().filter_map(verify).collect();
    }

    /// What is wrong with the client's token. `None` if it presents none, or one that is valid for something.
    #[must_use]
    pub fn invalid_token(&self, now: std::time::Duration) -> Option<&'static str> {
        let faults = self.verified.iter().map(|token| {
            let has_expired = token.until.is_some_and(|until| until <= now);
            token.fault.or(has_expired.then_some(TokenFault::Expired))
        });
        Some(faults.min()??.text())
    }

    /// Whom a valid token for this path was made for.
    #[must_use]
    pub fn subject(&self, path: &str, now: std::time::Duration) -> Option<&str> {
        let mut valid = self.verified.iter().filter(|it| it.is_about(path, now));
        valid.find_map(|it| it.subject.as_deref())
    }

    /// Where the client is.
    #[must_use]
    pub const fn peer(&self) -> Peer {
        self.peer
    }

    /// Whether it asks over HTTP.
    #[must_use]
    pub const fn is_http(&self) -> bool {
        self.is_http
    }

    /// Bytes of the texts that it holds.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let texts = self
            .keys
            .iter()
            .chain(&self.tokens)
            .chain(&self.pass)
            .chain([&self.page]);
        let verified = self.verified.iter().map(|token| &token.id);
        let user = self.user.iter().map(|(user, _)| user);
        texts.chain(verified).chain(user).map(String::len).sum()
    }

    /// The same client without the secrets that can be guessed.
    pub(super) fn without_guesses(&self) -> Self {
        Self {
            keys: Vec::new(),
            user: None,
            ..self.clone()
        }
    }
}

fn add(texts: &mut Vec<String>, text: &str, most: usize) {
    let fits = texts.len() < most && text.len() <= TEXT_MAX;
    if fits && !texts.iter().any(|known| known == text) {
        texts.push(text.to_owned());
    }
}

impl<A> Request<A> {
    const fn new(caller: Caller, wanted: Wanted) -> Self {
        Self {
            asked: Asked { caller, wanted },
            action: PhantomData,
        }
    }

    /// The client, to verify its tokens.
    pub const fn caller_mut(&mut self) -> &mut Caller {
        &mut self.asked.caller
    }
}

impl Request<Connect> {
    /// A request to connect.
    #[must_use]
    pub const fn connect(caller: Caller, connecting: Connecting) -> Self {
        Self::new(caller, Wanted::Connect(connecting))
    }
}

impl Request<Publish> {
    /// A request to publish a stream.
    #[must_use]
    pub fn publish(caller: Caller, stream: StreamKey) -> Self {
        let stream = canonical(&caller, stream);
        Self::new(caller, Wanted::Publish(stream))
    }
}

impl Request<Play> {
    /// A request to play a stream or its recording.
    #[must_use]
    pub fn play(caller: Caller, stream: StreamKey) -> Self {
        let stream = canonical(&caller, stream);
        Self::new(caller, Wanted::Play(stream))
    }
}

impl Request<Delete> {
    /// A request to delete the recording of a stream.
    #[must_use]
    pub fn delete(caller: Caller, stream: StreamKey) -> Self {
        // Another spelling must not delete the recording of the canonical name.
        let stream = decoded(&caller, stream);
        Self::new(caller, Wanted::Delete(stream))
    }
}

/// The one name that rules, the webhook and scripts decide about, and that is opened.
fn canonical(caller: &Caller, stream: StreamKey) -> StreamKey {
    let stream = decoded(caller, stream);
    match caller.is_server {
        true => stream,
        false => crate::spelling::canonical(stream),
    }
}

/// Paths of HTTP are decoded already.
fn decoded(caller: &Caller, stream: StreamKey) -> StreamKey {
    let stream = stream.canonical();
    match !caller.is_http && stream.at.app.as_str() == VOD {
        true => stream.decoded().unwrap_or(stream),
        false => stream,
    }
}

impl Wanted {
    pub(super) const fn is_play(&self) -> bool {
        matches!(self, Self::Play(_))
    }

    /// The verb of a request to publish or play, and its stream.
    pub(super) const fn media(&self) -> Option<(Verb, &StreamKey)> {
        match self {
            Self::Publish(stream) => Some((Verb::Publish, stream)),
            Self::Play(stream) => Some((Verb::Play, stream)),
            Self::Connect(_) | Self::Delete(_) => None,
        }
    }
}

impl Asked {
    /// Equal for requests that present the same secrets for the same action and resource.
    pub(super) fn digest(&self) -> [u8; 32] {
        let (action, resource) = match &self.wanted {
            Wanted::Connect(connecting) => {
                (b'c', format!("{}?{}", connecting.at, connecting.login))
            }
            Wanted::Publish(stream) => (b'w', stream.to_string()),
            Wanted::Play(stream) => (b'r', stream.to_string()),
            Wanted::Delete(stream) => (b'd', stream.to_string()),
        };
        let digest = Sha256::new().chain_update(self.caller.secrets.unwrap_or_default());
        let digest = digest.chain_update([action]).chain_update(resource);
        digest.finalize().into()
    }
}
