//! Sends a stream as MPEG-TS to an SRT listener.
//!
//! Data messages are not sent, and neither is a track whose codec MPEG-TS cannot carry.

use std::time::Instant;

use jobs::push::{Linger, Skipping, closed_by};
use jobs::wire::{Failure, State};
use model::{Class, Frame};
use node::telemetry::frames::KeyValue;
use problems::job::Unsent;
use remux::ts;

use super::Frames;
use crate::job::Job;
use crate::remote;
use crate::srt::Link;
use edge_egress::{Next, Reader, frame_traces};

struct Destination<'a> {
    job: &'a Job,
    link: Link<'a>,
    writer: ts::Writer,
    /// The MPEG-TS of one frame.
    packets: Vec<u8>,
    skipping: Skipping,
}

/// How long the connection stays open for the last frames of a broadcast that an operator has ended.
const DELIVERED_WITHIN: std::time::Duration = std::time::Duration::from_secs(3);

/// Pushes the stream until it has ended. SRT has no back pressure: the connection drops the frames for which it has no room.
pub(super) async fn send(job: &Job, mut reader: Reader, link: Link<'_>) -> Result<(), Failure> {
    job.enter(State::Running);
    let (began, endpoint) = (Instant::now(), link.endpoint);
    let mut to = Destination {
        job,
        link,
        writer: ts::Writer::default(),
        packets: Vec::new(),
        skipping: Skipping::new(began),
    };
    let (mut linger, mut newest) = (Linger::new(began), began);
    let mut frames = Frames::new(job);
    frames.feed = frames.feed.with_audio_first();
    let mut ignore = |_: srt::Received<'_>| {};
    loop {
        let next = tokio::select! {
            // The step is first, so that it transmits each frame before the next one is read.
            biased;
            now = to.link.step(&mut ignore) => {
                let now = now?;
                if linger.is_over(now) || now > newest + DELIVERED_WITHIN && super::is_ended(job) {
                    return Ok(());
                }
                None
            }
            next = reader.next() => Some(next),
        };
        match next {
            Some(Next::Frame { frame, time }) => {
                linger.handle_frame();
                newest = Instant::now();
                frames.push(job, &frame, time);
                let mut is_key = false;
                while let Some(frame) = frames.feed.poll() {
                    is_key |= to.write(&frame)? && frame.class == Class::Key;
                }
                if let Some(passing) = is_key.then(|| reader.trace_of(&frame)).flatten() {
                    let name = KeyValue::new("selvage.job.name", job.rule.about.name.clone());
                    frame_traces::pass(passing, "frame.push.write", vec![name]);
                }
            }
            Some(Next::Skipped) => job.count_skip(),
            Some(Next::Unpublished) => linger.handle_unpublished(Instant::now()),
            None => {}
        }
        to.link.cover(to.packets.capacity())?;
        if let Some(ended) = to.link.ended() {
            ended?;
            return Err(closed_by(endpoint, began.elapsed()));
        }
    }
}

impl Destination<'_> {
    /// Returns whether the frame is queued.
    fn write(&mut self, frame: &Frame) -> Result<bool, Failure> {
        self.packets.clear();
        self.writer.write(frame, frame.time, &mut self.packets);
        while let Some(notice) = self.writer.poll_notice() {
            self.link.job.note_skipped(notice);
        }
        if self.packets.is_empty() {
            if self.writer.has_left_out() {
                self.job.note_unsent(Unsent::NotCarried(frame.kind));
            }
            return Ok(false);
        }
        let now = Instant::now();
        let is_taken = self.link.send(&self.packets, frame.class, now);
        if let Some(is_skipping) = self.skipping.handle_frame(frame.class, is_taken, now) {
            self.job.set_behind(is_skipping);
            if is_skipping {
                self.job.count_skip();
            }
        }
        if is_taken {
            self.job.count(frame.payload.len());
        } else if self.skipping.is_stalled(frame.class, now) {
            return Err(remote::deaf(self.link.endpoint));
        }
        Ok(is_taken)
    }
}
