use rtmfp::endpoint::SessionId;

use super::*;

const GROUP: GroupId = GroupId([1; 32]);
const ORIGIN: DirectoryId = DirectoryId(1);
const OTHER: DirectoryId = DirectoryId(2);
const MAX: usize = 100;

fn at(session: u32, flow: u64) -> Membership {
    Membership {
        location: PeerLocation {
            shard: 0,
            session: SessionId(session),
        },
        flow: ReceiveId(flow),
    }
}

fn peer(number: u8) -> PeerId {
    [number; 32]
}

fn groups() -> (Groups, Arc<GroupCounts>, Instant) {
    let counts = Arc::<GroupCounts>::default();
    (Groups::new(7, counts.clone()), counts, Instant::now())
}

fn outputs(groups: &mut Groups) -> Vec<GroupOutput> {
    std::iter::from_fn(|| groups.poll_output()).collect()
}

#[test]
fn without_an_origin_that_knows_groups_the_members_of_the_edge_meet() {
    let (mut groups, counts, now) = groups();
    // The origin has not offered its service yet.
    groups.add_directory(ORIGIN);
    groups.join(at(1, 3), GROUP, peer(1), now);
    groups.join(at(2, 3), GROUP, peer(2), now + Duration::from_millis(1));
    let tell = GroupOutput::Tell {
        to: at(1, 3),
        peer: peer(2),
    };
    assert_eq!(outputs(&mut groups), [tell]);
    assert!(!groups.has_update(ORIGIN), "it would not understand it");
    assert_eq!(counts.members.load(Ordering::Relaxed), 2);
    groups.leave(at(1, 3), now);
    groups.leave_all(at(2, 0).location, now);
    assert_eq!(counts.groups.load(Ordering::Relaxed), 0);
}

#[test]
fn an_origin_learns_all_members_and_then_the_changes() {
    let (mut groups, _, now) = groups();
    groups.join(at(1, 3), GROUP, peer(1), now);
    groups.join(at(1, 4), GROUP, peer(1), now);
    groups.add_directory(ORIGIN);
    groups.set_serves(ORIGIN);
    let later = now + Duration::from_secs(2);
    // A client that joined twice is there once.
    let [(GROUP, who, Some((stay, age)))] = groups.take_update(ORIGIN, MAX, later)[..] else {
        panic!("one member");
    };
    assert_eq!((who, age), (peer(1), Duration::from_secs(2)));
    assert!(!groups.has_update(ORIGIN));
    groups.leave(at(1, 4), later);
    let [(GROUP, _, Some((earlier, _)))] = groups.take_update(ORIGIN, MAX, later)[..] else {
        panic!("the other stay");
    };
    assert_ne!(earlier, stay);
    groups.leave(at(1, 3), later);
    assert_eq!(
        groups.take_update(ORIGIN, MAX, later),
        [(GROUP, peer(1), None)]
    );
    // With an origin, the edge does not introduce members itself.
    groups.join(at(2, 3), GROUP, peer(2), later);
    groups.join(at(3, 3), GROUP, peer(3), later);
    assert_eq!(outputs(&mut groups), []);
}

#[test]
fn a_neighbour_that_all_origins_report_is_told_once() {
    let (mut groups, counts, now) = groups();
    groups.join(at(1, 3), GROUP, peer(1), now);
    for origin in [ORIGIN, OTHER] {
        groups.add_directory(origin);
        groups.set_serves(origin);
    }
    let told = |groups: &mut Groups, stay, now| {
        groups.handle_neighbour(GROUP, peer(1), (peer(9), stay), now);
        outputs(groups).len()
    };
    assert_eq!(
        [1, 1, 2, 2].map(|stay| told(&mut groups, stay, now)),
        [1, 0, 1, 0]
    );
    assert_eq!(told(&mut groups, 2, now + NEIGHBOURS_TOLD_FOR), 1);
    groups.handle_neighbour(GROUP, peer(5), (peer(9), 1), now);
    groups.handle_neighbour(GroupId([2; 32]), peer(1), (peer(9), 1), now);
    assert_eq!(outputs(&mut groups), [], "no such member");
    // A crowd.
    let later = now + Duration::from_secs(40);
    for other in 10..200 {
        groups.handle_neighbour(GROUP, peer(1), (peer(other), 1), later);
    }
    assert_eq!(outputs(&mut groups).len(), NEIGHBOUR_RATE as usize);
    assert!(counts.limited.load(Ordering::Relaxed) > 100);
    groups.leave(at(1, 3), later);
    assert!(groups.told.is_empty());
}
