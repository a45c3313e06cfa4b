//! The metrics of an edge: names, help texts and counters.
//!
//! What happens for every read and write is counted by its shard alone ([`ShardMetrics`]) and added
//! up at every scrape. `status` sets what shards have to be asked for.

use std::sync::Arc;

use node::metrics::{
    Counter, Counters, Gauge, Gauges, Histogram, LocalCounter, LocalHistogram, Metrics, SECONDS,
    catch_up, level,
};

use crate::tally::Tally;

/// The protocol of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// RTMP over TCP.
    Rtmp,
    /// RTMP over TLS.
    Rtmps,
    /// RTMFP.
    Rtmfp,
    /// HTTP at a port for RTMP.
    Http,
    /// HTTP at a port for RTMPS.
    Https,
    /// RTMP in HTTP requests.
    Rtmpt,
    /// RTMPE.
    Rtmpe,
    /// RTMP over a WebSocket.
    WebSocket,
    /// SRT.
    Srt,
    /// WHIP and WHEP.
    Webrtc,
}

impl Protocol {
    const ALL: [Self; 10] = [
        Self::Rtmp,
        Self::Rtmps,
        Self::Rtmfp,
        Self::Http,
        Self::Https,
        Self::Rtmpt,
        Self::Rtmpe,
        Self::WebSocket,
        Self::Srt,
        Self::Webrtc,
    ];

    /// Its name in labels and span attributes.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Rtmp => "rtmp",
            Self::Rtmps => "rtmps",
            Self::Rtmfp => "rtmfp",
            Self::Http => "http",
            Self::Https => "https",
            Self::Rtmpt => "rtmpt",
            Self::Rtmpe => "rtmpe",
            Self::WebSocket => "websocket",
            Self::Srt => "srt",
            Self::Webrtc => "webrtc",
        }
    }
}

/// Why a connection was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The edge has as many connections as it may.
    Total,
    /// The address has as many connections as it may.
    Address,
    /// The PROXY header is missing or invalid, or its sender is not trusted.
    Header,
    /// The budget has no memory for the connection.
    Memory,
}

impl Refused {
    const ALL: [Self; 4] = [Self::Total, Self::Address, Self::Header, Self::Memory];

    const fn label(self) -> &'static str {
        match self {
            Self::Total => "total",
            Self::Address => "address",
            Self::Header => "proxy_header",
            Self::Memory => "memory",
        }
    }
}

/// RTMFP handshakes since the start, by the step they reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, derive_more::AddAssign)]
pub struct Handshakes {
    /// Hellos answered.
    pub begun: u64,
    /// Keys agreed on.
    pub agreed: u64,
    /// Sessions accepted.
    pub completed: u64,
    /// Sessions refused: a limit is reached, or the edge drains.
    pub refused: u64,
    /// Cookies that were forged or expired.
    pub forged: u64,
    /// Requests dropped by a rate limit.
    pub limited: u64,
}

/// A number of viewers, in thousandths: an HLS viewer may load only some of its segments from this edge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::AddAssign)]
pub struct Share(pub u64);

impl Share {
    pub const fn whole(viewers: usize) -> Self {
        Self(viewers as u64 * 1_000)
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates"
    )]
    pub fn of(viewers: f64) -> Self {
        Self((viewers * 1_000.0).round() as u64)
    }

    pub const fn rounded(self) -> u64 {
        (self.0 + 500) / 1_000
    }

    #[expect(clippy::cast_precision_loss, reason = "no audience is that large")]
    fn exact(self) -> f64 {
        self.0 as f64 / 1_000.0
    }
}

/// The totals of all shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Plays of clients.
    pub viewers: Share,
    /// Publishes requested or granted.
    pub published: usize,
    /// Streams watched, each counted once.
    pub watched: usize,
    /// Bytes of the shards' backlogs.
    pub backlog: usize,
    /// RTMFP handshakes.
    pub handshakes: Handshakes,
}

