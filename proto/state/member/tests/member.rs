//! A cluster of members, with edges whose messages the tests write.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::wildcard_enum_match_arm,
    reason = "a test may fail loudly, and looks at what it wants to see"
)]

mod cluster;

use bytes::Bytes;
use cluster::{Cluster, about, command, id, life, stamp};
use consensus::{Change, Misbehaviour, Role};
use ledger::wire::{ToEdge, ToOrigin};
use ledger::{Effect, Request, claim, object};
use model::{
    AppInstance, AppName, Epoch, InstanceName, ObjectKey, ObjectKind, ObjectName, OriginId, Policy,
    SlotName, SlotOp, SlotValue, StreamKey, StreamName, Version, VhostName,
};
use selvage_member::disk::Writes;
use selvage_member::limits::{SAVE_AGAIN, TAIL_BYTES};
use selvage_member::{Error, Member, Restored, State};

fn key() -> ObjectKey {
    ObjectKey {
        at: AppInstance {
            vhost: VhostName::new("host").unwrap(),
            app: AppName::new("chat").unwrap(),
            instance: InstanceName::new("room").unwrap(),
        },
        name: ObjectName::new("users").unwrap(),
    }
}

fn open() -> Request {
    Request::Object(object::Request::Open {
        key: key(),
        kind: ObjectKind::Persistent,
        have: None,
    })
}

fn set(cluster: &Cluster, at: u64, slot: &str, value: u8) -> Request {
    let sync = cluster.member(at).ledger().sync(&key(), None);
    let (epoch, base) = sync.map_or((Epoch(0), Version(0)), |sync| (sync.epoch, sync.version));
    Request::Object(object::Request::Batch {
        key: key(),
        epoch,
        base,
        policy: Policy::LastWriterWins,
        ops: vec![SlotOp::Set {
            slot: SlotName::new(slot).unwrap(),
            value: SlotValue(Bytes::copy_from_slice(&[5, value])),
        }],
    })
}

fn follower(leader: u64) -> u64 {
    1 + leader % 3
}

/// All members have the same state.
fn agree(cluster: &mut Cluster, members: &[u64]) {
    cluster.until("agreement", |cluster| {
        let newest = cluster.member(members[0]).ledger().applied();
        let applied = |one: &u64| cluster.member(*one).ledger().applied() == newest;
        members.iter().all(applied)
    });
    let digest = cluster.member(members[0]).snapshot().digest();
    for one in members {
        assert_eq!(cluster.member(*one).snapshot().digest(), digest);
    }
}

#[test]
fn a_batch_that_is_proposed_at_a_follower_is_answered_there() {
    let (mut cluster, leader) = Cluster::elected(3);
    let at = follower(leader);
    cluster.edge(7, "edge-0", at);
    cluster.ask(at, 7, "edge-0", 7, 2, open());
    cluster.until("opened", |cluster| cluster.answer(7, 7, 2).is_some());
    let batch = set(&cluster, at, "x", 1);
    cluster.ask(at, 7, "edge-0", 2, 1, batch);
    cluster.until("written", |cluster| cluster.answer(7, 2, 1).is_some());
    let answer = cluster.answer(7, 2, 1).unwrap();
    assert!(answer.starts_with("Object(Written"), "{answer}");
    agree(&mut cluster, &[1, 2, 3]);
    assert!(cluster.errors.is_empty(), "{:?}", cluster.errors);
}

#[test]
fn commands_that_come_together_are_proposed_together() {
    let (mut cluster, leader) = Cluster::elected(3);
    cluster.edge(7, "edge-0", leader);
    cluster.ask(leader, 7, "edge-0", 7, 2, open());
    cluster.until("opened", |cluster| cluster.answer(7, 7, 2).is_some());
    cluster.batches.clear();
    let batches: Vec<_> = (0..20)
        .map(|value| set(&cluster, leader, "x", value))
        .collect();
    let now = cluster.now;
    cluster.change(leader, |member| {
        for (place, batch) in batches.into_iter().enumerate() {
            let seq = place as u64 + 1;
            let message = ToOrigin::Propose(command("edge-0", 2, seq, batch)).encode();
            let attach = ledger::watchers::AttachId(7);
            member.handle_edge(attach, message, now).unwrap();
        }
    });
    assert!(cluster.batches.contains(&20), "{:?}", cluster.batches);
    assert!(cluster.answer(7, 2, 20).is_some());
}

