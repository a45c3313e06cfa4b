//! Measures what sending video to many players costs, without sockets: the endpoint of a server,
//! compared with sealing the same datagrams.
//!
//! `cargo run --release -p selvage-rtmfp --example relay -- PLAYERS MILLISECONDS_OF_DISTANCE PICTURES`
//!
//! The functions [`send`] and [`handle_acks`] contain everything that the server does, for
//! `valgrind --tool=callgrind --toggle-collect='relay::*'`.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    clippy::cast_precision_loss,
    reason = "a measurement"
)]

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rtmfp::crypto::identity::{Discriminator, Identity};
use rtmfp::crypto::keying::{Policy, Wish};
use rtmfp::crypto::{FlashSuite, Group, Opener, Sealer, Shape, Verification};
use rtmfp::endpoint::{Config, Endpoint, Event, Output, SessionId};
use rtmfp::flow::{Options, Priority, SendId};
use rtmfp::startup::Cookies;
use selvage_rtmfp as rtmfp;

/// Bytes of a picture: 10 Mbit/s, 30 pictures per second.
const PICTURE: usize = 41_000;
const EVERY: Duration = Duration::from_micros(33_333);

/// Pictures that fill windows and find the length of datagrams, and pictures that are measured.
const WARM_UP: u32 = 100;
const MEASURED: u64 = 600;

/// Datagrams of one system call, and its room.
const BATCH: usize = 64;
const ROOM: usize = 60 * 1024;

/// How long a picture is worth sending.
const LIFE: Duration = Duration::from_secs(2);

struct Player {
    addr: SocketAddr,
    endpoint: Endpoint,
    /// Its session at the server, and the flow of video.
    session: Option<SessionId>,
    flow: Option<SendId>,
    received: usize,
}

/// A datagram on its way, and when it arrives.
struct Sent {
    at: Instant,
    player: usize,
    datagrams: Vec<u8>,
    segment: usize,
}

struct World {
    now: Instant,
    distance: Duration,
    server: Endpoint,
    players: Vec<Player>,
    down: VecDeque<Sent>,
    up: VecDeque<Sent>,
    /// What the server needed.
    spent: [Duration; 2],
    datagrams: usize,
    batches: usize,
    acks: usize,
}

fn main() {
    let mut args = std::env::args().skip(1).filter_map(|arg| arg.parse().ok());
    let players = args.next().unwrap_or(20_u64);
    let distance = Duration::from_millis(args.next().unwrap_or(0));
    let pictures = args.next().unwrap_or(MEASURED);
    let mut world = World::new(players, distance);
    for _ in 0..WARM_UP {
        world.picture();
    }
    world.spent = Default::default();
    (world.datagrams, world.batches, world.acks) = (0, 0, 0);
    let before: usize = world.players.iter().map(|player| player.received).sum();
    for _ in 0..pictures {
        world.picture();
    }
    let bytes = world
        .players
        .iter()
        .map(|player| player.received)
        .sum::<usize>()
        - before;
    let (floor, floors) = floor(bytes / PICTURE);
    let per = |time: Duration, count: usize| time.as_nanos() as f64 / count as f64;
    let count = world.datagrams;
    println!(
        "{count} datagrams in {} batches, {} acknowledgements, {:.1} % delivered",
        world.batches,
        world.acks,
        bytes as f64 / (PICTURE as u64 * players * pictures) as f64 * 100.0
    );
    println!(
        "sending {:.0} ns per datagram, acknowledgements {:.0} ns; sealing alone {:.0} ns",
        per(world.spent[0], count),
        per(world.spent[1], count),
        per(floor, floors),
    );
}

/// Everything that the server does to send: returns one batch, or when to ask again.
#[inline(never)]
fn send(server: &mut Endpoint, now: Instant, buffer: &mut [u8]) -> (Output, usize) {
    let batch = server.poll_batch(now, buffer, BATCH);
    (batch.output, batch.segment)
}

/// Everything that the server does with an acknowledgement.
#[inline(never)]
fn handle_acks(server: &mut Endpoint, from: SocketAddr, datagram: &mut [u8], now: Instant) {
    server.handle_datagram(from, datagram, now);
}

/// Writes a picture to all players.
#[inline(never)]
fn write(server: &mut Endpoint, players: &[Player], picture: &Bytes, now: Instant) {
    for player in players {
        let (Some(session), Some(flow)) = (player.session, player.flow) else {
            continue;
        };
        let head = Bytes::from_static(b"\x09\0\0\0\0");
        let session = server.session_mut(session).unwrap();
        let payload = [head, picture.clone()];
        session
            .write(flow, payload, Priority::Key, Some(now + LIFE), now)
            .unwrap();
    }
}

impl World {
    fn new(players: u64, distance: Duration) -> Self {
        let now = Instant::now();
        let endpoint = |seed: u64| {
            let mut entropy = entropy(seed);
            let groups = &[Group::Modp1024];
            let identity = Identity::ephemeral(groups, true, None, &mut entropy).unwrap();
            let cookies = Cookies::new([7; 32], now);
            let mut config = Config::new(identity);
            let policy = Policy {
                hmac: Wish::Never,
                hmac_len: 16,
                sequence: Wish::Never,
            };
            config.begin = (Group::Modp1024, policy);
            Endpoint::new(config, cookies, Box::new(entropy), now)
        };
        let there = SocketAddr::from(([192, 0, 2, 1], 1935));
        let player = |index: u64| {
            let mut endpoint = endpoint(index + 1);
            let url = Discriminator::server(b"rtmfp://server/live");
            endpoint.open(&url, &[there], now);
            let port = 10_000 + u16::try_from(index).unwrap();
            Player {
                addr: SocketAddr::from(([192, 0, 2, 2], port)),
                endpoint,
                session: None,
                flow: None,
                received: 0,
            }
        };
        let mut world = Self {
            now,
            distance,
            server: endpoint(0),
            players: (0..players).map(player).collect(),
            down: VecDeque::new(),
            up: VecDeque::new(),
            spent: Default::default(),
            datagrams: 0,
            batches: 0,
            acks: 0,
        };
        for player in 0..world.players.len() {
            world.answer(player);
        }
        let until = world.now + Duration::from_secs(1);
        world.run(until);
        world
    }

