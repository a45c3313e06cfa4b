//! What a draining edge waits for.

use std::time::Duration;

use crate::{Code, Inspection, Subject};

/// The warning begins so long before the deadline.
const WARNING: Duration = Duration::from_secs(30 * 60);

/// The broadcasts that keep a draining edge running.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Waiting {
    /// The stream of each encoder.
    pub encoders: Vec<String>,
    /// The rule and the stream of each push.
    pub pushes: Vec<(String, String)>,
    /// The time until the edge ends them.
    pub left: Duration,
    /// The same moment by the wall clock, since 1970.
    pub until: Duration,
}

impl Waiting {
    /// Whether the edge need not or may not wait any longer.
    #[must_use]
    pub const fn is_over(&self) -> bool {
        self.left.is_zero() || self.encoders.is_empty() && self.pushes.is_empty()
    }

    /// Such as `1 encoder and 2 pushes, until 2027-01-04T09:00:00Z`.
    #[must_use]
    pub fn describe(&self) -> String {
        let counts = [
            (self.encoders.len(), "encoder", "s"),
            (self.pushes.len(), "push", "es"),
        ];
        let counts = counts.into_iter().filter(|it| it.0 > 0);
        let counts = counts.map(|(count, noun, plural)| {
            format!("{count} {noun}{}", if count == 1 { "" } else { plural })
        });
        let until = model::date::rfc3339(self.until);
        format!("{}, until {until}", Vec::from_iter(counts).join(" and "))
    }

    /// Adds a finding for each encoder and push.
    pub fn inspect(&self, inspection: &mut Inspection) {
        let (edge, until) = (inspection.node.clone(), model::date::rfc3339(self.until));
        let code = match self.left > WARNING {
            true => Code::DrainWaits,
            false => Code::DrainDeadline,
        };
        let encoders = self.encoders.iter();
        let encoders = encoders.map(|it| (Subject::stream(it).with_part(&edge), "encoder"));
        let pushes = self.pushes.iter();
        let pushes = pushes.map(|(rule, stream)| (Subject::job(rule, stream), "push"));
        for (subject, noun) in encoders.chain(pushes) {
            let cause = format!(
                "{edge} drains. It keeps this {noun} until the broadcast ends, or disconnects it at {until}."
            );
            inspection.find(code, subject, &cause);
        }
    }
}
