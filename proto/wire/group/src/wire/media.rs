//! Messages of streams.

use std::time::Duration;

use bytes::Bytes;
use rtmfp::option::{Opt, OptionList};
use rtmfp::vlu;
use rtmfp::wire::Reader;

use super::build::Build;
use crate::limits::{FRAGMENT_ID_MAX, MAP_BYTES_MAX, STREAM_NAME_MAX};

const ANNOUNCE: u8 = 0x21;
const MAP: u8 = 0x22;
const PUSH: u8 = 0x23;
const PULL: u8 = 0x2b;

/// Further fragments of the message follow.
const MORE: u8 = 0x10;
/// The first fragment of a message.
const FIRST: u8 = 0x20;

/// A message about a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Control {
    /// The sender has the stream, or wants it.
    Announce(Announce),
    /// The stream ends with this fragment.
    End(u64),
    /// Which fragments the sender has.
    Map(Map),
    /// Send new fragments whose ID modulo 8 is a bit of this mask, and no others.
    Push(u8),
    /// Send this fragment.
    Pull(u64),
}

/// A publish of a stream, and how it is passed on. All members repeat what its publisher says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announce {
    /// The stream's name.
    pub name: String,
    /// Random bytes of this publish.
    pub key: [u8; 32],
    /// Maps are sent to all neighbours, not to one after the other (`multicastAvailabilitySendToAll`).
    pub sends_to_all: bool,
    /// How long fragments may be missing (`multicastWindowDuration`).
    pub window: Duration,
    /// How often maps are sent (`multicastAvailabilityUpdatePeriod`).
    pub update: Duration,
    /// How long a fragment may come by itself before it is requested (`multicastFetchPeriod`).
    pub fetch: Duration,
    /// The password for publishing. Only members with this crate are sent it.
    pub authorization: Option<Bytes>,
}

const NAME: u64 = 0x00;
const KEY: u64 = 0x01;
/// Always sent.
const UNKNOWN: u64 = 0x02;
const WINDOW: u64 = 0x03;
/// Always 300,000.
const IDLE: u64 = 0x04;
const UPDATE: u64 = 0x05;
const SENDS_TO_ALL: u64 = 0x06;
const FETCH: u64 = 0x07;
const AUTHORIZATION: u64 = 0x5e1f;

/// Shorter messages with the type of an announcement end a stream.
const ANNOUNCE_LEN_MIN: usize = 0x24;

impl Announce {
    /// Encodes it.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut message = Build::new(ANNOUNCE, 70 + self.name.len())
            .option(NAME, self.name.as_bytes())
            .option(KEY, &self.key)
            .option(UNKNOWN, &[]);
        if self.sends_to_all {
            message = message.option(SENDS_TO_ALL, &[]);
        }
        message = message
            .number(WINDOW, millis(self.window))
            .number(IDLE, 300_000)
            .number(UPDATE, millis(self.update))
            .number(FETCH, millis(self.fetch));
        if let Some(password) = &self.authorization {
            message = message.option(AUTHORIZATION, password);
        }
        message.finish()
    }

    fn parse(options: &[u8]) -> Option<Self> {
        let (mut name, mut key) = (None, None);
        let mut announce = Self {
            name: String::new(),
            key: [0; 32],
            sends_to_all: false,
            window: Duration::from_secs(8),
            update: Duration::from_millis(100),
            fetch: Duration::from_millis(2500),
            authorization: None,
        };
        for Opt { kind, value } in OptionList::parse_all(options)? {
            let time = || vlu::parse(value).map(|(millis, _)| Duration::from_millis(millis));
            match kind {
                NAME if value.len() <= STREAM_NAME_MAX => {
                    name = String::from_utf8(value.to_vec()).ok();
                }
                KEY => key = value.try_into().ok(),
                SENDS_TO_ALL => announce.sends_to_all = true,
                WINDOW => announce.window = time()?,
                UPDATE => announce.update = time()?,
                FETCH => announce.fetch = time()?,
                AUTHORIZATION => announce.authorization = Some(Bytes::copy_from_slice(value)),
                _ => {}
            }
        }
        (announce.name, announce.key) = (name?, key?);
        Some(announce)
    }
}

/// Which fragments a member has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Map {
    /// The newest fragment.
    pub last: u64,
    /// Bit `k`, from the lowest one of the first byte on, is the fragment `last - 1 - k`.
    pub before: Bytes,
}

impl Map {
    /// Whether the member has a fragment.
    #[must_use]
    pub fn has(&self, fragment: u64) -> bool {
        let Some(behind) = self.last.checked_sub(fragment) else {
            return false;
        };
        let Some(bit) = behind.checked_sub(1) else {
            return true;
        };
        let byte = usize::try_from(bit / 8)
            .ok()
            .and_then(|at| self.before.get(at));
        byte.is_some_and(|byte| byte >> (bit % 8) & 1 == 1)
    }

