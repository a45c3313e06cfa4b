//! Pulls of what FFmpeg has written and nginx serves: playlists, files, and sources that must be refused.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::jobs::with;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, Nginx, encoder};
use selvage_cluster_tests::lab::playlists::{first_video_frame, segments};
use selvage_cluster_tests::lab::process::PLANTED;
use selvage_cluster_tests::lab::raw::kind;
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, http, ports, until};
use tempfile::TempDir;

use super::pull::{play, pull};

/// Servers with the same files.
struct Web {
    plain: SocketAddr,
    /// It ignores byte ranges.
    other: SocketAddr,
    /// With the certificate `tls.pem`.
    tls: SocketAddr,
    /// With another certificate.
    stranger: SocketAddr,
    _nginx: Nginx,
    folder: TempDir,
}

impl Web {
    /// `/away/PATH` redirects to `other`. `/gate/PATH` redirects to `/members/PATH`, which needs the cookie that it sets.
    fn start() -> Self {
        let (folder, addrs) = (tempfile::tempdir().unwrap(), ports::free(4));
        let [plain, other, tls, stranger] = [0, 1, 2, 3].map(|index| addrs[index]);
        let root = folder.path().display();
        let secure = |name: &str, addr: SocketAddr| {
            let made = rcgen::generate_simple_self_signed([addr.ip().to_string()]).unwrap();
            std::fs::write(format!("{root}/{name}.pem"), made.cert.pem()).unwrap();
            std::fs::write(
                format!("{root}/{name}.key"),
                made.signing_key.serialize_pem(),
            )
            .unwrap();
            format!(
                "server {{ listen {addr} ssl; ssl_certificate {root}/{name}.pem; ssl_certificate_key {root}/{name}.key; }}"
            )
        };
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = temporary
            .map(|it| format!("{it}_temp_path {root}/{it};"))
            .concat();
        let http = format!(
            "http {{ {temporary} root {root}; log_format short '$server_port $remote_user $uri'; access_log {root}/log short;
             server {{ listen {plain}; rewrite ^/away(.*) http://{other}$1 redirect;
               location /gate/ {{ add_header Set-Cookie 'pass=1; Path=/'; rewrite ^/gate(.*) /members$1 redirect; }}
               location /members/ {{ if ($cookie_pass != 1) {{ return 403; }} alias {root}/; }} }}
             server {{ listen {other}; max_ranges 0; }} {} {} }}",
            secure("tls", tls),
            secure("stranger", stranger),
        );
        Self {
            plain,
            other,
            tls,
            stranger,
            _nginx: Nginx::start_with("", &http),
            folder,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write(&self, name: &str, content: &str) {
        std::fs::write(self.path(name), content).unwrap();
    }

    /// Lets FFmpeg copy a fixture. `DIR` in its arguments is the folder.
    fn copy(&self, fixture: Fixture, arguments: &str) {
        let arguments = arguments.replace("DIR", self.folder.path().to_str().unwrap());
        let all = format!("-i {} -c copy {arguments}", fixture.path().display());
        encoder(fixture.ffmpeg(), &all).wait(SOON).well("ffmpeg");
    }

    /// Writes a playlist in which each word is a tag, or a segment of a second.
    fn playlist(&self, name: &str, words: &str) {
        let lines = words.split(' ').map(|it| match it.starts_with('#') {
            true => format!("{it}\r\n"),
            false => format!("#EXTINF:1,\r\n{it}\r\n"),
        });
        let lines: String = lines.collect();
        self.write(
            name,
            &format!("\u{feff}#EXTM3U\r\n#EXT-X-TARGETDURATION:1\r\n{lines}"),
        );
    }

    /// The user and the path of each request to a server.
    fn requests(&self, server: SocketAddr) -> Vec<String> {
        let (log, port) = (
            std::fs::read_to_string(self.path("log")).unwrap(),
            format!("{} ", server.port()),
        );
        log.lines()
            .filter_map(|it| Some(it.strip_prefix(&port)?.to_owned()))
            .collect()
    }
}

