//! A subject with the tables of a real ledger, and with segments that are only names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use access::Peer;
use access::channel::Suffixes;
use access::gate::{self, Caller, Gate, Knowledge, Now};
use bytes::Bytes;
use ledger::tables::Tables;
use ledger::{Command, Ledger};
use model::{Class, Epoch, Kind, LogIndex, MediaTime, Position, RecordMode, Sequenced, StreamKey};
use recording::broadcast::{Bound, Broadcast, Edit, Ending, Observation, Presence, Trim};
use recording::manifest::{Condition, Held};
use recording::retention;
use recording::sessions::{Grouping, Session};
use recording::{Catalog, Content, Segment, Timeline};
use settings::Draft;
use settings::broadcast::{self, Setup};
use settings::channel::{Changes, ChannelName};
use settings::follow::ForGate;
use settings::rendition;
use settings::request::{self, Change, NewSecret};

use super::{Act, Audience, FRAME_MS, Frame, KEY_EVERY, Name, RENDITION, Subject};
use crate::Dice;

const GAP_MS: u64 = 300_000;

/// Frames of a recording segment, and of a segment of HLS.
const SEGMENT: u64 = 60;
const CUT_EVERY: u64 = 20;

pub(super) struct Machines {
    dice: Dice,
    channel: ChannelName,
    stream: StreamKey,
    ledger: Ledger,
    backup: Ledger,
    setup: Setup,
    now_ms: u64,
    /// The segments, each with the number of its publish.
    stored: BTreeMap<Segment, u32>,
    live: Option<Live>,
    /// What the Raft log does not have yet.
    pending: Vec<Observation>,
    /// The rules for renditions that workers have.
    rules: Vec<Suffixes>,
    has_recorded_rendition: bool,
}

struct Live {
    publish: u32,
    seen: Observation,
    /// The first frame of the next segment; `None` while the recording is stopped.
    first: Option<u64>,
}

impl Machines {
    pub(super) fn new(seed: u64) -> Self {
        let channel: ChannelName = "main".parse().unwrap();
        let mut this = Self {
            dice: Dice::new(seed),
            stream: channel.stream(),
            channel,
            ledger: Ledger::default(),
            backup: Ledger::default(),
            setup: Setup {
                log: 0,
                gap_ms: GAP_MS,
            },
            now_ms: 1_800_000_000_000,
            stored: BTreeMap::new(),
            live: None,
            pending: Vec::new(),
            rules: Vec::new(),
            has_recorded_rendition: false,
        };
        this.act(Act::LoseLog);
        this
    }

    fn found(&mut self) {
        self.ledger = Ledger::default();
        for step in settings::migration::steps(&self.ledger.freeze()).unwrap() {
            self.commit(step);
        }
        let settings = Changes {
            record: Some(true),
            ..Changes::default()
        };
        let secret = NewSecret {
            hash: Default::default(),
            id: String::new(),
        };
        self.change_channel(&Change::Create { settings, secret });
        self.rules = vec![Suffixes {
            of: "live/*".parse().unwrap(),
            suffixes: vec!["_360p".to_owned()],
        }];
        self.transact(|it, draft| rendition::learn(draft, &it.rules));
    }

    fn commit(&mut self, transaction: ledger::tables::Transaction) {
        let index = self.ledger.applied().0 + 1;
        self.ledger.apply(
            LogIndex(index),
            &Command::Transaction(transaction.numbered(index)),
        );
    }

