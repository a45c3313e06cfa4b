//! An encoder that publishes a case by SRT, faster than it plays.

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use model::Class;
use selvage_cluster_tests::lab::{SOON, ports};
use srt::{Caller, Dial, Settings};

use super::transport::Muxer;
use crate::timeline::cases::Case;

/// Messages that are sent between two reads.
const BURST: usize = 16;

pub(super) fn publish(edge: SocketAddr, case: &Case) -> Result<(), String> {
    let socket = UdpSocket::bind(ports::any()).unwrap();
    socket.connect(edge).unwrap();
    let pause = Duration::from_millis(10);
    socket.set_read_timeout(Some(pause)).unwrap();
    let dial = Dial {
        stream_id: format!("live/{}", case.name).into(),
        timeout: SOON,
        ..Dial::default()
    };
    // No packet is given up, however busy the machine is.
    let settings = Settings::with_latency(Duration::from_secs(10));
    let seed = client::random_bytes();
    let mut caller = Caller::new(dial, settings, edge.ip(), seed, Instant::now());
    let (mut datagram, mut out) = ([0; srt::DATAGRAM_MAX], Vec::new());
    let mut connection = loop {
        let due = caller.poll_transmit(Instant::now(), &mut out);
        if due.map_err(|why| why.to_string())?.is_some() {
            socket.send(&std::mem::take(&mut out)).unwrap();
        }
        if let Ok(len) = socket.recv(&mut datagram) {
            let answer = caller.handle(&datagram[..len], Instant::now());
            if let Some(connection) = answer.map_err(|why| why.to_string())? {
                break connection;
            }
        }
    };
    let mut muxer = Muxer::new(&case.encoder);
    let mut bursts = case.encoder.all.chunks(BURST);
    while connection.closed().is_none() {
        if let Some(burst) = bursts.next() {
            let mut bytes = Vec::new();
            burst.iter().for_each(|it| muxer.write(it, &mut bytes));
            assert!(connection.send(&bytes, Class::Key, Instant::now()));
        } else if connection.held() == 0 {
            // The edge has acknowledged everything.
            connection.close();
        }
        if let Ok(len) = socket.recv(&mut datagram) {
            connection.handle(&mut datagram[..len], Instant::now(), |_| {});
        }
        connection.handle_timeout(Instant::now(), |_| {});
        while connection.poll_transmit(Instant::now(), &mut out).is_some() {
            socket.send(&std::mem::take(&mut out)).unwrap();
        }
    }
    match bursts.len() {
        0 => Ok(()),
        _ => Err(format!("the call has ended: {:?}", connection.closed())),
    }
}
