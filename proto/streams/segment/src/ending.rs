//! Where a publish has ended so far, so that the next one can continue its segment numbers and its times.

use bytes::Bytes;
use model::{Class, Epoch, Frame, MediaTime};

use crate::cut::Cut;
use crate::mapping::{Both, Mapping, Medium};

/// Follows the newest segment of a stream. Origins and subscribing edges each have one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ending {
    /// The newest cut, with the ends of its tracks.
    cut: Option<Cut>,
    /// The publish of that cut and its mapping, unless another node has reported the cut.
    followed: Option<(Epoch, Mapping)>,
}

impl Ending {
    /// Knows no segment.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            cut: None,
            followed: None,
        }
    }

    /// Looks at the next frame, which its publisher has stamped with the time `published`.
    pub fn note(&mut self, epoch: Epoch, frame: &Frame, published: MediaTime) {
        if frame.is_boundary()
            && let Some(cut) = Cut::read(&frame.payload)
        {
            (self.cut, self.followed) = (Some(cut), cut.layout.map(|it| (epoch, it.mapping)));
        }
        let layout = self.cut.as_mut().and_then(|cut| cut.layout.as_mut());
        let followed = self.followed.as_mut().filter(|(own, _)| *own == epoch);
        let Some((layout, (_, mapping))) = layout.zip(followed) else {
            return;
        };
        match frame.class {
            Class::Cut => *mapping = Mapping::of_shift(&frame.payload).unwrap_or(*mapping),
            Class::Key | Class::Delta | Class::Audio => {
                if let Some(medium) = mapping.main(frame) {
                    mapping.place(medium, published);
                }
            }
            Class::Config | Class::Clear | Class::Data => {}
        }
        layout.ends = Both(Medium::BOTH.map(|it| mapping.floor(it).max(layout.ends[it])));
    }

    /// Takes the [`Self::payload`] of another node, which may have received more.
    pub fn merge(&mut self, payload: &[u8]) {
        let Some(other) = Cut::read(payload) else {
            return;
        };
        match &mut self.cut {
            Some(own) if own.number > other.number => {}
            Some(own) if own.number == other.number => {
                if let Some((own, other)) = own.layout.as_mut().zip(other.layout) {
                    own.ends = Both(Medium::BOTH.map(|it| own.ends[it].max(other.ends[it])));
                }
            }
            Some(_) | None => (self.cut, self.followed) = (Some(other), None),
        }
    }

    /// The newest cut for [`Cut::read`], with the ends of its tracks; empty if there was none.
    #[must_use]
    pub fn payload(&self) -> Bytes {
        self.cut
            .map(|cut| cut.frame(MediaTime::default()).payload)
            .unwrap_or_default()
    }
}
