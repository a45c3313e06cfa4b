//! The URLs for encoders, from `publish.urls`.

use std::fs;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::server::labelled;
use selvage_cluster_tests::lab::{Cluster, Finished, Server};
use serde_json::json;

use super::server::run;

const URLS: [&str; 3] = [
    "rtmps://in.example.com:443",
    "srt://udp.example.com:9000",
    "https://in.example.com",
];

/// The edges know only their public port, as in the Helm chart without host names.
fn unnamed_site() -> Cluster {
    let edge_keys = "publish.urls = ['rtmps://HOST:443']\n".to_owned();
    Cluster::plan(1, 1).edge_keys(&edge_keys).start()
}

/// Adds an edge that has [`URLS`] and the viewers' URL. Its name comes after that of the first edge.
fn add_named_edge(site: &Cluster) -> Node {
    let config = site.folder.path().join("named.toml");
    let keys = format!("publish.urls = {URLS:?}\nhttp.public_url = 'https://tv.example.com'");
    fs::write(&config, keys).unwrap();
    let origin = site.origins[0].addr;
    let edge = Node::edge(1, &[origin], &["--config", config.to_str().unwrap()]);
    site.origin_api(0)
        .until("/nodes", |it| it["publish_urls"] == json!(URLS));
    edge
}

fn tell(site: &Cluster, words: &str) -> Finished {
    let flags = format!("--admin {} --token-file token", site.origin_api(0).addr);
    run(site.folder.path(), &format!("{words} {flags}")).well(words)
}

#[test]
fn commands_print_the_urls_for_encoders_or_say_what_to_set() {
    let site = unnamed_site();
    let shown = tell(&site, "channel new choir").stdout;
    assert_eq!(labelled(&shown, "OBS server"), "rtmps://HOST:443/live");
    assert!(!shown.contains(&site.public(0).ip().to_string()), "{shown}");
    assert!(!shown.contains("SRT") && !shown.contains("WHIP"), "{shown}");
    for setting in ["Set publish.urls", "Set http.public_url"] {
        assert!(shown.contains(setting), "{shown}");
    }
    let link = tell(&site, "channel link new choir --label Amy");
    assert!(link.stdout.starts_with("http://HOST:") && link.stderr.contains("http.public_url"));
    assert!(tell(&site, "key new amy").stderr.contains("publish.urls"));

    let _edge = add_named_edge(&site);
    let shown = tell(&site, "channel show choir").stdout;
    assert_eq!(
        ["Watch", "OBS server", "SRT", "WHIP"].map(|it| labelled(&shown, it)),
        [
            "https://tv.example.com/live/choir",
            "rtmps://in.example.com:443/live",
            "srt://udp.example.com:9000?streamid=publish:live/SRT_KEY&passphrase=PASSPHRASE",
            "https://in.example.com/live/whip, with the stream key as the bearer token",
        ]
    );
    assert!(!shown.contains("HOST"), "{shown}");
    let hint = tell(&site, "key new zoe").stderr;
    assert!(hint.contains("rtmps://in.example.com:443/live "), "{hint}");
    let hint = tell(&site, "key new club --may play").stderr;
    assert!(!hint.contains("in.example.com"), "{hint}");
}

#[test]
fn one_server_greets_with_the_url_for_encoders() {
    let config = "publish.urls = ['srt://a.example.com:1', 'rtmp://in.example.com/']";
    let printed = Server::with_config(config).printed("OBS server");
    assert_eq!(printed.as_deref(), Some("rtmp://in.example.com/live"));
}

mod needs_system {
    use selvage_cluster_tests::lab::PLAYER;
    use selvage_cluster_tests::lab::api::TOKEN;
    use selvage_cluster_tests::lab::browser::{browse, until_said};
    use serde_json::json;

    use super::{add_named_edge, tell, unnamed_site};

    #[weight(graphical)]
    #[test]
    fn the_console_shows_the_urls_for_encoders_or_says_what_to_set() {
        let site = unnamed_site();
        tell(&site, "channel new choir");
        let script = json!(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/cluster/product/browser/urls.js"
        ));
        let settings = json!({"admin": site.api(0).addr, "token": TOKEN});
        let mut operator = browse(&format!(
            "await require({script})({{ browser, sees, told }}, {settings});"
        ));
        until_said(&mut operator, "advised");
        let _edge = add_named_edge(&site);
        operator.say("");
        operator.wait(PLAYER).well("the operator");
    }
}