    /// One picture for everybody, and the time until the next.
    fn picture(&mut self) {
        let picture = Bytes::from(vec![0x55; PICTURE]);
        let begun = Instant::now();
        write(&mut self.server, &self.players, &picture, self.now);
        self.spent[0] += begun.elapsed();
        let until = self.now + EVERY;
        self.run(until);
    }

    fn run(&mut self, until: Instant) {
        loop {
            let due = self.serve();
            let arrival = [self.down.front(), self.up.front()];
            let arrival = arrival.into_iter().flatten().map(|sent| sent.at).min();
            let next = due.into_iter().chain(arrival).min().unwrap_or(until);
            if next >= until {
                self.now = until;
                return;
            }
            self.now = self.now.max(next);
            while let Some(sent) = self.down.pop_front_if(|sent| sent.at <= self.now) {
                self.deliver(sent);
            }
            while let Some(mut sent) = self.up.pop_front_if(|sent| sent.at <= self.now) {
                let from = self.players[sent.player].addr;
                let begun = Instant::now();
                handle_acks(&mut self.server, from, &mut sent.datagrams, self.now);
                self.spent[1] += begun.elapsed();
                self.acks += 1;
            }
        }
    }

    /// Sends what the server has.
    fn serve(&mut self) -> Option<Instant> {
        let mut buffer = vec![0; ROOM];
        loop {
            let begun = Instant::now();
            let (output, segment) = send(&mut self.server, self.now, &mut buffer);
            self.spent[0] += begun.elapsed();
            match output {
                Output::Transmit { to, len } => {
                    self.datagrams += len.div_ceil(segment);
                    self.batches += 1;
                    self.down.push_back(Sent {
                        at: self.now + self.distance / 2,
                        player: usize::from(to.port() - 10_000),
                        datagrams: buffer[..len].to_vec(),
                        segment,
                    });
                }
                Output::Event(Event::Opened { session, far, .. }) => {
                    let options = Options {
                        time_critical: true,
                        ..Options::default()
                    };
                    let player = &mut self.players[usize::from(far.port() - 10_000)];
                    let open = self.server.session_mut(session).unwrap();
                    player.session = Some(session);
                    player.flow = Some(open.open_flow(b"video", options).unwrap());
                }
                Output::Event(_) => {}
                Output::Timeout(due) => return due,
            }
        }
    }

    /// A player reads a batch at once, and acknowledges it.
    fn deliver(&mut self, mut sent: Sent) {
        let there = SocketAddr::from(([192, 0, 2, 1], 1935));
        let player = &mut self.players[sent.player];
        for datagram in sent.datagrams.chunks_mut(sent.segment) {
            player.endpoint.handle_datagram(there, datagram, self.now);
        }
        self.answer(sent.player);
    }

    fn answer(&mut self, index: usize) {
        let player = &mut self.players[index];
        let mut buffer = [0; rtmfp::limits::STARTUP_DATAGRAM_MAX];
        loop {
            match player.endpoint.poll_output(self.now, &mut buffer) {
                Output::Transmit { len, .. } => self.up.push_back(Sent {
                    at: self.now + self.distance / 2,
                    player: index,
                    datagrams: buffer[..len].to_vec(),
                    segment: len,
                }),
                Output::Event(Event::Session { event, .. }) => {
                    if let rtmfp::session::Event::Message { message, .. } = event {
                        player.received += message.bytes.len().min(PICTURE);
                    }
                }
                Output::Event(_) => {}
                Output::Timeout(_) => return,
            }
        }
    }
}

/// Seals the datagrams of as many pictures, and returns their number.
fn floor(pictures: usize) -> (Duration, usize) {
    const PIECE: usize = 1120;
    const HEADER: usize = 20;
    let keys = (&[1; 16], &[2; 32]);
    let seals = Sealer::new(keys.0, keys.1, Verification::CHECKSUM);
    let opens = Opener::new(keys.0, keys.1, Verification::CHECKSUM);
    let mut suite = FlashSuite::new(seals, opens);
    let picture = vec![0x55; PICTURE];
    let mut buffer = vec![0; ROOM];
    let skip = 4;
    let stride = skip + suite.sealed_len(0, HEADER + PIECE);
    let begun = Instant::now();
    let mut count = 0;
    for _ in 0..pictures {
        let mut plain = Vec::with_capacity(BATCH);
        for (index, piece) in picture.chunks(PIECE).enumerate() {
            let at = index * stride + skip + suite.head_len_ahead(index) + HEADER;
            buffer[at..at + piece.len()].copy_from_slice(piece);
            plain.push(HEADER + piece.len());
        }
        let shape = Shape { stride, skip };
        suite.seal_row(&mut buffer, shape, &plain).unwrap();
        count += plain.len();
    }
    (begun.elapsed(), count)
}

fn entropy(seed: u64) -> impl FnMut(&mut [u8]) + Send {
    let mut state = seed;
    move |out: &mut [u8]| {
        for byte in out {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            *byte = (state >> 56) as u8;
        }
    }
}
