//! The messages on a link: commands leave in batches of what is ready, and what the origin sends goes
//! to the stream or publisher that it concerns.

use std::collections::HashMap;
use std::sync::Arc;

use fabric::limits::BATCH_TRACES_MAX;
use fabric::v1::{self, to_edge, to_origin};
use futures_util::TryStreamExt as _;
use model::{EdgeId, Epoch, OriginId, Position};
use node::failure::Failure;
use node::moderation;
use node::telemetry::frames::wall_micros;
use node::telemetry::{Kind, Phase, SpanPlace};
use parking_lot::Mutex;
use relay::limits::PAST_MS;
use relay::publisher::Grant;
use relay::{LinkId, Parting, PublicationId, Reach, Vacancy};
use tokio::sync::mpsc;

use super::subscription::{Debt, Subscription, deliver};
use super::{
    COMMAND_BATCH, Command, Count, LinkEvent, LinkHandle, PublishEvent, Receivers, Uplink, reason,
};
use crate::origins::Origins;
use edge_observe::trace::{DeliverySpan, SentSample};

/// What the numbers on this link stand for.
#[derive(Default)]
pub(super) struct Routes {
    pub(super) publications: HashMap<u32, PublicationId>,
    pub(super) subscriptions: HashMap<u32, Subscription>,
    /// Spans of requests without a response.
    requests: HashMap<u32, Phase>,
}

impl Routes {
    fn begin_request(&mut self, id: u32, phase: Phase) {
        if phase.is_wanted() {
            self.requests.insert(id, phase);
        }
    }
}

impl Drop for Routes {
    fn drop(&mut self) {
        for phase in self.requests.values_mut() {
            phase.fail("the link broke");
        }
    }
}

/// The two nodes of a link.
pub(super) struct Ends {
    pub(super) edge: EdgeId,
    pub(super) origin: OriginId,
    pub(super) address: node::link::Address,
    /// They are in one process, so payloads arrive in the memory of a backlog.
    pub(super) is_direct: bool,
}

/// Frames that leave in one message.
#[derive(Default)]
struct Batch {
    frames: v1::Frames,
    bytes: usize,
    traced: Vec<SentSample>,
}

impl Batch {
    fn is_full(&self) -> bool {
        self.bytes >= fabric::BATCH_BYTES || self.frames.frames.len() >= fabric::BATCH_FRAMES_MAX
    }

    /// Sends the batch. `waiting` commands are queued behind it.
    async fn send(
        &mut self,
        out: &mpsc::Sender<v1::ToOrigin>,
        origin: &OriginId,
        waiting: usize,
    ) -> Result<(), Failure> {
        if self.frames.frames.is_empty() {
            return Ok(());
        }
        let permit = out.reserve().await?;
        let Self {
            mut frames, traced, ..
        } = std::mem::take(self);
        if !traced.is_empty() {
            let now = wall_micros();
            let traced = traced.into_iter().take(BATCH_TRACES_MAX);
            frames.traces.extend(traced.map(|frame| {
                let passing = frame.sample.send(now, origin, waiting);
                v1::FrameTrace {
                    id: frame.id,
                    seq: frame.seq,
                    traceparent: passing.parent.text(),
                    read_micros: passing.read_micros,
                    until_micros: passing.until_micros,
                }
            }));
        }
        permit.send(v1::ToOrigin {
            body: Some(to_origin::Body::Frames(frames)),
        });
        Ok(())
    }
}