#[test]
fn a_barrier_waits_for_writes_acknowledged_at_other_edges() {
    let (mut cluster, leader) = Cluster::elected(3);
    let at = follower(leader);
    cluster.edge(7, "edge-0", leader);
    cluster.edge(8, "edge-1", at);
    cluster.ask(leader, 7, "edge-0", 7, 2, open());
    cluster.ask(at, 8, "edge-1", 8, 2, open());
    cluster.run(100);
    let batch = set(&cluster, leader, "x", 1);
    cluster.ask(leader, 7, "edge-0", 2, 1, batch);
    cluster.until("acknowledged", |cluster| cluster.answer(7, 2, 1).is_some());
    cluster.say(at, 8, &ToOrigin::Barrier { id: 3 });
    let passed = |told: &ToEdge| matches!(told, ToEdge::Barrier { id: 3 });
    cluster.until("passed", |cluster| cluster.told[&8].iter().any(passed));
    let told = &cluster.told[&8];
    let barrier = told.iter().position(passed).unwrap();
    let change = told.iter().position(|told| match told {
        ToEdge::Applied(applied) => {
            let object =
                |effect: &Effect| matches!(effect, Effect::Object(object::Effect::Changed { .. }));
            applied.effects.iter().any(object)
        }
        _ => false,
    });
    assert!(change.unwrap() < barrier);
}

#[test]
fn a_barrier_does_not_pass_without_a_majority() {
    let (mut cluster, leader) = Cluster::elected(3);
    cluster.edge(7, "edge-0", leader);
    cluster.cut(leader);
    cluster.say(leader, 7, &ToOrigin::Barrier { id: 3 });
    cluster.run(3_000);
    let passed = |told: &ToEdge| matches!(told, ToEdge::Barrier { .. });
    assert!(!cluster.told[&7].iter().any(passed));
    cluster.heal();
    cluster.until("passed", |cluster| cluster.told[&7].iter().any(passed));
}

#[test]
fn an_edge_without_contact_is_lost_and_one_at_a_follower_is_not() {
    let (mut cluster, leader) = Cluster::elected(3);
    let at = follower(leader);
    cluster.edge(7, "edge-0", at);
    cluster.edge(8, "edge-1", leader);
    cluster.run(8_000);
    for name in ["edge-0", "edge-1"] {
        assert!(cluster.member(leader).ledger().knows(&life(name)));
    }
    let attach = ledger::watchers::AttachId(7);
    cluster.change(at, |member| member.handle_detach(attach));
    cluster.run(4_000);
    assert!(cluster.member(leader).ledger().knows(&life("edge-0")));
    cluster.run(2_000);
    assert!(!cluster.member(leader).ledger().knows(&life("edge-0")));
    assert!(cluster.member(leader).ledger().knows(&life("edge-1")));
    agree(&mut cluster, &[1, 2, 3]);
}

#[test]
fn an_edge_is_lost_one_lease_after_its_last_heartbeat_although_its_link_is_open() {
    for choose in [std::convert::identity, follower] {
        let (mut cluster, leader) = Cluster::elected(3);
        let (at, attach) = (choose(leader), ledger::watchers::AttachId(7));
        let is_known = |cluster: &Cluster| cluster.member(leader).ledger().knows(&life("edge-0"));
        cluster.edge(7, "edge-0", at);
        cluster.change(at, |member| member.handle_heartbeat(attach));
        // Heartbeats of a busy edge wait behind its messages.
        for id in 1..=8 {
            cluster.run(1_000);
            cluster.say(at, 7, &ToOrigin::Barrier { id });
        }
        for _ in 0..8 {
            cluster.run(1_000);
            cluster.change(at, |member| member.handle_heartbeat(attach));
        }
        cluster.run(4_900);
        assert!(is_known(&cluster));
        cluster.run(800);
        assert!(!is_known(&cluster));
    }
}

