//! Confirms or stores the last seconds of a publish that has ended. Its edge keeps them until then.
//!
//! A tail passes the reading thread, the storing thread and the copying, each time after the segments that were there before
//! it. So its answer covers them.

use fabric::Arrival;
use fabric::tail::Received;
use media::TailOf;
use model::{Position, RecordMode, Sequenced};
use recording::{Finished, Session, Writer};
use tracing::info;

use crate::Recorder;
use crate::catalog::Note;
use hub::Hub;
use hub::stream::{LinkId, OnLink};

/// An edge's request to confirm or to store the end of a publish.
pub(crate) struct Tail {
    pub(crate) of: TailOf,
    pub(crate) by: OnLink,
    /// `None` if the edge only asks whether the tail is stored.
    pub(crate) segments: Option<Vec<Finished>>,
}

impl Recorder {
    /// Answers a tail on its link, now or when it is stored.
    pub fn take_tail(&self, hub: &Hub, link: LinkId, tail: Received) {
        let Received { id, of, frames } = tail;
        let (by, key, epoch) = (OnLink { link, id }, &of.key, of.end.epoch);
        // An origin was recording the publish, so only a stop from before its last frame excludes the tail.
        let command = self.shared.orders.newest(key);
        let is_stopped = self.broadcasts().is_stopped(key, epoch)
            || command.is_some_and(|it| !it.is_on && it.at_ms < of.read_micros / 1000);
        let is_covered =
            (of.resumed_in).is_some_and(|it| !self.broadcasts().lacks_standby(key, epoch, it));
        if is_stopped || is_covered {
            return hub.links().answer_tail(by, true);
        }
        let segments = (!frames.is_empty()).then(|| {
            info!(stream = %key, %epoch, "recording the end of a publish, which its edge has kept");
            let mode = self.allowed_mode(key, of.record.unwrap_or(RecordMode::Append));
            let session = Session::of(mode, epoch, of.began);
            if let Some((began, notes)) = session.replaces.zip(self.shared.notes.upgrade()) {
                let _ = notes.try_send((key.clone(), Note::Replaced(began)));
            }
            let from = self.broadcasts().recorded_from(key, epoch);
            let mut segments = segments(frames, (from, of.end), session.mode);
            for it in &mut segments {
                it.segment = self.broadcasts().labelled(key, it.segment);
            }
            segments
        });
        self.shared.tails.lock().push(Tail { of, by, segments });
        self.shared.wake_reader();
    }
}

/// The frames before number `from` are not recorded.
fn segments(frames: Vec<Arrival>, (from, end): (u64, Position), mode: RecordMode) -> Vec<Finished> {
    let (mut writer, mut segments) = (Writer::new(mode), Vec::new());
    let now_ms = node::clock::now_ms();
    for arrival in frames {
        match arrival {
            Arrival::InForce { frame, .. } => writer.prime(&frame),
            Arrival::Numbered { seq, frame } if seq < from => writer.prime(&frame),
            Arrival::Numbered { seq, frame } => {
                let at = Position { seq, ..end };
                segments.extend(writer.push(&Sequenced { at, frame }, now_ms));
            }
        }
    }
    segments.extend(writer.end());
    segments
}
