//! The publisher's edge, and the recorder of the origin that carries the stream.

use bytes::Bytes;
use model::{Class, Epoch, FourCc, Frame, Kind, MediaTime, Position, RecordMode, Sequenced, Slot};
use recording::repair::pass::Work;
use recording::repair::preference;
use recording::seal::Provenance;
use recording::{Finished, Session, Writer};
use segment::Cutter;

use super::{RecordingSimulation, TICK};
use crate::durable::log::{Fault, ORIGINS};
use crate::durable::origins::{Cluster as _, NAMES, THIS};

/// Frames from one key frame to the next.
const KEY_EVERY: u64 = 4;

pub(super) struct Publish {
    pub(super) epoch: Epoch,
    began: Epoch,
    wanted: RecordMode,
    /// The wall time of its edge at the start of the simulation.
    clock_ms: u64,
    cutter: Cutter,
    /// The frames of this epoch.
    sent: Vec<Sequenced>,
    pub(super) carrier: usize,
    writer: Writer,
    /// The first frame of the segment that is being made: the edge repeats from there.
    open: u64,
    /// The first frame after the last deletion.
    border: u64,
    frames: u64,
}

impl Publish {
    fn session(&self) -> Session {
        Session::of(self.wanted, self.epoch, self.began)
    }

    /// The recording is deleted now. Returns the number of the next frame.
    pub(super) const fn mark_border(&mut self) -> u64 {
        self.border = self.sent.len() as u64;
        self.border
    }
}

