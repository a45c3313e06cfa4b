//! Judges what a demuxer leaves out of a source. The frames that it passes on may look healthy.

use model::Kind;

use crate::code::Code;
use crate::encoder::Progress;
use crate::inspection::{Counted, Inspection};
use crate::problem::Subject;

/// What is left out of a source.
pub struct Losses<'a> {
    /// Frames and segments that were damaged, missing, or found no room, since the publish began.
    pub damaged: u64,
    /// Why something is skipped that may be the source's video or audio.
    pub skipped: &'a dyn Fn(Kind) -> Option<String>,
}

/// Follows one publish.
#[derive(Debug, Default)]
pub struct Watch {
    damaged: Counted,
}

impl Watch {
    /// `path` returns the path of the stream.
    pub fn inspect(
        &mut self,
        losses: &Losses<'_>,
        progress: &Progress,
        path: &dyn Fn() -> String,
        inspection: &mut Inspection,
    ) {
        let (stall, damaged) = (inspection.settings.stall, losses.damaged);
        if self.damaged.still_for(damaged, inspection) < stall && damaged > 0 {
            let cause = format!(
                "The source delivers damaged or incomplete media, so frames are dropped: {damaged} losses so far."
            );
            inspection.find(Code::FramesDropped, Subject::stream(&path()), &cause);
        }
        // A notice about a track that flows has been overtaken, or is about a further track.
        let lacking = [(Kind::Video, "video"), (Kind::Audio, "audio")].into_iter();
        let mut lacking = lacking.filter(|(kind, _)| !progress.has(*kind));
        if let Some((name, why)) =
            lacking.find_map(|(kind, name)| Some((name, (losses.skipped)(kind)?)))
        {
            let cause = format!("The stream has no {name}: {why}.");
            inspection
                .find(Code::TrackSkipped, Subject::stream(&path()), &cause)
                .confirm = stall / 2;
        }
    }
}
