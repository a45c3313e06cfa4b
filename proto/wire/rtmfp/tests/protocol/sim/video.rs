//! Video over paths with losses or too little bandwidth: frames that arrive can be decoded.

use std::collections::VecDeque;
use std::time::Duration;

use selvage_rtmfp::flow::{Options, Priority};
use selvage_rtmfp::session::{Config, Event, Refused};

use super::network::{Impairment, Network, Side};

/// Milliseconds between frames.
const STEP_MS: u64 = 40;

/// Frames from one key frame to the next.
const KEY_EVERY: u64 = 25;

/// Bytes of a frame. A key frame has four times as many. Together 1.5 Mbit/s.
const PICTURE: usize = 6_600;

/// The result.
#[derive(Clone, Copy, Debug, Default)]
struct Shown {
    arrived: u64,
    /// Frames that arrived with all frames they depend on.
    decodable: u64,
    /// The longest time between writing a frame and its arrival.
    latest_ms: u64,
    /// The maximum of bytes in flight.
    window: u64,
}

/// Sends frames in real time, with deadlines like an edge's.
fn show(impairment: Impairment, pictures: u64, seed: u64) -> Shown {
    let config = Config {
        queue_max: 1 << 20,
        ..Config::default()
    };
    let mut network = Network::new(impairment, &config, seed);
    let options = Options {
        association: None,
        time_critical: true,
    };
    let server = network.end(Side::Responder);
    let flow = server.open_flow(b"video", options).unwrap();
    server.carry_pictures(flow);
    let (mut shown, mut before) = (Shown::default(), None);
    let (mut number, mut waiting) = (0, VecDeque::new());
    let end = network.start + Duration::from_millis(pictures * STEP_MS + 6000);
    while network.now < end {
        while number < pictures && network.elapsed_ms() >= number * STEP_MS {
            waiting.push_back(number);
            number += 1;
        }
        while let Some(next) = waiting.front().copied() {
            let now = network.now;
            let is_key = next % KEY_EVERY == 0;
            let (priority, life, len) = if is_key {
                (Priority::Key, 5, PICTURE * 4)
            } else {
                (Priority::Delta, 2, PICTURE)
            };
            let mut picture = next.to_be_bytes().to_vec();
            picture.resize(len, 0x5a);
            let deadline = Some(now + Duration::from_secs(life));
            let server = network.end(Side::Responder);
            if !is_key && server.awaits_key(flow) {
                waiting.pop_front();
                continue;
            }
            match server.write(flow, picture, priority, deadline, now) {
                Ok(_) => waiting.pop_front(),
                Err(Refused::Full) => break,
                Err(other) => panic!("{other}"),
            };
        }
        let due = network.start + Duration::from_millis(number * STEP_MS);
        let until = if number < pictures { due } else { end };
        for (side, event) in network.step(until) {
            let Event::Message { message, .. } = event else {
                continue;
            };
            assert_eq!(side, Side::Initiator);
            let came = u64::from_be_bytes(*message.bytes.first_chunk().unwrap());
            shown.arrived += 1;
            let late = network.elapsed_ms() - came * STEP_MS;
            shown.latest_ms = shown.latest_ms.max(late);
            let follows = came % KEY_EVERY == 0 || before.is_some_and(|last| last + 1 == came);
            before = follows.then_some(came);
            shown.decodable += u64::from(follows);
        }
        let (_, outstanding) = network.end(Side::Responder).in_flight();
        shown.window = shown.window.max(outstanding);
    }
    shown
}

#[test]
fn one_per_cent_loss_costs_no_frame_on_any_path() {
    for round_trip in [50, 100, 200, 400] {
        let impairment = Impairment {
            loss_per_mille: 10,
            delay_ms: round_trip / 2,
            ..Impairment::default()
        };
        for seed in 1..4 {
            let shown = show(impairment, 850, seed);
            println!("{round_trip} ms, seed {seed}: {shown:?}");
            assert_eq!(shown.decodable, shown.arrived);
            // On the longest path, the window is still too small in the first seconds.
            let least = if round_trip > 200 { 765 } else { 850 };
            assert!(shown.decodable >= least, "{round_trip} ms: {shown:?}");
        }
    }
}

#[test]
fn a_path_slower_than_the_video_drops_whole_groups_of_pictures() {
    for (rate, loss_per_mille) in [(150, 0), (100, 0), (100, 10), (60, 0)] {
        let impairment = Impairment {
            loss_per_mille,
            delay_ms: 20,
            bottleneck: Some((rate, 64_000)),
            ..Impairment::default()
        };
        let shown = show(impairment, 850, 1);
        println!("{rate} kB/s, {loss_per_mille} of 1000 lost: {shown:?}");
        // A frame that was abandoned in flight may still arrive.
        assert!(shown.decodable + 3 >= shown.arrived);
        // The bandwidth's share of the 190 kB per second of video.
        let most = 850 * rate / 190;
        assert!(shown.decodable >= most * 3 / 4, "{rate} kB/s: {shown:?}");
    }
}

#[test]
fn video_passes_a_small_mtu() {
    for (longest, batch_ms) in [
        (500, None),
        (700, None),
        (1020, None),
        (1020, Some(10)),
        (1100, Some(20)),
    ] {
        let impairment = Impairment {
            delay_ms: 10,
            longest: Some(longest),
            batch_ms,
            ..Impairment::default()
        };
        let shown = show(impairment, 300, 1);
        println!("{longest} bytes: {shown:?}");
        assert_eq!(shown.decodable, 300);
    }
}