#[test]
fn a_member_that_lags_is_sent_the_state() {
    let (mut cluster, leader) = Cluster::elected(3);
    let lagging = follower(leader);
    cluster.stop(lagging);
    cluster.snapshot_entries = 20;
    // Thresholds are those of a life.
    for one in (1..=3).filter(|one| *one != lagging) {
        cluster.stop(one);
        cluster.start(one);
    }
    cluster.until("a leader", |cluster| cluster.leader().is_some());
    let leader = cluster.leader().unwrap();
    cluster.edge(7, "edge-0", leader);
    cluster.ask(leader, 7, "edge-0", 7, 2, open());
    for seq in 1..=60 {
        let batch = set(&cluster, leader, "x", 1);
        cluster.ask(leader, 7, "edge-0", 2, seq, batch);
    }
    cluster.until("written", |cluster| cluster.answer(7, 2, 60).is_some());
    assert!(cluster.member(leader).status().log.first.0 > 20);
    cluster.start(lagging);
    agree(&mut cluster, &[1, 2, 3]);
    assert!(cluster.snapshots >= 1);
    // It keeps the received membership.
    cluster.stop(lagging);
    cluster.start(lagging);
    agree(&mut cluster, &[1, 2, 3]);
    assert!(cluster.errors.is_empty(), "{:?}", cluster.errors);
}

#[test]
fn acknowledged_entries_survive_a_crash_of_all_members() {
    let (mut cluster, leader) = Cluster::elected(3);
    cluster.edge(7, "edge-0", leader);
    cluster.ask(leader, 7, "edge-0", 7, 2, open());
    let batch = set(&cluster, leader, "x", 9);
    cluster.ask(leader, 7, "edge-0", 2, 1, batch);
    cluster.until("written", |cluster| cluster.answer(7, 2, 1).is_some());
    agree(&mut cluster, &[1, 2, 3]);
    for one in 1..=3 {
        cluster.stop(one);
    }
    for one in 1..=3 {
        cluster.start(one);
    }
    cluster.until("a leader", |cluster| cluster.leader().is_some());
    cluster.run(1_000);
    agree(&mut cluster, &[1, 2, 3]);
    let sync = cluster.member(1).ledger().sync(&key(), None).unwrap();
    assert_eq!(sync.slots[0].1, SlotValue(Bytes::from_static(&[5, 9])));
}

#[test]
fn a_new_member_is_sent_the_state_and_becomes_a_voter_when_it_has_caught_up() {
    let (mut cluster, leader) = Cluster::elected(1);
    cluster.edge(7, "edge-0", leader);
    cluster.ask(leader, 7, "edge-0", 7, 2, open());
    for newcomer in [2, 3] {
        cluster.seat(newcomer, stamp(newcomer), Restored::default());
        let add = Change::AddLearner {
            id: id(newcomer),
            about: about(newcomer),
        };
        cluster
            .change(leader, |member| member.propose_membership(&[add]))
            .unwrap();
        cluster.until("a voter", |cluster| {
            let status = cluster.member(newcomer).status();
            status.log.membership.voters.contains(&id(newcomer))
        });
    }
    agree(&mut cluster, &[1, 2, 3]);
    cluster.stop(1);
    cluster.until("a successor", |cluster| cluster.leader().is_some());
    assert!(cluster.errors.is_empty(), "{:?}", cluster.errors);
}

/// An empty node that votes under a voter's number could elect a leader that lacks committed
/// entries: with one of three isolated, the two others are only formally a majority.
#[test]
fn a_node_that_lost_its_folder_does_not_vote_and_joins_under_a_new_number() {
    let (mut cluster, leader) = Cluster::elected(3);
    let lost = follower(leader);
    let other = follower(lost);
    cluster.cut(other);
    cluster.edge(7, "edge-0", leader);
    let decided = cluster.member(leader).ledger().applied();
    cluster.stop(leader);
    // The only other member with the committed entries loses them.
    cluster.seat(lost, 0xbad, Restored::default());
    cluster.heal();
    cluster.run(10_000);
    assert_eq!(cluster.leader(), None);
    assert!(cluster.member(lost).status().ignored);
    assert!(cluster.errors.contains(&Error::OurFolder(id(other))));
    // The member that has them returns, and the loss is repaired.
    cluster.start(leader);
    cluster.until("a leader", |cluster| cluster.leader().is_some());
    cluster.run(1_000);
    let leader = cluster.leader().unwrap();
    assert!(cluster.member(leader).ledger().applied() > decided);
    assert!(cluster.member(leader).ledger().knows(&life("edge-0")));
    cluster.stop(lost);
    cluster.seat(4, 0xbad, Restored::default());
    let mut anew = about(4);
    anew.stamp = 0xbad;
    let replace = [
        Change::Remove { id: id(lost) },
        Change::AddLearner {
            id: id(4),
            about: anew,
        },
    ];
    cluster
        .change(leader, |member| member.propose_membership(&replace))
        .unwrap();
    cluster.until("replaced", |cluster| {
        let membership = cluster.member(4).status().log.membership;
        membership.voters.contains(&id(4)) && !membership.has(id(lost))
    });
}