/// Sends commands, and joins the frames that are ready into one message.
pub(super) async fn write(
    inbox: &mut mpsc::UnboundedReceiver<Command>,
    out: &mpsc::Sender<v1::ToOrigin>,
    routes: &Mutex<Routes>,
    link: &LinkHandle,
    ends: &Ends,
) -> Result<(), Failure> {
    let mut ready = Vec::with_capacity(COMMAND_BATCH);
    loop {
        if inbox.recv_many(&mut ready, COMMAND_BATCH).await == 0 {
            return Ok(());
        }
        let mut batch = Batch::default();
        let mut left = ready.len();
        for command in ready.drain(..) {
            left -= 1;
            match command {
                Command::Frames {
                    mut frames,
                    ingest_micros,
                    mut traced,
                } => {
                    if batch.frames.ingest_micros == 0 {
                        batch.frames.ingest_micros = ingest_micros;
                    }
                    if batch.frames.frames.is_empty() {
                        // The other commands have about as many frames each.
                        let expected = frames.len() * (left + 1);
                        batch
                            .frames
                            .frames
                            .reserve(expected.min(fabric::BATCH_FRAMES_MAX));
                    }
                    moderation::count(frames.len());
                    batch.bytes += fabric::convert::payload_bytes(&frames);
                    batch.frames.frames.append(&mut frames);
                    batch.traced.append(&mut traced);
                    if batch.is_full() {
                        batch.send(out, &ends.origin, left + inbox.len()).await?;
                    }
                }
                Command::Tail(messages) => {
                    for message in messages {
                        let body = Some(to_origin::Body::Tail(message));
                        out.send(v1::ToOrigin { body }).await?;
                    }
                }
                other @ (Command::Publish { .. }
                | Command::Unpublish { .. }
                | Command::Subscribe { .. }
                | Command::Unsubscribe { .. }
                | Command::Credit(_)
                | Command::Count(_)
                | Command::Use) => {
                    // Commands keep their order with frames.
                    batch.send(out, &ends.origin, left + inbox.len()).await?;
                    let body = control(other, routes, link, ends);
                    out.send(v1::ToOrigin { body }).await?;
                }
            }
        }
        batch.send(out, &ends.origin, inbox.len()).await?;
    }
}

/// A command in wire form, or `None` if it has frames. Registers what its number stands for.
fn control(
    command: Command,
    routes: &Mutex<Routes>,
    link: &LinkHandle,
    ends: &Ends,
) -> Option<to_origin::Body> {
    Some(match command {
        Command::Publish {
            id,
            publication,
            key,
            resume,
            completes,
            began,
            follows,
            record,
            is_fallback,
            phase,
        } => {
            let traceparent = phase.traceparent();
            let mut routes = routes.lock();
            routes.publications.insert(id, publication);
            routes.begin_request(id, phase);
            to_origin::Body::Publish(v1::Publish {
                id,
                key: Some((&key).into()),
                resume: Some(v1::Resume {
                    epoch: resume.0.0,
                    next: resume.1,
                }),
                traceparent,
                began: began.0,
                follows: follows.map_or_else(String::new, |place| place.text()),
                completes: completes.unwrap_or_default().0,
                requested: fabric::convert::record(record).into(),
                counts: true,
                is_fallback,
            })
        }
        Command::Unpublish { id, how } => {
            let mut routes = routes.lock();
            routes.publications.remove(&id);
            routes.requests.remove(&id);
            to_origin::Body::Unpublish(v1::Unpublish {
                id,
                moved: how == Parting::Moved,
                lost: how == Parting::Lost,
            })
        }
        Command::Subscribe {
            id,
            stream,
            join,
            phase,
        } => {
            let traceparent = phase.traceparent();
            stream.share_payloads(ends.is_direct);
            let (resume, last_cut) = (stream.resume(), stream.last_cut());
            let key = Some(stream.key().into());
            let past_ms = match stream.reach() {
                Reach::Live => 0,
                Reach::Past => PAST_MS,
            };
            let subscription = Subscription {
                stream,
                span: phase.sampled(),
                epoch: Epoch::default(),
                debt: Arc::new(Debt::new(id, link.clone())),
            };
            let mut routes = routes.lock();
            routes.subscriptions.insert(id, subscription);
            routes.begin_request(id, phase);
            to_origin::Body::Subscribe(v1::Subscribe {
                id,
                key,
                credit: fabric::LINK_CREDIT,
                resume: resume.map(|at| v1::Resume {
                    epoch: at.epoch.0,
                    next: at.seq.saturating_add(1),
                }),
                traceparent,
                // 0 would leave the choice to the origin.
                join_ms: u32::try_from(join.as_millis()).unwrap_or(u32::MAX).max(1),
                past_ms,
                last_cut,
            })
        }
        Command::Unsubscribe { id } => {
            let mut routes = routes.lock();
            routes.subscriptions.remove(&id);
            routes.requests.remove(&id);
            to_origin::Body::Unsubscribe(v1::Unsubscribe { id })
        }
        Command::Credit(credit) => to_origin::Body::Credit(credit),
        Command::Count(count) => to_origin::Body::Count(count),
        Command::Use => to_origin::Body::Load(v1::Load::default()),
        Command::Frames { .. } | Command::Tail(_) => return None,
    })
}

