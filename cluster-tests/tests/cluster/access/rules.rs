//! Access rules: who may publish, play, read and write, with FFmpeg and our client.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use amf::Value;
use client::{NetConnection, ObjectEvent, Options, SharedObject, SyncCode, Target};
use model::ObjectKind;
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::access::{SIGNING_SECRET, token};
use selvage_cluster_tests::lab::peer::{program, publish};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Process, SOON, Viewer, http, ports, until, until_costly,
};

/// Two edges with these rules.
struct Guarded {
    cluster: Cluster,
}

impl Guarded {
    #[track_caller]
    fn start(rules: &str, files: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        let rules = rules.replace("FOLDER", folder.path().to_str().unwrap());
        let cluster = Cluster::start_in(folder, 1, "", 2, &rules);
        Self { cluster }
    }

    fn edge(&self) -> SocketAddr {
        self.cluster.edges[0].addr
    }

    fn file(&self, name: &str) -> PathBuf {
        self.cluster.folder.path().join(name)
    }

    /// FFmpeg publishes. Returns what it prints when it is refused.
    #[track_caller]
    fn refusal(&self, path: &str) -> String {
        let mut ffmpeg = publish(Fixture::H264, &format!("rtmp://{}/{path}", self.edge()));
        until(&format!("{path} is refused"), PLAYER, || {
            ffmpeg.ended().is_some()
        });
        ffmpeg.stderr()
    }

    /// No log of an edge has one of these texts.
    #[track_caller]
    fn keeps_secret(&self, secrets: &[&str]) {
        for edge in &self.cluster.edges {
            until("the refusal is logged", SOON, || {
                edge.process.stderr().contains("access refused")
            });
            let said = edge.process.stdout() + &edge.process.stderr();
            for secret in secrets {
                assert!(!said.contains(secret), "{secret}: {said}");
            }
        }
    }
}

#[test]
fn a_stream_key_is_not_the_public_name() {
    let guarded = Guarded::start(
        "[[access.allow]]\nmay = ['publish']\nkey = 'k-s3cret'\nas = 'live/amy'\n",
        &[],
    );
    let _amy = publish(
        Fixture::H264,
        &format!("rtmp://{}/live/k-s3cret", guarded.edge()),
    );
    let other = guarded.cluster.edges[1].addr;
    let viewer = Viewer::play(other, "live", "amy");
    until("amy is on air", PLAYER, || viewer.count() > 50);
    for wrong in ["live/amy", "live/bob", "live/k-s3cret0"] {
        let said = guarded.refusal(wrong);
        assert!(said.contains("The key is not valid"), "{said}");
    }
    // The other edge refuses, too, and both keep the key to themselves.
    let said = publish(Fixture::H264, &format!("rtmp://{other}/live/typo-k-s3cret"));
    let mut said = said;
    until("it is refused", PLAYER, || said.ended().is_some());
    guarded.keeps_secret(&["s3cret"]);
}

#[test]
fn a_key_in_a_file_is_accepted_and_refused_as_the_file_changes() {
    let guarded = Guarded::start(
        "[[access.allow]]\nmay = ['publish']\nkey_file = 'FOLDER/publish.key'\n",
        &[("publish.key", "\u{feff}s3cret-1\r\n")],
    );
    let viewer = Viewer::play(guarded.edge(), "live", "a");
    let mut ours = publish(
        Fixture::H264,
        &format!("rtmp://{}/live/a?key=s3cret-1", guarded.edge()),
    );
    until("the stream is on air", PLAYER, || viewer.count() > 50);
    assert!(ours.ended().is_none());
    let said = guarded.refusal("live/b");
    assert!(said.contains("A key is needed to publish"), "{said}");
    std::fs::write(guarded.file("publish.key"), "s3cret-2").unwrap();
    until("the new key counts", SOON, || {
        let said = guarded.cluster.edges[0].process.stderr();
        said.contains("access rules were read again")
    });
    until("the publisher with the old key is closed", SOON, || {
        ours.ended().is_some()
    });
    let said = guarded.refusal("live/b?key=s3cret-1");
    assert!(said.contains("The key is not valid"), "{said}");
    let viewer = Viewer::play(guarded.edge(), "live", "b");
    let _second = publish(
        Fixture::H264,
        &format!("rtmp://{}/live/b?key=s3cret-2", guarded.edge()),
    );
    until("the second stream is on air", PLAYER, || {
        viewer.count() > 50
    });
}

