mod estimate;
mod frames;
mod lines;
mod pacing;

use model::Secret;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use str0m::ice::{StunMessage, TransId};

use super::*;
use crate::Call;
use crate::crypto::PROVIDER;
use crate::{Role, stun};

const PASSWORD: &str = "abcdefghijkmnpqrstuvwxyz23";

const OFFER: &str = "v=0
o=- 1 2 IN IP4 127.0.0.1
s=-
t=0 0
a=group:BUNDLE 0 1
m=video 9 UDP/TLS/RTP/SAVPF 96 102 103
c=IN IP4 0.0.0.0
a=ice-ufrag:user
a=ice-pwd:0123456789012345678901
a=fingerprint:sha-256 00:01:02:03:04:05:06:07:08:09:0A:0B:0C:0D:0E:0F:10:11:12:13:14:15:16:17:18:19:1A:1B:1C:1D:1E:1F
a=candidate:1 1 udp 1 0f7c.local 5000 typ host
a=setup:actpass
a=mid:0
a=sendrecv
a=rtcp-mux
a=rtpmap:96 VP8/90000
a=rtpmap:102 H264/90000
a=fmtp:102 packetization-mode=1;profile-level-id=42e01f
a=rtpmap:103 rtx/90000
a=fmtp:103 apt=102
m=audio 9 UDP/TLS/RTP/SAVPF 111
c=IN IP4 0.0.0.0
a=mid:1
a=sendrecv
a=rtcp-mux
a=rtpmap:111 opus/48000/2
";

fn identity() -> Identity {
    Identity::new("server".to_owned(), Secret::new(PASSWORD)).unwrap()
}

fn answer(text: &str, role: Role, identity: &mut Identity) -> Result<(Peer, Answer), Refusal> {
    Peer::new(&Offer::parse(text, role)?, identity, Instant::now())
}

fn check(password: &str) -> Vec<u8> {
    let message = StunMessage::binding_request("server:user", TransId::new(), true, 1, 1, true);
    let mut bytes = vec![0; 200];
    let hmac = |key: &[u8], parts: &[&[u8]]| PROVIDER.sha1_hmac_provider.sha1_hmac(key, parts);
    let len = message.to_bytes(Some(password.as_bytes()), &mut bytes, hmac);
    bytes.truncate(len.unwrap());
    bytes
}

/// As FFmpeg 8.0 makes a check: USERNAME, USE-CANDIDATE, the signature and a fingerprint.
fn check_without_priority(password: &str) -> Vec<u8> {
    let mut bytes =
        b"\0\x01\0\x2c\x21\x12\xa4\x42transaction.\0\x06\0\x0bserver:user\0\0\x25\0\0".to_vec();
    let signature = PROVIDER
        .sha1_hmac_provider
        .sha1_hmac(password.as_bytes(), &[&bytes]);
    bytes[3] += 8;
    [
        &bytes[..],
        b"\0\x08\0\x14",
        &signature,
        b"\x80\x28\0\x04mark",
    ]
    .concat()
}

fn client() -> Endpoint {
    Endpoint::Udp(([192, 0, 2, 1], 5000).into())
}

fn outputs(peer: &mut Peer) -> Vec<Output> {
    std::iter::from_fn(|| peer.poll(Instant::now())).collect()
}

#[test]
fn a_viewer_gets_one_media_stream_in_stereo_and_udp_first() {
    let (_, answer) = answer(OFFER, Role::Viewer, &mut identity()).unwrap();
    let address = ([192, 0, 2, 7], 1935).into();
    let text = answer.with_candidates(&[Endpoint::Tcp(address), Endpoint::Udp(address)]);
    assert_eq!(text.matches("a=msid:selvage ").count(), 2, "{text}");
    assert_eq!(text.matches("a=sendonly").count(), 2, "{text}");
    assert!(
        text.contains("sprop-stereo=1") && !text.contains("VP8"),
        "{text}"
    );
    let first = text.lines().find(|it| it.starts_with("a=candidate"));
    assert!(
        first
            .unwrap()
            .ends_with("udp 2130706175 192.0.2.7 1935 typ host")
    );
}

#[test]
fn other_spellings_and_profiles_are_answered() {
    for (old, new) in [
        ("42e01f", "640c1f"),
        ("42e01f", "640C34"),
        ("opus/48000/2", "OPUS/48000"),
        ("H264/", "h264/"),
    ] {
        let (peer, _) = answer(&OFFER.replace(old, new), Role::Publisher, &mut identity()).unwrap();
        let codecs = [Kind::Video, Kind::Audio].map(|it| peer.codecs(it));
        assert_eq!(codecs, [[H264], [FourCc(*b"Opus")]], "{new}");
    }
}

