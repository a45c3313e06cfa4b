//! The frames of a publisher who cannot be slowed down, until its ingest takes them.

use model::Frame;
use relay::overflow::Overflow;

use super::Publication;
use edge_observe::trace::Fault;

#[derive(Default)]
pub(crate) struct Waiting {
    pub(crate) frames: Overflow,
    /// No more frames come, so those that wait are passed on even if the origin is behind.
    pub(crate) is_finished: bool,
}

impl Waiting {
    /// Passes on the frames that wait and those of `next`, as far as the ingest takes them. Returns whether it took any.
    pub(crate) fn pass(
        &mut self,
        to: &mut Publication,
        mut next: impl FnMut() -> Option<Frame>,
    ) -> Result<bool, Fault> {
        let mut has_passed = false;
        loop {
            while !to.ingest.is_requested()
                && (to.ingest.wants_frames() || self.is_finished)
                && let Some(frame) = self.frames.pop()
            {
                to.push(frame, || 0)?;
                has_passed = true;
            }
            let Some(frame) = next() else {
                return Ok(has_passed);
            };
            let why = "The publisher changes its codec settings too often.";
            (self.frames.push(frame)).map_err(|_| Fault::new("limit", why))?;
        }
    }
}
