//! The fuzz targets `srt` and `srt_stream_id`. They are here so that ordinary tests replay their corpora.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use model::Class;

use crate::connection::Established;
use crate::crypto::{Keys, Random};
use crate::handshake::{CONCLUSION, Latencies, Terms};
use crate::packet::HEADER;
use crate::{
    Caller, Connection, DATAGRAM_MAX, Dial, Heard, KeyLength, Listener, Passphrase, Reason,
    Received, Settings, StreamId,
};

const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9000);
const SOCKET: u32 = 7;
const LIMIT: usize = 16 << 10;

static KEYS: LazyLock<Option<Keys>> = LazyLock::new(|| {
    let passphrase = Passphrase::new("0123456789".into()).ok()?;
    let mut random = Random::new([1; 32]);
    Some(Keys::generate(passphrase, KeyLength::Aes128, &mut random))
});

/// Gives datagrams to a connection, a listener and a caller. The first byte chooses encryption. Each step then has a byte for
/// a pause, a byte for a frame to send, and a datagram with a byte for its length.
///
/// # Panics
/// A machine exceeds a limit, or asks for a timeout in the past.
#[allow(clippy::disallowed_methods, reason = "any instant will do")]
pub fn packets(input: &[u8]) {
    let mut now = Instant::now();
    let Some((mode, mut rest)) = input.split_first() else {
        return;
    };
    let mut connection = connected(KEYS.clone().filter(|_| mode & 1 == 1), now);
    let mut delivered = 0;
    while let Some((&[pause, frame, length], after)) = rest.split_first_chunk() {
        let (datagram, after) = after.split_at(after.len().min(length.into()));
        (rest, now) = (after, now + Duration::from_millis(pause.into()));
        handshake(datagram, now);
        let mut count = |received: Received<'_>| match received {
            Received::Payload(payload) => delivered += payload.len(),
            Received::Gap => {}
        };
        connection.handle(&mut with_word(datagram, 3, SOCKET), now, &mut count);
        let class = [Class::Key, Class::Delta, Class::Audio][usize::from(frame % 3)];
        match frame {
            0 => {}
            255 => connection.finish(now),
            _ => drop(connection.send(&vec![frame; 47 * usize::from(frame)], class, now)),
        }
        connection.handle_timeout(now, &mut count);
        let mut out = Vec::new();
        while let Some(length) = connection.poll_transmit(now, &mut out) {
            assert!((HEADER..=DATAGRAM_MAX).contains(&length));
            assert!(out.len() <= 3 * LIMIT);
        }
        assert!(connection.held() <= LIMIT);
        assert!(connection.poll_timeout().is_none_or(|at| at > now));
    }
    assert!(delivered <= input.len());
}

/// A connection whose sequence numbers wrap after two packets, so that small numbers are near.
fn connected(keys: Option<Keys>, now: Instant) -> Connection {
    let settings = Settings {
        limit: LIMIT,
        key_refresh: 20,
        ..Settings::default()
    };
    let established = Established {
        terms: Terms {
            socket: SOCKET,
            peer_socket: 9,
            first_sequence: 0x7fff_fffe,
            latencies: Latencies::of(&settings),
            mtu: settings.mtu,
            peer_window: 32,
        },
        keys,
        random: Random::new([2; 32]),
        began: now,
        answer: None,
    };
    Connection::new(established, &settings, now)
}

/// Gives a handshake to a listener with the right cookie, and to a caller in each of its states.
fn handshake(datagram: &[u8], now: Instant) {
    let request = with_word(datagram, 3, 0);
    if !crate::is_handshake(&request) {
        return;
    }
    let listener = Listener::new([3; 32], now);
    let request = with_word(&request, 11, listener.cookie(PEER, 0));
    match listener.handle(&request, PEER, now) {
        Heard::Nothing => {}
        Heard::Reply(reply) | Heard::Unsupported { reply, .. } => {
            assert!(reply.len() <= request.len() && !crate::is_handshake(&reply));
        }
        Heard::Call(call) => {
            stream_id(call.stream_id().expose().as_bytes());
            assert!(call.refuse(Reason::FORBIDDEN).len() <= request.len());
            if let Ok(unlocked) = call.unlock(None) {
                let mut connection = call.accept(unlocked, &Settings::default(), [4; 32], now);
                assert!(connection.owns(&request));
                assert!(connection.send(&[0; 3000], Class::Key, now));
                while connection.poll_transmit(now, &mut Vec::new()).is_some() {}
            }
        }
    }
    let mut caller = Caller::new(
        Dial::default(),
        Settings::default(),
        PEER.ip(),
        [5; 32],
        now,
    );
    let answer = with_word(datagram, 3, caller.request.socket);
    drop(caller.handle(&answer, now));
    caller.request.kind = CONCLUSION;
    drop(caller.handle(&answer, now));
}

/// A copy in which a word is replaced, if the datagram is long enough.
fn with_word(datagram: &[u8], at: usize, word: u32) -> Vec<u8> {
    let mut copy = datagram.to_vec();
    if let Some(place) = copy.as_chunks_mut().0.get_mut(at) {
        *place = word.to_be_bytes();
    }
    copy
}

/// Parses and describes a stream ID.
///
/// # Panics
/// The description has more than keywords and punctuation, or a part of the ID is not one line.
pub fn stream_id(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let form = StreamId::form(&text);
    let is_plain = |it: char| it.is_ascii_lowercase() || "#!:,=/?&*…".contains(it);
    assert!(form.len() <= StreamId::MAX_LEN && form.chars().all(is_plain));
    if let Ok(id) = StreamId::parse(&text) {
        let (path, secret) = (id.path.expose(), id.secret.unwrap_or_default());
        assert!(!path.is_empty() && !path.starts_with('/') && !path.contains('?'));
        let user = id.user.unwrap_or_default();
        for part in [path, id.query.expose(), secret.expose(), &user] {
            assert!(!part.contains(char::is_control));
        }
    }
}
