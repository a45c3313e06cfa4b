//! Hostile senders of datagrams. Viewers by both protocols are not disturbed, new clients are
//! served, memory remains bounded, and a host with a forged address receives no more than was
//! sent in its name.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rtmfp::chunk::{Ack, AckForm, Chunk, ForwardedHello, Fragment, UserData};
use rtmfp::crypto::identity::Discriminator;
use rtmfp::wire::Writer;
use selvage_cluster_tests::lab::datagrams::Datagrams;
use selvage_cluster_tests::lab::raw::{Message, kind};
use selvage_cluster_tests::lab::strangers::{Mangler, Stranger, Wish, hello, startup};
use selvage_cluster_tests::lab::{Arena, Cadence, SOON, tier, until};

/// A viewer of the stream by RTMFP during the whole test.
struct Watcher {
    stop: Arc<AtomicBool>,
    messages: Arc<AtomicUsize>,
    /// Returns the longest time between two messages.
    thread: JoinHandle<Duration>,
}

impl Watcher {
    fn start(edge: SocketAddr) -> Self {
        let mut player = Datagrams::connect(edge, "live").unwrap();
        let stream = player.create_stream().unwrap();
        let code = player.ask(stream, "play", "bystander").unwrap();
        assert_eq!(code, "NetStream.Play.Start");
        player.read_media().unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let messages = Arc::new(AtomicUsize::new(0));
        let (stopped, count) = (stop.clone(), messages.clone());
        let thread = std::thread::spawn(move || {
            let (mut longest, mut last) = (Duration::ZERO, Instant::now());
            while !stopped.load(Ordering::Relaxed) {
                player.read_media().unwrap();
                longest = longest.max(last.elapsed());
                last = Instant::now();
                count.fetch_add(1, Ordering::Relaxed);
            }
            longest
        });
        Self {
            stop,
            messages,
            thread,
        }
    }

