//! Thousands of members in a simulated network.
#![allow(clippy::print_stdout, reason = "the figures are of interest")]

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use selvage_group as group;

use crate::world::{Weather, World};
use group::member::{Event, GroupTraffic, Media, StreamSettings};
use group::{GroupSpec, GroupSpecifier};

const SECOND: Duration = Duration::from_secs(1);

const CALM: Weather = Weather {
    lost: 0,
    delay: Duration::from_millis(20),
};

const ROUGH: Weather = Weather {
    lost: 20,
    delay: Duration::from_millis(80),
};

fn spec() -> GroupSpec {
    GroupSpecifier {
        routing: true,
        multicast: true,
        object_replication: true,
        posting: true,
        server_channel: true,
        ..GroupSpecifier::new("mesh")
    }
    .build()
}

/// Members, from the environment or a number that a test without optimisation can take.
#[expect(clippy::disallowed_methods, reason = "only the size of the test")]
fn members(default: usize) -> usize {
    let number = std::env::var("SELVAGE_GROUP_MEMBERS");
    let number = number.ok().and_then(|number| number.parse().ok());
    number.unwrap_or(default)
}

/// A group whose members join within some seconds.
fn gather(count: usize, weather: Weather, seed: u64) -> World {
    let mut world = World::new(spec(), weather, seed);
    let pause = SECOND * 10 / u32::try_from(count).unwrap().max(100);
    for _ in 0..count {
        world.join();
        world.run(pause);
    }
    world.run(SECOND * 20);
    world
}

#[test]
fn the_mesh_is_connected_and_nobody_has_too_many_neighbours() {
    let count = members(300);
    let world = gather(count, CALM, 1);
    let links: Vec<usize> = world
        .present()
        .iter()
        .map(|at| world.member(*at).neighbors().count())
        .collect();
    let wanted = world.member(0).neighbors_wanted();
    let mean = links.iter().sum::<usize>() as f64 / links.len() as f64;
    let estimates = world
        .present()
        .iter()
        .map(|at| world.member(*at).estimated_members())
        .sum::<u64>();
    println!(
        "{count} members: {mean:.1} neighbours, {} to {}, wanted {wanted}; estimated {} members",
        links.iter().min().unwrap(),
        links.iter().max().unwrap(),
        estimates / count as u64,
    );
    assert_eq!(world.reachable(), count);
    assert!(mean < 2.0 * wanted as f64, "{mean}");
}

#[test]
fn the_mesh_stays_connected_when_a_third_of_the_members_crash() {
    let count = members(200);
    let mut world = gather(count, ROUGH, 2);
    for number in (0..count).filter(|number| number % 3 == 1) {
        world.crash(number);
    }
    world.run(SECOND * 30);
    let left = world.present().len();
    assert_eq!(world.reachable(), left);
    for at in world.present() {
        let neighbors = world.member(at).neighbors().count();
        assert!(neighbors >= 6, "{at} has {neighbors} neighbours");
    }
}

/// A group after a partition that the server has not seen.
fn partitioned(time: Duration, seed: u64) -> World {
    let count = 60_usize;
    let mut world = gather(count, ROUGH, seed);
    world.partition((0..count).step_by(3).collect());
    world.run(time);
    assert_eq!(world.reachable(), count.div_ceil(3));
    world.heal();
    world
}

#[test]
fn the_ring_closes_within_two_seconds_after_a_partition() {
    for seconds in [17, 36, 95, 260] {
        let mut world = partitioned(SECOND * seconds, seconds.into());
        world.run(SECOND * 2);
        assert_eq!(world.gaps(), 0, "after {seconds} s");
    }
}

#[test]
fn parts_that_have_forgotten_each_other_become_one_group() {
    let mut world = partitioned(group::limits::HEARD_FOR * 3, 8);
    world.run(group::limits::REMIND + SECOND);
    assert_eq!(world.gaps(), 0);
}

