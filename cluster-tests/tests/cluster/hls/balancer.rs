//! HLS behind a plain load balancer: players that reach another edge with each request.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::judge::playlist::Watch;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::{program, publish};
use selvage_cluster_tests::lab::{Cadence, PLAYER, Process, SOON, http, ports, until};

/// HAProxy gives each request to the next edge that is ready.
fn balancer(folder: &Path, edges: &[Node]) -> (Process, SocketAddr) {
    let addr = ports::free(1)[0];
    let mut text = format!(
        "defaults\n mode http\n timeout connect 2s\n timeout client 60s\n timeout server 60s\n\
         timeout check 60s\n\
         retries 3\n option redispatch 1\n retry-on conn-failure empty-response\n\
         listen edges\n bind {addr}\n balance roundrobin\n option httpchk GET /readyz\n"
    );
    for edge in edges {
        let (id, to, port) = (&edge.id, edge.addr, edge.http.port());
        writeln!(text, " server {id} {to} check port {port} inter 200ms").unwrap();
    }
    let file = folder.join("haproxy.cfg");
    std::fs::write(&file, text).unwrap();
    let mut haproxy = program("haproxy", "haproxy");
    haproxy.arg("-db").arg("-f").arg(&file);
    (Process::spawn("haproxy", &haproxy), addr)
}

/// For how long a playlist lists a part, at least.
const PARTS_LISTED: Duration = Duration::from_secs(4);

/// What players have seen. Their judges rest after each playlist, so that they bound no wall time.
#[derive(Debug, Default)]
struct Audience {
    is_over: AtomicBool,
    segments: AtomicUsize,
    errors: Mutex<Vec<String>>,
    /// Every file that was loaded, by its name.
    files: Mutex<HashMap<String, Vec<u8>>>,
}

impl Audience {
    /// Plays without parts, as most players do: a playlist each second, and each segment once.
    fn play(&self, at: SocketAddr) {
        let (mut last, mut watch) = (None, Watch::default());
        let mut reloads = Cadence::every(Duration::from_secs(1));
        while !self.is_over.load(Ordering::Relaxed) {
            reloads.tick();
            let list = match http::get(at, "/live/a/live.m3u8") {
                Ok((200, list)) => list,
                other => return self.complain(format!("a playlist: {other:?}")),
            };
            watch.see(&list, Instant::now());
            watch.rest();
            if let Some(broken) = watch.broken().first() {
                return self.complain(broken.clone());
            }
            for name in list.lines().filter(|line| !line.starts_with('#')) {
                let number = name.split(['-', '.']).nth(1).unwrap();
                let number = number.parse::<u64>().unwrap();
                match last {
                    Some(last) if number <= last => continue,
                    Some(last) if number > last + 1 => {
                        return self.complain(format!("{name} follows {last}: {list}"));
                    }
                    Some(_) | None => last = Some(number),
                }
                self.load(at, name);
                self.segments.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Plays with low latency: asks for the playlist with the next part, which is there when the response comes.
    fn play_parts(&self, at: SocketAddr) {
        let (mut next, mut watch) = (None, Watch::default());
        let mut asked = Instant::now();
        while !self.is_over.load(Ordering::Relaxed) {
            let before = std::mem::replace(&mut asked, Instant::now());
            let query = next.map_or(String::new(), |(segment, part)| {
                format!("?_HLS_msn={segment}&_HLS_part={part}")
            });
            let list = match http::get(at, &format!("/live/a/low.m3u8{query}")) {
                Ok((200, list)) => list,
                other => return self.complain(format!("{query}: {other:?}")),
            };
            if before.elapsed() > PARTS_LISTED {
                // This player was too slow to see whether the announced part came.
                watch = Watch::default();
            }
            match next {
                Some((segment, part)) => watch.see_awaited(&list, segment, part, Instant::now()),
                None => watch.see(&list, Instant::now()),
            }
            watch.rest();
            if let Some(broken) = watch.broken().first() {
                return self.complain(broken.clone());
            }
            let hint = list.lines().find_map(|line| {
                let name = line.strip_prefix("#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"")?;
                name.strip_suffix('"')
            });
            let Some(hint) = hint else {
                return self.complain(format!("no hint: {list}"));
            };
            self.load(at, hint);
            let mut numbers = hint.split(['-', '.']).skip(1);
            let segment = numbers.next().unwrap().parse().unwrap();
            next = Some((segment, numbers.next().unwrap().parse().unwrap()));
        }
    }

    /// Loads a file, which must be the same at every edge.
    fn load(&self, at: SocketAddr, name: &str) {
        match http::get_bytes(at, &format!("/live/a/{name}")) {
            Ok(bytes) => {
                let mut files = self.files.lock();
                let first = files
                    .entry(name.to_owned())
                    .or_insert_with(|| bytes.clone());
                if *first != bytes {
                    let (one, other) = (first.len(), bytes.len());
                    drop(files);
                    self.complain(format!("{name} has {one} and {other} bytes"));
                }
            }
            Err(error) => self.complain(format!("{name}: {error}")),
        }
    }

    fn complain(&self, what: String) {
        self.errors.lock().push(what);
    }
}

mod needs_system {
    use super::*;

    #[weight(heavy)]
    #[test]
    fn players_do_not_notice_that_edges_come_and_go() {
        let folder = tempfile::tempdir().unwrap();
        let origin = Node::origin(0);
        let edge = |number| Node::lasting_edge(number, &[origin.addr], &[]);
        let mut edges: Vec<Node> = (0..4).map(edge).collect();
        edges[3].process.kill();
        let (_haproxy, at) = balancer(folder.path(), &edges);
        let _publisher = publish(Fixture::H264, &format!("rtmp://{}/live/a", edges[0].addr));
        until("there is a playlist", PLAYER, || {
            http::get(at, "/live/a/live.m3u8")
                .is_ok_and(|(code, list)| code == 200 && list.contains(".m4s"))
        });

        let audience = Arc::new(Audience::default());
        let players: Vec<_> = (0..200)
            .map(|number| {
                let audience = audience.clone();
                std::thread::spawn(move || match number % 4 {
                    0 => audience.play_parts(at),
                    _ => audience.play(at),
                })
            })
            .collect();
        let played = |segments: usize| {
            let target = audience.segments.load(Ordering::Relaxed) + segments * 150;
            until("the players have loaded more segments", PLAYER, || {
                assert!(audience.errors.lock().is_empty(), "{:#?}", audience.errors);
                audience.segments.load(Ordering::Relaxed) >= target
            });
        };
        played(2);
        edges[1].process.kill();
        played(2);
        edges[3].start_again();
        until("the edge is ready", SOON, || edges[3].is_ready());
        played(2);
        // All players have one address, and each of them uses all edges.
        until("the edges count 200 viewers together", PLAYER * 2, || {
            let share = |edge: &Node| -> f64 {
                let (_, page) = http::get(edge.http, "/metrics").unwrap();
                let value = page
                    .lines()
                    .find_map(|it| it.strip_prefix("selvage_viewers "));
                value.unwrap().parse().unwrap()
            };
            let sum: f64 = [0, 2, 3].map(|index| share(&edges[index])).iter().sum();
            (190.0..=210.0).contains(&sum)
        });
        audience.is_over.store(true, Ordering::Relaxed);
        for player in players {
            player.join().unwrap();
        }
        assert!(audience.errors.lock().is_empty(), "{:#?}", audience.errors);
    }
}
