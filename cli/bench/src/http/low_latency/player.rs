//! Players that reload their playlist with a blocking request, and wait for the part of its preload hint (RFC 8216bis, 6.2.5.2).
//!
//! All get the same playlist but for their tokens, so only the first one reads it. That keeps them cheaper than any server.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use tokio_rustls::TlsConnector;
use zlib_rs::{InflateConfig, ReturnCode};

use super::{http1, http2};
use crate::stream::{self, FRAME_RATE};
use crate::wall_micros;

/// Microseconds after the end of a part at which players send their next requests. One thread runs all of them, so it would
/// otherwise send for some while the parts of others wait to be read.
const NEXT_REQUESTS: std::ops::Range<u64> = 150_000..400_000;

/// What all players share.
pub(super) struct Audience {
    server: SocketAddr,
    /// With it, they use HTTP/2.
    tls: Option<TlsConnector>,
    next: RefCell<Option<Rc<Next>>>,
    /// Microseconds from the publishing of the frame that ends a part, which is the first one behind it, to its arrival.
    pub(super) delays: RefCell<Vec<u64>>,
    /// Why players have stopped.
    pub(super) lost: RefCell<Vec<io::Error>>,
}

/// The requests that follow from a playlist.
#[derive(Debug, PartialEq, Eq)]
struct Next {
    directives: String,
    /// The name of the part.
    hint: String,
}

/// A part to load, and who gets its content as soon as it has arrived.
pub(super) type Part<'a> = Option<(&'a str, &'a dyn Fn(&[u8]))>;

enum Transport {
    Http1(http1::Client),
    Http2(Box<http2::Client>),
}

impl Audience {
    pub(super) fn new(server: SocketAddr, tls: Option<TlsConnector>) -> Self {
        Self {
            server,
            tls,
            next: RefCell::default(),
            delays: RefCell::default(),
            lost: RefCell::default(),
        }
    }

    /// Plays until a request fails.
    pub(super) async fn watch(self: Rc<Self>, token: String) {
        let Err(why) = self.play(&token).await;
        self.lost.borrow_mut().push(why);
    }

    async fn play(&self, token: &str) -> io::Result<!> {
        let mut transport = match &self.tls {
            None => Transport::Http1(http1::Client::connect(self.server).await?),
            Some(tls) => {
                Transport::Http2(Box::new(http2::Client::connect(self.server, tls).await?))
            }
        };
        let folder = format!("/live/{}/", stream::name(0));
        let index = text(
            transport
                .load(&[&folder, "index.m3u8?token=", token].concat(), None)
                .await?,
        )?;
        let variant = index
            .lines()
            .find(|line| !line.is_empty() && !line.starts_with('#'));
        let variant =
            variant.ok_or_else(|| io::Error::other("the multivariant playlist is empty"))?;
        let (playlist, query) = (
            folder.clone() + variant,
            variant.split_once('?').unwrap_or_default().1,
        );
        let (pause, due) = (
            NEXT_REQUESTS.start + wall_micros() % (NEXT_REQUESTS.end - NEXT_REQUESTS.start),
            Cell::new(0),
        );
        let arrived = |part: &[u8]| {
            let ended = stream::last_stamp(part).unwrap_or_default() + 1_000_000 / FRAME_RATE;
            due.set(ended + pause);
            self.delays
                .borrow_mut()
                .push(wall_micros().saturating_sub(ended));
        };
        let mut asked: Option<Rc<Next>> = None;
        loop {
            let list = match &asked {
                None => transport.load(&playlist, None).await?,
                Some(next) => {
                    let part = [&folder, &*next.hint, "?", query].concat();
                    let reload = [&playlist, &*next.directives].concat();
                    transport.load(&reload, Some((&part, &arrived))).await?
                }
            };
            tokio::time::sleep(Duration::from_micros(
                due.get().saturating_sub(wall_micros()),
            ))
            .await;
            let mut next = self.next.borrow_mut();
            if *next == asked {
                let list = text(list)?;
                *next = Some(Rc::new(Next::of(&list).ok_or_else(|| {
                    io::Error::other(format!("no preload hint in {list}"))
                })?));
            }
            asked.clone_from(&next);
        }
    }
}

impl Transport {
    /// Returns the playlist when both have arrived.
    async fn load(&mut self, playlist: &str, part: Part<'_>) -> io::Result<Vec<u8>> {
        match self {
            Self::Http1(client) => client.load(playlist, part).await,
            Self::Http2(client) => client.load(playlist, part).await,
        }
    }
}

impl Next {
    fn of(playlist: &str) -> Option<Self> {
        let (mut number, mut part, mut hint) = (0_u64, 0, None);
        for (tag, value) in playlist.lines().filter_map(|line| line.split_once(':')) {
            match tag {
                "#EXT-X-MEDIA-SEQUENCE" => number = value.parse().ok()?,
                "#EXTINF" => (number, part) = (number + 1, 0),
                "#EXT-X-PART" => part += 1,
                "#EXT-X-PRELOAD-HINT" => hint = value.split(['"', '?']).nth(1),
                _ => {}
            }
        }
        Some(Self {
            directives: format!("&_HLS_msn={number}&_HLS_part={part}"),
            hint: hint?.to_owned(),
        })
    }
}

/// A playlist, which may have gzip.
fn text(mut body: Vec<u8>) -> io::Result<String> {
    if let ([0x1f, 0x8b, ..], Some(len)) = (&body[..], body.last_chunk()) {
        let mut room = vec![0; u32::from_le_bytes(*len) as usize];
        // 16 demands the header and the checksum of gzip.
        let config = InflateConfig {
            window_bits: 16 + 15,
        };
        if zlib_rs::decompress_slice(&mut room, &body, config).1 != ReturnCode::Ok {
            return Err(io::Error::other("a playlist has invalid gzip"));
        }
        body = room;
    }
    String::from_utf8(body).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_requests_are_for_the_part_behind_the_last_one() {
        let playlist = "#EXT-X-MEDIA-SEQUENCE:7\n#EXT-X-PART:URI=\"a\"\n#EXTINF:2,\nb\n#EXT-X-PART:URI=\"c\"\n\
            #EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"d.m4s?token=t\"\n";
        let next = Next::of(playlist).unwrap();
        assert_eq!(
            [next.directives, next.hint],
            ["&_HLS_msn=8&_HLS_part=1", "d.m4s"]
        );
        assert_eq!(Next::of("#EXTM3U\n"), None);
    }
}
