//! Streams: which ones the neighbours have, and which this member publishes and plays.
//!
//! A member that plays a stream passes it on. It announces the stream to its neighbours; each that wants
//! it, too, announces it back, and the two exchange fragments ([`stream`]).

mod casts;
mod info;
mod playback;
mod stream;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rtmfp::flow::Priority;

pub use self::info::StreamInfo;
use self::stream::{Act, Stream};
use super::posts::NotSent;
use super::{Event, FlowIn, InKind, Media, Member, OutKind, StreamKey};
use crate::limits::{FRAGMENT_MAX, OFFERS_MAX, STREAM_TICK, STREAMS_MAX, SWITCH_AFTER};
use crate::wire::media::{Announce, Control};
use crate::{PeerId, wire};

/// How a stream is passed on. The names are those of `NetStream`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamSettings {
    /// `multicastWindowDuration`: how long a missing fragment is waited for.
    pub window: Duration,
    /// `multicastRelayMarginDuration`: how long fragments are kept for others beyond the window.
    pub relay_margin: Duration,
    /// `multicastFetchPeriod`: how long a fragment may come by itself before it is requested.
    pub fetch: Duration,
    /// `multicastAvailabilityUpdatePeriod`: how often a neighbour is told what there is.
    pub update: Duration,
    /// `multicastAvailabilitySendToAll`: all neighbours are told, not one after the other.
    pub sends_to_all: bool,
    /// `multicastPushNeighborLimit`: new fragments are sent to one neighbour more than this, at most.
    pub push_limit: usize,
}

impl Default for StreamSettings {
    fn default() -> Self {
        Self {
            window: Duration::from_secs(8),
            relay_margin: Duration::from_secs(2),
            fetch: Duration::from_millis(2500),
            update: Duration::from_millis(100),
            sends_to_all: false,
            push_limit: 4,
        }
    }
}

/// A stream that a neighbour has, and this member does not want yet.
#[derive(Debug)]
struct Offer {
    peer: PeerId,
    announce: Announce,
    /// False if the group has a publish password and the announcement has none. Such an offer cannot begin a stream.
    is_admitted: bool,
}

/// A name that this member plays.
#[derive(Debug)]
struct Playing {
    settings: StreamSettings,
    /// The stream that is shown.
    current: Option<StreamKey>,
}

/// The streams of a group.
#[derive(Debug, Default)]
pub(super) struct Streams {
    streams: BTreeMap<StreamKey, Stream>,
    offers: BTreeMap<FlowIn, Offer>,
    playing: BTreeMap<String, Playing>,
    /// Names that were reported to the program.
    reported: BTreeSet<String>,
    /// Streams that have ended. Neighbours may still have them.
    ended: VecDeque<StreamKey>,
    tick_at: Option<Instant>,
}

impl Streams {
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.tick_at
    }

    /// A neighbour takes back an offer.
    pub(super) fn withdraw(&mut self, flow: FlowIn) {
        self.offers.remove(&flow);
    }

    fn published(&self, name: &str) -> Option<StreamKey> {
        let mut streams = self.streams.iter();
        streams
            .find(|(_, stream)| stream.is_published() && stream.name() == name)
            .map(|(key, _)| *key)
    }
}

impl Member {
    /// Publishes a stream.
    ///
    /// # Errors
    /// The groupspec does not allow it, the name is in use here, or there are too many streams.
    pub fn publish(
        &mut self,
        name: &str,
        settings: StreamSettings,
        now: Instant,
    ) -> Result<(), NotSent> {
        let casts = self.spec.casts_streams() && self.has_ip_multicast();
        // Without neighbours, a publisher that cannot send by IP multicast reaches nobody.
        if !self.spec.may_publish() || (self.is_without_peers() && !casts) {
            return Err(NotSent::Forbidden);
        }
        if self.streams.published(name).is_some() {
            return Err(NotSent::Repeated);
        }
        if name.len() > crate::limits::STREAM_NAME_MAX || self.streams.streams.len() >= STREAMS_MAX
        {
            return Err(NotSent::TooLong);
        }
        let mut key = [0; 32];
        for part in key.as_chunks_mut::<8>().0 {
            *part = self.dice.next().to_be_bytes();
        }
        let authorization = self.spec.specifier().publish_authorization.clone();
        let announce = Announce {
            name: name.to_owned(),
            key,
            sends_to_all: settings.sends_to_all,
            window: settings.window,
            update: settings.update,
            fetch: settings.fetch,
            authorization: authorization.map(Into::into),
        };
        let mut stream = Stream::publish(announce, settings, now);
        if casts {
            stream.begin_casts(now);
        }
        self.add_stream(stream, now);
        if casts {
            // It is known before its first fragment arrives.
            self.send_beacon(&key, now);
        }
        Ok(())
    }

