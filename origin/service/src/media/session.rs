//! Handles the messages of an edge on its link.
//!
//! It is synchronous: a message in, calls to the hub, answers into the outbox. So reading never
//! waits for writing.

mod publication;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use fabric::limits::{BATCH_FRAMES_TOLERATED, BATCH_TRACES_MAX};
use fabric::v1::refused::Reason;
use fabric::v1::source::State;
use fabric::v1::{self, ToOrigin, to_edge, to_origin};
use fabric::{Arrival, Invalid, LinkError, Owed, convert};
use media::Cursor;
use model::{EdgeId, EdgeLife, Epoch, OriginId, StreamKey, prefetch};
use node::moderation;
use node::telemetry::frames::{self, KeyValue, Passing, figure, wall_micros};
use node::telemetry::{Kind, Phase, SpanPlace};
use tracing::Span;

use publication::Publication;

use hub::outbox::Outbox;
use hub::stream::{Claimed, Grant, LinkId, OnLink, PublishEnd, SharedStream, SubscribeRequest};
use hub::{Hub, Refusal};
use origin_config::limits::PAST_MS_MAX;
use origin_recorder::Recorder;

/// One link's reading half.
pub(super) struct Session {
    id: OriginId,
    hub: Arc<Hub>,
    recorder: Recorder,
    link: LinkId,
    /// The edge is in this process.
    is_direct: bool,
    outbox: Arc<Outbox>,
    /// The edge; `None` before its Hello.
    life: Option<EdgeLife>,
    publications: HashMap<u32, Publication>,
    subscriptions: HashMap<u32, Subscription>,
    tails: fabric::tail::Receiver,
    /// Subscriptions that a limit has refused. Edges repeat each of them every second.
    refused: node::rate::Counter,
}

struct Subscription {
    stream: Arc<SharedStream>,
}

impl Session {
    pub(super) fn new(
        id: OriginId,
        (hub, recorder): (Arc<Hub>, Recorder),
        (link, is_direct): (LinkId, bool),
        outbox: Arc<Outbox>,
    ) -> Self {
        Self {
            id,
            hub,
            recorder,
            link,
            is_direct,
            outbox,
            life: None,
            publications: HashMap::new(),
            subscriptions: HashMap::new(),
            tails: fabric::tail::Receiver::default(),
            refused: node::rate::Counter::new(
                "subscriptions refused by limits.streams or limits.subscriptions_per_link",
            ),
        }
    }

    pub(super) const fn hub(&self) -> &Arc<Hub> {
        &self.hub
    }

    /// Handles one message.
    ///
    /// # Errors
    /// The edge violated the protocol. The link must end.
    pub(super) fn handle(&mut self, message: ToOrigin) -> Result<(), LinkError> {
        use to_origin::Body;
        let body = message.body.ok_or(Invalid::Missing {
            field: "ToOrigin.body",
        })?;
        let Some(life) = self.life.clone() else {
            let Body::Hello(hello) = body else {
                return Err(LinkError::OutOfOrder(
                    "the first message must be Hello".into(),
                ));
            };
            return self.hello(&hello);
        };
        match body {
            Body::Hello(_) => Err(LinkError::OutOfOrder("a second Hello".into())),
            Body::Publish(publish) => self.publish(publish, life),
            Body::Frames(batch) => self.frames(batch, &life.edge),
            Body::Unpublish(unpublish) => {
                self.unpublish(&unpublish);
                Ok(())
            }
            Body::Tail(part) => {
                if let Some(tail) = self.tails.push(part)? {
                    self.recorder.take_tail(&self.hub, self.link, tail);
                }
                Ok(())
            }
            Body::Count(v1::Count { id, opening, next }) => {
                if let Some((publication, next)) = self.publications.get(&id).zip(next) {
                    let (key, broadcasts) = (publication.stream.key(), self.recorder.broadcasts());
                    broadcasts.note_count(key, Epoch(opening), next.into());
                }
                Ok(())
            }
            Body::Subscribe(subscribe) => self.subscribe(subscribe),
            Body::Unsubscribe(v1::Unsubscribe { id }) => {
                self.unsubscribe(id);
                Ok(())
            }
            Body::Credit(credit) => {
                // An unknown subscription ended while the credit was in flight.
                if let Some(Subscription { stream }) = self.subscriptions.get(&credit.id) {
                    let by = self.on_link(credit.id).into();
                    self.hub.add_credit(stream, by, credit.bytes);
                    if let Some(received) = credit.received {
                        self.hub.confirm(stream, by, received.into());
                    }
                }
                Ok(())
            }
            Body::Load(load) => {
                self.hub.links().set_load(self.link, &life.edge, load);
                Ok(())
            }
        }
    }

