use super::*;

const A: PeersLinkId = PeersLinkId(1);
const B: PeersLinkId = PeersLinkId(2);
const C: PeersLinkId = PeersLinkId(3);
const PEER: PeerId = [7; 32];

fn life(edge: &str, incarnation: u64) -> Life {
    Life {
        edge: edge.to_owned(),
        incarnation,
    }
}

fn presence(port: u16, age_ms: u64) -> Presence {
    Presence {
        observed: ([192, 0, 2, 1], port).into(),
        reported: vec![([10, 0, 0, 1], port).into()],
        age: Duration::from_millis(age_ms),
    }
}

/// Three edges, and a moment at which the machine can look back.
fn three() -> (Directory, Instant) {
    let now = Instant::now() + Duration::from_secs(100);
    let mut directory = Directory::with_limits(4, 3);
    for (link, edge) in [(A, "a"), (B, "b"), (C, "c")] {
        directory.link_up(link, life(edge, 1), now);
    }
    (directory, now)
}

fn said(directory: &mut Directory) -> Vec<Output> {
    std::iter::from_fn(|| directory.poll_output()).collect()
}

/// The edge that is asked when A looks up the peer.
fn asked(directory: &mut Directory, now: Instant) -> Option<(PeersLinkId, u64)> {
    directory.seek((A, 5), PEER, Initiator::default(), now);
    match &said(directory)[..] {
        [Output::Introduction { link, id, .. }] => Some((*link, *id)),
        [
            Output::Outcome {
                link: A,
                id: 5,
                state: outcome::State::Unknown,
                presence: None,
            },
        ] => None,
        other => panic!("{other:?}"),
    }
}

