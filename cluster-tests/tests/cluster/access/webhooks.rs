//! Back ends that were written for other servers decide who may publish and play.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::http::get;
use selvage_cluster_tests::lab::peer::{Ffmpeg, Nginx, publish};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Process, SOON, Viewer, pace, ports, until, until_some,
};
use serde_json::Value;

/// A request to a back end.
#[derive(Clone, Debug, Default)]
struct Asked {
    signature: String,
    body: String,
}

/// What a back end responds.
#[derive(Clone, Copy, Debug)]
enum Response {
    /// Status, a header or nothing, and body.
    Now(&'static str, &'static str, &'static str),
    /// The same, after this many milliseconds.
    After(u64, &'static str, &'static str),
    Never,
}

const YES: Response = Response::Now("200 OK", "", "");

/// Answers each request by itself, and keeps those that it has answered.
struct BackEnd {
    addr: SocketAddr,
    answered: Arc<Mutex<Vec<Asked>>>,
}

impl BackEnd {
    fn start(answer: impl Fn(&Asked) -> Response + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let answered = Arc::<Mutex<Vec<Asked>>>::default();
        let (kept, answer) = (answered.clone(), Arc::new(answer));
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let (kept, answer) = (kept.clone(), answer.clone());
                std::thread::spawn(move || {
                    let asked = read(&socket);
                    let (status, header, body) = match answer(&asked) {
                        Response::Now(status, header, body) => (status, header, body),
                        Response::After(millis, status, body) => {
                            pace(Duration::from_millis(millis));
                            (status, "", body)
                        }
                        Response::Never => {
                            kept.lock().unwrap().push(asked);
                            // Until the edge gives up.
                            let _ = (&socket).read(&mut [0]);
                            return;
                        }
                    };
                    kept.lock().unwrap().push(asked);
                    let len = body.len();
                    let _ = write!(
                        &socket,
                        "HTTP/1.1 {status}\r\n{header}Content-Length: {len}\r\n\r\n{body}"
                    );
                });
            }
        });
        Self { addr, answered }
    }

    fn answered(&self) -> Vec<Asked> {
        self.answered.lock().unwrap().clone()
    }

    fn forms(&self) -> Vec<String> {
        self.answered()
            .into_iter()
            .map(|asked| asked.body)
            .collect()
    }

    /// Whether a form after the first ones has this.
    fn has(&self, after: usize, text: &str) -> bool {
        self.find(after, &[text]).is_some()
    }

    /// The first form after the first ones that has all of these.
    fn find(&self, after: usize, texts: &[&str]) -> Option<String> {
        let mut forms = self.forms().into_iter().skip(after);
        forms.find(|form| texts.iter().all(|text| form.contains(text)))
    }
}

fn read(socket: &TcpStream) -> Asked {
    let mut reader = BufReader::new(socket);
    let (mut len, mut signature) = (0, String::new());
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        let line = line.trim_end();
        if line.is_empty() {
            break;
        }
        let (name, value) = line.split_once(": ").unwrap_or((line, ""));
        match name.to_ascii_lowercase().as_str() {
            "content-length" => len = value.parse().unwrap(),
            "x-ome-signature" => value.clone_into(&mut signature),
            _ => {}
        }
    }
    let mut body = vec![0; len];
    reader.read_exact(&mut body).unwrap();
    let body = String::from_utf8(body).unwrap();
    Asked { signature, body }
}

fn value(form: &str, key: &str) -> Option<String> {
    let mut pairs = form.split('&').filter_map(|pair| pair.split_once('='));
    pairs
        .find(|(name, _)| *name == key)
        .map(|(_, value)| value.to_owned())
}

fn json(asked: &Asked) -> Value {
    serde_json::from_str(&asked.body).unwrap()
}

/// An edge that asks this back end about everything.
fn guarded(back_end: &BackEnd, rules: &str) -> (Cluster, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("edge.toml");
    let url = format!("http://{}/ask?key=s3cret", back_end.addr);
    let rules = format!(
        "drain_grace = '1s'\n[access.ask]\nurl = '{url}'\nabout = ['publish', 'play']\ntimeout = '2s'\n{}",
        rules.replace("URL", &url)
    );
    std::fs::write(&config, rules).unwrap();
    let recorded = folder.path().join("origin.toml");
    std::fs::write(&recorded, "[record]\nstreams = ['live/new']\n").unwrap();
    let [origin, edge] = [&recorded, &config].map(|file| ["--config", file.to_str().unwrap()]);
    let cluster = Cluster::start_configured(1, &origin, 1, &edge);
    (cluster, folder)
}