    /// Sends a message of a published stream.
    ///
    /// # Errors
    /// No such stream is published, or the message has more than 245,504 bytes.
    pub fn send_media(&mut self, name: &str, media: &Media, now: Instant) -> Result<(), NotSent> {
        let key = self.streams.published(name).ok_or(NotSent::Forbidden)?;
        if media.payload.len() > 256 * FRAGMENT_MAX {
            return Err(NotSent::TooLong);
        }
        self.with_stream(&key, |stream, acts, _| stream.send(media, acts, now), now);
        Ok(())
    }

    /// Ends a published stream.
    pub fn unpublish(&mut self, name: &str, now: Instant) {
        if let Some(key) = self.streams.published(name) {
            self.with_stream(&key, |stream, acts, _| stream.end(acts), now);
        }
    }

    /// Plays a stream, now or when it is published.
    pub fn play(&mut self, name: &str, settings: StreamSettings, now: Instant) {
        let playing = Playing {
            settings,
            current: None,
        };
        self.streams.playing.insert(name.to_owned(), playing);
        let offers = self.streams.offers.iter();
        let offers = offers.filter(|(_, offer)| offer.is_admitted && offer.announce.name == name);
        self.take_offers(offers.map(|(flow, _)| *flow).collect(), now);
    }

    fn take_offers(&mut self, flows: Vec<FlowIn>, now: Instant) {
        for flow in flows {
            if let Some(offer) = self.streams.offers.remove(&flow) {
                self.take_offer(offer.peer, flow, offer.announce, now);
            }
        }
    }