    /// The link is lost: subscriptions end, publications wait for a new link. Returns when their
    /// grace period ends, if there are any.
    pub(super) fn close(mut self, now: Instant) -> Option<Instant> {
        let mut until = None;
        for (id, mut publication) in std::mem::take(&mut self.publications) {
            publication.link_lost();
            let by = self.on_link(id);
            until = until.max(self.hub.link_lost(&publication.stream, by, now));
        }
        for (id, subscription) in std::mem::take(&mut self.subscriptions) {
            self.hub
                .unsubscribe(&subscription.stream, self.on_link(id).into());
        }
        self.hub.links().remove(self.link);
        until
    }

    fn hello(&mut self, hello: &v1::Hello) -> Result<(), LinkError> {
        let edge = EdgeId::new(&hello.edge).map_err(|error| Invalid::Name {
            field: "Hello.edge",
            error,
        })?;
        Span::current().record("edge", edge.as_str());
        tracing::info!(%edge, incarnation = hello.incarnation, "link to edge is up");
        self.life = Some(EdgeLife {
            edge,
            incarnation: hello.incarnation,
        });
        self.send(to_edge::Body::Welcome(v1::Welcome {
            origin: self.id.to_string(),
            members: self.hub.links().members().filter(|_| hello.wants_members),
        }));
        if hello.wants_members {
            self.hub.links().follow_members(self.link);
        }
        self.hub.links().follow_store(self.link);
        if self.hub.is_draining() {
            self.send(to_edge::Body::Draining(v1::Draining {}));
        }
        Ok(())
    }

    fn publish(&mut self, publish: v1::Publish, life: EdgeLife) -> Result<(), LinkError> {
        let id = publish.id;
        if self.publications.contains_key(&id) {
            return Err(LinkError::OutOfOrder(format!("Publish.id {id} is in use")));
        }
        let requested = publish.requested();
        let key = match convert::key(publish.key, "Publish.key") {
            Ok(key) => key,
            Err(invalid) => {
                self.refuse(id, Reason::Invalid, invalid.to_string());
                return Ok(());
            }
        };
        let Some(v1::Resume { epoch, next }) = publish.resume else {
            self.refuse(id, Reason::Invalid, "Publish.resume is missing".into());
            return Ok(());
        };
        if !self.has_room_for_publication() {
            let most = self.hub.limits().publications_per_link;
            let text = format!("{most} publications on one link");
            self.refuse(id, Reason::Limit, text);
            return Ok(());
        }
        let has_missed_end = |earlier| {
            self.recorder
                .broadcasts()
                .has_missed_end(&key, Epoch(earlier), Epoch(epoch))
        };
        if [publish.began, publish.completes]
            .into_iter()
            .any(has_missed_end)
        {
            self.refuse(
                id,
                Reason::Invalid,
                "an operator has ended the broadcast".into(),
            );
            return Ok(());
        }
        let follows = SpanPlace::parse(publish.follows.as_bytes());
        let mut phase = Phase::linked(
            "origin.publish",
            Kind::Server,
            SpanPlace::parse(publish.traceparent.as_bytes()),
            follows.as_slice(),
        );
        phase.show("selvage.stream.key", &key);
        phase.show("selvage.edge", &life.edge);
        phase.show("selvage.owner", &self.id);
        phase.count("selvage.epoch", epoch);
        let span = tracing::info_span!(target: node::telemetry::UNTRACED, "publish", stream = %key, edge = %life.edge, epoch = %Epoch(epoch));
        let claimed = Claimed {
            life,
            epoch: Epoch(epoch),
            completes: (1..epoch)
                .contains(&publish.completes)
                .then_some(Epoch(publish.completes)),
            next,
            trace: phase.place(),
            shares_payloads: self.is_direct,
        };
        let (completes, frame_epoch) = (claimed.completes, claimed.frame_epoch());
        let (record, is_fallback) = (convert::record_mode(requested), publish.is_fallback);
        let counts = publish.counts;
        match self.hub.publish(self.on_link(id), key, claimed) {
            Ok((stream, grant)) => {
                span.in_scope(|| tracing::info!(next = grant.next, "granted"));
                phase.count("selvage.frame.next", grant.next);
                self.grant(id, stream.clone(), (grant, completes), &phase);
                let (epoch, by) = (frame_epoch, self.on_link(id));
                let publish = (stream.key(), epoch, Epoch(publish.began));
                self.recorder
                    .begin_publish(&self.hub, publish, by, record, is_fallback);
                if next > 0 && self.recorder.records(stream.key()) {
                    self.recorder.hold(&self.hub, stream.key());
                }
                if counts {
                    self.recorder.broadcasts().note_counting(stream.key(), by);
                }
                self.show_broadcast(&mut phase, stream.key());
            }
            Err(Refusal { reason, text }) => {
                span.in_scope(|| tracing::info!(reason = reason.as_str_name(), "refused"));
                phase.set("error.type", reason.as_str_name());
                phase.fail(text);
                self.refuse(id, reason, text.into());
            }
        }
        Ok(())
    }