#[test]
fn traffic_is_reported_by_purpose_and_direction() {
    let mut world = gather(2, CALM, 9);
    world.with(0, |member, now| member.add_have_objects(0..=99, now));
    for second in 0..20 {
        world.with(1, |member, now| {
            member.add_want_objects(second..=second, now);
        });
        world.run(SECOND / 2);
        world.with(0, |member, now| {
            member.post(vec![second as u8; 1000].into(), now).unwrap();
            member.send_to_all_neighbors(&vec![0; 3000].into()).unwrap();
            member.write_object(crate::world::peer(1), second, vec![0; 9000].into());
        });
        world.run(SECOND / 2);
    }
    let [from, to] = [0, 1].map(|at| world.member(at).traffic(world.now));
    for (sent, received, expected) in [
        (from.posting_send_data, to.posting_receive_data, 1000.0),
        (from.posting_send_control, to.posting_receive_control, 33.0),
        (from.routing_send, to.routing_receive, 3000.0),
        (
            from.object_replication_send,
            to.object_replication_receive,
            9000.0,
        ),
        (to.routing_send, from.routing_receive, 0.0),
    ] {
        let near = expected * 0.85..=expected * 1.15;
        assert!(
            near.contains(&sent) && near.contains(&received),
            "{from:?} {to:?}"
        );
    }
    world.run(SECOND * 10);
    assert_eq!(world.member(0).traffic(world.now), GroupTraffic::default());
}

#[test]
fn a_post_reaches_every_member_once() {
    let count = members(200);
    let mut world = gather(count, ROUGH, 3);
    let mut sent = Vec::new();
    for text in ["one", "two", "three"] {
        let from = usize::try_from(world.roll(count as u64)).unwrap();
        let message = Bytes::from_static(text.as_bytes());
        let id = world
            .with(from, |member, now| member.post(message.clone(), now))
            .unwrap();
        sent.push((from, id, world.now));
        let repeated = world.with(from, |member, now| member.post(message, now));
        assert!(repeated.is_err());
        world.run(SECOND / 10);
    }
    world.run(SECOND * 5);
    let mut delays = Vec::new();
    for at in world.present() {
        let events = world.events(at);
        for (from, id, sent) in &sent {
            let came = events.iter().filter_map(|(came, event)| match event {
                Event::Posted { id: other, .. } if other == id => Some(*came - *sent),
                _ => None,
            });
            let came: Vec<_> = came.collect();
            assert_eq!(came.len(), usize::from(at != *from), "{at} of {from}");
            delays.extend(came);
        }
    }
    delays.sort();
    println!(
        "{count} members, up to {:?} between two: a post takes {:?} (median), {:?} (p99), {:?} at most",
        ROUGH.delay,
        delays[delays.len() / 2],
        delays[delays.len() * 99 / 100],
        delays[delays.len() - 1],
    );
    assert!(delays[delays.len() * 99 / 100] < SECOND * 2);
}

#[test]
fn messages_to_single_members_arrive_there() {
    let mut world = gather(30, CALM, 4);
    let message = Bytes::from_static(b"psst");
    let to = world.with(3, |member, _| {
        member.send_to_neighbor(group::member::Side::NextIncreasing, &message)
    });
    let to = to.unwrap();
    // The address of a member is nearest to itself.
    let mut at = 5;
    let target = world.member(21).address();
    let mut steps = 0;
    loop {
        let next = world
            .with(at, |member, _| member.send_to_nearest(target, &message))
            .unwrap();
        let next = world.number(&next);
        if next == at {
            break;
        }
        (at, steps) = (next, steps + 1);
        assert!(steps < 6, "it goes around");
    }
    assert_eq!(at, 21);
    let all = world
        .with(7, |member, _| member.send_to_all_neighbors(&message))
        .unwrap();
    world.run(SECOND);
    let mut received = BTreeMap::new();
    for at in 0..30 {
        for (_, event) in world.events(at) {
            if let Event::SentTo { from, nearest, .. } = event {
                received
                    .entry((from, nearest))
                    .or_insert_with(Vec::new)
                    .push(at);
            }
        }
    }
    assert_eq!(
        received[&(crate::world::peer(3), None)],
        [world.number(&to)]
    );
    assert_eq!(received[&(crate::world::peer(7), None)].len(), all);
    assert_eq!(
        received[&(crate::world::peer(21), Some(target))],
        [21],
        "from itself"
    );
}