#[test]
fn players_need_a_key_over_rtmp_and_http() {
    let guarded = Guarded::start(
        "[http]\nstreams = true\n[[access.allow]]\nmay = ['play']\non = 'live'\nkey = 's3cret-seen'\n",
        &[],
    );
    let _publisher = publish(Fixture::H264, &format!("rtmp://{}/live/a", guarded.edge()));
    let play = |url: String| {
        let mut ffmpeg = program("ffmpeg", "ffmpeg");
        ffmpeg.args(["-v", "warning", "-nostdin", "-i", &url]);
        ffmpeg.args(["-frames:v", "10", "-f", "null", "-"]);
        Process::spawn("ffmpeg playing", &ffmpeg).wait(PLAYER)
    };
    let rtmp = format!("rtmp://{}/live/a", guarded.edge());
    let http = format!("http://{}/live/a.flv", guarded.cluster.edges[0].http);
    for url in [&rtmp, &http] {
        let allowed = play(format!("{url}?key=s3cret-seen"));
        assert!(allowed.status.success(), "{}", allowed.stderr);
        let refused = play(format!("{url}?key=other"));
        assert!(!refused.status.success(), "{url}");
    }
    let (code, text) = http::get(guarded.cluster.edges[0].http, "/live/a.flv").unwrap();
    assert_eq!(code, 403);
    assert!(text.contains("A key is needed to play"), "{text}");
}

#[test]
fn only_players_on_the_named_pages_watch() {
    let guarded = Guarded::start(
        "[[access.allow]]\nmay = ['play']\npage = ['https://www.example.com']\n",
        &[],
    );
    let _publisher = publish(Fixture::H264, &format!("rtmp://{}/live/a", guarded.edge()));
    for (option, scheme, path) in [
        ("-rtmp_pageurl", "rtmp", "live/a"),
        ("-referer", "http", "live/a.flv"),
        ("-referer", "http", "live/a/live.m3u8"),
    ] {
        for (page, is_allowed) in [
            ("https://www.example.com/watch?v=1", true),
            ("https://www.example.com.evil.example/", false),
        ] {
            let mut ffmpeg = program("ffmpeg", "ffmpeg");
            ffmpeg.args(["-v", "warning", "-nostdin", option, page]);
            let url = format!("{scheme}://{}/{path}", guarded.edge());
            ffmpeg.args(["-i", &url, "-frames:v", "10", "-f", "null", "-"]);
            let played = Process::spawn("ffmpeg playing", &ffmpeg).wait(PLAYER);
            let is_played = played.status.success();
            assert_eq!(is_played, is_allowed, "{url} on {page}: {}", played.stderr);
        }
    }
}

#[test]
fn an_address_is_refused_whatever_the_rules_allow() {
    let guarded = Guarded::start("[access]\nrefuse = ['::ffff:127.0.0.1']\n", &[]);
    let said = guarded.refusal("live/a");
    assert!(
        said.contains("Clients from this address are refused"),
        "{said}"
    );
}

#[test]
fn an_encoder_logs_in_with_user_and_password() {
    let guarded = Guarded::start(
        "[[access.allow]]\nmay = ['publish']\non = 'live'\nuser = 'amy'\n\
         password_file = 'FOLDER/amy.password'\n",
        &[("amy.password", "s3cret-7\n")],
    );
    // The three connections of a login may reach several edges; here they reach one.
    let url = |login: &str| format!("rtmp://{login}@{}/live/a", guarded.edge());
    let viewer = Viewer::play(guarded.edge(), "live", "a");
    let _amy = publish(Fixture::H264, &url("amy:s3cret-7"));
    until("amy is on air", PLAYER, || viewer.count() > 50);
    for wrong in ["amy:s3cret-8", "bob:s3cret-7"] {
        let mut ffmpeg = publish(Fixture::H264, &url(wrong));
        until("it is refused", PLAYER, || ffmpeg.ended().is_some());
        let said = ffmpeg.stderr();
        assert!(said.contains("Incorrect username/password"), "{said}");
    }
    let said = guarded.refusal("live/b");
    assert!(said.contains("No credentials set"), "{said}");
    until("the log has the reason", PLAYER, || {
        guarded.cluster.edges[0]
            .process
            .stderr()
            .contains("wrong user or password")
    });
    assert!(!guarded.cluster.edges[0].process.stderr().contains("s3cret"));
}