fn push(addr: SocketAddr, name: &str) -> Process {
    publish(Fixture::H264, &format!("rtmp://{addr}/live/{name}"))
}

/// FFmpeg is refused, or closed, and prints why.
#[track_caller]
fn says(ffmpeg: &mut Process, why: &str) {
    until(&format!("FFmpeg ends: {why}"), PLAYER, || {
        ffmpeg.ended().is_some()
    });
    assert!(ffmpeg.stderr().contains(why), "{why}: {}", ffmpeg.stderr());
}

#[test]
fn a_back_end_for_nginx_rtmp_decides_and_is_asked_the_same() {
    let is_over = Arc::new(AtomicBool::new(false));
    let over = is_over.clone();
    let back_end = BackEnd::start(move |asked| {
        let is_again = asked.body.contains("call=update_");
        match value(&asked.body, "name").unwrap().as_str() {
            "no" => Response::Now("403 Forbidden", "", ""),
            "old" if !is_again => Response::Now("302 Found", "Location: new\r\n", ""),
            "silent" => Response::Never,
            "down" if is_again => Response::Now("502 Bad Gateway", "", ""),
            "paid" if is_again && over.load(Ordering::Relaxed) => {
                Response::Now("403 Forbidden", "", "")
            }
            _ => YES,
        }
    });
    let url = format!("http://{}/ask", back_end.addr);
    let (mut cluster, _folder) = guarded(
        &back_end,
        "style = 'nginx-rtmp'\ndone_url = 'URL'\nrecord_done_url = 'URL'\nagain = '1s'\n",
    );
    let edge = cluster.edges[0].addr;

    let viewer = Viewer::play(edge, "live", "new");
    let mut down = push(edge, "down");
    let mut paid = push(edge, "paid");
    let renamed = push(edge, "old?token=t");
    until("the stream is on air under its new name", PLAYER, || {
        viewer.count() > 50
    });
    says(
        &mut push(edge, "no"),
        "The server that decides about access does not allow you to publish this",
    );
    says(&mut push(edge, "silent"), "does not answer");
    let mut raw = Raw::connect(edge, "live").unwrap();
    let stream = raw.create_stream().unwrap();
    assert_eq!(raw.play(stream, "no").unwrap(), "NetStream.Play.Failed");

    // A "no" to a repeated question ends a publish, a back end that is down does not.
    for (call, name) in [
        ("call=update_publish&", "name=old"),
        ("call=update_play&", "name=new"),
    ] {
        until(call, SOON, || back_end.find(0, &[call, name]).is_some());
    }
    assert!(paid.ended().is_none());
    is_over.store(true, Ordering::Relaxed);
    says(&mut paid, "does not allow you to publish this");
    assert!(down.ended().is_none());

    drop(renamed);
    drop(viewer);
    for call in ["call=publish_done", "call=play_done", "call=record_done"] {
        until(call, SOON, || back_end.has(0, call));
    }

    // nginx itself asks the same back end.
    let recordings = tempfile::tempdir().unwrap();
    let nginx = Nginx::start(&format!(
        "application live {{ live on; on_publish {url}; on_publish_done {url}; on_update {url}; \
         notify_update_timeout 1s; record all; record_path {}; on_record_done {url}; }}",
        recordings.path().display()
    ));
    let before = back_end.forms().len();
    let mut pushed = Some(push(nginx.addr, "old?token=t"));
    let keys = |form: &str| -> Vec<String> {
        let pairs = form.split('&').filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, _)| key.to_owned()).collect()
    };
    for call in [
        "call=publish&",
        "call=update_publish&",
        "call=publish_done&",
        "call=record_done&",
    ] {
        if call == "call=publish_done&" {
            pushed = None;
        }
        let wanted = [call, "name=old"];
        let ours = back_end.find(0, &wanted).unwrap();
        let theirs = until_some(call, SOON, || back_end.find(before, &wanted));
        assert_eq!(keys(&ours), keys(&theirs), "{ours}\n{theirs}");
        for key in ["app", "name", "type", "call", "token"] {
            assert_eq!(value(&ours, key), value(&theirs, key), "{key}");
        }
    }
    drop(pushed);

    // An edge that stops has told it about the end of each publish.
    let _pushed = push(edge, "last");
    until("the edge asks", SOON, || back_end.has(0, "name=last"));
    cluster.edges[0].process.terminate();
    until("the edge tells", SOON, || {
        back_end.has(0, "call=publish_done&name=last")
    });
}

