use std::time::Duration;

use proptest::prelude::*;

use super::*;

const GROUP: GroupId = GroupId([1; 32]);

#[expect(clippy::disallowed_methods, reason = "any instant is a start")]
fn begin() -> Instant {
    Instant::now()
}

fn peer(number: u8) -> PeerId {
    [number; 32]
}

fn stay(start: Instant, number: u64) -> Stay {
    Stay {
        since: start + Duration::from_millis(number),
        number,
    }
}

fn told<L: Copy + Ord>(rings: &mut Rings<L>) -> Vec<Introduction<L>> {
    rings.settle();
    std::iter::from_fn(|| rings.poll_introduction()).collect()
}

/// The pairs that must know each other.
fn neighbours(peers: &BTreeSet<PeerId>) -> BTreeSet<(PeerId, PeerId)> {
    let mut ring: Vec<_> = peers.iter().map(|it| (GroupAddress::of(it), *it)).collect();
    ring.sort();
    let mut pairs = BTreeSet::new();
    for at in 0..ring.len() {
        for next in 1..=REACH.min(ring.len() - 1) {
            let (a, b) = (ring[at].1, ring[(at + next) % ring.len()].1);
            pairs.insert((a.min(b), a.max(b)));
        }
    }
    pairs
}

#[test]
fn the_neighbours_of_a_newcomer_are_told_of_it_and_it_is_not() {
    let (mut rings, start) = (Rings::new(1000, 1000), begin());
    for number in 0..100 {
        assert!(rings.join(0, GROUP, peer(number), stay(start, number.into())));
        let told = told(&mut rings);
        assert_eq!(told.len(), usize::from(number).min(2 * REACH));
        for it in told {
            assert_eq!((it.other, it.stay), (peer(number), number.into()));
        }
    }
    assert_eq!((rings.groups(), rings.members()), (1, 100));
}

#[test]
fn the_members_of_a_lost_server_leave_at_once() {
    let (mut rings, start) = (Rings::new(1000, 1000), begin());
    for number in 0..90 {
        rings.join(number % 3, GROUP, peer(number), stay(start, number.into()));
    }
    told(&mut rings);
    rings.leave_all(1);
    for it in told(&mut rings) {
        assert!(it.at != 1 && it.member[0] % 3 != 1 && it.other[0] % 3 != 1);
    }
    assert_eq!(rings.members(), 60);
    rings.leave_all(0);
    rings.leave_all(2);
    assert_eq!((rings.groups(), rings.members()), (0, 0));
    assert!(rings.places.is_empty());
}

#[test]
fn groups_are_separate_and_their_members_are_limited() {
    let (mut rings, start) = (Rings::new(3, 2), begin());
    let other = GroupId([2; 32]);
    assert!(rings.join(0, GROUP, peer(1), stay(start, 1)));
    assert!(rings.join(0, other, peer(2), stay(start, 2)));
    assert!(!rings.join(0, other, peer(3), stay(start, 3)), "full place");
    assert!(rings.join(1, other, peer(3), stay(start, 3)));
    assert!(!rings.join(2, GROUP, peer(4), stay(start, 4)), "full");
    let told = told(&mut rings);
    assert_eq!(told.len(), 1);
    assert_eq!((told[0].group, told[0].member), (other, peer(2)));
}

#[test]
fn a_member_that_moves_is_at_its_newest_place() {
    let (mut rings, start) = (Rings::new(10, 10), begin());
    rings.join(0, GROUP, peer(1), stay(start, 1));
    rings.join(1, GROUP, peer(1), stay(start, 5));
    rings.join(2, GROUP, peer(2), stay(start, 9));
    let first = told(&mut rings);
    assert_eq!((first.len(), first[0].at), (1, 1));
    // The late report of its old place changes nothing.
    rings.leave(0, GROUP, peer(1));
    assert_eq!(told(&mut rings), []);
    // One that joins again is new.
    rings.leave(1, GROUP, peer(1));
    rings.join(1, GROUP, peer(1), stay(start, 12));
    let again = told(&mut rings);
    assert_eq!(
        (again.len(), again[0].member, again[0].stay),
        (1, peer(2), 12)
    );
}

proptest! {
    /// Whatever joins and leaves, all neighbours have been introduced, once and in one direction.
    #[test]
    fn neighbours_know_each_other(
        steps in prop::collection::vec((any::<bool>(), 0_u8..40, any::<bool>()), 1..200),
    ) {
        let (mut rings, start) = (Rings::new(1000, 1000), begin());
        let (mut present, mut known) = (BTreeSet::new(), BTreeSet::new());
        for (number, (joins, who, settles)) in (0..).zip(steps) {
            if joins && present.insert(peer(who)) {
                rings.join(who % 4, GROUP, peer(who), stay(start, number));
            } else if !joins && present.remove(&peer(who)) {
                rings.leave(who % 4, GROUP, peer(who));
                known.retain(|(a, b)| *a != peer(who) && *b != peer(who));
            }
            if !settles {
                continue;
            }
            for it in told(&mut rings) {
                prop_assert!(present.contains(&it.member) && present.contains(&it.other));
                prop_assert_eq!(it.at, it.member[0] % 4);
                known.insert((it.member.min(it.other), it.member.max(it.other)));
            }
            prop_assert!(known.is_superset(&neighbours(&present)));
        }
    }
}

#[test]
fn each_member_of_a_place_is_reminded_once_in_a_round() {
    let (mut rings, start) = (Rings::new(2000, 2000), begin());
    for (group, number) in (0..6).flat_map(|group| (0..200).map(move |it| (group, it))) {
        let stay = stay(start, number.into());
        rings.join(number % 2, GroupId([group; 32]), peer(number), stay);
    }
    told(&mut rings);
    let mut round = Round::new(start);
    let turns = [0, 1, 1, 1, 2].map(|rounds| {
        rings.remind(0, &mut round, start + REMIND * rounds);
        told(&mut rings)
    });
    let counts = turns.each_ref().map(Vec::len);
    assert_eq!(
        counts,
        [0, REMINDED_MAX, 600 - REMINDED_MAX, 0, REMINDED_MAX]
    );
    let reminded = turns.iter().flatten().map(|it| (it.group, it.member));
    assert_eq!(reminded.collect::<BTreeSet<_>>(), rings.at(0).collect());
}
