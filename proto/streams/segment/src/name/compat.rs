//! Accepts the names that release 0.4.0 lists for live segments and parts.
//!
//! Last needed for release 0.4.0.
//!
//! Playlists of this release have the plain spelling, which 0.4.0 accepts. Those of 0.4.0 differ from it in two ways: some
//! names begin with `r`, and the name of a truncated file may end with the number of a frame that was not packed.
//!
//! To remove this module:
//!
//! 1. Compare names for equality in `Segment::answers_to`.
//! 2. Delete [`Form::Revised`], and the fields `unpacked` of `segment::Truncated` and `segment::Open`.

use super::{Form, Name};

/// The lowest and the highest number of the video and audio frames that came after the last packed frame. They may be lower
/// than the number of that frame, because an aligner reorders the frames of a variant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unpacked(Option<(u64, u64)>);

impl Unpacked {
    pub(crate) const NONE: Self = Self(None);

    /// A frame has added nothing to the segment.
    pub(crate) fn note(&mut self, seq: u64) {
        let (lowest, highest) = self.0.unwrap_or((seq, seq));
        self.0 = Some((lowest.min(seq), highest.max(seq)));
    }

    fn contains(self, seq: u64) -> bool {
        self.0
            .is_some_and(|(lowest, highest)| (lowest..=highest).contains(&seq))
    }
}

impl Name {
    /// Whether this name stands for the same bytes as `plain`.
    pub(crate) fn is_spelling_of(mut self, plain: Self, unpacked: Unpacked) -> bool {
        if self.form == Form::Revised {
            self.form = Form::Plain;
        }
        if plain.last.is_some() && self.last.is_some_and(|last| unpacked.contains(last)) {
            self.last = plain.last;
        }
        self == plain
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unpacked_frame_of_a_variant_may_have_a_lower_number_than_the_last_packed_one() {
        let mut unpacked = Unpacked::NONE;
        unpacked.note(101);
        unpacked.note(100);
        for (asked, plain, is_same) in [
            ("1-7-102.m4s", "1-7-102.m4s", true),
            ("1-7-100.m4s", "1-7-102.m4s", true),
            ("r1-7-101.m4s", "1-7-102.m4s", true),
            ("1-7-99.m4s", "1-7-102.m4s", false),
            ("1-7-103.m4s", "1-7-102.m4s", false),
            ("1-7.m4s", "1-7-102.m4s", false),
            ("1-7.0-100.m4s", "1-7.0.m4s", false),
        ] {
            let [name, plain] = [asked, plain].map(|it| Name::parse(it).unwrap());
            assert_eq!(name.is_spelling_of(plain, unpacked), is_same, "{asked}");
        }
    }
}
