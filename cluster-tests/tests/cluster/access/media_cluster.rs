//! A cluster with a live stream, a recording and a VOD file, and a further edge with the rules of a test.

use std::net::SocketAddr;
use std::path::PathBuf;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::access::SIGNING_SECRET;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::peer::publish;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::{Raw, dial_from_elsewhere};
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Process, SOON, Settings, bridge, ports, until, until_some,
};
use tempfile::TempDir;

/// The stream `live/a`, the recording `live/rec` and the file `vod/film`. The edge of the cluster is open.
pub(crate) struct MediaCluster {
    pub cluster: Cluster,
    admin: SocketAddr,
    pub publisher: Process,
    folder: TempDir,
    /// The query with which the setup itself reads its channels.
    previews: String,
    /// The origin reads its file again when it is restarted.
    _settings: [Settings; 2],
}

/// An edge under test.
pub(crate) struct Edge {
    pub node: Node,
    pub rtmps: SocketAddr,
    pub rtmfp: SocketAddr,
    pub srt: SocketAddr,
    config: Settings,
    folder: PathBuf,
}

impl MediaCluster {
    /// `script` is that of the applications `live` and `vod`, if it is not empty. It must accept `ok=1` in the URL.
    pub(crate) fn start(script: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        for app in ["apps/live", "apps/vod", "films"] {
            std::fs::create_dir_all(path(app)).unwrap();
            if !script.is_empty() && app != "films" {
                std::fs::write(path(app).join("main.asc"), script).unwrap();
            }
        }
        std::fs::copy(Fixture::H264.path(), path("films/film.flv")).unwrap();
        std::fs::write(path("tokens.key"), SIGNING_SECRET).unwrap();
        // The time for an event is wall time, which a busy machine can use up.
        let origin = format!(
            "apps.event_time = '60s'\napps.folder = {:?}\nvod.folder = {:?}",
            path("apps"),
            path("films")
        );
        let (origin, edge) = (
            Settings::new(&origin),
            // WHEP needs a conversion of the stream.
            Settings::new(&format!(
                "access.http_without_script = ['*']\naccess.allow = [{{ may = ['play', 'read'] }}]\n{}",
                selvage_cluster_tests::lab::jobs::with_ffmpeg()
            )),
        );
        let admin = ports::any();
        let args = [&edge.args()[..], &["--admin", &admin]].concat();
        let cluster = Cluster::start_configured(1, &origin.args(), 1, &args);
        let admin = cluster.edges[0].listener("admin");
        // The publisher has another address than the clients, so that their ban does not end the stream.
        let bridge = bridge::from_elsewhere(cluster.edges[0].addr);
        let publisher = publish(Fixture::H264, &format!("rtmp://{bridge}/live?ok=1/a"));
        let setup = Self {
            cluster,
            admin,
            publisher,
            folder,
            previews: String::new(),
            _settings: [origin, edge],
        };
        setup.tell(&format!(
            "record import {} live/rec",
            Fixture::H264.path().display()
        ));
        for path in ["/live/a/live.m3u8", "/recordings/vod/film.flv"] {
            until(path, PLAYER, || setup.get(path).is_some());
        }
        setup
    }

