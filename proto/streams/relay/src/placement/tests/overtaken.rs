//! A link tells the stream of a publish at once, while an earlier vacancy still waits for the placement.

use super::*;

impl Edge {
    /// The origin has sent the vacancy first, and then the publish of epoch 5.
    fn overtake(&mut self, (link, stream): &(u64, Arc<Stream<()>>), how: Vacancy) {
        let (link, id, epoch) = (LinkId(*link), stream.id(), Epoch(5));
        stream.handle_published(epoch, None, None);
        self.placement
            .handle_vacancy(link, id, epoch, how, self.now);
        self.placement.handle_published(link, id, epoch, self.now);
    }
}

#[test]
fn an_outdated_vacancy_does_not_end_a_live_stream() {
    for how in [Vacancy::Waiting, Vacancy::Moved, Vacancy::Lost] {
        let mut edge = Edge::connected(&["origin-0"]);
        let (viewers, subscribed) = (edge.watch(), edge.subscribed());
        edge.overtake(&subscribed, how);
        edge.pass(2 * SETTINGS.interrupted);
        assert!(!viewers.are_told(), "{how:?}");
        assert_eq!(subscribed.1.source(), Source::Live(Epoch(5)));
    }
}

#[test]
fn a_subscription_returns_to_the_origin_that_has_the_stream_after_all() {
    let mut edge = Edge::connected(&["origin-0", "origin-1"]);
    edge.watch();
    let (owner, _) = edge.subscribed();
    let moved = |edge: &mut Edge| {
        assert!(matches!(edge.command(), (_, Command::Unsubscribe { .. })));
        edge.subscribed()
    };
    edge.state(
        5,
        true,
        Some(if owner == 1 { "origin-1" } else { "origin-0" }),
    );
    let named = moved(&mut edge);
    edge.overtake(&named, Vacancy::Waiting);
    assert_eq!([moved(&mut edge).0, moved(&mut edge).0], [owner, named.0]);
}
