//! One node with the default settings, and a clock that the test advances.

use std::time::Duration;

use selvage_problems::{Change, Identity, Inspection, Node, Now, Settings};

/// 2027-01-15, in milliseconds since 1970.
pub(crate) const EPOCH_MS: u64 = 1_800_000_000_000;

/// The time between two inspections.
pub(crate) const STEP: Duration = Duration::from_millis(500);

/// The manual promises a problem within this many seconds.
pub(crate) const PROMISED: u64 = 15;

pub(crate) struct Bench {
    node: Node,
    now: Now,
    changes: Vec<Change>,
}

impl Bench {
    pub(crate) fn new() -> Self {
        let identity = Identity {
            name: "edge-0".to_owned(),
            source: 1,
            is_origin: false,
            has_webhook: false,
        };
        Self {
            node: Node::new(identity, Settings::default()),
            now: Now {
                uptime: Duration::ZERO,
                wall_ms: EPOCH_MS,
            },
            changes: Vec::new(),
        }
    }

    /// Inspects for so many seconds. Returns the problems that have begun (`+code`) and ended (`-code`) meanwhile.
    pub(crate) fn run(&mut self, seconds: u64, mut probe: impl FnMut(&mut Inspection)) -> String {
        let before = self.changes.len();
        for _ in 0..2 * seconds {
            self.pause(STEP);
            let mut inspection = self.node.inspection(self.now);
            probe(&mut inspection);
            self.changes.extend(self.node.observe(inspection, None));
        }
        let show = |it: &Change| {
            let sign = if it.has_begun { '+' } else { '-' };
            format!("{sign}{}", it.problem.code)
        };
        let shown: Vec<_> = self.changes[before..].iter().map(show).collect();
        shown.join(" ")
    }

    /// Advances the clock without an inspection, as in a process that was stopped.
    pub(crate) fn pause(&mut self, time: Duration) {
        self.now.uptime += time;
        self.now.wall_ms += u64::try_from(time.as_millis()).unwrap();
    }

    /// The cause of the only problem.
    pub(crate) fn cause(&self) -> String {
        let all = self.node.problems(self.now);
        assert_eq!(all.len(), 1, "{all:?}");
        all[0].cause.clone()
    }
}