impl RecordingSimulation<'_> {
    pub(super) fn start_publish(&mut self, carrier: usize) {
        if self.log.faults[carrier] == Fault::Paused {
            return;
        }
        let modes = [
            RecordMode::Replace,
            RecordMode::Append,
            RecordMode::AppendWithGap,
        ];
        let (epoch, wanted) = (self.next_epoch(), modes[self.dice.below(modes.len())]);
        let clock_ms = 1_766_000_000_000 + 120_000 * self.dice.below(3) as u64;
        self.note(format_args!(
            "publish {} ({wanted:?}, clock {clock_ms}) at origin-{carrier}",
            epoch.0
        ));
        let mut cutter = Cutter::default();
        cutter.begin(epoch, None);
        self.publish = Some(Publish {
            epoch,
            began: epoch,
            wanted,
            clock_ms,
            cutter,
            sent: Vec::new(),
            carrier,
            writer: Writer::new(wanted),
            open: 0,
            border: 0,
            frames: 0,
        });
        self.replace(wanted);
        self.send_frame();
        self.send_frame();
    }

    /// The log has lost the edge for a while, and grants its publish another epoch.
    pub(super) fn restart_publish(&mut self) {
        if self.publish.is_none() || !self.end_epoch() {
            return;
        }
        let epoch = self.next_epoch();
        self.note(format_args!("the publish continues in epoch {}", epoch.0));
        let publish = self.publish.as_mut().unwrap();
        publish.cutter.begin(epoch, None);
        publish.frames = publish.frames.next_multiple_of(KEY_EVERY);
        (publish.epoch, publish.open, publish.border) = (epoch, 0, 0);
        publish.sent.clear();
        publish.writer = Writer::new(publish.session().mode);
        self.send_frame();
        self.send_frame();
    }

    pub(super) fn unpublish(&mut self) {
        if self.publish.is_some() && self.end_epoch() {
            self.note(format_args!("the publish ends"));
            self.publish = None;
        }
    }

    /// Returns false if no origin takes the last frames now.
    fn end_epoch(&mut self) -> bool {
        if !self.leave_paused_carrier() {
            return false;
        }
        let publish = self.publish.as_mut().unwrap();
        if let Some(last) = publish.writer.end() {
            self.store(last);
        }
        true
    }

    /// The stream moves. The origin before stores what it has of the last segment, if it runs.
    pub(super) fn move_to(&mut self, origin: usize) {
        let Some(publish) = &mut self.publish else {
            return;
        };
        if self.log.faults[origin] == Fault::Paused {
            return;
        }
        let (open, last) = (publish.open, publish.writer.end());
        if let Some(last) = last.filter(|_| self.dice.in_thousand(500)) {
            self.store(last);
        }
        self.note(format_args!("the stream moves to origin-{origin}"));
        let publish = self.publish.as_mut().unwrap();
        (publish.carrier, publish.open) = (origin, open);
        publish.writer = Writer::new(publish.session().mode);
        let replay = publish.sent[open as usize..].to_vec();
        for item in replay {
            self.record(&item);
        }
    }

    fn leave_paused_carrier(&mut self) -> bool {
        let runs = |faults: &[Fault], origin: usize| faults[origin] != Fault::Paused;
        if !runs(&self.log.faults, self.publish.as_ref().unwrap().carrier) {
            let Some(next) = (0..ORIGINS).find(|it| runs(&self.log.faults, *it)) else {
                return false;
            };
            self.move_to(next);
        }
        true
    }

    pub(super) fn send_frame(&mut self) {
        if self.publish.is_none() || !self.leave_paused_carrier() {
            return;
        }
        let publish = self.publish.as_mut().unwrap();
        let is_key = publish.frames.is_multiple_of(KEY_EVERY);
        let frame = Frame {
            kind: Kind::Video,
            class: if is_key { Class::Key } else { Class::Delta },
            codec: FourCc(*b"avc1"),
            slot: Slot(0),
            time: MediaTime(publish.frames * TICK.as_millis() as u64),
            payload: Bytes::from_static(b"\x27\x01\0\0\0"),
        };
        publish.frames += 1;
        let wall_ms = publish.clock_ms + self.now.as_millis() as u64;
        let stamps = publish.cutter.note(&frame, wall_ms);
        for frame in stamps.into_iter().chain([frame]) {
            let publish = self.publish.as_mut().unwrap();
            let at = Position {
                epoch: publish.epoch,
                seq: publish.sent.len() as u64,
            };
            if frame.kind == Kind::Video && frame.class != Class::Cut {
                if publish.open < publish.border {
                    self.optional.insert(at);
                } else {
                    self.expected.push(at);
                }
            }
            let item = Sequenced { at, frame };
            publish.sent.push(item.clone());
            self.record(&item);
        }
    }

    fn record(&mut self, item: &Sequenced) {
        let publish = self.publish.as_mut().unwrap();
        publish.writer.set_border(publish.border);
        if let Some(finished) = publish.writer.push(item, 0) {
            publish.open = finished.segment.next;
            self.store(finished);
        }
    }

    /// The carrier stores a segment, copies it to one other origin, and notes it in the row.
    fn store(&mut self, finished: Finished) {
        let key = self.origins.key.clone();
        let Finished { segment, data } = finished.sealed(Provenance::new(THIS, &key));
        let publish = self.publish.as_ref().unwrap();
        let sent = &publish.sent[segment.first as usize..segment.next as usize];
        let video = sent.iter().filter(|item| item.frame.class != Class::Cut);
        let frames: Vec<Position> = video.map(|item| item.at).collect();
        let (carrier, replaces) = (publish.carrier, publish.session().replaces);
        self.note(format_args!("origin-{carrier} stores {segment}"));
        self.frames.insert(segment, frames);
        let others = (0..ORIGINS).filter(|it| *it != carrier && self.reaches(carrier, *it));
        let other = others.min_by_key(|it| preference(&key, NAMES[*it]));
        for origin in other.into_iter().chain([carrier]) {
            let now_ms = self.origins.now_ms;
            assert!(self.origins.disks[origin].put_copy(segment, data.concat(), now_ms));
        }
        let is_noted = self.update(carrier, &|catalog| {
            if let Some(began) = replaces {
                catalog.note_replaced(began);
            }
            catalog.note_stored(&segment);
        });
        if other.is_none() || !is_noted {
            self.origins.schedules[carrier].queue(&key, Work::Count);
        }
    }
}
