//! The options in an SRT URL, which have the names and units of FFmpeg, and the pace of guesses at a listener's passphrase.
//!
//! Unknown options are refused: a listener with a misspelt passphrase would accept every encoder.

mod succession;

use std::net::IpAddr;
use std::time::{Duration, Instant};

use model::{Secret, url};
use srt::{Dial, KeyLength, Passphrase, Settings, StreamId};

pub use self::succession::{Newcomer, Succession};

/// The most bytes that a connection holds: 3 s of latency at 40 Mbit/s.
const HELD_MAX: usize = 16 << 20;

/// Longer times in options are cut to this.
const TIME_MAX: Duration = Duration::from_secs(3_600);

/// A listener ignores an address for this long after a wrong passphrase. Callers repeat their handshake after 250 ms.
const GUESS_PAUSE: Duration = Duration::from_millis(200);

/// The addresses that a listener ignores at a time. With that many, it checks no passphrase at all.
const GUESSERS_MAX: usize = 16;

/// What an SRT URL asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// For the connection.
    pub settings: Settings,
    /// The passphrases to try; none for a connection without encryption. A passphrase with `%` escapes has two: FFmpeg 9
    /// decodes the escapes, and FFmpeg 5.1 does not.
    pub passphrases: Vec<Passphrase>,
    /// `pbkeylen`.
    pub key_length: Option<KeyLength>,
    /// `timeout`: a source has failed if it sends no payload for this long.
    pub read_timeout: Option<Duration>,
    /// `ipttl`.
    pub hops: Option<u32>,
    /// `iptos`.
    pub traffic_class: Option<u32>,
    /// `ipv6only`.
    pub is_ipv6_only: Option<bool>,
    stream_id: Secret,
    connect_timeout: Duration,
}

/// The query of an SRT URL.
#[derive(Clone, Copy)]
struct Query<'a>(&'a str);

impl<'a> Query<'a> {
    fn of(rest: &'a str) -> Self {
        Self(url::split_query(rest).1)
    }