/// Proposes requests in an edge's own session, and waits for each answer.
fn ask_all(cluster: &mut Cluster, at: u64, name: &str, from: u64, requests: Vec<Request>) {
    for (seq, request) in (from..).zip(requests) {
        cluster.ask(at, 7, name, 7, seq, request);
        cluster.until("answered", |cluster| cluster.answer(7, 7, seq).is_some());
    }
}

fn remove(cluster: &mut Cluster, leader: u64, gone: u64) {
    let remove = [Change::Remove { id: id(gone) }];
    cluster
        .change(leader, |member| member.propose_membership(&remove))
        .unwrap();
}

#[test]
fn streams_at_a_removed_origin_have_no_place_even_if_the_leader_is_lost() {
    let (mut cluster, leader) = Cluster::elected(3);
    let gone = follower(leader);
    let stays = follower(gone);
    cluster.edge(7, "edge-0", stays);
    let stream = StreamKey {
        at: key().at,
        name: StreamName::new("camera").unwrap(),
    };
    let claim = Request::Claim(claim::Request::Claim {
        key: stream.clone(),
        publication: 1,
        token: Bytes::new(),
        above: Epoch(0),
    });
    ask_all(&mut cluster, stays, "edge-0", 2, vec![claim]);
    let epoch = cluster.member(stays).ledger().stream(&stream).epoch;
    let origin = OriginId::new(&format!("origin-{gone}")).unwrap();
    let place = Request::Claim(claim::Request::Place {
        key: stream.clone(),
        epoch,
        origin: origin.clone(),
    });
    ask_all(&mut cluster, stays, "edge-0", 3, vec![place]);
    let placed = |cluster: &Cluster| cluster.member(stays).ledger().stream(&stream).origin;
    assert_eq!(placed(&cluster), Some(origin));
    remove(&mut cluster, leader, gone);
    // Before it has proposed anything to the ledger.
    cluster.stop(leader);
    cluster.start(leader);
    cluster.until("no place", |cluster| placed(cluster).is_none());
    // It is reported once.
    cluster.run(2_000);
    let said = cluster.member(stays).ledger().applied();
    cluster.run(2_000);
    assert_eq!(cluster.member(stays).ledger().applied(), said);
}

#[test]
fn a_member_that_received_a_state_keeps_its_membership() {
    let (mut cluster, leader) = Cluster::elected(3);
    let lagging = follower(leader);
    cluster.stop(lagging);
    cluster.snapshot_entries = 20;
    // Thresholds are those of a life.
    for one in (1..=3).filter(|one| *one != lagging) {
        cluster.stop(one);
        cluster.start(one);
    }
    cluster.until("a leader", |cluster| cluster.leader().is_some());
    let leader = cluster.leader().unwrap();
    cluster.edge(7, "edge-0", leader);
    cluster.seat(9, stamp(9), Restored::default());
    let add = Change::AddLearner {
        id: id(9),
        about: about(9),
    };
    cluster
        .change(leader, |member| member.propose_membership(&[add]))
        .unwrap();
    let votes = |cluster: &Cluster, at| {
        let membership = cluster.member(at).status().log.membership;
        membership.voters.contains(&id(9))
    };
    cluster.until("a voter", |cluster| votes(cluster, leader));
    ask_all(&mut cluster, leader, "edge-0", 2, vec![open(); 60]);
    assert!(cluster.member(leader).status().log.first.0 > 20);
    cluster.start(lagging);
    agree(&mut cluster, &[1, 2, 3, 9]);
    assert!(cluster.snapshots >= 1);
    // It saves its own state, and starts with it.
    ask_all(&mut cluster, leader, "edge-0", 62, vec![open(); 30]);
    agree(&mut cluster, &[1, 2, 3, 9]);
    cluster.stop(lagging);
    cluster.start(lagging);
    assert!(votes(&cluster, lagging));
}