/// What FFmpeg prints if the back end gives no reason.
const REFUSED: &str = "does not allow you to publish this";

/// Publishes under each name that a back end has an answer for, at the same time: "yes", "late", "no", "silent" and
/// "rubbish".
fn decides(edge: SocketAddr, why: &str) {
    let viewers = ["yes", "late"].map(|name| Viewer::play(edge, "live", name));
    let _allowed = ["yes?token=t", "late"].map(|name| push(edge, name));
    let refused = [
        ("no", why),
        ("silent", "does not answer"),
        ("rubbish", "gives no valid answer"),
    ];
    let mut pushed = refused.map(|(name, why)| (push(edge, name), why));
    for (ffmpeg, why) in &mut pushed {
        says(ffmpeg, why);
    }
    until("the streams are on air", PLAYER, || {
        viewers.iter().all(|viewer| viewer.count() > 50)
    });
}

#[test]
fn a_back_end_for_srs_decides() {
    let back_end = BackEnd::start(|asked| {
        let said = json(asked);
        match (said["action"].as_str(), said["stream"].as_str()) {
            (Some("on_publish"), Some("no")) => Response::Now("200 OK", "", "{\"code\": 1}"),
            (Some("on_publish"), Some("late")) => Response::After(1000, "200 OK", "0"),
            (Some("on_publish"), Some("silent")) => Response::Never,
            (Some("on_publish"), Some("rubbish")) => Response::Now("200 OK", "", "<html>"),
            (Some(_), Some(_)) => Response::Now("200 OK", "", "{\"code\": 0}"),
            _ => Response::Now("400 Bad Request", "", ""),
        }
    });
    let (cluster, _folder) = guarded(&back_end, "style = 'srs'\ndone_url = 'URL'\n");
    decides(cluster.edges[0].addr, REFUSED);
    for (action, stream) in [("on_unpublish", "yes"), ("on_stop", "late")] {
        until(action, SOON, || {
            let answered = back_end.answered();
            let mut said = answered.iter().map(json);
            said.any(|said| said["action"] == action && said["stream"] == stream)
        });
    }
}

#[test]
fn a_back_end_for_mediamtx_decides() {
    let back_end = BackEnd::start(|asked| {
        let said = json(asked);
        match (said["action"].as_str(), said["path"].as_str()) {
            (Some("publish"), Some("live/no")) => Response::Now("401 Unauthorized", "", ""),
            (Some("publish"), Some("live/late")) => Response::After(1000, "204 No Content", ""),
            (Some("publish"), Some("live/silent")) => Response::Never,
            (Some("publish"), Some("live/rubbish")) => Response::Now("500 Oops", "", "<html>"),
            (Some("publish"), Some("live/yes")) if said["token"] != "t" => {
                Response::Now("401 Unauthorized", "", "")
            }
            (Some("publish" | "read"), Some(_)) => YES,
            _ => Response::Now("400 Bad Request", "", ""),
        }
    });
    let (cluster, _folder) = guarded(&back_end, "style = 'mediamtx'\n");
    decides(cluster.edges[0].addr, REFUSED);
}

#[test]
fn a_back_end_for_ovenmediaengine_decides() {
    let back_end = BackEnd::start(|asked| {
        if asked.signature != signature("1234", &asked.body) {
            return Response::Now("401 Unauthorized", "", "");
        }
        let request = &json(asked)["request"];
        let url = request["url"].as_str().unwrap();
        let name = url.split(['/', '?']).nth(4).unwrap();
        match (request["status"].as_str(), request["direction"].as_str()) {
            (Some("closing"), _) => return Response::Now("200 OK", "", "{}"),
            (Some("opening"), Some("incoming")) => {}
            (Some("opening"), Some("outgoing")) => {
                return Response::Now("200 OK", "", "{\"allowed\": true}");
            }
            _ => return Response::Now("400 Bad Request", "", ""),
        }
        match name {
            "no" => Response::Now(
                "200 OK",
                "",
                "{\"allowed\": false, \"reason\": \"Not paid.\"}",
            ),
            "late" => Response::After(1000, "200 OK", "{\"allowed\": true}"),
            "silent" => Response::Never,
            "rubbish" => Response::Now("200 OK", "", "{\"allow\": true}"),
            "old" => Response::Now(
                "200 OK",
                "",
                "{\"allowed\": true, \"new_url\": \"rtmp://host:1935/live/new\", \"lifetime\": 4000}",
            ),
            _ => Response::Now(
                "200 OK",
                "",
                "{\"allowed\": true, \"reason\": \"authorized\"}",
            ),
        }
    });
    let rules = "style = 'ovenmediaengine'\ndone_url = 'URL'\nsecret = '1234'\n";
    let (cluster, _folder) = guarded(&back_end, rules);
    let edge = cluster.edges[0].addr;
    let viewer = Viewer::play(edge, "live", "new");
    let mut renamed = push(edge, "old?token=t");
    decides(edge, "Not paid.");
    assert!(viewer.count() > 50, "it was renamed");
    says(&mut renamed, "The time for which this was allowed is over");
    until("the end is told", SOON, || {
        let answered = back_end.answered();
        let requests = answered.iter().map(|asked| json(asked)["request"].clone());
        let mut closed = requests.filter(|request| request["status"] == "closing");
        closed.any(|request| {
            request["url"] == format!("rtmp://{edge}/live/old?token=t")
                && request["new_url"] == format!("rtmp://{edge}/live/new?token=t")
        })
    });
}

