//! Recordings that a client plays.

mod transitions;

use std::rc::Rc;
use std::time::{Duration, Instant};

use amf::Value;
use model::StreamKey;
use node::budget::Short;
use recording::{Segment, Timeline, Wanted};
use rtmp::StreamId;
use session::lookup::{Fallback, LIVE_TIMEOUT, Lookup, Resolution};
use session::{Notice, PlayStart, PlayWindow, Reply, RequestId};
use tracing::debug;

use super::Client;
use super::state::{Role, State};
use edge_access::{Grant, Play};
use edge_cluster::library::{Found, Missing};
use edge_cluster::streams::CUT_OFF;
use edge_config::prices;
use edge_egress::viewers::{Recorded, Step};
use edge_observe::trace::Fault;
use edge_transport::Transport;

/// How often a recording is looked at that is played to its end while it grows.
const GROW_EVERY: Duration = Duration::from_secs(1);

const WITHDRAWN: &str = "This part of the recording is no longer available.";

impl Client {
    /// Looks for a recording, and calls `go_on` unless the client has withdrawn its request.
    pub(super) fn look_up(
        self: &Rc<Self>,
        grant: &Grant<Play>,
        go_on: impl FnOnce(&Rc<Self>, &mut State, Found, Instant) + 'static,
    ) {
        let (client, grant) = (self.clone(), grant.clone());
        node::task::spawn_local(async move {
            let found = client.context.settings.recordings.find_newest(&grant).await;
            client.update(|state, now| {
                if state.ending.is_none() {
                    go_on(&client, state, found, now);
                }
            });
        });
    }

    /// A segment that the client plays is needed.
    fn load(self: &Rc<Self>, id: StreamId, grant: Grant<Play>, segment: Segment) {
        let client = Rc::downgrade(self);
        let recordings = self.context.settings.recordings.clone();
        node::task::spawn_local(async move {
            let generation = recordings.generation(grant.stream());
            let content = loop {
                let loaded = recordings.load(&grant, &segment).await;
                // A segment that is gone may have been replaced by a longer one.
                if let Err(missing @ (Missing::Origin | Missing::Store | Missing::Memory(_))) =
                    loaded
                {
                    grant.trace().fail(missing.into());
                }
                match loaded {
                    // The player waits, as it does for a slow network.
                    Err(Missing::Store | Missing::Memory(_))
                        if client.upgrade().is_some_and(|it| it.plays(id, &grant)) =>
                    {
                        tokio::time::sleep(GROW_EVERY).await;
                    }
                    loaded => break loaded.ok(),
                }
            };
            let is_loaded = content.is_some();
            let Some(own) = client.upgrade() else {
                return;
            };
            own.update(|state, _| {
                if let Some(Role::Recorded(play)) = state.streams.get_mut(&id) {
                    play.handle_content(grant.stream(), &segment, content);
                }
            });
            drop(own);
            // An operator may close the segment while it is being sent.
            let sent = || {
                let entry = client.upgrade()?.entry_of(id, &grant)?;
                (is_loaded && entry.segment == segment).then_some(entry)
            };
            let Some(entries) = sent().map(|entry| [entry]) else {
                return;
            };
            let has_passed = async {
                while sent().is_some() {
                    tokio::time::sleep(GROW_EVERY).await;
                }
            };
            tokio::select! {
                () = has_passed => {}
                () = recordings.until_withdrawn(&grant, &entries, generation) => {
                    // A grant that has ended closes the whole connection, when the shard reviews it.
                    if let Some(own) = sent().and_then(|_| client.upgrade())
                        && grant.watch().review(&own.context.settings.gate).is_ok()
                    {
                        own.update(|state, now| state.give_up(&own, id, WITHDRAWN, now));
                    }
                }
            }
        });
    }

    /// The player waits until an origin names the segments, because it would otherwise leave out hours.
    fn unfold(self: &Rc<Self>, id: StreamId, grant: Grant<Play>, fold: recording::Entry) {
        let client = Rc::downgrade(self);
        let recordings = self.context.settings.recordings.clone();
        node::task::spawn_local(async move {
            let unfolded = recordings.entries_of(&grant, &fold).await;
            let Some(client) = client.upgrade() else {
                return;
            };
            match unfolded {
                Ok(unfolded) => client.update(|state, _| {
                    if let Some(Role::Recorded(play)) = state.streams.get_mut(&id) {
                        play.handle_unfolded(grant.stream(), &fold, unfolded);
                    }
                }),
                // The next timeline may have other folds.
                Err(missing) => {
                    grant.trace().fail(missing.into());
                    client.grow(id, grant, GROW_EVERY);
                }
            }
        });
    }