#[test]
fn a_state_that_does_not_arrive_is_sent_again() {
    let (mut cluster, leader) = Cluster::elected(1);
    cluster.edge(7, "edge-0", leader);
    cluster.stuck = Some(2);
    cluster.seat(2, stamp(2), Restored::default());
    let add = Change::AddLearner {
        id: id(2),
        about: about(2),
    };
    cluster
        .change(leader, |member| member.propose_membership(&[add]))
        .unwrap();
    cluster.until("sent", |cluster| cluster.snapshots == 1);
    // Its timeout is not over.
    cluster.run(8_000);
    assert_eq!(cluster.snapshots, 1);
    cluster.run(4_000);
    assert_eq!(cluster.snapshots, 2);
    cluster.stuck = None;
    cluster.until("a voter", |cluster| {
        let membership = cluster.member(2).status().log.membership;
        membership.voters.contains(&id(2))
    });
    assert_eq!(cluster.snapshots, 3);
    // The result of the first one does not matter any more.
    cluster.change(leader, |member| member.handle_snapshot_sent(id(2), false));
    agree(&mut cluster, &[1, 2]);
}

#[test]
fn a_member_that_shuts_down_transfers_leadership_and_notifies_its_edges() {
    let (mut cluster, leader) = Cluster::elected(3);
    cluster.edge(7, "edge-0", leader);
    cluster.change(leader, Member::start_leaving);
    assert!(cluster.told[&7].contains(&ToEdge::Leaving));
    cluster.until("another leader", |cluster| {
        cluster.leader().is_some_and(|one| one != leader)
    });
    assert_eq!(cluster.member(leader).role().0, Role::Follower);
}

#[test]
fn a_leader_that_was_paused_does_not_end_edges() {
    let (mut cluster, leader) = Cluster::elected(1);
    cluster.edge(7, "edge-0", leader);
    cluster.edge(8, "edge-1", leader);
    cluster.ask(leader, 7, "edge-0", 7, 2, open());
    let lock = Request::Object(object::Request::Lock {
        key: key(),
        lease_ms: 2_000,
    });
    cluster.ask(leader, 7, "edge-0", 2, 1, lock);
    cluster.until("locked", |cluster| {
        cluster.member(leader).ledger().locks().count() == 1
    });
    // One of them attaches again after the pause, which takes it a while.
    let attach = ledger::watchers::AttachId(8);
    cluster.change(leader, |member| member.handle_detach(attach));
    for _ in 0..3 {
        cluster.now += std::time::Duration::from_secs(7);
        cluster.run(10);
        let ledger = cluster.member(leader).ledger();
        assert!(ledger.knows(&life("edge-0")) && ledger.knows(&life("edge-1")));
        assert_eq!(ledger.locks().count(), 1);
    }
    // A pause is limited.
    cluster.until("expired", |cluster| {
        cluster.member(leader).ledger().locks().count() == 0
    });
    cluster.run(5_100);
    let ledger = cluster.member(leader).ledger();
    assert!(ledger.knows(&life("edge-0")) && !ledger.knows(&life("edge-1")));
}

