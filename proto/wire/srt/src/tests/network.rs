//! Two machines with a seeded network between them. Time moves only to the next arrival or timeout.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use model::Class;

use super::{address, ms, start};
use crate::packet::{Header, control};
use crate::{Caller, Connection, Dial, Heard, Listener, Received, Settings};

pub(super) const CALLER: usize = 0;
pub(super) const LISTENER: usize = 1;

/// The impairments of both directions.
#[derive(Clone, Debug, Default)]
pub(super) struct Path {
    pub(super) delay: Duration,
    /// Each datagram is delayed by up to this much more, which reorders them.
    pub(super) jitter: Duration,
    pub(super) loss_percent: u64,
    pub(super) duplicate_percent: u64,
    /// Nothing passes between these times since the start.
    pub(super) outage: Range<Duration>,
}

impl Path {
    pub(super) fn lossy() -> Self {
        Self {
            delay: ms(50),
            loss_percent: 5,
            ..Self::default()
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Plan {
    pub(super) path: Path,
    pub(super) seed: u64,
    pub(super) settings: Settings,
    pub(super) dial: Dial,
    pub(super) first_sequence: Option<u32>,
    /// The clock of the caller gains this many microseconds in a second.
    pub(super) drift: u32,
}

#[derive(Default)]
pub(super) struct End {
    connection: Option<Connection>,
    /// The bytes that `send` has accepted.
    pub(super) sent: Vec<u8>,
    pub(super) received: Vec<u8>,
    /// The offsets in `received` at which bytes are missing.
    pub(super) gaps: Vec<usize>,
    /// The headers of its datagrams.
    pub(super) headers: Vec<Header>,
    pub(super) timeouts: usize,
    pub(super) most_held: usize,
}

impl End {
    pub(super) fn count(&self, kind: Option<u32>) -> usize {
        let headers = self.headers.iter();
        headers.filter(|it| it.control() == kind).count()
    }
}

pub(super) struct Network {
    pub(super) plan: Plan,
    pub(super) ends: [End; 2],
    caller: Caller,
    listener: Listener,
    began: Instant,
    pub(super) age: Duration,
    /// By time of arrival and order of sending: the receiving end, and the datagram.
    flying: BTreeMap<(Duration, u64), (usize, Vec<u8>)>,
    /// The next this many control packets of a type are lost.
    pub(super) censored: BTreeMap<u32, usize>,
    drawn: u64,
    frames: u32,
}

impl Network {
    pub(super) fn connect(plan: Plan) -> Self {
        let began = start();
        let (dial, settings) = (plan.dial.clone(), plan.settings.clone());
        let seed = [plan.seed.to_le_bytes()[0]; 32];
        let mut caller = Caller::new(dial, settings, address().ip(), seed, began);
        if let Some(first) = plan.first_sequence {
            caller.request.first_sequence = first;
        }
        let mut network = Self {
            plan,
            ends: Default::default(),
            caller,
            listener: Listener::new([7; 32], began),
            began,
            age: Duration::ZERO,
            flying: BTreeMap::new(),
            censored: BTreeMap::new(),
            drawn: 0,
            frames: 0,
        };
        while network.ends[CALLER].connection.is_none() {
            network.run(ms(10));
        }
        network
    }

    pub(super) fn connection(&mut self, end: usize) -> &mut Connection {
        self.ends[end].connection.as_mut().unwrap()
    }

    /// SplitMix64.
    fn draw(&mut self, below: u64) -> u64 {
        self.drawn += 1;
        let mut x = (self.plan.seed << 32 | self.drawn).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        x = (x ^ x >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ x >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (x ^ x >> 31) % below
    }

    fn speed(&self, end: usize) -> f64 {
        1.0 + f64::from(if end == CALLER { self.plan.drift } else { 0 }) / 1e6
    }

    pub(super) fn now(&self, end: usize) -> Instant {
        self.began + self.age.mul_f64(self.speed(end))
    }

    fn post(&mut self, from: usize, datagram: &[u8]) {
        let header = Header::parse(datagram).unwrap();
        self.ends[from].headers.push(header);
        let censored = header.control().and_then(|it| self.censored.get_mut(&it));
        if let Some(left @ 1..) = censored {
            *left -= 1;
            return;
        }
        let path = self.plan.path.clone();
        for _ in 0..=u8::from(self.draw(100) < path.duplicate_percent) {
            let jitter = path.jitter * u32::try_from(self.draw(1001)).unwrap() / 1000;
            if self.draw(100) >= path.loss_percent && !path.outage.contains(&self.age) {
                let key = (self.age + path.delay + jitter, self.drawn);
                self.flying.insert(key, (1 - from, datagram.to_vec()));
            }
        }
    }

    fn transmit(&mut self, from: usize) {
        let now = self.now(from);
        loop {
            let (end, mut out) = (&mut self.ends[from], Vec::new());
            let length = match &mut end.connection {
                Some(connection) => {
                    end.most_held = end.most_held.max(connection.held());
                    connection.poll_transmit(now, &mut out)
                }
                None if from == CALLER => self.caller.poll_transmit(now, &mut out).unwrap(),
                None => None,
            };
            match length {
                Some(_) => self.post(from, &out),
                None => return,
            }
        }
    }

    /// Gives a datagram or a timeout to an end.
    fn wake(&mut self, to: usize, datagram: Option<Vec<u8>>) {
        let (now, end) = (self.now(to), &mut self.ends[to]);
        let deliver = |received: Received<'_>| match received {
            Received::Payload(payload) => end.received.extend_from_slice(payload),
            Received::Gap => end.gaps.push(end.received.len()),
        };
        match (&mut end.connection, datagram) {
            (Some(connection), Some(mut it)) => connection.handle(&mut it, now, deliver),
            (Some(connection), None) => {
                end.timeouts += 1;
                connection.handle_timeout(now, deliver);
            }
            (None, Some(it)) if to == CALLER => {
                end.connection = self.caller.handle(&it, now).unwrap();
            }
            (None, Some(it)) => match self.listener.handle(&it, address(), now) {
                Heard::Reply(reply) => self.post(to, &reply),
                Heard::Call(call) => {
                    let unlocked = call.unlock(self.plan.dial.passphrase.as_ref()).unwrap();
                    end.connection = Some(call.accept(unlocked, &self.plan.settings, [8; 32], now));
                }
                Heard::Nothing | Heard::Unsupported { .. } => panic!("the call is not heard"),
            },
            (None, None) => {}
        }
        self.transmit(to);
    }

    fn timeout(&self, end: usize) -> Option<(Duration, usize)> {
        let at = match &self.ends[end].connection {
            Some(connection) => connection.poll_timeout()?,
            None if end == CALLER => self.caller.poll_timeout(),
            None => return None,
        };
        let age = (at - self.began).div_f64(self.speed(end)) + Duration::from_micros(1);
        Some((age, end))
    }

    pub(super) fn run(&mut self, time: Duration) {
        let until = self.age + time;
        loop {
            let timeouts = [CALLER, LISTENER].map(|end| self.timeout(end));
            let first = timeouts.into_iter().flatten().min();
            let timeout = first.filter(|(at, _)| *at <= until);
            let limit = timeout.map_or(until, |(at, _)| at);
            if let Some(first) = self.flying.first_entry().filter(|it| it.key().0 <= limit) {
                self.age = self.age.max(first.key().0);
                let (to, datagram) = first.remove();
                self.wake(to, Some(datagram));
            } else if let Some((at, end)) = timeout {
                self.age = self.age.max(at);
                self.wake(end, None);
            } else {
                self.age = until;
                return;
            }
        }
    }

    /// Sends a frame of `size` bytes, each word of which is the number of the frame.
    pub(super) fn send(&mut self, from: usize, size: usize, class: Class) -> bool {
        self.frames += 1;
        let (frame, now) = (self.frames.to_be_bytes().repeat(size / 4), self.now(from));
        let is_queued = self.connection(from).send(&frame, class, now);
        if is_queued {
            self.ends[from].sent.extend(frame);
        }
        self.transmit(from);
        is_queued
    }

    /// Sends 25 frames a second of `size` bytes. Every 50th is a key frame of eight times the size.
    pub(super) fn stream(&mut self, from: usize, seconds: u32, size: usize) {
        for number in 0..25 * seconds {
            match number % 50 {
                0 => self.send(from, 8 * size, Class::Key),
                _ => self.send(from, size, Class::Delta),
            };
            self.run(ms(40));
        }
    }

    /// Ends the connection in order.
    pub(super) fn finish(&mut self, from: usize) {
        let now = self.now(from);
        self.connection(from).finish(now);
        self.run(ms(20_000));
    }

    #[track_caller]
    pub(super) fn assert_whole(&self, from: usize) {
        let (sender, receiver) = (&self.ends[from], &self.ends[1 - from]);
        assert_eq!(receiver.gaps, [0; 0], "seed {}", self.plan.seed);
        assert_eq!(receiver.received.len(), sender.sent.len());
        assert!(!sender.sent.is_empty() && receiver.received == sender.sent);
    }

    /// Checks that the receiver has the sender's bytes in order, and that it has named each place where some are missing.
    #[track_caller]
    pub(super) fn assert_in_order(&self, from: usize) {
        let (sender, receiver) = (&self.ends[from], &self.ends[1 - from]);
        let (mut rest, mut at) = (&sender.sent[..], 0);
        let length = receiver.received.len();
        for (gaps_before, &end) in receiver.gaps.iter().chain([&length]).enumerate() {
            let run = &receiver.received[at..end];
            while gaps_before > 0 && !rest.starts_with(run) {
                rest = &rest[4..];
            }
            (rest, at) = (rest.strip_prefix(run).unwrap(), end);
        }
    }

    pub(super) fn key_changes(&self, from: usize) -> usize {
        let data = self.ends[from].headers.iter();
        let mut keys: Vec<_> = (data.filter(|it| it.control().is_none()))
            .map(|it| it.info >> 27 & 3)
            .collect();
        keys.dedup();
        assert!(self.ends[from].count(Some(control::KEY_REQUEST)) >= keys.len() - 1);
        keys.len() - 1
    }
}
