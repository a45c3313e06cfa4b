//! What operators see of the exchanges with groups. Groupspecs are secret, so streams stand for them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use api::response;
use client::StreamInfo;
use node::metrics::{Metrics, catch_up, level};

use super::Exchanges;
use edge_config::{Direction, Exchange};

/// The figures of one exchange.
#[derive(Debug)]
pub(super) struct Figures {
    stream: String,
    /// The stream's name in the group.
    name: String,
    direction: Direction,
    /// Whether this edge runs the exchange.
    is_active: AtomicBool,
    neighbors: AtomicU64,
    members: AtomicU64,
    sent: AtomicU64,
    received: AtomicU64,
}

/// Shows an exchange as active until it is dropped.
pub(super) struct Active<'a>(&'a Figures);

impl Drop for Active<'_> {
    fn drop(&mut self) {
        self.0.is_active.store(false, Ordering::Relaxed);
    }
}

impl Figures {
    pub(super) fn of(exchange: &Exchange) -> Self {
        Self {
            stream: exchange.stream.path(),
            name: exchange.name.clone(),
            direction: exchange.direction,
            is_active: AtomicBool::new(false),
            neighbors: AtomicU64::new(0),
            members: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
        }
    }

    /// An attempt begins.
    pub(super) fn activate(&self) -> Active<'_> {
        self.is_active.store(true, Ordering::Relaxed);
        Active(self)
    }

    /// The neighbours of this edge in the group, and how many members there may be.
    pub(super) fn set_mesh(&self, neighbors: usize, members: u64) {
        self.neighbors.store(neighbors as u64, Ordering::Relaxed);
        self.members.store(members, Ordering::Relaxed);
    }

    /// Adds what the stream has had since `before`.
    pub(super) fn add(&self, before: &StreamInfo, now: &StreamInfo) {
        let sent = |it: &StreamInfo| it.bytes_pushed_to_peers + it.bytes_requested_by_peers;
        let received = |it: &StreamInfo| it.bytes_pushed_from_peers + it.bytes_requested_from_peers;
        for (figure, before, now) in [
            (&self.sent, sent(before), sent(now)),
            (&self.received, received(before), received(now)),
        ] {
            // Another stream with the same name begins with nothing.
            let grown = now.checked_sub(before).unwrap_or(now);
            figure.fetch_add(grown, Ordering::Relaxed);
        }
    }

    fn describe(&self) -> response::Exchange {
        response::Exchange {
            stream: self.stream.clone(),
            direction: self.direction.name(),
            name: self.name.clone(),
            active: self.is_active.load(Ordering::Relaxed),
            neighbours: self.neighbors.load(Ordering::Relaxed),
            members: self.members.load(Ordering::Relaxed),
            sent: self.sent.load(Ordering::Relaxed),
            received: self.received.load(Ordering::Relaxed),
        }
    }
}

impl Exchanges {
    fn all(&self) -> impl ExactSizeIterator<Item = &Figures> {
        self.0.iter().map(|it| &*it.figures)
    }

    /// For `selvage status`.
    pub fn describe(&self) -> Vec<response::Exchange> {
        self.all().map(Figures::describe).collect()
    }

    /// Registers the metrics.
    pub fn watch(&self, metrics: &Metrics) {
        let exchanges = metrics.gauges(
            "selvage_group_exchanges",
            "Exchanges of streams with RTMFP groups: those that are `configured` at this edge, \
             those that are `active` here, and the `neighbours` that this edge has in the \
             groups.",
            &["what"],
        );
        let bytes = metrics.counters(
            "selvage_group_exchange_bytes_total",
            "Bytes of streams that this edge has `sent` to members of RTMFP groups, and \
             `received` from them.",
            &["what"],
        );
        let this = self.clone();
        metrics.on_scrape(move || {
            let sum = |figure: fn(&Figures) -> u64| this.all().map(figure).sum();
            for (what, figure) in [
                ("configured", this.all().len() as u64),
                (
                    "active",
                    sum(|it| it.is_active.load(Ordering::Relaxed).into()),
                ),
                ("neighbours", sum(|it| it.neighbors.load(Ordering::Relaxed))),
            ] {
                exchanges.with_label_values(&[what]).set(level(figure));
            }
            for (what, figure) in [
                ("sent", sum(|it| it.sent.load(Ordering::Relaxed))),
                ("received", sum(|it| it.received.load(Ordering::Relaxed))),
            ] {
                catch_up(&bytes.with_label_values(&[what]), figure);
            }
            std::future::ready(())
        });
    }
}

#[cfg(test)]
mod tests {
    use group::GroupSpecifier;
    use model::{StreamKey, VhostName};

    use super::*;

    #[test]
    fn bytes_add_up_over_streams_and_no_groupspec_is_shown() {
        let spec = GroupSpecifier::new("hall").build();
        let figures = Figures::of(&Exchange {
            spec: spec.clone(),
            direction: Direction::IntoGroup,
            stream: StreamKey::at_path(VhostName::default_vhost(), "live/film").unwrap(),
            name: "film".to_owned(),
            port: 0,
        });
        let sent = |pushed, requested| StreamInfo {
            bytes_pushed_to_peers: pushed,
            bytes_requested_by_peers: requested,
            ..StreamInfo::default()
        };
        figures.add(&sent(0, 0), &sent(100, 10));
        figures.add(&sent(100, 10), &sent(150, 10));
        figures.add(&sent(150, 10), &sent(5, 0));
        let shown = figures.describe();
        assert_eq!(shown.sent, 165);
        assert_eq!(shown.stream, "live/film");
        assert!(!format!("{shown:?}").contains(spec.canonical()));
    }
}
