//! A pull with three URLs, whose sources refuse, fall silent, freeze their clocks and lose tracks, while its worker pauses.

use std::time::{Duration, Instant};

use jobs::Retries;
use jobs::endpoint::Endpoint;
use jobs::pull::{Action, Line, Outcome, Pull};
use jobs::wire::Failure;
use model::{Kind, MediaTime};

use super::Durable;
use crate::dice::Dice;

/// Sources send a frame of each track in each step, and a key frame in every fourth.
const STEP: Duration = Duration::from_millis(500);

/// Longer than the longest pause between repairs, followed by the longest trial period.
const CALM: Duration = Duration::from_secs(1_100);

/// The longest timeout of a pull, and the steps until it is noticed.
const STANDS_MAX: Duration = Duration::from_secs(62);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    Refuses,
    Silent,
    Frozen,
    NoVideo,
    NoAudio,
    /// It takes no second connection.
    Single,
}

const FAULTS: [Fault; 7] = [
    Fault::None,
    Fault::Refuses,
    Fault::Silent,
    Fault::Frozen,
    Fault::NoVideo,
    Fault::NoAudio,
    Fault::Single,
];

#[derive(Clone, Copy)]
struct Connection {
    url: usize,
    /// The source's clock.
    ms: u64,
    /// Its audio has stopped for good, although that of the source goes on.
    is_mute: bool,
    audio_frames: u32,
}

struct PullSimulation {
    pull: Pull,
    retries: Retries,
    now: Instant,
    faults: [Fault; 3],
    lines: [Option<Connection>; 2],
    began: Instant,
    /// When the next attempt begins, if none runs.
    due: Option<Instant>,
    /// The newest times of the publish's tracks, and for how long the worker has published no newer one.
    publish: Option<([u64; 2], Duration)>,
    switches: u64,
}

pub(super) fn run(
    mut dice: Dice,
    trouble: Duration,
    trace: bool,
    counts: &mut Durable,
) -> Result<(), String> {
    let urls = ["rtsp://a/", "http://b/", "srt://c:1"].map(|it| Endpoint::parse(it, "").unwrap());
    let zero = Instant::now();
    let mut world = PullSimulation {
        pull: Pull::new(&urls),
        retries: Retries::new(Duration::from_secs(30), dice.draw()),
        now: zero,
        faults: [Fault::None; 3],
        lines: [None; 2],
        began: zero,
        due: Some(zero),
        publish: None,
        switches: 0,
    };
    let mut step = 0;
    while world.now < zero + trouble {
        if dice.in_thousand(60) {
            world.faults[dice.below(3)] = FAULTS[dice.below(FAULTS.len())];
            if trace {
                println!("{:>10?} sources: {:?}", world.now - zero, world.faults);
            }
        } else if dice.in_thousand(5) {
            world.now += dice.between(STEP, 100 * STEP);
        } else if let Some(main) = &mut world.lines[0] {
            main.is_mute |= dice.in_thousand(5) && main.audio_frames > 1;
        }
        step += 1;
        world.step(step)?;
    }
    world.faults = [Fault::None; 3];
    let end = world.now + CALM;
    while !world.is_well() {
        if world.now >= end {
            return Err(format!("the pull has not recovered: {:?}", world.pull));
        }
        step += 1;
        world.step(step)?;
    }
    counts.switches += world.switches;
    Ok(())
}

impl PullSimulation {
    /// Whether both tracks of the first URL are published.
    fn is_well(&self) -> bool {
        let both = self.lines[0].zip(self.publish);
        both.is_some_and(|(main, (times, _))| main.url == 0 && times == [main.ms; 2])
    }

    fn step(&mut self, step: u64) -> Result<(), String> {
        self.now += STEP;
        if self.due.take_if(|due| *due <= self.now).is_some() {
            self.began = self.now;
            self.pull.begin(self.now);
        }
        self.pull.handle_tick(self.now);
        self.obey();
        if let Some((_, stood)) = &mut self.publish {
            *stood += STEP;
            if *stood > STANDS_MAX {
                return Err(format!(
                    "the pull runs, and its stream stands: {:?}",
                    self.pull
                ));
            }
        }
        for line in [Line::Main, Line::Probe] {
            for kind in [Kind::Audio, Kind::Video] {
                self.deliver(line, kind, step.is_multiple_of(4));
                self.obey();
            }
        }
        Ok(())
    }

    fn deliver(&mut self, line: Line, kind: Kind, is_key: bool) {
        let main = self.lines[0].map(|it| it.url);
        let Some(connection) = &mut self.lines[line as usize] else {
            return;
        };
        let fault = self.faults[connection.url];
        let is_second = line == Line::Probe && main == Some(connection.url);
        if fault == Fault::Refuses || fault == Fault::Single && is_second {
            return self
                .pull
                .handle_end(line, Some(Failure::new("refused", "")), self.now);
        }
        if kind == Kind::Audio && fault != Fault::Frozen {
            connection.ms += 500;
        }
        let payload: &[u8] = match (kind, fault) {
            (_, Fault::Silent) | (Kind::Video, Fault::NoVideo) | (Kind::Audio, Fault::NoAudio) => {
                return;
            }
            (Kind::Audio, _) if connection.is_mute => return,
            (Kind::Audio, _) => b"\xaf\x01aac",
            _ if is_key => b"\x17\x01\0\0\0key",
            _ => b"\x27\x01\0\0\0delta",
        };
        connection.audio_frames += u32::from(kind == Kind::Audio && fault != Fault::Frozen);
        let frame = flv::frame(kind, MediaTime(connection.ms), payload.into());
        self.pull
            .handle_frame(line, frame.unwrap().unwrap(), self.now);
    }

    fn obey(&mut self) {
        while let Some(action) = self.pull.poll() {
            match action {
                Action::Open(line, url) => {
                    self.lines[line as usize] = Some(Connection {
                        url,
                        ms: 0,
                        is_mute: false,
                        audio_frames: 0,
                    });
                }
                Action::CloseProbe => self.lines[1] = None,
                Action::Promote(_) => {
                    self.lines = [self.lines[1], None];
                    self.switches += 1;
                }
                Action::Publish => self.publish = Some(([0; 2], Duration::ZERO)),
                Action::Forward(frame) => {
                    let (times, stood) = self.publish.as_mut().unwrap();
                    let newest = &mut times[usize::from(frame.kind == Kind::Audio)];
                    if frame.time.0 > std::mem::replace(newest, frame.time.0) {
                        *stood = Duration::ZERO;
                    }
                }
                Action::Report(_) | Action::Unpublish => {}
                Action::End(outcome) => {
                    let has_failed = matches!(outcome, Outcome::Failed(_));
                    self.due =
                        Some(self.now + self.retries.pause(has_failed, self.now - self.began));
                    (self.lines, self.publish) = ([None; 2], None);
                }
            }
        }
    }
}