    /// The oldest fragment that the member has.
    #[must_use]
    pub fn oldest(&self) -> u64 {
        let last = self.before.iter().rposition(|byte| *byte != 0);
        let Some((at, byte)) = last.and_then(|at| Some((at, self.before.get(at)?))) else {
            return self.last;
        };
        let bit = 8 * at as u64 + u64::from(7 - byte.leading_zeros().min(7));
        self.last.saturating_sub(1 + bit)
    }

    /// Makes the map of these fragments, the newest first.
    #[must_use]
    pub fn of(fragments: impl IntoIterator<Item = u64>) -> Option<Self> {
        let mut fragments = fragments.into_iter();
        let last = fragments.next()?;
        let mut before = Vec::new();
        for fragment in fragments {
            let bit = last.checked_sub(fragment)?.checked_sub(1)?;
            let at = usize::try_from(bit / 8)
                .ok()
                .filter(|at| *at < MAP_BYTES_MAX)?;
            if before.len() <= at {
                before.resize(at + 1, 0_u8);
            }
            before[at] |= 1 << (bit % 8);
        }
        let before = before.into();
        Some(Self { last, before })
    }
}

impl Control {
    /// Encodes the message.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Announce(announce) => announce.encode(),
            Self::End(last) => Build::new(ANNOUNCE, 10).vlu(*last).finish(),
            Self::Map(map) => Build::new(MAP, 10 + map.before.len())
                .vlu(map.last)
                .bytes(&map.before)
                .finish(),
            Self::Push(mask) => Bytes::copy_from_slice(&[PUSH, *mask]),
            Self::Pull(fragment) => Build::new(PULL, 10).vlu(*fragment).finish(),
        }
    }

    /// Parses a message. `None` if it is malformed or unknown.
    #[must_use]
    pub fn parse(message: &Bytes) -> Option<Self> {
        let (kind, rest) = message.split_first()?;
        let mut reader = Reader::new(rest);
        Some(match *kind {
            ANNOUNCE if message.len() < ANNOUNCE_LEN_MIN => Self::End(fragment_id(&mut reader)?),
            ANNOUNCE => Self::Announce(Announce::parse(rest)?),
            MAP => {
                let last = fragment_id(&mut reader)?;
                let before = reader.rest();
                let before = &before[..before.len().min(MAP_BYTES_MAX)];
                let before = message.slice_ref(before);
                Self::Map(Map { last, before })
            }
            PUSH => Self::Push(reader.u8()?),
            PULL => Self::Pull(fragment_id(&mut reader)?),
            _ => return None,
        })
    }
}

/// Reads the number of a fragment. `None` if it is truncated, or above [`FRAGMENT_ID_MAX`].
pub(super) fn fragment_id(reader: &mut Reader<'_>) -> Option<u64> {
    reader.vlu().filter(|id| *id <= FRAGMENT_ID_MAX)
}

/// A part of an RTMP message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fragment {
    /// Its number in the stream.
    pub id: u64,
    /// The type and time of the message, in its first fragment.
    pub head: Option<(u8, u32)>,
    /// How many fragments of the message follow.
    pub left: u8,
    /// The payload.
    pub payload: Bytes,
}

/// The types of messages that are sent in groups.
const KINDS: [u8; 6] = [8, 9, 0x0f, 0x11, 0x12, 0x14];

impl Fragment {
    /// Encodes it.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let more = if self.left > 0 { MORE } else { 0 };
        let first = self.head.map_or(0, |_| FIRST);
        let mut message = Build::new(first | more, 16 + self.payload.len()).vlu(self.id);
        if self.left > 0 {
            message = message.u8(self.left);
        }
        if let Some((kind, time)) = self.head {
            message = message.u8(kind).u32(time);
        }
        message.bytes(&self.payload).finish()
    }

    /// Parses it. `None` if it is malformed.
    #[must_use]
    pub fn parse(message: &Bytes) -> Option<Self> {
        let mut reader = Reader::new(message);
        let marker = reader.u8()?;
        if marker & !(FIRST | MORE) != 0 {
            return None;
        }
        let id = fragment_id(&mut reader)?;
        let mut left = 0;
        if marker & MORE != 0 {
            left = reader.u8()?;
        }
        let mut head = None;
        if marker & FIRST != 0 {
            let kind = match reader.rest().first() {
                // Some members leave out how many fragments follow.
                Some(kind) if marker & MORE != 0 && !KINDS.contains(kind) => {
                    std::mem::replace(&mut left, 1)
                }
                _ => reader.u8()?,
            };
            head = Some((kind, reader.u32()?));
        }
        Some(Self {
            id,
            head,
            left: if marker & MORE == 0 { 0 } else { left.max(1) },
            payload: message.slice_ref(reader.rest()),
        })
    }
}

#[cfg(test)]
mod tests;