#[test]
fn only_members_with_the_password_publish_and_post() {
    let open = GroupSpecifier {
        publish_password: Some(group::Password::new(b"", b"film")),
        posting_password: Some(group::Password::new(b"s", b"talk")),
        ..spec().specifier().clone()
    };
    let trusted = GroupSpecifier {
        publish_authorization: Some(b"film".to_vec()),
        posting_authorization: Some(b"talk".to_vec()),
        ..open.clone()
    };
    let mut world = World::new(open.build(), CALM, 5);
    for _ in 0..10 {
        world.join();
    }
    let publisher = world.join_with(trusted.build());
    world.run(SECOND * 10);
    let settings = StreamSettings::default();
    let refused = world.with(0, |member, now| member.publish("a", settings, now));
    assert!(refused.is_err());
    assert!(
        world
            .with(0, |member, now| member.post(Bytes::from_static(b"x"), now))
            .is_err()
    );
    for at in 0..10 {
        world.with(at, |member, now| member.play("a", settings, now));
    }
    world.with(publisher, |member, now| {
        member.post(Bytes::from_static(b"hear"), now).unwrap();
        member.publish("a", settings, now).unwrap();
    });
    for time in 0..160 {
        let media = media(time * 50, 100);
        world
            .with(publisher, |member, now| member.send_media("a", &media, now))
            .unwrap();
        world.run(SECOND / 20);
    }
    world.run(SECOND * 4);
    for at in 0..10 {
        let events = world.events(at);
        let posts = events
            .iter()
            .filter(|(_, event)| matches!(event, Event::Posted { .. }));
        assert_eq!(posts.count(), 1);
        let media = events
            .iter()
            .filter(|(_, event)| matches!(event, Event::Media { .. }));
        assert!(media.count() > 20, "{at}");
    }
}

#[test]
fn a_member_of_another_vendor_exchanges_a_protected_stream_but_begins_none() {
    let open = GroupSpecifier {
        publish_password: Some(group::Password::new(b"", b"film")),
        ..spec().specifier().clone()
    };
    let trusted = GroupSpecifier {
        publish_authorization: Some(b"film".to_vec()),
        ..open.clone()
    };
    let mut world = World::new(trusted.build(), CALM, 5);
    world.foreign.insert(1);
    let [own, foreign] = [world.join(), world.join()];
    world.run(SECOND * 10);
    let settings = StreamSettings::default();
    for (at, plays, publishes) in [(own, "b", "a"), (foreign, "a", "b")] {
        world.with(at, |member, now| {
            member.play(plays, settings, now);
            member.publish(publishes, settings, now).unwrap();
        });
    }
    for time in 0..100 {
        for (at, name) in [(own, "a"), (foreign, "b")] {
            let media = media(time * 50, 100);
            world
                .with(at, |member, now| member.send_media(name, &media, now))
                .unwrap();
        }
        world.run(SECOND / 20);
    }
    world.run(SECOND * 4);
    let played = |at| {
        let events = world.events(at);
        events
            .iter()
            .filter(|(_, it)| matches!(it, Event::Media { .. }))
            .count()
    };
    assert_eq!([own, foreign].map(played), [0, 100]);
}

fn media(time: u32, len: usize) -> Media {
    let payload = (0..len).map(|at| (at as u32 ^ time) as u8).collect();
    Media {
        kind: 9,
        time,
        payload,
    }
}

