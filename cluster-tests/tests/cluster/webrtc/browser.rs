//! Chromium as a viewer and as a publisher, and the pages of an edge.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::browser::{browse, until_said};
use selvage_cluster_tests::lab::{PLAYER, Process, until_some};
use serde_json::{Value, json};

/// A page with the commands of `page.js`.
struct CommandPage {
    script: Process,
    asked: usize,
}

impl CommandPage {
    fn open(edge: SocketAddr) -> Self {
        let script = format!(
            r#"const page = await browser.newPage();
            await page.goto("http://{edge}/selvage/publish");
            await page.evaluate({});
            console.log("open");
            for (let line; (line = await told()); ) {{
                console.log(JSON.stringify(await page.evaluate(([name, it]) => commands[name](it), JSON.parse(line))));
            }}"#,
            json!(include_str!("page.js"))
        );
        let mut script = browse(&script);
        until_said(&mut script, "open");
        Self { script, asked: 0 }
    }

    #[track_caller]
    fn ask(&mut self, command: &str, arguments: &Value) -> Value {
        self.script.say(&json!([command, arguments]).to_string());
        self.asked += 1;
        until_some(command, 2 * PLAYER, || {
            assert!(self.script.ended().is_none(), "{}", self.script.stderr());
            serde_json::from_str(self.script.stdout().lines().nth(self.asked)?).ok()
        })
    }

    /// Waits for the tone, and for two more seconds of frames with this height.
    #[track_caller]
    fn sees(&mut self, height: u32) -> Value {
        let seen = self.ask("see", &json!({"pictures": 50, "height": height}));
        assert_eq!(seen["lacks"], false, "{seen}");
        seen
    }

    /// As [`Self::sees`], and checks that all frames of the session have arrived in order.
    #[track_caller]
    fn sees_in_order(&mut self) -> Value {
        let seen = self.sees(64);
        let numbers: Vec<u32> = serde_json::from_value(seen["numbers"].clone()).unwrap();
        assert!(numbers.is_sorted_by(|a, b| a < b), "{numbers:?}");
        seen
    }
}

mod needs_system {
    use netlab::Impairment;
    use selvage_cluster_tests::lab::fixture::{Fixture, encoded};
    use selvage_cluster_tests::lab::weather::Weather;
    use selvage_cluster_tests::lab::{peer, until};

    use super::*;
    use crate::webrtc::playing::{delete, udp_of};
    use crate::webrtc::publishing::skew_in_hls;
    use crate::webrtc::{like_obs, publish_by_rtmp, site};

    /// 1.2 Mbit/s.
    fn noise() -> std::path::PathBuf {
        let inputs = "-f lavfi -i color=c=gray:s=160x96:r=25,noise=alls=80:allf=t -f lavfi -i sine=f=1000:r=48000 -t 10";
        let codecs =
            "-c:v libx264 -preset ultrafast -g 25 -b:v 1200k -maxrate 1200k -bufsize 600k -c:a aac";
        encoded("noise-and-tone", &format!("{inputs} {codecs}"))
    }

    fn losing(loss: f64) -> Impairment {
        Impairment {
            loss,
            ..Impairment::default()
        }
    }

    #[weight(graphical)]
    #[test]
    fn chromium_plays_the_defaults_of_obs_with_loss_by_tcp_through_three_edges_and_while_origins_are_killed()
     {
        let mut site = site(3, 3, "");
        let mut page = CommandPage::open(site.public(1));
        let _encoder = publish_by_rtmp(&like_obs(), site.public(0), "a");
        let (own, other) = (udp_of(site.public(1)), udp_of(site.public(2)));
        let watch = |page: &mut CommandPage, udp: SocketAddr, tcp: bool| {
            page.ask(
                "watch",
                &json!({"path": "/live/a/whep", "udp": udp, "tcp": tcp}),
            )
        };

        watch(&mut page, own, false);
        assert_eq!(page.sees_in_order()["protocol"], "udp");

        let weather = Weather::before(own, &losing(0.05), 1);
        watch(&mut page, weather.addr(), false);
        until("a packet is asked for again", PLAYER, || {
            page.sees_in_order()["nackCount"].as_u64() > Some(0)
        });

        weather.turns(&losing(1.0));
        watch(&mut page, weather.addr(), true);
        assert_eq!(page.sees_in_order()["protocol"], "tcp");

        let location = watch(&mut page, other, false);
        for origin in &mut site.origins {
            page.sees_in_order();
            origin.process.kill();
            page.sees_in_order();
            origin.start_again();
            until("the origin is ready", PLAYER, || origin.is_ready());
        }
        assert_eq!(delete(site.public(0), location.as_str().unwrap()), 200);
    }