#[test]
fn an_operator_disconnects_a_publisher_and_keeps_it_out() {
    let guarded = Guarded::start(&format!("[admin]\nlisten = '{}'\n", ports::any()), &[]);
    let edge = guarded.cluster.edges.into_iter().next().unwrap();
    let admin = edge.listener("admin").to_string();
    let kick = |time: &str| {
        let kick = Process::selvage("kick", ["kick", "live/a", "--admin", &admin, "--for", time]);
        kick.wait(SOON)
    };
    let said = kick("1h");
    assert!(!said.status.success());
    assert!(said.stderr.contains("publishes live/a"), "{}", said.stderr);
    let push = || publish(Fixture::H264, &format!("rtmp://{}/live/a", edge.addr));
    // The ban would end a viewer at the publisher's address.
    let elsewhere = selvage_cluster_tests::lab::bridge::from_elsewhere(edge.addr);
    let viewer = Viewer::play(elsewhere, "live", "a");
    let mut publisher = push();
    until("the stream is on air", PLAYER, || viewer.count() > 50);
    let disconnect = |publisher: &mut Process, time: &str| {
        let said = kick(time);
        assert_eq!(said.stdout, "disconnected 1 client\n", "{}", said.stderr);
        until("the publisher is closed", PLAYER, || {
            publisher.ended().is_some()
        });
    };
    let kicked = Instant::now();
    disconnect(&mut publisher, "2s");
    let mut publisher = until_costly("it may return", PLAYER, || {
        let mut publisher = push();
        let before = viewer.count();
        until("it publishes or is refused", PLAYER, || {
            viewer.count() > before + 50 || publisher.ended().is_some()
        });
        publisher.ended().is_none().then_some(publisher)
    });
    assert!(kicked.elapsed() >= Duration::from_secs(2), "too early");
    disconnect(&mut publisher, "1h");
    let mut again = push();
    until("it is kept out", PLAYER, || again.ended().is_some());
    assert!(again.stderr().contains("refused"), "{}", again.stderr());
}

#[test]
fn a_viewer_with_a_token_watches_until_it_ends() {
    let guarded = Guarded::start(
        "[access.tokens]\nabout = ['play']\nkey_file = 'FOLDER/tokens.key'\n",
        &[("tokens.key", &format!("{SIGNING_SECRET}\n"))],
    );
    let _publisher = publish(Fixture::H264, &format!("rtmp://{}/live/a", guarded.edge()));
    let ask = |name: &str| {
        let mut raw = Raw::connect(guarded.edge(), "live").unwrap();
        let stream = raw.create_stream().unwrap();
        (raw.play(stream, name).unwrap(), raw)
    };
    assert_eq!(ask("a").0, "NetStream.Play.Failed");
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    // On a slow machine, a short token may end before its viewer has seen enough.
    let has_watched = [3, 10, 40].into_iter().any(|seconds| {
        let end = now() + seconds;
        // The edge allows a minute for clocks that differ.
        let token = token(&format!("{{\"on\":\"live/a\",\"exp\":{}}}", end - 60));
        let (code, mut viewer) = ask(&format!("a?token={token}"));
        let mut frames = 0;
        while code == "NetStream.Play.Start" && viewer.read_media().is_ok() {
            frames += 1;
            assert!(now() < end + SOON.as_secs(), "the viewer is not closed");
        }
        assert!(now() >= end, "too early: {code}, {frames} frames");
        assert!(now() < end + SOON.as_secs(), "the viewer is not closed");
        frames > 50
    });
    assert!(has_watched);
}

/// A key set in a file and a token, signed by OpenSSL.
fn identity_provider(folder: &Path, kid: &str, claims: &str) -> String {
    let script = "import json, subprocess, sys
from base64 import urlsafe_b64encode as b64
pack = lambda data: b64(data).rstrip(b'=').decode()
run = lambda words, given=b'': subprocess.run(
    ['openssl', *words.split()], input=given, capture_output=True, check=True).stdout
run('genrsa -out signer.key 2048')
modulus = bytes.fromhex(run('rsa -in signer.key -modulus -noout').decode().split('=')[1])
key = {'kty': 'RSA', 'kid': sys.argv[2], 'use': 'sig', 'n': pack(modulus), 'e': 'AQAB'}
json.dump({'keys': [key]}, open('jwks.json', 'w'))
text = pack(json.dumps({'alg': 'RS256', 'kid': key['kid']}).encode()) + '.' + pack(sys.argv[1].encode())
print(text + '.' + pack(run('dgst -sha256 -sign signer.key', text.encode())))";
    let mut python = program("python3", "python3");
    python.args(["-c", script, claims, kid]).current_dir(folder);
    let said = Process::spawn("python3", &python).wait(SOON);
    assert!(said.status.success(), "{}", said.stderr);
    said.stdout.trim().to_owned()
}

