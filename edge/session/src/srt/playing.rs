//! An SRT player: turns the frames of a stream into MPEG-TS, and passes that to its connection.

use std::rc::Rc;
use std::time::{Duration, Instant};

use remux::ts;
use srt::Reason;
use tracing::info;

use super::state::{Client, State};
use crate::neutral::Adapter as _;
use edge_access::{Grant, Play};
use edge_egress::{Next, Reader};
use edge_observe::trace::{Fault, Losses};

/// The way from a stream to a connection.
pub(super) struct Outflow {
    pub(super) reader: Reader,
    grant: Grant<Play>,
    muxer: ts::Writer,
    losses: Losses,
    /// When the next frame that MPEG-TS cannot carry renews the stream's problem.
    complaint_due: Instant,
    /// When the player is given up, unless a frame comes; `None` after the first one.
    pub(super) first_frame_due: Option<Instant>,
    /// The call is accepted even without a frame: the stream is pulled on demand, or the gate has used up the caller's time.
    pub(super) may_wait: bool,
}

/// How long an accepted player waits for the first frame.
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(20);

const COMPLAIN_EVERY: Duration = Duration::from_secs(10);

/// Bytes that an SRT player has not acknowledged, from which on no more frames are read for it. A slow player then lags in its
/// cursor, and skips there.
const UNACKNOWLEDGED_MAX: usize = 2 << 20;

impl State {
    /// The client may play. Returns `None` if there is no room for it.
    pub(super) fn play(
        &mut self,
        own: &Rc<Client>,
        grant: &Grant<Play>,
        query: &str,
        now: Instant,
    ) -> Option<Outflow> {
        let jobs = own.context.settings.ingest.streams.jobs();
        let is_on_demand = jobs.catalog().is_on_demand(&grant.stream().path());
        let is_late = self.call_times().is_some_and(|call| call.is_late(now));
        let grant = grant.of_rendition(jobs.rendition(grant.stream(), query));
        match self.shared.0.readers.watch(&grant) {
            Ok(reader) => Some(Outflow {
                reader: reader.on_timeline(),
                grant,
                muxer: ts::Writer::default(),
                losses: Losses::default(),
                complaint_due: now,
                first_frame_due: Some(now + FIRST_FRAME_TIMEOUT),
                may_wait: is_on_demand || is_late,
            }),
            Err(short) => {
                self.expel(own, short.into(), now);
                None
            }
        }
    }

    /// Whether the connection takes another frame.
    pub(super) fn has_room(&self) -> bool {
        self.connection()
            .is_none_or(|it| it.held() < UNACKNOWLEDGED_MAX)
    }

    /// Passes on what the reader has found.
    pub(super) fn handle_next(
        &mut self,
        own: &Client,
        outflow: &mut Outflow,
        next: Next,
        now: Instant,
    ) {
        let (frame, time) = match next {
            Next::Frame { frame, time } => (frame, time),
            Next::Skipped => return own.context.metrics.skips.inc(),
            Next::Unpublished => {
                let playing = self
                    .driver
                    .as_mut()
                    .filter(|_| outflow.first_frame_due.is_none());
                return playing.map_or((), |driver| driver.finish(now));
            }
        };
        if outflow.first_frame_due.take().is_some() {
            self.accept(now);
            let publish = outflow.reader.publish();
            self.trace.start_playing(|| publish);
        }
        let mut packets = Vec::new();
        outflow.muxer.write(&frame, time, &mut packets);
        while let Some(notice) = outflow.muxer.poll_notice() {
            info!(client = own.number, stream = %outflow.grant.stream(), "{notice}");
            self.trace
                .fail(Fault::new("no_media", format!("{notice}.")));
        }
        if outflow.muxer.has_left_out() && outflow.complaint_due <= now {
            outflow.complaint_due = now + COMPLAIN_EVERY;
            let (stream, codec) = (outflow.grant.stream(), flv::codec_name(frame.codec));
            let cause = format!(
                "SRT viewers get no {codec}, because MPEG-TS cannot carry it; send H.264 or HEVC, and AAC."
            );
            (self.shared.0.shortcomings).set_lacking(stream.source().path(), "any", Some(cause));
        }
        if let Some(driver) = self.driver.as_mut().filter(|_| !packets.is_empty())
            && !driver.send(&packets, frame.class, now)
        {
            self.trace.fail(Fault::SKIPPED);
        }
        if let Some(stats) = self.connection().map(srt::Connection::stats) {
            outflow.losses.note(&self.trace, stats.packets, stats.lost);
        }
    }

    /// Nothing of the stream has arrived in time.
    pub(super) fn give_up_play(&mut self, own: &Client, outflow: &Outflow) {
        let fault = self.shared.0.readers.why_absent(&outflow.grant);
        info!(client = own.number, peer = %own.peer, stream = %outflow.grant.stream(), why = %fault.text, "play refused");
        let reason = match fault == Fault::CUT_OFF {
            true => Reason::UNAVAILABLE,
            false => Reason::NOT_FOUND,
        };
        self.trace.close(fault);
        self.refuse(reason);
    }
}
