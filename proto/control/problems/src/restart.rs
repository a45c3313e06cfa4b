//! When a server restarts for an update.

use std::time::{Duration, Instant};

use crate::{Code, Inspection};

/// How long nothing must be on air after a broadcast. An encoder that has lost its connection returns sooner.
const QUIET: Duration = Duration::from_secs(15);

/// A restart that was asked for.
#[derive(Clone, Debug, Default)]
pub struct Restart {
    /// A stream that was on air, and when.
    last_on_air: Option<(String, Instant)>,
}

impl Restart {
    /// Takes a stream that has an encoder or a push now, if there is one. Returns whether the server restarts.
    pub fn is_due(&mut self, on_air: Option<String>, now: Instant) -> bool {
        if let Some(stream) = on_air {
            self.last_on_air = Some((stream, now));
        }
        self.last_on_air.take_if(|(_, at)| now >= *at + QUIET);
        self.last_on_air.is_none()
    }

    /// Adds a finding while the restart waits.
    pub fn inspect(&self, inspection: &mut Inspection) {
        if let Some((stream, _)) = &self.last_on_air {
            let cause = format!(
                "An update waits. The server restarts when nothing is on air, and {stream} still is."
            );
            inspection.find_here(Code::UpdateWaits, "", &cause);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "tests need some instant")]
    fn an_idle_server_restarts_at_once_and_a_short_gap_is_no_end_of_a_broadcast() {
        let (mut restart, start) = (Restart::default(), Instant::now());
        assert!(restart.is_due(None, start));
        let moments = [(0, true), (14, false), (14, true), (28, false), (29, false)];
        let due = moments.map(|(seconds, is_on_air)| {
            restart.is_due(
                is_on_air.then(String::new),
                start + Duration::from_secs(seconds),
            )
        });
        assert_eq!(due, [false, false, false, false, true]);
    }
}