/// What all members but the first received of its stream.
struct Received {
    /// Messages that arrived of those that were sent after the member had joined, per thousand.
    share: u64,
    worst: u64,
    delays: Vec<Duration>,
}

/// The first member publishes 25 messages a second, while some members crash and others join.
fn film(world: &mut World, seconds: u32, crashes_a_minute: usize) -> Received {
    let settings = StreamSettings::default();
    for at in world.present() {
        world.with(at, |member, now| match at {
            0 => member.publish("film", settings, now).unwrap(),
            _ => member.play("film", settings, now),
        });
    }
    let start = world.now;
    let (mut sent, mut crashes) = (BTreeMap::new(), 0);
    for number in 0..seconds * 25 {
        let time = number * 40;
        // A message in three fragments each second.
        let len = if number % 25 == 0 { 2500 } else { 700 };
        sent.insert(time, world.now);
        let media = media(time, len);
        world
            .with(0, |member, now| member.send_media("film", &media, now))
            .unwrap();
        world.run(SECOND / 25);
        let due = crashes_a_minute * usize::try_from(number).unwrap() / (60 * 25);
        while crashes < due {
            crashes += 1;
            let others = world.present();
            let victim = 1 + usize::try_from(world.roll(others.len() as u64 - 1)).unwrap();
            world.crash(others[victim]);
            let newcomer = world.join();
            world.with(newcomer, |member, now| member.play("film", settings, now));
        }
    }
    world.run(SECOND * 12);
    // The beginning is left out: the paths are found then.
    let counted = start + SECOND * 10;
    let (mut delays, mut all, mut worst) = (Vec::new(), (0, 0), 1000);
    for at in world.present().into_iter().filter(|at| *at != 0) {
        let mut came = BTreeMap::new();
        let mut last = None;
        for (when, event) in world.events(at) {
            if let Event::Media { name, media: it } = event {
                assert_eq!(name, "film");
                assert!(last.is_none_or(|last| last < it.time), "in order");
                assert_eq!(it, media(it.time, it.payload.len()));
                last = Some(it.time);
                came.insert(it.time, when);
            }
        }
        let first = came.keys().next().copied().unwrap_or(u32::MAX);
        let due = sent.range(first..).filter(|(_, at)| **at >= counted);
        let (mut expected, mut arrived) = (0, 0);
        for (time, sent) in due {
            expected += 1;
            if let Some(came) = came.get(time) {
                arrived += 1;
                delays.push(*came - *sent);
            }
        }
        let is_old = at < world.founders;
        assert!(!is_old || expected > 0, "{at} sees nothing");
        worst = worst.min((arrived * 1000_u64).checked_div(expected).unwrap_or(1000));
        all = (all.0 + arrived, all.1 + expected);
    }
    delays.sort();
    let share = all.0 * 1000 / all.1;
    Received {
        share,
        worst,
        delays,
    }
}

#[test]
fn a_stream_reaches_all_though_fragments_are_lost_and_members_crash() {
    let count = members(150);
    let mut world = gather(count, ROUGH, 6);
    world.founders = count;
    world.bytes.clear();
    let received = film(&mut world, 30, count / 20);
    let bytes = |metadata| world.bytes.get(metadata).copied().unwrap_or_default();
    let info = world.member(0).stream_info("film").unwrap();
    let payload = 30 * (24 * 700 + 2500);
    println!(
        "{count} members, 2 % lost, 5 % leave a minute: {}.{} % of the messages, {} per thousand at the \
         worst member; delay {:?} (median), {:?} (p99); each member received {:.2} times the stream, and \
         {:.1} % of it for control; the publisher sent it {:.1} times",
        received.share / 10,
        received.share % 10,
        received.worst,
        received.delays[received.delays.len() / 2],
        received.delays[received.delays.len() * 99 / 100],
        bytes(group::wire::MEDIA) as f64 / (count * payload) as f64,
        bytes(group::wire::MEDIA_CONTROL) as f64 / (count * payload) as f64 * 100.0,
        (info.bytes_pushed_to_peers + info.bytes_requested_by_peers) as f64 / payload as f64,
    );
    assert!(received.share >= 995, "{}", received.share);
}

