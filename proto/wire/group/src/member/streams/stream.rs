//! One stream: its fragments, and how they are exchanged with neighbours.
//!
//! * **Push.** Fragments belong to eight classes, by their number. A member asks one neighbour for each class,
//!   and gets every new fragment of it at once. From time to time it tries another neighbour; the faster one
//!   stays. So the paths from the publisher become short, and loops disappear.
//! * **Pull.** Neighbours tell each other what they have. What does not come by itself is requested.

mod casts;
mod sources;

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rtmfp::flow::Priority;

use self::casts::Casts;
use super::StreamSettings;
use super::info::StreamInfo;
use super::playback::Playback;
use crate::PeerId;
use crate::dice::Dice;
use crate::limits::{
    AHEAD_MAX, CAST_GRACE, FRAGMENT_MAX, GAP_GRACE, MISSING_MAX, PROBE, PULLS_MAX,
    STREAM_BYTES_MAX, STREAM_IDLE,
};
use crate::member::{FlowIn, FlowOut, Media, StreamKey};
use crate::wire::media::{Announce, Control, Fragment, Map};

/// Classes of fragments: the bits of a push mask.
const CLASSES: usize = 8;

fn class(id: u64) -> usize {
    usize::try_from(id % CLASSES as u64).unwrap_or_default()
}

/// What a stream wants.
#[derive(Debug)]
pub(super) enum Act {
    /// Send a message about the stream.
    Control(PeerId, Control),
    /// Send a fragment.
    Fragment(PeerId, Bytes, Priority),
    /// Send a fragment by IP multicast.
    Cast(Bytes),
    /// Tell all who listen of the stream.
    Beacon,
    /// A message is complete.
    Media(Media),
    /// The stream has ended.
    Ended,
}

/// A fragment that is kept.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) fragment: Fragment,
    /// As it is passed on.
    pub(super) wire: Bytes,
    pub(super) at: Instant,
}

#[derive(Debug, Default)]
struct Neighbour {
    /// Our flow for messages about the stream.
    control: Option<FlowOut>,
    /// The neighbour's; it has the stream.
    theirs: Option<FlowIn>,
    media: Option<FlowOut>,
    /// The neighbour does not want the stream.
    refused: bool,
    map: Map,
    /// The last fragment that its maps had, and when.
    shown: VecDeque<(Instant, u64)>,
    /// Classes that it gets from us, and that we get from it.
    pushed_to: u8,
    pushed_from: u8,
    /// The last fragment of which it was told.
    told: u64,
}

impl Neighbour {
    /// The last fragment that it has had for this long.
    fn had(&self, time: Duration, now: Instant) -> Option<u64> {
        let old = self.shown.iter().rev().find(|(at, _)| *at + time <= now);
        old.map(|(_, last)| *last)
    }
}

/// Where the fragments of one class come from.
#[derive(Clone, Copy, Debug)]
struct Class {
    source: Option<PeerId>,
    /// Another neighbour, which may be faster.
    probe: Option<PeerId>,
    /// The newest fragment that the source has sent.
    newest: u64,
    /// When the source sent something, or was chosen.
    active: Instant,
}

#[derive(Debug)]
struct Missing {
    since: Instant,
    asked: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Stream {
    announce: Announce,
    settings: StreamSettings,
    is_published: bool,
    /// It is not known yet whether the beginning is still available.
    is_fresh: bool,
    /// It may follow another one with its name, so all that there is of it matters.
    follows: bool,
    begun: Instant,
    fragments: BTreeMap<u64, Stored>,
    bytes: usize,
    neighbours: BTreeMap<PeerId, Neighbour>,
    /// Who gets new fragments, in the order in which they asked.
    subscribers: Vec<PeerId>,
    classes: [Class; CLASSES],
    missing: BTreeMap<u64, Missing>,
    playback: Playback,
    /// The number behind the last fragment, once it is known.
    end: Option<u64>,
    has_ended: bool,
    /// When a new fragment arrived.
    active: Instant,
    maps_at: Instant,
    probe_at: Instant,
    /// The neighbour that was told last what there is.
    told: Option<PeerId>,
    casts: Casts,
    info: StreamInfo,
}

impl Stream {
    pub(super) fn publish(announce: Announce, settings: StreamSettings, now: Instant) -> Self {
        let mut stream = Self::play(announce, settings, now);
        stream.is_published = true;
        stream
    }

