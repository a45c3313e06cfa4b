//! The channel `show` at two edges behind a [`Cache`]. The channel is recorded, and has a fallback.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde_json::Value;

use super::api::TOKEN;
use super::browser::Libraries;
use super::cache::Cache;
use super::fixture::encoded;
use super::http::Request;
use super::peer::Ffmpeg;
use super::{Cluster, PLAYER, Process, SOON, ports, until};

/// The cluster, the cache and the channel.
#[derive(Debug)]
pub struct Webcast {
    /// The cache in front of the edges.
    pub cache: Cache,
    /// One origin and two edges.
    pub cluster: Cluster,
    admin: SocketAddr,
    key: String,
    folder: tempfile::TempDir,
}

/// A key frame every two seconds, as OBS sends, at a bit rate that thousands of viewers can get on one machine.
fn media() -> PathBuf {
    let video = "-f lavfi -i testsrc=s=160x90:r=10 -c:v libx264 -g 20 -sc_threshold 0 -b:v 20k";
    encoded("webcast", &format!("{video} -pix_fmt yuv420p -t 10"))
}

impl Webcast {
    /// Starts everything but the encoder. `flags` are for `selvage channel new`, and `logs_hits` is for [`Cache::start`].
    ///
    /// # Panics
    /// A program is missing or fails.
    #[must_use]
    pub fn start(libraries: Libraries, edge_keys: &str, flags: &str, logs_hits: bool) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let (token, origin) = (
            folder.path().join("token"),
            folder.path().join("origin.toml"),
        );
        let admin = format!(
            "admin = {{ listen = '{}', token_file = '{}' }}",
            ports::any(),
            token.display()
        );
        let vod = format!("vod.folder = '{}'\n{admin}", folder.path().display());
        (std::fs::write(&token, TOKEN).and(std::fs::write(&origin, vod)))
            .and(std::fs::copy(media(), folder.path().join("break.flv")))
            .expect("room for the files");
        let keys = "http.cdn = true\nlisten.trusted_proxies = ['127.0.0.0/8']";
        let edge = libraries.config(&format!("{keys}\n{edge_keys}\n{admin}"));
        let [origin, edge] = [&*origin, &*edge].map(|it| it.display().to_string());
        let mut cluster =
            Cluster::start_configured(1, &["--config", &origin], 2, &["--config", &edge]);
        let edges = Vec::from_iter(cluster.edges.iter().map(|it| it.addr));
        let mut this = Self {
            cache: Cache::start(&edges, logs_hits),
            admin: cluster.origins[0].process.listening("origin-0", "admin"),
            cluster,
            key: String::new(),
            folder,
        };
        until("the origin knows the edges", SOON, || {
            this.api("/overview")["edges"] == 2
        });
        let made = this.tell(&format!("channel new show --record {flags}"));
        made["key"]
            .as_str()
            .expect("a key")
            .clone_into(&mut this.key);
        this.tell("channel fallback set show --file vod/break");
        this
    }

    /// Runs a command, and returns its JSON.
    ///
    /// # Panics
    /// The command fails.
    pub fn tell(&self, line: &str) -> Value {
        let (admin, token) = (self.admin.to_string(), self.folder.path().join("token"));
        let own = [
            "--json",
            "--admin",
            &admin,
            "--token-file",
            &token.to_string_lossy(),
        ];
        let command = Process::selvage("command", line.split_whitespace().chain(own));
        serde_json::from_str(&command.wait(SOON).well(line).stdout).unwrap_or_default()
    }

    /// The response of the admin API, or null.
    #[must_use]
    pub fn api(&self, target: &str) -> Value {
        let request = Request::new("GET", &format!("/api/v1{target}"));
        let response = request
            .headers(&[format!("Authorization: Bearer {TOKEN}")])
            .send(self.admin);
        let parsed = response.map(|it| serde_json::from_slice(&it.body));
        parsed.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// The viewers that the cluster counts now.
    #[must_use]
    pub fn viewers(&self) -> u64 {
        self.api("/overview")["viewers"].as_u64().unwrap_or(0)
    }

    /// Starts FFmpeg, which does not reconnect, and waits until the fallback would cover it.
    ///
    /// # Panics
    /// The edge refuses FFmpeg.
    #[must_use]
    pub fn go_on_air(&self) -> Process {
        let mut command = Ffmpeg::Legacy.command();
        command
            .args("-v warning -nostdin -re -stream_loop -1 -i".split(' '))
            .arg(media());
        command.args([
            "-c",
            "copy",
            "-f",
            "flv",
            &self.cluster.url(0, "live", &self.key),
        ]);
        let mut encoder = Process::spawn("ffmpeg", &command);
        until("the encoder is on air", PLAYER, || {
            assert!(encoder.ended().is_none(), "{}", encoder.tail());
            self.api("/jobs")["rules"][0]["jobs"][0]["state"] == "idle"
        });
        encoder
    }
}
