//! Sequence parameter sets of H.264 and HEVC, and sequence headers of AV1.

use flv::bits::Reader;
use flv::nal::{self, Syntax};

use super::look::{Colours, Look};

/// What a sequence parameter set says. The fields after a truncated or invalid one have their defaults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sequence {
    /// How its frames are shown.
    pub look: Look,
    /// The most frames that precede a frame in decoding and follow it in presentation.
    pub reordered: Option<u32>,
    /// Whether slice headers of H.264 name a colour plane.
    pub has_colour_planes: bool,
    /// The length of the frame number in those headers.
    pub frame_number_bits: usize,
}

/// Bytes of a set that are read, at most.
const SET_MAX: usize = 2_048;

/// The shapes of pixels, from index 1 on (H.264, table E-1).
const ASPECTS: [(u32, u32); 16] = [
    (1, 1),
    (12, 11),
    (10, 11),
    (16, 11),
    (40, 33),
    (24, 11),
    (20, 11),
    (32, 11),
    (80, 33),
    (18, 11),
    (15, 11),
    (64, 33),
    (160, 99),
    (4, 3),
    (3, 2),
    (2, 1),
];

impl Sequence {
    /// Reads a NAL unit with its header.
    #[must_use]
    pub fn read(syntax: Syntax, unit: &[u8]) -> Self {
        let content: Vec<u8> = nal::unescaped(syntax.body(unit)).take(SET_MAX).collect();
        let (mut this, bits) = (Self::default(), &mut Reader::new(&content));
        let _ = match syntax {
            Syntax::H264 => this.read_h264(bits),
            Syntax::Hevc => this.read_hevc(bits),
        };
        this
    }

    /// H.264, 7.3.2.1.1 and E.1.1.
    fn read_h264(&mut self, bits: &mut Reader<'_>) -> Option<()> {
        let profile = bits.take(24)? >> 16;
        bits.golomb()?;
        if !matches!(profile, 66 | 77 | 88) {
            let is_444 = bits.golomb()? == 3;
            self.has_colour_planes = is_444 && bits.flag()?;
            bits.skip_codes(2)?;
            if bits.take(2)? & 1 == 1 {
                for list in 0..if is_444 { 12 } else { 8 } {
                    if bits.flag()? {
                        skip_scaling_list(bits, if list < 6 { 16 } else { 64 })?;
                    }
                }
            }
        }
        self.frame_number_bits = bits.golomb().filter(|it| *it <= 12)? as usize + 4;
        match bits.golomb()? {
            0 => bits.skip_codes(1)?,
            1 => {
                bits.skip(1)?;
                bits.skip_codes(2)?;
                let cycle = bits.golomb()?;
                bits.skip_codes(cycle)?;
            }
            _ => {}
        }
        bits.skip_codes(1)?;
        bits.skip(1)?;
        bits.skip_codes(2)?;
        self.look.is_interlaced = !bits.flag()?;
        bits.skip(1 + usize::from(self.look.is_interlaced))?;
        // Cropping.
        if bits.flag()? {
            bits.skip_codes(4)?;
        }
        self.read_usability(bits)?;
        // The location of chroma, and timing.
        if bits.flag()? {
            bits.skip_codes(2)?;
        }
        if bits.flag()? {
            bits.skip(65)?;
        }
        let mut has_buffers = false;
        for _ in 0..2 {
            if bits.flag()? {
                has_buffers = true;
                let count = bits.golomb()?;
                bits.skip(8)?;
                (0..=count).try_for_each(|_| bits.skip_codes(2).and_then(|()| bits.skip(1)))?;
                bits.skip(20)?;
            }
        }
        bits.skip(1 + usize::from(has_buffers))?;
        // The restrictions of the bit stream.
        bits.flag()?.then_some(())?;
        bits.skip(1)?;
        bits.skip_codes(4)?;
        self.reordered = bits.golomb();
        Some(())
    }