    pub(super) fn play(announce: Announce, settings: StreamSettings, now: Instant) -> Self {
        let class = Class {
            source: None,
            probe: None,
            newest: 0,
            active: now,
        };
        Self {
            announce,
            settings,
            is_published: false,
            is_fresh: true,
            follows: false,
            begun: now,
            fragments: BTreeMap::new(),
            bytes: 0,
            neighbours: BTreeMap::new(),
            subscribers: Vec::new(),
            classes: [class; CLASSES],
            missing: BTreeMap::new(),
            playback: Playback::default(),
            end: None,
            has_ended: false,
            active: now,
            maps_at: now,
            probe_at: now + PROBE,
            told: None,
            casts: Casts::default(),
            info: StreamInfo::default(),
        }
    }

    /// Members play another stream with this name.
    pub(super) const fn set_follows(&mut self) {
        self.follows = true;
    }

    /// Plays again what has come since this time: another stream was shown.
    pub(super) fn replay(&mut self, since: Instant) {
        let first = if self.begun >= since {
            self.playback.first()
        } else {
            let mut later = self.fragments.iter().filter(|(_, it)| it.at >= since);
            later.next().map(|(id, _)| *id)
        };
        self.playback.restart();
        if let Some(first) = first {
            self.playback.begin(first);
        }
    }

    /// When a new fragment arrived.
    pub(super) const fn active(&self) -> Instant {
        self.active
    }

    pub(super) fn name(&self) -> &str {
        &self.announce.name
    }

    pub(super) const fn key(&self) -> StreamKey {
        self.announce.key
    }

    pub(super) const fn is_published(&self) -> bool {
        self.is_published
    }

    pub(super) const fn begun(&self) -> Instant {
        self.begun
    }

    pub(super) const fn info(&self) -> StreamInfo {
        self.info
    }

    /// Whether nothing new has arrived for this long, or the stream has ended.
    pub(super) fn is_silent(&self, now: Instant, time: Duration) -> bool {
        self.has_ended || self.active + time <= now
    }

    /// Whether it can be forgotten.
    pub(super) fn is_over(&self, now: Instant) -> bool {
        let kept = self.announce.window + self.settings.relay_margin;
        let idle = !self.is_published && self.active + STREAM_IDLE <= now;
        idle || (self.end.is_some() && self.active + kept <= now)
    }

    /// Whether its end is known. It is not announced any more.
    pub(super) const fn is_ending(&self) -> bool {
        self.end.is_some()
    }

    // ----- neighbours

    /// The announcement for a neighbour. Others than ours could not read all of it.
    pub(super) fn announcement(&self, is_own: bool) -> Announce {
        let mut announce = self.announce.clone();
        if !is_own {
            announce.authorization = None;
        }
        announce
    }

    pub(super) fn is_announced(&self, peer: &PeerId) -> bool {
        let neighbour = self.neighbours.get(peer);
        neighbour.is_some_and(|it| it.control.is_some() || (it.refused && it.theirs.is_none()))
    }

    pub(super) fn announced(&mut self, peer: PeerId, flow: FlowOut, now: Instant) {
        let neighbour = self.neighbours.entry(peer).or_default();
        neighbour.control = Some(flow);
        neighbour.refused = false;
        self.maps_at = self.maps_at.min(now);
    }

    /// A neighbour has announced the stream.
    pub(super) fn joined(&mut self, peer: PeerId, flow: FlowIn, now: Instant) {
        let neighbour = self.neighbours.entry(peer).or_default();
        neighbour.theirs = Some(flow);
        // It learns soon what there is.
        self.maps_at = self.maps_at.min(now);
    }

    /// A neighbour does not want the stream.
    pub(super) fn refused(&mut self, peer: &PeerId) {
        if let Some(neighbour) = self.neighbours.get_mut(peer) {
            (neighbour.control, neighbour.refused) = (None, true);
        }
    }

    pub(super) fn close_media(&mut self, peer: &PeerId) {
        if let Some(neighbour) = self.neighbours.get_mut(peer) {
            (neighbour.media, neighbour.pushed_to) = (None, 0);
        }
        self.subscribers.retain(|other| other != peer);
    }

    /// A neighbour is gone. What came from it is asked of others at the next tick.
    pub(super) fn leave(&mut self, peer: &PeerId) {
        self.neighbours.remove(peer);
        self.subscribers.retain(|other| other != peer);
        for class in &mut self.classes {
            if class.probe == Some(*peer) {
                class.probe = None;
            }
            if class.source == Some(*peer) {
                class.source = class.probe.take();
            }
        }
    }