/// Writes the same slots again and again, 480 kB each time, and looks at the cluster after each.
fn write_much(cluster: &mut Cluster, times: u64, mut look: impl FnMut(&Cluster)) {
    cluster.stop(1);
    cluster.start(1);
    cluster.until("a leader", |cluster| cluster.leader().is_some());
    cluster.edge(7, "edge-0", 1);
    cluster.ask(1, 7, "edge-0", 7, 2, open());
    let value = SlotValue(Bytes::from(vec![1; PART]));
    for seq in 1..=times {
        let Request::Object(object::Request::Batch {
            key, epoch, base, ..
        }) = set(cluster, 1, "x", 1)
        else {
            panic!("a write");
        };
        let slots = (0..PARTS).map(|slot| SlotOp::Set {
            slot: SlotName::new(&slot.to_string()).unwrap(),
            value: value.clone(),
        });
        let batch = Request::Object(object::Request::Batch {
            key,
            epoch,
            base,
            policy: Policy::LastWriterWins,
            ops: slots.collect(),
        });
        cluster.ask(1, 7, "edge-0", 2, seq, batch);
        let answer = cluster.answer(7, 2, seq).unwrap();
        assert!(answer.starts_with("Object(Written"), "{answer}");
        cluster.told.clear();
        look(cluster);
    }
}

const PART: usize = 60_000;
const PARTS: usize = 8;

#[test]
fn entries_for_members_that_are_behind_are_limited_in_bytes() {
    let mut cluster = Cluster::of(1);
    // No state is saved, since most entries would be dropped with that.
    cluster.snapshot_bytes = u64::MAX;
    let most = (TAIL_BYTES / (PART * PARTS)) as u64;
    let mut held = 0;
    write_much(&mut cluster, most + 10, |cluster| {
        let log = cluster.member(1).status().log;
        held = log.last.0 + 1 - log.first.0;
        // At first there are a few small ones as well.
        assert!(held <= most + 5, "{held} entries");
    });
    assert!(
        (most - 1..=most).contains(&held),
        "{held} entries of {most}"
    );
}

#[test]
fn a_state_is_saved_when_so_many_bytes_were_written() {
    let mut cluster = Cluster::of(1);
    cluster.snapshot_bytes = 5 * (PART * PARTS) as u64;
    let mut saves = std::collections::BTreeSet::new();
    write_much(&mut cluster, 20, |cluster| {
        let saved = cluster.disk(1).saved.unwrap().index();
        let last = cluster.member(1).status().log.last;
        assert!(last.0 - saved.0 <= 10, "{saved} of {last}");
        saves.insert(saved);
    });
    assert!((4..=6).contains(&saves.len()), "{saves:?}");
}

#[test]
fn a_member_that_continues_alone_has_removed_all_others_also_recent_ones() {
    let (mut cluster, leader) = Cluster::elected(3);
    cluster.edge(7, "edge-0", leader);
    cluster.seat(4, stamp(4), Restored::default());
    let gone = follower(leader);
    let replace = [
        Change::Remove { id: id(gone) },
        Change::AddLearner {
            id: id(4),
            about: about(4),
        },
    ];
    cluster
        .change(leader, |member| member.propose_membership(&replace))
        .unwrap();
    cluster.until("replaced", |cluster| {
        let membership = cluster.member(leader).status().log.membership;
        membership.voters.contains(&id(4)) && !membership.has(id(gone))
    });
    // The state that is saved is that of the founding.
    let disk = cluster
        .disk(leader)
        .found_again((id(leader), about(leader)), 7);
    (1..=4).for_each(|number| cluster.stop(number));
    cluster.seat(leader, stamp(leader), disk);
    cluster.until("it leads", |cluster| cluster.leader() == Some(leader));
    assert!(cluster.member(leader).ledger().knows(&life("edge-0")));
    let membership = cluster.member(leader).status().log.membership;
    assert_eq!(membership.voters, [id(leader)].into());
    let others = (1..=4).filter(|number| *number != leader).map(id);
    assert_eq!(membership.removed, others.collect());
    assert_eq!(membership.departed[&id(4)].stamp, stamp(4));
}

/// Whether any member has refused a message for this reason.
fn refused(cluster: &Cluster, why: impl Fn(Misbehaviour) -> bool) -> bool {
    cluster.errors.iter().any(|error| match error {
        Error::Consensus(consensus::Error::Misbehaved(_, what)) => why(*what),
        _ => false,
    })
}

#[test]
fn a_folder_restored_from_a_backup_is_detected() {
    let (mut cluster, leader) = Cluster::elected(3);
    let old = (1..=3).find(|one| *one != leader).unwrap();
    let copy = cluster.disk(old);
    cluster.edge(7, "edge-0", leader);
    cluster.run(500);
    cluster.stop(old);
    cluster.run(100);
    cluster.seat(old, stamp(old), copy);
    cluster.until("noticed", |cluster| {
        refused(cluster, |what| matches!(what, Misbehaviour::Lost { .. }))
    });
}

