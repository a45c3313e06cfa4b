//! The estimate of a path whose bandwidth changes, in simulated time.

use std::collections::VecDeque;

use super::*;

/// The timers of a busy server are no more exact.
const STEP_MS: u64 = 5;
const DELAY: Duration = Duration::from_millis(10);
const QUEUE: Duration = Duration::from_millis(400);
const SERVER: ([u8; 4], u16) = ([192, 0, 2, 2], 1935);

struct Path {
    server: Peer,
    viewer: Peer,
    began: Instant,
    ms: u64,
    /// Packets with their times of arrival, to the viewer and to the server.
    flying: [VecDeque<(Instant, Vec<u8>)>; 2],
    estimate: u64,
}

impl Path {
    fn new() -> Self {
        let (began, mut identity) = (Instant::now(), identity());
        identity.is_adaptive = true;
        let (call, offer) = Call::new(Role::Viewer, began).unwrap();
        let (server, answer) = answer(&offer, Role::Viewer, &mut identity).unwrap();
        let viewer = call.accept(&answer.with_candidates(&[]), SERVER.into(), began);
        Self {
            server,
            viewer: viewer.unwrap(),
            began,
            ms: 0,
            flying: Default::default(),
            estimate: 0,
        }
    }

    /// Sends video with `bitrate` for some seconds, and returns the estimate.
    fn run(&mut self, seconds: u64, bitrate: u64, bandwidth: u64) -> u64 {
        for _ in 0..1_000 / STEP_MS * seconds {
            self.ms += STEP_MS;
            let now = self.began + Duration::from_millis(self.ms);
            if self.ms > 1_000 && self.ms.is_multiple_of(40) {
                let unit = vec![0x41; usize::try_from(bitrate / 200).unwrap()];
                let frame = Media {
                    kind: Kind::Video,
                    codec: FourCc(*b"avc1"),
                    ticks: 90 * self.ms,
                    data: [&[0, 0, 1], &unit[..]].concat().into(),
                };
                self.server.send(frame, <[u8]>::to_vec, 0, now);
                self.server.probe_for(2_100_000);
            }
            while let Some((_, packet)) = self.flying[0].pop_front_if(|it| it.0 <= now) {
                (self.viewer).handle_packet(Endpoint::Udp(SERVER.into()), &packet, now);
            }
            while let Some((_, packet)) = self.flying[1].pop_front_if(|it| it.0 <= now) {
                self.server.handle_packet(client(), &packet, now);
            }
            while let Some(output) = self.viewer.poll(now) {
                if let Output::Packet(_, packet) = output {
                    self.flying[1].push_back((now + DELAY, packet));
                }
            }
            while let Some(output) = self.server.poll(now) {
                if let Output::Estimate(estimate) = output {
                    self.estimate = estimate;
                } else if let Output::Packet(_, packet) = output {
                    let free = self.flying[0]
                        .back()
                        .map_or(now, |it| it.0)
                        .max(now + DELAY);
                    let takes = Duration::from_micros(packet.len() as u64 * 8_000_000 / bandwidth);
                    self.flying[0].extend((free < now + QUEUE).then_some((free + takes, packet)));
                }
            }
        }
        self.estimate
    }
}

#[test]
fn the_estimate_falls_with_the_bandwidth_and_a_new_one_finds_it_while_little_is_sent() {
    let mut path = Path::new();
    assert!(path.run(6, 1_300_000, 50_000_000) > 1_800_000);
    assert!(path.run(4, 1_300_000, 900_000) < 1_000_000);
    for (bandwidth, expected) in [(900_000, 0..1_200_000), (50_000_000, 2_500_000..u64::MAX)] {
        path.run(5, 500_000, bandwidth);
        path.server.estimate_anew(path.estimate);
        let estimate = path.run(8, 500_000, bandwidth);
        assert!(expected.contains(&estimate), "{estimate} of {bandwidth}");
    }
}