/// HMAC-SHA1 as OpenSSL computes it, in Base64 for addresses.
fn signature(secret: &str, body: &str) -> String {
    let script = format!(
        "openssl dgst -sha1 -hmac {secret} -binary | openssl base64 | tr '+/' '-_' | tr -d '=\n'"
    );
    let mut openssl = Command::new("sh")
        .args(["-c", &script])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = openssl.stdin.take().unwrap();
    input.write_all(body.as_bytes()).unwrap();
    drop(input);
    String::from_utf8(openssl.wait_with_output().unwrap().stdout).unwrap()
}

#[test]
fn the_end_of_a_publish_is_told_before_the_next_question() {
    let back_end = BackEnd::start(|asked| match json(asked).get("ended") {
        Some(_) => Response::After(700, "200 OK", ""),
        None => Response::Now("200 OK", "", "{\"allow\": true}"),
    });
    let (cluster, _folder) = guarded(&back_end, "done_url = 'URL'\n");
    let edge = cluster.edges[0].addr;
    let viewer = Viewer::play(edge, "live", "a");
    for round in 1..=3 {
        let seen = viewer.count();
        let pushed = push(edge, "a");
        until("the stream is on air", PLAYER, || {
            viewer.count() > seen + 20
        });
        drop(pushed);
        let ended = || {
            let answered = back_end.answered();
            let said = answered.iter().map(json);
            let said = said.filter(|said| said["ask"] == "publish" || said["ended"] == "publish");
            said.collect::<Vec<_>>()
        };
        if round < 3 {
            continue;
        }
        until("the last end is told", SOON, || ended().len() == 6);
        let said = ended();
        let mut last = 0;
        for pair in said.chunks(2) {
            let epoch = pair[0]["epoch"].as_u64().unwrap();
            assert!(epoch > last, "{said:?}");
            assert_eq!(pair[1]["ended"], "publish", "{said:?}");
            assert_eq!(pair[1]["epoch"], pair[0]["epoch"], "{said:?}");
            last = epoch;
        }
    }
}

#[test]
fn a_back_end_over_https_decides_if_its_certificate_is_trusted() {
    let folder = tempfile::tempdir().unwrap();
    let request = "req -x509 -newkey rsa:2048 -nodes -keyout x.key -out x.crt -days 2 \
                   -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 \
                   -addext basicConstraints=critical,CA:FALSE";
    let mut openssl = Command::new("openssl");
    openssl
        .args(request.split_whitespace())
        .current_dir(&folder);
    assert!(openssl.output().unwrap().status.success());
    let at = |name: &str| folder.path().join(name).display().to_string();
    let addr = ports::free(1)[0];
    let (certificate, key) = (at("x.crt"), at("x.key"));
    let _nginx = Nginx::start_with(
        "application live { live on; }",
        &format!(
            "http {{ access_log off; server {{ listen {addr} ssl; ssl_certificate {certificate}; \
             ssl_certificate_key {key}; return 200; }} }}"
        ),
    );
    let config = folder.path().join("edge.toml");
    let rules = format!(
        "[access.ask]\nurl = 'https://{addr}/'\nstyle = 'nginx-rtmp'\nabout = ['publish']\n"
    );
    std::fs::write(&config, format!("{rules}ca = '{certificate}'\n")).unwrap();
    let cluster = Cluster::start_with(1, 1, &["--config", config.to_str().unwrap()]);
    let edge = cluster.edges[0].addr;
    let viewer = Viewer::play(edge, "live", "a");
    let _allowed = publish(Fixture::H264, &format!("rtmp://{edge}/live/a"));
    until("the stream is on air", PLAYER, || viewer.count() > 50);

    std::fs::write(&config, rules).unwrap();
    until("the edge forgets the authority", SOON, || {
        let said = cluster.edges[0].process.stderr();
        said.contains("access rules were read again")
    });
    let mut refused = publish(Fixture::H264, &format!("rtmp://{edge}/live/b"));
    until("the next one is refused", PLAYER, || {
        refused.ended().is_some()
    });
    let said = cluster.edges[0].process.stderr();
    assert!(said.contains("UnknownIssuer"), "{said}");
}

