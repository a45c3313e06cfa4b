//! Frames of many packets on their way to a viewer, in simulated time.

use super::*;

const SERVER: ([u8; 4], u16) = ([192, 0, 2, 2], 1935);

/// Sends one frame of each length, and returns the lengths that the viewer has got. One of `lost_every` large packets is lost.
fn lengths_at_viewer(lengths: &[usize], lost_every: usize) -> Vec<usize> {
    let began = Instant::now();
    let (call, offer) = Call::new(Role::Viewer, began).unwrap();
    let (mut server, answer) = answer(&offer, Role::Viewer, &mut identity()).unwrap();
    let viewer = call.accept(&answer.with_candidates(&[]), SERVER.into(), began);
    let (mut viewer, mut got, mut large) = (viewer.unwrap(), Vec::new(), 0);
    let mut lengths = lengths.iter();
    for ms in (0..4_000).step_by(10) {
        let now = began + Duration::from_millis(ms);
        if ms >= 1_000
            && ms % 200 == 0
            && let Some(length) = lengths.next()
        {
            let frame = Media {
                kind: Kind::Video,
                codec: H264,
                ticks: 90 * ms,
                data: vec![0x41; *length].into(),
            };
            server.send(frame, |unit| [&[0, 0, 1], unit].concat(), 0, now);
        }
        while let Some(output) = server.poll(now) {
            let Output::Packet(_, packet) = output else {
                continue;
            };
            let is_large = ms >= 1_000 && packet.len() > 1_000;
            large += usize::from(is_large);
            if !is_large || large % lost_every != 0 {
                viewer.handle_packet(Endpoint::Udp(SERVER.into()), &packet, now);
            }
        }
        while let Some(output) = viewer.poll(now) {
            if let Output::Packet(_, packet) = output {
                server.handle_packet(client(), &packet, now);
            } else if let Output::Media { media, .. } = output {
                // The viewer's start code has four bytes.
                got.push(media.data.len() - 4);
            }
        }
    }
    got
}

#[test]
fn frames_of_any_number_of_packets_arrive_whole_and_in_order() {
    let lengths = [10, 17_000, 18_000, 35_000, 36_000, 300_000, 10];
    assert_eq!(lengths_at_viewer(&lengths, usize::MAX), lengths);
}

#[test]
fn lost_packets_of_large_frames_are_sent_again() {
    let lengths = [10, 80_000, 80_000, 80_000, 10];
    assert_eq!(lengths_at_viewer(&lengths, 20), lengths);
}