    /// The value of the first of these options that the URL has.
    fn text(self, names: &[&'a str]) -> Option<&'a str> {
        (names.iter()).find_map(|name| url::values(self.0, name).next())
    }

    /// Like FFmpeg 5.1, this ignores text after the digits. A negative number stands for the default.
    fn number<T: std::str::FromStr>(self, names: &[&'a str]) -> Option<T> {
        let mut digits = self.text(names)?.split(|it: char| !it.is_ascii_digit());
        digits.next()?.parse().ok()
    }

    fn flag(self, name: &'a str) -> Option<bool> {
        match self.text(&[name])? {
            "true" | "yes" | "on" => Some(true),
            "false" | "no" | "off" => Some(false),
            _ => self.number::<u64>(&[name]).map(|it| it != 0),
        }
    }

    fn micros(self, names: &[&'a str]) -> Option<Duration> {
        let time = self.number(names).map(Duration::from_micros);
        time.map(|it| it.min(TIME_MAX))
    }
}

/// Whether the options in `rest`, which follows the port, ask for something that only libsrt does.
pub(crate) fn needs_ffmpeg(rest: &str) -> bool {
    let query = Query::of(rest);
    let is_off = |name| query.flag(name) == Some(false);
    let is_not_live = |name| (query.text(&[name])).is_some_and(|it| !["live", "0"].contains(&it));
    query.text(&["mode"]) == Some("rendezvous")
        || ["transtype", "smoother"].into_iter().any(is_not_live)
        || ["messageapi", "tlpktdrop", "tsbpd"].into_iter().any(is_off)
        || is_off("enforced_encryption") && query.text(&["passphrase"]).is_some()
}

impl Options {
    /// Reads the options in `rest`, which follows the port. `key` is the stream ID unless it is empty. `fill` replaces the
    /// placeholders in a value.
    pub(crate) fn parse(
        rest: &str,
        key: &str,
        fill: &dyn Fn(&str) -> String,
    ) -> Result<Self, &'static str> {
        let query = Query::of(rest);
        let mode = query.text(&["mode"]).unwrap_or("caller");
        if !["caller", "listener", "rendezvous"].contains(&mode) {
            return Err("mode=caller, mode=listener or mode=rendezvous");
        }
        let stream_id = match (query.text(&["srt_streamid", "streamid"]), key) {
            (written, "") => fill(&url::decode_form(written.unwrap_or_default())),
            (None, _) if mode == "caller" && !needs_ffmpeg(rest) => fill(key),
            _ => return Err("a key only for a caller without streamid: the key is the stream ID"),
        };
        if stream_id.len() > StreamId::MAX_LEN {
            return Err("a stream ID of at most 512 bytes");
        }
        let key_length = query.number(&["pbkeylen"]).filter(|it| *it != 0);
        let key_length =
            key_length.map(|it| KeyLength::of_bytes(it).ok_or("pbkeylen=16, 24 or 32"));
        let connect_timeout = query.number(&["connect_timeout"]);
        let connect_timeout =
            connect_timeout.map_or(Dial::default().timeout, Duration::from_millis);
        Ok(Self {
            settings: settings(query),
            passphrases: passphrases(query, fill)?,
            key_length: key_length.transpose()?,
            read_timeout: query.micros(&["timeout"]).filter(|it| !it.is_zero()),
            hops: query.number(&["ipttl"]),
            traffic_class: query.number(&["iptos"]),
            is_ipv6_only: query.flag("ipv6only"),
            stream_id: stream_id.into(),
            connect_timeout: connect_timeout.min(TIME_MAX),
        })
    }

    /// The calls to make, one for each passphrase. The next one follows if the listener says that a passphrase is wrong.
    #[must_use]
    pub fn dials(&self) -> Vec<Dial> {
        let dial = |at: usize| Dial {
            stream_id: self.stream_id.clone(),
            passphrase: self.passphrases.get(at).cloned(),
            key_length: self.key_length.unwrap_or_default(),
            timeout: self.connect_timeout,
        };
        (0..self.passphrases.len().max(1)).map(dial).collect()
    }
}

fn settings(query: Query<'_>) -> Settings {
    let usual = Settings::default();
    let latency = |own| query.micros(&[own, "tsbpddelay", "latency"]);
    let positive = |names| query.number(names).filter(|it: &u32| *it > 0);
    Settings {
        receive_latency: latency("rcvlatency").unwrap_or(usual.receive_latency),
        send_latency: latency("peerlatency").unwrap_or(usual.send_latency),
        limit: HELD_MAX,
        mtu: positive(&["mss"]).unwrap_or(usual.mtu),
        payload_size: positive(&["payload_size", "pkt_size"])
            .map_or(usual.payload_size, |it| it as usize),
        key_refresh: positive(&["kmrefreshrate"]).map_or(usual.key_refresh, u64::from),
        ..usual
    }
}

fn passphrases(
    query: Query<'_>,
    fill: &dyn Fn(&str) -> String,
) -> Result<Vec<Passphrase>, &'static str> {
    let Some(written) = query.text(&["passphrase"]) else {
        return Ok(Vec::new());
    };
    let spellings = [url::decode_form(written), written.replace('+', " ")];
    let valid = (spellings.iter()).filter_map(|it| Passphrase::new(fill(it).into()).ok());
    let mut all: Vec<_> = valid.collect();
    all.dedup();
    match all.is_empty() {
        true => Err("a passphrase of 10 to 80 bytes"),
        false => Ok(all),
    }
}

/// Escapes the characters of a stream's name that would begin another field of a stream ID. Viewers choose the names of
/// pulls on demand.
pub(crate) fn escape_name(name: &str) -> String {
    let escape = |it: char| match ",:=?&#".contains(it) {
        true => format!("%{:02X}", u32::from(it)),
        false => it.to_string(),
    };
    name.chars().map(escape).collect()
}

/// The callers whose passphrase a listener has just refused. Each check costs a key derivation, and is a guess.
#[derive(Debug, Default)]
pub struct Guesses(Vec<(IpAddr, Instant)>);

impl Guesses {
    /// Whether the listener may check the passphrase of a caller now.
    pub fn allows(&mut self, caller: IpAddr, now: Instant) -> bool {
        self.0.retain(|(_, at)| now < *at + GUESS_PAUSE);
        self.0.len() < GUESSERS_MAX && self.0.iter().all(|(address, _)| *address != caller)
    }

    /// Records a wrong passphrase of a caller that [`Self::allows`] has let through.
    pub fn add(&mut self, caller: IpAddr, now: Instant) {
        self.0.push((caller, now));
    }
}

/// Each option, with what is expected of a URL that has probably misspelt it. The messages are constants because an unknown
/// name may be the end of a passphrase that contains `&`.
macro_rules! options {
    ($($name:ident)*) => {
        &[$((
            stringify!($name),
            concat!("only SRT options that FFmpeg knows; did you mean `", stringify!($name), "`?"),
        )),*]
    };
}

/// The options of FFmpeg 5.1 to 8.0. These options are accepted and have no effect: `ffs`, `rcvbuf`, `sndbuf`, `recv_buffer_size`,
/// `send_buffer_size`, `snddropdelay`, `maxbw`, `inputbw`, `oheadbw`, `nakreport`, `lossmaxttl`, `kmpreannounce`, `listen_timeout`,
/// `linger` and `minversion`.
const OPTIONS: &[(&str, &str)] = options!(
    passphrase connect_timeout enforced_encryption ffs inputbw iptos ipttl ipv6only kmpreannounce kmrefreshrate latency
    linger listen_timeout lossmaxttl maxbw messageapi minversion mode mss nakreport oheadbw payload_size pbkeylen
    peerlatency pkt_size rcvbuf rcvlatency recv_buffer_size send_buffer_size smoother sndbuf snddropdelay srt_streamid
    streamid timeout tlpktdrop transtype tsbpd tsbpddelay
);

const UNKNOWN: &str = "only SRT options that FFmpeg knows, such as mode, passphrase, streamid and latency, and no & in a value";

const UNPROTECTED: &str = "&passphrase=… with 10 to 80 characters, and no enforced_encryption=0: otherwise anybody could publish at this listener";

const MISPLACED: &str =
    "SRT options after one ?, with & between them, such as ?mode=listener&passphrase=…";

/// Checks the login of an SRT URL, and everything after its port, and the key beside it.
pub(crate) fn check(login: &str, rest: &str, key: &str) -> Result<(), &'static str> {
    if !login.is_empty() {
        return Err("no user and password, which SRT does not have: use ?passphrase=…");
    }
    let (path, query) = url::split_query(rest);
    if path.contains('=') {
        return Err(MISPLACED);
    }
    let is_listener = url::values(query, "mode").any(|mode| mode == "listener");
    for (name, value) in url::pairs(query) {
        if !OPTIONS.iter().any(|(known, _)| *known == name) {
            return Err(probable(name));
        }
        let has_other_option = match name {
            "passphrase" if value.is_empty() => return Err("a passphrase that is not empty"),
            "passphrase" => false,
            // A stream ID has a syntax of its own, with `=`.
            "streamid" | "srt_streamid" => is_listener && value.contains("passphrase="),
            _ => value.contains('='),
        };
        if has_other_option {
            return Err(MISPLACED);
        }
    }
    let options = Options::parse(rest, key, &str::to_owned)?;
    // A listener ignores stream IDs, so only its passphrase keeps strangers off the air.
    let mut enforced = url::values(query, "enforced_encryption");
    let is_enforced = enforced.all(|value| ["1", "true"].contains(&value));
    if is_listener && (options.passphrases.is_empty() || !is_enforced) {
        return Err(UNPROTECTED);
    }
    Ok(())
}

fn probable(name: &str) -> &'static str {
    let name = url::decode(name).to_ascii_lowercase();
    let is_credential = ["pass", "pwd", "psk", "secret", "token"]
        .iter()
        .any(|it| name.contains(it));
    let name = match is_credential || name == "key" {
        true => "passphrase",
        false => &name,
    };
    let distances = OPTIONS
        .iter()
        .map(|(known, message)| (strsim::osa_distance(name, known), *message));
    let near = distances.filter(|(distance, _)| *distance <= 2).min();
    near.map_or(UNKNOWN, |(_, message)| message)
}