    /// Checks that it still receives media. Returns the longest time between two messages.
    fn was_undisturbed(self) -> Duration {
        let count = || self.messages.load(Ordering::Relaxed);
        let before = count();
        until("the viewer receives more", SOON, || {
            assert!(!self.thread.is_finished(), "its session has ended");
            count() > before + 25
        });
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

/// Checks that a new client can connect and play.
fn a_newcomer_is_served(edge: SocketAddr) {
    let mut client = Datagrams::connect(edge, "live").unwrap();
    client.create_stream().unwrap();
}

#[test]
fn hellos_from_many_addresses_neither_cost_memory_nor_block_other_clients() {
    flood_with_hellos(400);
}

/// Sends about ten thousand hellos per second, in rounds of 10 ms. Returns the longest pause of a viewer.
fn flood_with_hellos(rounds: usize) -> Duration {
    let mut arena = Arena::open();
    let edge = arena.rtmfp();
    let watcher = Watcher::start(edge);
    let strangers: Vec<_> = (2..=120)
        .map(|host| Stranger::new(host, edge).unwrap())
        .collect();
    let hello = hello();
    let mut sent = 0;
    let newcomer = std::thread::spawn(move || a_newcomer_is_served(edge));
    let (mut answers, mut bytes) = (0, 0);
    let mut cadence = Cadence::every(Duration::from_millis(10));
    for _ in 0..rounds {
        for stranger in &strangers {
            stranger.send(&hello).unwrap();
            sent += 1;
            let (count, len) = stranger.heard();
            answers += count;
            bytes += len;
        }
        cadence.tick();
    }
    newcomer.join().unwrap();
    a_newcomer_is_served(edge);
    for (count, len) in strangers.iter().map(Stranger::heard) {
        answers += count;
        bytes += len;
    }
    println!(
        "{sent} hellos of {} bytes, {answers} answers of {} bytes heard",
        hello.len(),
        bytes / answers.max(1)
    );
    assert!((1..=sent).contains(&answers));
    // A cookie, a certificate, and headers.
    assert!(bytes <= answers * 200, "{bytes}");
    let pause = watcher.was_undisturbed();
    arena.is_unharmed();
    pause
}

#[test]
fn forged_and_random_datagrams_get_no_response() {
    let mut arena = Arena::open();
    let edge = arena.rtmfp();
    let watcher = Watcher::start(edge);
    let stranger = Stranger::new(2, edge).unwrap();
    let wish = Wish::new(&stranger.certificate().unwrap());
    let forged = wish.keying(&[9; 64], 77);
    let fingerprint = Discriminator::canonical(&[3; 32]);
    let for_nobody = startup(&Chunk::InitiatorHello(rtmfp::chunk::InitiatorHello {
        discriminator: &fingerprint,
        tag: &[1; 16],
    }));
    let mut cadence = Cadence::every(Duration::from_millis(4));
    for round in 0..2000_usize {
        stranger.send(&forged).unwrap();
        stranger.send(&for_nobody).unwrap();
        stranger.send(&forged[..round % forged.len()]).unwrap();
        let mut flipped = hello();
        let bit = round % (flipped.len() * 8);
        flipped[bit / 8] ^= 1 << (bit % 8);
        stranger.send(&flipped).unwrap();
        stranger
            .send(&vec![round.to_le_bytes()[0]; round % 1400])
            .unwrap();
        if round % 20 == 0 {
            cadence.tick();
        }
    }
    a_newcomer_is_served(edge);
    assert_eq!(stranger.heard(), (0, 0));
    watcher.was_undisturbed();
    arena.is_unharmed();
}

#[test]
fn many_half_open_sessions_do_not_block_other_clients() {
    let mut arena = Arena::open();
    let edge = arena.rtmfp();
    let watcher = Watcher::start(edge);
    let first = Stranger::new(2, edge).unwrap();
    let wish = Wish::new(&first.certificate().unwrap());
    let mut agreed = 0;
    for number in 0..600_u32 {
        let host = u8::try_from(2 + number % 7).unwrap();
        let stranger = Stranger::new(host, edge).unwrap();
        agreed += usize::from(stranger.half_open(&wish, number + 1).unwrap());
    }
    println!("{agreed} sessions half open");
    assert!(agreed >= 500);
    a_newcomer_is_served(edge);
    watcher.was_undisturbed();
    arena.is_unharmed();
}

#[test]
fn a_session_survives_truncated_changed_and_repeated_packets() {
    let mut arena = Arena::open();
    let edge = arena.rtmfp();
    let watcher = Watcher::start(edge);
    let mangler = Mangler::new(edge, |datagram| {
        let at = datagram
            .iter()
            .map(|byte| usize::from(*byte))
            .sum::<usize>();
        let mut changed = datagram.to_vec();
        changed[at % datagram.len()] ^= 1 << (at % 8);
        let cut = datagram[..at % datagram.len()].to_vec();
        vec![changed, cut, datagram.to_vec()]
    });
    let mangler = mangler.unwrap();
    let mut client = Datagrams::connect(mangler.addr, "live").unwrap();
    let stream = client.create_stream().unwrap();
    let code = client.ask(stream, "play", "bystander").unwrap();
    assert_eq!(code, "NetStream.Play.Start");
    let mut last: Option<Message> = None;
    for _ in 0..200 {
        let message = client.read_media().unwrap();
        if message.kind != kind::VIDEO {
            continue;
        }
        if let Some(last) = last {
            // The configuration has the timestamp of the frame after it.
            assert!(last.time <= message.time, "out of order");
            assert_ne!(last.body, message.body, "twice");
        }
        last = Some(message);
    }
    drop(mangler);
    watcher.was_undisturbed();
    arena.is_unharmed();
}

#[test]
fn a_client_that_breaks_the_rules_of_flows_affects_no_other() {
    let mut arena = Arena::open();
    let edge = arena.rtmfp();
    let watcher = Watcher::start(edge);
    let victim = Stranger::new(9, edge).unwrap();
    let mut client = Datagrams::connect(edge, "live").unwrap();
    client.create_stream().unwrap();
    let metadata = [5, 0, b'T', b'C', 4, 1];
    let options = rtmfp::option::OptionList::parse_all(&metadata);
    let data = vec![0; 900];
    let fragment = |flow, sequence| {
        Chunk::UserData(UserData {
            flow,
            sequence,
            forward: 0,
            fragment: Fragment::Middle,
            abandoned: false,
            last: false,
            options,
            data: &data,
        })
    };
    let reply = rtmfp::address::Address {
        at: victim.address(),
        origin: rtmfp::address::Origin::Observed,
    };
    let forwarded = Discriminator::server(b"rtmfp://edge/live");
    let (begun, mut answers) = (Instant::now(), 0);
    for number in 1..3000_u64 {
        answers += victim.heard().0;
        let beyond = [0xff; 40];
        for chunk in [
            // Flows without end, every other fragment missing, unbounded numbers.
            fragment(1000 + number, 1),
            fragment(900, number * 2),
            fragment(901, u64::MAX - number * 2),
            // Acknowledgements of data that was never sent, and windows of any size.
            Chunk::Ack(Ack {
                flow: number % 9,
                buffer_blocks: u64::MAX >> (number % 64),
                cumulative: u64::MAX - number,
                form: AckForm::Bitmap,
                beyond: &beyond,
            }),
            Chunk::BufferProbe { flow: number },
            Chunk::FlowException {
                flow: 4000 + number,
                code: number,
            },
            // A response to another host.
            Chunk::ForwardedHello(ForwardedHello {
                discriminator: &forwarded,
                reply,
                tag: &[1; 16],
            }),
        ] {
            let mut buffer = [0; 1100];
            let mut out = Writer::new(&mut buffer);
            chunk.write(&mut out).unwrap();
            // The session may have ended, which is a valid reaction.
            client.send_chunk(out.written());
        }
    }
    a_newcomer_is_served(edge);
    answers += victim.heard().0;
    // A hundred per second, and as many at the start.
    let most = 100 * (2 + usize::try_from(begun.elapsed().as_secs()).unwrap());
    println!("{answers} of {most} answers to one who never asked");
    assert!(answers <= most);
    watcher.was_undisturbed();
    arena.is_unharmed();
}

mod timed {
    use super::*;

    #[test]
    fn a_viewer_does_not_pause_during_a_flood_of_hellos() {
        tier::within(
            "a pause of a viewer",
            Duration::from_secs(1),
            flood_with_hellos(150),
        );
    }
}
