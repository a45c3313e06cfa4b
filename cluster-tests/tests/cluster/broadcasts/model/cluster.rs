//! The model of privacy for a cluster of real processes.
//!
//! An encoder sends numbered frames in real time, and an [audience](audience) keeps trying every [outlet](outlets). The operator makes
//! random [acts](operations), each perhaps during a [fault](nodes::Fault). At the end, the [oracle] judges what each client has got,
//! and the recording must have every frame that was to be kept. A cluster with one origin is then restored from its backup.
//!
//! `SELVAGE_PRIVACY_SEEDS=0..200` makes the test `chosen_seeds` judge those seeds.

mod audience;
mod nodes;
mod operations;
mod oracle;
mod outlets;

use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use selvage_cluster_tests::dice::Dice;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::numbered::{
    Encoder, FrameId, Manual, RATE, describe, frames_in, frames_of,
};
use selvage_cluster_tests::lab::{Api, PLAYER, SOON, until, until_costly, until_ok};
use serde_json::{Value, json};

use self::audience::Audience;
use self::nodes::{FAR_EDGE, Fault, Nodes};
use self::operations::Act;
use self::oracle::{Oracle, Reason, State};
use self::outlets::{QUALITY, Source, Visit, Way};

const ACTS: usize = 5;

const STREAM: &str = "?stream=live/choir";

struct World {
    dice: Dice,
    nodes: Nodes,
    audience: Audience,
    oracle: Oracle,
    state: State,
    key: String,
    link_id: String,
    preview: String,
    /// With the number of its edge.
    encoder: Option<(Encoder, usize)>,
    sessions: u32,
    /// WebRTC viewers need a conversion of the encoders' video.
    is_reordered: bool,
    /// The encoder's first frame since the last act. `None` while an act or a fault leaves the state of its frames open.
    since: Option<u32>,
    /// The IDs of the broadcasts that an act has hidden, with their former visibility.
    hidden: Vec<(u64, Value)>,
    /// What has happened, for the message of a failure.
    story: Vec<String>,
}

/// Repeats a request until the cluster has decided it. `None` if it is refused.
fn decide(api: &Api, request: &str) -> Option<Value> {
    let mut was_undecided = false;
    until_costly(request, PLAYER, || match api.ask(request) {
        (200, answer) => Some(Some(answer)),
        // An earlier attempt has removed the thing.
        (404, answer) if was_undecided && request.starts_with("DELETE") => Some(Some(answer)),
        (400..500, _) => Some(None),
        _ => {
            was_undecided = true;
            None
        }
    })
}