    /// H.265, 7.3.2.2.1.
    fn read_hevc(&mut self, bits: &mut Reader<'_>) -> Option<()> {
        let sub_layers = bits.clone().take(8)? >> 1 & 7;
        skip_to_hevc_sequence_id(bits)?;
        bits.golomb()?;
        if bits.golomb()? == 3 {
            bits.skip(1)?;
        }
        bits.skip_codes(2)?;
        // The conformance window.
        if bits.flag()? {
            bits.skip_codes(4)?;
        }
        bits.skip_codes(2)?;
        let order_bits = bits.golomb()? as usize + 4;
        // The last sub-layer reorders the most frames.
        if bits.flag()? {
            bits.skip_codes(3 * sub_layers)?;
        }
        bits.golomb()?;
        self.reordered = Some(bits.golomb()?);
        // The latency, and the sizes of blocks.
        bits.skip_codes(7)?;
        let uses_scaling = bits.flag()?;
        if uses_scaling && bits.flag()? {
            skip_hevc_scaling_lists(bits)?;
        }
        // The third flag announces PCM.
        if bits.take(3)? & 1 == 1 {
            bits.skip(8)?;
            bits.skip_codes(2)?;
            bits.skip(1)?;
        }
        skip_reference_sets(bits)?;
        // Long-term references.
        if bits.flag()? {
            (0..bits.golomb()?).try_for_each(|_| bits.skip(order_bits + 1))?;
        }
        bits.skip(2)?;
        self.read_usability(bits)
    }

    /// The flag for video usability information, and the fields that both codecs begin it with.
    fn read_usability(&mut self, bits: &mut Reader<'_>) -> Option<()> {
        bits.flag()?.then_some(())?;
        if bits.flag()? {
            self.look.set_aspect(match bits.take(8)? {
                255 => Some((bits.take(16)?, bits.take(16)?)),
                index => ASPECTS.get((index as usize).wrapping_sub(1)).copied(),
            });
        }
        // Overscan.
        if bits.flag()? {
            bits.skip(1)?;
        }
        if bits.flag()? && bits.take(5)? & 1 == 1 {
            self.look.colours = colours(bits)?;
        }
        Some(())
    }
}

fn colours(bits: &mut Reader<'_>) -> Option<Colours> {
    Some(Colours {
        primaries: bits.byte()?,
        transfer: bits.byte()?,
        matrix: bits.byte()?,
    })
}

/// Passes over the beginning of a sequence parameter set (H.265, 7.3.2.2 and 7.3.3).
pub fn skip_to_hevc_sequence_id(bits: &mut Reader<'_>) -> Option<()> {
    let sub_layers = bits.take(8)? >> 1 & 7;
    bits.skip(96)?;
    let flags = if sub_layers > 0 { bits.take(16)? } else { 0 };
    (0..sub_layers).try_for_each(|layer| {
        let present = (flags >> (14 - 2 * layer)) as usize;
        bits.skip((present >> 1 & 1) * 88 + (present & 1) * 8)
    })
}

/// H.264, 7.3.2.1.1.1: a scale of 0 ends the list.
fn skip_scaling_list(bits: &mut Reader<'_>, len: usize) -> Option<()> {
    let mut scale = 8;
    for _ in 0..len {
        let code = i64::from(bits.golomb()?);
        let delta = if code % 2 == 1 { code + 1 } else { -code } / 2;
        scale = (scale + delta).rem_euclid(256);
        if scale == 0 {
            break;
        }
    }
    Some(())
}

/// H.265, 7.3.4.
fn skip_hevc_scaling_lists(bits: &mut Reader<'_>) -> Option<()> {
    for (lists, codes) in [(6, 16), (6, 64), (6, 65), (2, 65)] {
        for _ in 0..lists {
            let is_explicit = bits.flag()?;
            bits.skip_codes(if is_explicit { codes } else { 1 })?;
        }
    }
    Some(())
}

