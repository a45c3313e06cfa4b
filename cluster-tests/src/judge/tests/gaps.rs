//! A gap excuses the loss of a message only at its edge and in its interval, and excuses nothing else.

use super::*;
use crate::judge::gaps::{Gap, Site, Visit};

impl Story {
    /// Connection 0 is at the edge `a`, and connection 1 at `b`.
    fn at_two_edges() -> Self {
        let mut story = Self::of(2);
        story.visit(0, "a");
        story.visit(1, "b");
        story
    }

    fn visit(&mut self, connection: u32, edge: &str) {
        let (at, edge) = (self.tick(), edge.to_owned());
        self.history.gaps.visits.push(Visit {
            at,
            connection,
            edge,
        });
    }

    /// A gap that is noticed and ends now.
    fn gap(&mut self, site: Site) {
        let (from, until) = (self.tick(), self.tick());
        self.history.gaps.list.push(Gap { site, from, until });
    }

    /// Connection 0 sends a message, which these connections receive.
    fn broadcast(&mut self, id: &str, to: &[u32]) {
        self.send(0, id, Answer::Done);
        to.iter()
            .for_each(|connection| self.hear(*connection, 1, id));
    }

    /// The messages whose loss the judge finds.
    fn lost(&self) -> Vec<String> {
        let found = judge(&self.history).violations.into_iter();
        let ids = found.map(|found| {
            let Violation::SendLost { connection: 1, id } = found else {
                panic!("{found:?}");
            };
            id
        });
        ids.collect()
    }
}

fn edge(name: &str) -> Site {
    Site::Edge(name.to_owned())
}

#[test]
fn a_gap_excuses_only_the_messages_in_its_interval() {
    for site in [edge("b"), Site::Connection(1)] {
        let mut story = Story::at_two_edges();
        story.broadcast("before", &[0]);
        story.broadcast("last", &[0, 1]);
        story.broadcast("within", &[0]);
        story.gap(site);
        story.broadcast("after", &[0]);
        assert_eq!(story.lost(), ["before", "after"]);
        assert_eq!(judge(&story.history).missed_in_gaps, 1);
    }
}

#[test]
fn a_gap_excuses_nothing_at_another_edge_or_connection() {
    for site in [edge("a"), Site::Connection(0)] {
        let mut story = Story::at_two_edges();
        story.broadcast("x", &[0]);
        story.gap(site);
        assert_eq!(story.lost(), ["x"]);
    }
}

#[test]
fn a_gap_concerns_a_facade_only_through_the_edge_that_it_uses() {
    let mut story = Story::at_two_edges();
    story.visit(1, "c");
    story.broadcast("x", &[0]);
    story.gap(edge("b"));
    assert_eq!(story.lost(), ["x"], "it had left that edge");
    let mut received_later = Story {
        history: story.history.clone(),
        ..story
    };
    story.visit(1, "b");
    assert!(story.lost().is_empty(), "it continues at that edge");
    received_later.broadcast("y", &[0, 1]);
    received_later.visit(1, "b");
    assert_eq!(
        received_later.lost(),
        ["x"],
        "the other edge had skipped it"
    );
}

#[test]
fn a_gap_excuses_no_repetition_and_no_wrong_refusal() {
    let mut story = Story::at_two_edges();
    story.broadcast("x", &[0, 1]);
    story.write(1, 1, &[set("a", "refused")], Answer::Unavailable);
    story.gap(Site::Connection(1));
    story.holds();
    story.see(0, 2, &[news("a", "refused")]);
    assert!(!judge(&story.history).holds());
    story.hear(1, 1, "x");
    story.shows(|found| matches!(found, Violation::SendTwice { connection: 1, .. }));
}

#[test]
fn only_its_sender_may_get_a_message_of_a_gap_late() {
    for (sender, holds) in [(1, true), (0, false)] {
        let mut story = Story::at_two_edges();
        story.send(sender, "x", Answer::Done);
        story.hear(0, 1, "x");
        story.gap(edge("b"));
        story.broadcast("y", &[0, 1]);
        story.hear(1, 1, "x");
        assert_eq!(judge(&story.history).holds(), holds);
    }
}
