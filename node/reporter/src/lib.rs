//! Sends the reports of an edge or an origin to every other origin, and answers their requests.
//!
//! A node keeps one call of `Reports.Attend` to each origin. It reports its summary and health each second and after each event,
//! and waits for the receipt. A late receipt gets the origin probed, so a node finds a silent origin before a client needs it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fabric::v1::node_report::Section;
use fabric::v1::reports_client::ReportsClient;
use fabric::v1::{
    FromNode, Machine, NodeActivity, NodeAnswer, NodeQuestion, NodeReport, NodeStatistics,
    NodeSummary, ToNode, from_node, to_node,
};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use node::link::Backoff;
use node::metrics::Metrics;
use node::origins::Origin;
use node::problems::Problems;
use node::shutdown::Drain;
use node::task::{Boxed, boxed};
use problems::{Receipt, Report};
use reports::{ANSWER_TIMEOUT, REQUESTS_MAX, health};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::debug;

/// Events are collected for this long, since many streams may begin together.
const COLLECT: Duration = Duration::from_millis(20);

/// How long the last report may delay the end of the process.
const LAST_TIMEOUT: Duration = Duration::from_millis(500);

/// The pauses between attempts to connect. An origin that has returned waits for all reports, so they stay short.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(50),
    longest: Duration::from_millis(500),
};

/// Messages in front of HTTP/2.
const OUT_QUEUE: usize = 4;

/// What a node has to say, besides its problems and events.
pub trait Parts: Send + Sync {
    /// Adds the fields of the node's role to a summary. This is called each second for each origin.
    fn summarize(&self, _summary: &mut NodeSummary) {}

    /// An origin has said how many edges get beacons.
    fn share_beacons(&self, _edges: u32) {}

    /// An edge's streams now.
    fn activity(&self) -> NodeActivity {
        NodeActivity::default()
    }

    /// The node's statistics now. [`process_statistics`] has the part that all nodes share.
    fn statistics(&self) -> Boxed<'_, NodeStatistics>;

    /// Answers a question, and does what it asks for. `None` if the node does not know the question.
    fn answer(&self, _question: NodeQuestion) -> Boxed<'_, Option<NodeAnswer>> {
        boxed(async { None })
    }
}

/// See the [crate]. Clones are the same.
#[derive(Clone)]
pub struct Reporter {
    problems: Problems,
    parts: Arc<dyn Parts>,
}

/// Sends a report to one origin, and waits for the receipt.
type Exchange<'a> = dyn Fn(Report) -> Boxed<'a, Result<Receipt, Status>> + Sync + 'a;

impl Reporter {
    /// The reporter of the node that has these problems.
    pub fn new(problems: Problems, parts: impl Parts + 'static) -> Self {
        let parts = Arc::new(parts);
        Self { problems, parts }
    }