    /// Like [`Self::start`], with the channels `a`, which has a poster and a chat, and `rec`.
    pub(crate) fn with_channels(script: &str) -> Self {
        let mut setup = Self::start(script);
        let previews = ["a", "rec"].map(|name| {
            setup.tell(&format!("channel new {name} --chat"));
            let url = setup.tell(&format!("channel preview {name}"));
            url.trim().split_once('?').unwrap().1.to_owned()
        });
        setup.previews = format!("?{}", previews.join("&"));
        setup.tell(&format!(
            "channel poster set a {}",
            crate::channels::poster_file("png")
        ));
        until("the chat is open", PLAYER, || {
            let chat = setup.get("/selvage/chat/live/a");
            chat.is_some_and(|it| it.contains(r#""is_open":true"#))
        });
        setup
    }

    /// Starts an edge with these settings, in which `FOLDER` is the setup's folder.
    pub(crate) fn edge(&self, number: usize, settings: &str) -> Edge {
        let folder = self.folder.path().to_owned();
        let config = Settings::new("");
        Edge::write(&config, &folder, settings);
        let any = ports::any();
        let more = [&config.args()[..], &["--rtmps", &any, "--tls-self-signed"]].concat();
        let node = Node::edge(number, &[self.cluster.origins[0].addr], &more);
        let [rtmps, rtmfp, srt] = ["rtmps", "rtmfp", "srt"].map(|what| node.listener(what));
        until("the edge has a link", SOON, || node.links() >= 1);
        Edge {
            node,
            rtmps,
            rtmfp,
            srt,
            config,
            folder,
        }
    }

    /// Runs an operator's command, and returns its output.
    pub(crate) fn tell(&self, words: &str) -> String {
        let mut command = selvage();
        command
            .args(words.split(' '))
            .args(["--admin", &self.admin.to_string()]);
        Process::spawn(words, &command)
            .wait(PLAYER)
            .well(words)
            .stdout
    }

    /// Issues a key with this secret, and waits until an edge knows it.
    pub(crate) fn issue(&self, edge: &Edge, name: &str) {
        let may = ["publish", "play", "read", "write"];
        let key = serde_json::json!({"name": name, "may": may, "key": secret(name)});
        let issued = Request::new("POST", "/api/v1/keys")
            .authorized()
            .body(key.to_string().as_bytes())
            .send(self.admin);
        issued.unwrap().into_success().unwrap();
        // An HTTP request would count as a viewer for some time.
        until("the edge knows the key", SOON, || {
            let mut raw = Raw::connect(edge.node.addr, "live").unwrap();
            let stream = raw.create_stream().unwrap();
            let played = raw.play(stream, &format!("a?key={}", secret(name)));
            played.is_ok_and(|code| code == "NetStream.Play.Start")
        });
    }

    /// The path of the last file in a playlist, or of the last complete part.
    pub(crate) fn newest(&self, playlist: &str) -> String {
        let (folder, _) = playlist.rsplit_once('/').unwrap();
        until_some(playlist, PLAYER, || {
            let text = self.get(playlist)?;
            let text = text.replace(&self.previews, "");
            let name = text
                .lines()
                .rev()
                .find_map(|line| match playlist.ends_with("low.m3u8") {
                    true => line.strip_prefix("#EXT-X-PART:")?.split('"').nth(1),
                    false => line.ends_with(".m4s").then_some(line),
                });
            Some(format!("{folder}/{}", name?))
        })
    }

    fn get(&self, path: &str) -> Option<String> {
        // A ban of the clients is not about this address.
        let socket = dial_from_elsewhere(self.cluster.edges[0].addr).ok()?;
        let (head, socket) = Request::new("GET", &format!("{path}{}", self.previews))
            .begin(socket, "1.0")
            .ok()?;
        let body = head.finish(socket).ok()?.into_success().ok()?;
        Some(String::from_utf8_lossy(&body).into_owned())
    }
}

impl Edge {
    /// Puts other access rules in force.
    pub(crate) fn replace(&self, settings: &str) {
        let reads = || {
            self.node
                .process
                .stderr()
                .matches("access rules were read again")
                .count()
        };
        let before = reads();
        Self::write(&self.config, &self.folder, settings);
        until("the rules are read again", SOON, || reads() > before);
    }

    fn write(config: &Settings, folder: &std::path::Path, settings: &str) {
        let settings = settings.replace("FOLDER", folder.to_str().unwrap());
        std::fs::write(config.args()[1], settings).unwrap();
    }
}

/// The secret that [`MediaCluster::issue`] gives a key.
pub(crate) fn secret(name: &str) -> String {
    format!("the-secret-of-{name}")
}