    fn transact(&mut self, plan: impl FnOnce(&Self, &mut Draft<'_>)) {
        let mut draft = Draft::new(self.ledger.tables());
        plan(self, &mut draft);
        self.commit(settings::finish(draft).unwrap());
    }

    fn change_channel(&mut self, change: &Change) {
        self.transact(|it, draft| {
            drop(request::change(draft, &it.channel, change, it.now_ms).unwrap());
        });
    }

    fn change_row(&mut self, name: Name, change: impl FnOnce(&mut Broadcast)) {
        let grouping = self.grouping();
        let mut rows = grouping.decisions.broadcasts().iter();
        let row = rows.find(|it| (it.id.0, it.tag) == name).unwrap();
        self.transact(|it, draft| drop(broadcast::change(draft, &it.stream, row, change)));
    }

    fn edit(&mut self, name: Name, edit: &Edit) {
        let (log, now_ms) = (self.setup.log, self.now_ms);
        self.change_row(name, |it| it.edit(edit, log, now_ms));
    }

    /// Takes the number of an entry, as a claim does.
    fn claim(&mut self) -> Observation {
        self.transact(|_, _| ());
        let epoch = Epoch(self.ledger.applied().0);
        Observation {
            epoch,
            began: epoch,
            presence: Presence::OnAir,
            since_ms: self.now_ms,
            at_ms: self.now_ms,
            ..Observation::default()
        }
    }

    fn observations(&self) -> Vec<Observation> {
        let live = self.live.as_ref().map(|it| Observation {
            at_ms: self.now_ms,
            opening: settings::past::floor(self.ledger.tables(), &self.stream).opening,
            ..it.seen
        });
        self.pending.iter().copied().chain(live).collect()
    }

    fn store_observations(&mut self) {
        self.transact(|it, draft| {
            for seen in it.observations() {
                broadcast::observe(draft, &it.stream, &seen, it.setup);
            }
        });
        self.pending.clear();
    }

    fn current(&self) -> Broadcast {
        let publish = (&self.stream, self.live.as_ref().unwrap().seen.epoch);
        broadcast::preview(
            self.ledger.tables(),
            publish,
            &self.observations(),
            self.setup,
        )
        .remove(0)
    }

    fn publish(&mut self, publish: u32, is_takeover: bool) {
        let mut seen = self.claim();
        if is_takeover {
            seen.began = Epoch(0);
        }
        self.live = Some(Live {
            publish,
            seen,
            first: Some(0),
        });
        self.follow_stop();
    }

    /// Starts or stops the recording as the broadcast says.
    fn follow_stop(&mut self) {
        let command_ms = settings::record::time_of(self.ledger.tables(), &self.stream);
        let is_stopped = self.current().is_stopped(command_ms);
        if is_stopped {
            self.finish_segment();
        }
        let live = self.live.as_mut().unwrap();
        let resumed = live.seen.next.next_multiple_of(CUT_EVERY);
        live.first = live.first.or(Some(resumed)).filter(|_| !is_stopped);
    }

    fn unpublish(&mut self, presence: Presence) {
        self.finish_segment();
        if let Some(live) = self.live.take() {
            self.pending.push(Observation {
                presence,
                at_ms: self.now_ms,
                ..live.seen
            });
        }
    }

    fn finish_segment(&mut self) {
        let Some(live) = &self.live else { return };
        let Some(first) = live.first.filter(|it| *it < live.seen.next) else {
            return;
        };
        let next = live.seen.next;
        let segment = Segment {
            wall_ms: live.seen.since_ms + first * FRAME_MS,
            epoch: live.seen.epoch,
            first,
            next,
            time: MediaTime(first * FRAME_MS),
            duration_ms: (next - first) * FRAME_MS,
            discontinuity: 0,
            bytes: 1,
            mode: RecordMode::Append,
        };
        let (tables, seen) = (self.ledger.tables(), self.observations());
        let label = broadcast::label(
            tables,
            (&self.stream, &segment),
            &seen,
            self.setup,
            self.now_ms,
        );
        let name = segment.labelled(label.unwrap()).to_string();
        self.stored.insert(name.parse().unwrap(), live.publish);
        self.live.as_mut().unwrap().first = Some(next);
    }

    fn outage(&mut self, has_fallback: bool) {
        let fallback = Observation {
            is_fallback: true,
            ..self.claim()
        };
        for presence in [Presence::OnAir; 60].into_iter().chain([Presence::Left]) {
            self.now_ms += 60_000;
            let seen = Observation {
                presence,
                at_ms: self.now_ms,
                ..fallback
            };
            self.pending.extend(has_fallback.then_some(seen));
        }
    }

    fn rendition(&self) -> StreamKey {
        StreamKey::at_path(self.stream.at.vhost.clone(), "live/main_360p").unwrap()
    }

    fn expire(&mut self) {
        let decisions = self.grouping().decisions;
        let before_ms = retention::expired_before(Some(self.now_ms), 1_800_000);
        self.stored.retain(|segment, _| {
            let held = Held {
                segment: *segment,
                condition: Condition::Verified,
                stored_ms: segment.wall_ms,
            };
            decisions.is_orphan(segment) || !retention::is_due(&held, before_ms)
        });
    }

    /// The streams among these that the gate of an edge lets a stranger play.
    fn playable(&self, streams: &[StreamKey]) -> Vec<String> {
        let settings = gate::Settings {
            wait: Duration::ZERO,
            publishes_per_second: 0,
            guesses_per_second: 0,
        };
        let now = Now {
            uptime: Duration::ZERO,
            unix: Duration::from_millis(self.now_ms),
        };
        let mut gate = Gate::new(Arc::default(), settings);
        ForGate::between(&Tables::default(), self.ledger.tables()).apply(&mut gate, now);
        gate.learn_scripts(BTreeSet::new());
        gate.learn_keys(Knowledge::Confirmed);
        gate.learn_suffixes(self.rules.clone());
        let stranger = Caller::over_http(Peer::direct(([192, 0, 2, 7], 1).into()), "", false);
        let mut plays = |it: &&StreamKey| !gate.playable(&stranger, [*it], now).is_empty();
        streams
            .iter()
            .filter(|it| plays(it))
            .map(StreamKey::path)
            .collect()
    }

    fn grouping(&self) -> Grouping {
        let decisions = Arc::new(broadcast::decisions(self.ledger.tables(), &self.stream));
        Grouping {
            decisions,
            gap_ms: GAP_MS,
        }
    }

    fn timeline(&self, grouping: &Grouping) -> Timeline {
        let catalog = Catalog {
            decisions: grouping.decisions.clone(),
            ..Catalog::default()
        };
        Timeline::of(&catalog, self.stored.keys().copied())
    }

    fn timeline_of(&self, name: Name) -> Timeline {
        let grouping = self.grouping();
        let timeline = self.timeline(&grouping);
        let sessions = grouping.sessions(&timeline);
        let is_meant =
            |it: &&Session<'_>| it.broadcast.is_some_and(|row| (row.id.0, row.tag) == name);
        sessions
            .iter()
            .find(is_meant)
            .map(Session::timeline)
            .unwrap_or_default()
    }

    fn played(&self, timeline: &Timeline) -> Vec<Frame> {
        let of = |entry: &recording::Entry| {
            let (publish, until) = (
                self.stored[&entry.segment],
                entry.until.map_or(u64::MAX, |it| it.0 / FRAME_MS),
            );
            (entry.from..entry.segment.next.min(until)).map(move |it| (publish, it as u32))
        };
        timeline.entries().iter().flat_map(of).collect()
    }
}

fn content(segment: &Segment) -> Content {
    let frame = |seq: u64| Sequenced {
        at: Position {
            epoch: segment.epoch,
            seq,
        },
        frame: model::Frame {
            kind: Kind::Video,
            class: if seq.is_multiple_of(KEY_EVERY.into()) {
                Class::Key
            } else {
                Class::Delta
            },
            time: MediaTime(seq * FRAME_MS),
            slot: model::Slot::default(),
            codec: model::FourCc::NONE,
            payload: Bytes::new(),
        },
    };
    Content {
        in_force: Vec::new(),
        frames: (segment.first..segment.next).map(frame).collect(),
        bytes: 1,
    }
}

impl Subject for Machines {
    const HAS_OUTAGES: bool = true;