const VOD: &str = "-f hls -hls_time 1 -hls_playlist_type vod";

fn on_demand(name: &str, url: &str, more: &str) -> String {
    pull(
        name,
        &format!("live/{name}"),
        url,
        &format!("on_demand = true\n{more}"),
    )
}

/// Checks that a viewer decodes the first 2 s of a file.
fn shows(site: &Cluster, name: &str, file: &Path) {
    let decoded = peer::decode(Ffmpeg::Modern, &site.url(0, "live", name), 2);
    assert!(
        decoded.video.len() >= 40 && decoded.audio.len() >= 70,
        "{name}: {decoded:?}"
    );
    let source = peer::decode(Ffmpeg::Modern, file.to_str().unwrap(), 3);
    assert!(
        source.video.starts_with(&decoded.but_the_last(3).video),
        "{name}"
    );
}

/// The times of the first video frames of a stream.
fn video_times(site: &Cluster, name: &str, count: usize) -> Vec<u32> {
    let mut viewer = play(site, 0, name);
    let messages = std::iter::repeat_with(|| viewer.read().unwrap());
    let frames = messages.filter(|it| it.kind == kind::VIDEO && it.body.get(1) == Some(&1));
    frames.take(count).map(|it| it.time).collect()
}

mod needs_system {
    use super::*;

    #[test]
    fn each_init_segment_of_a_source_with_an_insert_begins_with_a_key_frame() {
        let web = Web::start();
        for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/media/insert")).unwrap()
        {
            let file = file.unwrap();
            std::fs::copy(file.path(), web.path(file.file_name().to_str().unwrap())).unwrap();
        }
        let url = format!("http://{}/index.m3u8", web.plain);
        let site = Cluster::plan(1, 1).start_with(&pull("show", "live/show", &url, ""));
        let mut firsts = BTreeMap::new();
        until("the insert has begun and ended", PLAYER, || {
            let all = segments(site.public(0), "/live/show/");
            for (before, (number, it)) in all.values().zip(all.iter().skip(1)) {
                if before.init != it.init && !firsts.contains_key(number) {
                    let get = |name| http::get_bytes(site.public(0), &format!("/live/show/{name}"));
                    if let (Ok(init), Ok(media)) = (get(&it.init), get(&it.name)) {
                        firsts.insert(*number, [init, media].concat());
                    }
                }
            }
            firsts.len() >= 2
        });
        for file in firsts.values() {
            let first = first_video_frame(file).unwrap_or_default();
            assert!(first.contains(",K"), "{first:?}");
        }
    }

