//! WHIP, WHEP, SRT and RTMFP carry 6 Mbit/s over lines with loss, delay and a short queue, beside MediaMTX.

mod timed {
    use std::collections::HashSet;
    use std::net::SocketAddr;
    use std::path::{Path, PathBuf};
    use std::time::Duration;

    use netlab::Impairment;
    use selvage_cluster_tests::lab::browser::browse;
    use selvage_cluster_tests::lab::fixture::cached;
    use selvage_cluster_tests::lab::mediamtx::MediaMtx;
    use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
    use selvage_cluster_tests::lab::weather::Weather;
    use selvage_cluster_tests::lab::{PLAYER, Process, SOON, until};

    use crate::webrtc::playing::udp_of;
    use crate::webrtc::publishing::python;
    use crate::webrtc::site;

    /// The round trip in milliseconds, and the loss in each direction.
    const LINES: [(u64, f64); 4] = [(40, 0.005), (40, 0.02), (150, 0.005), (150, 0.02)];

    /// The frames that are counted: 20 s, from the fourth key frame on.
    const COUNTED: std::ops::Range<usize> = 180..780;

    /// The decodable frames on each of the [`LINES`].
    type Row = [usize; 4];

    /// The [`LINES`] with 8 Mbit/s, or the rate in `SELVAGE_LINE_MBIT`, and a queue of 100 ms.
    fn lines(server: SocketAddr) -> [Weather; 4] {
        let megabits =
            std::env::var("SELVAGE_LINE_MBIT").map_or(8, |it| it.parse::<u64>().unwrap());
        LINES.map(|(round_trip, loss)| {
            let line = Impairment {
                loss,
                rate: Some(megabits * 1_000_000),
                queue: usize::try_from(megabits * 12_500).unwrap(),
                ..Impairment::delay(Duration::from_millis(round_trip / 2))
            };
            Weather::before(server, &line, 1)
        })
    }

    /// Still noise makes key frames of about 250 kB, and a moving strip makes the rest.
    fn source() -> PathBuf {
        cached("six-mbit.ts", |path| {
            let arguments = format!(
                "-f lavfi -i color=c=gray:s=640x480:r=30,noise=alls=60[a];color=c=gray:s=640x44:r=30,noise=alls=60:allf=t[b];[a][b]vstack \
                 -f lavfi -i sine=r=48000 -t 40 -pix_fmt yuv420p -c:v libx264 -preset ultrafast -qp 27 -g 60 -ac 2 -c:a libopus -f mpegts -y {}",
                path.display()
            );
            encoder(Ffmpeg::Modern, &arguments)
                .wait(2 * PLAYER)
                .well("ffmpeg");
        })
    }

    /// The checksum of each decoded video frame.
    fn decoded(file: &Path) -> Vec<String> {
        let line = format!(
            "-i {} -an -fps_mode passthrough -f framemd5 -",
            file.display()
        );
        let text = encoder(Ffmpeg::Modern, &line).wait(PLAYER).stdout;
        let frames = text.lines().filter(|it| !it.starts_with('#'));
        frames
            .map(|it| it.rsplit(',').next().unwrap().to_owned())
            .collect()
    }

    /// Starts a publisher on each line, and reads its stream at the server's RTMP port.
    fn published(
        lines: &[Weather; 4],
        publish: impl Fn(SocketAddr, &str) -> Process,
        (rtmp, is_live): (SocketAddr, &dyn Fn(&str) -> bool),
    ) -> Row {
        let folder = tempfile::tempdir().unwrap();
        let runs = [0, 1, 2, 3].map(|index| {
            let (stream, file) = (
                format!("live/{index}"),
                folder.path().join(format!("{index}.flv")),
            );
            let publisher = publish(lines[index].addr(), &stream);
            until("the stream is live", SOON, || is_live(&stream));
            let input =
                format!("-rw_timeout 5000000 -analyzeduration 100000 -i rtmp://{rtmp}/{stream}");
            let reader = encoder(
                Ffmpeg::Modern,
                &format!("{input} -t 28 -an -c copy {}", file.display()),
            );
            (publisher, reader, file)
        });
        let files = runs.map(|(_publisher, reader, file)| {
            reader.wait(PLAYER);
            file
        });
        let source = decoded(&source());
        files.map(|file| {
            let found: HashSet<_> = decoded(&file).into_iter().collect();
            // A decoder may conceal a loss, so only the frames before the first loss since a key frame count.
            let whole =
                |group: &[String]| group.iter().take_while(|it| found.contains(*it)).count();
            source[COUNTED].chunks(60).map(whole).sum()
        })
    }

    #[track_caller]
    #[expect(clippy::print_stdout, reason = "the table is the result")]
    fn judge(own: Row, other: Option<Row>) {
        let table = format!("of 600 frames on {LINES:?}: {own:?}, and with MediaMTX {other:?}");
        println!("{table}");
        assert_eq!(own[..2], [600; 2], "{table}");
        assert!(
            own.iter()
                .zip(other.unwrap_or_default())
                .all(|(own, other)| *own >= other),
            "{table}"
        );
    }