#[test]
fn tokens_are_verified_with_the_keys_that_their_signer_publishes() {
    let folder = tempfile::tempdir().unwrap();
    let sign = |kid| identity_provider(folder.path(), kid, r#"{"on":"live","aud":"tv"}"#);
    sign("1");
    let addr = ports::free(1)[0];
    let mut python = program("python3", "python3");
    python.args(["-m", "http.server", "--bind", &addr.ip().to_string()]);
    python.arg(addr.port().to_string()).current_dir(&folder);
    let provider = Process::spawn("the signer's web server", &python);
    until("the signer publishes its keys", SOON, || {
        http::get_bytes(addr, "/jwks.json").is_ok()
    });
    let guarded = Guarded::start(
        &format!(
            "[access.tokens]\nabout = ['play']\nkey_url = 'http://{addr}/jwks.json'\naudience = 'tv'\n"
        ),
        &[],
    );
    until("the keys are there", SOON, || {
        let said = guarded.cluster.edges[0].process.stderr();
        said.contains("access rules were read again")
    });
    let _publisher = publish(Fixture::H264, &format!("rtmp://{}/live/a", guarded.edge()));
    // The first token of a new key is accepted.
    let token = sign("2");
    let mut raw = Raw::connect(guarded.edge(), "live").unwrap();
    let stream = raw.create_stream().unwrap();
    let said = raw.play(stream, &format!("a?token={token}")).unwrap();
    assert_eq!(said, "NetStream.Play.Start");
    // Keys stay when the signer is gone.
    drop(provider);
    let viewer = Viewer::play(guarded.edge(), "live", &format!("a?token={token}"));
    until("the viewer has pictures", PLAYER, || viewer.count() > 50);
    let mut raw = Raw::connect(guarded.edge(), "live").unwrap();
    let stream = raw.create_stream().unwrap();
    let (signed, _) = token.rsplit_once('.').unwrap();
    let forged = format!("a?token={signed}.AAAA");
    assert_eq!(raw.play(stream, &forged).unwrap(), "NetStream.Play.Failed");
}

/// Sets a slot, and returns the code of the answer.
async fn write(edge: SocketAddr, app: &str, object: &str) -> String {
    let target: Target = format!("rtmp://{edge}/{app}").parse().unwrap();
    let (nc, _) = NetConnection::connect(&target, &Options::player())
        .await
        .unwrap();
    let used = SharedObject::connect(&nc, object, ObjectKind::Temporary).await;
    let (object, mut events) = match used {
        Ok(used) => used,
        Err(client::Error::Object(code)) => return code,
        Err(error) => panic!("{error}"),
    };
    object.set("a", Value::from("b")).await.unwrap();
    loop {
        match events.next().await.unwrap() {
            ObjectEvent::Status { code } => return code,
            ObjectEvent::Sync(sync) => {
                let codes = sync.list.iter().map(|change| change.code);
                if codes.into_iter().any(|code| code == SyncCode::Success) {
                    return "success".to_owned();
                }
            }
            ObjectEvent::Message { .. } => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everybody_writes_messages_and_the_team_the_rest() {
    let guarded = Guarded::start(
        "[[access.allow]]\nmay = ['read', 'write']\non = 'chat/*/messages'\n\
         [[access.allow]]\nmay = ['read', 'write']\non = 'chat'\nkey = 's3cret-team'\n",
        &[],
    );
    let edge = guarded.edge();
    assert_eq!(write(edge, "chat", "messages").await, "success");
    assert_eq!(write(edge, "chat/room", "messages").await, "success");
    assert_eq!(
        write(edge, "chat?key=s3cret-team", "board").await,
        "success"
    );
    let refused = write(edge, "chat", "board").await;
    assert_eq!(refused, "SharedObject.NoReadAccess");
}

#[test]
fn rules_apply_as_soon_as_the_configuration_file_has_them() {
    let guarded = Guarded::start("[http]\nstreams = true\n", &[]);
    let mut open = publish(Fixture::H264, &format!("rtmp://{}/live/a", guarded.edge()));
    let viewer = Viewer::play(guarded.edge(), "live", "a");
    until("the stream is on air", PLAYER, || viewer.count() > 50);
    let mut ffmpeg = program("ffmpeg", "ffmpeg");
    let url = format!("http://{}/live/a.flv", guarded.cluster.edges[0].http);
    ffmpeg.args(["-v", "warning", "-nostdin", "-i", &url]);
    ffmpeg.args(["-c", "copy", "-f", "null", "-"]);
    let mut over_http = Process::spawn("ffmpeg playing", &ffmpeg);

    let config = guarded.file("edge.toml");
    let rules = "[[access.allow]]\nmay = ['publish', 'play']\nkey = 'k-s3cret'\n";
    std::fs::write(&config, rules).unwrap();
    until("the clients without a key are closed", SOON, || {
        open.ended().is_some() && viewer.ended().is_some() && over_http.ended().is_some()
    });
    std::fs::write(&config, "[[access.allow]]\nmay = 'nothing'\n").unwrap();
    until("the error is reported", SOON, || {
        let said = guarded.cluster.edges[0].process.stderr();
        said.contains("The changed configuration is not used")
    });
    let said = guarded.refusal("live/b");
    assert!(said.contains("A key is needed to publish"), "{said}");
    let viewer = Viewer::play(guarded.edge(), "live", "b?key=k-s3cret");
    let _allowed = publish(
        Fixture::H264,
        &format!("rtmp://{}/live/b?key=k-s3cret", guarded.edge()),
    );
    until("the stream with a key is on air", PLAYER, || {
        viewer.count() > 50
    });
}

mod needs_system {
    use super::*;

    /// An encoder logs in over three connections, which a load balancer spreads.
    #[test]
    fn a_login_may_reach_three_edges() {
        let folder = tempfile::tempdir().unwrap();
        let rules = "[[access.allow]]\nmay = ['publish']\nuser = 'amy'\npassword = 's3cret'\n";
        let cluster = Cluster::with_config(1, "", 3, rules);
        let port = ports::free(1)[0];
        let mut text = format!(
            "defaults\n mode tcp\n timeout connect 5s\n timeout client 60s\n timeout server 60s\n\
             listen edges\n bind {port}\n balance roundrobin\n"
        );
        for edge in &cluster.edges {
            text += &format!(" server {} {}\n", edge.id, edge.addr);
        }
        let file = folder.path().join("haproxy.cfg");
        std::fs::write(&file, text).unwrap();
        let mut haproxy = program("haproxy", "haproxy");
        haproxy.arg("-db").arg("-f").arg(&file);
        let _haproxy = Process::spawn("haproxy", &haproxy);
        until("the balancer listens", SOON, || {
            std::net::TcpStream::connect(port).is_ok()
        });
        let _amy = publish(Fixture::H264, &format!("rtmp://amy:s3cret@{port}/live/a"));
        let viewer = Viewer::play(cluster.edges[0].addr, "live", "a");
        until("amy is on air", PLAYER, || viewer.count() > 50);
        let mut gstreamer = program("gst-launch-1.0", "gstreamer1.0-tools");
        let picture =
            "--quiet videotestsrc is-live=true ! avenc_flv ! flvmux streamable=true ! rtmp2sink";
        gstreamer.args(picture.split_whitespace());
        gstreamer.args(["flash-version=FMLE/3.0", "username=amy", "password=s3cret"]);
        gstreamer.arg(format!("location=rtmp://{port}/live/b"));
        let _gstreamer = Process::spawn("gst-launch-1.0", &gstreamer);
        let viewer = Viewer::play(cluster.edges[1].addr, "live", "b");
        until("GStreamer is on air", PLAYER, || viewer.count() > 50);
        let reached = cluster.edges.iter().filter(|edge| {
            let metrics = http::get(edge.http, "/metrics").unwrap().1;
            let total = "selvage_connections_total";
            let mut lines = metrics.lines().filter(|line| line.starts_with(total));
            lines.any(|line| !line.ends_with(" 0"))
        });
        assert!(reached.count() > 1, "the connections reached one edge");
    }
}
