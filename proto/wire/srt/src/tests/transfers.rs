//! Streams over impaired networks.

use std::time::Duration;

use model::Class;
use proptest::prelude::*;

use super::network::{CALLER, LISTENER, Network, Path, Plan};
use super::{ms, passphrase, seeded};
use crate::packet::{Stamp, control, data, put};
use crate::{Closed, Dial, KeyLength, Received, Settings};

fn plan(path: Path, latency: u64) -> Plan {
    Plan {
        path,
        settings: Settings::with_latency(ms(latency)),
        ..Plan::default()
    }
}

fn clean() -> Path {
    Path {
        delay: ms(10),
        ..Path::default()
    }
}

fn encrypted(mut plan: Plan, key_length: KeyLength, key_refresh: u64) -> Plan {
    plan.dial = Dial {
        passphrase: Some(passphrase("0123456789")),
        key_length,
        ..Dial::default()
    };
    plan.settings.key_refresh = key_refresh;
    plan
}

#[test]
fn a_clean_path_needs_no_buffer_no_timer_and_few_acks() {
    let mut network = Network::connect(plan(clean(), 120));
    network.stream(CALLER, 20, 12_000);
    let receiver = &network.ends[LISTENER];
    assert_eq!((receiver.most_held, receiver.timeouts), (0, 0));
    assert!(
        receiver.headers.len() <= 20 * 6,
        "{}",
        receiver.headers.len()
    );
    // Nothing waits for the latency.
    network.assert_whole(CALLER);
    network.run(ms(500));
    assert_eq!(network.connection(CALLER).held(), 0);
    for end in [CALLER, LISTENER] {
        let stats = network.connection(end).stats();
        assert_eq!((stats.lost, stats.dropped), (0, 0));
        assert_eq!(stats.round_trip.unwrap().as_millis(), 20);
    }
}

#[test]
fn a_payload_in_order_is_not_copied() {
    let mut network = Network::connect(plan(clean(), 120));
    let (now, mut datagram) = (network.now(CALLER), Vec::new());
    let sender = network.connection(CALLER);
    assert!(sender.send(&[1; 188], Class::Key, now));
    sender.poll_transmit(now, &mut datagram).unwrap();
    let (place, mut delivered) = (datagram[16..].as_ptr(), None);
    (network.connection(LISTENER)).handle(&mut datagram, now, |it| match it {
        Received::Payload(payload) => delivered = Some(payload.as_ptr()),
        Received::Gap => {}
    });
    assert_eq!(delivered, Some(place));
}

#[test]
fn five_percent_of_loss_each_way_at_100_ms_is_repaired_with_few_repetitions() {
    for seed in 0..8 {
        let from = [CALLER, LISTENER][usize::from(seed % 2 == 1)];
        let mut network = Network::connect(Plan {
            seed,
            ..plan(Path::lossy(), 1000)
        });
        network.stream(from, 20, 10_000);
        network.finish(from);
        network.assert_whole(from);
        let stats = network.connection(1 - from).stats();
        assert!((4..=6).contains(&(100 * stats.lost).div_ceil(stats.packets)));
        assert_eq!((stats.repaired, stats.dropped), (stats.lost, 0));
        let repeated = network.ends[from].count(None) as u64 - stats.packets;
        assert!(repeated < stats.lost * 5 / 4, "{repeated} for {stats:?}");
        let naks = network.ends[1 - from].count(Some(control::NAK)) as u64;
        assert!(naks < stats.lost * 5 / 4, "{naks} for {stats:?}");
    }
}

#[test]
fn an_outage_within_the_latency_loses_nothing_and_a_longer_one_is_one_gap() {
    for (latency, outage, gaps) in [(3000, 1500, 0), (120, 3000, 1)] {
        let path = Path {
            outage: ms(10_000)..ms(10_000 + outage),
            ..clean()
        };
        let mut network = Network::connect(plan(path, latency));
        network.stream(CALLER, 20, 10_000);
        network.finish(CALLER);
        network.assert_in_order(CALLER);
        assert_eq!(network.ends[LISTENER].gaps.len(), gaps);
        let requests = network.ends[CALLER].count(Some(control::DROP_REQUEST));
        assert_eq!(requests, gaps);
        let [sent, got] = [CALLER, LISTENER].map(|end| network.connection(end).stats());
        assert_eq!(got.packets + got.dropped, sent.packets);
        assert_eq!(got.lost, got.repaired + got.dropped);
        assert_eq!(network.connection(LISTENER).closed(), Some(Closed::ByPeer));
    }
}

