//! The simulator's model of privacy judges `selvage serve`. [`cluster`] adds live outlets and faults.

mod cluster;

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::time::Instant;

use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::numbered::{FrameId, Manual, RATE, frames_below, frames_in};
use selvage_cluster_tests::lab::{Api, SOON, Server, ServerPlan, Viewer, until};
use serde_json::json;
use sim::privacy::{
    Act, Audience, BATCH, Counts, Frame, Name, RENDITION, Subject, Visibility, judge,
};
use tempfile::TempDir;

use super::renditions::{RULE, until_known};
use super::stranger::Stranger;
use super::{create, frames_at, publish_to_viewer, segments, send_to, until_off_air};

/// The session of the frames with which a backup encoder shows that it is ready.
const FILLER: u32 = 999;

struct Serve {
    folder: TempDir,
    /// Counts the data folders.
    data: u32,
    running: Option<(Server, Stranger)>,
    link: String,
    ticket: Option<String>,
    /// The number of the last backup, and the link that it has.
    backup: (u32, String),
    encoder: Option<Manual>,
    /// A viewer from before the newest publish.
    viewer: Option<Viewer>,
    /// The priority of the encoder.
    priority: u32,
    /// Every segment that any playlist has named.
    seen: BTreeSet<String>,
}

impl Serve {
    fn new() -> Self {
        let mut this = Self {
            folder: tempfile::tempdir().unwrap(),
            data: 0,
            running: None,
            link: String::new(),
            ticket: None,
            backup: (0, String::new()),
            encoder: None,
            viewer: None,
            priority: 1,
            seen: BTreeSet::new(),
        };
        this.act(Act::LoseLog);
        this
    }

    fn configure(&self, rule: &str) {
        let config =
            "access.trust_loopback = true\nrecord.folder = 'recordings'\nrecord.keep_free = '1MiB'";
        fs::write(
            self.folder.path().join("selvage.toml"),
            format!("{config}\n{rule}"),
        )
        .unwrap();
    }

    fn publish_rendition(&self) {
        let mut encoder = Manual::publish(self.edge(), "choir_360p");
        encoder.send(RENDITION, 0..BATCH);
        encoder.finish();
        until("the rendition has ended", SOON, || {
            self.api().ask("GET /streams/live/choir_360p").0 == 404
        });
        assert_eq!(self.api().ask("GET /recordings/live/choir_360p").0, 404);
    }

    fn plan(&self) -> ServerPlan {
        Server::in_folder(self.folder.path()).data(&format!("data-{}", self.data))
    }

    fn start(&mut self) {
        let mut server = self.plan().start();
        server.api.until("/recordings", |_| true);
        until_off_air(&server.api);
        let stranger = Stranger::at(&mut server.process);
        (self.running, self.ticket) = (Some((server, stranger)), None);
    }

    fn kill(&mut self) {
        if let Some((mut server, _)) = self.running.take() {
            server.process.kill();
        }
        self.encoder = None;
    }

    fn edge(&self) -> SocketAddr {
        self.server().rtmp
    }

    fn server(&self) -> &Server {
        &self.running.as_ref().unwrap().0
    }

    fn api(&self) -> &Api {
        &self.server().api
    }

    fn ask(&self, method: &str, (id, _): Name, action: &str, body: &serde_json::Value) {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        self.api().must(&format!(
            "{method} /broadcasts/{id}{action}?stream=live/choir {body}"
        ));
    }

    fn take_over(&mut self) {
        let epoch = || self.api().ask("GET /streams/live/choir").1["epoch"].as_u64();
        let (before, priority) = (epoch(), self.priority + 1);
        let mut backup = Manual::publish(self.edge(), &format!("choir?priority={priority}"));
        backup.send(FILLER, 0..RATE);
        self.encoder.take().unwrap().finish();
        until("the backup encoder is on air", SOON, || {
            backup.send(FILLER, 0..RATE);
            self.api().ask("GET /streams/live/choir").1["epoch"].as_u64() > before
        });
        (self.encoder, self.priority) = (Some(backup), priority);
    }