/// The metrics of one edge. Clones are the same.
#[derive(Clone, Debug)]
pub struct EdgeMetrics(Arc<Instruments>);

#[derive(Debug)]
struct Instruments {
    tally: Tally,
    connections: Gauges,
    connected: Counters,
    refused: Counters,
    bytes: Counters,
    delivery: Histogram,
    frames: Counter,
    skips: Counter,
    requests: Histogram,
    viewers: node::metrics::FractionalGauge,
    streams: Gauges,
    backlog: Gauge,
    origins: Gauge,
    handshakes: Counters,
}

/// What one shard counts without atomics.
pub struct ShardMetrics {
    received: [LocalCounter; Protocol::ALL.len()],
    sent: [LocalCounter; Protocol::ALL.len()],
    /// Seconds from the publisher's edge reading a batch to this shard writing it.
    pub delivery: LocalHistogram,
    /// Frames of publishers of this shard.
    pub frames: LocalCounter,
    /// Viewers that fell behind and skipped frames.
    pub skips: LocalCounter,
    /// Seconds from a request about a shared object to its response.
    pub requests: LocalHistogram,
}

impl ShardMetrics {
    /// Counts bytes read from a client.
    pub fn received(&self, protocol: Protocol, bytes: usize) {
        self.received[protocol as usize].inc_by(bytes as u64);
    }

    /// Counts bytes written to a client.
    pub fn sent(&self, protocol: Protocol, bytes: usize) {
        self.sent[protocol as usize].inc_by(bytes as u64);
    }

    /// Adds everything to the metrics of the edge.
    pub fn flush(&self) {
        for counter in self.received.iter().chain(&self.sent) {
            counter.flush();
        }
        self.delivery.flush();
        self.frames.flush();
        self.skips.flush();
        self.requests.flush();
    }
}

/// Counts a connection as present until it is dropped.
#[derive(Debug)]
pub struct Connected(Gauge);

impl Drop for Connected {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl EdgeMetrics {
    pub fn new(metrics: &Metrics) -> Self {
        let instruments = Instruments {
            tally: Tally::default(),
            connections: metrics.gauges("selvage_connections", "Connected clients.", &["protocol"]),
            connected: metrics.counters(
                "selvage_connections_total",
                "Accepted client connections.",
                &["protocol"],
            ),
            refused: metrics.counters(
                "selvage_connections_refused_total",
                "Refused client connections. The reason is `total` or `address` for a limit on \
                 connections, `proxy_header` for a missing or invalid PROXY header, and `memory` \
                 for the memory budget.",
                &["reason"],
            ),
            bytes: metrics.counters(
                "selvage_client_bytes_total",
                "Bytes received from clients (`in`) and sent to them (`out`).",
                &["protocol", "direction"],
            ),
            delivery: metrics.histogram(
                "selvage_media_delivery_seconds",
                "Time from the publisher's edge reading a batch of frames to this edge writing \
                 it to the viewers' sockets. The clocks of both edges must be synchronized.",
                SECONDS,
            ),
            frames: metrics.counter(
                "selvage_media_frames_published_total",
                "Frames received from publishers at this edge.",
            ),
            skips: metrics.counter(
                "selvage_media_skips_total",
                "Times a viewer fell so far behind that it skipped frames.",
            ),
            requests: metrics.histogram(
                "selvage_object_request_seconds",
                "Time from a client's request about a shared object to the response.",
                SECONDS,
            ),
            viewers: metrics.fractional_gauge(
                "selvage_viewers",
                "Viewers of all protocols. An HLS viewer that uses several edges counts as a \
                 fraction at each of them.",
            ),
            streams: metrics.gauges(
                "selvage_streams",
                "Streams that clients of this edge publish (`published`) and play (`watched`).",
                &["role"],
            ),
            backlog: metrics.gauge(
                "selvage_backlog_bytes",
                "Memory of the backlogs of watched streams.",
            ),
            origins: metrics.gauge(
                "selvage_origins_reachable",
                "Origins that accept streams of this edge.",
            ),
            handshakes: metrics.counters(
                "selvage_rtmfp_handshakes_total",
                "RTMFP handshakes. `begun`: a hello was answered; `agreed`: keys were agreed on; \
                 `completed`, `refused`: the session was accepted or not; `forged`: the cookie \
                 was invalid; `limited`: a rate limit dropped the request.",
                &["what"],
            ),
        };
        // Series exist from the start, with the value 0.
        for protocol in Protocol::ALL {
            let name = protocol.name();
            instruments.connections.with_label_values(&[name]).set(0);
            instruments.connected.with_label_values(&[name]).inc_by(0);
            for direction in ["in", "out"] {
                let labels = [name, direction];
                instruments.bytes.with_label_values(&labels).inc_by(0);
            }
        }
        for reason in Refused::ALL {
            let labels = [reason.label()];
            instruments.refused.with_label_values(&labels).inc_by(0);
        }
        Self(Arc::new(instruments))
    }

