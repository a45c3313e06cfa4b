//! The viewers' page knows what is on air, and the webhook still sees one viewer.

use selvage_cluster_tests::lab::Cluster;
use selvage_cluster_tests::lab::http::Request;

use super::*;

const ALLOW: Response = Response::Now("200 OK", "", r#"{"allow": true}"#);

fn site_asking(back_end: &BackEnd, tables: &str) -> Cluster {
    let url = format!("http://{}/ask", back_end.addr);
    let ask = format!("{tables}\n[access.ask]\nurl = '{url}'\nabout = ['play']\ntimeout = '60s'\n");
    Cluster::plan(1, 1).start_with(&ask)
}

#[test]
fn only_a_client_with_the_link_of_a_present_player_is_told_without_the_webhook() {
    let back_end = BackEnd::start(|_| ALLOW);
    let site = site_asking(&back_end, "");
    let _encoder = publish(Fixture::H264, &site.url(0, "live", "a"));
    let status = |path: &str, authorization: &[&str]| {
        let request = Request::new("GET", &format!("/selvage/status/{path}"));
        let request = request.headers(&[&["Selvage-Beside-Player: 1"], authorization].concat());
        request.send(site.public(0)).unwrap().status
    };
    assert_eq!(status("live/a?seat=7", &[]), 403);
    let socket = TcpStream::connect(site.public(0)).unwrap();
    let request = Request::new("GET", "/live/a.flv?seat=7&rendition=none");
    let (head, player) = request.begin(socket, "1.1").unwrap();
    assert_eq!(head.status, 200);
    assert_eq!(status("live/a?seat=7", &[]), 200);
    for other in ["live/a", "live/a?seat=8", "live/b?seat=7"] {
        assert_eq!(status(other, &[]), 403, "{other}");
    }
    assert_eq!(status("live/a?seat=7", &["Authorization: Bearer x"]), 403);
    assert_eq!(back_end.received().len(), 1);
    drop(player);
    until(
        "the page of a player that has left is refused",
        SOON,
        || status("live/a?seat=7", &[]) == 403,
    );
}

#[test]
fn an_hls_viewer_who_rewinds_stays_one_viewer_but_one_session_opens_no_other() {
    let back_end = BackEnd::start(|asked| match asked.body.contains("919191") {
        true => Response::Now("200 OK", "", r#"{"allow": false}"#),
        false => ALLOW,
    });
    let site = site_asking(&back_end, "");
    let _encoder = publish(Fixture::H264, &site.url(0, "live", "a"));
    let status = |path| get(site.public(0), path).unwrap().0;
    for path in [
        "/live/a/live.m3u8?seat=7",
        "/live/a/live.m3u8?seat=8&publish=1",
    ] {
        until("the viewer plays", SOON, || status(path) == 200);
    }
    // The stream is not recorded, so an admitted request finds nothing.
    assert_eq!(
        status("/recordings/live/a/index.m3u8?seat=7&publish=919191"),
        404
    );
    assert_eq!(
        status("/recordings/live/a/index.m3u8?seat=8&publish=919191"),
        403
    );
}

mod needs_system {
    use selvage_cluster_tests::lab::browser::{browse, until_said};
    use selvage_cluster_tests::lab::jobs::with_ffmpeg;

    use super::*;

    const SCRIPT: &str = r##"
        const protocols = ["flv", "ws", "hls"];
        const pages = await Promise.all(protocols.map(() => browser.newPage()));
        await Promise.all(protocols.map((protocol, index) => pages[index].goto(`${PAGE}?seat=${index}#${protocol}`)));
        const unanswered = await browser.newPage();
        await unanswered.route("**/selvage/status/**", (route) => route.fulfill({ status: 401 }));
        await unanswered.goto(`${PAGE}?seat=9#flv`);
        await unanswered.waitForFunction(() => document.querySelector("video").currentTime > 0);
        for (const [said, shown, hidden] of [["live", "#live", "#not-live"], ["covered", "#not-live", "#live"], ["back", "#live", "#not-live"]]) {
            for (const page of pages) {
                await page.locator(shown).waitFor();
                if (await page.locator(hidden).isVisible()) throw new Error(`${page.url()} has both marks`);
            }
            if (await unanswered.locator("#live").isVisible()) throw new Error("a page without an answer says Live");
            if (process.env.SELVAGE_SCREENSHOTS) await pages[0].screenshot({ path: `${process.env.SELVAGE_SCREENSHOTS}/viewer-fallback-${said}.png` });
            console.log(said);
        }
        await pages[0].evaluate(() => document.querySelector("video").pause());
        await pages[0].locator("#live").waitFor({ state: "hidden" });"##;

    #[weight(graphical)]
    #[test]
    fn only_a_playing_encoder_is_marked_as_live() {
        let back_end = BackEnd::start(|_| ALLOW);
        let site = site_asking(&back_end, &with_ffmpeg());
        site.cli("fallback add live/a --name slate")
            .well("fallback add");
        let url = site.url(0, "live", "a");
        let mut first = publish(Fixture::H264, &url);
        let page = Value::from(format!("http://{}/live/a", site.public(0)));
        let mut parents = browse(&format!("const PAGE = {page};{SCRIPT}"));
        until_said(&mut parents, "live");
        site.until_job("slate", |it| it["state"] == "idle");
        first.kill();
        until_said(&mut parents, "covered");
        let _second = publish(Fixture::H264, &url);
        parents.wait(PLAYER).well("the parents");
    }
}