    /// Lets one search find the traces of all publishes and subscriptions of a broadcast.
    fn show_broadcast(&self, phase: &mut Phase, key: &StreamKey) {
        if phase.is_wanted()
            && let Some((_, epoch)) = self.hub.publication(key)
            && let Some(broadcast) = self.recorder.broadcasts().current(key, epoch)
        {
            phase.count("selvage.broadcast", broadcast.public_id().0);
        }
    }

    /// Whether another publication is allowed. At the limit it first removes superseded ones.
    fn has_room_for_publication(&mut self) -> bool {
        let most = self.hub.limits().publications_per_link;
        if self.publications.len() >= most {
            let (hub, link) = (&self.hub, self.link);
            self.publications.retain(|&id, publication| {
                let held = hub.is_held_by(&publication.stream, OnLink { link, id });
                if !held {
                    publication.ended(PublishEnd::Superseded);
                }
                held
            });
        }
        self.publications.len() < most
    }

    fn grant(
        &mut self,
        id: u32,
        stream: Arc<SharedStream>,
        (grant, completes): (Grant, Option<Epoch>),
        phase: &Phase,
    ) {
        let credit = self.hub.limits().publication_credit;
        let first_frame = Phase::child("origin.first_frame", Kind::Internal, phase.place());
        let last_cut = stream.lock().last_cut();
        let publication = Publication {
            stream,
            owed: Owed::new(credit),
            first_frame: first_frame.is_wanted().then_some(first_frame),
        };
        self.publications.insert(id, publication);
        self.send(to_edge::Body::Granted(v1::Granted {
            id,
            epoch: grant.epoch.0,
            next: grant.next,
            credit,
            traceparent: phase.traceparent(),
            last_cut,
            completes: completes.unwrap_or_default().0,
        }));
    }

    fn unpublish(&mut self, unpublish: &v1::Unpublish) {
        // This origin ended an unknown publication while the message was in flight.
        if let Some(mut publication) = self.publications.remove(&unpublish.id) {
            let by = self.on_link(unpublish.id);
            let how = match (unpublish.moved, unpublish.lost) {
                (true, _) => PublishEnd::Moved,
                (false, true) => PublishEnd::Lost,
                (false, false) => PublishEnd::Unpublished,
            };
            let key = publication.stream.key();
            self.recorder.broadcasts().note_end(key, by, how);
            let held = self.hub.unpublish(&publication.stream, by, how);
            publication.ended(if held || how == PublishEnd::Moved {
                how
            } else {
                PublishEnd::Superseded
            });
        }
    }

