//! An encoder closes its socket while its last frames are still in a TCP buffer. They must arrive.

use std::path::PathBuf;
use std::time::Duration;

use rustix::net::sockopt::set_socket_linger;
use selvage_cluster_tests::lab::feed::{tags, video_frames};
use selvage_cluster_tests::lab::fixture::encoded;
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::peer::Ffmpeg;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::kind::USER_CONTROL;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, Viewer, until, until_some};

const PING_REQUEST: [u8; 6] = [0, 6, 0, 0, 0, 0];

/// A file that is longer than several acknowledgement windows. Its frames all differ, and have about 13 kB each.
fn noise() -> PathBuf {
    let input = "-f lavfi -i color=gray:s=96x64:r=100:d=6,noise=alls=100:allf=t";
    encoded(
        "lossless-noise",
        &format!("{input} -c:v libx264 -preset ultrafast -qp 0 -g 200"),
    )
}

#[track_caller]
fn until_seen(viewer: &Viewer, frame: &[u8]) {
    until("the viewer has the last frame", SOON, || {
        viewer.look(|seen| seen.media.iter().any(|(_, it)| it.body == frame))
    });
}

#[test]
fn ffmpeg_sends_a_file_at_full_speed_and_exits() {
    let (cluster, file) = (Cluster::start(1, 1), noise());
    let frames = video_frames(&std::fs::read(&file).unwrap());
    assert!(frames.concat().len() > 5_000_000);
    let rounds = [Ffmpeg::Legacy, Ffmpeg::Modern].repeat(3);
    for (round, ffmpeg) in rounds.into_iter().enumerate() {
        let name = format!("a{round}");
        let viewer = Viewer::play(cluster.edges[0].addr, "live", &name);
        let mut command = ffmpeg.command();
        command.args(["-v", "error", "-nostdin", "-i"]).arg(&file);
        command.args(["-c", "copy", "-f", "flv", &cluster.url(0, "live", &name)]);
        let publisher = Process::spawn("ffmpeg", &command);
        publisher.wait(PLAYER).well("ffmpeg");
        until_seen(&viewer, frames.last().unwrap());
    }
}

#[test]
fn frames_before_a_reset_are_read_although_a_response_fails() {
    let mut cluster = Cluster::start(1, 1);
    let edge = &mut cluster.edges[0];
    let viewer = Viewer::play(edge.addr, "live", "a");
    let NetStream { mut raw, stream } = NetStream::connect(edge.addr);
    raw.publish(stream, "a").unwrap();
    let mut tags = tags(&std::fs::read(noise()).unwrap()).into_iter();
    let mut send = |raw: &mut Raw, count: usize| {
        let sent: Vec<_> = tags.by_ref().take(count).collect();
        for tag in &sent {
            raw.send(tag.kind, stream, tag.time, &tag.body).unwrap();
        }
        sent
    };
    // This burst opens the TCP window, so that the edge's socket holds more than one read.
    let mut arrived = send(&mut raw, 300);
    until_seen(&viewer, &arrived.last().unwrap().body);

    edge.process.freeze();
    raw.send(USER_CONTROL, 0, 0, &PING_REQUEST).unwrap();
    arrived.extend(send(&mut raw, 40));
    let mut queued = until_some("the socket is listed", SOON, || unacknowledged(&mut raw));
    while queued > 0 {
        queued = queued.saturating_sub(arrived.pop().unwrap().body.len());
    }
    set_socket_linger(raw.socket(), Some(Duration::ZERO)).unwrap();
    drop(raw);
    edge.process.thaw();
    until_seen(&viewer, &arrived.last().unwrap().body);
}

/// The bytes in the send queue of the client's socket.
fn unacknowledged(raw: &mut Raw) -> Option<usize> {
    let inode = rustix::fs::fstat(raw.socket()).ok()?.st_ino.to_string();
    let table = std::fs::read_to_string("/proc/net/tcp").ok()?;
    let mut rows = table.lines().map(str::split_whitespace);
    let mut row = rows.find(|row| row.clone().nth(9) == Some(&inode))?;
    usize::from_str_radix(row.nth(4)?.split_once(':')?.0, 16).ok()
}