/// The answer that A gets then.
fn outcome_of(directory: &mut Directory) -> (outcome::State, Option<u16>) {
    match &said(directory)[..] {
        [
            Output::Outcome {
                link: A,
                id: 5,
                state,
                presence,
            },
        ] => (*state, presence.as_ref().map(|it| it.observed.port())),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_peer_is_found_at_its_edge_until_the_edge_reports_that_it_left() {
    let (mut directory, now) = three();
    assert_eq!(asked(&mut directory, now), None);
    directory.news(B, PEER, Some(presence(1, 0)), now);
    let (link, id) = asked(&mut directory, now).unwrap();
    assert_eq!(link, B);
    // An answer from another edge is ignored.
    directory.verdict(C, id, verdict::State::Forwarded);
    assert_eq!(said(&mut directory), []);
    directory.verdict(B, id, verdict::State::Forwarded);
    assert_eq!(outcome_of(&mut directory), (outcome::State::Found, Some(1)));
    directory.verdict(B, id, verdict::State::Forwarded);
    assert_eq!(said(&mut directory), [], "there is only one answer");
    // A peer's address may change.
    directory.news(B, PEER, Some(presence(2, 10)), now);
    let (_, id) = asked(&mut directory, now).unwrap();
    directory.verdict(B, id, verdict::State::Forwarded);
    assert_eq!(outcome_of(&mut directory).1, Some(2));
    directory.news(B, PEER, None, now);
    assert_eq!(asked(&mut directory, now), None);
    assert!(directory.is_empty());
    let counts = directory.counts();
    assert_eq!((counts.lookups, counts.hits, counts.misses), (4, 2, 2));
}

#[test]
fn the_answer_of_the_peers_edge_is_passed_on() {
    let (mut directory, now) = three();
    directory.news(B, PEER, Some(presence(1, 0)), now);
    for (verdict, outcome) in [
        (verdict::State::Refused, outcome::State::Refused),
        (verdict::State::Gone, outcome::State::Busy),
    ] {
        let (_, id) = asked(&mut directory, now).unwrap();
        directory.verdict(B, id, verdict);
        assert_eq!(outcome_of(&mut directory), (outcome, None));
    }
    // The peer leaves while its edge is asked, or its edge is lost.
    let (_, id) = asked(&mut directory, now).unwrap();
    directory.news(B, PEER, None, now);
    directory.verdict(B, id, verdict::State::Forwarded);
    assert_eq!(outcome_of(&mut directory), (outcome::State::Busy, None));
    directory.news(B, PEER, Some(presence(1, 0)), now);
    asked(&mut directory, now).unwrap();
    directory.link_down(B);
    assert_eq!(outcome_of(&mut directory), (outcome::State::Busy, None));
}

#[test]
fn a_peer_at_two_edges_is_found_at_the_later_one_in_any_order_of_reports() {
    for order in [[B, C], [C, B]] {
        let (mut directory, now) = three();
        for link in order {
            let age = if link == B { 9000 } else { 50 };
            directory.news(link, PEER, Some(presence(1, age)), now);
        }
        assert_eq!(asked(&mut directory, now).unwrap().0, C);
        directory.link_down(C);
        said(&mut directory);
        assert_eq!(asked(&mut directory, now).unwrap().0, B);
    }
}

#[test]
fn an_edge_does_not_find_its_own() {
    let (mut directory, now) = three();
    directory.news(A, PEER, Some(presence(1, 0)), now);
    assert_eq!(asked(&mut directory, now), None);
}

#[test]
fn a_silent_link_ends_and_its_peers_go_with_it() {
    let (mut directory, now) = three();
    directory.news(B, PEER, Some(presence(1, 0)), now);
    let later = now + PEERS_SILENCE - Duration::from_millis(1);
    directory.heard(A, later);
    directory.heard(C, later);
    directory.handle_timeout(later);
    assert_eq!(said(&mut directory), []);
    assert_eq!(directory.expires_at(B), Some(now + PEERS_SILENCE));
    directory.handle_timeout(now + PEERS_SILENCE);
    assert_eq!(said(&mut directory), [Output::End { link: B }]);
    assert_eq!(asked(&mut directory, later), None);
    // Later messages on it are ignored.
    directory.news(B, PEER, Some(presence(1, 0)), later);
    assert!(directory.is_empty() && directory.expires_at(B).is_none());
}

#[test]
fn a_new_link_of_the_same_life_replaces_the_old_one_and_another_life_does_not() {
    let (mut directory, now) = three();
    directory.news(B, PEER, Some(presence(1, 0)), now);
    directory.link_up(PeersLinkId(4), life("b", 2), now);
    assert_eq!(said(&mut directory), []);
    assert_eq!(asked(&mut directory, now).unwrap().0, B);
    directory.link_up(PeersLinkId(5), life("b", 1), now);
    assert_eq!(
        said(&mut directory),
        [
            Output::Outcome {
                link: A,
                id: 5,
                state: outcome::State::Busy,
                presence: None
            },
            Output::End { link: B }
        ]
    );
    assert_eq!(asked(&mut directory, now), None);
    directory.news(PeersLinkId(5), PEER, Some(presence(1, 0)), now);
    assert_eq!(asked(&mut directory, now).unwrap().0, PeersLinkId(5));
}

#[test]
fn no_edge_takes_more_room_than_its_own_and_none_more_than_there_is() {
    let (mut directory, now) = three();
    let peer = |n: u8| [n; 32];
    for n in 0..5 {
        directory.news(A, peer(n), Some(presence(1, 0)), now);
    }
    assert_eq!(directory.len(), 3);
    for n in 5..9 {
        directory.news(B, peer(n), Some(presence(1, 0)), now);
    }
    assert_eq!((directory.len(), directory.counts().left_out), (4, 5));
    // News of one that is known is always taken.
    directory.news(A, peer(0), Some(presence(9, 0)), now);
    assert_eq!(directory.len(), 4);
    directory.link_down(A);
    directory.link_down(B);
    assert!(directory.is_empty() && directory.peers.is_empty());
}

#[test]
fn members_of_groups_meet_across_edges_and_leave_with_theirs() {
    let (mut directory, now) = three();
    let stay = |number| {
        let since = now + Duration::from_millis(number);
        Some(Stay { since, number })
    };
    let group = GroupId([1; 32]);
    directory.group_news(A, [(group, [1; 32], stay(1))]);
    directory.group_news(B, [(group, [2; 32], stay(2)), (group, [3; 32], stay(3))]);
    let told: Vec<_> = said(&mut directory)
        .into_iter()
        .map(|output| {
            let Output::Neighbour(it) = &output else {
                panic!("{output:?}");
            };
            (it.at, it.member[0], it.other[0])
        })
        .collect();
    let told: BTreeSet<_> = told.into_iter().collect();
    assert_eq!(told, [(A, 1, 2), (A, 1, 3), (B, 2, 3)].into());
    assert_eq!(directory.groups(), (1, 3));
    directory.link_down(B);
    assert_eq!((directory.groups(), said(&mut directory)), ((1, 1), vec![]));
    directory.group_news(B, [(group, [2; 32], stay(2))]);
    assert_eq!(directory.groups(), (1, 1), "the link has ended");
    directory.group_news(A, [(group, [1; 32], None)]);
    assert_eq!(directory.groups(), (0, 0));
}

#[test]
fn what_is_under_way_is_bounded_and_forgotten_in_time() {
    let (mut directory, now) = three();
    directory.news(B, PEER, Some(presence(1, 0)), now);
    let seek = |directory: &mut Directory, now| {
        directory.seek((A, 5), PEER, Initiator::default(), now);
        matches!(said(directory)[..], [Output::Introduction { .. }])
    };
    let taken = (0..INTRODUCTIONS_MAX + 10)
        .filter(|_| seek(&mut directory, now))
        .count();
    assert_eq!(taken, INTRODUCTIONS_MAX);
    assert!(seek(&mut directory, now + INTRODUCTION_TIME));
    assert_eq!(directory.introducing.len(), 1);
}