    pub(super) fn control_to(&self, peer: &PeerId) -> Option<FlowOut> {
        self.neighbours.get(peer)?.control
    }

    /// Our flow of fragments to a neighbour, and the neighbour's flow that it responds to.
    pub(super) fn media_to(&self, peer: &PeerId) -> (Option<FlowOut>, Option<FlowIn>) {
        let neighbour = self.neighbours.get(peer);
        neighbour.map_or((None, None), |it| (it.media, it.theirs))
    }

    pub(super) fn open_media(&mut self, peer: &PeerId, flow: FlowOut) {
        if let Some(neighbour) = self.neighbours.get_mut(peer) {
            neighbour.media = Some(flow);
        }
    }

    /// All flows: ours, and those of neighbours.
    pub(super) fn flows(&self) -> impl Iterator<Item = (Vec<FlowOut>, Option<FlowIn>)> {
        self.neighbours.values().map(|neighbour| {
            let ours = neighbour.media.into_iter().chain(neighbour.control);
            (ours.collect(), neighbour.theirs)
        })
    }

    /// How long a fragment is worth sending: later it is requested from others.
    pub(super) const fn fragment_life(&self) -> Duration {
        self.announce.fetch
    }

    // ----- publishing

    pub(super) fn send(&mut self, media: &Media, acts: &mut Vec<Act>, now: Instant) {
        let mut left = media.payload.len().div_ceil(FRAGMENT_MAX).max(1);
        let mut payload = media.payload.clone();
        let mut head = Some((media.kind, media.time));
        while left > 0 {
            left -= 1;
            let fragment = Fragment {
                id: self.newest() + 1,
                head: head.take(),
                left: u8::try_from(left).unwrap_or(u8::MAX),
                payload: payload.split_to(payload.len().min(FRAGMENT_MAX)),
            };
            let wire = fragment.encode();
            if self.casts.is_sender() {
                acts.push(Act::Cast(wire.clone()));
            }
            self.store(fragment, wire, None, acts, now);
        }
        self.expire(now);
    }

    pub(super) fn end(&mut self, acts: &mut Vec<Act>) {
        let end = self.newest() + 1;
        self.is_published = false;
        self.finish(end, None, acts);
        self.has_ended = true;
        if self.casts.is_sender() {
            acts.push(Act::Beacon);
        }
        acts.push(Act::Ended);
    }

    // ----- messages

    pub(super) fn handle_control(
        &mut self,
        peer: PeerId,
        control: &Control,
        acts: &mut Vec<Act>,
        now: Instant,
    ) {
        let Some(neighbour) = self.neighbours.get_mut(&peer) else {
            return;
        };
        match control {
            Control::Map(map) => {
                if map.last <= neighbour.map.last {
                    return;
                }
                // Members that wait for a stream see its beginning.
                let is_fresh = std::mem::take(&mut self.is_fresh);
                if is_fresh && map.last <= FRESH_MAX && map.has(FIRST) {
                    self.playback.begin(FIRST);
                } else if is_fresh && self.follows {
                    self.playback.begin(map.oldest());
                } else if map.last <= FRESH_MAX {
                    // This neighbour may have lost the beginning, and others have it.
                    self.is_fresh = is_fresh;
                }
                neighbour.map = map.clone();
                neighbour.shown.push_back((now, map.last));
                if neighbour.shown.len() > SHOWN_MAX {
                    neighbour.shown.pop_front();
                }
            }
            Control::Push(mask) => {
                neighbour.pushed_to = *mask;
                if *mask == 0 {
                    self.subscribers.retain(|other| *other != peer);
                } else if !self.subscribers.contains(&peer) {
                    self.subscribers.push(peer);
                }
            }
            Control::Pull(id) => {
                if let Some(stored) = self.fragments.get(id) {
                    self.info.fragments_requested_by_peers += 1;
                    self.info.bytes_requested_by_peers += stored.wire.len() as u64;
                    acts.push(Act::Fragment(peer, stored.wire.clone(), Priority::Key));
                }
            }
            Control::End(end) => {
                if self.end.is_none() && !self.is_published && *end <= self.newest() + AHEAD_MAX {
                    self.finish(*end, Some(peer), acts);
                    self.play_on(acts, now);
                }
            }
            Control::Announce(_) => {}
        }
    }

