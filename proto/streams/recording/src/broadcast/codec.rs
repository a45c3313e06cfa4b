//! The row of a broadcast as the Raft log stores it: the title, and a list of numbers. A later release may append numbers.

use bytes::Bytes;
use ledger::tables::Schema;
use model::leb128::{put, take};
use model::{Epoch, MediaTime, Position};

use super::{Bound, Broadcast, Clock, EPOCHS_MAX, Ending, Presence, Trim};

const PRESENCES: [Presence; 4] = [
    Presence::OnAir,
    Presence::Covered,
    Presence::Lost,
    Presence::Left,
];

const ENDINGS: [Ending; 4] = [
    Ending::OffAir,
    Ending::Ended,
    Ending::Switched,
    Ending::Edited,
];

impl Schema for Broadcast {
    const TABLE: &'static str = "broadcasts";

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        put(&mut out, self.title.len() as u64);
        out.extend_from_slice(self.title.as_bytes());
        let flags = [self.is_private, self.is_hidden, self.is_deleted].map(u64::from);
        let names = [self.id.0, self.log, self.tag, self.first_frame];
        let times = [self.began_ms, self.aired_ms, self.open_until_ms];
        let rest = [
            self.presence as u64,
            self.revision,
            self.epochs.len() as u64,
        ];
        for number in [&flags[..], &names, &times, &rest].concat() {
            put(&mut out, number);
        }
        let mut before = 0;
        for epoch in &self.epochs {
            put(&mut out, epoch.0.wrapping_sub(before));
            before = epoch.0;
        }
        let walls = self.unlabelled.as_ref();
        put_some(&mut out, walls.map(|it| [*it.start(), *it.end()]));
        put_some(&mut out, self.recorded_from.map(|it| [it.epoch.0, it.seq]));
        put_some(&mut out, self.ending.map(|it| [it as u64]));
        put_some(&mut out, self.stop.map(|it| [it]));
        for bound in [self.trim.start, self.trim.end] {
            let numbers = bound.map(|it| [it.epoch.0, it.seq, it.time.0, it.offset_ms]);
            put_some(&mut out, numbers);
        }
        put(&mut out, self.clock.id);
        put(&mut out, self.clock.zero_ms);
        let dates = self.earlier_dates.as_ref();
        put_some(&mut out, dates.map(|it| [*it.start(), *it.end()]));
        put(&mut out, self.has_long_id.into());
        put(&mut out, self.is_rehearsal.into());
        // A copy, because the vector has spare capacity and the row stays in memory.
        Bytes::copy_from_slice(&out)
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let bytes = &mut bytes;
        let len = usize::try_from(take(bytes)?).ok()?;
        let title = str::from_utf8(bytes.split_off(..len)?).ok()?.to_owned();
        let [is_private, is_hidden, is_deleted] = take_all(bytes)?.map(|it| it != 0);
        let [id, log, tag, first_frame] = take_all(bytes)?;
        let [began_ms, aired_ms, open_until_ms] = take_all(bytes)?;
        let [presence, revision, count] = take_all(bytes)?;
        if !(1..=EPOCHS_MAX as u64).contains(&count) {
            return None;
        }
        let (mut epochs, mut epoch) = (Vec::new(), 0_u64);
        for _ in 0..count {
            epoch = epoch.wrapping_add(take(bytes)?);
            epochs.push(Epoch(epoch));
        }
        let bound = |[epoch, seq, time, offset_ms]: [u64; 4]| Bound {
            epoch: Epoch(epoch),
            seq,
            time: MediaTime(time),
            offset_ms,
        };
        Some(Self {
            unlabelled: take_some(bytes)?.map(|[from, until]| from..=until),
            recorded_from: take_some(bytes)?.map(|[epoch, seq]| Position {
                epoch: Epoch(epoch),
                seq,
            }),
            ending: take_some(bytes)?.map(|[it]| variant(ENDINGS, it)),
            stop: take_some(bytes)?.map(|[it]| it),
            trim: Trim {
                start: take_some(bytes)?.map(bound),
                end: take_some(bytes)?.map(bound),
            },
            clock: take_all(bytes)
                .map_or_else(Clock::default, |[id, zero_ms]| Clock { id, zero_ms }),
            earlier_dates: take_some(bytes).flatten().map(|[from, until]| from..=until),
            has_long_id: take(bytes) == Some(1),
            is_rehearsal: take(bytes) == Some(1),
            id: Epoch(id),
            presence: variant(PRESENCES, presence),
            log,
            tag,
            epochs,
            first_frame,
            began_ms,
            aired_ms,
            open_until_ms,
            is_private,
            is_hidden,
            revision,
            title,
            is_deleted,
        })
    }
}

/// A variant of a later release reads as the last known one.
fn variant<T: Copy, const N: usize>(all: [T; N], number: u64) -> T {
    all[usize::try_from(number).unwrap_or(N).min(N - 1)]
}

fn put_some<const N: usize>(out: &mut Vec<u8>, numbers: Option<[u64; N]>) {
    put(out, numbers.is_some().into());
    numbers.into_iter().flatten().for_each(|it| put(out, it));
}

fn take_all<const N: usize>(bytes: &mut &[u8]) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = take(bytes)?;
    }
    Some(numbers)
}

#[expect(
    clippy::option_option,
    reason = "the outer one is for bytes that end early"
)]
fn take_some<const N: usize>(bytes: &mut &[u8]) -> Option<Option<[u64; N]>> {
    match take(bytes)? {
        0 => Some(None),
        _ => take_all(bytes).map(Some),
    }
}
