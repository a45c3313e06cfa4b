//! The URLs of RTMP servers, and their logins and redirects.

use model::{StreamKey, VhostName};
use selvage_jobs::endpoint::{Approach, Endpoint, Host, Server};
use selvage_jobs::{Definition, Rule};

fn server(url: &str, key: &str) -> (Endpoint, Server, String) {
    let endpoint = Endpoint::parse(url, key).unwrap();
    let stream = StreamKey::at_path(VhostName::default_vhost(), "live/a b").unwrap();
    let (server, name) = endpoint.server(&stream);
    (endpoint, server, name)
}

#[test]
fn the_urls_of_platforms_are_split_and_their_keys_stay_secret() {
    const KICK: &str = "fa72.global-contribute.live-video.net";
    for (host, path, key, app, name) in [
        ("h", "/live2?backup=1/k1-k2", "", "live2?backup=1", "k1-k2"),
        ("h", "/live2/?backup=1/k1", "", "live2/?backup=1", "k1"),
        ("h", "/live2?backup=1/", "", "live2?backup=1", "a b"),
        ("h", "/live2?backup=1/{name}", "", "live2?backup=1", "a b"),
        ("h", "/a/_definst_?t=1/k1", "", "a/_definst_?t=1", "k1"),
        ("h", "/rtmp//k1?s_bl=1&a=b/c", "", "rtmp", "k1?s_bl=1&a=b/c"),
        ("h", "/{stream}?sig=k1/k2", "", "live", "a b?sig=k1/k2"),
        ("h", "/a/b/k1/k2", "", "a/b", "k1/k2"),
        ("h", "/a/mp4:k1/k2", "", "a", "mp4:k1/k2"),
        ("h", "/a/b/c/", "", "a/b/c", "a b"),
        (
            "amy:k2@h",
            "/EntryPoint/k1_1@123",
            "",
            "EntryPoint",
            "k1_1@123",
        ),
        ("h", "", "k1", "", "k1"),
        (KICK, "", "sk_us_k1", "app", "sk_us_k1"),
        (KICK, ":443/", "sk_us_k1", "app", "sk_us_k1"),
        (KICK, "/sk_us_k1", "", "app", "sk_us_k1"),
        (KICK, ":443/app/sk_us_k1", "", "app", "sk_us_k1"),
    ] {
        let (endpoint, server, found) = server(&format!("rtmps://{host}{path}"), key);
        assert_eq!((&*server.app, &*found), (app, name), "{path}");
        let shown = endpoint.redact(&format!("{endpoint:?} knows no {name}"));
        assert!(!shown.contains("k1") && !shown.contains("k2"), "{shown}");
    }
    for url in ["rtmp://h", "rtmp://amy@h/a/b", "rtmp://amy:@h/a/b"] {
        assert!(Endpoint::parse(url, "").is_err(), "{url}");
    }
}

#[test]
fn a_redirect_leads_only_to_the_own_host_or_a_listed_one_and_keeps_tls() {
    let (endpoint, from, _) = server("rtmps://own/a/b?t=1", "k1-k2");
    let is_listed = |host: &Host| host.name == "listed";
    for (reference, expected) in [
        ("", Ok("own:443/a/b?t=1")),
        ("/c", Ok("own:443/c")),
        ("c?u=2", Ok("own:443/a/c?u=2")),
        ("//listed:444/c/", Ok("listed:444/c")),
        ("RTMPS://listed", Ok("listed:443/a/b?t=1")),
        ("rtmps://own:444/a", Err("not in jobs.hosts")),
        ("//k1-k2.other/a", Err("not in jobs.hosts")),
        ("rtmp://listed/a", Err("without TLS")),
        ("rtmps://listed@other/a", Err("not one of RTMP")),
        ("https://listed/a", Err("not one of RTMP")),
    ] {
        match (endpoint.follow(&from, reference, &is_listed), expected) {
            (Ok(to), _) => assert_eq!(Ok(&*format!("{}/{}", to.host, to.app)), expected),
            (Err(why), _) => {
                let is_expected = expected.is_err_and(|it| why.message.contains(it));
                assert!(is_expected && !why.message.contains("k1"), "{why:?}");
            }
        }
    }
    let mut approach = Approach::new(&endpoint, from);
    let followed = (0..9).take_while(|_| approach.handle_redirect("/c", &is_listed).is_ok());
    assert_eq!(followed.count(), 3);
}

#[test]
fn a_login_takes_at_most_three_connections() {
    let (endpoint, at, _) = server("rtmp://bob:s%65cret@h/live?x=1", "k");
    let mut approach = Approach::new(&endpoint, at);
    assert_eq!(
        approach.handle_rejection("the server is full", 0),
        Ok(false)
    );
    let ask = "[ code=403 need auth; authmod=llnw ] : ";
    assert_eq!(approach.handle_rejection(ask, 0), Ok(true));
    assert_eq!(approach.app(), "live?x=1&authmod=llnw&user=bob");
    let challenge = "[ authmod=llnw ] : ?reason=needauth&user=bob&nonce=abcdef0123456789";
    assert_eq!(approach.handle_rejection(challenge, 0xa4f3_3de8), Ok(true));
    // As OBS Studio computes it.
    let app = approach.app();
    assert!(app.ends_with("&response=7d460e7954bf2a70bc538e5d040e7b16"));
    assert!(!endpoint.redact(&app).contains("7d460e"));
    let refused = approach.handle_rejection(challenge, 0).unwrap_err();
    assert!(refused.message.ends_with("the user or the password"));

    let (endpoint, at, _) = server("rtmp://h/live", "k");
    let refused = Approach::new(&endpoint, at).handle_rejection(ask, 0);
    assert!(refused.unwrap_err().message.contains("USER:PASSWORD@"));
}

#[test]
fn the_name_of_a_push_says_nothing_about_its_password() {
    let name = |url: &str| {
        let definition = Definition {
            streams: "live/a".to_owned(),
            urls: vec![url.into()],
            ..Definition::default()
        };
        Rule::new(definition).unwrap().about.name
    };
    assert_eq!(name("rtmp://amy:1@h/a/b"), name("rtmp://amy:2@h/a/b"));
    assert_ne!(name("rtmp://amy:1@h/a/b"), name("rtmp://amy:1@h/a/c"));
}
