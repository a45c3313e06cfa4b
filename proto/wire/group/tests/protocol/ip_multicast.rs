//! Groups with IP multicast, in a simulated network.
#![allow(clippy::print_stdout, reason = "the figures are of interest")]

use std::net::IpAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use selvage_group as group;

use crate::world::{Weather, World};
use group::member::{Event, Media, NotSent, Reach, StreamInfo, StreamSettings};
use group::{GroupSpecifier, MulticastAddress};

const SECOND: Duration = Duration::from_secs(1);

const CALM: Weather = Weather {
    lost: 0,
    delay: Duration::from_millis(10),
};

/// One datagram of twenty is lost.
const LOSSY: Weather = Weather {
    lost: 50,
    delay: Duration::from_millis(10),
};

/// A group with streams by IP multicast.
fn cinema() -> GroupSpecifier {
    GroupSpecifier {
        multicast: true,
        posting: true,
        server_channel: true,
        multicast_addresses: vec![MulticastAddress {
            group: ([239, 1, 2, 3], 4000).into(),
            source: None,
        }],
        ..GroupSpecifier::new("cinema")
    }
}

fn media(number: u32) -> Media {
    // Each second begins with a message of three fragments.
    let len = if number.is_multiple_of(25) { 2500 } else { 700 };
    let payload = (0..len).map(|at| (at as u32 ^ number) as u8).collect();
    Media {
        kind: 9,
        time: number * 40,
        payload,
    }
}

/// The first member publishes 25 messages a second, and all others play them.
fn film(world: &mut World, seconds: u32) {
    let settings = StreamSettings::default();
    for at in world.present().into_iter().skip(1) {
        world.with(at, |member, now| member.play("film", settings, now));
    }
    world
        .with(0, |member, now| member.publish("film", settings, now))
        .unwrap();
    send(world, 0..seconds * 25);
}

fn send(world: &mut World, numbers: Range<u32>) {
    for number in numbers {
        let media = media(number);
        world
            .with(0, |member, now| member.send_media("film", &media, now))
            .unwrap();
        world.run(SECOND / 25);
    }
}

fn info(world: &World, at: usize) -> StreamInfo {
    world.member(at).stream_info("film").unwrap()
}

/// The numbers of the messages that a member has played, and when.
fn shown(world: &mut World, at: usize) -> Vec<(Instant, u32)> {
    let events = world.events(at).into_iter();
    let played = events.filter_map(|(when, event)| match event {
        Event::Media { media: it, .. } => {
            assert_eq!(it, media(it.time / 40));
            Some((when, it.time / 40))
        }
        _ => None,
    });
    played.collect()
}

fn played(world: &mut World, at: usize) -> Vec<u32> {
    let shown = shown(world, at).into_iter();
    shown.map(|(_, number)| number).collect()
}

#[test]
fn members_find_each_other_on_a_subnet_and_not_across() {
    let spec = GroupSpecifier {
        posting: true,
        member_updates: true,
        ..GroupSpecifier::new("home")
    };
    let mut world = World::new(spec.build(), LOSSY, 1);
    for number in 0..12 {
        world.join();
        world.plug(number, (number % 2) as u8);
        world.run(SECOND / 3);
    }
    world.run(SECOND * 20);
    for at in 0..12 {
        let neighbors: Vec<_> = world.member(at).neighbors().collect();
        let numbers: Vec<_> = neighbors.iter().map(|peer| world.number(peer)).collect();
        assert_eq!(numbers.len(), 5, "{at}: {numbers:?}");
        assert!(numbers.iter().all(|other| other % 2 == at % 2));
    }
    let text = Bytes::from_static(b"dinner");
    world.with(2, |member, now| member.post(text, now)).unwrap();
    world.run(SECOND);
    for at in 0..12 {
        let posts = world.events(at).into_iter();
        let posts = posts.filter(|(_, event)| matches!(event, Event::Posted { .. }));
        assert_eq!(posts.count(), usize::from(at != 2 && at % 2 == 0), "{at}");
    }
}

