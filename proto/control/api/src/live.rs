//! Live streams and their clients. The log says what is published; edges know the rest.

use std::collections::BTreeMap;
use std::sync::Arc;

use ::audience::{Observation, Playback, Published, SOURCE, Segment, Source, Traffic, Viewers};
use ::problems::{Code, OnAir, Problem};
use ledger::claim::StreamState;
use messages::v1::{Encoder, NodeActivity, NodeAnswer, Session};
use model::StreamKey;
use reports::View;
use reports::viewers::{self, Report, rounded};

use crate::problems::Known;
use crate::response::{
    self, Audio, Client, ClientRole, Clients, Overview, SrtLink, Streams, Video, Warning,
};
use crate::{ClientId, Error, Page, owned, some};

/// The protocol of a publish that is a pull.
pub const PULL: &str = "pull";

/// The protocol of a publish that is a fallback.
pub const FALLBACK: &str = "fallback";

/// The refusal of a ban of a publish that a job makes, and that has no address. `None` for the session of a client.
#[must_use]
pub fn refuse_ban(session: &Session) -> Option<Error> {
    match session.protocol.as_str() {
        PULL => Some(is_pulled(&session.stream)),
        FALLBACK => Some(Error::Refused(
            "a fallback cannot be banned: kick it without a time".to_owned(),
        )),
        _ => None,
    }
}

/// The refusal of a ban of a pull, which has no address.
#[must_use]
pub fn is_pulled(stream: &str) -> Error {
    Error::Refused(format!(
        "{stream} comes from a pull, which cannot be banned: remove its rule with selvage pull remove"
    ))
}

/// The beginning of the message of [`check_confirmed`].
pub const STORED: &str = "the change is stored";

/// The error for a kick, a ban or a revocation that is committed, and that these edges have not carried out yet.
///
/// # Errors
/// There is such an edge.
pub fn check_confirmed(unconfirmed: &[String]) -> Result<(), Error> {
    match unconfirmed.is_empty() {
        true => Ok(()),
        false => Err(Error::Unavailable(format!(
            "{STORED}, but is not in force yet at {}; it will be as soon as that edge answers",
            unconfirmed.join(", ")
        ))),
    }
}

/// The activity of the edges.
#[derive(Clone, Debug, Default)]
pub struct Edges {
    /// By name.
    pub answers: BTreeMap<String, Arc<NodeActivity>>,
    /// Edges that are connected and have not answered.
    pub silent: Vec<String>,
}

impl From<&View> for Edges {
    fn from(view: &View) -> Self {
        let mut edges = Self::default();
        for (name, edge) in view.edges() {
            match &edge.activity {
                Some(activity) => drop(edges.answers.insert(name.to_owned(), activity.clone())),
                None => edges.silent.push(name.to_owned()),
            }
        }
        edges
    }
}

/// The live streams of a moment.
#[derive(Debug)]
pub struct Live<'a> {
    edges: &'a Edges,
    known: &'a Known,
    streams: BTreeMap<String, Stream<'a>>,
}

#[derive(Debug)]
struct Stream<'a> {
    state: &'a StreamState,
    publisher: Option<(&'a str, &'a Session)>,
    standby: Vec<(&'a str, &'a Session)>,
    reports: Vec<Report<'a>>,
    problems: Vec<&'a Problem>,
}

impl<'a> Live<'a> {
    /// Joins the published streams with the summaries of the edges.
    #[must_use]
    pub fn new(
        published: &'a [(StreamKey, StreamState)],
        edges: &'a Edges,
        known: &'a Known,
    ) -> Self {
        let mut problems = known.by_stream();
        let mut reports =
            viewers::by_stream(edges.answers.iter().map(|(name, it)| (&**name, &**it)));
        let named = published.iter().map(|(key, state)| {
            let path = key.clone().canonical().path();
            let stream = Stream {
                state,
                publisher: None,
                standby: Vec::new(),
                reports: reports.remove(path.as_str()).unwrap_or_default(),
                problems: problems.remove(path.as_str()).unwrap_or_default(),
            };
            (path, stream)
        });
        let mut streams: BTreeMap<_, _> = named.collect();
        for (edge, answer) in &edges.answers {
            for session in &answer.publishes {
                let Some(stream) = streams.get_mut(&session.stream) else {
                    continue;
                };
                if session.is_standing_by {
                    stream.standby.push((edge, session));
                } else if stream.edge() == Some(edge) {
                    stream.publisher.get_or_insert((edge, session));
                }
            }
        }
        Self {
            edges,
            known,
            streams,
        }
    }

    /// The encoders of a stream that are connected and not on air.
    pub fn waiting(&self, path: &str) -> impl Iterator<Item = &Session> {
        let all = self
            .edges
            .answers
            .values()
            .flat_map(|answer| &answer.publishes);
        all.filter(move |session| session.is_standing_by && session.stream == path)
    }