    pub(super) fn handle_fragment(
        &mut self,
        peer: PeerId,
        message: &Bytes,
        acts: &mut Vec<Act>,
        now: Instant,
    ) {
        let Some(fragment) = Fragment::parse(message).filter(|_| !self.is_published) else {
            return;
        };
        let (id, len) = (fragment.id, message.len() as u64);
        let is_pulled = self.missing.get(&id).is_some_and(|it| it.asked.is_some());
        let is_new = !self.fragments.contains_key(&id);
        self.compare_sources(peer, id, is_new, acts, now);
        if !self.take(fragment, message, Some(peer), acts, now) {
            return;
        }
        let info = &mut self.info;
        if is_pulled {
            info.fragments_requested_from_peers += 1;
            info.bytes_requested_from_peers += len;
        } else {
            info.fragments_pushed_from_peers += 1;
            info.bytes_pushed_from_peers += len;
        }
    }

    /// Takes a fragment, whatever way it came. Returns whether it is new, and of use.
    fn take(
        &mut self,
        fragment: Fragment,
        message: &Bytes,
        from: Option<PeerId>,
        acts: &mut Vec<Act>,
        now: Instant,
    ) -> bool {
        let id = fragment.id;
        let oldest = self.fragments.keys().next().copied().unwrap_or_default();
        let is_passed = self.playback.next().is_some_and(|next| id < next) && id < oldest;
        // A single neighbour could otherwise make all others look late.
        let is_far = !self.fragments.is_empty() && id > self.newest() + AHEAD_MAX;
        if self.fragments.contains_key(&id) {
            self.info.fragments_repeated += 1;
            return false;
        }
        if is_passed || is_far || message.len() > FRAGMENT_MAX + 32 {
            return false;
        }
        self.missing.remove(&id);
        self.store(fragment, message.clone(), from, acts, now);
        self.play_on(acts, now);
        true
    }

    pub(super) fn tick(&mut self, acts: &mut Vec<Act>, dice: &mut Dice, now: Instant) {
        self.expire(now);
        if self.maps_at <= now {
            self.maps_at = now + self.announce.update.max(crate::limits::STREAM_TICK);
            self.send_maps(acts);
        }
        self.announce_by_cast(acts, now);
        if self.is_published || self.has_ended {
            return;
        }
        self.play_on(acts, now);
        self.pull(acts, dice, now);
        if self.comes_by_cast(now) {
            self.stop_pushes(acts);
            return;
        }
        self.choose_sources(acts, dice, now);
        if self.probe_at <= now {
            self.probe_at = now + PROBE;
            self.try_others(acts, dice);
        }
    }

    // ----- fragments

    fn newest(&self) -> u64 {
        self.fragments
            .keys()
            .next_back()
            .copied()
            .unwrap_or_default()
    }

    /// Keeps a fragment, and sends it to those who asked for all of its class.
    fn store(
        &mut self,
        fragment: Fragment,
        wire: Bytes,
        from: Option<PeerId>,
        acts: &mut Vec<Act>,
        now: Instant,
    ) {
        let (id, mut room) = (fragment.id, self.settings.push_limit + 1);
        let priority = match fragment.head {
            Some((8, _)) => Priority::Audio,
            _ => Priority::Key,
        };
        for peer in &self.subscribers {
            let Some(neighbour) = self.neighbours.get(peer) else {
                continue;
            };
            let wants = neighbour.pushed_to >> class(id) & 1 == 1;
            if room == 0 {
                break;
            }
            if wants && from != Some(*peer) && !neighbour.map.has(id) {
                room -= 1;
                self.info.fragments_pushed_to_peers += 1;
                self.info.bytes_pushed_to_peers += wire.len() as u64;
                acts.push(Act::Fragment(*peer, wire.clone(), priority));
            }
        }
        self.active = now;
        self.bytes += wire.len();
        let at = now;
        self.fragments.insert(id, Stored { fragment, wire, at });
    }

    /// Drops what is too old for everybody.
    fn expire(&mut self, now: Instant) {
        let kept = self.announce.window + self.settings.relay_margin;
        while let Some(first) = self.fragments.first_entry() {
            let is_old = first.get().at + kept <= now;
            if !is_old && self.bytes <= STREAM_BYTES_MAX {
                break;
            }
            self.bytes -= first.remove().wire.len();
        }
    }

