//! Streams that come by IP multicast, and those that are published so.

use std::time::Instant;

use bytes::Bytes;

use super::stream::{Act, Stream};
use crate::limits::STREAMS_MAX;
use crate::member::{Member, StreamKey};
use crate::wire::ip_multicast::{Cast, ShortKey};
use crate::wire::media::Announce;

fn short(key: &StreamKey) -> ShortKey {
    let [a, b, c, d, e, f, g, h, ..] = *key;
    [a, b, c, d, e, f, g, h]
}

impl Member {
    /// A publisher says that it sends a stream by IP multicast.
    pub(in crate::member) fn handle_beacon(
        &mut self,
        newest: u64,
        end: Option<u64>,
        announce: Announce,
        now: Instant,
    ) {
        let key = announce.key;
        if !self.streams.streams.contains_key(&key) {
            let is_wanted = self.streams.playing.contains_key(&announce.name)
                && self.streams.streams.len() < STREAMS_MAX;
            if end.is_some() || !self.is_admitted(&announce) || !is_wanted {
                return;
            }
            self.begin_to_play(announce, now);
        }
        let hear = |stream: &mut Stream, acts: &mut Vec<Act>, _: &mut _| {
            stream.handle_beacon(newest, end, acts, now);
        };
        self.with_stream(&key, hear, now);
    }

    /// A fragment came by IP multicast. Those of unknown streams are left out.
    pub(in crate::member) fn handle_cast_fragment(
        &mut self,
        of: ShortKey,
        fragment: &Bytes,
        now: Instant,
    ) {
        let mut keys = self.streams.streams.keys();
        let Some(key) = keys.find(|key| short(key) == of).copied() else {
            return;
        };
        let take = |stream: &mut Stream, acts: &mut Vec<Act>, _: &mut _| {
            stream.handle_cast(fragment, acts, now);
        };
        self.with_stream(&key, take, now);
    }

    /// Streams that were published before there was a network go on by IP multicast, too.
    pub(in crate::member) fn cast_published(&mut self, now: Instant) {
        let streams = self.streams.streams.values_mut();
        for stream in streams.filter(|stream| stream.is_published()) {
            stream.begin_casts(now);
        }
    }

    pub(super) fn cast_fragment(&mut self, key: &StreamKey, fragment: Bytes, now: Instant) {
        let len = fragment.len();
        let stream = short(key);
        if self.cast(&Cast::Fragment { stream, fragment }, now)
            && let Some(stream) = self.streams.streams.get_mut(key)
        {
            stream.count_cast(len);
        }
    }

    pub(super) fn send_beacon(&mut self, key: &StreamKey, now: Instant) {
        if let Some(beacon) = self.streams.streams.get(key).map(Stream::beacon) {
            self.cast(&beacon, now);
        }
    }
}
