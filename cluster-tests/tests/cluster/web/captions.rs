//! Closed captions on the viewers' page.
//!
//! OBS 29 has published `obs-captions.flv`, while a script called `obs_output_output_caption_text2`, as its plug-ins for captions do.
//! OBS sends nothing between two captions, and puts their SEI after the slices of a frame.

use std::path::{Path, PathBuf};

use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, http, until};

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).to_owned()
}

fn publish(cluster: &Cluster, name: &str) -> Process {
    let (file, url) = (
        folder().join("media/obs-captions.flv"),
        cluster.url(0, "live", name),
    );
    encoder(
        Ffmpeg::Legacy,
        &format!(
            "-re -stream_loop -1 -i {} -c copy -f flv {url}",
            file.display()
        ),
    )
}

#[test]
fn a_playlist_declares_the_captions_of_obs() {
    let cluster = Cluster::start(1, 1);
    let _encoder = publish(&cluster, "a");
    until("the playlist has captions", PLAYER, || {
        http::get(cluster.edges[0].addr, "/live/a/index.m3u8")
            .is_ok_and(|it| it.1.contains("INSTREAM-ID=\"CC1\""))
    });
}

mod needs_system {
    use selvage_cluster_tests::lab::browser::{Libraries, browse, until_said};
    use selvage_cluster_tests::lab::cluster::Node;
    use selvage_cluster_tests::lab::jobs::with_ffmpeg;
    use selvage_cluster_tests::lab::peer::program;

    use super::*;

    #[weight(graphical)]
    #[test]
    fn each_player_shows_the_captions_of_obs_also_in_a_rendition() {
        let ladder = "[[renditions]]\nname = 'ladder'\nstreams = 'live/ladder'\n\
                      transcode = [{ name = 'low', height = 72, bitrate = '100k' }]";
        let configs = [
            Libraries::Installed.config(&(with_ffmpeg() + ladder)),
            Libraries::Absent.config("http.cdn = true"),
        ];
        let [with, without] = [0, 1].map(|at: usize| ["--config", configs[at].to_str().unwrap()]);
        let cluster = Cluster::start_with(1, 1, &with);
        let bare = Node::edge(1, &[cluster.origins[0].addr], &without);
        let script = r##"
            const pages = [];
            for (const url of ["EDGE/live/a", "EDGE/live/a#hls", "BARE/live/a#flv", "BARE/live/a#hls", "EDGE/live/ladder?rendition=low#flv"]) {
                pages.push(await browser.newPage({ viewport: { width: 480, height: 400 } }));
                await pages.at(-1).goto(`http://${url}`);
            }
            console.log("waiting");
            await Promise.all(pages.map(async (page) => {
                await page.getByLabel("Settings").click();
                await page.getByLabel("Captions").selectOption("CC1");
                for (const text of ["Good evening, and welcome to the\nspring concert. Please turn off\nyour phones.", "Grüße & <b>señor</b> ♪"]) {
                    await page.waitForFunction((text) => {
                        const shown = [...document.querySelector("video").textTracks].filter((it) => it.mode === "showing");
                        return shown.flatMap((it) => [...it.activeCues]).map((it) => it.getCueAsHTML().textContent).join() === text;
                    }, text, { polling: 100 });
                }
                const entries = await page.locator("#captions option").allTextContents();
                if (entries.join() !== "Off,CC1") throw new Error(`${page.url()} offers ${entries}`);
            }));"##;
        let script = script.replace("EDGE", &cluster.edges[0].addr.to_string());
        let mut pages = browse(&script.replace("BARE", &bare.addr.to_string()));
        until_said(&mut pages, "waiting");
        let _encoders = ["a", "ladder"].map(|name| publish(&cluster, name));
        pages.wait(PLAYER * 3).well("the pages");
    }

    #[weight(graphical)]
    #[test]
    fn the_parsers_of_captions_pass_their_tests() {
        let mut node = program("node", "nodejs");
        node.arg("--test")
            .arg(folder().join("tests/cluster/web/captions.mjs"));
        node.env("FFMPEG", program("ffmpeg", "ffmpeg").get_program());
        Process::spawn("node", &node).wait(PLAYER * 2).well("node");
    }
}