    /// The totals at `at_ms`, without the [origins](crate::cluster::add_origins). With `has_names`, also the epoch of each stream.
    #[must_use]
    pub fn overview(&self, has_names: bool, at_ms: u64) -> Overview {
        let sites = || {
            self.edges
                .answers
                .values()
                .filter_map(|it| it.site.as_ref())
        };
        let streams = || self.streams.values();
        let is_unhealthy = |it: &&Stream<'_>| !Self::warnings(it).is_empty();
        let epochs = self.streams.iter();
        let epochs = epochs.map(|(name, it)| (name.clone(), it.state.epoch.0));
        Overview {
            at_ms,
            streams: self.streams.len(),
            streams_with_warnings: streams().filter(is_unhealthy).count(),
            problems: self.known.summary(),
            viewers: streams().map(Stream::viewers).sum(),
            origins: 0,
            edges: self.edges.answers.len() + self.edges.silent.len(),
            leader: None,
            silent: self.edges.silent.clone(),
            bytes_received: sites().map(|it| it.bytes_received).sum(),
            bytes_sent: sites().map(|it| it.bytes_sent).sum(),
            names: has_names.then(|| epochs.collect()),
        }
    }

    /// The viewers and the traffic, for the statistics of the audience.
    #[must_use]
    pub fn observation(&self) -> Observation {
        let answers = &self.edges.answers;
        let traffic = answers.iter().filter_map(|(edge, answer)| {
            let site = answer.site.as_ref()?;
            let (received, sent) = (site.bytes_received, site.bytes_sent);
            Some((edge.clone(), Traffic { received, sent }))
        });
        let streams = self.streams.iter();
        Observation {
            streams: streams
                .map(|(name, it)| (name.clone(), it.observed()))
                .collect(),
            recording_viewers: answers.values().map(|it| it.recording_viewers).sum(),
            traffic: traffic.collect(),
            ..Observation::default()
        }
    }

    /// A page of the streams, in the order of their names.
    #[must_use]
    pub fn streams(&self, page: &Page) -> Streams {
        let all = self.streams.iter().map(|(name, it)| (name.clone(), it));
        let (streams, paging) = page.of(all, |name, stream| self.show(name, stream));
        Streams {
            streams,
            silent: self.edges.silent.clone(),
            paging,
        }
    }

    /// One stream.
    ///
    /// # Errors
    /// It is not published.
    pub fn stream(&self, key: &StreamKey) -> Result<response::Stream, Error> {
        let name = key.path();
        let stream = self.streams.get(&name);
        let stream = stream.ok_or_else(|| Error::NotFound(format!("nobody publishes {name}")))?;
        Ok(self.show(&name, stream))
    }

    /// The problems of a stream's publish, in the form of the released field `warnings`.
    fn warnings(stream: &Stream<'_>) -> Vec<Warning> {
        let own = (stream.problems.iter()).filter(|it| it.subject.kind == "stream");
        let warning = |it: &&Problem| Warning {
            code: it.code.clone(),
            message: it.cause.clone(),
        };
        own.map(warning).collect()
    }

    fn show(&self, name: &str, stream: &Stream<'_>) -> response::Stream {
        let (mut by_edge, mut by_protocol) = (BTreeMap::<_, u64>::new(), BTreeMap::<_, u64>::new());
        for (edge, protocol, count) in stream.whole_viewers() {
            *by_edge.entry(edge.to_owned()).or_default() += count;
            *by_protocol.entry(protocol.to_owned()).or_default() += count;
        }
        let encoder = stream.encoder();
        let known = |number: u64| (number > 0).then_some(number);
        let video = encoder.filter(|it| !it.video.is_empty()).map(|it| Video {
            codec: it.video.clone(),
            width: known(it.width.into()),
            height: known(it.height.into()),
            frame_rate: (it.frames_per_100_s > 0).then(|| f64::from(it.frames_per_100_s) / 100.0),
            key_frame_interval_ms: known(it.key_frame_interval_ms),
        });
        let site = stream
            .edge()
            .and_then(|edge| self.edges.answers.get(edge)?.site.as_ref());
        let failures = [Code::NotRecorded, Code::RecordingStalled].map(Code::name);
        let is_unrecorded = stream
            .problems
            .iter()
            .any(|it| failures.contains(&it.code.as_str()));
        let trace = encoder.and_then(|it| some(&it.trace_id));
        let jaeger = site.and_then(|it| some(it.trace_url.trim_end_matches('/')));
        let standby = stream.standby.iter().map(|(edge, it)| client(edge, it));
        let audio = encoder.and_then(|it| owned(&it.audio));
        response::Stream {
            name: name.to_owned(),
            epoch: stream.state.epoch.0,
            edge: stream.edge().map(str::to_owned),
            origin: stream
                .state
                .origin
                .as_ref()
                .map(|it| it.as_str().to_owned()),
            publisher: stream.publisher.map(|(edge, it)| client(edge, it)),
            source: stream.publisher.map(|(_, it)| source(it).into()),
            standby: standby.collect(),
            seconds: stream.publisher.map(|(_, it)| it.duration_ms / 1_000),
            recording: stream.publisher.is_some_and(|(_, it)| it.recorded) && !is_unrecorded,
            video,
            audio: audio.map(|codec| Audio { codec }),
            skipped: encoder.map(|it| it.skipped.clone()).unwrap_or_default(),
            bitrate: encoder.and_then(|it| known(it.bitrate)),
            viewers: stream.viewers(),
            viewers_by_edge: by_edge,
            viewers_by_protocol: by_protocol,
            warnings: Self::warnings(stream),
            problems: stream.problems.iter().copied().collect(),
            trace_id: trace.map(str::to_owned),
            trace_url: (jaeger.zip(trace)).map(|(jaeger, id)| format!("{jaeger}/trace/{id}")),
        }
    }
}