    /// The server that a publisher sends to, with the address of its WHIP endpoint.
    #[derive(Clone, Copy)]
    enum Server {
        Selvage(SocketAddr),
        MediaMtx(SocketAddr),
    }

    /// Publishes to both servers in turn. `publish` gets the line, the stream and the server.
    fn compare(is_srt: bool, publish: impl Fn(SocketAddr, &str, Server) -> Process) {
        let site = site(1, 1, "");
        let edge = site.public(0);
        let udp = if is_srt { site.srt(0) } else { udp_of(edge) };
        let is_live = |stream: &str| site.api(0).ask(&format!("GET /streams/{stream}")).0 == 200;
        let own = published(
            &lines(udp),
            |line, stream| publish(line, stream, Server::Selvage(edge)),
            (edge, &is_live),
        );
        let peer = MediaMtx::start();
        let lines = lines(if is_srt { peer.srt } else { peer.ice });
        let is_live = |stream: &str| peer.publishes(stream) > 0;
        let other = published(
            &lines,
            |line, stream| publish(line, stream, Server::MediaMtx(peer.webrtc)),
            (peer.rtmp, &is_live),
        );
        judge(own, Some(other));
    }

    /// The library of OBS, which paces at ten times the bit rate.
    #[test]
    fn whip_delivers_every_frame_at_40_ms_and_never_fewer_than_mediamtx() {
        let file = source();
        compare(false, |line, stream, server| {
            let (Server::Selvage(http) | Server::MediaMtx(http)) = server;
            let mut command = python("datachannel");
            command
                .env("UDP", line.to_string().replace(':', " "))
                .env("PACING", "60000000");
            command
                .arg(&file)
                .arg(format!("http://{http}/{stream}/whip"));
            Process::spawn("publisher", &command)
        });
    }

    #[test]
    fn srt_delivers_every_frame_at_40_ms_and_never_fewer_than_mediamtx() {
        let file = source();
        compare(true, |line, stream, server| {
            // MediaMTX would wait only 120 ms for a repair, so it is asked for the latency that Selvage chooses by itself.
            let latency = match server {
                Server::Selvage(_) => "",
                Server::MediaMtx(_) => "latency=1500000&",
            };
            let url = format!("srt://{line}?{latency}streamid=publish:{stream}");
            encoder(
                Ffmpeg::Modern,
                &format!("-re -i {} -c copy -f mpegts {url}", file.display()),
            )
        });
    }

    #[test]
    fn rtmfp_delivers_every_frame_at_40_ms() {
        let file = cached("six-mbit.flv", |path| {
            let line = format!(
                "-i {} -c:v copy -c:a aac -f flv -y {}",
                source().display(),
                path.display()
            );
            encoder(Ffmpeg::Modern, &line).wait(PLAYER).well("ffmpeg");
        });
        let mut site = site(1, 1, "");
        let node = &mut site.edges[0];
        let lines = lines(node.listener("rtmfp"));
        let is_live = |stream: &str| site.api(0).ask(&format!("GET /streams/{stream}")).0 == 200;
        let publish = |line, stream: &str| {
            Process::selvage(
                "publisher",
                [
                    "publish",
                    file.to_str().unwrap(),
                    &format!("rtmfp://{line}/{stream}"),
                ],
            )
        };
        judge(published(&lines, publish, (site.public(0), &is_live)), None);
    }

    /// Chromium watches on all lines while FFmpeg publishes by SRT on a perfect one.
    fn watched(
        srt: SocketAddr,
        http: SocketAddr,
        ice: SocketAddr,
        is_live: impl Fn() -> bool,
    ) -> Row {
        let url = format!("srt://{srt}?streamid=publish:live/a");
        let _encoder = encoder(
            Ffmpeg::Modern,
            &format!("-re -i {} -c copy -f mpegts {url}", source().display()),
        );
        until("the stream is live", SOON, is_live);
        let lines = lines(ice);
        let addresses = lines.each_ref().map(|it| it.addr().to_string());
        let script = format!(
            r#"const page = await browser.newPage();
            await page.goto("http://{http}/live/a/absent.js");
            await page.evaluate({:?});
            console.log(JSON.stringify(await page.evaluate(() => globalThis.lines.watch("/live/a/whep", {addresses:?}))));"#,
            include_str!("viewers.js")
        );
        let done = browse(&script).wait(PLAYER).well("the page");
        serde_json::from_str(&done.stdout).unwrap()
    }

    #[test]
    fn whep_delivers_every_frame_at_40_ms_and_never_fewer_than_mediamtx() {
        source();
        let site = site(1, 1, "");
        let (edge, srt) = (site.public(0), site.srt(0));
        let own = watched(srt, edge, udp_of(edge), || {
            site.api(0).ask("GET /streams/live/a").1["video"].is_object()
        });
        let peer = MediaMtx::start();
        let other = watched(peer.srt, peer.webrtc, peer.ice, || {
            peer.publishes("live/a") > 0
        });
        judge(own, Some(other));
    }
}