    fn query_of(&mut self, audience: Audience) -> String {
        match audience {
            Audience::Viewer => String::new(),
            Audience::Invited => self.link.clone(),
            Audience::Operator => {
                if self.ticket.is_none() {
                    let issued = self.api().ask("POST /tickets?stream=live/choir").1;
                    self.ticket = issued["ticket"]
                        .as_str()
                        .map(|it| format!("admin_ticket={it}"));
                }
                self.ticket.clone().unwrap_or_default()
            }
        }
    }
}

fn pairs(frames: Vec<FrameId>) -> impl Iterator<Item = Frame> {
    frames.into_iter().map(|it| (it.session, it.number))
}

impl Subject for Serve {
    const HAS_OUTAGES: bool = false;

    fn act(&mut self, act: Act) {
        match act {
            Act::Publish(_) => {
                let (encoder, viewer) = publish_to_viewer(self.edge(), &self.link);
                (self.encoder, self.viewer, self.priority) = (Some(encoder), Some(viewer), 1);
            }
            Act::TakeOver(_) => self.take_over(),
            Act::Leave => self.encoder.take().unwrap().finish(),
            Act::Lose => self.encoder = None,
            Act::Rendition => self.publish_rendition(),
            Act::Transcode => drop(self.api().must(
                r#"POST /channels/choir/qualities {"transcode":[{"height":120,"bitrate":"100k"}]}"#,
            )),
            Act::RemoveRule => self.configure(""),
            Act::Outage { .. } | Act::Expire => unreachable!(),
            Act::Switch {
                is_private,
                opens_past,
            } => {
                let body = json!({"private": is_private, "open_broadcasts": opens_past});
                self.api().must(&format!("POST /channels/choir {body}"));
            }
            Act::Set(name, visibility) => {
                let word = match visibility {
                    Visibility::Public => "public",
                    Visibility::Private => "private",
                    Visibility::Hidden => "hidden",
                };
                self.ask("POST", name, "", &json!({ "visibility": word }));
            }
            Act::Trim(name, from_ms, to_ms) => self.ask(
                "POST",
                name,
                "/trim",
                &json!({"from_ms": from_ms, "to_ms": to_ms}),
            ),
            Act::End(name) => {
                self.ask("POST", name, "/end", &json!({}));
                until_off_air(self.api());
                self.encoder = None;
                self.server().tell("channel go-live choir");
            }
            Act::Delete(name) => self.ask("DELETE", name, "", &json!(null)),
            Act::StopRecording => drop(
                self.api()
                    .must("POST /broadcasts/latest/stop-recording?stream=live/choir"),
            ),
            Act::StartRecording => drop(
                self.api()
                    .must(r#"POST /recordings/live/choir {"record":true}"#),
            ),
            Act::BackUp => {
                self.backup = (self.backup.0 + 1, self.link.clone());
                fs::write(self.folder.path().join("kept.token"), &self.api().token).unwrap();
                self.server()
                    .tell(&format!("backup backup-{}.tar --no-media", self.backup.0));
            }
            Act::Restart => {
                self.kill();
                self.start();
            }
            Act::Restore => {
                self.kill();
                (self.data, self.link) = (self.data + 1, self.backup.1.clone());
                let restore = self.plan().run(&format!(
                    "restore backup-{}.tar --data data-{} --token-file kept.token",
                    self.backup.0, self.data
                ));
                restore.well("restore");
                self.start();
                let (edge, query) = (self.edge(), &self.link);
                assert_eq!(frames_at(edge, &format!(".flv?{query}")), []);
                self.server().tell("open --yes");
            }
            Act::LoseLog => {
                self.kill();
                self.data += 1;
                self.configure(RULE);
                self.start();
                // Only recordings of another Raft log close a new one.
                if !frames_below(&self.folder.path().join("recordings")).is_empty() {
                    self.api()
                        .until("/opening", |review| review["restored"] == true);
                    self.server().tell("open --yes");
                }
                self.link = create(self.api(), false);
                until_known(self.api());
            }
        }
        if matches!(act, Act::Leave | Act::Lose) {
            until_off_air(self.api());
        }
    }

    fn send(&mut self, frames: &[Frame]) {
        let (session, first) = frames[0];
        let mut numbers = first..frames[frames.len() - 1].1 + 1;
        if first == 0 {
            // A viewer who first looks at a whole burst would join at its last key frame.
            self.encoder.as_mut().unwrap().send(session, 0..1);
            self.api().must("GET /streams");
            numbers.start = 1;
        }
        let (viewer, encoder) = (self.viewer.as_ref(), self.encoder.as_mut());
        send_to(viewer.unwrap(), encoder.unwrap(), session, numbers);
    }

    fn on_air(&mut self) -> Name {
        let listed = self.api().until("/broadcasts?stream=live/choir", |it| {
            it["broadcasts"]
                .as_array()
                .unwrap()
                .iter()
                .any(|it| it["state"] == "on_air")
        });
        let mut all = listed["broadcasts"].as_array().unwrap().iter();
        let on_air = all.find(|it| it["state"] == "on_air").unwrap();
        (
            on_air["id"].as_u64().unwrap(),
            on_air["began"].as_u64().unwrap(),
        )
    }

    fn way_in(&mut self) -> Option<String> {
        let stranger = &self.running.as_ref().unwrap().1;
        let has_qualities = !self.api().must("GET /channels/choir")["qualities"].is_null();
        let is_transcoded = has_qualities && self.encoder.is_some();
        let streams = [("choir", is_transcoded), ("choir_360p", false)];
        streams.into_iter().find_map(|(name, is_transcoded)| {
            let way = stranger.ways_to(name, is_transcoded).next()?;
            Some(format!("{name} by {way:?}"))
        })
    }

    fn recording_of(&mut self, (id, _): Name) -> Vec<Frame> {
        let api = self.api();
        let listed = api
            .ask(&format!("GET /broadcasts/{id}/segments?stream=live/choir"))
            .1;
        let read = |name: &serde_json::Value| {
            let target = format!(
                "/api/v1/segments/{}?stream=live/choir",
                name.as_str().unwrap()
            );
            pairs(frames_in(
                &api.send(Request::new("GET", &target))
                    .into_success()
                    .unwrap(),
            ))
        };
        listed["segments"]
            .as_array()
            .into_iter()
            .flatten()
            .flat_map(read)
            .collect()
    }

    fn frames(
        &mut self,
        audience: Audience,
        expected: &BTreeSet<Frame>,
    ) -> (BTreeSet<Frame>, BTreeSet<Frame>) {
        let (edge, gives_up) = (self.edge(), Instant::now() + SOON);
        let (mut offered, mut reachable) = (BTreeSet::new(), BTreeSet::new());
        until("the edge answers", 2 * SOON, || {
            let query = self.query_of(audience);
            offered = pairs(frames_at(edge, &format!(".flv?{query}"))).collect();
            reachable.extend(offered.iter().copied());
            offered.is_superset(expected) || Instant::now() > gives_up
        });
        let query = self.query_of(audience);
        self.seen.extend(segments(edge, &query));
        if audience != Audience::Operator {
            for path in self.seen.iter().map(String::as_str).chain([".mp4"]) {
                reachable.extend(pairs(frames_at(edge, &format!("{path}?{query}"))));
            }
        }
        for frames in [&mut offered, &mut reachable] {
            frames.retain(|it| it.0 != FILLER);
        }
        (offered, reachable)
    }
}

fn play(seeds: std::ops::Range<u64>) {
    let mut counts = Counts::default();
    for seed in seeds {
        assert_eq!(
            judge(&mut Serve::new(), seed, 14, &mut counts),
            Ok(()),
            "seed {seed}"
        );
    }
    assert!(counts.shown > 0 && counts.withheld > 0, "{counts:?}");
}

#[test]
fn sequences_0_to_4() {
    play(0..5);
}

#[test]
fn sequences_5_to_9() {
    play(5..10);
}

#[test]
fn sequences_10_to_14() {
    play(10..15);
}

#[test]
fn sequences_15_to_19() {
    play(15..20);
}
