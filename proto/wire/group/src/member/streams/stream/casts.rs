//! Fragments by IP multicast.
//!
//! While a stream comes this way, no neighbour is asked to push it. What is lost on the way is requested from
//! neighbours. They may have got it in any way, so members without IP multicast have the whole stream, too.

use std::time::{Duration, Instant};

use bytes::Bytes;

use super::{Act, CLASSES, FIRST, FRESH_MAX, Stream};
use crate::limits::{
    BEACON, BEACON_FIRST, CASTS_DISTRUSTED, CASTS_JUDGED, CLASS_SILENT, GAP_GRACE,
};
use crate::wire::ip_multicast::Cast;
use crate::wire::media::Fragment;

/// How long a stream waits to be told where it begins.
const TOLD_AFTER: Duration = Duration::from_secs(1);

/// What comes and goes by IP multicast.
#[derive(Debug, Default)]
pub(super) struct Casts {
    /// When the stream is announced next, if it is published by IP multicast here.
    beacon_at: Option<Instant>,
    /// The last fragment that came, and when.
    heard: Option<(Instant, u64)>,
    /// Since which fragment the network is judged, and how many have come since.
    judged: (u64, u64),
    /// It loses too much until then.
    distrusted: Option<Instant>,
    /// There are no neighbours who could repair anything.
    is_irreparable: bool,
}

impl Casts {
    /// Whether the stream is published by IP multicast here.
    pub(super) const fn is_sender(&self) -> bool {
        self.beacon_at.is_some()
    }

    /// The newest fragment that came.
    pub(super) fn newest(&self) -> u64 {
        self.heard.map_or(0, |(_, newest)| newest)
    }

    /// Judges the network by the fragments that have come.
    fn judge(&mut self, id: u64, now: Instant) {
        let (first, count) = self.judged;
        let span = id.saturating_sub(first);
        self.judged = match first {
            0 => (id, 1),
            _ if span < CASTS_JUDGED => (first, count + 1),
            _ => {
                if count < span / 4 * 3 {
                    self.distrusted = Some(now + CASTS_DISTRUSTED);
                }
                (id, 1)
            }
        };
    }
}

impl Stream {
    /// Publishes by IP multicast, too.
    pub(in crate::member::streams) fn begin_casts(&mut self, now: Instant) {
        self.casts.beacon_at = Some(now + BEACON_FIRST);
    }

    /// There are no neighbours: a missing fragment is not waited for.
    pub(in crate::member::streams) const fn set_irreparable(&mut self) {
        self.casts.is_irreparable = true;
    }

    pub(in crate::member::streams) fn beacon(&self) -> Cast {
        Cast::Stream {
            newest: self.newest(),
            end: self.end,
            announce: self.announce.clone(),
        }
    }

    pub(in crate::member::streams) const fn count_cast(&mut self, len: usize) {
        self.info.fragments_sent_by_ip_multicast += 1;
        self.info.bytes_sent_by_ip_multicast += len as u64;
    }

    /// Announces the stream if it is time, also after its end: members may have missed that.
    pub(super) fn announce_by_cast(&mut self, acts: &mut Vec<Act>, now: Instant) {
        if self.casts.beacon_at.is_some_and(|at| at <= now) {
            let is_new = self.begun + BEACON > now;
            let pause = if is_new { BEACON_FIRST } else { BEACON };
            self.casts.beacon_at = Some(now + pause);
            acts.push(Act::Beacon);
        }
    }

    /// The publisher says which fragments there are.
    pub(in crate::member::streams) fn handle_beacon(
        &mut self,
        newest: u64,
        end: Option<u64>,
        acts: &mut Vec<Act>,
        now: Instant,
    ) {
        if self.casts.is_sender() {
            return;
        }
        if std::mem::take(&mut self.is_fresh) && newest <= FRESH_MAX {
            // Members that wait for a stream see its beginning.
            self.playback.begin(FIRST);
        }
        if let Some(end) = end.filter(|end| self.end.is_none() && *end <= newest + 1) {
            self.finish(end, None, acts);
        }
        self.play_on(acts, now);
    }

    pub(in crate::member::streams) fn handle_cast(
        &mut self,
        message: &Bytes,
        acts: &mut Vec<Act>,
        now: Instant,
    ) {
        let Some(fragment) = Fragment::parse(message).filter(|_| !self.casts.is_sender()) else {
            return;
        };
        let id = fragment.id;
        if self.fragments.is_empty() {
            // Before it is played: earlier fragments may have been lost, see `waits_for_beginning`.
            self.casts.heard.get_or_insert((now, 0));
        }
        if !self.take(fragment, message, None, acts, now) {
            // It may have come by another way before, and still proves that this one works.
            if self.fragments.contains_key(&id) {
                self.hear_cast(id, now);
            }
            return;
        }
        self.info.fragments_received_from_ip_multicast += 1;
        self.info.bytes_received_from_ip_multicast += message.len() as u64;
        self.hear_cast(id, now);
    }

    fn hear_cast(&mut self, id: u64, now: Instant) {
        self.casts.heard = Some((now, self.casts.newest().max(id)));
        self.casts.judge(id, now);
    }

    /// Whether the stream comes by IP multicast, so that nobody needs to push it.
    pub(super) fn comes_by_cast(&self, now: Instant) -> bool {
        let Some((at, heard)) = self.casts.heard else {
            return false;
        };
        let shown = self.neighbours.values().map(|it| it.map.last).max();
        let is_behind = shown.unwrap_or_default() > heard + CLASSES as u64;
        let is_silent = is_behind && at + CLASS_SILENT <= now;
        !is_silent && self.casts.distrusted.is_none_or(|until| until <= now)
    }

    /// Nobody pushes any more.
    pub(super) fn stop_pushes(&mut self, acts: &mut Vec<Act>) {
        for at in 0..CLASSES {
            let class = &mut self.classes[at];
            let peers = [class.source.take(), class.probe.take()];
            for peer in peers.into_iter().flatten() {
                self.set_push(peer, at, false, acts);
            }
        }
    }

    /// How long a missing fragment is waited for.
    pub(super) const fn patience(&self) -> Duration {
        if self.casts.is_irreparable {
            GAP_GRACE
        } else {
            self.announce.window
        }
    }

    /// Whether fragments have come, and nobody has said yet whether there are earlier ones.
    pub(super) fn waits_for_beginning(&self, now: Instant) -> bool {
        self.is_fresh
            && self.playback.next().is_none()
            && self.casts.heard.is_some()
            && self.begun + TOLD_AFTER > now
    }
}