    fn frames(&mut self, batch: v1::Frames, from: &EdgeId) -> Result<(), LinkError> {
        let v1::Frames {
            mut frames,
            ingest_micros,
            traces,
        } = batch;
        if frames.len() > BATCH_FRAMES_TOLERATED {
            return Err(LinkError::LimitExceeded(format!(
                "{} frames in one batch, at most {BATCH_FRAMES_TOLERATED} are allowed",
                frames.len()
            )));
        }
        moderation::count(frames.len());
        // Before the frames: readers must find the marks.
        if !traces.is_empty() {
            self.traced(traces, from, frames.len());
        }
        // Grouped by publication, so that each stream is locked, and its subscribers are woken,
        // once. The sort is stable and keeps the order within a publication.
        if !frames.is_sorted_by_key(|frame| frame.id) {
            frames.sort_by_key(|frame| frame.id);
        }
        for run in frames.chunk_by(|one, next| one.id == next.id) {
            if let Some(publication) = self.publications.get(&run[0].id) {
                prefetch::value(&*publication.stream);
            }
        }
        let mut arrivals = Vec::new();
        for run in frames.chunk_by_mut(|one, next| one.id == next.id) {
            self.frames_of(run[0].id, run, &mut arrivals, ingest_micros)?;
        }
        Ok(())
    }

    /// Marks traced frames and records their hop to this origin.
    fn traced(&self, traces: Vec<v1::FrameTrace>, from: &EdgeId, batch: usize) {
        let now = wall_micros();
        for trace in traces.into_iter().take(BATCH_TRACES_MAX) {
            let times = (trace.read_micros, trace.until_micros);
            let passing = Passing::received(&trace.traceparent, times, now);
            let (Some(mut passing), Some(publication)) =
                (passing, self.publications.get(&trace.id))
            else {
                continue;
            };
            let by = self.on_link(trace.id);
            let holder = publication.stream.lock().publication();
            let Some((_, epoch)) = holder.filter(|(holder, _)| *holder == by) else {
                continue;
            };
            frames::pass(
                &mut passing,
                "frame.hop.origin",
                now,
                vec![
                    KeyValue::new("selvage.edge", from.to_string()),
                    KeyValue::new("selvage.owner", self.id.to_string()),
                    figure("selvage.epoch", epoch.0),
                    figure("selvage.batch.frames", batch),
                ],
            );
            self.hub.trace(&publication.stream, by, trace.seq, passing);
        }
    }

    /// Handles the frames of one publication in a batch. `arrivals` is empty, and lends its memory.
    fn frames_of(
        &mut self,
        id: u32,
        frames: &mut [v1::Frame],
        arrivals: &mut Vec<Arrival>,
        ingest_micros: u64,
    ) -> Result<(), LinkError> {
        let counters = self.hub.counters();
        let (count, bytes) = (frames.len() as u64, convert::payload_bytes(frames));
        counters.bytes_in.add(bytes as u64);
        let by = self.on_link(id);
        let Some(publication) = self.publications.get_mut(&id) else {
            // They were in flight when the publication ended.
            counters.frames_ignored.add(count);
            return Ok(());
        };
        if publication.owed.receive(bytes).is_err() {
            return Err(LinkError::LimitExceeded(format!(
                "the credit of publication {id}"
            )));
        }
        arrivals.reserve(frames.len());
        for frame in frames {
            // The stream reads the header of each payload.
            prefetch::array(frame.payload.as_ptr(), 1);
            arrivals.push(convert::arrival(std::mem::take(frame))?);
        }
        match self
            .hub
            .append(&publication.stream, by, arrivals.drain(..), ingest_micros)
        {
            Ok(taken) => {
                publication.frames_arrived(count, bytes);
                counters.frames_in.add(taken.frames);
                counters.frames_ignored.add(taken.duplicates);
                if let Some(bytes) = publication.owed.take_due() {
                    let (stream, now) = (&publication.stream, node::clock::now());
                    self.hub.return_credit(stream, by, bytes, now);
                }
            }
            Err(_) => {
                // Another publish replaced it. The hub has notified the edge.
                counters.frames_ignored.add(count);
                publication.ended(PublishEnd::Superseded);
                self.publications.remove(&id);
            }
        }
        Ok(())
    }

