//! Wrong logins and idle connections at the administration port keep no administrator out.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, connect, socket_with};
use selvage_cluster_tests::lab::raw::amf::{self, Amf};
use selvage_cluster_tests::lab::raw::{Raw, dial, kind, until_closed};
use selvage_cluster_tests::lab::{Cluster, SOON, Settings, http, ports, tier};

use super::fms_admin::USERS;

fn start() -> (Cluster, SocketAddr, [Settings; 2]) {
    let users = Settings::new(USERS);
    let (listen, [_, path]) = (ports::any(), users.args());
    let settings = Settings::new(&format!(
        "[fms_admin]\nlisten = {listen:?}\nusers_file = {path:?}"
    ));
    let mut cluster = Cluster::start_configured(1, &settings.args(), 0, &[]);
    let origin = &mut cluster.origins[0];
    let port = origin.listener("fms_admin");
    (cluster, port, [users, settings])
}

/// Logs in from another loopback address than the other clients of the test.
#[track_caller]
fn log_in_from_elsewhere(port: SocketAddr) {
    let (family, flags) = (AddressFamily::INET, SocketFlags::CLOEXEC);
    let socket = socket_with(family, SocketType::STREAM, flags, None).unwrap();
    bind(&socket, &SocketAddr::from((ports::host(), 0))).unwrap();
    connect(&socket, &port).unwrap();
    let mut socket = TcpStream::from(socket);
    socket.set_read_timeout(Some(SOON)).unwrap();
    socket
        .write_all(b"GET /admin/ping?auser=ann&apswd=s3cret HTTP/1.0\r\n\r\n")
        .unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    assert!(answer.contains("NetConnection.Call.Success"), "{answer}");
}

/// Returns how long the administrator waited.
fn log_in_beside_wrong_logins() -> Duration {
    let (cluster, port, _files) = start();
    let mut held = Vec::new();
    for length in [200_000, 200_000, 10_000, 10_000] {
        let mut raw = Raw::open(port).unwrap();
        let object = Amf::Object(vec![("app".into(), Amf::text("admin"))]);
        let mut body = amf::bytes(&[
            Amf::text("connect"),
            Amf::Number(1.0),
            object,
            Amf::text("ann"),
        ]);
        body.push(0x0c);
        body.extend(u32::to_be_bytes(length));
        body.extend((0..length).map(|_| b'x'));
        let _may_be_closed = raw.send(kind::COMMAND, 0, 0, &body);
        held.push(raw);
    }
    let long = format!("/admin/ping?auser=ann&apswd={}", "x".repeat(10_000));
    assert!(http::get(port, &long).unwrap().1.contains("Rejected"));
    let wrong: Vec<TcpStream> = (0..100).map(|_| dial(port).unwrap()).collect();
    for mut socket in &wrong {
        let request = b"GET /admin/ping?auser=ann&apswd=wrong HTTP/1.1\r\nHost: a\r\n\r\n";
        let _may_be_closed = socket.write_all(&request.repeat(100));
    }
    let began = Instant::now();
    log_in_from_elsewhere(port);
    let waited = began.elapsed();
    for raw in &mut held {
        until_closed(raw.socket(), SOON);
    }
    assert!(cluster.origins[0].process.peak_resident() < 256 << 20);
    waited
}

#[test]
fn wrong_logins_from_one_address_do_not_keep_another_out() {
    log_in_beside_wrong_logins();
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn wrong_logins_from_one_address_do_not_delay_another() {
        let waited = log_in_beside_wrong_logins();
        tier::within("a login", Duration::from_secs(1), waited);
    }

    #[weight(light)]
    #[test]
    fn silent_and_half_sent_connections_are_closed() {
        let (_cluster, port, _files) = start();
        let mut sockets: Vec<TcpStream> = (0..2).map(|_| dial(port).unwrap()).collect();
        sockets[1].write_all(&[3; 100]).unwrap();
        let mut shaken = Raw::open(port).unwrap();
        for socket in sockets.iter_mut().chain([shaken.socket()]) {
            until_closed(socket, Duration::from_secs(15));
        }
    }
}
