//! What origins report about the broadcasts of a recording, and tickets.

use std::sync::Arc;

use ledger::tables::Schema as _;
use messages::v1::{RecordingList, SessionMarks};
use model::StreamKey;
use recording::sessions::{Decisions, Grouping, Marks, Tickets};

use crate::response::Ticket;

/// What some origins together know about the sessions of a stream.
#[derive(Clone, Debug, Default)]
pub struct Reports {
    /// With the newest decisions.
    pub grouping: Grouping,
    /// The entry of the log that has changed them last.
    pub version: u64,
    /// How many origins have read their log, and so can tell what is hidden.
    pub certain: usize,
    tickets: Vec<Tickets>,
    /// The fingerprints of the origins' admin tokens.
    tokens: Vec<bytes::Bytes>,
}

impl Reports {
    /// Reads the lists of several origins.
    #[must_use]
    pub fn of(lists: &[RecordingList]) -> Self {
        let mut reports = Self::default();
        for report in lists.iter().filter_map(|it| it.sessions.as_ref()) {
            reports.add(Some(report));
        }
        reports
    }

    /// Adds the answer of one origin. An origin of 0.3.0 sends `None`; no session is hidden while such an origin runs.
    pub fn add(&mut self, report: Option<&SessionMarks>) {
        let Some(report) = report else {
            self.certain += 1;
            return;
        };
        self.grouping.gap_ms = self.grouping.gap_ms.max(report.gap_ms);
        self.tickets.extend(Tickets::decode(&report.tickets));
        self.tokens.push(report.token_fingerprint.clone());
        if report.version > self.version {
            let decisions = match report.decisions.is_empty() {
                true => Marks::decode(&report.marks).map(Decisions::from),
                false => Decisions::decode(&report.decisions),
            };
            let Some(decisions) = decisions else {
                return;
            };
            (self.version, self.grouping.decisions) = (report.version, Arc::new(decisions));
        }
        self.certain += usize::from(!report.is_uncertain);
    }

    /// Takes over the decisions of earlier answers if they are newer. The origin that knew them may be silent now.
    pub fn remember(&mut self, earlier: &Self) {
        if earlier.version > self.version {
            self.version = earlier.version;
            self.grouping.decisions = earlier.grouping.decisions.clone();
        }
    }

    /// Whether a ticket is valid for the stream. `own_token` is the fingerprint of the asking edge's admin token, or empty.
    #[must_use]
    pub fn allows(&self, ticket: &str, own_token: &[u8], now_ms: u64) -> bool {
        let hash = access::issued::hash(ticket);
        let tokens = self.tokens.iter().map(|it| &it[..]).chain([own_token]);
        let tokens: Vec<_> = tokens.filter(|it| !it.is_empty()).collect();
        self.tickets
            .iter()
            .any(|it| it.allows(&hash, &tokens, now_ms))
    }
}

/// A ticket that was issued at `now_ms`.
#[must_use]
pub fn show_ticket(key: &StreamKey, ticket: &str, now_ms: u64) -> Ticket {
    let path = key.path();
    let path = model::url::encode_path(&path);
    Ticket {
        ticket: ticket.to_owned(),
        until: now_ms.saturating_add(Tickets::VALID_MS) / 1_000,
        page: format!("/recordings/{path}?{}={ticket}", Tickets::PARAMETER),
    }
}