    fn subscribe(&mut self, subscribe: v1::Subscribe) -> Result<(), LinkError> {
        let id = subscribe.id;
        if self.subscriptions.contains_key(&id) {
            return Err(LinkError::OutOfOrder(format!(
                "Subscribe.id {id} is in use"
            )));
        }
        let key = match convert::key(subscribe.key, "Subscribe.key") {
            Ok(key) => key,
            Err(error) => {
                tracing::warn!(%error, "subscription refused");
                self.refuse_subscription(id);
                return Ok(());
            }
        };
        let parent = SpanPlace::parse(subscribe.traceparent.as_bytes());
        let mut phase = Phase::child("origin.subscribe", Kind::Server, parent);
        phase.show("selvage.stream.key", &key);
        phase.show("selvage.owner", &self.id);
        phase.set("selvage.resumed", subscribe.resume.is_some());
        if !self.make_room_for_subscription(&key) {
            self.refused.add(1);
            phase.fail("too many subscriptions of one link");
            self.refuse_subscription(id);
            return Ok(());
        }
        let request = SubscribeRequest {
            resume: subscribe.resume.map(Into::into),
            join: match (subscribe.past_ms, subscribe.join_ms) {
                (0, 0) => Cursor::join(),
                (0, join_ms) => Cursor::join_within(join_ms),
                (_, _) => Cursor::from_tail(),
            },
            past_ms: subscribe.past_ms.min(PAST_MS_MAX).into(),
            credit: subscribe.credit,
        };
        let by = self.on_link(id).into();
        match self
            .hub
            .subscribe(by, key.clone(), &request, self.outbox.clone())
        {
            Ok(stream) => {
                tracing::debug!(stream = %key, "subscribed");
                self.show_broadcast(&mut phase, &key);
                stream.lock().note_cut(&subscribe.last_cut);
                self.subscriptions.insert(id, Subscription { stream });
            }
            Err(Refusal { text, .. }) => {
                self.refused.add(1);
                phase.fail(text);
                self.refuse_subscription(id);
            }
        }
        Ok(())
    }

    /// Whether a subscription to `key` is allowed. At the limit, one to a published stream replaces
    /// one without a publisher, which the edge then repeats.
    fn make_room_for_subscription(&mut self, key: &StreamKey) -> bool {
        if self.subscriptions.len() < self.hub.limits().subscriptions_per_link {
            return true;
        }
        if !self.hub.has_publisher(key) {
            return false;
        }
        let mut all = self.subscriptions.iter();
        let Some((&waiting, _)) = all.find(|(_, it)| !self.hub.has_publisher(it.stream.key()))
        else {
            return false;
        };
        self.unsubscribe(waiting);
        self.refused.add(1);
        self.refuse_subscription(waiting);
        true
    }

    fn unsubscribe(&mut self, id: u32) {
        if let Some(subscription) = self.subscriptions.remove(&id) {
            self.hub
                .unsubscribe(&subscription.stream, self.on_link(id).into());
        }
    }

    fn refuse(&self, id: u32, reason: Reason, text: String) {
        self.send(to_edge::Body::Refused(v1::Refused {
            id,
            reason: reason.into(),
            text,
        }));
    }

    fn refuse_subscription(&self, id: u32) {
        let state = State::Refused.into();
        self.send(to_edge::Body::Source(v1::Source {
            id,
            state,
            ..v1::Source::default()
        }));
    }

    fn send(&self, body: to_edge::Body) {
        self.outbox.push(body);
    }

    const fn on_link(&self, id: u32) -> OnLink {
        OnLink {
            link: self.link,
            id,
        }
    }
}
