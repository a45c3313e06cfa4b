//! Finds the access units in a stream with start codes (Annex B), wherever its PES packets begin.

use std::collections::VecDeque;

use flv::nal::{self, ROLE_BYTES, Role, START_CODE, SetType};
use model::Frame;

use super::order::Order;
use super::{Builder, Codec, reorder};
use crate::Notice;
use crate::clock::{self, RATE, Stamp};
use crate::limits::{FRAME_BYTES_MAX, UNITS_MAX};

/// Access units that wait for a second timestamp, which shows the frame rate. One is due every 0.7 s.
const UNSTAMPED_MAX: usize = 45;

/// A buffer that one large frame has grown beyond this many bytes is not kept.
const KEPT_BYTES: usize = 512 << 10;

/// An access unit ends where the next one begins. The bytes are searched once, when a PES packet begins.
#[derive(Debug)]
pub(crate) struct Splitter {
    pub(crate) builder: Builder,
    data: Vec<u8>,
    /// The offset at which the search for start codes continues.
    searched: usize,
    /// The offsets of the start codes that have been found.
    starts: Vec<usize>,
    /// The offsets of PES packets whose times no access unit has taken yet.
    stamps: VecDeque<(usize, Stamp)>,
    /// The access units in `data`. The last one is not complete.
    units: Vec<Unit>,
    /// A PES packet has begun within a picture, so the end of a packet does not end an access unit.
    spans_packets: bool,
    pace: Pace,
    /// Derives decoding times, until the stream shows that it has its own.
    order: Option<Order>,
}

#[derive(Clone, Copy, Debug)]
struct Unit {
    /// The index of its first start code.
    first: usize,
    stamp: Option<Stamp>,
    has_slice: bool,
}

/// Gives times to access units that have none.
#[derive(Debug)]
struct Pace {
    /// The last stamp, and the number of access units that have been given out since.
    last: Option<(Stamp, i64)>,
    /// Ticks between access units, once two stamps have shown them.
    step: Option<i64>,
}

impl Pace {
    fn measure(&mut self, from: Stamp, to: Stamp, units: i64) {
        let step = (to.decoded - from.decoded) / units;
        if (1..=RATE).contains(&step) {
            self.step = Some(step);
        }
    }

    /// The times of the first of these access units.
    fn place(&mut self, units: &[Unit]) -> Option<Stamp> {
        if let Some(stamp) = units.first()?.stamp {
            if let Some((last, since)) = self.last.replace((stamp, 0)) {
                self.measure(last, stamp, since);
            }
            let mut later = units.iter().skip(1).zip(1..);
            if let Some((next, count)) = later.find_map(|(it, count)| Some((it.stamp?, count))) {
                self.measure(stamp, next, count);
            }
        }
        let (stamp, since) = self.last.as_mut()?;
        let ticks = *since * self.step.unwrap_or(RATE / 60);
        *since += 1;
        Some(Stamp {
            decoded: stamp.decoded + ticks,
            shown: stamp.shown + ticks,
        })
    }
}

/// The decoding time of an access unit that has only a presentation time. Both are in ticks. The depth in the parameter sets is
/// not used: most streams without decoding times have no B-frames, whatever they declare, and keep their times.
fn derived<'a>(
    order: &mut Order,
    codec: Codec,
    mut units: impl Iterator<Item = &'a [u8]>,
    shown: i64,
) -> i64 {
    let slice = units.find(|it| matches!(codec.role(it), Role::Slice { .. }));
    let may_be_early = |it| {
        matches!(codec.role(it), Role::Slice { is_key: false, .. }) && codec == Codec::Hevc
            || reorder::is_bidirectional(codec, it)
    };
    let ms = clock::millis(shown);
    let decoded = slice.map_or(ms, |it| order.place(ms, may_be_early(it)));
    shown + (decoded - ms) * RATE / 1_000
}

impl Splitter {
    pub(crate) fn new(codec: Codec) -> Self {
        Self {
            builder: Builder::new(codec),
            data: Vec::new(),
            searched: 0,
            starts: Vec::new(),
            stamps: VecDeque::new(),
            units: Vec::new(),
            spans_packets: false,
            pace: Pace {
                last: None,
                step: None,
            },
            order: Some(Order::default()),
        }
    }

    pub(crate) fn held(&self) -> usize {
        self.data.capacity() + self.builder.held()
    }

    /// A PES packet begins with these bytes.
    pub(crate) fn begin(&mut self, stamp: Option<Stamp>, data: &[u8], out: &mut Vec<Frame>) {
        // Of the packets that begin within one NAL unit, only the last ones can matter.
        if self.stamps.len() > ROLE_BYTES + START_CODE.len() {
            self.stamps.pop_front();
        }
        self.stamps.extend(stamp.map(|it| (self.data.len(), it)));
        let zeros = data.iter().take_while(|byte| **byte == 0).count();
        self.spans_packets |= match &data[zeros..] {
            [] => false,
            [1, unit @ ..] if zeros >= 2 => {
                let role = self.builder.codec.role(unit);
                matches!(role, Role::Slice { is_first, .. } if !is_first)
            }
            _ => true,
        };
        self.push(data, out);
        self.split(false, out);
    }