    #[test]
    fn playlists_and_files_give_the_frames_of_their_source() {
        let web = Web::start();
        web.write("key", "0123456789abcdef");
        web.write("info", &format!("key\n{}\n", web.path("key").display()));
        web.copy(
            Fixture::H264,
            &format!("{VOD} -hls_key_info_file DIR/info DIR/aes.m3u8"),
        );
        web.copy(
            Fixture::Hevc,
            &format!("{VOD} -hls_segment_type fmp4 -hls_flags single_file DIR/ranges.m3u8"),
        );
        web.copy(
            Fixture::H264,
            &format!("-an {VOD} -hls_segment_type fmp4 DIR/video.m3u8"),
        );
        web.copy(
            Fixture::H264,
            &format!("-vn -muxdelay 0 {VOD} DIR/audio.m3u8"),
        );
        web.write(
            "variants.m3u8",
            "#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"a\",URI=\"audio.m3u8\"\n\
         #EXT-X-STREAM-INF:BANDWIDTH=1,RESOLUTION=160x90\nranges.m3u8\n\
         #EXT-X-STREAM-INF:BANDWIDTH=2,RESOLUTION=320x180,AUDIO=\"a\"\nvideo.m3u8\n",
        );
        for file in ["a.flv", "a.ts", "a.mp4"] {
            web.copy(Fixture::H264, &format!("DIR/{file}"));
        }
        let Web {
            plain, other, tls, ..
        } = web;
        let ca = format!("ca = {:?}", web.path("tls.pem"));
        let sources = [
            (
                "aes",
                format!("https://{tls}/aes.m3u8"),
                &*ca,
                Fixture::H264,
            ),
            (
                "best",
                format!("http://{plain}/gate/variants.m3u8"),
                "",
                Fixture::H264,
            ),
            (
                "named",
                format!("http://{plain}/variants.m3u8"),
                "variant = '90p'",
                Fixture::Hevc,
            ),
            (
                "whole",
                format!("http://user:{PLANTED}@{plain}/away/ranges.m3u8"),
                "",
                Fixture::Hevc,
            ),
            ("flv", format!("http://{other}/a.flv"), "", Fixture::H264),
            ("ts", format!("http://{other}/a.ts"), "", Fixture::H264),
        ];
        let rules = sources
            .iter()
            .map(|(name, url, more, _)| on_demand(name, url, more));
        let rules =
            rules.collect::<String>() + &on_demand("mp4", &format!("http://{plain}/a.mp4"), "");
        let site = Cluster::plan(1, 1).start_with(&(with(Ffmpeg::Legacy) + &rules));
        std::thread::scope(|scope| {
            for (name, _, _, fixture) in &sources {
                scope.spawn(|| shows(&site, name, &fixture.path()));
            }
        });
        assert!(site.children().values().all(|it| !it.contains("pipe:")));
        shows(&site, "mp4", &Fixture::H264.path());
        let requests = web.requests(plain);
        assert!(
            requests.contains(&"user /away/ranges.m3u8".to_owned()),
            "{requests:?}"
        );
        assert!(!requests.iter().any(|it| it.contains("members/ranges")));
        assert!(web.requests(other).iter().all(|it| it.starts_with("- ")));
    }

    #[test]
    fn a_pull_passes_a_discontinuity_and_reports_a_missing_segment() {
        let web = Web::start();
        web.copy(Fixture::H264, &format!("-t 3 {VOD} DIR/a.m3u8"));
        web.playlist(
            "again.m3u8",
            "a0.ts #EXT-X-DISCONTINUITY a0.ts gone.ts a2.ts #EXT-X-ENDLIST",
        );
        let rule = on_demand("a", &format!("http://{}/again.m3u8", web.plain), "");
        let site = Cluster::plan(1, 1).start_with(&rule);
        let times = video_times(&site, "a", 75);
        for segment in times.chunks(25) {
            assert!(
                segment.windows(2).skip(1).all(|it| it[1] - it[0] == 40),
                "{times:?}"
            );
        }
        let job = site.until_job("a", |it| it["skips"].as_u64() >= Some(1));
        let message = job["error"]["message"].as_str().unwrap();
        assert!(
            message.ends_with("media is skipped: a segment: HTTP status 404"),
            "{message}"
        );
    }

