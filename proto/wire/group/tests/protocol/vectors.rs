//! Groupspecs, IDs, addresses and proofs of real clients.

use group::{GroupAddress, GroupSpec, GroupSpecifier, NotAGroupSpec, Password};
use group::{membership_proof, verify_membership};
use hmac::{Hmac, KeyInit as _, Mac as _};
use proptest::prelude::*;
use selvage_group as group;
use serde_json::Value;

fn vectors() -> Value {
    serde_json::from_str(include_str!("../vectors.json")).unwrap()
}

fn bytes(vectors: &Value, name: &str) -> Vec<u8> {
    let text = vectors[name].as_str().unwrap();
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

#[test]
fn a_groupspec_has_the_id_of_a_real_client() {
    let vectors = vectors();
    let text = vectors["groupspec"].as_str().unwrap();
    let spec: GroupSpec = text.parse().unwrap();
    assert_eq!(spec.canonical(), vectors["canonical"].as_str().unwrap());
    assert_eq!(spec.id().to_string(), vectors["group_id"].as_str().unwrap());
    assert_eq!(spec.to_string(), text);
    let made = GroupSpecifier {
        routing: true,
        multicast: true,
        posting: true,
        server_channel: true,
        member_updates: true,
        ..GroupSpecifier::new("test")
    };
    assert_eq!(spec.specifier(), &made);
    // The original builder writes routing before multicast; the text above does not.
    let canonical = made.build().canonical().to_owned();
    assert_eq!(canonical, "G:027f02010001010103010c050e74657374011b");
    let old: GroupSpec = "G:0101010c050e7465737400".parse().unwrap();
    let id = "9571b515bf5ea5f63bd8811729057938a3c6bdf59b7bc084ea56255a630bd01f";
    assert_eq!(old.id().to_string(), id);
}

#[test]
fn a_peer_has_the_group_address_of_a_real_client() {
    let vectors = vectors();
    let peer = bytes(&vectors, "peer_id").try_into().unwrap();
    let address = GroupAddress::of(&peer).to_string();
    assert_eq!(address, vectors["group_address"].as_str().unwrap());
}

#[test]
fn both_ends_of_a_real_session_prove_their_membership() {
    let vectors = vectors();
    let spec: GroupSpec = vectors["groupspec"].as_str().unwrap().parse().unwrap();
    let nonce = |component| -> [u8; 32] {
        let mac = Hmac::<sha2::Sha256>::new_from_slice(&bytes(&vectors, "dh_secret")).unwrap();
        let mac = mac.chain_update(bytes(&vectors, component));
        mac.finalize().into_bytes().into()
    };
    for (far, proof) in [
        ("responder_skrc", "auth_sent_by_initiator"),
        ("initiator_skic", "auth_sent_by_responder"),
    ] {
        let (nonce, mut proof) = (nonce(far), bytes(&vectors, proof));
        assert_eq!(membership_proof(&spec, &nonce)[..], proof);
        assert!(verify_membership(&spec, &nonce, &proof));
        assert!(!verify_membership(&spec, &nonce, &proof[..31]));
        proof[0] ^= 1;
        assert!(!verify_membership(&spec, &nonce, &proof));
    }
}

#[test]
fn a_text_that_is_no_groupspec_is_refused_with_the_reason() {
    for (text, why) in [
        ("", NotAGroupSpec::Prefix),
        ("g:00", NotAGroupSpec::Prefix),
        ("G:", NotAGroupSpec::Truncated),
        ("G:0", NotAGroupSpec::Digits),
        ("G:+100", NotAGroupSpec::Digits),
        ("G:0101", NotAGroupSpec::Truncated),
        ("G:0501", NotAGroupSpec::Truncated),
        ("G:0205aa00", NotAGroupSpec::Value { kind: 5 }),
        ("G:00020baa", NotAGroupSpec::Value { kind: 11 }),
        ("G:00030aaabb", NotAGroupSpec::Value { kind: 10 }),
    ] {
        assert_eq!(text.parse::<GroupSpec>(), Err(why), "{text}");
    }
    let long = format!("G:{}", "0".repeat(group::limits::SPEC_MAX));
    assert_eq!(long.parse::<GroupSpec>(), Err(NotAGroupSpec::TooLong));
}

#[test]
fn a_password_allows_what_it_is_for() {
    let made = GroupSpecifier {
        multicast: true,
        posting: true,
        publish_password: Some(Password::new(b"salt", b"secret")),
        ..GroupSpecifier::new("a")
    };
    let viewer = made.clone().build();
    assert!(!viewer.may_publish() && viewer.may_post());
    for (password, may) in [(&b"secret"[..], true), (b"secret ", false)] {
        let spec = GroupSpecifier {
            publish_authorization: Some(password.to_vec()),
            ..made.clone()
        };
        let spec: GroupSpec = spec.build().to_string().parse().unwrap();
        assert_eq!(spec.may_publish(), may);
        assert_eq!(spec.id(), viewer.id());
        assert_eq!(spec.without_authorizations(), viewer);
        assert!(!format!("{spec:?}").contains("secret"));
    }
}

#[test]
fn the_text_counts_and_what_follows_the_marker_does_not() {
    let id = |text: &str| text.parse::<GroupSpec>().unwrap().id();
    assert_eq!(id("G:0101020e6100"), id("G:0101020e6100027e01"));
    assert_ne!(id("G:0101020e6100"), id("G:020e61010100"), "another order");
    assert_ne!(id("G:0101020e6f00"), id("G:0101020E6F00"), "other digits");
    assert_ne!(
        id("G:0101020e6100"),
        id("G:0101020e61027e0100"),
        "an unknown option"
    );
}

prop_compose! {
    fn addresses()(v6: bool, ip: [u8; 16], port: u16, source: Option<[u8; 16]>) -> group::MulticastAddress {
        let of = |ip: [u8; 16]| -> std::net::IpAddr {
            if v6 { ip.into() } else { [ip[0], ip[1], ip[2], ip[3]].into() }
        };
        group::MulticastAddress { group: (of(ip), port).into(), source: source.map(of) }
    }
}

proptest! {
    #[test]
    fn every_specifier_survives_its_text(
        flags: [bool; 7],
        name in ".{0,200}",
        version in 1_u64..3,
        unique: Option<[u8; 32]>,
        passwords: [Option<(Vec<u8>, [u8; 32])>; 2],
        given: [Option<Vec<u8>>; 2],
        bootstrap_peers: Vec<[u8; 32]>,
        multicast_addresses in prop::collection::vec(addresses(), 0..5),
    ) {
        let [publish, posting] = passwords.map(|it| it.map(|(salt, hash)| Password { salt, hash }));
        let [publish_authorization, posting_authorization] = given;
        let specifier = GroupSpecifier {
            version,
            routing: flags[0],
            multicast: flags[1],
            object_replication: flags[2],
            posting: flags[3],
            publish_password: publish,
            posting_password: posting,
            server_channel: flags[4],
            peer_to_peer_disabled: flags[5],
            name,
            unique,
            member_updates: flags[6],
            multicast_addresses,
            bootstrap_peers,
            publish_authorization,
            posting_authorization,
        };
        let spec = specifier.clone().build();
        let parsed = spec.to_string().parse::<GroupSpec>();
        prop_assert_eq!(parsed.as_ref().map(GroupSpec::specifier), Ok(&specifier));
        prop_assert_eq!(parsed.unwrap().id(), spec.id());
    }
}
