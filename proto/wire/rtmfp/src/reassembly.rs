//! Reassembles fragmented packets (RFC 7016 §3.4).
//!
//! Only startup packets need fragments, but an open session may use them, too. Number, size and
//! age of incomplete packets are limited. A packet is identified by its number and its sender:
//! the address during startup, nothing within a session.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::chunk::PacketFragment;
use crate::limits;
use crate::packet::Mode;

/// Without a new fragment, a packet is discarded after this time.
const PROGRESS_WITHIN: Duration = Duration::from_secs(1);

/// An incomplete packet is discarded after this time.
const WHOLE_WITHIN: Duration = Duration::from_secs(60);

/// Incomplete packets.
#[derive(Debug)]
pub(crate) struct Reassembly<From> {
    packets: Vec<Partial<From>>,
    packets_max: usize,
    len_max: usize,
}

#[derive(Debug)]
struct Partial<From> {
    from: From,
    mode: Mode,
    packet: u64,
    begun: Instant,
    progress: Instant,
    bytes: usize,
    /// The number of fragments, once the last one was received.
    count: Option<u64>,
    parts: BTreeMap<u64, Vec<u8>>,
}

impl<From> Partial<From> {
    fn is_late(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.progress) >= PROGRESS_WITHIN
            || now.saturating_duration_since(self.begun) >= WHOLE_WITHIN
    }
}

impl<From: PartialEq> Reassembly<From> {
    /// Stores up to `packets_max` packets of up to `len_max` bytes.
    pub(crate) const fn new(packets_max: usize, len_max: usize) -> Self {
        Self {
            packets: Vec::new(),
            packets_max,
            len_max,
        }
    }

    /// Adds a fragment from a packet of `mode`. Returns the packet if it is now complete.
    pub(crate) fn handle_fragment(
        &mut self,
        from: From,
        mode: Mode,
        fragment: &PacketFragment<'_>,
        now: Instant,
    ) -> Option<Vec<u8>> {
        self.packets.retain(|partial| !partial.is_late(now));
        let at = match self
            .packets
            .iter()
            .position(|partial| partial.packet == fragment.packet && partial.from == from)
        {
            Some(at) if self.packets[at].mode != mode => return None,
            Some(at) => at,
            None if self.packets.len() >= self.packets_max => return None,
            None => {
                self.packets.push(Partial {
                    from,
                    mode,
                    packet: fragment.packet,
                    begun: now,
                    progress: now,
                    bytes: 0,
                    count: None,
                    parts: BTreeMap::new(),
                });
                self.packets.len() - 1
            }
        };
        let partial = &mut self.packets[at];
        let known = partial.parts.contains_key(&fragment.index);
        let beyond = partial.count.is_some_and(|count| fragment.index >= count);
        let too_much = partial.bytes + fragment.bytes.len() > self.len_max
            || partial.parts.len() >= limits::FRAGMENTS_MAX;
        if known || beyond || too_much {
            return None;
        }
        if !fragment.more && partial.count.is_none() {
            partial.count = fragment.index.checked_add(1);
        }
        partial.bytes += fragment.bytes.len();
        partial.progress = now;
        partial
            .parts
            .insert(fragment.index, fragment.bytes.to_vec());
        let whole = partial.count == Some(partial.parts.len() as u64);
        let last = partial
            .parts
            .keys()
            .next_back()
            .map(|last| last.saturating_add(1));
        (whole && last == partial.count).then(|| {
            let partial = self.packets.swap_remove(at);
            partial.parts.into_values().flatten().collect()
        })
    }

    /// Frees the memory of expired packets.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.packets.retain(|partial| !partial.is_late(now));
        if self.packets.is_empty() {
            self.packets = Vec::new();
        }
    }
}
