//! Hosts with several addresses.

use std::net::IpAddr;

use super::*;

/// Returns the datagrams that an end sends, with their local address.
fn sent(world: &mut World, place: usize) -> Vec<(Option<IpAddr>, SocketAddr, Vec<u8>)> {
    let mut buffer = [0; limits::STARTUP_DATAGRAM_MAX];
    let mut sent = Vec::new();
    loop {
        let batch = world.ends[place].1.poll_batch(world.now, &mut buffer, 1);
        match batch.output {
            Output::Transmit { to, len } => sent.push((batch.near, to, buffer[..len].to_vec())),
            Output::Event(_) => {}
            Output::Timeout(_) => return sent,
        }
    }
}

/// Lets a client at a port communicate with one address of the server. Returns source and
/// destination of the responses.
fn talk(
    world: &mut World,
    (client, server): (usize, usize),
    port: u16,
    near: IpAddr,
) -> Vec<(Option<IpAddr>, SocketAddr)> {
    let (now, mut answers) = (world.now, Vec::new());
    loop {
        let asked = sent(world, client);
        if asked.is_empty() {
            return answers;
        }
        for (_, _, mut datagram) in asked {
            let server = &mut world.ends[server].1;
            server.handle_datagram_at(at(port), Some(near), &mut datagram, now);
        }
        for (from, to, mut datagram) in sent(world, server) {
            answers.push((from, to));
            let client = &mut world.ends[client].1;
            client.handle_datagram(at(1935), &mut datagram, now);
        }
    }
}

#[test]
fn responses_leave_from_the_address_that_received_the_request() {
    let (mut world, client, server) = client_and_server();
    let [first, second] = [[198, 51, 100, 7], [198, 51, 100, 8]].map(IpAddr::from);
    world.ends[client].1.open(URL, &[at(1935)], world.now);
    let answers = talk(&mut world, (client, server), 5000, first);
    assert!(answers.len() >= 2, "a hello and a keying: {answers:?}");
    let all = |answers: &[(Option<IpAddr>, SocketAddr)], near, port| {
        answers
            .iter()
            .all(|answer| *answer == (Some(near), at(port)))
    };
    assert!(all(&answers, first, 5000), "{answers:?}");
    // The client moves, and sends to the other address: so does the check.
    world.now += Duration::from_secs(20);
    for (_, end) in &mut world.ends {
        let ids: Vec<u32> = end.sessions.keys().copied().collect();
        for id in ids {
            end.session_mut(SessionId(id)).unwrap().ask_at_once();
        }
    }
    sent(&mut world, server);
    let answers = talk(&mut world, (client, server), 6000, second);
    let moved = answers.iter().filter(|(_, to)| *to == at(6000));
    assert!(moved.clone().count() > 0, "{answers:?}");
    assert!(moved.clone().all(|(near, _)| *near == Some(second)));
    let home = answers.iter().filter(|(_, to)| *to == at(5000));
    assert!(home.clone().all(|(near, _)| *near == Some(first)));
}

#[test]
fn no_datagram_leaves_from_an_address_of_the_other_family() {
    let (mut world, client, server) = client_and_server();
    world.ends[client].1.open(URL, &[at(1935)], world.now);
    let near = IpAddr::from([198, 51, 100, 7]);
    talk(&mut world, (client, server), 5000, near);
    // The client moves to IPv6, and another shard receives its datagram.
    world.now += Duration::from_secs(20);
    let (now, new) = (
        world.now,
        SocketAddr::from(([0x2001, 0xdb8, 0, 0, 0, 0, 0, 1], 6000)),
    );
    let ids: Vec<u32> = world.ends[client].1.sessions.keys().copied().collect();
    for id in ids {
        let session = world.ends[client].1.session_mut(SessionId(id));
        session.unwrap().ask_at_once();
    }
    for (_, _, mut datagram) in sent(&mut world, client) {
        let server = &mut world.ends[server].1;
        server.handle_datagram(new, &mut datagram, now);
    }
    let answers = sent(&mut world, server);
    let near_of = |there: SocketAddr| {
        let to_there = answers.iter().filter(move |(_, to, _)| *to == there);
        to_there.map(|(near, ..)| *near).collect::<Vec<_>>()
    };
    assert_eq!(near_of(new), [None], "the check");
    assert_eq!(near_of(at(5000)), [Some(near)], "the answer");
}
