//! Stream IDs, in which a caller names its stream, its action and its credentials.
//!
//! | form | action |
//! |---|---|
//! | `live/a?key=KEY` | publish |
//! | `#!::r=live/a,m=publish,u=USER,s=SECRET` (Haivision) | by `m`: `publish`, or `request`, which is the default |
//! | `#!::bmd_uuid=…,bmd_name=…,u=live/a?key=KEY` (Blackmagic) | publish. `u` is the stream key that the user has typed |
//! | `publish:live/a:USER:SECRET:QUERY`, `read:…` (MediaMTX) | publish, play. The login and the query are optional |
//!
//! A stream ID is not encrypted, even with a passphrase. In a URL, `&` ends the ID, so an ID with two parameters must be given
//! separately, as with FFmpeg's `-srt_streamid`.

use std::borrow::Cow;

use model::{Secret, url};

use crate::Reason;

/// What a caller wants to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The caller sends the stream.
    Publish,
    /// The caller receives the stream.
    Play,
}

/// A parsed stream ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamId {
    /// What the caller wants to do.
    pub action: Action,
    /// Such as `live/a`, as it is written, without a leading slash. It is not empty. A key may take the place of the name.
    pub path: Secret,
    /// Without `?`, as it is written. It may be empty.
    pub query: Secret,
    /// `u` or `USER`, unless that is empty.
    pub user: Option<String>,
    /// `s` or `SECRET`, unless that is empty: a key, a token, or the password of `user`.
    pub secret: Option<Secret>,
}

/// Why a stream ID is refused. The messages repeat nothing of the ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadStreamId {
    /// The caller has sent none.
    #[error("the stream ID is empty: expected one such as live/a?key=KEY")]
    Empty,
    /// It is too long, is not UTF-8, or has a control character.
    #[error("the stream ID is not one line of at most 512 bytes of UTF-8")]
    NotText,
    /// It names no stream.
    #[error(
        "the stream ID names no stream: expected one such as live/a?key=KEY or #!::r=live/a,m=publish,s=KEY"
    )]
    NoStream,
    /// `m` has another value than `publish` and `request`.
    #[error("the stream ID has an unknown mode: expected m=publish or m=request")]
    Mode,
}

impl BadStreamId {
    /// The reason to give to the caller.
    #[must_use]
    pub const fn reason(self) -> Reason {
        match self {
            Self::Empty | Self::NotText | Self::NoStream => Reason::BAD_REQUEST,
            Self::Mode => Reason::BAD_MODE,
        }
    }
}

/// The parts of an ID, as they are written.
struct Parts<'a> {
    action: Action,
    /// The path, which may have a query.
    resource: &'a str,
    query: &'a str,
    user: &'a str,
    secret: &'a str,
}

impl StreamId {
    /// The most bytes of a stream ID.
    pub const MAX_LEN: usize = 512;

    /// Reads an ID of any of these forms. Unknown fields are ignored.
    ///
    /// # Errors
    /// Why the ID is refused.
    pub fn parse(text: &str) -> Result<Self, BadStreamId> {
        let is_too_long = text.len() > Self::MAX_LEN;
        let text = unescaped(text.trim());
        if is_too_long || text.contains(|it: char| it.is_control() || it == '\u{fffd}') {
            return Err(BadStreamId::NotText);
        }
        if text.is_empty() {
            return Err(BadStreamId::Empty);
        }
        let parts = match text.split_once(':') {
            Some(("#!", fields)) => Parts::haivision(fields)?,
            Some(("publish", rest)) => Parts::mediamtx(Action::Publish, rest),
            Some(("read", rest)) => Parts::mediamtx(Action::Play, rest),
            _ if text.starts_with('#') => return Err(BadStreamId::NoStream),
            // Users of OvenMediaEngine write a whole URL, and others paste that of RTMP.
            Some(("srt" | "rtmp" | "rtmps", _)) => {
                let url = url::Url::parse(&text).ok_or(BadStreamId::NoStream)?;
                Parts::new(Action::Publish, url.path_and_query())
            }
            Some(_) | None => Parts::new(Action::Publish, &text),
        };
        let (path, query) = url::split_query(parts.resource.trim_start_matches('/'));
        // `streamid=live/a` and `live/a&key=KEY` are slips that would publish under another name, or log the key.
        let has_parameter = path.split('/').next().is_some_and(|app| app.contains('='))
            || path
                .split_once('&')
                .is_some_and(|(_, rest)| rest.contains('='));
        if path.is_empty() || has_parameter {
            return Err(BadStreamId::NoStream);
        }
        let queries = [query, parts.query].into_iter().filter(|it| !it.is_empty());
        Ok(Self {
            action: parts.action,
            path: path.into(),
            query: queries.collect::<Vec<_>>().join("&").into(),
            user: (!parts.user.is_empty()).then(|| parts.user.to_owned()),
            secret: (!parts.secret.is_empty()).then(|| parts.secret.into()),
        })
    }

