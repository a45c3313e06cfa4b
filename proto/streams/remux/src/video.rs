//! Video frames from the NAL units of H.264 and HEVC.

mod interlace;
pub(crate) mod order;
pub(crate) mod reorder;
mod set_id;
pub(crate) mod splitter;

use std::collections::{BTreeMap, BTreeSet};

pub use flv::nal::Syntax as Codec;
use flv::nal::{self, Role, SetType, Sets, SliceType};
use model::{FourCc, Frame, Kind, MediaTime};
use segment::elementary;

use self::interlace::{Field, Interlace};
use self::set_id::SetId;
use crate::limits::{FRAME_BYTES_MAX, PARAMETER_SET_BYTES_MAX, PARAMETER_SETS_MAX};
use crate::{Notice, classified};

/// The configuration frame for a record of MP4: the content of `avcC`, `hvcC`, `av1C` or `vpcC`.
#[must_use]
pub fn config(codec: FourCc, time: MediaTime, record: &[u8]) -> Frame {
    let payload = match &codec.0 {
        b"avc1" => [&[0x17, 0, 0, 0, 0], record].concat(),
        name => [&[0x90][..], name, record].concat(),
    };
    classified(Kind::Video, time, payload)
}

/// The frame for a sample of MP4. It is decoded at `time`, and shown `composition_ms` later.
#[must_use]
pub fn frame(
    codec: FourCc,
    time: MediaTime,
    composition_ms: i32,
    is_key: bool,
    sample: &[u8],
) -> Frame {
    let mut payload = header(codec, composition_ms, is_key, sample.len());
    payload.extend_from_slice(sample);
    classified(Kind::Video, time, payload)
}

/// The FLV header of a frame, with room for exactly `len` more bytes.
fn header(codec: FourCc, composition_ms: i32, is_key: bool, len: usize) -> Vec<u8> {
    let frame_type = if is_key { 0x10 } else { 0x20 };
    let [_, x, y, z] = composition_ms.clamp(-0x80_0000, 0x7f_ffff).to_be_bytes();
    let [a, b, c, d] = codec.0;
    let header: &[u8] = match &codec.0 {
        b"avc1" => &[frame_type | 7, 1, x, y, z],
        b"hvc1" => &[frame_type | 0x81, a, b, c, d, x, y, z],
        _ => &[frame_type | 0x81, a, b, c, d],
    };
    let mut payload = Vec::with_capacity(header.len() + len);
    payload.extend_from_slice(header);
    payload
}

/// Makes the frames of one video track from its access units.
///
/// * The first frame, and the first after a loss, is a key frame: an IDR picture, a random access point or a recovery point.
/// * A configuration precedes a key frame only if the parameter sets have changed.
/// * Delimiters, filler, and parameter sets that the configuration has are left out. Two fields make one frame.
#[derive(Debug)]
pub struct Builder {
    codec: Codec,
    sets: BTreeMap<SetId, Vec<u8>>,
    /// The sets of the last configuration.
    configured: BTreeMap<SetId, Vec<u8>>,
    /// The sets that have arrived since the last picture.
    fresh: BTreeSet<SetId>,
    /// A sequence parameter set among them is new.
    is_new_sequence: bool,
    /// A set has differed from the configuration. Decoders then need all sets within the frames.
    has_sets_in_band: bool,
    interlace: Option<Interlace>,
    /// The source marks its key frames. Otherwise an intra picture with parameter sets counts as one.
    has_marked_keys: bool,
    needs_key: bool,
    /// Pictures that were skipped before the first key frame.
    before_key: u32,
    first_field: Option<FirstField>,
    dropped: u64,
    notice: Option<Notice>,
}

/// Pictures after which a missing first key frame is reported: 12 s at 25 frames a second.
const BEFORE_KEY_MAX: u32 = 300;

#[derive(Debug)]
struct FirstField {
    field: Field,
    time: MediaTime,
    payload: Vec<u8>,
}