#[test]
fn members_repair_what_ip_multicast_loses_and_share_it_with_those_without() {
    let mut world = World::new(cinema().build(), LOSSY, 2);
    for number in 0..20 {
        world.join();
        if number % 2 == 0 {
            world.plug(number, 1);
        }
    }
    world.run(SECOND * 5);
    let start = world.now;
    film(&mut world, 20);
    let sent = info(&world, 0);
    world.run(SECOND * 9);
    let fragments = 20 * 27;
    assert_eq!(sent.fragments_sent_by_ip_multicast, fragments);
    let mut delays = [Vec::new(), Vec::new()];
    for at in 1..20 {
        let it = info(&world, at);
        let by_peers = it.fragments_pushed_from_peers + it.fragments_requested_from_peers;
        assert_eq!(
            it.fragments_received_from_ip_multicast + by_peers,
            fragments
        );
        if at % 2 == 0 {
            let share = it.fragments_received_from_ip_multicast * 100 / fragments;
            assert!((88..100).contains(&share), "{share} %");
        } else {
            assert_eq!(it.fragments_received_from_ip_multicast, 0);
        }
        let shown = shown(&mut world, at);
        let numbers: Vec<_> = shown.iter().map(|(_, number)| *number).collect();
        assert_eq!(numbers, Vec::from_iter(0..20 * 25), "{at}");
        // The beginning is left out: the paths are found then.
        let later = shown.iter().filter(|(_, number)| *number >= 5 * 25);
        delays[at % 2].extend(later.map(|(when, number)| *when - (start + SECOND / 25 * *number)));
    }
    for (delays, who) in delays.iter_mut().zip(["with", "without"]) {
        delays.sort();
        let [median, most] = [50, 99].map(|share| delays[delays.len() * share / 100]);
        println!("{who} IP multicast: {median:?} later, 99 % within {most:?}");
    }
}

#[test]
fn a_network_that_loses_much_is_not_relied_on() {
    let mut world = World::new(cinema().build(), CALM, 8);
    for number in 0..6 {
        world.join();
        world.plug(number, 1);
    }
    world.run(SECOND * 5);
    world.casts_lost = 400;
    film(&mut world, 30);
    let pushed = info(&world, 3).fragments_pushed_from_peers;
    assert!(pushed > 100, "{pushed}");
    // It is tried again.
    world.casts_lost = 0;
    send(&mut world, 30 * 25..100 * 25);
    let before = info(&world, 3);
    send(&mut world, 100 * 25..110 * 25);
    let after = info(&world, 3);
    let by_cast = after.fragments_received_from_ip_multicast;
    assert_eq!(
        by_cast - before.fragments_received_from_ip_multicast,
        10 * 27
    );
    assert_eq!(
        after.fragments_pushed_from_peers,
        before.fragments_pushed_from_peers
    );
    world.run(SECOND * 9);
    assert_eq!(played(&mut world, 3), Vec::from_iter(0..110 * 25));
}

#[test]
fn a_publisher_that_gets_a_network_uses_it() {
    let mut world = World::new(cinema().build(), CALM, 10);
    for _ in 0..2 {
        world.join();
    }
    world.run(SECOND * 5);
    film(&mut world, 2);
    assert_eq!(info(&world, 0).fragments_sent_by_ip_multicast, 0);
    for number in 0..2 {
        world.plug(number, 1);
    }
    send(&mut world, 50..100);
    world.run(SECOND * 9);
    assert_eq!(info(&world, 0).fragments_sent_by_ip_multicast, 54);
    assert!(info(&world, 1).fragments_received_from_ip_multicast > 40);
    assert_eq!(played(&mut world, 1), Vec::from_iter(0..100));
}

#[test]
fn a_member_that_comes_late_begins_at_once() {
    let mut world = World::new(cinema().build(), CALM, 9);
    for number in 0..6 {
        world.join();
        world.plug(number, 1);
    }
    world.run(SECOND * 5);
    film(&mut world, 30);
    let late = world.join();
    world.plug(late, 1);
    let settings = StreamSettings::default();
    world.with(late, |member, now| member.play("film", settings, now));
    send(&mut world, 30 * 25..33 * 25);
    let played = played(&mut world, late);
    assert!(played[0] < 32 * 25, "{}", played[0]);
    assert_eq!(played, Vec::from_iter(played[0]..33 * 25));
}