/// Passes on what the origin sends.
pub(super) async fn read(
    incoming: &mut super::Incoming,
    routes: &Mutex<Routes>,
    link: &LinkHandle,
    ends: &Ends,
    receivers: &Receivers,
    origins: &Origins,
) -> Result<(), Failure> {
    let tell_publisher = |id, event| {
        let publication = routes.lock().publications.get(&id).copied();
        if let Some(publication) = publication {
            let publishers = &receivers.publishers;
            publishers.send_to(publication.0, (publication, event));
        }
    };
    while let Some(message) = incoming.try_next().await? {
        let event = match message.body {
            Some(to_edge::Body::Frames(frames)) => {
                deliver(frames, &routes.lock(), ends)?;
                None
            }
            Some(to_edge::Body::Credit(v1::Credit { id, bytes, .. })) => {
                let link = link.id();
                tell_publisher(id, PublishEvent::Credit { link, bytes });
                None
            }
            Some(to_edge::Body::Demand(wire)) => {
                // In a cluster, viewers get only frames that an origin has.
                let local = wire.only_subscription.filter(|_| wire.is_only_origin);
                let local =
                    local.and_then(|id| Some(routes.lock().subscriptions.get(&id)?.stream.clone()));
                tell_publisher(wire.id, PublishEvent::Demand(link.id(), wire.into(), local));
                None
            }
            Some(to_edge::Body::Count(asked)) => {
                let count = Count::new(link.clone(), asked);
                tell_publisher(asked.id, PublishEvent::Count(count));
                None
            }
            Some(to_edge::Body::Recorded(recorded)) => handle_recorded(recorded, routes, link.id()),
            Some(to_edge::Body::Store(v1::Store { is_writable })) => Some(LinkEvent::Store {
                link: link.id(),
                is_writable,
            }),
            Some(to_edge::Body::SegmentRefused(refused)) => {
                let publication = routes.lock().publications.get(&refused.id).copied();
                let link = link.id();
                publication.map(|publication| LinkEvent::SegmentRefused { link, publication })
            }
            Some(to_edge::Body::TailAnswer(v1::TailAnswer { id, is_stored })) => {
                let at = relay::OnLink {
                    link: link.id(),
                    id,
                };
                Some(LinkEvent::TailAnswer { at, is_stored })
            }
            Some(to_edge::Body::Granted(granted)) => handle_grant(granted, routes, link, receivers),
            Some(to_edge::Body::Refused(refused)) => handle_refusal(refused, routes, link.id()),
            Some(to_edge::Body::Ended(ended)) => {
                let publication = routes.lock().publications.remove(&ended.id);
                publication.map(|publication| LinkEvent::Ended {
                    link: link.id(),
                    id: ended.id,
                    publication,
                    reason: reason(ended.reason()),
                })
            }
            Some(to_edge::Body::Source(source)) => {
                handle_source(&source, routes, link.id(), &ends.origin)
            }
            Some(to_edge::Body::Draining(v1::Draining {})) => {
                Some(LinkEvent::Draining { link: link.id() })
            }
            Some(to_edge::Body::Members(members)) => {
                origins.handle_members(&ends.address, &ends.origin, &members)?;
                None
            }
            // A second greeting, or a message of a newer origin, which does not depend on it.
            Some(to_edge::Body::Welcome(_)) | None => None,
        };
        if let Some(event) = event {
            receivers.events.send(event)?;
        }
    }
    Ok(())
}

/// The origin carries a publish. The publisher learns of it first.
fn handle_grant(
    granted: v1::Granted,
    routes: &Mutex<Routes>,
    link: &LinkHandle,
    receivers: &Receivers,
) -> Option<LinkEvent> {
    let v1::Granted {
        id,
        epoch,
        next,
        credit,
        traceparent,
        last_cut,
        completes,
    } = granted;
    let (publication, request) = {
        let mut routes = routes.lock();
        let request = routes.requests.remove(&id);
        (routes.publications.get(&id).copied(), request)
    };
    if let Some(mut request) = request {
        request.count("selvage.epoch", epoch);
        request.count("selvage.frame.next", next);
    }
    let publication = publication?;
    let grant = Grant {
        epoch: Epoch(epoch),
        completes: (completes != 0).then_some(Epoch(completes)),
        next,
        credit,
    };
    let granted = PublishEvent::Granted(Uplink::new(link.clone(), id), grant, last_cut);
    let publishers = &receivers.publishers;
    publishers.send_to(publication.0, (publication, granted));
    Some(LinkEvent::Granted {
        link: link.id(),
        id,
        publication,
        span: SpanPlace::parse(traceparent.as_bytes()),
    })
}

