use std::time::Duration;

use rtmfp::endpoint::SessionId;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn start() -> Instant {
    Instant::now() + SECOND
}

fn at(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

fn location(shard: usize, session: u32) -> PeerLocation {
    PeerLocation {
        shard,
        session: SessionId(session),
    }
}

const ALICE: Fingerprint = [0xa1; 32];
const BOB: Fingerprint = [0xb0; 32];
const ORIGIN: DirectoryId = DirectoryId(1);
const OTHER: DirectoryId = DirectoryId(2);

fn book(policy: Introductions) -> Book {
    Book::new(policy, Arc::default())
}

fn hello(target: Fingerprint, from: &str) -> Hello {
    Hello {
        shard: 0,
        target,
        from: at(from),
        tag: b"tag".to_vec(),
        room: 84,
    }
}

fn initiator(app: &str) -> Initiator {
    Initiator {
        observed: at("198.51.100.1:1000"),
        reported: vec![at("10.0.0.1:1")],
        app: app.to_owned(),
        tag: b"tag".to_vec(),
    }
}

fn outputs(book: &mut Book) -> Vec<Output> {
    std::iter::from_fn(|| book.poll_output()).collect()
}

fn texts(addresses: &[Address]) -> Vec<String> {
    let text = |it: &Address| format!("{:?} {}", it.origin, it.at);
    addresses.iter().map(text).collect()
}

fn come(book: &mut Book, location: PeerLocation, id: Fingerprint, from: &str, now: Instant) {
    book.add_peer(location, id, "live/_definst_".to_owned(), at(from), now);
}

#[test]
fn peers_of_one_edge_are_introduced_with_all_their_addresses() {
    let now = start();
    let mut book = book(Introductions::All);
    come(
        &mut book,
        location(0, 2),
        ALICE,
        "[::ffff:192.0.2.1]:1",
        now,
    );
    come(&mut book, location(1, 3), BOB, "192.0.2.2:2", now);
    let own = [
        "10.0.0.1:1",
        "192.0.2.1:1",
        "0.0.0.0:5",
        "10.0.0.1:0",
        "127.0.0.1:1",
        "255.255.255.255:1",
        "224.0.0.1:1",
    ];
    book.set_reported(location(0, 2), own.map(at).to_vec());
    book.set_reported(location(1, 3), vec![at("10.0.0.2:2")]);
    book.handle_hello(hello(BOB, "[::ffff:192.0.2.1]:1"), now);
    let found = outputs(&mut book);
    let [
        Output::Redirect { addresses, .. },
        Output::Forward {
            location: to, from, ..
        },
    ] = &found[..]
    else {
        panic!("{found:?}");
    };
    assert_eq!(
        texts(addresses),
        ["Observed 192.0.2.2:2", "Reported 10.0.0.2:2"]
    );
    assert_eq!(texts(from), ["Observed 192.0.2.1:1", "Reported 10.0.0.1:1"]);
    assert_eq!(*to, location(1, 3));
}

#[test]
fn the_newest_connection_and_address_of_a_peer_count() {
    let now = start();
    let mut book = book(Introductions::All);
    come(&mut book, location(0, 2), BOB, "192.0.2.2:2", now);
    come(&mut book, location(1, 3), BOB, "192.0.2.2:3", now);
    book.move_peer(location(1, 3), at("192.0.2.2:4"));
    let where_is = |book: &mut Book| {
        book.handle_hello(hello(BOB, "192.0.2.9:9"), now);
        match &outputs(book)[..] {
            [Output::Redirect { addresses, .. }, Output::Forward { .. }] => texts(addresses),
            _ => Vec::new(),
        }
    };
    assert_eq!(where_is(&mut book), ["Observed 192.0.2.2:4"]);
    book.remove_peer(location(1, 3));
    assert_eq!(where_is(&mut book), ["Observed 192.0.2.2:2"]);
    book.remove_peer(location(0, 2));
    assert!(where_is(&mut book).is_empty());
    assert!(book.peers.is_empty());
}

#[test]
fn the_policy_decides_who_is_introduced() {
    let now = start();
    for (policy, app, sent) in [
        (Introductions::All, "", true),
        (Introductions::SameApp, "live/_definst_", true),
        (Introductions::SameApp, "other/_definst_", false),
        (Introductions::SameApp, "", false),
        (Introductions::None, "live/_definst_", false),
    ] {
        let mut book = book(policy);
        come(&mut book, location(0, 2), BOB, "192.0.2.2:2", now);
        book.handle_lookup((ORIGIN, 7), BOB, initiator(app), now);
        let verdict = if sent {
            Verdict::Forwarded
        } else {
            Verdict::Refused
        };
        let found = outputs(&mut book);
        assert_eq!(found.len(), 1 + usize::from(sent), "{policy:?} {app}");
        assert_eq!(
            found.last(),
            Some(&Output::Verdict {
                link: ORIGIN,
                id: 7,
                verdict
            })
        );
        // At the edge itself it is the application of the session that counts.
        come(&mut book, location(0, 4), ALICE, "192.0.2.1:1", now);
        book.handle_hello(hello(BOB, "192.0.2.1:1"), now);
        let sent = policy != Introductions::None;
        assert_eq!(outputs(&mut book).len(), 2 * usize::from(sent));
        book.handle_hello(hello(BOB, "192.0.2.1:2"), now);
        let sent = policy == Introductions::All;
        assert_eq!(outputs(&mut book).len(), 2 * usize::from(sent));
    }
}

#[test]
fn a_hello_from_another_edge_is_forwarded_again_after_the_redirect() {
    let now = start();
    let mut book = book(Introductions::All);
    come(&mut book, location(0, 2), BOB, "192.0.2.2:2", now);
    come(&mut book, location(0, 4), ALICE, "192.0.2.1:1", now);
    for peer in [ALICE, BOB] {
        book.handle_lookup((ORIGIN, 7), peer, initiator(""), now);
    }
    assert_eq!(outputs(&mut book).len(), 4);
    let due = book.deadline().unwrap();
    assert_eq!(due, now + FORWARD_AGAIN);
    book.handle_timeout(due - SECOND / 1000);
    assert!(outputs(&mut book).is_empty());
    book.remove_peer(location(0, 4));
    book.handle_timeout(due);
    let [Output::Forward { target, from, .. }] = &outputs(&mut book)[..] else {
        panic!("not once")
    };
    // Only the observed address: others did not ask for a second response.
    assert_eq!(
        (*target, texts(from)),
        (BOB, vec!["Observed 198.51.100.1:1000".to_owned()])
    );
    assert_eq!(book.deadline(), None);
    // At one edge the redirect comes first.
    book.handle_hello(hello(BOB, "192.0.2.9:1"), now);
    assert_eq!(book.deadline(), None);
}

#[test]
fn hellos_for_one_peer_are_rate_limited() {
    let now = start();
    let mut book = book(Introductions::All);
    come(&mut book, location(0, 2), BOB, "192.0.2.2:2", now);
    for n in 0..1000_u32 {
        let [.., c, d] = n.to_be_bytes();
        book.handle_hello(hello(BOB, &format!("10.0.{c}.{d}:1")), now);
    }
    let sent = outputs(&mut book).len() / 2;
    assert_eq!(sent, PEER_RATE as usize);
    // One alone does not use that up, at whichever edge it asks.
    let later = now + SECOND;
    for n in 0..1000_u32 {
        book.handle_hello(hello(BOB, "10.9.9.9:9"), later);
        let mut initiator = initiator("");
        initiator.observed = at("10.9.9.9:9");
        book.handle_lookup((ORIGIN, n.into()), BOB, initiator, later);
    }
    let sent = outputs(&mut book);
    let sent = sent
        .iter()
        .filter(|it| matches!(it, Output::Forward { .. }));
    assert_eq!(sent.count(), PAIR_RATE as usize);
    let now = later;
    for n in 0..1000_u32 {
        let mut target = ALICE;
        target[..4].copy_from_slice(&n.to_be_bytes());
        book.add_directory(ORIGIN, 1);
        book.handle_hello(hello(target, "192.0.2.9:9"), now);
    }
    assert_eq!(outputs(&mut book).len(), SOURCE_RATE as usize);
}

#[test]
fn clients_behind_one_router_do_not_share_a_rate_limit() {
    let now = start();
    let mut book = book(Introductions::All);
    book.add_directory(ORIGIN, 1);
    come(&mut book, location(0, 1), ALICE, "192.0.2.9:1", now);
    come(&mut book, location(0, 2), BOB, "192.0.2.9:2", now);
    let lookups = [1, 2, 3, 4].map(|port| {
        for target in 0..150 {
            book.handle_hello(hello([target; 32], &format!("192.0.2.9:{port}")), now);
        }
        u32::try_from(outputs(&mut book).len()).unwrap()
    });
    assert_eq!(lookups, [SOURCE_RATE, SOURCE_RATE, SOURCE_RATE, 0]);
}

#[test]
fn a_peer_of_another_edge_is_looked_up_at_one_origin_after_the_other() {
    let now = start();
    let mut book = book(Introductions::All);
    come(&mut book, location(0, 2), ALICE, "192.0.2.1:1", now);
    book.add_directory(ORIGIN, 5);
    book.add_directory(OTHER, 9);
    book.handle_hello(hello(BOB, "192.0.2.1:1"), now);
    let asked = outputs(&mut book);
    let [
        Output::Seek {
            link: OTHER,
            id,
            target: BOB,
            initiator,
        },
    ] = &asked[..]
    else {
        panic!("{asked:?}");
    };
    assert_eq!(initiator.app, "live/_definst_");
    // The wrong origin is not listened to.
    book.handle_response(ORIGIN, *id, Answer::Refused, now);
    book.handle_response(OTHER, *id, Answer::Unknown, now);
    let asked = outputs(&mut book);
    let [
        Output::Seek {
            link: ORIGIN, id, ..
        },
    ] = &asked[..]
    else {
        panic!("{asked:?}");
    };
    let answer = Answer::Found {
        observed: at("192.0.2.2:2"),
        reported: vec![at("10.0.0.2:2")],
    };
    book.handle_response(ORIGIN, *id, answer.clone(), now);
    // The peer answers first.
    assert!(outputs(&mut book).is_empty());
    book.handle_timeout(now + REDIRECT_AFTER);
    let found = outputs(&mut book);
    let [Output::Redirect { addresses, .. }] = &found[..] else {
        panic!("{found:?}");
    };
    assert_eq!(addresses.len(), 2);
    book.handle_response(ORIGIN, *id, answer, now);
    assert_eq!(outputs(&mut book), [], "an answer counts once");
}

#[test]
fn an_unknown_peer_is_cached_briefly_and_only_if_all_origins_responded() {
    let now = start();
    let mut book = book(Introductions::All);
    book.add_directory(ORIGIN, 5);
    book.add_directory(OTHER, 9);
    let ask = |book: &mut Book, now| {
        book.handle_hello(hello(BOB, "192.0.2.1:1"), now);
        match &outputs(book)[..] {
            [Output::Seek { link, id, .. }] => Some((*link, *id)),
            _ => None,
        }
    };
    let next = |book: &mut Book| match &outputs(book)[..] {
        [Output::Seek { link, id, .. }] => Some((*link, *id)),
        _ => None,
    };
    // One does not answer, and the other does not know.
    let (link, id) = ask(&mut book, now).unwrap();
    assert_eq!(link, OTHER);
    assert_eq!(book.deadline(), Some(now + LOOKUP_TIMEOUT));
    book.handle_timeout(now + LOOKUP_TIMEOUT);
    let (link, second) = next(&mut book).unwrap();
    book.handle_response(OTHER, id, Answer::Unknown, now);
    book.handle_response(link, second, Answer::Unknown, now);
    assert_eq!((next(&mut book), book.deadline()), (None, None));
    // So it is asked for again, and now it is nowhere for certain.
    let (link, id) = ask(&mut book, now).unwrap();
    book.handle_response(link, id, Answer::Unknown, now);
    let (link, id) = next(&mut book).unwrap();
    book.handle_response(link, id, Answer::Unknown, now);
    assert_eq!(ask(&mut book, now), None);
    assert!(ask(&mut book, now + ABSENT_TIME).is_some());
    // The loss of a link is no answer either.
    book.remove_directory(OTHER, now);
    assert_eq!(next(&mut book).map(|(link, _)| link), Some(ORIGIN));
    book.remove_directory(ORIGIN, now);
    assert_eq!(next(&mut book), None);
    assert_eq!(ask(&mut book, now + SECOND), None, "there is no origin");
    book.add_directory(ORIGIN, 5);
    assert!(ask(&mut book, now + SECOND).is_some());
}

#[test]
fn a_new_directory_gets_all_peers_and_then_changes() {
    let now = start();
    let mut book = book(Introductions::All);
    come(&mut book, location(0, 2), ALICE, "192.0.2.1:1", now);
    come(&mut book, location(0, 4), BOB, "192.0.2.2:2", now);
    assert!(!book.has_update(ORIGIN));
    book.add_directory(ORIGIN, 1);
    let later = now + SECOND;
    let sent = book.take_update(ORIGIN, 1, later);
    let presence = |observed: &str| Presence {
        observed: at(observed),
        reported: Vec::new(),
        age: SECOND,
    };
    assert_eq!(sent, [(ALICE, Some(presence("192.0.2.1:1")))]);
    assert!(book.has_update(ORIGIN));
    // Two changes between updates are one entry.
    book.remove_peer(location(0, 4));
    come(&mut book, location(0, 6), BOB, "192.0.2.2:3", now);
    let sent = book.take_update(ORIGIN, 9, later);
    assert_eq!(sent, [(BOB, Some(presence("192.0.2.2:3")))]);
    assert!(!book.has_update(ORIGIN));
    book.remove_peer(location(0, 6));
    assert_eq!(book.take_update(ORIGIN, 9, later), [(BOB, None)]);
    book.remove_directory(ORIGIN, later);
    book.add_directory(OTHER, 1);
    assert_eq!(book.take_update(OTHER, 9, later).len(), 1);
}