/// The short-term reference picture sets (H.265, 7.3.7). Each may be predicted from the one before.
fn skip_reference_sets(bits: &mut Reader<'_>) -> Option<()> {
    let mut pictures = 0;
    for index in 0..bits.golomb()? {
        if index > 0 && bits.flag()? {
            bits.skip(1)?;
            bits.golomb()?;
            for _ in 0..=std::mem::take(&mut pictures) {
                let is_used = bits.flag()?;
                pictures += u32::from(is_used || bits.flag()?);
            }
        } else {
            pictures = bits.golomb()?.checked_add(bits.golomb()?)?;
            (0..pictures).try_for_each(|_| bits.golomb().and_then(|_| bits.skip(1)))?;
        }
    }
    Some(())
}

/// The colours in the payload of a sequence header (AV1, 5.5). `None` if it names none, or is that of a still image.
pub(super) fn av1_colours(header: &[u8]) -> Option<Colours> {
    let bits = &mut Reader::new(header);
    let profile = bits.take(3)?;
    (bits.take(2)? & 1 == 0).then_some(())?;
    let mut delay_bits = None;
    // Timing, and the model of the decoder.
    if bits.flag()? {
        bits.skip(64)?;
        if bits.flag()? {
            bits.golomb()?;
        }
        if bits.flag()? {
            delay_bits = Some(bits.take(5)? as usize + 1);
            bits.skip(42)?;
        }
    }
    let has_display_delays = bits.flag()?;
    // The operating points.
    for _ in 0..=bits.take(5)? {
        let has_tier = bits.take(17)? & 31 > 7;
        bits.skip(has_tier.into())?;
        if let Some(len) = delay_bits
            && bits.flag()?
        {
            bits.skip(2 * len + 1)?;
        }
        if has_display_delays && bits.flag()? {
            bits.skip(4)?;
        }
    }
    let size_bits = bits.take(4)? + bits.take(4)? + 2;
    bits.skip(size_bits as usize)?;
    // The lengths of frame IDs.
    if bits.flag()? {
        bits.skip(7)?;
    }
    let has_order_hints = bits.take(8)? & 1 == 1;
    bits.skip(2 * usize::from(has_order_hints))?;
    let may_choose_screen_tools = bits.flag()?;
    if (may_choose_screen_tools || bits.flag()?) && !bits.flag()? {
        bits.skip(1)?;
    }
    bits.skip(3 * usize::from(has_order_hints) + 3)?;
    // The bit depth, and the flag for monochrome video.
    let is_deep = bits.flag()?;
    bits.skip(usize::from(profile == 2 && is_deep) + usize::from(profile != 1))?;
    bits.flag()?.then(|| colours(bits))?
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (0..hex.len()).step_by(2).map(byte).collect()
    }

    const fn hdr(transfer: u8) -> Colours {
        Colours {
            primaries: 9,
            transfer,
            matrix: 9,
        }
    }

    #[test]
    fn the_headers_of_x264_x265_and_libaom_are_read() {
        let broadcast = Sequence::read(
            Syntax::H264,
            &bytes("67640015acd9444dff80200016b509120940000003004000000c87c50a6580"),
        )
        .look;
        assert!(broadcast.is_interlaced);
        assert_eq!(broadcast.shown((720, 576)), (1024, 576));
        assert_eq!(broadcast.colours, hdr(18));
        let hevc = Sequence::read(Syntax::Hevc, &bytes("42010102200000030090000003000003001ea0208104d96566924e578735091009040000030004000003006420")).look;
        assert_eq!(hevc.shown((1440, 1080)), (1920, 1080));
        assert_eq!((hevc.colours, hevc.is_interlaced), (hdr(16), false));
        assert_eq!(
            av1_colours(&bytes("00000002afff9b5f2a12201208")),
            Some(hdr(16))
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: RngSeed::Fixed(53), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn no_header_stretches_a_frame_more_than_threefold(unit in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = av1_colours(&unit);
            for syntax in [Syntax::H264, Syntax::Hevc] {
                let (width, height) = Sequence::read(syntax, &unit).look.shown((300, 200));
                prop_assert!((100..=900).contains(&width) && height == 200);
            }
        }
    }
}