    /// Reports to the origins of the latest list until `stop` starts, and then once more, so that the last events are not lost.
    pub fn run(
        self,
        mut lists: BoxStream<'static, Vec<Origin>>,
        stop: Drain,
    ) -> Boxed<'static, ()> {
        boxed(async move {
            let mut tasks = JoinSet::new();
            let mut running = BTreeMap::<String, (watch::Sender<Origin>, AbortHandle)>::new();
            loop {
                let origins = tokio::select! {
                    Some(origins) = lists.next() => origins,
                    () = stop.draining() => break,
                };
                while tasks.try_join_next().is_some() {}
                let named = origins.into_iter().map(|it| (it.name().to_owned(), it));
                let origins: BTreeMap<_, _> = named.collect();
                let gone = running.extract_if(.., |name, _| !origins.contains_key(name));
                gone.for_each(|(_, (_, task))| task.abort());
                for (name, origin) in origins {
                    let (current, _) = running.entry(name).or_insert_with(|| {
                        let (current, followed) = watch::channel(origin.clone());
                        let keep = self.clone().keep(followed, stop.clone());
                        (current, tasks.spawn(boxed(keep)))
                    });
                    // The origin's address may have changed.
                    current.send_replace(origin);
                }
            }
            let ended = async { while tasks.join_next().await.is_some() {} };
            let _ = timeout(LAST_TIMEOUT, ended).await;
        })
    }

    /// A report with one section.
    pub fn report(&self, section: Section) -> Boxed<'_, NodeReport> {
        boxed(async move {
            let mut report = NodeReport::default();
            match section {
                Section::Activity => report.activity = Some(self.parts.activity()),
                Section::Statistics => report.statistics = Some(self.parts.statistics().await),
                Section::None => {}
            }
            report.summary = Some(self.summary());
            report
        })
    }

    fn summary(&self) -> NodeSummary {
        let mut summary = self.problems.with(|node, _| NodeSummary {
            name: node.identity().name.clone(),
            is_origin: node.identity().is_origin,
            version: node::admin::VERSION.to_owned(),
            is_draining: node.is_leaving(),
            ..NodeSummary::default()
        });
        self.parts.summarize(&mut summary);
        summary
    }

    /// Keeps a call to one origin until `stop` starts.
    async fn keep(self, current: watch::Receiver<Origin>, stop: Drain) {
        let mut failures = 0;
        loop {
            let (origin, began) = (current.borrow().clone(), Instant::now());
            let Err(status) = self.attend(&origin, &stop).await else {
                return;
            };
            if began.elapsed() > BACKOFF.longest {
                failures = 0;
            }
            failures += 1;
            if failures == 1 {
                let (origin, why) = (origin.name(), status.message());
                debug!(origin, why, "an origin takes no reports");
            }
            if timeout(BACKOFF.after(failures), stop.draining())
                .await
                .is_ok()
            {
                return;
            }
        }
    }

    /// Returns `Ok` after the last report.
    async fn attend(&self, origin: &Origin, stop: &Drain) -> Result<(), Status> {
        let mut client = ReportsClient::new(origin.clone());
        let (out, outgoing) = mpsc::channel(OUT_QUEUE);
        let call = timeout(ANSWER_TIMEOUT, client.attend(ReceiverStream::new(outgoing))).await;
        let response = call.map_err(|_| Status::unavailable("timed out"))??;
        let mut incoming = response.into_inner();

        let (receipts, received) = mpsc::channel(1);
        let (requests, requested) = mpsc::channel(REQUESTS_MAX);
        let read = async {
            while let Some(ToNode { number, body }) = incoming.message().await? {
                // An origin that keeps its limits fills neither queue.
                match body {
                    Some(to_node::Body::Receipt(receipt)) => drop(receipts.try_send(receipt)),
                    request => drop(requests.try_send((number, request))),
                }
            }
            Err(closed())
        };
        let (sender, received) = (&out, &Mutex::new(received));
        let answer = ReceiverStream::new(requested).for_each_concurrent(
            REQUESTS_MAX,
            |(number, request)| async move {
                if let Ok(body) = timeout(ANSWER_TIMEOUT, self.answer(request)).await {
                    let _ = sender.send(FromNode { number, body }).await;
                }
            },
        );
        let exchange = move |report| {
            boxed(origin.response(async move {
                let body = Some(from_node::Body::Report(NodeReport {
                    summary: Some(self.summary()),
                    health: Some(health::encode(report)),
                    ..NodeReport::default()
                }));
                let sent = sender.send(FromNode { number: 0, body }).await;
                sent.map_err(|_| closed())?;
                let receipt = received.lock().await.recv().await.ok_or_else(closed)?;
                self.parts.share_beacons(receipt.edges_with_crowds);
                Ok(health::decode_receipt(&receipt))
            }))
        };
        tokio::select! {
            reported = self.report_health(&exchange, stop) => reported?,
            ended = read => return ended,
            () = answer => return Err(closed()),
        }

        // Once the origin has closed its half, too, it shows this node as stopped.
        drop(out);
        while incoming.message().await?.is_some() {}
        Ok(())
    }

    /// Reports each second and after each event. Returns `Ok` when `stop` has started and the origin lacks nothing.
    async fn report_health(&self, exchange: &Exchange<'_>, stop: &Drain) -> Result<(), Status> {
        let (mut changed, mut receipt) = (self.problems.changed(), None::<Receipt>);
        loop {
            changed.mark_unchanged();
            let is_last = stop.is_draining();
            let report = self
                .problems
                .with(|node, now| node.report(receipt.as_ref(), now));
            let answer = receipt.insert(exchange(report).await?);
            if !self.problems.with(|node, _| node.handle_receipt(answer)) {
                if is_last {
                    return Ok(());
                }
                tokio::select! {
                    _ = changed.changed() => {}
                    () = tokio::time::sleep(self.problems.settings().report_every()) => continue,
                    () = stop.draining() => continue,
                }
            }
            tokio::time::sleep(COLLECT).await;
        }
    }

    /// `None` for a request of a later release.
    async fn answer(&self, request: Option<to_node::Body>) -> Option<from_node::Body> {
        Some(match request? {
            to_node::Body::Report(section) => {
                from_node::Body::Report(self.report(section.try_into().ok()?).await)
            }
            to_node::Body::Question(question) => {
                from_node::Body::Answer(self.parts.answer(question).await?)
            }
            to_node::Body::Receipt(_) => return None,
        })
    }
}

/// The metrics of this process, and the machine that it runs on.
pub fn process_statistics(metrics: &Metrics) -> Boxed<'_, NodeStatistics> {
    boxed(async move {
        let node::process::Machine { id, cpus, memory } = node::process::machine();
        let pid = std::process::id();
        NodeStatistics {
            metrics: metrics.brief().await,
            machine: Some(Machine {
                id,
                cpus,
                memory,
                pid,
            }),
            ..NodeStatistics::default()
        }
    })
}

fn closed() -> Status {
    Status::unavailable("the origin has closed the call")
}