#[test]
fn a_refusal_names_what_the_offer_lacks() {
    let cases = [
        ("H264/", "H263/", "lacks H.264"),
        ("opus/48000/2", "PCMU/8000", "lacks Opus"),
        ("m=audio", "m=video", "two video tracks"),
        ("a=mid:0", "a=mid:0\na=simulcast:send a;b", "simulcast"),
        ("a=group:BUNDLE 0 1\n", "", "BUNDLE"),
        ("a=sendrecv", "a=recvonly", "/whep"),
        ("v=0", "{}", "no SDP"),
        ("a=fingerprint", "a=other", "fingerprint"),
    ];
    for (old, new, expected) in cases {
        let refused = answer(&OFFER.replace(old, new), Role::Publisher, &mut identity());
        let why = refused.err().map(|it| it.to_string()).unwrap_or_default();
        assert!(why.contains(expected), "{new}: {why}");
    }
}

#[test]
fn the_same_identity_makes_a_peer_with_the_same_sources() {
    let mut identity = identity();
    let sources = |(mut peer, _): (Peer, Answer)| {
        let mut api = peer.rtc.as_mut().unwrap().direct_api();
        ["0", "1"].map(|mid| {
            api.stream_tx_by_mid(mid.into(), None)
                .map(|it| (it.ssrc(), it.rtx()))
        })
    };
    let first = sources(answer(OFFER, Role::Viewer, &mut identity).unwrap());
    assert!(first.iter().all(Option::is_some));
    assert_eq!(
        sources(answer(OFFER, Role::Viewer, &mut identity).unwrap()),
        first
    );
}

#[test]
fn only_a_check_with_the_password_is_signed_and_answered() {
    let mut identity = identity();
    let (mut peer, _) = answer(OFFER, Role::Viewer, &mut identity).unwrap();
    let passwords = [("0123456789012345678901", false), (PASSWORD, true)];
    let checks = passwords.map(|it| [check, check_without_priority].map(|make| (make(it.0), it.1)));
    for (packet, is_right) in checks.into_iter().flatten() {
        assert_eq!(stun::session_of(&packet), Some("server"));
        assert_eq!(identity.has_signed(&packet), is_right);
        peer.handle_packet(client(), &packet, Instant::now());
        let is_reply = |it: &Output| matches!(it, Output::Packet(to, _) if *to == client());
        assert_eq!(outputs(&mut peer).iter().any(is_reply), is_right);
    }
}

#[test]
fn a_panic_closes_the_connection() {
    let (mut peer, _) = answer(OFFER, Role::Viewer, &mut identity()).unwrap();
    peer.guard::<()>(|_| panic!("on purpose"));
    assert!(matches!(
        outputs(&mut peer)[..],
        [Output::Closed(Closed::Failed(_))]
    ));
}

fn corpus(target: &str) -> Vec<Vec<u8>> {
    let corpora = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto/fuzz/corpus");
    let files = std::fs::read_dir(format!("{corpora}/{target}")).unwrap();
    let read = |file: std::fs::DirEntry| std::fs::read(file.path()).unwrap();
    files.map(|it| read(it.unwrap())).collect()
}

#[test]
fn the_corpora_pass_and_one_input_gets_frames_through() {
    let offers = corpus("webrtc_offer");
    assert!(!offers.is_empty());
    offers.iter().for_each(|it| crate::fuzzing::offer(it));
    let inputs = corpus("webrtc_packets");
    let frames = inputs.iter().map(|it| crate::fuzzing::packets(it));
    assert!(frames.max().flatten() > Some(0));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(57), ..ProptestConfig::default() })]

    #[test]
    fn a_changed_offer_is_refused_or_gets_candidates(
        changes in prop::collection::vec((0..OFFER.len(), 0_usize..30, "[ -~\n]{0,8}"), 1..4),
    ) {
        let mut text = OFFER.to_owned();
        for (at, len, new) in changes {
            text.replace_range(at.min(text.len())..(at + len).min(text.len()), &new);
        }
        if let Ok((_, answer)) = answer(&text, Role::Viewer, &mut identity()) {
            prop_assert!(answer.with_candidates(&[client()]).contains("a=candidate:1 "));
        }
    }

    #[test]
    fn a_changed_check_is_not_signed(at in 4_usize..64, change in 1_u8.., cut in 0_usize..64) {
        let (identity, mut packet) = (identity(), check_without_priority(PASSWORD));
        prop_assert!(!identity.has_signed(&packet[..cut]));
        packet[at] ^= change;
        prop_assert!(!identity.has_signed(&packet));
        prop_assert_eq!(stun::with_priority(&packet, PASSWORD.as_bytes()), None);
    }

    #[test]
    fn random_packets_never_connect(
        packets in prop::collection::vec(
            (prop::sample::select(vec![0_u8, 22, 23, 128]), prop::collection::vec(any::<u8>(), 0..200)),
            1..8,
        ),
    ) {
        let (mut peer, _) = answer(OFFER, Role::Publisher, &mut identity()).unwrap();
        peer.handle_packet(client(), &check(PASSWORD), Instant::now());
        for (first, rest) in packets {
            peer.handle_packet(client(), &[&[first], &rest[..]].concat(), Instant::now());
            for output in outputs(&mut peer) {
                prop_assert!(matches!(output, Output::Packet(..) | Output::Closed(_)), "{output:?}");
            }
        }
    }
}
