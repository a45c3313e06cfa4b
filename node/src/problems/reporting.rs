//! Sends the reports of this node to the origins, and takes those of other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use problems::{Receipt, Report};
use tokio::task::{AbortHandle, JoinSet};

use super::Problems;
use crate::shutdown::Drain;
use crate::task::{Boxed, boxed};

/// Sends a report to one origin, and returns its receipt; `None` if the call fails.
pub type Link = Box<dyn Fn(Bytes) -> Boxed<'static, Option<Bytes>> + Send + Sync>;

/// Returns a link to each origin that is known now, with its name or address.
pub type Links = Arc<dyn Fn() -> Boxed<'static, Vec<(String, Link)>> + Send + Sync>;

/// How long an origin may take to answer a report.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Changes are collected for this long, since many streams may begin together.
const COLLECT: Duration = Duration::from_millis(20);

/// How long the last report may delay the end of the process.
const LAST_TIMEOUT: Duration = Duration::from_millis(500);

impl Problems {
    /// Reports to every origin until `stop` starts, and then once more, so that the last events are not lost.
    pub async fn report(self, links: Links, stop: Drain) {
        let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<String, AbortHandle>::new());
        let connect = async {
            loop {
                while tasks.try_join_next().is_some() {}
                let mut before = std::mem::take(&mut running);
                for (origin, link) in links().await {
                    // A task ends with its first failure, and the next one gets the origin's current address.
                    let task = before.remove(&origin).filter(|it| !it.is_finished());
                    let start = || tasks.spawn(boxed(self.clone().report_to(link, stop.clone())));
                    running.insert(origin, task.unwrap_or_else(start));
                }
                before.values().for_each(AbortHandle::abort);
                tokio::time::sleep(self.0.settings.report_every()).await;
            }
        };
        tokio::select! {
            () = connect => {}
            () = stop.draining() => {}
        }
        let ended = async { while tasks.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(LAST_TIMEOUT, ended).await;
    }

    async fn report_to(self, link: Link, stop: Drain) {
        let (mut changed, mut receipt) = (self.0.changed.subscribe(), None::<Receipt>);
        loop {
            changed.mark_unchanged();
            let is_last = stop.is_draining();
            let report = self.with(|node, now| node.report(receipt.as_ref(), now));
            let answer = tokio::time::timeout(TIMEOUT, link(report.encode())).await;
            let Some(answer) = answer.ok().flatten().and_then(|it| Receipt::decode(&it)) else {
                return;
            };
            let is_due = self.with(|node, _| node.handle_receipt(&answer));
            receipt = Some(answer);
            if !is_due {
                if is_last {
                    return;
                }
                tokio::select! {
                    _ = changed.changed() => {}
                    () = tokio::time::sleep(self.0.settings.report_every()) => continue,
                    () = stop.draining() => continue,
                }
            }
            tokio::time::sleep(COLLECT).await;
        }
    }

    /// Takes the report of another node, and returns the receipt; `None` if the bytes are no report.
    #[must_use]
    pub fn handle_report(&self, report: &[u8]) -> Option<Bytes> {
        let report = Report::decode(report)?;
        let (receipt, has_events) = self.with(|node, now| {
            let before = node.head().clone();
            (node.handle_report(report, now), *node.head() != before)
        });
        if has_events {
            self.0.learned.send_replace(());
        }
        Some(receipt.encode())
    }
}