#[test]
fn a_gap_is_given_up_after_the_latency_and_reported_once_in_a_round_trip() {
    let path = Path {
        delay: ms(50),
        outage: ms(3000)..ms(3040),
        ..Path::default()
    };
    let mut network = Network::connect(plan(path, 1000));
    network.censored.insert(control::NAK, usize::MAX);
    network.run(ms(1010) - network.age);
    network.stream(CALLER, 3, 2000);
    // The first packet after the gap has arrived at 3.1 s.
    network.run(ms(4095) - network.age);
    assert!(network.ends[LISTENER].gaps.is_empty());
    network.run(ms(10));
    assert_eq!(network.ends[LISTENER].gaps.len(), 1);
    assert_eq!(network.connection(LISTENER).held(), 0);
    assert!((8..=10).contains(&network.ends[LISTENER].count(Some(control::NAK))));
}

#[test]
fn a_long_gap_is_reported_again_only_when_its_repair_can_have_passed_a_queue() {
    let naks = |outage: u64| {
        let path = Path {
            outage: ms(3000)..ms(3000 + outage),
            ..clean()
        };
        let mut network = Network::connect(plan(path, 1200));
        network.censored.insert(control::NAK, usize::MAX);
        network.stream(CALLER, 6, 10_000);
        network.ends[LISTENER].count(Some(control::NAK))
    };
    let [short, long] = [40, 400].map(naks);
    assert!(short > 15 && (6..=7).contains(&long), "{short}, {long}");
}

#[test]
fn sequence_numbers_and_timestamps_wrap_under_loss_and_drift() {
    let mut network = Network::connect(Plan {
        first_sequence: Some(0x7fff_ff00),
        drift: 1000,
        ..encrypted(plan(clean(), 1000), KeyLength::Aes128, 1 << 24)
    });
    network.stream(CALLER, 1, 2000);
    // Keep-alives bridge the time until 5 s before the caller's timestamps wrap. Its clock is then 4 s ahead.
    network.run(Duration::from_micros(1 << 32).div_f64(1.001) - ms(5000) - network.age);
    network.plan.path = Path::lossy();
    network.stream(CALLER, 12, 2000);
    network.finish(CALLER);
    network.assert_whole(CALLER);
    let data = network.ends[CALLER].headers.iter();
    let is_new = |it: &&crate::packet::Header| it.info & data::RETRANSMITTED == 0;
    let data: Vec<_> = (data.filter(|it| it.control().is_none()).filter(is_new)).collect();
    assert!(data.windows(2).any(|it| it[1].first < it[0].first));
    assert!(data.windows(2).any(|it| it[1].timestamp < it[0].timestamp));
}

#[test]
fn keys_change_in_both_directions_under_loss() {
    let lengths = [KeyLength::Aes128, KeyLength::Aes192, KeyLength::Aes256];
    for (seed, length) in (0..).zip(lengths) {
        let mut network = Network::connect(Plan {
            seed,
            ..encrypted(plan(Path::lossy(), 1000), length, 100)
        });
        network.censored.insert(control::KEY_REQUEST, 2);
        network.censored.insert(control::KEY_RESPONSE, 2);
        for _ in 0..200 {
            assert!(network.send(CALLER, 3000, Class::Key));
            assert!(network.send(LISTENER, 3000, Class::Key));
            network.run(ms(40));
        }
        assert!(network.key_changes(CALLER) >= 3 && network.key_changes(LISTENER) >= 3);
        // Only a further packet reveals the loss of the last one.
        network.plan.path.loss_percent = 0;
        for from in [CALLER, LISTENER] {
            assert!(network.send(from, 400, Class::Audio));
        }
        network.run(ms(1000));
        network.assert_whole(CALLER);
        network.assert_whole(LISTENER);
    }
}

#[test]
fn a_silent_peer_times_out_and_an_idle_one_does_not() {
    let path = Path {
        outage: ms(30_000)..ms(60_000),
        ..clean()
    };
    let mut network = Network::connect(plan(path, 120));
    network.run(ms(33_900));
    assert_eq!(network.connection(LISTENER).closed(), None);
    network.run(ms(1200));
    for end in [CALLER, LISTENER] {
        assert_eq!(network.connection(end).closed(), Some(Closed::TimedOut));
        assert_eq!(network.connection(end).poll_timeout(), None);
    }
}

#[test]
fn a_full_sender_drops_whole_frames_up_to_a_key_frame() {
    let mut network = Network::connect(plan(clean(), 120));
    network.connection(CALLER).set_limit(50_000);
    assert!(network.send(CALLER, 30_000, Class::Key));
    assert!(!network.send(CALLER, 30_000, Class::Delta));
    network.run(ms(500));
    assert!(!network.send(CALLER, 400, Class::Delta));
    assert!(network.send(CALLER, 400, Class::Audio));
    assert!(network.send(CALLER, 30_000, Class::Key));
    assert!(network.send(CALLER, 400, Class::Delta));
    network.finish(CALLER);
    network.assert_whole(CALLER);
    assert_eq!(network.connection(CALLER).stats().dropped_frames, 2);
}