    fn act(&mut self, act: Act) {
        self.now_ms += 500;
        // An operator's request waits for the rows. A publish does not.
        if !matches!(act, Act::Publish(_) | Act::TakeOver(_)) || self.dice.below(2) == 0 {
            self.store_observations();
        }
        let now_ms = self.now_ms;
        match act {
            Act::Publish(number) => self.publish(number, false),
            Act::TakeOver(number) => {
                self.unpublish(Presence::Left);
                self.publish(number, true);
            }
            Act::Leave => self.unpublish(Presence::Left),
            Act::Lose => self.unpublish(Presence::Lost),
            Act::Rendition => {
                self.has_recorded_rendition |=
                    rendition::source(self.ledger.tables(), &self.rendition()).is_none();
            }
            Act::Transcode => self.change_channel(&Change::SetRule {
                definition: Box::new(jobs::Definition {
                    kind: jobs::Kind::Renditions,
                    streams: self.stream.path(),
                    renditions: jobs::ladder::Renditions {
                        default_ladder: true,
                        ..Default::default()
                    },
                    ..jobs::Definition::default()
                }),
                platform: None,
            }),
            Act::RemoveRule => self.rules.clear(),
            Act::Expire => self.expire(),
            Act::Outage { has_fallback } => self.outage(has_fallback),
            Act::Switch {
                is_private,
                opens_past,
            } => {
                let (private, open_broadcasts) = (Some(is_private), Some(opens_past));
                self.change_channel(&Change::Set(Changes {
                    private,
                    open_broadcasts,
                    ..Changes::default()
                }));
                self.store_observations();
            }
            Act::Set(name, visibility) => self.edit(name, &Edit::to(visibility)),
            Act::Trim(name, from_ms, to_ms) => {
                let timeline = self.timeline_of(name);
                let mut later = timeline.entries()[timeline.find(from_ms)..].iter();
                let start = later.find_map(|it| Bound::start(it, &content(&it.segment), from_ms));
                let trim = Some(Trim {
                    start,
                    end: Bound::end(&timeline, to_ms),
                });
                self.edit(
                    name,
                    &Edit {
                        trim,
                        ..Edit::default()
                    },
                );
            }
            Act::End(name) => {
                self.change_row(name, |it| it.close(Ending::Ended, now_ms));
                self.unpublish(Presence::Lost);
            }
            Act::Delete(name) => {
                self.change_row(name, |it| it.delete(now_ms));
                // Otherwise the files are at an origin that is down.
                if self.dice.below(2) == 0 {
                    let decisions = self.grouping().decisions;
                    self.stored
                        .retain(|it, _| decisions.part_for(it, Audience::Operator).is_some());
                }
            }
            Act::StopRecording => {
                let command_ms = settings::record::time_of(self.ledger.tables(), &self.stream);
                let name = self.on_air();
                self.change_row(name, |it| it.stop_recording(command_ms));
                self.follow_stop();
            }
            Act::StartRecording => {
                self.change_channel(&Change::Set(Changes {
                    record: Some(true),
                    ..Changes::default()
                }));
                self.follow_stop();
            }
            Act::BackUp => self.backup = self.ledger.clone(),
            Act::Restart => self.live = None,
            Act::Restore | Act::LoseLog => {
                (self.live, self.setup.log) = (None, self.dice.draw());
                match act {
                    Act::Restore => self.ledger = self.backup.clone(),
                    _ => self.found(),
                }
            }
        }
    }