    /// The entry that a message stream plays of this grant's recording.
    fn entry_of(&self, id: StreamId, grant: &Grant<Play>) -> Option<recording::Entry> {
        match self.state.borrow().streams.get(&id)? {
            Role::Recorded(play) if play.grant().is(grant) => play.entry(),
            Role::Recorded(_) | Role::Playing(_) | Role::Publishing(_) => None,
        }
    }

    /// Whether a message stream still plays the recording of this grant.
    fn plays(&self, id: StreamId, grant: &Grant<Play>) -> bool {
        let state = self.state.borrow();
        matches!(state.streams.get(&id), Some(Role::Recorded(play)) if play.grant().is(grant))
    }

    /// The client has played everything that was recorded, and the recording goes on.
    fn grow(self: &Rc<Self>, id: StreamId, grant: Grant<Play>, after: Duration) {
        let client = Rc::downgrade(self);
        let recordings = self.context.settings.recordings.clone();
        node::task::spawn_local(async move {
            tokio::time::sleep(after).await;
            let found = recordings.find_newest(&grant).await;
            let Some(client) = client.upgrade() else {
                return;
            };
            client.update(|state, _| {
                if let Some(Role::Recorded(play)) = state.streams.get_mut(&id) {
                    play.handle_found(grant.stream(), found);
                }
            });
        });
    }
}

impl State {
    /// The client wants a recording from a certain time on, or another one after the one that it plays.
    pub(super) fn play_recorded(
        &mut self,
        own: &Rc<Client>,
        (request, id): (RequestId, StreamId),
        grant: Grant<Play>,
        window: PlayWindow,
    ) {
        let trace = grant.trace().clone();
        trace.set_recorded(true);
        self.searching.insert(request, id);
        own.look_up(&grant.clone(), move |own, state, found, now| {
            if state.searching.remove(&request).is_none() {
                // The client has withdrawn it.
                return;
            }
            if let Err(short) = state.charge_recording(&grant, &found) {
                return state.refuse_play(own, request, &grant, short.into(), now);
            }
            let (lookup, wanted) = (lookup_of(&found, &found.newest), wanted(window));
            let resolution = lookup.resolve(state.activity(id), wanted.start_ms);
            match (resolution, state.streams.get_mut(&id)) {
                (Resolution::Recording, Some(Role::Recorded(play))) => {
                    play.append(grant, found, wanted);
                }
                (Resolution::Recording, _) => {
                    let play = Recorded::new(id, grant, found, wanted, state.tracks);
                    state.streams.insert(id, Role::Recorded(Box::new(play)));
                }
                (Resolution::Live, _) => {
                    trace.set_recorded(false);
                    return state.play_live(own, (request, id), grant, window, now);
                }
                (Resolution::Refused, _) => {
                    trace.close(found.why_nothing(own.is_cut_off()));
                    let refusal = lookup.refusal(own.is_cut_off(), CUT_OFF);
                    debug!(client = own.number, stream = %grant.stream(), "nothing is recorded");
                    return state.reply(request, Reply::Refuse(refusal), now);
                }
            }
            trace.start_playing(|| None);
            state.reply(request, Reply::AcceptRecorded, now);
        });
    }

    /// The client takes a live stream or a recording. It waits for the live stream, and gets the recording if that does
    /// not come.
    pub(super) fn fall_back(
        &mut self,
        own: &Rc<Client>,
        id: StreamId,
        grant: Grant<Play>,
        window: PlayWindow,
        now: Instant,
    ) {
        let is_waiting = move |state: &Self, key: &StreamKey| match state.streams.get(&id) {
            Some(Role::Playing(play)) => play.stream().key() == key && !play.stream().is_joinable(),
            Some(Role::Recorded(_) | Role::Publishing(_)) | None => false,
        };
        if !is_waiting(self, grant.stream()) {
            return self.session.handle_notice(id, Notice::Searched, now);
        }
        let client = Rc::downgrade(own);
        let recordings = own.context.settings.recordings.clone();
        node::task::spawn_local(async move {
            let mut pause = LIVE_TIMEOUT;
            loop {
                tokio::time::sleep(pause).await;
                let searched = |client: &Rc<Client>| {
                    client.update(|state, now| {
                        state.session.handle_notice(id, Notice::Searched, now);
                    });
                };
                let waits = |client: Rc<Client>| {
                    let is_waiting = is_waiting(&client.state.borrow(), grant.stream());
                    if !is_waiting {
                        searched(&client);
                    }
                    is_waiting
                };
                if !client.upgrade().is_some_and(waits) {
                    return;
                }
                let found = recordings.find(&grant).await;
                let Some(client) = client.upgrade() else {
                    return;
                };
                if !waits(client.clone()) {
                    return;
                }
                let fallback = lookup_of(&found, &found.timeline).fall_back();
                if fallback != Fallback::Recording {
                    searched(&client);
                }
                match fallback {
                    Fallback::Again(after) => pause = after,
                    Fallback::Wait => return,
                    Fallback::Fail(why) => {
                        grant
                            .trace()
                            .close(Fault::new("unplayable", why.to_string()));
                        return client.update(|state, now| state.give_up(&client, id, &why, now));
                    }
                    Fallback::Recording => {
                        return client.update(|state, now| {
                            state.turn_to_recording(&client, id, (grant, found, window), now);
                        });
                    }
                }
            }
        });
    }