impl Builder {
    /// A track without parameter sets.
    #[must_use]
    pub const fn new(codec: Codec) -> Self {
        Self {
            codec,
            sets: BTreeMap::new(),
            configured: BTreeMap::new(),
            fresh: BTreeSet::new(),
            is_new_sequence: false,
            has_sets_in_band: false,
            interlace: None,
            has_marked_keys: false,
            needs_key: true,
            before_key: 0,
            first_field: None,
            dropped: 0,
            notice: None,
        }
    }

    /// The codec of the frames.
    #[must_use]
    pub const fn fourcc(&self) -> FourCc {
        self.codec.fourcc()
    }

    /// Takes the NAL units of one access unit, without start codes or lengths, and adds its frames to `out`. Units without a
    /// picture make no frame, but their parameter sets count.
    pub fn push<'a>(
        &mut self,
        units: impl Iterator<Item = &'a [u8]> + Clone,
        time: MediaTime,
        composition_ms: i32,
        out: &mut impl Extend<Frame>,
    ) {
        let codec = self.codec;
        let mut apart = self.fresh.clone();
        let (mut slice, mut is_key) = (None, false);
        for unit in units.clone() {
            match codec.role(unit) {
                Role::Set(_) => {
                    if let Some(id) = self.learn(unit) {
                        apart.remove(&id);
                    }
                }
                Role::Slice { is_key: key, .. } => {
                    slice.get_or_insert(unit);
                    is_key |= key;
                }
                Role::Sei => is_key |= nal::has_recovery_point(codec.body(unit)),
                Role::Delimiter | Role::Filler | Role::Other => {}
            }
        }
        let Some(slice) = slice else { return };
        let fresh = std::mem::take(&mut self.fresh);
        self.forget_old_sequence(&fresh);
        self.has_marked_keys |= is_key;
        is_key |= !self.has_marked_keys
            && !fresh.is_empty()
            && codec == Codec::H264
            && nal::slice_type(codec.body(slice)) == Some(SliceType::Intra);

        let field = self.interlace.and_then(|it| it.field(slice));
        let is_pair = |first: &mut FirstField| field.is_some_and(|it| it.follows(first.field));
        let first = self.first_field.take_if(is_pair);
        self.finish(out);
        if is_key && first.is_none() {
            self.needs_key = !self.announce(&fresh, time, out);
        }
        if self.needs_key {
            // Frames before the first key frame are no loss: the source was joined there.
            self.dropped += u64::from(!self.configured.is_empty());
            self.before_key = self
                .before_key
                .saturating_add(self.configured.is_empty().into());
            if self.before_key == BEFORE_KEY_MAX && self.configured.is_empty() {
                self.notice.get_or_insert(Notice::NoKeyFrame);
            }
            return;
        }

        let in_band = self.has_sets_in_band;
        let apart = apart.iter().filter(|_| in_band);
        let apart = apart.filter_map(|id| self.sets.get(id));
        let kept = units.filter(|unit| match codec.role(unit) {
            Role::Set(_) => in_band,
            Role::Delimiter | Role::Filler => false,
            Role::Slice { .. } | Role::Sei | Role::Other => true,
        });
        let lens = apart.clone().map(Vec::len);
        let lens = lens.chain(kept.clone().map(<[u8]>::len));
        let len: usize = lens.map(|len| 4 + len).sum();
        if len + first.as_ref().map_or(0, |it| it.payload.len()) > FRAME_BYTES_MAX {
            self.notice = Some(Notice::TooLarge);
            (self.needs_key, self.dropped) = (true, self.dropped + 1);
            return;
        }
        let field = field.filter(|_| first.is_none());
        let (time, mut payload) = match first {
            Some(first) => (first.time, first.payload),
            None => (time, header(self.fourcc(), composition_ms, is_key, len)),
        };
        payload.reserve_exact(len);
        let mut put = |unit: &[u8]| {
            payload.extend(u32::try_from(unit.len()).unwrap_or_default().to_be_bytes());
            payload.extend_from_slice(unit);
        };
        apart.for_each(|set| put(set));
        kept.for_each(put);
        match field {
            Some(field) => {
                self.first_field = Some(FirstField {
                    field,
                    time,
                    payload,
                });
            }
            None => out.extend([classified(Kind::Video, time, payload)]),
        }
    }

    /// Data is missing here. Frames are dropped up to the next key frame.
    pub fn lose(&mut self) {
        self.dropped += u64::from(self.first_field.take().is_some());
        self.needs_key = true;
    }

    /// Gives out a field that waits for its second one.
    pub fn finish(&mut self, out: &mut impl Extend<Frame>) {
        let first = self.first_field.take();
        out.extend(first.map(|it| classified(Kind::Video, it.time, it.payload)));
    }

    /// The number of frames that were dropped since the last call.
    pub fn take_dropped(&mut self) -> u64 {
        std::mem::take(&mut self.dropped)
    }

    /// Why a frame was dropped since the last call, unless a loss was the reason.
    pub const fn take_notice(&mut self) -> Option<Notice> {
        self.notice.take()
    }

    /// Bytes of parameter sets and of a waiting field.
    #[must_use]
    pub fn held(&self) -> usize {
        let sets = self.sets.values().chain(self.configured.values());
        let field = self.first_field.iter().map(|it| &it.payload);
        sets.chain(field).map(Vec::len).sum()
    }

    /// Stores a parameter set. `None` if it is invalid or beyond the limits.
    fn learn(&mut self, unit: &[u8]) -> Option<SetId> {
        let id = SetId::of(self.codec, unit).filter(|id| {
            let others = self.sets.iter().filter(|(other, _)| *other != id);
            let lens = others.map(|(_, set)| set.len());
            lens.clone().count() < PARAMETER_SETS_MAX
                && lens.sum::<usize>() + unit.len() <= PARAMETER_SET_BYTES_MAX
        });
        let configured = id.and_then(|id| self.configured.get(&id));
        self.has_sets_in_band |= configured.is_none_or(|it| it != unit);
        let id = id?;
        self.fresh.insert(id);
        if self.sets.get(&id).is_none_or(|known| known != unit) {
            self.sets.insert(id, unit.to_vec());
            if id.kind == SetType::Sequence {
                self.is_new_sequence = true;
                self.interlace = Interlace::of(self.codec, unit);
            }
        }
        Some(id)
    }

    /// A new sequence may use other IDs, and a configuration has the size of its first sequence parameter set.
    fn forget_old_sequence(&mut self, fresh: &BTreeSet<SetId>) {
        if std::mem::take(&mut self.is_new_sequence) {
            let is_replaced = |id: &SetId| fresh.iter().any(|it| it.kind == id.kind);
            self.sets
                .retain(|id, _| fresh.contains(id) || !is_replaced(id));
        }
    }

    /// Adds a configuration before a key frame, if one is needed. Returns whether the frame can be decoded.
    fn announce(
        &mut self,
        fresh: &BTreeSet<SetId>,
        time: MediaTime,
        out: &mut impl Extend<Frame>,
    ) -> bool {
        // Some encoders change a picture parameter set with each key frame. A configuration would be a discontinuity in HLS.
        let is_known = |(id, set): (&SetId, &Vec<u8>)| {
            let is_in_frame = id.kind == SetType::Picture && fresh.contains(id);
            (self.configured.get(id)).is_some_and(|known| known == set || is_in_frame)
        };
        if !self.configured.is_empty() && self.sets.iter().all(is_known) {
            return true;
        }
        let of = |kind| {
            let sets = self.sets.iter().filter(|(id, _)| id.kind == kind);
            sets.map(|(_, set)| set.clone()).collect()
        };
        let sets = Sets {
            vps: of(SetType::Video),
            sps: of(SetType::Sequence),
            pps: of(SetType::Picture),
        };
        let Some(record) = elementary::record(self.codec, &sets) else {
            self.notice = Some(Notice::NoParameterSets);
            return false;
        };
        out.extend([config(self.fourcc(), time, &record)]);
        self.configured.clone_from(&self.sets);
        self.has_sets_in_band = false;
        true
    }
}
