//! Records the events `stream.began` and `stream.ended` of one ingest.

use model::{Epoch, VhostName};
use node::problems::Problems;
use problems::{End, Happening, OnAir, Tracing};
use relay::Priority;

use edge_access::{Grant, Publish};

/// Dropping it ends the stream, so that every beginning has an end.
pub(super) struct Events {
    source: OnAir,
    problems: Problems,
    /// 0 while the publisher stands by.
    epoch: Epoch,
    /// The path and the trace of the stream, from its beginning to its end.
    open: Option<(String, Tracing)>,
}

impl Events {
    pub(super) const fn new(problems: Problems, priority: Priority) -> Self {
        Self {
            source: match priority {
                Priority::MAIN => OnAir::Main,
                Priority::FALLBACK => OnAir::Fallback,
                _ => OnAir::Backup,
            },
            problems,
            epoch: Epoch(0),
            open: None,
        }
    }

    /// A publish gets another epoch when its turn comes, and when its edge has claimed the name again.
    pub(super) fn set_epoch(&mut self, epoch: Epoch, grant: &Grant<Publish>) {
        if epoch == self.epoch {
            return;
        }
        self.end(End::Closed);
        self.epoch = epoch;
        // Renditions are in another virtual host.
        if epoch.0 > 0 && grant.stream().at.vhost == VhostName::default_vhost() {
            let (name, trace) = (grant.stream().path(), grant.trace());
            let tracing = Tracing {
                parent: trace.place().map(|it| it.text()).unwrap_or_default(),
                is_concealed: trace.session().is_some_and(|it| it.is_concealed()),
            };
            self.open = Some((name.clone(), tracing.clone()));
            self.problems.record(
                &Happening::StreamBegan {
                    name,
                    epoch: epoch.0,
                    source: Some(self.source),
                },
                tracing,
            );
        }
    }

    pub(super) fn end(&mut self, reason: End) {
        self.end_late(reason, 0);
    }

    /// The stream has ended so many milliseconds ago.
    pub(super) fn end_late(&mut self, reason: End, late_ms: u64) {
        if let Some((name, tracing)) = self.open.take() {
            let epoch = self.epoch.0;
            self.problems.record_late(
                &Happening::StreamEnded {
                    name,
                    epoch,
                    reason,
                },
                tracing,
                late_ms,
            );
        }
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        self.end(End::Closed);
    }
}
