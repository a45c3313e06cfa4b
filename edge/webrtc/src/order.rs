//! Orders RTP packets for UDP segmentation offload.
//!
//! One system call takes packets of one length, and a shorter last one. `str0m` alternates between video and audio, so a video frame with two
//! audio packets takes three calls. It takes two if one audio packet ends the full video packets, and the other goes with the short one.

use crate::Endpoint;

/// More packets keep their order, so that audio does not wait for a whole key frame on a slow path.
const PACKETS_MAX: usize = 32;

/// Reorders the packets that leave together, if all are RTP for one UDP address. The packets of each SSRC keep their order.
pub fn order_for_offload(packets: &mut [(Endpoint, Vec<u8>)]) {
    let Some(&(to @ Endpoint::Udp(_), _)) = packets.first() else {
        return;
    };
    if packets.len() > PACKETS_MAX || packets.iter().any(|it| it.0 != to || ssrc(&it.1).is_none()) {
        return;
    }
    // The length of the packets in the open call.
    let mut segment = None;
    for next in 0..packets.len() {
        let rest = &mut packets[next..];
        let chosen = choose(rest, segment);
        let length = rest[chosen].1.len();
        segment = segment.is_none_or(|it| it <= length).then_some(length);
        rest[..=chosen].rotate_right(1);
    }
}

/// The index of the next packet: the first one, or the first one of another SSRC.
fn choose(rest: &[(Endpoint, Vec<u8>)], segment: Option<usize>) -> usize {
    let source = |index: usize| ssrc(&rest[index].1);
    let length = |index: usize| rest[index].1.len();
    let first = source(0);
    if Some(length(0)) == segment {
        return 0;
    }
    let Some(other) = (1..rest.len()).find(|it| source(*it) != first) else {
        return 0;
    };
    let rank = |index| match segment {
        Some(segment) if length(index) == segment => (2, 0),
        // The SSRC with more packets left ends the call, so that the remaining ones can go in pairs.
        Some(segment) if length(index) < segment => (
            1,
            (0..rest.len())
                .filter(|it| source(*it) == source(index))
                .count(),
        ),
        Some(_) | None => (0, length(index)),
    };
    if rank(other) > rank(0) { other } else { 0 }
}

/// `None` for STUN, DTLS and RTCP (RFC 7983, 7; RFC 5761, 4).
pub(crate) fn ssrc(packet: &[u8]) -> Option<[u8; 4]> {
    match *packet.first_chunk::<12>()? {
        [128..=191, ..192 | 224.., .., a, b, c, d] => Some([a, b, c, d]),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Orders packets, each given as its SSRC and its length. SSRC 0 stands for RTCP.
    fn ordered(packets: &[(u8, usize)]) -> Vec<(u8, usize)> {
        let packet = |&(source, length): &(u8, usize)| {
            let mut bytes = vec![source; length];
            bytes[..2].copy_from_slice(&[128, if source == 0 { 200 } else { 96 }]);
            (Endpoint::Udp(([192, 0, 2, 1], 9).into()), bytes)
        };
        let mut packets: Vec<_> = packets.iter().map(packet).collect();
        order_for_offload(&mut packets);
        packets.iter().map(|(_, it)| (it[8], it.len())).collect()
    }

    #[test]
    fn a_video_frame_with_two_audio_packets_takes_two_calls() {
        let (full, first, second) = ((1, 1_190), (2, 330), (2, 333));
        let sent = |last| ordered(&[first, full, second, full, last]);
        assert_eq!(sent((1, 900)), [full, full, first, (1, 900), second]);
        assert_eq!(sent((1, 90)), [full, full, first, second, (1, 90)]);
    }

    proptest! {
        #[test]
        fn the_packets_of_each_source_keep_their_order(packets in prop::collection::vec((0_u8..4, 12_usize..16), 0..12)) {
            let sent = ordered(&packets);
            for source in 0..4 {
                let is_its = |it: &&(u8, usize)| it.0 == source;
                prop_assert!(sent.iter().filter(is_its).eq(packets.iter().filter(is_its)));
            }
            prop_assert!(sent == packets || packets.iter().all(|it| it.0 > 0));
        }
    }
}