#[test]
fn the_stream_of_a_new_publisher_with_the_same_name_replaces_the_lost_one() {
    let mut world = gather(12, CALM, 7);
    let settings = StreamSettings::default();
    for at in 2..12 {
        world.with(at, |member, now| member.play("a", settings, now));
    }
    for publisher in [0, 1] {
        world
            .with(publisher, |member, now| member.publish("a", settings, now))
            .unwrap();
        for time in 0..100 {
            let media = media(time * 40 + publisher as u32 * 100_000, 100);
            world
                .with(publisher, |member, now| member.send_media("a", &media, now))
                .unwrap();
            world.run(SECOND / 25);
        }
        if publisher == 0 {
            world.crash(0);
        }
    }
    world.with(1, |member, now| member.unpublish("a", now));
    world.run(SECOND * 20);
    for at in 2..12 {
        let events = world.events(at);
        let count = |is: fn(&Event) -> bool| events.iter().filter(|(_, event)| is(event)).count();
        assert_eq!(count(|event| matches!(event, Event::StreamReset(_))), 1);
        assert_eq!(count(|event| matches!(event, Event::StreamEnded(_))), 1);
        let second =
            count(|event| matches!(event, Event::Media { media, .. } if media.time >= 100_000));
        // Also those that came before the first stream counted as lost.
        assert_eq!(second, 100, "{at}");
    }
}

#[test]
fn objects_spread_and_the_first_member_may_leave_once_one_copy_is_out() {
    const OBJECTS: u64 = 300;
    let mut world = gather(11, ROUGH, 8);
    let object = |index: u64| Bytes::from(index.to_be_bytes().repeat(2048));
    world.with(0, |member, now| {
        member.add_have_objects(0..=OBJECTS - 1, now);
    });
    for at in 1..11 {
        world.with(at, |member, now| {
            member.add_want_objects(0..=OBJECTS - 1, now);
        });
    }
    let mut have = BTreeMap::<usize, std::collections::BTreeSet<u64>>::new();
    have.insert(0, (0..OBJECTS).collect());
    let (mut sent_by_first, mut rounds) = (0, 0);
    while have
        .iter()
        .any(|(at, have)| *at != 0 && have.len() < OBJECTS as usize)
        || have.len() < 10
    {
        rounds += 1;
        assert!(
            rounds < 3000,
            "{:?}",
            have.values().map(|have| have.len()).collect::<Vec<_>>()
        );
        for at in world.present() {
            for (_, event) in world.events(at) {
                match event {
                    Event::ObjectRequested { peer, index } => {
                        assert!(have[&at].contains(&index));
                        sent_by_first += usize::from(at == 0);
                        world.with(at, |member, _| {
                            member.write_object(peer, index, object(index));
                        });
                    }
                    Event::ObjectFetched { index, object: it } => {
                        assert_eq!(it, object(index));
                        assert!(have.entry(at).or_default().insert(index), "it came twice");
                        world.with(at, |member, now| {
                            member.add_have_objects(index..=index, now);
                        });
                    }
                    _ => {}
                }
            }
        }
        let others = have
            .iter()
            .filter(|(at, _)| **at != 0)
            .flat_map(|(_, have)| have);
        let copies = others.collect::<std::collections::BTreeSet<_>>().len();
        if copies == OBJECTS as usize && world.present().contains(&0) {
            println!("{OBJECTS} objects: the first member has sent {sent_by_first} when it leaves");
            world.crash(0);
        }
        world.run(SECOND / 20);
    }
    assert!(!world.present().contains(&0));
}