    fn play_on(&mut self, acts: &mut Vec<Act>, now: Instant) {
        if self.waits_for_beginning(now) {
            return;
        }
        let window = self.patience();
        let complete = self.playback.advance(&self.fragments, window, now);
        acts.extend(complete.into_iter().map(Act::Media));
        let is_at_end = match (self.end, self.playback.next()) {
            (Some(end), Some(next)) => next >= end || self.active + window <= now,
            (Some(_), None) => true,
            (None, _) => false,
        };
        if is_at_end && !self.has_ended {
            self.has_ended = true;
            acts.push(Act::Ended);
        }
    }

    /// The end is known: tells the neighbours.
    fn finish(&mut self, end: u64, but: Option<PeerId>, acts: &mut Vec<Act>) {
        self.end = Some(end);
        let others = self.neighbours.iter();
        let others = others.filter(|(peer, it)| it.control.is_some() && Some(**peer) != but);
        acts.extend(others.map(|(peer, _)| Act::Control(*peer, Control::End(end))));
    }

    /// Tells neighbours which fragments there are: all of them, or the next one.
    fn send_maps(&mut self, acts: &mut Vec<Act>) {
        let newest = self.newest();
        let is_due =
            |it: &Neighbour| it.control.is_some() && it.theirs.is_some() && it.told < newest;
        let due = self.neighbours.iter().filter(|(_, it)| is_due(it));
        let due: Vec<_> = due.map(|(peer, _)| *peer).collect();
        let chosen = if self.announce.sends_to_all {
            due
        } else {
            let after = due
                .iter()
                .find(|peer| self.told.is_none_or(|told| **peer > told));
            after.or(due.first()).copied().into_iter().collect()
        };
        if chosen.is_empty() {
            return;
        }
        let Some(map) = Map::of(self.fragments.keys().rev().copied()) else {
            return;
        };
        for peer in chosen {
            if let Some(neighbour) = self.neighbours.get_mut(&peer) {
                neighbour.told = newest;
            }
            self.told = Some(peer);
            acts.push(Act::Control(peer, Control::Map(map.clone())));
        }
    }

    // ----- pull

    /// Requests fragments that do not come by themselves.
    fn pull(&mut self, acts: &mut Vec<Act>, dice: &mut Dice, now: Instant) {
        let fetch = self.announce.fetch;
        // What most neighbours have had for a while. A single one may be wrong.
        let mut had: Vec<u64> = self
            .neighbours
            .values()
            .filter_map(|it| it.had(fetch, now))
            .collect();
        had.sort_unstable();
        let old = had.get(had.len() / 2).copied();
        let newest = self.newest();
        let Some(next) = self.playback.next().or(old) else {
            return;
        };
        if let Some(old) = old
            && old > newest + MISSING_MAX
            && self.active + self.announce.window <= now
        {
            // It was cut off for long.
            self.playback.restart();
            self.missing.clear();
            return;
        }
        let end = newest
            .max(old.unwrap_or_default())
            .min(next.saturating_add(MISSING_MAX));
        self.missing = self.missing.split_off(&next);
        for id in next..=end {
            if !self.fragments.contains_key(&id) {
                let since = now;
                let asked = None;
                self.missing.entry(id).or_insert(Missing { since, asked });
            }
        }
        let mut room = PULLS_MAX;
        for (id, missing) in &mut self.missing {
            if room == 0 {
                break;
            }
            // Later fragments of its class have come, or it has been there for long: it will not come.
            let is_skipped = self.classes[class(*id)].newest > *id;
            let is_lost = self.casts.newest() > *id;
            let is_due = match missing.asked {
                Some(asked) => asked + fetch.min(GAP_GRACE * 4) <= now,
                None if is_lost => missing.since + CAST_GRACE <= now,
                None if is_skipped => missing.since + GAP_GRACE <= now,
                None => missing.since + fetch <= now || old.is_some_and(|old| *id <= old),
            };
            if !is_due {
                continue;
            }
            let holders = self.neighbours.iter().filter(|(_, it)| it.map.has(*id));
            if let Some(peer) = dice.pick(holders.map(|(peer, _)| *peer)) {
                missing.asked = Some(now);
                room -= 1;
                acts.push(Act::Control(peer, Control::Pull(*id)));
            }
        }
    }
}

/// The first fragment of a stream.
const FIRST: u64 = 1;

/// With so many fragments, a stream has begun some seconds ago.
const FRESH_MAX: u64 = 512;

/// Maps of a neighbour that are remembered: those of a fetch period.
const SHOWN_MAX: usize = 64;
