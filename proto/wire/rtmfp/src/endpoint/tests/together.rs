//! Acknowledgements of datagrams that the owner read together.

use super::*;

#[test]
fn every_second_datagram_is_acknowledged_and_all_acknowledgements_leave_at_once() {
    let (mut world, client, server) = client_and_server();
    open(&mut world, client, URL, 1935);
    let (now, id) = (world.now, world.opened(client)[0]);
    let session = world.ends[client].1.session_mut(id).unwrap();
    let flow = session.open_flow(b"v", Options::default()).unwrap();
    let write = |world: &mut World| {
        let session = world.ends[client].1.session_mut(id).unwrap();
        let picture = vec![7; 10_000];
        let written = session.write(flow, picture, Priority::Key, None, now);
        written.unwrap();
    };
    write(&mut world);
    world.settle();
    write(&mut world);
    let mut buffer = [0; 64 * limits::DATAGRAM_MAX];
    let mut datagrams = Vec::new();
    while let Output::Transmit { len, .. } = world.ends[client].1.poll_output(now, &mut buffer) {
        datagrams.push(buffer[..len].to_vec());
    }
    assert_eq!(datagrams.len(), 4, "the initial window");

    let session = world.opened(server)[0];
    let end = &mut world.ends[server].1;
    for mut datagram in datagrams {
        end.handle_datagram(at(5000), &mut datagram, now);
        assert!(!end.acknowledge(session, now), "it has no events");
    }
    let batch = end.poll_batch(now, &mut buffer, 64);
    let Output::Transmit { to, len } = batch.output else {
        panic!("{batch:?}");
    };
    assert_eq!((to, len), (at(5000), 2 * batch.segment));
    let acks = buffer[..len].to_vec();
    let rest = end.poll_batch(now, &mut buffer, 64);
    assert!(matches!(rest.output, Output::Timeout(_)), "{rest:?}");

    let (_, in_flight) = world.ends[client].1.session(id).unwrap().in_flight();
    assert!(in_flight > 3600, "{in_flight}");
    for ack in acks.chunks(batch.segment) {
        let end = &mut world.ends[client].1;
        end.handle_datagram(at(1935), &mut ack.to_vec(), now);
    }
    let (_, in_flight) = world.ends[client].1.session(id).unwrap().in_flight();
    assert_eq!(in_flight, 0);
}
