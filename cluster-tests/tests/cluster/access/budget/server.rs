//! `selvage serve` with 512 MB, two live streams, a recording, many films, and the application `large`, whose instances take 4 MiB.

use std::net::SocketAddr;
use std::path::Path;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::http::{self, Request, Response};
use selvage_cluster_tests::lab::memory_cap::MemoryCap;
use selvage_cluster_tests::lab::peer::{Ffmpeg, publish};
use selvage_cluster_tests::lab::process::allow_many_files;
use selvage_cluster_tests::lab::raw::dial_from_elsewhere;
use selvage_cluster_tests::lab::{
    PLAYER, Process, Server, Viewer, bridge, ports, until, until_some,
};
use tempfile::TempDir;

pub(super) const CAP: u64 = 512_000_000;

/// The films `vod/film0` and so on. They are links to one file of ten segments, and have 750 MB together.
pub(super) const FILMS: usize = 50;

const SETTINGS: &str = "
vod.folder = 'films'
apps.folder = 'apps'
record.streams = []
jobs.hosts = ['*']
tls.self_signed = true
[[access.allow]]
may = ['play', 'read']
[[access.allow]]
may = ['publish']
key = 'k'
";

pub(super) struct CappedServer {
    publishers: [Process; 2],
    /// Watches `live/a` from an address of its own.
    witness: Viewer,
    pub server: Server,
    pub rtmp: SocketAddr,
    pub rtmps: SocketAddr,
    pub rtmfp: SocketAddr,
    pub srt: SocketAddr,

    metrics: SocketAddr,
    cap: MemoryCap,
    folder: TempDir,
}

impl CappedServer {
    pub(super) fn start() -> Self {
        allow_many_files();
        let (folder, cap, any) = (
            tempfile::tempdir().unwrap(),
            MemoryCap::new(CAP),
            ports::any(),
        );
        let film = make_films(folder.path());
        std::fs::write(
            folder.path().join("selvage.toml"),
            format!("listen.rtmps = '{any}'{SETTINGS}"),
        )
        .unwrap();
        std::fs::create_dir_all(folder.path().join("apps/large")).unwrap();
        let script = "var memory = new Uint8Array(4 << 20).fill(1);";
        std::fs::write(folder.path().join("apps/large/main.asc"), script).unwrap();
        let plan = Server::in_folder(folder.path());
        let server = plan.start_with(&cap.around(&plan.serve()));
        let [rtmp, rtmps, rtmfp, srt, metrics] =
            ["rtmp", "rtmps", "rtmfp", "srt", "http"].map(|what| server.listener(what));
        let elsewhere = || bridge::from_elsewhere(rtmp);
        let mut big = Ffmpeg::Legacy.command();
        big.args([
            "-re",
            "-stream_loop",
            "-1",
            "-i",
            &film,
            "-c",
            "copy",
            "-f",
            "flv",
        ]);
        big.arg(format!("rtmp://{}/live/big?key=k", elsewhere()));
        let site = Self {
            publishers: [
                publish(
                    Fixture::H264,
                    &format!("rtmp://{}/live/a?key=k", elsewhere()),
                ),
                Process::spawn("ffmpeg", &big),
            ],
            witness: Viewer::play(elsewhere(), "live", "a"),
            server,
            rtmp,
            rtmps,
            rtmfp,
            srt,

            metrics,
            cap,
            folder,
        };
        site.server.tell(&format!("record import {film} live/rec"));
        let poster = site.folder.path().join("poster.png");
        std::fs::write(&poster, crate::channels::png_of(1 << 20)).unwrap();
        site.server.tell("channel new big --chat");
        site.server
            .tell(&format!("channel poster set big {}", poster.display()));
        for stream in ["a", "big"] {
            site.files(&format!("/live/{stream}/live.m3u8"));
        }
        site
    }

    /// A request of a new viewer at an address that floods nothing.
    pub(super) fn get(&self, path: &str) -> Response {
        let socket = dial_from_elsewhere(self.rtmp).unwrap();
        let (head, socket) = Request::new("GET", path).begin(socket, "1.0").unwrap();
        head.finish(socket).unwrap()
    }

    /// The paths of the segments and parts in a playlist.
    pub(super) fn files(&self, playlist: &str) -> Vec<String> {
        let (folder, _) = playlist.rsplit_once('/').unwrap();
        until_some(playlist, PLAYER, || {
            let text = self.get(playlist).text();
            let names = text
                .lines()
                .filter_map(|line| match line.strip_prefix("#EXT-X-PART:") {
                    Some(part) => part.split('"').nth(1),
                    None => line.ends_with(".m4s").then_some(line),
                });
            let paths: Vec<_> = names.map(|name| format!("{folder}/{name}")).collect();
            (!paths.is_empty()).then_some(paths)
        })
    }

    /// A part of `selvage_memory_bytes`.
    pub(super) fn memory(&self, part: &str) -> u64 {
        http::metric(
            self.metrics,
            &format!("selvage_memory_bytes{{part=\"{part}\"}}"),
        )
        .unwrap()
    }

    /// How many charges the budget has refused.
    pub(super) fn refusals(&self) -> u64 {
        http::metric(self.metrics, "selvage_memory_refusals_total").unwrap()
    }

    /// Checks that the broadcast goes on for half a second, and that nothing was killed.
    pub(super) fn is_on_air(&mut self, during: &str) {
        let seen = self.witness.count();
        until(
            &format!("the viewer goes on during {during}"),
            PLAYER,
            || {
                assert_eq!(self.cap.kills(), 0, "{during}");
                self.witness.count() > seen + 30
            },
        );
        assert!(self.witness.ended().is_none(), "{during}");
        assert!(
            self.publishers.iter_mut().all(|it| it.ended().is_none()),
            "{during}"
        );
    }
}

/// Makes 20 s of noise with 6 Mbit/s, and returns its path.
fn make_films(folder: &Path) -> String {
    let run = |words: &str| {
        let mut command = Ffmpeg::Legacy.command();
        command.args(words.split(' ')).current_dir(folder);
        Process::spawn("ffmpeg", &command).wait(PLAYER).well(words);
    };
    run(
        "-f lavfi -i nullsrc=s=320x240:r=25:d=2,noise=alls=100:allf=t -c:v libx264 -preset ultrafast -b:v 6M -maxrate 6M -bufsize 3M once.mp4",
    );
    run("-stream_loop 9 -i once.mp4 -c copy film.flv");
    let film = folder.join("film.flv");
    std::fs::create_dir(folder.join("films")).unwrap();
    for number in 0..FILMS {
        std::fs::hard_link(&film, folder.join(format!("films/film{number}.flv"))).unwrap();
    }
    film.display().to_string()
}
