//! The load of `tools/bench-webrtc`: `viewers ADDRESS PATH COUNT` watches by WHEP, with RTCP as a browser sends it.
//!
//! For each line on its standard input, it prints how many video frames the slowest viewer and all viewers have got since the last one.

use std::error::Error;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use model::Kind;
use selvage_webrtc::{Call, Endpoint, Output, Peer, Role};

/// The viewers read their sockets in turn, so that no packet wakes a thread. That keeps the load cheaper than the server.
const ROUND: Duration = Duration::from_millis(20);

struct Viewer {
    peer: Peer,
    socket: UdpSocket,
    frames: Arc<AtomicU64>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [server, path, count] = &arguments[..] else {
        return Err("usage: viewers ADDRESS PATH COUNT".into());
    };
    let (joined, arrivals) = std::sync::mpsc::channel::<Viewer>();
    std::thread::spawn(move || {
        let mut viewers = Vec::new();
        loop {
            let next = Instant::now() + ROUND;
            viewers.extend(arrivals.try_iter());
            viewers.iter_mut().for_each(Viewer::read);
            std::thread::sleep(next.saturating_duration_since(Instant::now()));
        }
    });
    let mut counters = Vec::new();
    for _ in 0..count.parse()? {
        let viewer = Viewer::join(server.parse()?, path)?;
        counters.push(viewer.frames.clone());
        joined.send(viewer)?;
        std::thread::sleep(2 * ROUND);
    }
    for _ in std::io::stdin().lines() {
        let frames = counters.iter().map(|it| it.swap(0, Ordering::Relaxed));
        let (least, all) = frames.fold((u64::MAX, 0), |sum, it| (sum.0.min(it), sum.1 + it));
        writeln!(std::io::stdout(), "{least} {all}")?;
    }
    Ok(())
}

impl Viewer {
    fn join(server: SocketAddr, path: &str) -> Result<Self, Box<dyn Error>> {
        let (call, offer) = Call::new(Role::Viewer, Instant::now()).ok_or("no offer")?;
        let (mut http, mut response) = (TcpStream::connect(server)?, String::new());
        let head =
            format!("POST {path} HTTP/1.0\r\nHost: {server}\r\nContent-Type: application/sdp");
        let request = format!("{head}\r\nContent-Length: {}\r\n\r\n{offer}", offer.len());
        http.write_all(request.as_bytes())?;
        http.read_to_string(&mut response)?;
        let answer = response.split_once("\r\n\r\n").map_or("", |it| it.1);
        let candidate = answer.lines().find(|it| it.starts_with("a=candidate:"));
        let port = candidate.and_then(|it| it.split(' ').nth(5));
        let udp = SocketAddr::new(server.ip(), port.ok_or(response.as_str())?.parse()?);
        let socket = UdpSocket::bind((server.ip(), 0))?;
        socket.connect(udp)?;
        socket.set_nonblocking(true)?;
        Ok(Self {
            peer: (call.accept(answer, udp, Instant::now())).ok_or("an invalid answer")?,
            socket,
            frames: Arc::default(),
        })
    }

    fn read(&mut self) {
        let (mut packet, now) = ([0; 2_000], Instant::now());
        loop {
            while let Some(output) = self.peer.poll(now) {
                if let Output::Packet(_, packet) = output {
                    let _is_lost = self.socket.send(&packet);
                } else if matches!(output, Output::Media { media, .. } if media.kind == Kind::Video)
                {
                    self.frames.fetch_add(1, Ordering::Relaxed);
                }
            }
            let Ok((len, from)) = self.socket.recv_from(&mut packet) else {
                return;
            };
            (self.peer).handle_packet(Endpoint::Udp(from), &packet[..len], now);
        }
    }
}