    /// Counts frames that are published outside the shards.
    pub fn frames(&self) -> Counter {
        self.0.frames.clone()
    }

    /// Counters for one shard, made in its thread.
    pub fn for_shard(&self) -> ShardMetrics {
        let instruments = &self.0;
        let bytes = |direction| {
            Protocol::ALL.map(|protocol| {
                let labels = [protocol.name(), direction];
                instruments.bytes.with_label_values(&labels).local()
            })
        };
        ShardMetrics {
            received: bytes("in"),
            sent: bytes("out"),
            delivery: instruments.delivery.local(),
            frames: instruments.frames.local(),
            skips: instruments.skips.local(),
            requests: instruments.requests.local(),
        }
    }

    /// Counts an accepted connection.
    pub fn connected(&self, protocol: Protocol) -> Connected {
        let name = [protocol.name()];
        self.0.connected.with_label_values(&name).inc();
        let present = self.0.connections.with_label_values(&name);
        present.inc();
        Connected(present)
    }

    /// Counts the bytes that clients of a protocol are sent.
    pub fn sent_by(&self, protocol: Protocol) -> Counter {
        self.0.bytes.with_label_values(&[protocol.name(), "out"])
    }

    /// The bytes that clients have sent, and those that they were sent.
    pub fn traffic(&self) -> (u64, u64) {
        let total = |direction| {
            let bytes = |it: &Protocol| {
                self.0
                    .bytes
                    .with_label_values(&[it.name(), direction])
                    .get()
            };
            Protocol::ALL.iter().map(bytes).sum()
        };
        (total("in"), total("out"))
    }

    /// Counts clients by instance, for operators.
    pub fn tally(&self) -> &Tally {
        &self.0.tally
    }

    /// Counts a refused connection.
    pub fn refused(&self, why: Refused) {
        self.0.refused.with_label_values(&[why.label()]).inc();
    }

    /// Shows how many origins accept streams.
    pub fn set_origins(&self, count: usize) {
        self.0.origins.set(level(count));
    }

    /// Shows what the shards reported.
    pub fn set_totals(&self, totals: &Totals) {
        let instruments = &self.0;
        instruments.viewers.set(totals.viewers.exact());
        instruments.backlog.set(level(totals.backlog));
        for (role, count) in [("published", totals.published), ("watched", totals.watched)] {
            let gauge = instruments.streams.with_label_values(&[role]);
            gauge.set(level(count));
        }
        let handshakes = &totals.handshakes;
        for (what, count) in [
            ("begun", handshakes.begun),
            ("agreed", handshakes.agreed),
            ("completed", handshakes.completed),
            ("refused", handshakes.refused),
            ("forged", handshakes.forged),
            ("limited", handshakes.limited),
        ] {
            catch_up(&instruments.handshakes.with_label_values(&[what]), count);
        }
    }
}