#[test]
fn a_thousand_viewers_with_the_same_link_are_one_question() {
    const VIEWERS: usize = 1000;
    let back_end = BackEnd::start(|asked| match json(asked)["query"].as_str() {
        Some("token=right") => Response::After(50, "200 OK", "{\"allow\": true}"),
        Some("token=wrong") => Response::Now("200 OK", "", "{\"allow\": false}"),
        _ => Response::Now("400 Bad Request", "", ""),
    });
    let (cluster, _folder) = guarded(&back_end, "remember = '60s'\n");
    let edge = cluster.edges[0].addr;
    let joined = |query: &str| {
        let mut raws: Vec<Raw> = (0..VIEWERS / 4)
            .map(|_| Raw::connect(edge, "live").unwrap())
            .collect();
        let begun = Instant::now();
        for raw in &mut raws {
            let stream = raw.create_stream().unwrap();
            let code = raw.play(stream, &format!("a?{query}")).unwrap();
            assert_eq!(code, "NetStream.Play.Start");
        }
        (begun.elapsed(), raws)
    };
    let threads: Vec<_> = std::thread::scope(|scope| {
        let four: Vec<_> = (0..4)
            .map(|_| scope.spawn(|| joined("token=right")))
            .collect();
        four.into_iter().map(|it| it.join().unwrap()).collect()
    });
    for (took, _) in &threads {
        println!("a quarter of {VIEWERS} viewers joined in {took:?}");
    }
    assert_eq!(back_end.answered().len(), 1);
    // Another token is another question.
    let mut raw = Raw::connect(edge, "live").unwrap();
    let stream = raw.create_stream().unwrap();
    for count in 2..4 {
        let code = raw.play(stream, "a?token=wrong").unwrap();
        assert_eq!(code, "NetStream.Play.Failed");
        assert_eq!(back_end.answered().len(), count);
    }
}

#[test]
fn viewers_learn_why_they_may_not_watch_any_more() {
    let back_end = BackEnd::start(|asked| match json(asked)["query"].as_str() {
        Some("short") => Response::Now("200 OK", "", "{\"allow\": true, \"for\": \"4s\"}"),
        Some("unpaid") => Response::Now("200 OK", "", "{\"allow\": false, \"why\": \"Not paid.\"}"),
        _ => Response::Now("200 OK", "", "{\"allow\": true}"),
    });
    let (cluster, _folder) = guarded(&back_end, "[http]\nstreams = true\n");
    let (edge, http) = (cluster.edges[0].addr, cluster.edges[0].http);
    let _publisher = push(edge, "a");
    let play = |url: String, ffmpeg: Ffmpeg| {
        let mut command = ffmpeg.command();
        command.args(["-v", "warning", "-nostdin", "-i", &url]);
        command.args(["-f", "null", "-"]);
        Process::spawn("ffmpeg playing", &command)
    };
    for ffmpeg in [Ffmpeg::Legacy, Ffmpeg::Modern] {
        let mut refused = play(format!("rtmp://{edge}/live/a?unpaid"), ffmpeg);
        says(&mut refused, "Not paid.");
        let mut ended = play(format!("rtmp://{edge}/live/a?short"), ffmpeg);
        says(&mut ended, "The time for which this was allowed is over");
    }
    let refused = get(http, "/live/a.flv?unpaid").unwrap();
    assert_eq!(refused, (403, "Not paid.\n".to_owned()));
    let mut ended = play(format!("http://{http}/live/a.flv?short"), Ffmpeg::Legacy);
    until("the time is over", PLAYER, || ended.ended().is_some());
    let log = cluster.edges[0].process.stderr();
    assert!(log.contains("/ask?***") && !log.contains("s3cret"), "{log}");
}
