//! How fast a client gets data. Flash players define `onBWCheck`, and get the figures by `onBWDone`.

use std::time::{Duration, Instant};

use amf::Value;
use rtmp::StreamId;

use crate::outbox::Outbox;

/// Characters that are sent, one after the other. Two empty calls tell how long the way takes.
const SIZES: [usize; 5] = [0, 0, 1 << 14, 1 << 16, 1 << 18];

/// A transfer that takes so long is long enough for a figure.
const ENOUGH: Duration = Duration::from_millis(200);

/// How long a client may take for one answer. Then it gets no figures.
const PATIENCE: Duration = Duration::from_secs(10);

/// The number of the first call. Neither the client's own calls nor those of scripts reach these numbers.
const FIRST: u32 = 0x3fff_0000;

/// A measurement.
#[derive(Debug)]
pub(super) struct Measurement {
    place: usize,
    since: Instant,
    latency: Duration,
}

impl Measurement {
    pub(super) fn begin(out: &mut Outbox, now: Instant) -> Self {
        let this = Self {
            place: 0,
            since: now,
            latency: Duration::MAX,
        };
        this.send(out);
        this
    }

    fn call(&self) -> u32 {
        FIRST + u32::try_from(self.place).unwrap_or_default()
    }

    fn size(&self) -> usize {
        SIZES.get(self.place).copied().unwrap_or_default()
    }

    fn send(&self, out: &mut Outbox) {
        let payload = "x".repeat(self.size());
        out.ask("onBWCheck", self.call(), [payload.into()]);
    }

    /// Whether the client answers a call of this.
    pub(super) fn expects(&self, call: u32) -> bool {
        call == self.call()
    }

    /// The client has got what was sent. Returns whether more follows.
    pub(super) fn handle_answer(
        &mut self,
        is_result: bool,
        out: &mut Outbox,
        now: Instant,
    ) -> bool {
        if !is_result {
            give_up(out);
            return false;
        }
        let took = now.saturating_duration_since(self.since);
        if self.size() == 0 {
            self.latency = self.latency.min(took);
        }
        let transfer = took.saturating_sub(self.latency);
        if self.place + 1 < SIZES.len() && transfer < ENOUGH {
            self.place += 1;
            self.since = now;
            self.send(out);
            return true;
        }
        #[expect(clippy::cast_precision_loss, reason = "the sizes are small")]
        let kilobits = self.size() as f64 * 8.0 / 1000.0;
        let seconds = transfer.max(Duration::from_millis(1)).as_secs_f64();
        let latency = self.latency.as_secs_f64() * 1000.0;
        let figures = [
            (kilobits / seconds).round(),
            kilobits,
            seconds,
            latency.round(),
        ];
        out.command(StreamId::CONNECTION, "onBWDone", figures.map(Value::from));
        false
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.since.checked_add(PATIENCE)
    }
}

/// Tells a client that there are no figures.
pub(super) fn give_up(out: &mut Outbox) {
    out.command(StreamId::CONNECTION, "onBWDone", []);
}