    fn send(&mut self, frames: &[Frame]) {
        for _ in frames {
            self.now_ms += FRAME_MS;
            let live = self.live.as_mut().unwrap();
            live.seen.next += 1;
            if live.seen.next.is_multiple_of(SEGMENT) {
                self.finish_segment();
            }
        }
        self.store_observations();
    }

    fn on_air(&mut self) -> Name {
        let row = self.current();
        (row.id.0, row.tag)
    }

    fn way_in(&mut self) -> Option<String> {
        let transcoded = self.stream.rendition("120p").unwrap();
        self.playable(&[self.stream.clone(), self.rendition(), transcoded])
            .pop()
    }

    fn recording_of(&mut self, broadcast: Name) -> Vec<Frame> {
        self.played(&self.timeline_of(broadcast))
    }

    fn frames(
        &mut self,
        audience: Audience,
        _: &BTreeSet<Frame>,
    ) -> (BTreeSet<Frame>, BTreeSet<Frame>) {
        if audience == Audience::Viewer
            && self.playable(std::slice::from_ref(&self.stream)).is_empty()
        {
            return Default::default();
        }
        let grouping = self.grouping();
        let (offered, _) = grouping.for_audience(&Arc::new(self.timeline(&grouping)), audience);
        let mut reachable =
            BTreeSet::from_iter(self.has_recorded_rendition.then_some((RENDITION, 0)));
        for (segment, publish) in &self.stored {
            if let Some(part) = grouping.decisions.part_for(segment, audience) {
                let whole = content(segment);
                let frames = part.of_content(&whole).unwrap_or(whole).frames;
                reachable.extend(frames.iter().map(|it| (*publish, it.at.seq as u32)));
            }
        }
        (self.played(&offered).into_iter().collect(), reachable)
    }
}
