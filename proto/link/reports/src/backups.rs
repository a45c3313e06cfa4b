//! Finds backup encoders that have left a stream on air. A backup may reconnect at any edge, so no edge can judge that alone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use problems::{Code, Inspection, Subject};

use crate::view::View;

/// The priority of the main encoder. A fallback has 0, and backups have greater numbers.
const MAIN: u32 = 1;

/// The backup encoders that the streams on air have had, by stream and priority.
#[derive(Debug, Default)]
pub struct Backups(BTreeMap<(String, u32), Absence>);

/// The uptime at which a backup was first missed; `None` while it is connected.
type Absence = Option<Duration>;

impl Backups {
    /// Takes a view with the activity of the edges.
    pub fn observe(&mut self, view: &View, uptime: Duration) {
        let activities = view.edges().filter_map(|(_, it)| it.activity.as_ref());
        let encoders = activities
            .flat_map(|it| &it.publishes)
            .filter(|it| it.priority >= MAIN);
        let encoders: BTreeSet<_> = encoders
            .map(|it| (it.stream.as_str(), it.priority))
            .collect();
        let on_air: BTreeSet<_> = encoders.iter().map(|it| it.0).collect();
        self.0.retain(|(stream, _), absence| {
            absence.get_or_insert(uptime);
            on_air.contains(stream.as_str())
        });
        let backups = encoders.into_iter().filter(|it| it.1 > MAIN);
        self.0
            .extend(backups.map(|(stream, priority)| ((stream.to_owned(), priority), None)));
    }

    /// Adds a finding for each backup that has been away for longer than a reconnect takes.
    pub fn inspect(&self, inspection: &mut Inspection) {
        let settings = inspection.settings;
        for ((stream, priority), absence) in &self.0 {
            let away = absence.map(|since| inspection.since(since));
            if let Some(away) = away.filter(|it| (settings.stall..settings.remember).contains(it)) {
                let cause =
                    format!("The backup with priority {priority} has left, and has not returned.");
                let subject = Subject {
                    part: Some(format!("priority {priority}")),
                    ..Subject::stream(stream)
                };
                inspection.find(Code::BackupLeft, subject, &cause).lasted = away;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use messages::v1::{NodeActivity, Session};
    use problems::{Now, Settings};

    use super::*;
    use crate::view::NodeView;

    /// Observes these priorities of one stream, each at an edge of its own. Returns the number of findings.
    fn observe(backups: &mut Backups, seconds: u64, priorities: &[u32]) -> usize {
        let edge = |priority: &u32| {
            let publish = Session {
                stream: "live/a".to_owned(),
                priority: *priority,
                ..Session::default()
            };
            let activity = NodeActivity {
                publishes: vec![publish],
                ..NodeActivity::default()
            };
            let node = NodeView {
                is_connected: true,
                activity: Some(Arc::new(activity)),
                ..NodeView::default()
            };
            (format!("edge-{seconds}-{priority}"), node)
        };
        let view = View {
            nodes: priorities.iter().map(edge).collect(),
            ..View::default()
        };
        let uptime = Duration::from_secs(seconds);
        backups.observe(&view, uptime);
        let mut inspection = Inspection {
            node: String::new(),
            settings: Settings::default(),
            now: Now { uptime, wall_ms: 0 },
            findings: Vec::new(),
        };
        backups.inspect(&mut inspection);
        inspection.findings.len()
    }

    #[test]
    fn a_backup_is_missed_until_it_returns_or_the_broadcast_ends_or_it_is_forgotten() {
        let mut backups = Backups::default();
        let steps: [(u64, &[u32], usize); 12] = [
            (0, &[1, 2, 3], 0),
            (1, &[1, 3], 0),
            (8, &[1, 3], 0),
            (9, &[1, 3], 1),
            (10, &[1, 2, 3], 0),
            (11, &[1], 0),
            (20, &[1], 2),
            (311, &[1], 0),
            (312, &[1, 2], 0),
            (313, &[0], 0),
            (314, &[1], 0),
            (330, &[1], 0),
        ];
        for (seconds, priorities, expected) in steps {
            assert_eq!(
                observe(&mut backups, seconds, priorities),
                expected,
                "at {seconds} s"
            );
        }
    }
}
