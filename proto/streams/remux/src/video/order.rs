//! Derives decoding times. RTP and some transport streams have only presentation times, with frames in the order of decoding.

/// If at most `depth` frames precede a frame in decoding and follow it in presentation, the sorted presentation times,
/// delayed by `depth` frames, are decoding times. No frame waits for a later one.
#[derive(Debug, Default)]
pub(crate) struct Order {
    /// The depth in the sequence parameter set, or 0.
    declared: usize,
    /// The depth that B-frames have shown to be needed.
    depth: usize,
    run: Option<Run>,
    /// The run before the last frame, if that frame has begun a new one. One wrong timestamp does not end a run.
    before: Option<Run>,
}

/// Frames without a jump of the clock.
#[derive(Debug)]
struct Run {
    /// Presentation times that have not been used as decoding times, the lowest last.
    pending: Vec<i64>,
    decoded: i64,
    /// The distance between the last two decoding times, once there are two real ones.
    step: Option<i64>,
    /// The invented times among `pending`.
    invented: usize,
}

/// The most frames that H.264 and HEVC may reorder.
const DEPTH_MAX: usize = 16;

/// The depth is raised no further than this without a declaration. Encoders use 2, or 4 with fields.
const LEARNED_MAX: usize = 4;

/// The distance between frames until a track has shown it.
const STEP_MS: i64 = 33;

/// A frame may be this far ahead, or [`STEPS_AHEAD`] frames, or [`UNKNOWN_AHEAD_MS`] at the beginning.
const AHEAD_MS: i64 = 1_000;
const STEPS_AHEAD: i64 = 20;
const UNKNOWN_AHEAD_MS: i64 = 60_000;

impl Run {
    /// Whether the clock has not jumped before this presentation time. It may be `slack` too early.
    fn fits(&self, shown: i64, slack: i64) -> bool {
        let ahead = self
            .step
            .map_or(UNKNOWN_AHEAD_MS, |it| AHEAD_MS.max(STEPS_AHEAD * it));
        let newest = self.pending.first().copied().unwrap_or(self.decoded);
        (self.decoded - slack..=newest.max(self.decoded) + ahead).contains(&shown)
    }
}

impl Order {
    /// A sequence parameter set has this depth.
    pub(crate) fn declare(&mut self, depth: usize) {
        let depth = depth.min(DEPTH_MAX);
        if std::mem::replace(&mut self.declared, depth) != depth {
            (self.depth, self.run, self.before) = (depth, None, None);
        }
    }

    /// The decoding time of the next frame. `is_bidirectional` says that the frame is known to be a B-frame.
    pub(crate) fn place(&mut self, shown: i64, is_bidirectional: bool) -> i64 {
        let slack = if is_bidirectional { AHEAD_MS } else { 0 };
        let fits = |it: &mut Run| it.fits(shown, slack);
        let mut before = self.before.take();
        // A run of one frame accepts much, so the run before it is asked first.
        let run = before.take_if(|it| it.fits(shown, 0) && it.step.is_some());
        let mut run = run.or_else(|| self.run.take_if(fits)).unwrap_or_else(|| {
            self.before = self.run.take();
            let step = self.before.as_ref().and_then(|it| it.step);
            let step = step.unwrap_or(STEP_MS).min(STEP_MS);
            let pending: Vec<_> = (1..).take(self.depth).map(|it| shown - it * step).collect();
            Run {
                decoded: pending.last().copied().unwrap_or(shown),
                invented: pending.len() + 1,
                pending,
                step: None,
            }
        });
        if shown < run.decoded && self.depth < LEARNED_MAX {
            self.depth += 1;
        }
        let at = run.pending.partition_point(|it| *it > shown);
        run.pending.insert(at, shown);
        let lowest = (run.pending.len() > self.depth).then(|| run.pending.pop());
        let lowest = lowest.flatten().filter(|it| *it >= run.decoded);
        let decoded = lowest.unwrap_or(run.decoded + 1);
        if run.invented == 0 && decoded > run.decoded + 1 {
            run.step = Some(decoded - run.decoded);
        }
        (run.decoded, run.invented) = (decoded, run.invented.saturating_sub(1));
        self.run = Some(run);
        decoded
    }
}
