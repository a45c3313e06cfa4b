//! A recording as one audience gets it.

use std::sync::Arc;

use model::Epoch;
use recording::Timeline;
use recording::broadcast::Broadcast;
use recording::listing::{Lack, Listing};
use recording::sessions::{Audience, Grouping, Session, Which};

use super::pause::Pause;
use edge_observe::trace::Fault;

/// A recording, as the origins know it now.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// Its segments, with [folds](recording::Outline) if the recording is long. There is no recording if it has none.
    pub timeline: Arc<Timeline>,
    /// The same with what there is of the segment that is being made, for players that follow the recording.
    pub newest: Arc<Timeline>,
    /// Divides both into sessions.
    pub grouping: Grouping,
    /// The segments are those of a VOD file.
    pub is_file: bool,
    /// The stream is published.
    pub is_live: bool,
    /// An origin records it.
    pub is_recorded: bool,
    /// The epoch of the stream's newest publish, which may have no recording segment yet.
    pub last_publish: Epoch,
    /// More segments will follow.
    pub is_growing: bool,
    /// There is a VOD file or recording of this name that cannot be played, and why. The timeline is empty then.
    pub unplayable: Option<Arc<str>>,
    /// The lookup has failed, and may succeed later. `unplayable` has the reason, or is `None` if no origin has answered.
    pub is_unavailable: bool,
    /// The timelines may lack segments.
    pub lack: Option<Lack>,
    /// A store that has not answered may have a further broadcast.
    pub is_short: bool,
}

impl Found {
    /// The whole recording, for operators.
    pub(super) fn of(listing: &Listing, pause: Option<Pause>) -> Self {
        let state = &listing.state;
        let found = Self {
            grouping: listing.grouping.clone(),
            is_file: state.is_file,
            is_live: state.is_live,
            is_recorded: state.is_recorded,
            last_publish: listing.catalog.last,
            unplayable: state.unplayable.as_deref().map(Arc::from),
            is_unavailable: !state.has_answer && listing.timeline.entries().is_empty(),
            lack: listing.lack(),
            is_short: listing.is_short(),
            ..Self::default()
        };
        if let Some(why) = listing.why_unavailable() {
            return found.unavailable(why);
        }
        let may_grow = |pause: Pause| {
            (listing.timeline).may_grow(&listing.catalog, state.is_live, pause.now_ms())
        };
        Self {
            timeline: listing.timeline.clone(),
            newest: listing.newest.clone(),
            is_growing: state.is_recorded || pause.is_some_and(may_grow),
            ..found
        }
    }

    /// The same without segments, for a reason that may pass.
    #[must_use]
    pub fn unavailable(self, why: &str) -> Self {
        Self {
            unplayable: Some(why.into()),
            is_unavailable: true,
            ..self.narrowed(Arc::default(), Arc::default(), true)
        }
    }

    /// Only the session that a viewer means.
    pub fn of_session(self, which: Which) -> Self {
        // The two timelines end with different sessions until a new broadcast has a finished segment.
        let latest = || Some(self.grouping.find(&self.timeline, None)?.id());
        let which = which.or_else(latest);
        let of = |timeline| {
            let session = self.grouping.find(timeline, which);
            let alone = session.as_ref().map(Session::timeline).unwrap_or_default();
            (Arc::new(alone), session.is_some_and(|it| it.is_last))
        };
        let ((timeline, _), (newest, is_last)) = (of(&self.timeline), of(&self.newest));
        if self.is_short && !self.is_unavailable && newest.entries().is_empty() {
            return self
                .unavailable("a store that may have this broadcast does not answer: try again");
        }
        self.narrowed(timeline, newest, is_last)
    }

    /// The ID of the session that is being recorded. `None` until the present publish has a finished segment.
    pub fn current_session(&self) -> Option<Epoch> {
        let sessions = self.grouping.sessions(&self.timeline);
        let last = sessions.iter().find(|it| it.is_last)?;
        let has_ended = last.broadcast.is_some_and(Broadcast::awaits_successor);
        (self.is_recorded && last.last_epoch() == self.last_publish && !has_ended)
            .then(|| last.id())
    }

    /// Bytes of its timelines.
    pub fn memory(&self) -> u64 {
        let of = |timeline: &Timeline| size_of_val(timeline.entries()) as u64;
        of(&self.newest)
            + u64::from(!Arc::ptr_eq(&self.timeline, &self.newest)) * of(&self.timeline)
    }

    /// What an audience may get.
    pub(super) fn for_audience(&self, audience: Audience) -> Self {
        let (newest, has_last) = self.grouping.for_audience(&self.newest, audience);
        let timeline = match Arc::ptr_eq(&self.timeline, &self.newest) {
            true => newest.clone(),
            false => self.grouping.for_audience(&self.timeline, audience).0,
        };
        self.clone().narrowed(timeline, newest, has_last)
    }

    /// Some sessions of the recording. Only the last session can grow.
    fn narrowed(self, timeline: Arc<Timeline>, newest: Arc<Timeline>, has_last: bool) -> Self {
        Self {
            timeline,
            newest,
            is_recorded: self.is_recorded && has_last,
            is_growing: self.is_growing && has_last,
            ..self
        }
    }

    /// Why there is nothing to play. `is_cut_off`: the edge has lost all origins.
    pub fn why_nothing(&self, is_cut_off: bool) -> Fault {
        match &self.unplayable {
            Some(why) if self.is_unavailable => Fault::new("unavailable", why.to_string()),
            Some(why) => Fault::new("unplayable", why.to_string()),
            None if is_cut_off || self.is_unavailable => Fault::CUT_OFF,
            None => Fault::NOT_RECORDED,
        }
    }
}
