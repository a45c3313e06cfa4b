//! How an edge attaches: it resumes behind what it has seen, or is sent the state.

use std::collections::BTreeSet;
use std::time::Instant;

use model::{EdgeLife, LogIndex, StreamKey};

use super::parts::{self, Holds};
use super::{AttachId, Attachment, CATCH_UP_WAIT, Output, Refusal, Watchers};
use crate::effect::{Applied, Audience, Effect};
use crate::ledger::Ledger;
use crate::name::{Coverage, LogName};
use crate::wire::ToEdge;

/// The edge's first message.
#[derive(Debug)]
pub(super) struct Hello {
    pub(super) edge: EdgeLife,
    pub(super) log: LogName,
    pub(super) seen: LogIndex,
    pub(super) holds: Holds,
}

impl Hello {
    /// Whether this state includes what the edge has seen.
    pub(super) fn finds(&self, ledger: &Ledger) -> Coverage {
        Coverage::of((ledger.name(), ledger.applied()), (self.log, self.seen))
    }
}

impl Watchers {
    pub(super) fn hello(
        &mut self,
        id: AttachId,
        hello: Hello,
        ledger: &Ledger,
        now: Instant,
    ) -> Result<(), Refusal> {
        // An edge that begins another life reports it on the same link.
        match self.attachments.get(&id) {
            Some(Attachment::Attached { edge, .. }) if edge.edge != hello.edge.edge => {
                return Err(Refusal::AttachedTwice);
            }
            Some(Attachment::Waiting { hello: first, .. })
                if first.edge.edge != hello.edge.edge =>
            {
                return Err(Refusal::AttachedTwice);
            }
            Some(
                Attachment::New { .. } | Attachment::Waiting { .. } | Attachment::Attached { .. },
            )
            | None => {}
        }
        self.handle_detach(id);
        let until = now + CATCH_UP_WAIT;
        let is_behind = hello.finds(ledger) == Coverage::Behind;
        self.attachments
            .insert(id, Attachment::Waiting { until, hello });
        if !is_behind {
            self.attach(id, ledger);
        }
        Ok(())
    }

    pub(super) fn attach_waiting(&mut self, ledger: &Ledger) {
        if self.attached.len() == self.attachments.len() {
            return;
        }
        let ready: Vec<AttachId> = self
            .attachments
            .iter()
            .filter(|(_, one)| match one {
                Attachment::Waiting { hello, .. } => hello.finds(ledger) != Coverage::Behind,
                Attachment::New { .. } | Attachment::Attached { .. } => false,
            })
            .map(|(id, _)| *id)
            .collect();
        for id in ready {
            self.attach(id, ledger);
        }
    }

    pub(super) fn attach(&mut self, id: AttachId, ledger: &Ledger) {
        let Some(Attachment::Waiting { hello, .. }) = self.attachments.remove(&id) else {
            return;
        };
        let is_other = hello.finds(ledger) == Coverage::Other;
        let Hello {
            edge, seen, holds, ..
        } = hello;
        if let Some(old) = self.attached.get(&edge).copied() {
            self.refuse(old, Refusal::Superseded);
        }
        self.attached.insert(edge.clone(), id);
        for key in &holds.streams {
            self.followers.entry(key.clone()).or_default().insert(id);
        }
        let follows: BTreeSet<StreamKey> = holds.streams.iter().cloned().collect();
        // What was seen of another log is meaningless in this one.
        let missed = (!is_other).then(|| self.missed(&edge, seen, &follows, ledger));
        let missed = missed.flatten();
        let known = !is_other && ledger.knows(&edge);
        self.attachments.insert(
            id,
            Attachment::Attached {
                edge: edge.clone(),
                follows,
                barriers: 0,
            },
        );
        match missed {
            Some(missed) => {
                self.send(id, &ToEdge::Resumed { index: seen });
                for applied in missed {
                    let effects = applied.effects.iter();
                    for message in parts::applied(applied.index, &applied.trace, effects) {
                        self.outputs.push_back(Output::ToEdge { id, message });
                    }
                }
            }
            None => {
                for message in parts::attached(ledger, &edge, known, &holds) {
                    self.send(id, &message);
                }
            }
        }
        self.send(id, &ToEdge::Leader(self.leader));
        if self.leaving {
            self.send(id, &ToEdge::Leaving);
        }
    }

    /// The effects for the edge of the entries after the one it has seen, if all of them are
    /// remembered. An edge that this ledger does not know is sent the state instead.
    pub(super) fn missed(
        &self,
        edge: &EdgeLife,
        seen: LogIndex,
        follows: &BTreeSet<StreamKey>,
        ledger: &Ledger,
    ) -> Option<Vec<Applied>> {
        if seen == LogIndex(0) || !ledger.knows(edge) {
            return None;
        }
        let concerns = |effect: &Effect| match effect.audience() {
            Audience::Edge(to) => to == edge,
            // An object that the edge has opened or closed meanwhile is in the answers.
            Audience::Object(key) => ledger.has_open(key, edge),
            Audience::Stream(key) => follows.contains(key),
            Audience::Origins => false,
        };
        let mut missed = self.recent.since(seen)?;
        missed.retain_mut(|applied| {
            applied.effects.retain(concerns);
            !applied.effects.is_empty()
        });
        Some(missed)
    }
}
