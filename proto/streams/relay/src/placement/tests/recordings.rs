//! Where recorded streams go when origins cannot store them.

use super::*;
use crate::link::Recording;

const PUBLICATION: PublicationId = PublicationId(1);

/// An edge with a publish at one of three origins.
struct Studio {
    edge: Edge,
    at: OnLink,
    /// What the publisher was told.
    told: Vec<Recording>,
    /// The links whose origins have no room for another stream.
    crowded: Vec<LinkId>,
}

impl Studio {
    fn new(is_recorded: bool) -> Self {
        let mut edge = Edge::connected(&["a", "b", "c"]);
        let at = edge.publish();
        let mut this = Self {
            edge,
            at,
            told: Vec::new(),
            crowded: Vec::new(),
        };
        if is_recorded {
            assert_eq!(this.recording(Recording::On), 0);
        }
        this
    }

    /// Plays the publisher and the origins. Returns how often the publish has moved.
    fn settle(&mut self) -> usize {
        let (mut moves, now) = (0, self.edge.now);
        while let Some(action) = self.edge.placement.poll_output() {
            match action {
                Action::Recording(_, state) => self.told.push(state),
                Action::ToPublisher { message, .. } => {
                    assert_eq!(message, ToPublisher::ReportPosition);
                    self.edge.report(ToPlacement::Position {
                        epoch: Epoch(1),
                        completes: None,
                        next: 9,
                    });
                }
                Action::ToLink {
                    link,
                    command: Command::Publish { id, .. },
                } => {
                    let (at, placement) = (OnLink { link, id }, &mut self.edge.placement);
                    if self.crowded.contains(&link) {
                        placement.handle_refused(at, PUBLICATION, Reason::Limit, now);
                    } else {
                        placement.handle_granted(at, PUBLICATION, None, now);
                        (self.at, moves) = (at, moves + 1);
                    }
                }
                _ => {}
            }
        }
        moves
    }

    fn store(&mut self, link: LinkId, is_writable: bool) -> usize {
        let now = self.edge.now;
        self.edge.placement.handle_store(link, is_writable, now);
        self.settle()
    }

    fn recording(&mut self, state: Recording) -> usize {
        let (at, now) = (self.at, self.edge.now);
        let placement = &mut self.edge.placement;
        placement.handle_recording(at, PUBLICATION, state, now);
        self.settle()
    }

    fn refuse_segment(&mut self) -> usize {
        let (link, now) = (self.at.link, self.edge.now);
        let placement = &mut self.edge.placement;
        placement.handle_segment_refused(link, PUBLICATION, now);
        self.recording(Recording::Failed)
    }

    fn others(&self) -> Vec<LinkId> {
        let links = (1..=3).map(LinkId);
        links.filter(|link| *link != self.at.link).collect()
    }
}

#[test]
fn a_recorded_publish_leaves_an_unwritable_origin_and_returns_after_the_repair() {
    let mut studio = Studio::new(true);
    let first = studio.at.link;
    assert_eq!(studio.store(first, false), 1);
    assert_eq!(studio.store(first, true), 1);
    assert_eq!((studio.at.link, studio.told), (first, vec![Recording::On]));
}

#[test]
fn a_publish_stays_until_a_command_records_it() {
    let mut studio = Studio::new(false);
    assert_eq!(studio.store(studio.at.link, false), 0);
    assert_eq!(studio.recording(Recording::On), 1);
}

#[test]
fn new_publishes_and_their_viewers_avoid_an_unwritable_origin() {
    let usual = Studio::new(false).at.link;
    let mut edge = Edge::connected(&["a", "b", "c"]);
    edge.placement.handle_store(usual, false, edge.now);
    edge.watch();
    let (watched, _) = edge.subscribed();
    assert_ne!(LinkId(watched), usual);
    assert_eq!(edge.publish().link, LinkId(watched));
}

#[test]
fn a_publish_stays_if_no_origin_is_writable_and_moves_to_the_first_that_recovers() {
    let mut studio = Studio::new(true);
    let others = studio.others();
    for link in [others[0], others[1], studio.at.link] {
        assert_eq!(studio.store(link, false), 0);
    }
    assert_eq!(studio.refuse_segment(), 0);
    assert_eq!(studio.told, [Recording::On, Recording::Failed]);
    assert_eq!(studio.store(others[1], true), 1);
    assert_eq!(studio.at.link, others[1]);
}

#[test]
fn a_stream_whose_segments_all_origins_refuse_visits_each_once() {
    let mut studio = Studio::new(true);
    assert_eq!(studio.refuse_segment() + studio.refuse_segment(), 2);
    assert_eq!(
        studio.told,
        [Recording::On],
        "the publisher notices nothing"
    );
    for _ in 0..3 {
        assert_eq!(studio.refuse_segment(), 0);
        studio.edge.pass(Duration::from_secs(60));
        assert_eq!(studio.settle(), 0);
    }
    assert_eq!(studio.told.last(), Some(&Recording::Failed));
}

#[test]
fn lost_frames_are_reported_and_move_nothing() {
    let mut studio = Studio::new(true);
    assert_eq!(studio.recording(Recording::Failed), 0);
    assert_eq!(studio.told, [Recording::On, Recording::Failed]);
}

#[test]
fn origins_without_room_for_another_stream_are_passed_over() {
    for crowded in 0..2 {
        let mut studio = Studio::new(true);
        let others = studio.others();
        studio.crowded = vec![others[crowded]];
        assert_eq!(studio.refuse_segment(), 1);
        assert_eq!(studio.at.link, others[1 - crowded]);
    }
    let mut studio = Studio::new(true);
    studio.crowded = studio.others();
    assert_eq!(studio.refuse_segment(), 0);
    assert_eq!(studio.told, [Recording::On, Recording::Failed]);
}
