//! Encoders: clients that publish, and publish again when their connection ends.

use std::time::Duration;

use bytes::Bytes;
use model::{Class, FourCc, Frame, Kind, MediaTime, Slot, StreamKey};
use relay::placement::Request;
use relay::publisher::Cause;
use relay::{Parting, Priority, PublicationId, Reason};

use super::viewers::picture;
use super::{BroadcastSimulation, Event, Outcome, PICTURE};
use crate::dice::Dice;

/// Pictures from key frame to key frame: about a second.
const GROUP: u64 = 12;

/// How long an edge needs to detect a dead connection by itself. Another client must get the name
/// long before.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);

/// The same for a publisher with a token. A standby causes one challenge, when it claims the name. If
/// the publisher dies later, the standby waits until the edge detects it.
const TIMEOUT_WITH_STANDBY: Duration = Duration::from_secs(3);

pub(super) struct Encoder {
    key: StreamKey,
    /// Encoders with the same token stand by for each other. An empty one has no meaning.
    token: Bytes,
    address: [u8; 4],
    /// The edge of its publish.
    pub(super) at: Option<(usize, PublicationId)>,
    pub(super) priority: Option<Priority>,
    /// Whether the encoder stays connected but sends no video frames.
    pub(super) is_stalled: bool,
    /// Pictures of this publish.
    pictures: u64,
    /// It does not publish again.
    pub(super) is_over: bool,
}

impl Encoder {
    /// One of the sources of a stream. All have the same token, or none has one.
    pub(super) fn source(key: StreamKey, token: Bytes, priority: Option<Priority>) -> Self {
        let address = [10, 0, 1, priority.map_or(0, Priority::get)];
        Self {
            key,
            token,
            address,
            at: None,
            priority,
            is_stalled: false,
            pictures: 0,
            is_over: false,
        }
    }
}

/// Encoders of these streams. Some have a spare, or a competitor without the token.
pub(super) fn of(streams: &[StreamKey], dice: &mut Dice) -> Vec<Encoder> {
    let mut encoders = Vec::new();
    for key in streams {
        for _ in 0..1 + usize::from(dice.in_thousand(300)) {
            let token: &[u8] = if dice.in_thousand(700) { b"token" } else { b"" };
            encoders.push(Encoder {
                key: key.clone(),
                token: Bytes::from_static(token),
                address: [10, 0, 0, encoders.len() as u8],
                at: None,
                priority: None,
                is_stalled: false,
                pictures: 0,
                is_over: false,
            });
        }
    }
    encoders
}

impl BroadcastSimulation {
    pub(super) fn connect(&mut self, place: usize) -> Outcome {
        let encoder = &self.encoders[place];
        if encoder.is_over || encoder.at.is_some() {
            return Ok(());
        }
        let request = Request {
            key: encoder.key.clone(),
            token: encoder.token.clone(),
            client: encoder.address.into(),
            span: None,
            record: None,
            priority: encoder.priority,
            must_wait: false,
        };
        let edge = self.dice.below(self.edges.len());
        let publication = PublicationId(self.number());
        self.note(format_args!(
            "encoder {place} publishes {} at e{edge} as {publication:?}",
            request.key
        ));
        self.encoders[place].at = Some((edge, publication));
        self.encoders[place].pictures = 0;
        let now = self.instant();
        self.edges[edge].publish(publication, request, now);
        self.drain(edge)
    }

    /// An encoder sends a picture if its edge reads.
    pub(super) fn picture(&mut self, place: usize) -> Outcome {
        self.at(PICTURE, Event::Picture(place));
        let (now, micros) = (self.instant(), self.now.as_micros() as u64);
        let encoder = &mut self.encoders[place];
        let Some((edge, publication)) = encoder.at else {
            return Ok(());
        };
        let Some(client) = self.edges[edge].clients.get_mut(&publication) else {
            return Ok(());
        };
        if encoder.is_stalled || !client.is_accepted || !client.publisher.wants_frames() {
            return Ok(());
        }
        client.publisher.handle_traffic(now);
        let number = encoder.pictures;
        encoder.pictures += 1;
        let frame = |class, payload| Frame {
            kind: Kind::Video,
            class,
            codec: FourCc(*b"avc1"),
            slot: Slot(0),
            time: MediaTime(number * PICTURE.as_millis() as u64),
            payload,
        };
        if number == 0 {
            let config = Bytes::from_static(&[0x17, 0, 0, 0, 0]);
            client.publisher.push(frame(Class::Config, config), micros);
        }
        let class = if number.is_multiple_of(GROUP) {
            client
                .publisher
                .push(frame(Class::Cut, Bytes::new()), micros);
            Class::Key
        } else {
            Class::Delta
        };
        let payload = picture(publication, number, class);
        client.publisher.push(frame(class, payload), micros);
        client.publisher.send(now);
        self.drain(edge)
    }

    /// The connection of an encoder ends, and its edge detects it at once.
    pub(super) fn disconnect(&mut self, place: usize, how: Parting) -> Outcome {
        let Some((edge, publication)) = self.encoders[place].at.take() else {
            return Ok(());
        };
        self.note(format_args!("{publication:?} leaves: {how:?}"));
        let now = self.instant();
        self.edges[edge].leave(publication, how, now);
        self.reconnect(place);
        self.drain(edge)
    }

    /// The connection of an encoder ends, and its edge receives nothing more.
    pub(super) fn fall_silent(&mut self, place: usize) {
        let Some((edge, publication)) = self.encoders[place].at.take() else {
            return;
        };
        self.note(format_args!("{publication:?} falls silent"));
        if let Some(client) = self.edges[edge].clients.get_mut(&publication) {
            client.is_dead = true;
        }
        // A dead connection on standby is never challenged, so only the edge can end it.
        let has_turns = self.encoders.iter().any(|it| it.priority.is_some());
        let timeout = if has_turns {
            TIMEOUT_WITH_STANDBY * 2
        } else if self.encoders[place].token.is_empty() {
            CLIENT_TIMEOUT
        } else {
            TIMEOUT_WITH_STANDBY
        };
        self.at(timeout, Event::ClientTimeout(edge, publication));
        self.reconnect(place);
    }

    /// A publish was refused, or is over. A publisher loses its name only to another encoder.
    pub(super) fn handle_over(
        &mut self,
        edge: usize,
        publication: PublicationId,
        cause: Cause,
    ) -> Outcome {
        let at = Some((edge, publication));
        let Some(place) = self.encoders.iter().position(|it| it.at == at) else {
            return Ok(());
        };
        let key = &self.encoders[place].key;
        let is_alone = self.encoders.iter().filter(|it| it.key == *key).count() == 1;
        if is_alone && cause == Cause::Decided(Reason::Superseded) {
            return Err(format!(
                "{publication:?} loses {key}, which no other encoder wants"
            ));
        }
        self.encoders[place].at = None;
        self.reconnect(place);
        Ok(())
    }

    fn reconnect(&mut self, place: usize) {
        let (least, most) = (Duration::from_millis(10), Duration::from_millis(1500));
        let pause = self.dice.between(least, most);
        self.at(pause, Event::Connect(place));
    }
}