    /// Charges the play of a recording, apart from the segment that it reads.
    fn charge_recording(&self, grant: &Grant<Play>, found: &Found) -> Result<(), Short> {
        grant.charge(
            found.memory()
                + match self.transport {
                    _ if found.newest.entries().is_empty() => 0,
                    Transport::Bytes(_) => prices::RECORDED_PLAY,
                    Transport::Flows(_) => prices::RECORDED_FLOWS,
                },
        )
    }

    /// Ends a play, and tells the client why.
    pub(super) fn give_up(&mut self, own: &Rc<Client>, id: StreamId, why: &str, now: Instant) {
        if self.ending.is_some() {
            return;
        }
        if let Some(live) = self.streams.remove(&id) {
            self.drop_role(own, live);
        }
        self.session.fail_play(id, why.to_owned());
        self.settle(own, now);
    }

    /// A client that waits for a live stream gets the recording.
    fn turn_to_recording(
        &mut self,
        own: &Rc<Client>,
        id: StreamId,
        (grant, found, window): (Grant<Play>, Found, PlayWindow),
        now: Instant,
    ) {
        if self.ending.is_some() {
            return;
        }
        if let Err(short) = self.charge_recording(&grant, &found) {
            grant.trace().close(short.into());
            return self.give_up(own, id, &short.to_string(), now);
        }
        debug!(client = own.number, stream = %grant.stream(), "not published: playing its recording");
        grant.trace().set_recorded(true);
        grant.trace().start_playing(|| None);
        if let Some(live) = self.streams.remove(&id) {
            self.drop_role(own, live);
        }
        let play = Recorded::new(id, grant, found, wanted(window), self.tracks);
        self.streams.insert(id, Role::Recorded(Box::new(play)));
        self.session.handle_notice(id, Notice::Recorded, now);
    }

    /// `getStreamLength`: what is recorded so far; 0 for a stream that the client may not play.
    pub(super) fn tell_length(
        &mut self,
        own: &Rc<Client>,
        request: RequestId,
        (key, query): (StreamKey, &str),
        now: Instant,
    ) {
        let Some(grant) = self.playable(own, key, query) else {
            return self.reply(request, Reply::Result(Value::Number(0.0)), now);
        };
        own.look_up(&grant, move |_, state, found, now| {
            #[allow(clippy::cast_precision_loss, reason = "it is exact for centuries")]
            let seconds = found.newest.duration_ms() as f64 / 1_000.0;
            state.reply(request, Reply::Result(Value::Number(seconds)), now);
        });
    }

    /// Acts on what a play of a recording needs. Returns whether it can be written on at once.
    pub(super) fn handle_step(&mut self, own: &Rc<Client>, id: StreamId, step: Step) -> bool {
        let now = Instant::now();
        match step {
            Step::Written => return true,
            Step::Nothing => {}
            Step::Load(grant, segment) => own.load(id, grant, segment),
            Step::Unfold(grant, fold) => own.unfold(id, grant, fold),
            Step::Grow(grant) => {
                if self.catch_up(own, id) {
                    return true;
                }
                own.grow(id, grant, GROW_EVERY);
            }
            Step::Renew(grant) => own.grow(id, grant, Duration::ZERO),
            Step::Transitioned => {
                self.session.handle_notice(id, Notice::Transitioned, now);
                self.settle(own, now);
                return true;
            }
            Step::Switched => {
                self.session.handle_notice(id, Notice::Switched, now);
                self.settle(own, now);
                return true;
            }
            Step::Complete(ms, bytes) => {
                self.streams.remove(&id);
                let notice = Notice::Complete { ms, bytes };
                self.session.handle_notice(id, notice, now);
                self.settle(own, now);
            }
        }
        false
    }
}

/// Describes what was found, by one of its two timelines.
fn lookup_of(found: &Found, timeline: &Timeline) -> Lookup {
    Lookup {
        has_segments: !timeline.entries().is_empty(),
        is_live: found.is_live,
        is_unavailable: found.is_unavailable,
        unplayable: found.unplayable.clone(),
    }
}

/// The part of a recording that a client asks for.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "it saturates"
)]
fn wanted(window: PlayWindow) -> Wanted {
    let millis = |seconds: f64| (seconds * 1_000.0) as u64;
    let start_ms = match window.start {
        PlayStart::Recorded(second) => millis(second),
        PlayStart::Live | PlayStart::LiveOrRecorded => 0,
    };
    Wanted {
        start_ms,
        length_ms: window.seconds.map(millis),
    }
}