#[test]
fn a_write_that_a_restored_folder_has_undone_is_detected_by_a_member_that_has_it() {
    let (mut cluster, leader) = Cluster::elected(3);
    let [old, behind] = [1, 2].map(|next| (leader + next - 1) % 3 + 1);
    let copy = cluster.disk(old);
    cluster.cut(behind);
    cluster.edge(7, "edge-0", leader);
    cluster.run(300);
    cluster.stop(leader);
    cluster.stop(old);
    cluster.heal();
    // Neither of the two that are there has what was written.
    cluster.seat(old, stamp(old), copy);
    cluster.until("another leader", |cluster| cluster.leader().is_some());
    let next = cluster.leader().unwrap();
    cluster.edge(8, "edge-1", next);
    assert!(!cluster.member(next).ledger().knows(&life("edge-0")));
    cluster.start(leader);
    cluster.until("noticed", |cluster| {
        refused(cluster, |what| matches!(what, Misbehaviour::Undone { .. }))
    });
    assert!(cluster.member(leader).ledger().knows(&life("edge-0")));
}

#[test]
fn malformed_bytes_end_no_member() {
    let (mut cluster, leader) = Cluster::elected(3);
    let now = cluster.now;
    for len in 0..64 {
        let bytes = Bytes::from(vec![1; len]);
        let handled = cluster.change(leader, |member| {
            let peer = member.handle_peer(id(2), &bytes, now);
            let state = State::decode(&member.snapshot().encode()).unwrap();
            let state = member.handle_snapshot(id(2), &bytes, state, now);
            (peer, state)
        });
        assert!(handled.0.is_err() && handled.1.is_err());
    }
    assert_eq!(cluster.leader(), Some(leader));
}

#[test]
fn a_member_proposes_only_what_its_disk_takes_and_loses_no_edge_meanwhile() {
    let (mut cluster, _) = Cluster::elected(1);
    cluster.edge(1, "edge-0", 1);
    cluster.change(1, |member| member.set_writes(Writes::None));
    assert_eq!(cluster.told[&1].last(), Some(&ToEdge::Leader(None)));
    let last = cluster.member(1).status().log.last;
    cluster.ask(1, 1, "edge-0", 1, 2, open());
    cluster.run(20_000);
    assert_eq!(cluster.member(1).status().log.last, last);
    assert!(cluster.change(1, Member::is_up_to_date));

    cluster.change(1, |member| member.set_writes(Writes::Essential));
    assert_eq!(cluster.told[&1].last(), Some(&ToEdge::Leader(Some(id(1)))));
    cluster.ask(1, 1, "edge-0", 1, 2, open());
    assert!(cluster.answer(1, 1, 2).is_some());
    let write = set(&cluster, 1, "a", 1);
    cluster.ask(1, 1, "edge-0", 7, 1, write.clone());
    cluster.run(100);
    assert_eq!(cluster.answer(1, 7, 1), None);

    cluster.change(1, |member| member.set_writes(Writes::All));
    cluster.ask(1, 1, "edge-0", 7, 1, write);
    assert!(cluster.answer(1, 7, 1).is_some());
}

#[test]
fn a_state_that_was_not_saved_is_tried_again_after_a_pause() {
    let mut cluster = Cluster::of(1);
    (cluster.snapshot_entries, cluster.unsaved) = (4, Some(0));
    cluster.start(1);
    cluster.until("a leader", |cluster| cluster.leader().is_some());
    cluster.edge(1, "edge-0", 1);
    (2..20).for_each(|seq| cluster.ask(1, 1, "edge-0", 1, seq, open()));
    assert_eq!(cluster.unsaved.take(), Some(1));
    cluster.run(SAVE_AGAIN.as_secs() * 1_000);
    cluster.ask(1, 1, "edge-0", 1, 20, open());
    let saved = cluster.disk(1).saved.unwrap();
    assert_eq!(saved.index(), cluster.member(1).ledger().applied());
}
