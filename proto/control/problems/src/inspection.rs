//! One round of looking at all parts of a node.

use std::time::Duration;

use crate::code::Code;
use crate::event::Tracing;
use crate::problem::Subject;

/// The time of a call.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// Since the node started. It never decreases.
    pub uptime: Duration,
    /// Milliseconds since 1970. The wall clock only labels problems and events.
    pub wall_ms: u64,
}

/// The table `problems` of a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How long a part may make no progress. All other short times are derived from this one.
    pub stall: Duration,
    /// How long a problem stays that may never be repaired, such as a lost publisher or a lost edge.
    pub remember: Duration,
    /// How long before its end a certificate is reported.
    pub certificate: Duration,
    /// A disk that will be full within this time is reported.
    pub disk: Duration,
}

/// Something that looks wrong in one inspection.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The kind of problem.
    pub code: Code,
    /// What is wrong.
    pub subject: Subject,
    /// See [`Problem::cause`](crate::Problem::cause).
    pub cause: String,
    /// For how long it has been so.
    pub lasted: Duration,
    /// How long the finding must repeat before it becomes a problem.
    pub confirm: Duration,
    /// The trace of the stream, if the part knows it.
    pub tracing: Option<Tracing>,
    /// See [`Problem::is_cluster_wide`](crate::Problem::is_cluster_wide).
    pub is_cluster_wide: bool,
}

/// Collects the findings of one round.
#[derive(Debug)]
pub struct Inspection {
    /// The name of the inspected node.
    pub node: String,
    /// The timeouts.
    pub settings: Settings,
    /// The time of this round.
    pub now: Now,
    /// What the parts have found so far.
    pub findings: Vec<Finding>,
}

/// Characters of a cause. Other servers and FFmpeg write parts of some.
const CAUSE_MAX: usize = 1_000;

impl Default for Settings {
    fn default() -> Self {
        Self {
            stall: Duration::from_secs(8),
            remember: Duration::from_secs(5 * 60),
            certificate: Duration::from_secs(14 * 24 * 3600),
            disk: Duration::from_secs(6 * 3600),
        }
    }
}

impl Settings {
    /// How long a finding must repeat to begin a problem, and stay away to end it. A process that was paused sees no progress
    /// in its first inspection.
    #[must_use]
    pub fn confirm(&self) -> Duration {
        self.stall / 4
    }

    /// How long something may take that is slow by nature, such as the restart of an origin.
    #[must_use]
    pub fn long_stall(&self) -> Duration {
        self.stall * 10
    }

    /// How often the parts are inspected.
    #[must_use]
    pub fn inspect_every(&self) -> Duration {
        (self.stall / 8).min(Duration::from_millis(500))
    }

    /// How often a node reports while nothing changes.
    #[must_use]
    pub fn report_every(&self) -> Duration {
        (self.stall / 4).min(Duration::from_secs(1))
    }
}

impl Inspection {
    /// Adds a finding, and returns it for further details.
    pub fn find(&mut self, code: Code, subject: Subject, cause: &str) -> &mut Finding {
        let printable = cause
            .chars()
            .map(|it| if it.is_control() { ' ' } else { it });
        self.findings.push_mut(Finding {
            code,
            subject,
            cause: printable.take(CAUSE_MAX).collect(),
            lasted: Duration::ZERO,
            confirm: self.settings.confirm(),
            tracing: None,
            is_cluster_wide: false,
        })
    }

    /// Adds a finding about the inspected node. `part` names the file or the setting, or is empty.
    pub fn find_here(&mut self, code: Code, part: &str, cause: &str) -> &mut Finding {
        let mut subject = Subject::node(&self.node);
        subject.part = (!part.is_empty()).then(|| part.to_owned());
        self.find(code, subject, cause)
    }

    /// The time since an uptime.
    #[must_use]
    pub const fn since(&self, uptime: Duration) -> Duration {
        self.now.uptime.saturating_sub(uptime)
    }

    /// Judges the wall clock of the inspected node.
    pub fn check_clock(&mut self) {
        if self.now.wall_ms < model::date::SET_SINCE_MS {
            let (date, _) = model::date::date_and_time(Duration::from_millis(self.now.wall_ms));
            let cause = format!("The clock of this node is not set: its date is {date}.");
            self.find_here(Code::ClockUnset, "", &cause);
        }
    }

    /// Judges the validity period of a certificate, given in seconds since 1970.
    pub fn check_certificate(&mut self, file: &str, not_before: u64, not_after: u64) {
        let now = self.now.wall_ms / 1_000;
        let date = |seconds| model::date::date_and_time(Duration::from_secs(seconds)).0;
        let (code, cause) = if now > not_after {
            let cause = format!("The certificate in {file} expired on {}.", date(not_after));
            (Code::CertificateInvalid, cause)
        } else if now < not_before {
            let from = date(not_before);
            let cause = format!("The certificate in {file} is not valid before {from}.");
            (Code::CertificateInvalid, cause)
        } else if not_after - now < self.settings.certificate.as_secs() {
            let cause = format!("The certificate in {file} expires on {}.", date(not_after));
            (Code::CertificateExpiring, cause)
        } else {
            return;
        };
        self.find_here(code, file, &cause);
    }
}

/// Remembers when a count last changed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counted(Option<(u64, Duration)>);

impl Counted {
    /// Takes the count of this inspection. Returns for how long it has had this value.
    pub(crate) fn still_for(&mut self, count: u64, inspection: &Inspection) -> Duration {
        let unchanged = self.0.filter(|(before, _)| *before == count);
        let since = unchanged.map_or(inspection.now.uptime, |(_, since)| since);
        self.0 = Some((count, since));
        inspection.since(since)
    }
}

/// Remembers since when a condition has held.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Held(Option<Duration>);

impl Held {
    /// Takes the condition of this inspection. Returns for how long it has held without a break, or zero.
    pub(crate) fn held_for(&mut self, holds: bool, inspection: &Inspection) -> Duration {
        self.0 = holds.then(|| self.0.unwrap_or(inspection.now.uptime));
        self.0
            .map_or(Duration::ZERO, |since| inspection.since(since))
    }
}
