//! The player of an edge, while publishers and edges come and go.

use selvage_cluster_tests::lab::browser::{Libraries, browse, until_said};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{program, publish};
use selvage_cluster_tests::lab::{Cluster, Front, PLAYER, Process, until};

/// A publisher with pictures of twice the usual size.
pub(super) fn publish_large(url: &str) -> Process {
    let mut ffmpeg = program("ffmpeg", "ffmpeg");
    ffmpeg.args(["-v", "error", "-nostdin", "-re"]);
    ffmpeg.args(["-f", "lavfi", "-i", "testsrc=size=640x360:rate=10"]);
    ffmpeg.args(["-f", "lavfi", "-i", "sine=sample_rate=48000"]);
    ffmpeg.args(["-c:v", "libx264", "-preset", "ultrafast", "-g", "10"]);
    ffmpeg.args(["-pix_fmt", "yuv420p", "-tune", "zerolatency"]);
    ffmpeg.args(["-c:a", "aac", "-f", "flv", url]);
    Process::spawn("ffmpeg", &ffmpeg)
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[tokio::test(flavor = "multi_thread")]
    async fn players_show_the_next_publisher_in_another_size_and_find_another_edge() {
        let cluster = Cluster::start(1, 1);
        let origins = [cluster.origins[0].addr];
        let config = Libraries::Installed.config("");
        let args = ["--config", config.to_str().unwrap()];
        let mut edges = [1, 2].map(|number| Node::lasting_edge(number, &origins, &args));
        for edge in &edges {
            until("the edge is ready", PLAYER, || edge.is_ready());
        }
        let front = Front::start(edges.iter().map(|edge| (edge.addr, edge.http))).await;
        let url = cluster.url(0, "live", "a");
        let mut publisher = publish(Fixture::H264, &url);
        let script = r#"
            // Three more seconds of pictures in this size, with sound.
            const plays = async (page, width) => {
                const heard = await page.evaluate(() => (window.video = document.querySelector("video")).webkitAudioDecodedByteCount);
                await page.waitForFunction((width) => {
                    // A stall on a busy machine does not begin the count again; another source does.
                    const isSame = video.videoWidth === width && !video.paused && video.readyState > 0;
                    window.since = isSame ? Math.min(window.since ?? Infinity, video.currentTime) : undefined;
                    return video.currentTime > window.since + 3;
                }, width, { polling: 100 });
                await page.waitForFunction((heard) => video.webkitAudioDecodedByteCount !== heard, heard);
                await page.evaluate(() => (window.since = undefined));
            };
            const players = await Promise.all(["flv", "ws", "hls"].map(async (protocol) => {
                const page = await browser.newPage();
                await page.goto(`http://FRONT/live/a#${protocol}`);
                return page;
            }));
            for (let line; (line = await told()); ) {
                await Promise.all(players.map((page) => plays(page, parseInt(line))));
                console.log(`all play ${line}`);
            }"#;
        let mut pages = browse(&script.replace("FRONT", &front.addr.to_string()));
        let mut all_play = |how: &str| {
            pages.say(how);
            until_said(&mut pages, how);
        };
        all_play("320 at first");
        publisher.kill();
        let _publisher = publish_large(&url);
        all_play("640 of the next publisher");
        for edge in &mut edges {
            edge.process.kill();
            all_play(&format!("640 without {}", edge.id));
            edge.start_again();
            until("the edge is back", PLAYER, || edge.is_ready());
        }
        pages.hang_up();
        pages.wait(PLAYER).well("the pages");
    }
}