    /// The form of any text for a log, such as `#!::r=*/*,m=publish,s=*`. It keeps the punctuation and the keywords of the
    /// forms, and has `*` for everything else.
    #[must_use]
    pub fn form(text: &str) -> String {
        const PUNCTUATION: [char; 8] = ['#', '!', ':', ',', '=', '/', '?', '&'];
        const NAMES: [&str; 9] = ["r", "m", "s", "u", "h", "t", "key", "token", "publisher"];
        const MODES: [&str; 5] = ["publish", "request", "bidirectional", "read", "play"];
        const PIECES_MAX: usize = 32;
        let (text, mut form) = (unescaped(text.trim()), String::new());
        let mut pieces = text.split_inclusive(PUNCTUATION);
        for piece in pieces.by_ref().take(PIECES_MAX) {
            let word = piece.strip_suffix(PUNCTUATION).unwrap_or(piece);
            let mark = &piece[word.len()..];
            let is_scheme = form.is_empty() && mark == ":";
            let is_keyword = mark == "=" && NAMES.contains(&word)
                || (is_scheme || form.ends_with("m=")) && MODES.contains(&word)
                || is_scheme && word == "srt";
            form += if is_keyword || word.is_empty() {
                word
            } else {
                "*"
            };
            form += mark;
        }
        form + pieces.next().map_or("", |_| "…")
    }
}

/// FFmpeg 5.1 does not decode the ID in its URL, although users have to escape `#` for other programs.
fn unescaped(text: &str) -> Cow<'_, str> {
    let begins = |prefix: &str| {
        text.get(..prefix.len())
            .is_some_and(|it| it.eq_ignore_ascii_case(prefix))
    };
    match ["%23!", "%23%21", "srt%3a"].into_iter().any(begins) {
        true => url::decode(text),
        false => text.into(),
    }
}

impl<'a> Parts<'a> {
    const fn new(action: Action, resource: &'a str) -> Self {
        Self {
            action,
            resource,
            query: "",
            user: "",
            secret: "",
        }
    }

    /// `fields` follows `#!:`.
    fn haivision(fields: &'a str) -> Result<Self, BadStreamId> {
        let fields = fields.strip_prefix(':').ok_or(BadStreamId::NoStream)?;
        let pairs = || fields.split(',').filter_map(|it| it.split_once('='));
        // Blackmagic's encoders build the ID themselves, without `r` and `m`.
        let is_blackmagic = pairs().any(|(name, _)| name.trim().starts_with("bmd_"))
            && pairs().all(|(name, _)| name.trim() != "r");
        let action = match is_blackmagic {
            true => Action::Publish,
            false => Action::Play,
        };
        let mut parts = Self::new(action, "");
        for (name, value) in pairs() {
            match (name.trim(), value) {
                ("r", _) => parts.resource = value,
                ("u", _) if is_blackmagic => parts.resource = value,
                ("u", _) => parts.user = value,
                ("s", _) => parts.secret = value,
                ("m", "publish") => parts.action = Action::Publish,
                ("m", "request") => parts.action = Action::Play,
                ("m", _) => return Err(BadStreamId::Mode),
                _ => {}
            }
        }
        Ok(parts)
    }

    /// `rest` follows the action and its colon.
    fn mediamtx(action: Action, rest: &'a str) -> Self {
        let mut fields = rest.splitn(4, ':');
        let mut parts = Self::new(action, fields.next().unwrap_or_default());
        match (fields.next(), fields.next()) {
            (Some(user), Some(secret)) => {
                (parts.user, parts.secret) = (user, secret);
                parts.query = fields.next().unwrap_or_default();
            }
            (query, _) => parts.query = query.unwrap_or_default(),
        }
        parts
    }
}