    #[weight(graphical)]
    #[test]
    fn chromium_plays_av1_and_vp9_without_a_conversion() {
        let site = site(1, 1, "[webrtc]\nconvert = 'none'\n");
        let _encoders = [(Fixture::Av1, "av1"), (Fixture::Vp9, "vp9")]
            .map(|(fixture, name)| peer::publish(fixture, &site.url(0, "live", name)));
        let script = format!(
            r#"for (const name of ["av1", "vp9"]) {{
                const page = await browser.newPage();
                await page.goto(`http://{}/live/${{name}}#webrtc`);
                await page.waitForFunction(() => {{
                    const video = document.querySelector("video");
                    return video.srcObject && video.getVideoPlaybackQuality().totalVideoFrames > 50;
                }}, null, {{ polling: 100 }});
                await page.close();
            }}"#,
            site.public(0)
        );
        browse(&script).wait(3 * PLAYER).well("the pages");
    }

    #[weight(graphical)]
    #[test]
    fn the_quality_follows_the_bandwidth() {
        let rule =
            "[[renditions]]\nstreams = 'live/a'\ntranscode = [{ height = 48, bitrate = '100k' }]\n";
        let site = site(1, 1, rule);
        let mut page = CommandPage::open(site.public(0));
        let _encoder = publish_by_rtmp(&noise(), site.public(0), "a");
        let weather = Weather::before(udp_of(site.public(0)), &Impairment::default(), 1);
        page.ask(
            "watch",
            &json!({"path": "/live/a/whep", "udp": weather.addr()}),
        );
        page.sees(96);
        weather.turns(&Impairment {
            rate: Some(600_000),
            queue: 30_000,
            ..Impairment::default()
        });
        page.sees(48);
        weather.turns(&Impairment::default());
        page.sees(96);
    }

    #[weight(graphical)]
    #[test]
    fn what_chromium_publishes_plays_by_hls_at_another_edge() {
        let site = site(1, 2, "");
        let mut page = CommandPage::open(site.public(0));
        page.ask("publish", &json!({"path": "/live/a/whip"}));
        skew_in_hls(site.public(1), "a");
    }

    /// Opens the page of a channel with low latency, and waits until it plays by this protocol.
    fn channel_plays_by(protocol: &str, tables: &str) {
        let site = site(1, 1, tables);
        site.cli("channel new a --low-latency").well("channel new");
        let _encoder = publish_by_rtmp(&like_obs(), site.public(0), "a");
        let script = format!(
            r##"const page = await browser.newPage();
            await page.goto("http://{}/live/a");
            await page.waitForFunction(() => document.querySelector("video").getVideoPlaybackQuality().totalVideoFrames > 25);
            console.log(await page.locator("#protocol").inputValue());"##,
            site.public(0)
        );
        let said = browse(&script).wait(2 * PLAYER).well("the page").stdout;
        assert_eq!(said.trim(), protocol);
    }

    #[weight(graphical)]
    #[test]
    fn the_page_of_a_channel_with_low_latency_plays_by_webrtc() {
        channel_plays_by("webrtc", "");
    }

    #[weight(graphical)]
    #[test]
    fn the_page_plays_a_stream_without_video_by_webrtc() {
        let site = site(1, 1, "");
        let _encoder = peer::publish(Fixture::AudioOnly, &site.url(0, "live", "a"));
        let script = format!(
            r#"const page = await browser.newPage();
            await page.goto("http://{}/live/a#webrtc");
            await page.waitForFunction(() => document.querySelector("video").currentTime > 2);
            console.log(await page.evaluate(() => Boolean(document.querySelector("video").srcObject)));"#,
            site.public(0)
        );
        let said = browse(&script).wait(2 * PLAYER).well("the page").stdout;
        assert_eq!(said.trim(), "true");
    }

    #[weight(graphical)]
    #[test]
    fn the_page_is_not_marked_as_live_while_the_encoder_stalls() {
        let site = site(1, 1, "");
        let mut encoder = publish_by_rtmp(&like_obs(), site.public(0), "a");
        let script = format!(
            r##"const pages = [];
            for (const protocol of ["flv", "hls", "webrtc"]) {{
                pages.push(await browser.newPage());
                await pages.at(-1).goto(`http://{}/live/a#${{protocol}}`);
            }}
            const allShow = (wanted) => Promise.all(pages.map((page) => page.waitForFunction((wanted) => {{
                const shown = ["live", "spinner"].filter((id) => !document.getElementById(id).hidden);
                return shown.join() === wanted;
            }}, wanted, {{ polling: 100 }})));
            await allShow("live");
            console.log("all are live");
            await allShow("spinner");
            console.log("all stall");
            await allShow("live");"##,
            site.public(0)
        );
        let mut pages = browse(&script);
        until_said(&mut pages, "all are live");
        encoder.freeze();
        until_said(&mut pages, "all stall");
        encoder.thaw();
        pages.wait(2 * PLAYER).well("the pages");
    }

    #[weight(graphical)]
    #[test]
    fn the_page_falls_back_if_ice_or_the_codec_fails() {
        let closed = selvage_cluster_tests::lab::ports::free(1)[0];
        channel_plays_by("flv", &format!("[webrtc]\naddresses = ['{closed}']\n"));
        channel_plays_by("flv", "[webrtc]\nconvert = 'none'\n");
    }

    #[weight(graphical)]
    #[test]
    fn the_page_leaves_webrtc_when_its_line_does_not_carry_the_stream() {
        let site = site(1, 1, "");
        let _encoder = publish_by_rtmp(&noise(), site.public(0), "a");
        let weather = Weather::before(udp_of(site.public(0)), &Impairment::default(), 1);
        let mut page = browse(&format!(
            r##"const page = await browser.newPage();
            await page.addInitScript(() => {{
                const set = RTCPeerConnection.prototype.setRemoteDescription;
                RTCPeerConnection.prototype.setRemoteDescription = function ({{ type, sdp }}) {{
                    window.sessions = (window.sessions ?? 0) + 1;
                    const kept = sdp.replace(/ udp (\d+) \S+ \d+ typ/g, " udp $1 {} typ").replace(/a=candidate:.* tcp .*\r\n/g, "");
                    return set.call(this, {{ type, sdp: kept }});
                }};
            }});
            await page.goto("http://{}/live/a#webrtc");
            const plays = (isWebrtc) => page.waitForFunction((isWebrtc) => {{
                const video = document.querySelector("video");
                return Boolean(video.srcObject) === isWebrtc && video.getVideoPlaybackQuality().totalVideoFrames > 25;
            }}, isWebrtc);
            await plays(true);
            const sessions = () => page.evaluate(() => window.sessions);
            const before = await sessions();
            console.log("plays");
            await page.waitForFunction(() => document.querySelector("#protocol").value !== "webrtc");
            await plays(false);
            if ((await sessions()) > before) throw new Error("the page has tried WebRTC again on the same line");"##,
            weather.addr().to_string().replace(':', " "),
            site.public(0)
        ));
        until_said(&mut page, "plays");
        weather.turns(&Impairment {
            rate: Some(500_000),
            queue: 10_000,
            ..Impairment::default()
        });
        page.wait(2 * PLAYER).well("the page");
    }

    #[weight(graphical)]
    #[test]
    fn the_page_for_publishing_uses_whip_and_falls_back_to_a_websocket() {
        let closed = selvage_cluster_tests::lab::ports::free(1)[0];
        let unreachable = format!("[webrtc]\naddresses = ['{closed}']\n");
        for (protocol, tables) in [("webrtc", ""), ("websocket", &unreachable)] {
            let site = site(1, 1, tables);
            let mut script = browse(&format!(
                r#"const page = await browser.newPage();
                await page.goto("http://{}/selvage/publish");
                await page.getByLabel("Stream").fill("live/camera");
                await page.getByRole("button", {{ name: "Start" }}).click();
                await sees(page, "You are live.");
                console.log("live");
                await told();"#,
                site.public(0)
            ));
            until_said(&mut script, "live");
            site.api(0)
                .until("/streams/live/camera", |it| it["video"].is_object());
            site.api(0)
                .until("/clients", |it| it["clients"][0]["protocol"] == protocol);
        }
    }
}

mod timed {
    use super::*;

    #[test]
    fn hls_has_both_tracks_of_chromium_within_50_ms_of_each_other() {
        let site = crate::webrtc::site(1, 2, "");
        let mut page = CommandPage::open(site.public(0));
        page.ask("publish", &json!({"path": "/live/a/whip"}));
        let skew = crate::webrtc::publishing::skew_in_hls(site.public(1), "a");
        println!("Chromium: {skew:.0} ms");
        assert!(skew.abs() <= 50.0, "{skew} ms");
    }
}