    #[test]
    fn every_request_passes_the_checks_of_hosts_and_certificates() {
        let web = Web::start();
        let Web {
            plain,
            other,
            tls,
            stranger,
            ..
        } = web;
        web.copy(Fixture::H264, &format!("-t 1 {VOD} DIR/a.m3u8"));
        let local = format!("file://{}", web.path("a0.ts").display());
        for (name, words) in [
            ("segment", format!("http://{other}/a0.ts?token={PLANTED}")),
            (
                "key",
                format!("#EXT-X-KEY:METHOD=AES-128,URI=\"//{other}/key\" a0.ts"),
            ),
            ("init", "#EXT-X-MAP:URI=\"away/init.mp4\" a0.ts".to_owned()),
            ("local", local),
            (
                "drm",
                "#EXT-X-KEY:METHOD=SAMPLE-AES,URI=\"key\" a0.ts".to_owned(),
            ),
            ("stranger", format!("https://{stranger}/a0.ts")),
            ("downgrade", format!("http://{other}/a0.ts")),
        ] {
            web.playlist(&format!("{name}.m3u8"), &format!("{words} #EXT-X-ENDLIST"));
        }
        let ca = format!("ca = {:?}", web.path("tls.pem"));
        let configured = [
            ("untrusted", "a", "", "certificate", "TLS has failed"),
            (
                "stranger",
                "stranger",
                &ca,
                "certificate",
                "a segment: TLS has failed",
            ),
            ("downgrade", "downgrade", &ca, "refused", "without TLS"),
        ];
        let rules = configured.map(|(name, file, more, ..)| {
            pull(
                name,
                &format!("live/{name}"),
                &format!("https://{tls}/{file}.m3u8"),
                more,
            )
        });
        let site = Cluster::plan(1, 1)
            .start_with(&format!("[jobs]\nhosts = ['{plain}']\n{}", rules.concat()));
        let outside = format!("it is at {other}, which is not in jobs.hosts");
        let added = [
            ("redirect", "away/a", "", "refused", &*outside),
            ("segment", "segment", "", "refused", &outside),
            ("key", "key", "", "refused", &outside),
            ("init", "init", "", "refused", &outside),
            (
                "local",
                "local",
                "",
                "refused",
                "neither http:// nor https://",
            ),
            ("drm", "drm", "", "refused", "SAMPLE-AES"),
            ("typo", "typo", "", "absent", "HTTP status 404"),
            (
                "variant",
                "variants",
                " --variant 720p",
                "absent",
                "no variant \"720p\", but 90p (1)",
            ),
        ];
        web.write(
            "variants.m3u8",
            "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1,RESOLUTION=160x90\na.m3u8\n",
        );
        for (name, file, more, ..) in added {
            let url = format!("http://user:{PLANTED}@{plain}/{file}.m3u8?key={PLANTED}");
            site.cli(&format!("pull add live/{name} {url} --name {name}{more}"))
                .well("pull add");
        }
        for (name, _, _, code, words) in configured.into_iter().chain(added) {
            let message = site.until_error(name, code);
            assert!(message.contains(words), "{name}: {message}");
        }
        assert_eq!([other, stranger].map(|it| web.requests(it).len()), [0, 0]);
    }

    #[test]
    fn a_live_playlist_that_goes_stale_gives_way_to_the_fallback_and_is_not_read_again() {
        let web = Web::start();
        web.copy(Fixture::H264, &format!("{VOD} DIR/spare.m3u8"));
        let (file, playlist) = (Fixture::H264.path(), web.path("live.m3u8"));
        let arguments = format!(
            "-re -stream_loop -1 -i {} -c copy -f hls -hls_time 1 {}",
            file.display(),
            playlist.display()
        );
        let mut source = encoder(Ffmpeg::Legacy, &arguments);
        until("FFmpeg has written a playlist", PLAYER, || {
            playlist.exists()
        });
        let fallback = format!("fallback = ['http://{}/spare.m3u8']", web.other);
        let url = format!("http://{}/live.m3u8", web.plain);
        let hosts = format!("[jobs]\nhosts = ['{}']\n", web.plain);
        let site = Cluster::plan(1, 1).start_with(&(hosts + &pull("a", "live/a", &url, &fallback)));
        let add = |name: &str| {
            site.cli(&format!("pull add live/b {url} --name {name}"))
                .well("pull add")
        };
        add("first");
        site.until_running("first");
        site.until_running("a");
        assert!(video_times(&site, "a", 50).is_sorted_by(|a, b| a < b));
        source.kill();
        assert!(
            site.until_error("a", "stalled")
                .contains("the playlist is stale")
        );
        until("the fallback is read", PLAYER, || {
            web.requests(web.other).len() > 1
        });
        let count = |end: &str| {
            web.requests(web.plain)
                .iter()
                .filter(|it| it.ends_with(end))
                .count()
        };
        let (playlists, segments) = (count("m3u8"), count("ts"));
        until("the first URL is probed", PLAYER, || {
            count("m3u8") >= playlists + 2
        });
        // Another job for the same stream and URL, as the next viewer of a pull on demand starts it.
        site.cli("pull remove first").well("pull remove");
        add("second");
        site.until_error("second", "stalled");
        assert_eq!(count("ts"), segments);
    }
}
