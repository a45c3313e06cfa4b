//! The SRT URL that Selvage prints keeps the stream key off the network.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::server::labelled;
use selvage_cluster_tests::lab::{PLAYER, Server, Viewer, ports, until};

use super::caller::Caller;
use super::{PATIENT, publish};

/// Passes datagrams between one caller and a server until `is_done`, and keeps the caller's bytes.
fn tap(socket: &UdpSocket, server: SocketAddr, sent: &Mutex<Vec<u8>>, is_done: &AtomicBool) {
    let (mut buffer, mut caller) = ([0; 2048], server);
    socket
        .set_read_timeout(Some(Duration::from_millis(100)))
        .unwrap();
    while !is_done.load(Ordering::Relaxed) {
        let Ok((length, from)) = socket.recv_from(&mut buffer) else {
            continue;
        };
        if from != server {
            caller = from;
            // SRT reverses each four bytes of a stream ID.
            let words = buffer[..length].chunks(4);
            sent.lock()
                .unwrap()
                .extend(words.flat_map(|word| word.iter().rev()));
        }
        let to = if from == server { caller } else { server };
        socket.send_to(&buffer[..length], to).unwrap();
    }
}

#[test]
fn ffmpeg_publishes_with_the_printed_url_and_a_listener_on_the_network_gets_no_key() {
    static SENT: Mutex<Vec<u8>> = Mutex::new(Vec::new());
    static IS_DONE: AtomicBool = AtomicBool::new(false);
    let server = Server::plan().start();
    let (srt, shown) = (server.listener("srt"), server.tell("channel new stage"));
    let key = labelled(&shown, "Stream key");
    let (_, query) = labelled(&shown, "SRT").split_once('?').unwrap();
    let socket = UdpSocket::bind(ports::any()).unwrap();
    let url = format!("srt://{}?{query}&{PATIENT}", socket.local_addr().unwrap());
    let tapping = std::thread::spawn(move || tap(&socket, srt, &SENT, &IS_DONE));
    let mut encoder = publish(Fixture::H264, &[], &url);
    let viewer = Viewer::play(server.rtmp, "live", "stage");
    until("the channel is on air", PLAYER, || viewer.count() > 10);

    let sent = String::from_utf8_lossy(&SENT.lock().unwrap()).into_owned();
    let stream_id = query.split('&').next().unwrap();
    let stream_id = stream_id.strip_prefix("streamid=").unwrap();
    assert!(sent.contains(stream_id), "the tap reads stream IDs");
    assert!(!sent.contains(key), "the stream key is on the network");

    for passphrase in [None, Some("another-passphrase")] {
        assert!(Caller::call(srt, stream_id, passphrase).is_err());
    }
    let mut rtmp = Raw::connect(server.rtmp, "live").unwrap();
    let (stream, name) = (rtmp.create_stream().unwrap(), stream_id.rsplit('/').next());
    assert_ne!(
        rtmp.publish(stream, name.unwrap()).unwrap(),
        "NetStream.Publish.Start"
    );

    server.tell("channel key stage");
    until("a new key ends the publish", PLAYER, || {
        encoder.ended().is_some()
    });
    IS_DONE.store(true, Ordering::Relaxed);
    tapping.join().unwrap();
}