    #[inline]
    pub(crate) fn push(&mut self, data: &[u8], out: &mut Vec<Frame>) {
        if self.data.len() + data.len() > FRAME_BYTES_MAX {
            self.split(false, out);
            if self.data.len() + data.len() > FRAME_BYTES_MAX {
                self.builder.notice = Some(Notice::TooLarge);
                self.discard();
            }
        }
        self.data.extend_from_slice(data);
    }

    /// Bytes are missing here. `is_after_packet` says that the PES packet before them is complete.
    pub(crate) fn lose(&mut self, is_after_packet: bool, out: &mut Vec<Frame>) {
        self.split(is_after_packet && !self.spans_packets, out);
        self.discard();
    }

    /// The last access unit is complete.
    pub(crate) fn finish(&mut self, out: &mut Vec<Frame>) {
        self.split(true, out);
        self.builder.finish(out);
        self.stamps.clear();
    }

    fn discard(&mut self) {
        self.builder.dropped += self.units.len() as u64;
        self.builder.lose();
        (self.data, self.searched, self.pace.last) = (Vec::new(), 0, None);
        self.starts.clear();
        self.stamps.clear();
        self.units.clear();
    }

    /// Gives out the complete access units.
    fn split(&mut self, is_end: bool, out: &mut Vec<Frame>) {
        if !self.search(is_end) {
            self.builder.notice = Some(Notice::TooLarge);
            return self.discard();
        }
        let mut complete = self.units.len().saturating_sub(usize::from(!is_end));
        if !is_end && self.pace.step.is_none() && complete < UNSTAMPED_MAX {
            let stamped = self.units.iter().rposition(|it| it.stamp.is_some());
            complete = stamped.unwrap_or(complete);
        }
        let (data, starts) = (&self.data, &self.starts);
        let first_of = |unit: Option<&Unit>| unit.map_or(starts.len(), |it| it.first);
        for index in 0..complete {
            let units = &self.units[index..];
            let nal_units = (units[0].first..first_of(units.get(1))).map(|index| {
                let end = starts.get(index + 1).copied().unwrap_or(data.len());
                nal::without_padding(&data[starts[index] + START_CODE.len()..end])
            });
            let Some(Stamp { decoded, shown }) = self.pace.place(units) else {
                continue;
            };
            self.order.take_if(|_| decoded != shown);
            let decoded = match &mut self.order {
                Some(order) => derived(order, self.builder.codec, nal_units.clone(), shown),
                None => decoded,
            };
            let composition = clock::millis(shown) - clock::millis(decoded);
            let composition = i32::try_from(composition).unwrap_or_default();
            (self.builder).push(nal_units, clock::provisional(decoded), composition, out);
        }
        let first = first_of(self.units.get(complete));
        let used = starts.get(first).copied().unwrap_or(self.searched);
        self.data.drain(..used);
        self.starts.drain(..first);
        self.units.drain(..complete);
        self.searched -= used;
        self.starts.iter_mut().for_each(|it| *it -= used);
        self.units.iter_mut().for_each(|it| it.first -= first);
        for (offset, _) in &mut self.stamps {
            *offset = offset.saturating_sub(used);
        }
        if complete > 0 && self.data.capacity() > KEPT_BYTES.max(8 * used) {
            self.data.shrink_to(KEPT_BYTES);
        }
    }

    /// Assigns the new NAL units to access units. Returns whether their number is within the limit.
    fn search(&mut self, is_end: bool) -> bool {
        let (from, len) = (self.searched, self.data.len());
        // The role of a unit at the very end is not known yet.
        let until = len
            .saturating_sub(if is_end { 0 } else { ROLE_BYTES })
            .max(from);
        for at in memchr::memmem::find_iter(&self.data[from..until], START_CODE) {
            let at = from + at;
            let role = self.builder.codec.role(&self.data[at + START_CODE.len()..]);
            let is_aligned = |offset: usize| offset <= at && at - offset <= 1;
            let open = self.units.last().copied();
            let is_own = |stamp: Stamp| open.is_some_and(|it| it.stamp == Some(stamp));
            let begins = match role {
                Role::Slice { is_first, .. } => is_first,
                // This set may also stand between the slices of a picture.
                Role::Set(SetType::Picture) => (self.stamps.iter())
                    .any(|(offset, stamp)| is_aligned(*offset) && !is_own(*stamp)),
                Role::Set(_) | Role::Sei | Role::Delimiter => true,
                Role::Filler | Role::Other => false,
            };
            let is_new = open.is_none_or(|it| it.has_slice && begins);
            let mut unit = open.filter(|_| !is_new).unwrap_or(Unit {
                first: self.starts.len(),
                stamp: None,
                has_slice: false,
            });
            // The times of a packet are those of the first access unit that begins in it. If parameter sets have a packet
            // of their own, the packet of the picture counts.
            while let Some((offset, stamp)) = self.stamps.pop_front_if(|(offset, _)| {
                !unit.has_slice && (is_new && *offset <= at || is_aligned(*offset))
            }) {
                // Some muxers repeat the times in each packet of a long access unit.
                if is_aligned(offset) || !is_own(stamp) {
                    unit.stamp = Some(stamp);
                }
            }
            unit.has_slice |= matches!(role, Role::Slice { .. });
            self.units.pop_if(|_| !is_new);
            self.units.push(unit);
            self.starts.push(at);
            if self.starts.len() > UNITS_MAX {
                return false;
            }
        }
        self.searched = match is_end {
            true => len,
            false => until.saturating_sub(START_CODE.len() - 1).max(from),
        };
        true
    }
}