    /// Stops playing a stream.
    pub fn stop(&mut self, name: &str) {
        self.streams.playing.remove(name);
        let of_it = self.streams.streams.iter();
        let of_it = of_it.filter(|(_, it)| !it.is_published() && it.name() == name);
        for key in of_it.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.drop_stream(&key);
        }
    }

    /// The counters of a stream that is published or played (`multicastInfo`).
    #[must_use]
    pub fn stream_info(&self, name: &str) -> Option<StreamInfo> {
        let playing = self.streams.playing.get(name);
        let current = playing.and_then(|playing| playing.current);
        let mut streams = self.streams.streams.values();
        let stream = match current {
            Some(key) => self.streams.streams.get(&key),
            // It stays for a while after its end.
            None => streams.find(|stream| stream.name() == name),
        }?;
        Some(stream.info())
    }

    pub(super) fn handle_media_control(
        &mut self,
        (peer, flow, stream): (PeerId, FlowIn, Option<StreamKey>),
        message: &Bytes,
        now: Instant,
    ) {
        match (Control::parse(message), stream) {
            (Some(Control::Announce(announce)), None) => {
                self.handle_announce(peer, flow, announce, now);
            }
            // A repetition.
            (Some(Control::Announce(_)) | None, _) => {}
            (Some(control), Some(key)) => {
                let act = |stream: &mut Stream, acts: &mut Vec<Act>, _: &mut _| {
                    stream.handle_control(peer, &control, acts, now);
                };
                self.with_stream(&key, act, now);
            }
            (Some(_), None) => {}
        }
    }

    pub(super) fn handle_media(
        &mut self,
        peer: PeerId,
        key: &StreamKey,
        message: &Bytes,
        now: Instant,
    ) {
        let act = |stream: &mut Stream, acts: &mut Vec<Act>, _: &mut _| {
            stream.handle_fragment(peer, message, acts, now);
        };
        self.with_stream(key, act, now);
    }

    /// Tells a new neighbour which streams there are here.
    pub(super) fn offer_streams(&mut self, peer: PeerId, now: Instant) {
        for key in self.streams.streams.keys().copied().collect::<Vec<_>>() {
            self.announce_to(peer, &key, now);
        }
    }

    /// A neighbour does not want a stream.
    pub(super) fn refuse_stream(&mut self, peer: PeerId, key: &StreamKey) {
        if let Some(stream) = self.streams.streams.get_mut(key) {
            stream.refused(&peer);
        }
    }

    /// A neighbour does not want fragments of a stream.
    pub(super) fn close_media(&mut self, peer: PeerId, key: &StreamKey) {
        if let Some(stream) = self.streams.streams.get_mut(key) {
            stream.close_media(&peer);
        }
    }

    /// A neighbour has a stream no longer.
    pub(super) fn leave_stream(&mut self, peer: PeerId, key: &StreamKey) {
        if let Some(stream) = self.streams.streams.get_mut(key) {
            stream.leave(&peer);
        }
    }

    /// A neighbour is gone.
    pub(super) fn leave_streams(&mut self, peer: &PeerId) {
        self.streams.offers.retain(|_, offer| offer.peer != *peer);
        for stream in self.streams.streams.values_mut() {
            stream.leave(peer);
        }
    }

    pub(super) fn tend_streams(&mut self, now: Instant) {
        if self.streams.tick_at.is_none_or(|at| at > now) {
            return;
        }
        self.choose_streams(now);
        for key in self.streams.streams.keys().copied().collect::<Vec<_>>() {
            let tick = |stream: &mut Stream, acts: &mut Vec<Act>, dice: &mut _| {
                stream.tick(acts, dice, now);
            };
            self.with_stream(&key, tick, now);
            if self
                .streams
                .streams
                .get(&key)
                .is_some_and(|it| it.is_over(now))
            {
                self.drop_stream(&key);
            }
        }
        let goes_on = !self.streams.streams.is_empty();
        self.streams.tick_at = goes_on.then_some(now + STREAM_TICK);
    }

    fn handle_announce(&mut self, peer: PeerId, flow: FlowIn, announce: Announce, now: Instant) {
        let of_peer = self.streams.offers.values();
        let of_peer = of_peer.filter(|offer| offer.peer == peer).count();
        let is_admitted = of_peer < OFFERS_MAX && self.is_admitted(&announce);
        // Members of other vendors are never sent the publish password. They answer an announcement without it, and may
        // exchange any stream that a holder of the password has announced here.
        let may_follow = of_peer < OFFERS_MAX
            && self.spec.specifier().multicast
            && announce.authorization.is_none()
            && !self.streams.ended.contains(&announce.key);
        if !is_admitted && !may_follow {
            self.flows_in.remove(&flow);
            self.outputs.push_back(super::Output::Reject(flow));
            return;
        }
        let is_known = self.streams.streams.contains_key(&announce.key);
        let is_wanted = is_admitted
            && self.streams.playing.contains_key(&announce.name)
            && self.streams.streams.len() < STREAMS_MAX;
        if is_known || is_wanted {
            self.take_offer(peer, flow, announce, now);
        } else {
            // The flow stays open: this member may play the stream later.
            let offer = Offer {
                peer,
                announce,
                is_admitted,
            };
            self.streams.offers.insert(flow, offer);
        }
    }

    /// Whether a stream may be published in this group and goes on. If so, the program is told of it.
    fn is_admitted(&mut self, announce: &Announce) -> bool {
        let needed = self.spec.specifier().publish_password.as_ref();
        let given = announce.authorization.as_deref().unwrap_or_default();
        if !self.spec.specifier().multicast
            || needed.is_some_and(|password| !password.is(given))
            || self.streams.ended.contains(&announce.key)
        {
            return false;
        }
        if self.streams.reported.len() < OFFERS_MAX
            && self.streams.reported.insert(announce.name.clone())
        {
            self.event(Event::StreamPublished(announce.name.clone()));
        }
        true
    }

    /// Exchanges a stream with a neighbour that has announced it.
    fn take_offer(&mut self, peer: PeerId, flow: FlowIn, announce: Announce, now: Instant) {
        let key = announce.key;
        self.begin_to_play(announce, now);
        if let Some((_, kind)) = self.flows_in.get_mut(&flow) {
            *kind = InKind::MediaControl(Some(key));
        }
        if let Some(stream) = self.streams.streams.get_mut(&key) {
            stream.joined(peer, flow, now);
        }
        self.announce_to(peer, &key, now);
    }

    /// Plays a stream, unless it is known.
    fn begin_to_play(&mut self, announce: Announce, now: Instant) {
        if self.streams.streams.contains_key(&announce.key) {
            return;
        }
        let playing = self.streams.playing.get(&announce.name);
        let settings = playing.map(|playing| playing.settings).unwrap_or_default();
        let follows = playing.is_some_and(|playing| playing.current.is_some());
        let mut stream = Stream::play(announce, settings, now);
        if follows {
            stream.set_follows();
        }
        if self.is_without_peers() {
            stream.set_irreparable();
        }
        self.add_stream(stream, now);
    }

    fn add_stream(&mut self, stream: Stream, now: Instant) {
        let key = stream.key();
        let name = stream.name().to_owned();
        self.streams.streams.insert(key, stream);
        self.streams.tick_at.get_or_insert(now + STREAM_TICK);
        if let Some(playing) = self.streams.playing.get_mut(&name)
            && playing.current.is_none()
        {
            playing.current = Some(key);
        }
        for peer in self.neighbors().collect::<Vec<_>>() {
            self.announce_to(peer, &key, now);
        }
        let offers = self.streams.offers.iter();
        let early = offers.filter(|(_, offer)| !offer.is_admitted && offer.announce.key == key);
        self.take_offers(early.map(|(flow, _)| *flow).collect(), now);
    }

    /// Announces a stream to a neighbour, unless that was done.
    fn announce_to(&mut self, peer: PeerId, key: &StreamKey, now: Instant) {
        let link = self.links.get(&peer);
        let Some((greeted, is_own)) = link.and_then(|link| Some((link.greeted?, link.is_own)))
        else {
            return;
        };
        let stream = self.streams.streams.get(key);
        let Some(stream) = stream.filter(|it| !it.is_announced(&peer) && !it.is_ending()) else {
            return;
        };
        let announce = stream.announcement(is_own);
        let kind = OutKind::MediaControl(*key);
        let flow = self.open(peer, kind, wire::MEDIA_CONTROL, Some(greeted));
        self.write(flow, announce.encode(), Priority::Control, None);
        if let Some(stream) = self.streams.streams.get_mut(key) {
            stream.announced(peer, flow, now);
        }
    }

    fn drop_stream(&mut self, key: &StreamKey) {
        let Some(stream) = self.streams.streams.remove(key) else {
            return;
        };
        if stream.is_ending() {
            self.streams.ended.push_back(*key);
            if self.streams.ended.len() > STREAMS_MAX {
                self.streams.ended.pop_front();
            }
        }
        for (out, theirs) in stream.flows() {
            out.into_iter().for_each(|flow| self.close(flow));
            if let Some(flow) = theirs {
                self.flows_in.remove(&flow);
                self.outputs.push_back(super::Output::Reject(flow));
            }
        }
        if let Some(playing) = self.streams.playing.get_mut(stream.name())
            && playing.current == Some(*key)
        {
            playing.current = None;
        }
    }

    /// Chooses among streams with the same name: the one that is shown, until it ends or stalls and another
    /// goes on.
    fn choose_streams(&mut self, now: Instant) {
        let mut resets = Vec::new();
        let streams = &mut self.streams.streams;
        for (name, playing) in &mut self.streams.playing {
            let current = playing.current.and_then(|key| streams.get(&key));
            if current.is_some_and(|stream| !stream.is_silent(now, SWITCH_AFTER)) {
                continue;
            }
            let others = streams
                .values()
                .filter(|it| it.name() == name && !it.is_published());
            let live = others.filter(|it| !it.is_silent(now, SWITCH_AFTER));
            let newest = live.max_by_key(|stream| stream.begun());
            if let Some(key) = newest.map(Stream::key)
                && playing.current != Some(key)
            {
                let silent_since = current.map(Stream::active);
                if playing.current.is_some() {
                    resets.push(name.clone());
                }
                playing.current = Some(key);
                if let Some((since, stream)) = silent_since.zip(streams.get_mut(&key)) {
                    stream.replay(since);
                }
            }
        }
        for name in resets {
            self.event(Event::StreamReset(name));
        }
    }

    /// Calls a stream, and carries out what it wants.
    fn with_stream(
        &mut self,
        key: &StreamKey,
        call: impl FnOnce(&mut Stream, &mut Vec<Act>, &mut crate::dice::Dice),
        now: Instant,
    ) {
        let Some(stream) = self.streams.streams.get_mut(key) else {
            return;
        };
        let mut acts = Vec::new();
        call(stream, &mut acts, &mut self.dice);
        let name = stream.name().to_owned();
        let playing = self.streams.playing.get(&name);
        let is_shown = playing.is_some_and(|playing| playing.current == Some(*key));
        for act in acts {
            match act {
                Act::Control(peer, control) => {
                    let stream = self.streams.streams.get(key);
                    if let Some(flow) = stream.and_then(|stream| stream.control_to(&peer)) {
                        self.write(flow, control.encode(), Priority::Control, None);
                    }
                }
                Act::Fragment(peer, message, priority) => {
                    self.send_fragment(peer, key, message, priority, now);
                }
                Act::Cast(fragment) => self.cast_fragment(key, fragment, now),
                Act::Beacon => self.send_beacon(key, now),
                Act::Media(media) if is_shown => {
                    let name = name.clone();
                    self.event(Event::Media { name, media });
                }
                Act::Ended => {
                    self.streams.reported.remove(&name);
                    self.event(Event::StreamUnpublished(name.clone()));
                    if is_shown {
                        self.event(Event::StreamEnded(name.clone()));
                    }
                }
                Act::Media(_) => {}
            }
        }
    }

    fn send_fragment(
        &mut self,
        peer: PeerId,
        key: &StreamKey,
        message: Bytes,
        priority: Priority,
        now: Instant,
    ) {
        let Some(stream) = self.streams.streams.get(key) else {
            return;
        };
        let deadline = Some(now + stream.fragment_life());
        let flow = match stream.media_to(&peer) {
            (Some(flow), _) => flow,
            (None, Some(theirs)) => {
                let flow = self.open(peer, OutKind::Media(*key), wire::MEDIA, Some(theirs));
                if let Some(stream) = self.streams.streams.get_mut(key) {
                    stream.open_media(&peer, flow);
                }
                flow
            }
            (None, None) => return,
        };
        self.write(flow, message, priority, deadline);
    }
}