fn handle_recorded(
    recorded: v1::Recorded,
    routes: &Mutex<Routes>,
    link: LinkId,
) -> Option<LinkEvent> {
    let state = match recorded.state() {
        v1::recorded::State::Recording => relay::Recording::On,
        v1::recorded::State::Off => relay::Recording::Off,
        v1::recorded::State::Full => relay::Recording::Full,
        v1::recorded::State::Failed => relay::Recording::Failed,
        v1::recorded::State::Unspecified => return None,
    };
    let id = recorded.id;
    Some(LinkEvent::Recording {
        at: relay::OnLink { link, id },
        publication: *routes.lock().publications.get(&id)?,
        state,
    })
}

fn handle_refusal(refused: v1::Refused, routes: &Mutex<Routes>, link: LinkId) -> Option<LinkEvent> {
    let wire = refused.reason();
    let mut routes = routes.lock();
    if let Some(mut request) = routes.requests.remove(&refused.id) {
        request.set("error.type", wire.as_str_name());
        request.fail(refused.text);
    }
    let publication = routes.publications.remove(&refused.id)?;
    Some(LinkEvent::Refused {
        link,
        id: refused.id,
        publication,
        reason: reason(wire),
    })
}

/// The publisher of a subscribed stream came or left.
fn handle_source(
    source: &v1::Source,
    routes: &Mutex<Routes>,
    link: LinkId,
    origin: &OriginId,
) -> Option<LinkEvent> {
    let mut routes = routes.lock();
    if let Some(mut request) = routes.requests.remove(&source.id) {
        request.set("selvage.source.state", source.state().as_str_name());
    }
    let subscription = routes.subscriptions.get_mut(&source.id)?;
    let how = match source.state() {
        v1::source::State::Published => {
            subscription.epoch = Epoch(source.epoch);
            let publish = SpanPlace::parse(source.traceparent.as_bytes());
            let notice = notice(source, publish, subscription, origin);
            let stream = &subscription.stream;
            if source.granted > source.epoch {
                stream.handle_completion(subscription.epoch, Epoch(source.granted));
            }
            stream.handle_published(subscription.epoch, publish, notice);
            stream.handle_behind(Position {
                epoch: subscription.epoch,
                seq: source.frames,
            });
            return Some(LinkEvent::Published {
                link,
                subscription: stream.id(),
                epoch: subscription.epoch,
            });
        }
        v1::source::State::Waiting => Vacancy::Waiting,
        v1::source::State::Unpublished if source.lost => Vacancy::Lost,
        v1::source::State::Unpublished => Vacancy::Unpublished,
        v1::source::State::Moved => Vacancy::Moved,
        v1::source::State::Refused => Vacancy::Refused,
        v1::source::State::Unspecified => return None,
    };
    let (subscription, epoch) = (subscription.stream.id(), subscription.epoch);
    if how == Vacancy::Refused {
        routes.subscriptions.remove(&source.id);
    }
    Some(LinkEvent::Vacant {
        link,
        subscription,
        epoch,
        how,
    })
}

/// The span of a publish reaching the viewers of this edge.
fn notice(
    source: &v1::Source,
    publish: Option<SpanPlace>,
    subscription: &Subscription,
    owner: &OriginId,
) -> Option<Arc<DeliverySpan>> {
    let mut phase = Phase::linked(
        "stream.notify",
        Kind::Consumer,
        publish,
        subscription.span.as_slice(),
    );
    phase.show("selvage.stream.key", subscription.stream.key());
    phase.count("selvage.epoch", source.epoch);
    phase.show("selvage.owner", owner);
    let resumed = subscription.stream.resume().is_some();
    phase.set("selvage.resumed", resumed);
    DeliverySpan::new(phase, "selvage.viewers")
}
