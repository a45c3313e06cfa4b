//! Decides whether an origin is silent, or only slow with one call.
//!
//! An origin that has lost power, is cut off or is frozen refuses nothing, so each call would wait for its timeout. After a
//! slow call the caller probes the origin on a new connection. If the probe times out, too, the origin is silent until it
//! answers or refuses anything.

use std::time::{Duration, Instant};

/// A call without a response for this long is slow.
pub const SLOW_CALL: Duration = Duration::from_millis(500);

/// How long calls wait for a silence to end. The origin may just have returned, or this process may have been paused itself.
const HOLD: Duration = Duration::from_millis(100);

/// The time between two such waits. A backup makes thousands of calls in a row, which must not all wait.
const HOLD_AGAIN: Duration = Duration::from_secs(1);

/// What a process knows about the origin at one address. Call [`Self::poll_probe`] after a slow call and after each probe.
#[derive(Debug)]
pub struct Watch {
    /// A probe that fails sooner was refused.
    refused_within: Duration,
    is_silent: bool,
    outages: u64,
    probe: Probe,
    /// The end of the latest [`HOLD`].
    hold_end: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    None,
    Due,
    Running {
        since: Instant,
        /// The origin has answered another call meanwhile.
        has_answered: bool,
    },
}

/// What happens to a new call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The call is sent.
    Send,
    /// The call is sent if the silence ends before this time, and fails otherwise.
    Hold(Instant),
    /// The call fails without being sent.
    Refuse,
}

impl Watch {
    /// `connect_timeout` ends a probe.
    #[must_use]
    pub fn new(connect_timeout: Duration) -> Self {
        Self {
            // The kernel may give up before the timeout, when ARP gets no answer.
            refused_within: SLOW_CALL.min(connect_timeout),
            is_silent: false,
            outages: 0,
            probe: Probe::None,
            hold_end: None,
        }
    }

    /// Whether the origin is known to answer nothing.
    #[must_use]
    pub const fn is_silent(&self) -> bool {
        self.is_silent
    }

    /// How often a silence has begun.
    #[must_use]
    pub const fn outages(&self) -> u64 {
        self.outages
    }

    /// Decides about a new call.
    pub fn admit(&mut self, now: Instant) -> Admission {
        if !self.is_silent {
            return Admission::Send;
        }
        self.hold_end.take_if(|end| now >= *end + HOLD_AGAIN);
        match *self.hold_end.get_or_insert(now + HOLD) {
            end if now < end => Admission::Hold(end),
            _ => Admission::Refuse,
        }
    }

    /// The origin has answered something, on any connection.
    pub const fn handle_answer(&mut self) {
        self.is_silent = false;
        if let Probe::Running { has_answered, .. } = &mut self.probe {
            *has_answered = true;
        }
    }

    /// A call has had no response for [`SLOW_CALL`].
    pub fn handle_slow_call(&mut self) {
        if self.probe == Probe::None {
            self.probe = Probe::Due;
        }
    }

    /// Other origins say that this one is absent, and it has missed a call. That stands for the first probe.
    pub fn handle_absence(&mut self) {
        self.outages += u64::from(!std::mem::replace(&mut self.is_silent, true));
        self.handle_slow_call();
    }

    /// Whether the driver opens a new connection now. It reports the result to [`Self::handle_probe`].
    pub fn poll_probe(&mut self, now: Instant) -> bool {
        let is_due = self.probe == Probe::Due;
        if is_due {
            self.probe = Probe::Running {
                since: now,
                has_answered: false,
            };
        }
        is_due
    }

    /// The probe has ended. A quick refusal is no silence: it delays no call, and a restarted origin must be usable at once.
    pub fn handle_probe(&mut self, has_connected: bool, now: Instant) {
        let Probe::Running {
            since,
            has_answered,
        } = self.probe
        else {
            return;
        };
        let is_silent = !has_connected && !has_answered && now >= since + self.refused_within;
        self.outages += u64::from(is_silent && !self.is_silent);
        self.is_silent = is_silent;
        self.probe = if is_silent { Probe::Due } else { Probe::None };
    }
}