impl<'a> Stream<'a> {
    /// Edge, protocol and number. Shares are rounded so that they add up to their rounded sum.
    fn whole_viewers(&self) -> impl Iterator<Item = (&'a str, &'a str, u64)> {
        let mut sum = 0_u64;
        self.reports.iter().filter_map(move |report| {
            let before = sum;
            sum = before.saturating_add(report.thousandths);
            let count = rounded(sum) - rounded(before);
            (count > 0).then_some((report.edge, report.viewers.protocol.as_str(), count))
        })
    }

    fn observed(&self) -> Published {
        let viewers = self.reports.iter().map(|report| Viewers {
            protocol: report.viewers.protocol.clone(),
            quality: some(&report.viewers.quality).unwrap_or(SOURCE).to_owned(),
            thousandths: report.thousandths,
            segment: report.viewers.segment.map(|it| Segment {
                number: it.number,
                duration_ms: it.duration_ms,
            }),
        });
        let mut playback = Playback::default();
        for report in &self.reports {
            let sums = report.viewers.playback.first_chunk();
            playback.add(sums.copied().map(Playback::of).unwrap_or_default(), 1.0);
        }
        Published {
            playback,
            epoch: self.state.epoch.0,
            source: match self.publisher {
                Some((_, it)) if it.protocol == FALLBACK => Source::Fallback,
                Some(_) => Source::Encoder,
                None => Source::Unknown,
            },
            viewers: viewers.collect(),
        }
    }

    fn edge(&self) -> Option<&str> {
        self.state.holder.as_ref().map(|it| it.edge.as_str())
    }

    fn encoder(&self) -> Option<&Encoder> {
        self.publisher?.1.encoder.as_ref()
    }

    fn viewers(&self) -> u64 {
        self.whole_viewers().map(|(_, _, count)| count).sum()
    }
}

/// A page of clients. Each edge was asked for one more than `limit`.
#[must_use]
pub fn clients(pages: &BTreeMap<String, NodeAnswer>, silent: &[String], limit: usize) -> Clients {
    let all = pages.iter();
    let mut all = all.flat_map(|(edge, answer)| answer.sessions.iter().map(move |it| (edge, it)));
    let shown: Vec<_> = all
        .by_ref()
        .take(limit)
        .map(|(edge, it)| client(edge, it))
        .collect();
    Clients {
        next: all.next().and(shown.last()).map(|last| last.id.clone()),
        clients: shown,
        silent: silent.to_vec(),
    }
}

fn source(session: &Session) -> OnAir {
    match session.priority {
        _ if session.protocol == FALLBACK => OnAir::Fallback,
        0 | 1 => OnAir::Main,
        _ => OnAir::Backup,
    }
}

fn client(edge: &str, session: &Session) -> Client {
    let is_publisher = session.encoder.is_some();
    let id = ClientId {
        edge: edge.to_owned(),
        number: session.number,
    };
    let role = match is_publisher {
        true => ClientRole::Publisher,
        false => ClientRole::Viewer,
    };
    Client {
        id: id.to_string(),
        edge: id.edge,
        role: role.into(),
        stream: session.stream.clone(),
        plays_recording: session.recorded && !is_publisher,
        priority: (session.priority > 0).then_some(session.priority),
        standby: session.is_standing_by,
        address: session.address.clone(),
        protocol: session.protocol.clone(),
        key: owned(&session.key),
        sub: owned(&session.subject),
        began: session.began_ms / 1_000,
        seconds: session.duration_ms / 1_000,
        srt: session.link.map(|it| SrtLink {
            latency_ms: it.latency_ms,
            round_trip_ms: (it.round_trip_ms > 0).then_some(it.round_trip_ms),
            lost_packets: it.lost_packets,
            repaired_packets: it.repaired_packets,
            dropped_packets: it.dropped_packets,
            dropped_frames: Some(it.dropped_frames),
            encrypted: Some(it.is_encrypted),
        }),
    }
}
