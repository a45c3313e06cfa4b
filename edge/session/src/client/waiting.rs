//! Why a viewer has no video: what the traces of live plays learn from a session.

use std::time::{Duration, Instant};

use rtmp::StreamId;

use super::Client;
use super::state::{Role, State};
use edge_egress::viewers::Play;
use edge_observe::trace::Fault;

/// The span of a play without media ends after this time, so that it is exported while the viewer waits.
const FIRST_MEDIA_MAX: Duration = Duration::from_secs(10);

/// A viewer that leaves with a socket that was full for so long has left because of that.
const STALLED: Duration = Duration::from_secs(3);

/// The message streams whose play has no media yet. A traced one has the time at which its trace says why.
#[derive(Default)]
pub(super) struct Waiting(Vec<(StreamId, Option<Instant>)>);

impl Waiting {
    /// A play begins.
    pub(super) fn add(&mut self, play: &Play, now: Instant) {
        self.remove(play.id());
        let due = play.trace().is_on().then(|| now + FIRST_MEDIA_MAX);
        self.0.push((play.id(), due));
    }

    /// A play was written media.
    pub(super) fn handle_media(&mut self, play: &Play) {
        // Nearly always, all plays have got media.
        if !self.0.is_empty() && play.has_source() && self.remove(play.id()) {
            play.trace().start_playing(|| play.stream().publish.get());
        }
    }

    /// The play waits no longer. Returns whether it did.
    pub(super) fn remove(&mut self, stream: StreamId) -> bool {
        self.0.extract_if(.., |(id, _)| *id == stream).count() > 0
    }

    /// When [`State::report_waiting`] is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.iter().filter_map(|(_, due)| *due).min()
    }
}

impl State {
    /// Ends the spans of plays that have waited too long.
    pub(super) fn report_waiting(&mut self, own: &Client, now: Instant) {
        for (id, due) in &mut self.waiting.0 {
            if due.take_if(|due| *due <= now).is_some()
                && let Some(Role::Playing(play)) = self.streams.get(id)
            {
                play.trace().fail(own.why_no_media(play));
            }
        }
    }

    /// A play is over.
    pub(super) fn end_waiting(&mut self, own: &Client, play: &Play) {
        if self.waiting.remove(play.id()) {
            play.trace().leave(|| own.why_no_media(play));
        } else if self
            .timeouts
            .stalled_since()
            .is_some_and(|since| since.elapsed() >= STALLED)
        {
            play.trace().fail(Fault::STALLED);
        }
    }
}

impl Client {
    /// The stream of a play has ended, and no other publisher has followed.
    pub(super) fn report_stream_end(&self, play: &Play) {
        play.trace().end_stream(self.is_cut_off());
    }

    /// Whether the edge has lost all origins.
    pub(super) fn is_cut_off(&self) -> bool {
        self.context.settings.ingest.streams.is_cut_off()
    }

    fn why_no_media(&self, play: &Play) -> Fault {
        let (streams, stream) = (&self.context.settings.ingest.streams, play.stream());
        streams.why_absent(stream.key(), stream.is_published())
    }
}