#[test]
fn a_full_receiver_gives_up_early() {
    let mut network = Network::connect(plan(Path::lossy(), 5000));
    network.connection(LISTENER).set_limit(20_000);
    network.stream(CALLER, 5, 10_000);
    network.assert_in_order(CALLER);
    assert!((10_000..=20_000).contains(&network.ends[LISTENER].most_held));
    assert!(!network.ends[LISTENER].gaps.is_empty());
}

/// Gives the caller a control packet, and returns the count of data packets that it then sends within 20 ms.
fn tell(network: &mut Network, kind: u32, body: &[u32]) -> usize {
    let (socket, mut datagram) = (network.ends[LISTENER].headers[0].socket, Vec::new());
    Stamp::new(Duration::ZERO, socket).control(kind, 1, &mut datagram);
    put(&mut datagram, body);
    let (now, before) = (network.now(CALLER), network.ends[CALLER].count(None));
    (network.connection(CALLER)).handle(&mut datagram, now, |_| {});
    network.run(ms(20));
    network.ends[CALLER].count(None) - before
}

/// A network on which the caller hears only what the test [tells](tell) it.
fn scripted() -> Network {
    let mut network = Network::connect(Plan {
        first_sequence: Some(0),
        ..plan(clean(), 3000)
    });
    network.plan.path.loss_percent = 100;
    network
}

#[test]
fn a_flood_of_naks_gets_at_most_a_quarter_of_the_stream() {
    let mut network = scripted();
    assert!(network.send(CALLER, 1316 * 1000, Class::Key));
    network.run(ms(100));
    assert_eq!(tell(&mut network, control::NAK, &[5, 5, 5]), 1);
    assert_eq!(tell(&mut network, control::NAK, &[5]), 0);
    let all = [0x8000_0000, 0x3fff_ffff].repeat(100);
    let repeated: usize = (0..100)
        .map(|_| tell(&mut network, control::NAK, &all))
        .sum();
    assert!((250..=300).contains(&repeated), "{repeated}");
}

#[test]
fn the_sender_stays_within_the_window_of_the_peer() {
    let mut network = scripted();
    tell(&mut network, control::ACK, &[0, 20_000, 1000, 0]);
    assert!(network.send(CALLER, 1316 * 10, Class::Key));
    assert_eq!(tell(&mut network, control::ACK, &[0, 20_000, 1000, 4]), 4);
    assert_eq!(tell(&mut network, control::ACK, &[9, 20_000, 1000, 99]), 0);
    assert_eq!(tell(&mut network, control::ACK, &[4, 20_000, 1000, 0]), 0);
    network.run(ms(3100));
    assert!(!network.send(CALLER, 400, Class::Audio));
    assert_eq!(tell(&mut network, control::ACK, &[4, 20_000, 1000, 99]), 6);
}

#[test]
fn a_sequence_number_far_ahead_costs_one_packet_at_most() {
    let mut network = scripted();
    let (socket, now) = (
        network.ends[LISTENER].headers[0].socket,
        network.now(CALLER),
    );
    for (number, held) in [(0x3000_0000, 0..1), (100_000, 100..300)] {
        let mut datagram = Vec::new();
        Stamp::new(Duration::ZERO, socket).data(number, data::SOLO | 1, &mut datagram);
        datagram.extend([0; 100]);
        let connection = network.connection(CALLER);
        connection.handle(&mut datagram, now, |_| panic!("it is not in order"));
        assert!(held.contains(&connection.held()));
    }
}

proptest! {
    #![proptest_config(seeded(40))]

    #[test]
    fn bytes_arrive_once_and_in_order_on_any_path(
        seed in 0..1000u64,
        (delay, jitter, latency) in (0..150u64, 0..80u64, 20..1500u64),
        (loss_percent, duplicate_percent, outage) in (0..25u64, 0..20u64, 0..2000u64),
        before_wrap in 0..600u32,
    ) {
        let mut network = Network::connect(Plan {
            seed,
            first_sequence: Some(0x7fff_ffff - before_wrap),
            ..plan(clean(), latency)
        });
        let (delay, jitter, outage) = (ms(delay), ms(jitter), ms(2000)..ms(2000 + outage));
        network.plan.path = Path { delay, jitter, loss_percent, duplicate_percent, outage };
        network.stream(CALLER, 6, 4000);
        network.finish(CALLER);
        network.assert_in_order(CALLER);
        let stats = network.connection(LISTENER).stats();
        prop_assert_eq!(stats.lost, stats.repaired + stats.dropped);
        prop_assert!(stats.packets > 200 && network.connection(LISTENER).held() == 0);
    }

    #[test]
    fn reordering_and_duplicates_lose_nothing(seed in 0..1000u64, jitter in 1..100u64) {
        let path = Path { jitter: ms(jitter), duplicate_percent: 10, ..clean() };
        let mut network = Network::connect(Plan { seed, ..plan(path, 120) });
        network.stream(LISTENER, 2, 4000);
        network.finish(LISTENER);
        network.assert_whole(LISTENER);
    }
}