#[test]
fn without_peers_a_loss_is_skipped_at_once() {
    let spec = GroupSpecifier {
        peer_to_peer_disabled: true,
        ..cinema()
    };
    let mut world = World::new(spec.build(), LOSSY, 3);
    for number in 0..4 {
        world.join();
        world.plug(number, number as u8);
    }
    film(&mut world, 10);
    world.run(SECOND / 2);
    for at in 1..4 {
        assert_eq!(world.member(at).neighbors().count(), 0);
        let it = info(&world, at);
        assert_eq!(
            it.fragments_pushed_from_peers + it.fragments_requested_from_peers,
            0
        );
        let played = played(&mut world, at);
        assert!((200..250).contains(&played.len()), "{}", played.len());
        assert!(*played.last().unwrap() > 240, "the last ones are shown");
    }
    let text = Bytes::from_static(b"hello");
    let refused = world.with(1, |member, now| member.post(text, now));
    assert_eq!(refused, Err(NotSent::Forbidden));
}

#[test]
fn a_stream_that_ends_is_over_for_those_who_only_listen() {
    let spec = GroupSpecifier {
        peer_to_peer_disabled: true,
        ..cinema()
    };
    let mut world = World::new(spec.build(), CALM, 4);
    for number in 0..2 {
        world.join();
        world.plug(number, 1);
    }
    film(&mut world, 1);
    world.with(0, |member, now| member.unpublish("film", now));
    world.run(SECOND);
    let events = world.events(1);
    let has = |wanted: &Event| events.iter().any(|(_, event)| event == wanted);
    assert!(has(&Event::StreamPublished("film".into())));
    assert!(has(&Event::StreamEnded("film".into())));
    // Later ones with that name are new.
    world.run(SECOND * 12);
    film(&mut world, 1);
    assert_eq!(played(&mut world, 1), Vec::from_iter(0..25));
}

#[test]
fn only_the_source_is_heard() {
    let source = IpAddr::from([10, 1, 1, 1]);
    let address = MulticastAddress {
        source: Some(source),
        ..cinema().multicast_addresses[0]
    };
    let spec = GroupSpecifier {
        peer_to_peer_disabled: true,
        multicast_addresses: vec![address],
        ..cinema()
    };
    let mut world = World::new(spec.build(), CALM, 5);
    for number in 0..3 {
        world.join();
        world.plug(number, 1);
    }
    let settings = StreamSettings::default();
    let refused = world.with(1, |member, now| member.publish("film", settings, now));
    assert_eq!(refused, Err(NotSent::Forbidden), "nobody would hear it");
    film(&mut world, 2);
    assert_eq!(played(&mut world, 2).len(), 50);

    // The same datagrams from elsewhere.
    let mut other = World::new(spec_without_source(&spec_of(&world)), CALM, 7);
    other.join();
    other.plug(0, 1);
    let settings = StreamSettings::default();
    let publish = |member: &mut group::Member, now| member.publish("forged", settings, now);
    other.with(0, publish).unwrap();
    let forged = other.take_casts();
    assert!(!forged.is_empty());
    world.cast([10, 1, 1, 9].into(), Reach::Site, &forged[0]);
    world.run(SECOND);
    let published = Event::StreamPublished("forged".into());
    let heard = |world: &mut World| {
        let events = world.events(2);
        events.iter().any(|(_, event)| *event == published)
    };
    assert!(!heard(&mut world));
    world.cast([10, 1, 1, 1].into(), Reach::Site, &forged[0]);
    world.run(SECOND);
    assert!(heard(&mut world), "it is a matter of the source alone");
}

#[test]
fn a_recorded_datagram_is_of_no_use_later() {
    let mut world = World::new(cinema().build(), CALM, 6);
    world.join();
    world.plug(0, 1);
    let settings = StreamSettings::default();
    let publish = |member: &mut group::Member, now| member.publish("film", settings, now);
    world.with(0, publish).unwrap();
    let recorded = world.take_casts();
    world.crash(0);
    world.run(SECOND * 400);
    let late = world.join();
    world.plug(late, 1);
    world.cast([10, 1, 1, 7].into(), Reach::Site, &recorded[0]);
    world.run(SECOND);
    let events = world.events(late);
    let events: Vec<_> = events.into_iter().map(|(_, event)| event).collect();
    assert_eq!(events, [Event::ClocksDiffer]);
}

fn spec_of(world: &World) -> GroupSpecifier {
    world.member(0).spec().specifier().clone()
}

/// The address with its source is a hint, and not part of the group's identity.
fn spec_without_source(spec: &GroupSpecifier) -> group::GroupSpec {
    GroupSpecifier {
        multicast_addresses: cinema().multicast_addresses,
        ..spec.clone()
    }
    .build()
}