#[track_caller]
fn must(api: &Api, request: &str) -> Value {
    decide(api, request).unwrap_or_else(|| panic!("{request}: {:?}", api.ask(request)))
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

/// The frames in the segments that a route lists.
fn stored(api: &Api, route: &str) -> Result<BTreeSet<FrameId>, String> {
    let (status, listed) = api.ask(&format!("GET {route}{STREAM}"));
    if ![200, 404].contains(&status) {
        return Err(listed.to_string());
    }
    let mut frames = BTreeSet::new();
    for name in listed["segments"].as_array().into_iter().flatten() {
        let file = api.send(Request::new(
            "GET",
            &format!("/api/v1/segments/{}{STREAM}", text(name)),
        ));
        frames.extend(frames_in(
            &file.into_success().map_err(|error| error.to_string())?,
        ));
    }
    Ok(frames)
}

impl World {
    fn start(seed: u64) -> Self {
        let mut dice = Dice::new(seed, 0);
        let origins = if seed.is_multiple_of(2) { 1 } else { 3 };
        let mut world = Self {
            nodes: Nodes::start(origins, seed % 4 < 2),
            state: State {
                is_private: dice.percent(30),
                is_rehearsal: dice.percent(40),
                has_destination_on: true,
                link: 0,
                is_recorded: Some(true),
            },
            dice,
            audience: Audience::default(),
            oracle: Oracle::default(),
            key: String::new(),
            link_id: String::new(),
            preview: String::new(),
            encoder: None,
            sessions: 0,
            is_reordered: seed % 3 == 1,
            since: None,
            hidden: Vec::new(),
            story: Vec::new(),
        };
        world.add_edge();
        world.add_edge();
        world.nodes.until_ready();
        world.create_channel();
        world.add_relays();
        world
            .story
            .push(format!("{origins} origins, {:?}", world.state));
        world.audience.arrive(seed);
        world
    }

    fn api(&self) -> Api {
        self.nodes.api(None)
    }

    fn add_edge(&mut self) {
        let ports = self.nodes.add_edge();
        self.audience.0.edges.lock().push(ports);
    }

    fn url(&self, source: Source) -> String {
        format!("rtmp://{}/live/{}", self.nodes.edges[0].addr, source.name())
    }

    fn create_channel(&mut self) {
        let State {
            is_private,
            is_rehearsal,
            ..
        } = self.state;
        let (api, channel) = (
            self.api(),
            json!({"name": "choir", "record": true, "private": is_private, "rehearsal": is_rehearsal}),
        );
        // A creation that an edge confirms too late has taken effect, but its response lacks the key.
        let created = decide(&api, &format!("POST /channels {channel}"));
        let keyed = created.unwrap_or_else(|| must(&api, "POST /channels/choir/key {}"));
        self.key = text(&keyed["key"]);
        self.preview = format!(
            "key={}",
            text(&must(&api, "POST /channels/choir/preview {}")["key"])
        );
        must(
            &api,
            r#"POST /channels/choir/qualities {"transcode":[{"height":120,"bitrate":"100k"}]}"#,
        );
        for destination in [
            json!({"name": "copy", "url": self.url(Source::Push)}),
            json!({"name": "small", "url": self.url(Source::RenditionPush), "rendition": QUALITY}),
        ] {
            must(
                &api,
                &format!("POST /channels/choir/destinations {destination}"),
            );
        }
        (self.state.has_destination_on, self.state.is_recorded) = (true, Some(true));
        self.issue_link();
    }

    fn issue_link(&mut self) {
        let link = must(&self.api(), "POST /channels/choir/links {}");
        let mut links = self.audience.0.links.lock();
        (self.link_id, self.state.link) = (text(&link["id"]), links.len());
        links.push(format!("key={}", text(&link["key"])));
    }

    fn add_relays(&self) {
        let (api, lobby) = (self.api(), Source::Fallback.name());
        must(
            &api,
            &format!("POST /channels {}", json!({"name": lobby, "record": false})),
        );
        must(
            &api,
            &format!(r#"POST /channels/{lobby}/fallback {{"stream":"live/choir","always":true}}"#),
        );
        // A fallback follows an encoder that has failed.
        let mut lost = Manual::publish(self.nodes.edges[0].addr, lobby);
        until_costly("the fallback is ready", SOON, || {
            lost.send(0, 0..RATE);
            let state =
                api.ask(&format!("GET /channels/{lobby}")).1["fallback"]["jobs"][0]["state"].take();
            (state == "idle").then_some(())
        });
        let pull = json!({"kind": "pull", "streams": format!("live/{}", Source::Pull.name()), "url": self.url(Source::Channel)});
        must(&api, &format!("POST /jobs {pull}"));
    }

    fn connect(&mut self) {
        let edge = self.dice.below(2);
        self.sessions += 1;
        let encoder = Encoder::start(
            self.nodes.edges[edge].addr,
            &self.key,
            "live",
            self.sessions,
        );
        if self.is_reordered {
            encoder.reorder();
        }
        (self.encoder, self.since) = (Some((encoder, edge)), Some(0));
    }

    /// The encoder reconnects after the end of its broadcast, and the operator goes live again.
    fn reconnect_after_end(&mut self) {
        self.nodes.until_ready();
        self.connect();
        let (encoder, _) = self.encoder.as_ref().unwrap();
        until("the encoder sends", SOON, || {
            encoder.count() > RATE + RATE / 2 || encoder.end().is_some()
        });
        let held = frames_of(encoder.session, encoder.confirm().unwrap_or(0));
        self.oracle
            .close_for_ever(Reason::AfterEnd, held.into_iter().collect());
        self.ask_during(None, r#"POST /channels/choir {"rehearsal":false}"#)
            .unwrap();
        // The encoder goes on air with its next key frame.
        self.since = self.since.map(|since| since.next_multiple_of(RATE) + RATE);
        let (encoder, _) = self.encoder.as_ref().unwrap();
        until("the encoder has sent a key frame", SOON, || {
            Some(encoder.count()) > self.since || encoder.end().is_some()
        });
    }

    /// Reconnects the encoder if necessary, and waits until every edge has frames that are sent from now on.
    fn settle(&mut self) {
        self.nodes.until_ready();
        let edges = self.audience.0.edges.lock().clone();
        for ports in edges {
            let mut wanted = None;
            until_costly("an edge has the operator's preview", 2 * PLAYER, || {
                if self
                    .encoder
                    .as_ref()
                    .is_none_or(|(encoder, _)| encoder.end().is_some())
                {
                    self.connect();
                    wanted = None;
                }
                let (encoder, _) = self.encoder.as_ref().unwrap();
                let (session, number) = (encoder.session, encoder.count());
                let wanted = *wanted.get_or_insert(FrameId { session, number });
                let visit = Visit {
                    ports,
                    source: Source::Channel,
                    query: &self.preview,
                    leaves: Instant::now() + Duration::from_secs(1),
                    named: &self.audience.0.named,
                };
                let mut got = Vec::new();
                let _ = visit.make(Way::Rtmp, &mut got);
                frames_in(&got)
                    .iter()
                    .any(|frame| *frame >= wanted)
                    .then_some(())
            });
        }
    }

    /// Tells the oracle of the frames that the edge has read since the last act.
    fn note_sent(&mut self, state: State) {
        let Some(((encoder, _), since)) = self.encoder.as_ref().zip(self.since) else {
            return;
        };
        self.since = encoder.confirm();
        let numbers = since..self.since.unwrap_or(since);
        let session = encoder.session;
        self.story.push(format!("session {session}: {numbers:?}"));
        self.oracle.note_sent(
            &numbers.map(|number| FrameId { session, number }).collect(),
            state,
        );
    }

    fn draw_fault(&mut self) -> Option<Fault> {
        let carrier = self.api().ask("GET /streams/live/choir").1["origin"].take();
        let carrier = carrier
            .as_str()
            .and_then(|name| name.strip_prefix("origin-")?.parse().ok());
        let origin = carrier
            .filter(|_| self.dice.percent(70))
            .unwrap_or_else(|| self.dice.below(self.nodes.origins.len()));
        let edge = self.dice.below(2);
        let of_topology = if self.nodes.origins.len() == 1 {
            Fault::CutOffEdge
        } else {
            Fault::HungOrigin(origin)
        };
        let faults = [
            Fault::HungOrigin(origin),
            Fault::KilledOrigin(origin),
            Fault::HungEdge(edge),
            Fault::KilledEdge(edge),
            Fault::NewEdge,
            of_topology,
        ];
        let fault = *self.dice.pick(&faults);
        self.dice.percent(70).then_some(fault)
    }

    /// Makes a request during a fault. The fault ends after the response, or before it.
    fn ask_during(&mut self, fault: Option<Fault>, request: &str) -> Option<Value> {
        self.story.push(format!("{request} during {fault:?}"));
        self.since = None;
        let api = self.nodes.api(fault);
        // Some requests need the node that has failed.
        let longest = self.dice.pick(&[300, 1_500, 9_000]);
        let answer = std::thread::scope(|scope| {
            let (asking, answered) = mpsc::channel::<()>();
            let asked = scope.spawn(|| {
                let _until_answered = asking;
                decide(&api, request)
            });
            let _ = answered.recv_timeout(Duration::from_millis(*longest));
            fault.inspect(|fault| self.nodes.end(*fault));
            asked.join().unwrap()
        });
        self.since = self.encoder.as_ref().map(|(encoder, _)| encoder.count());
        if fault == Some(Fault::NewEdge) {
            self.add_edge();
        }
        self.story
            .extend(answer.is_none().then(|| "refused".to_owned()));
        answer
    }

    /// Begins a fault, and lets the encoder go on for a moment.
    fn begin(&mut self, fault: Option<Fault>) {
        self.note_sent(self.state);
        let Some(fault) = fault.filter(|fault| *fault != Fault::NewEdge) else {
            return;
        };
        let (encoder, edge) = self.encoder.as_ref().unwrap();
        let stops_encoder = [Fault::HungEdge(*edge), Fault::KilledEdge(*edge)].contains(&fault);
        let is_cut_off = fault == Fault::CutOffEdge && *edge == FAR_EDGE;
        if stops_encoder || is_cut_off {
            // An edge is the only one that has the newest frames, and a cluster may give up an edge that does not answer.
            let newest = FrameId {
                session: encoder.session,
                number: encoder.count().saturating_sub(2 * RATE),
            };
            self.oracle.kept.split_off(&newest);
        }
        self.nodes.begin(fault);
        if !stops_encoder {
            let goal = encoder.count() + RATE + RATE / 2;
            until("the encoder goes on", SOON, || {
                encoder.count() >= goal || encoder.end().is_some()
            });
            let is_recorded = self
                .state
                .is_recorded
                .filter(|is_recorded| !is_recorded || !is_cut_off);
            self.note_sent(State {
                is_recorded,
                ..self.state
            });
        }
    }

    /// A broadcast that has ended and has frames, with its visibility.
    fn past_broadcast(&mut self) -> Option<(u64, Value, BTreeSet<FrameId>)> {
        let api = self.api();
        let listed = must(&api, &format!("GET /broadcasts{STREAM}"));
        let all = listed["broadcasts"].as_array().unwrap().iter();
        let past: Vec<_> = all
            .filter(|row| row["state"] == "ended" && !row["recording"].is_null())
            .collect();
        let row = (!past.is_empty()).then(|| *self.dice.pick(&past))?;
        let id = row["id"].as_u64().unwrap();
        // The last segment of a broadcast that ended within a publish is stored a moment after that end.
        until_costly("the recording is complete", PLAYER, || {
            let log = must(&api, "GET /event-log?after=0&limit=1000");
            let mut events = log["events"].as_array().unwrap().iter();
            let is_ready =
                |event: &Value| event["type"] == "recording.ready" && event["broadcast"] == id;
            events.any(is_ready).then_some(())
        });
        let frames = until_ok(SOON, || stored(&api, &format!("/broadcasts/{id}/segments")));
        Some((id, row["visibility"].clone(), frames))
    }

    /// Returns `None` if the act makes no sense now.
    fn act(&mut self, act: Act, fault: Option<Fault>) -> Option<()> {
        let state = self.state;
        let is_needless = match act {
            Act::MakePrivate => state.is_private,
            Act::MakePublic { .. } => !state.is_private,
            Act::Rehearse => state.is_rehearsal,
            Act::GoLive => !state.is_rehearsal,
            Act::Unhide => self.hidden.is_empty(),
            Act::Recreate
            | Act::ReplaceKey
            | Act::RevokeLink
            | Act::SwitchDestination
            | Act::Kick
            | Act::Hide
            | Act::Delete
            | Act::DeleteRecording
            | Act::End
            | Act::StopRecording => false,
        };
        let needs_past = matches!(act, Act::Hide | Act::Delete);
        let past = if needs_past {
            self.past_broadcast()
        } else {
            None
        };
        if is_needless
            || needs_past
                && past
                    .as_ref()
                    .is_none_or(|(_, visibility, _)| act == Act::Hide && visibility == "hidden")
        {
            return None;
        }
        let (id, visibility, frames) = past.unwrap_or_default();
        self.begin(fault);
        let change = |body: Value| format!("POST /channels/choir {body}");
        let begins_broadcast = State {
            is_recorded: state.is_recorded.filter(|is_recorded| *is_recorded),
            ..state
        };
        match act {
            Act::MakePrivate => {
                self.ask_during(fault, &change(json!({"private": true})))?;
                self.oracle.close(
                    Reason::ChannelPrivate(state.link),
                    self.oracle.judged.clone(),
                );
                self.state = State {
                    is_private: true,
                    has_destination_on: false,
                    ..begins_broadcast
                };
            }
            Act::MakePublic { opens_past } => {
                self.oracle.reopen(|reason| {
                    matches!(reason, Reason::ChannelPrivate(_))
                        || opens_past && matches!(reason, Reason::SentInPrivate(_))
                });
                self.ask_during(
                    fault,
                    &change(json!({"private": false, "open_broadcasts": opens_past})),
                )?;
                self.state = State {
                    is_private: false,
                    ..begins_broadcast
                };
            }
            Act::Rehearse | Act::GoLive => {
                let is_rehearsal = act == Act::Rehearse;
                self.ask_during(fault, &change(json!({"rehearsal": is_rehearsal})))?;
                self.state = State {
                    is_rehearsal,
                    ..begins_broadcast
                };
            }
            Act::SwitchDestination => {
                let on = !state.has_destination_on;
                let mut names = ["copy", "small"];
                names.rotate_left(self.dice.below(2));
                for (name, fault) in names.into_iter().zip([fault, None]) {
                    let body = json!({"on": on});
                    self.ask_during(
                        fault,
                        &format!("POST /channels/choir/destinations/{name} {body}"),
                    )?;
                }
                self.state.has_destination_on = on;
            }
            Act::RevokeLink => {
                self.ask_during(
                    fault,
                    &format!("DELETE /channels/choir/links/{}", self.link_id),
                )?;
                if state.is_private {
                    self.oracle.close(
                        Reason::ChannelPrivate(state.link + 1),
                        self.oracle.judged.clone(),
                    );
                }
                self.issue_link();
            }
            Act::ReplaceKey => {
                let answer = self.ask_during(fault, "POST /channels/choir/key {}")?;
                self.key = text(&answer["key"]);
            }
            Act::Kick => {
                drop(self.ask_during(fault, r#"POST /kicks {"stream":"live/choir","seconds":0}"#)?);
            }
            Act::Hide => {
                self.ask_during(
                    fault,
                    &format!(r#"POST /broadcasts/{id}{STREAM} {{"visibility":"hidden"}}"#),
                )?;
                self.oracle.close(Reason::Hidden(id), frames);
                self.hidden.push((id, visibility));
            }
            Act::Unhide => {
                let (id, visibility) = self.hidden.pop().unwrap();
                self.oracle.reopen(|reason| reason == Reason::Hidden(id));
                self.ask_during(
                    fault,
                    &format!(
                        "POST /broadcasts/{id}{STREAM} {}",
                        json!({"visibility": visibility})
                    ),
                )?;
            }
            Act::Delete => {
                self.oracle.kept.retain(|frame| !frames.contains(frame));
                self.ask_during(fault, &format!("DELETE /broadcasts/{id}{STREAM}"))?;
                self.oracle.close(Reason::Deleted, frames);
            }
            Act::DeleteRecording => {
                self.oracle.kept.clear();
                self.ask_during(fault, "DELETE /recordings/live/choir")?;
                self.oracle
                    .close(Reason::Deleted, self.oracle.judged.clone());
                self.state.is_recorded = None;
            }
            Act::StopRecording => {
                self.state.is_recorded = None;
                self.ask_during(
                    fault,
                    &format!("POST /broadcasts/latest/stop-recording{STREAM}"),
                )?;
                self.state.is_recorded = Some(false);
            }
            Act::End | Act::Recreate => {
                self.state.is_recorded = begins_broadcast.is_recorded;
                self.ask_during(fault, &format!("POST /broadcasts/latest/end{STREAM} {{}}"))?;
                self.encoder.take().unwrap().0.finish();
                if act == Act::Recreate {
                    self.recreate();
                } else if !state.is_rehearsal {
                    self.reconnect_after_end();
                }
            }
        }
        Some(())
    }

    fn recreate(&mut self) {
        self.story
            .push("the channel is deleted and created".to_owned());
        let api = self.api();
        until_costly("the channel is off air, and is deleted", SOON, || {
            decide(&api, "DELETE /channels/choir")
        });
        self.oracle
            .close(Reason::Deleted, self.oracle.judged.clone());
        self.hidden.clear();
        self.state.is_private = self.dice.percent(50);
        self.create_channel();
    }

    fn check_kept(&mut self) {
        self.note_sent(self.state);
        self.encoder.take().unwrap().0.finish();
        let api = self.api();
        until_ok(SOON, || {
            let lost = Vec::from_iter(&self.oracle.kept - &stored(&api, "/segments")?);
            lost.is_empty()
                .ok_or_else(|| format!("lost: {}\n{}", describe(&lost), self.story.join("\n")))
        });
    }
}

fn judge(seed: u64) {
    let (mut world, acts) = (World::start(seed), operations::acts());
    let has_backup = world.nodes.origins.len() == 1;
    for step in 0..ACTS {
        world.settle();
        if has_backup && step == 1 {
            world.nodes.back_up();
        }
        let (fault, before) = (world.draw_fault(), world.story.len());
        while world.story.len() == before {
            let act = *world.dice.pick(&acts);
            world.act(act, fault);
        }
    }
    world.settle();
    world.audience.until_all_have_looked();
    world.check_kept();
    if has_backup {
        let oracle = &mut world.oracle;
        world
            .nodes
            .restore(|| oracle.close(Reason::Restored, oracle.judged.clone()));
        world.nodes.api(None).until("/recordings", |_| true);
        world.audience.until_all_have_looked();
    }
    let rounds = world.audience.0.rounds.lock();
    let leaks: BTreeSet<_> = rounds
        .iter()
        .filter_map(|round| world.oracle.leak(round))
        .collect();
    assert!(
        leaks.is_empty(),
        "seed {seed}: {leaks:#?}\n{}",
        world.story.join("\n")
    );
}

/// Without this, a client that cannot read frames would pass as one that gets none.
#[test]
fn every_client_gets_the_frames_of_a_public_channel() {
    let mut world = World::start(0);
    must(
        &world.api(),
        r#"POST /channels/choir {"private":false,"rehearsal":false}"#,
    );
    world.settle();
    for kind in audience::kinds() {
        until(&format!("{kind:?} gets frames"), PLAYER, || {
            let rounds = world.audience.0.rounds.lock();
            rounds
                .iter()
                .any(|round| round.kind() == kind && !round.frames.is_empty())
        });
    }
    world.encoder.as_ref().unwrap().0.reorder();
    let is_converted = |jobs: &Value| {
        let mut rules = jobs["rules"].as_array().unwrap().iter();
        rules.any(|rule| rule["name"] == "webrtc.h264" && rule["jobs"][0]["state"] == "running")
    };
    until("the video is converted", PLAYER, || {
        is_converted(&must(&world.api(), "GET /jobs"))
    });
    let converted = Instant::now();
    until("WebRTC gets converted frames", PLAYER, || {
        let rounds = world.audience.0.rounds.lock();
        let mut later = rounds.iter().filter(|round| round.began > converted);
        later.any(|round| round.way == Way::Webrtc && round.frames.len() > 10)
    });
}

#[test]
fn one_origin() {
    judge(0);
}

#[test]
fn three_origins() {
    judge(1);
}

#[test]
fn chosen_seeds() {
    let seeds = std::env::var("SELVAGE_PRIVACY_SEEDS").unwrap_or_else(|_| "2..3".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        judge(seed);
    }
}
