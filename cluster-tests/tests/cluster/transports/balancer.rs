//! RTMPT behind a plain load balancer, which gives each request of a client to another edge.

use std::fmt::Write as _;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, program, publish};
use selvage_cluster_tests::lab::raw::{Raw, is_timeout};
use selvage_cluster_tests::lab::{Cadence, Cluster, PLAYER, Process, SOON, ports, until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// HAProxy gives each request to the next edge.
fn balancer(folder: &Path, edges: &[Node]) -> (Process, SocketAddr) {
    let addr = ports::free(1)[0];
    // librtmp knows only `Content-Length`, and HAProxy writes small letters.
    let mut text = format!(
        "global\n h1-case-adjust content-length Content-Length\n\
         defaults\n mode http\n timeout connect 5s\n timeout client 60s\n timeout server 60s\n\
         option h1-case-adjust-bogus-client\n\
         listen edges\n bind {addr}\n balance roundrobin\n"
    );
    for edge in edges {
        writeln!(text, " server {} {}", edge.id, edge.addr).unwrap();
    }
    let file = folder.join("haproxy.cfg");
    std::fs::write(&file, text).unwrap();
    let mut haproxy = program("haproxy", "haproxy");
    haproxy.arg("-db").arg("-f").arg(&file);
    let process = Process::spawn("haproxy", &haproxy);
    until("HAProxy listens", SOON, || {
        std::net::TcpStream::connect(addr).is_ok()
    });
    (process, addr)
}

/// Carries RTMP inside HTTP, for clients that do not know how.
struct Bridge {
    addr: SocketAddr,
    _runtime: tokio::runtime::Runtime,
}

impl Bridge {
    fn to(server: SocketAddr) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let listener = runtime.block_on(TcpListener::bind(ports::any())).unwrap();
        let addr = listener.local_addr().unwrap();
        runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                // The client notices that its connection ends.
                tokio::spawn(async move { drop(carry(client, server).await) });
            }
        });
        Self {
            addr,
            _runtime: runtime,
        }
    }
}

async fn carry(mut client: TcpStream, server: SocketAddr) -> io::Result<()> {
    let mut http = TcpStream::connect(server).await?;
    http.set_nodelay(true)?;
    let session = post(&mut http, "/open/1", b"\0").await?;
    let session = String::from_utf8_lossy(&session).trim().to_owned();
    let mut buffer = vec![0; 64 * 1024];
    for number in 0_u64.. {
        let read = match client.try_read(&mut buffer) {
            Ok(0) => break,
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            Err(error) => return Err(error),
        };
        let answer = match read {
            0 => post(&mut http, &format!("/idle/{session}/{number}"), b"\0").await?,
            _ => {
                post(
                    &mut http,
                    &format!("/send/{session}/{number}"),
                    &buffer[..read],
                )
                .await?
            }
        };
        client.write_all(&answer[1..]).await?;
    }
    post(&mut http, &format!("/close/{session}/0"), b"\0").await?;
    Ok(())
}

async fn post(http: &mut TcpStream, path: &str, body: &[u8]) -> io::Result<Vec<u8>> {
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: a\r\nContent-Type: application/x-fcs\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    http.write_all(&[head.as_bytes(), body].concat()).await?;
    let mut answer = Vec::new();
    loop {
        if http.read_buf(&mut answer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let Some(end) = answer.windows(4).position(|four| four == b"\r\n\r\n") else {
            continue;
        };
        let head = String::from_utf8_lossy(&answer[..end]).to_lowercase();
        if !head.starts_with("http/1.1 200 ") {
            return Err(io::Error::other(head));
        }
        let len = head.split_once("content-length: ").unwrap().1;
        let len: usize = len.lines().next().unwrap().parse().unwrap();
        let have = answer.len() - end - 4;
        answer.resize(end + 4 + len, 0);
        http.read_exact(&mut answer[end + 4 + have..]).await?;
        return Ok(answer.split_off(end + 4));
    }
}

/// `SELVAGE_PLAYERS` sets another number.
fn players() -> usize {
    let given = std::env::var("SELVAGE_PLAYERS").ok();
    given.map_or(200, |given| given.parse().unwrap())
}

mod needs_system {
    use super::*;

    #[test]
    fn players_and_publishers_of_rtmpt_may_reach_another_edge_with_each_request() {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::start(3, 3);
        let (_haproxy, at) = balancer(folder.path(), &cluster.edges);
        let _publisher = publish(Fixture::H264, &format!("rtmpt://{at}/live/a"));
        let direct = format!("rtmp://{}/live/a", cluster.edges[0].addr);
        assert!(peer::packets(Ffmpeg::Legacy, &direct, 3)[0] >= 70);
        let file = folder.path().join("dump.flv");
        let mut recorder = peer::rtmpdump(&format!("rtmpt://{at}/live/a"), &file);
        let records = |more: u64| {
            let size = || file.metadata().map_or(0, |file| file.len());
            let target = size() + more;
            until("rtmpdump has recorded more", PLAYER, || size() >= target);
        };
        records(100_000);
        // Requests that were on their way are repeated through the next origin.
        for origin in &mut cluster.origins[..2] {
            origin.restart();
            until("the origin is back", SOON, || origin.is_ready());
            records(100_000);
        }
        assert_eq!(recorder.ended(), None);
        let packets = peer::packets(Ffmpeg::Modern, &format!("rtmpt://{at}/live/a"), 3);
        assert!(packets[0] >= 70, "{packets:?}");
    }

    #[test]
    fn many_players_of_rtmpt_share_three_edges() {
        let folder = tempfile::tempdir().unwrap();
        let cluster = Cluster::start(1, 3);
        let (_haproxy, at) = balancer(folder.path(), &cluster.edges);
        let _publisher = publish(
            Fixture::AudioOnly,
            &format!("rtmp://{}/live/a", cluster.edges[0].addr),
        );
        let bridge = Bridge::to(at);
        let play = || {
            let mut raw = Raw::connect(bridge.addr, "live")?;
            let stream = raw.create_stream()?;
            raw.play(stream, "a")?;
            raw.socket().set_nonblocking(true)?;
            Ok::<_, io::Error>(raw)
        };
        let mut players: Vec<Raw> = std::thread::scope(|scope| {
            let joining: Vec<_> = (0..players()).map(|_| scope.spawn(play)).collect();
            let joined = joining.into_iter().map(|player| player.join().unwrap());
            joined.collect::<io::Result<_>>().unwrap()
        });
        // Everybody gets the sound of some seconds, 8 kB each, while all play.
        let mut sink = vec![0; 1 << 16];
        let mut reads = Cadence::every(Duration::from_millis(50));
        let mut bytes = vec![0; players.len()];
        until("everybody has heard some seconds", PLAYER, || {
            for (raw, bytes) in players.iter_mut().zip(&mut bytes) {
                match raw.socket().read(&mut sink) {
                    Ok(0) => panic!("a player has lost its connection"),
                    Ok(read) => *bytes += read,
                    Err(error) => assert!(is_timeout(&error), "{error}"),
                }
            }
            reads.tick();
            bytes.iter().all(|bytes| *bytes > 40_000)
        });
    }
}
