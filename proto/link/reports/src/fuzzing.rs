//! The fuzz target: the messages of one connection.

use std::time::Duration;

use messages::v1::{FromNode, from_node};
use problems::{Identity, Lead, Node, Now, Settings};
use prost::Message as _;

use crate::{Membership, Roster, Survey};

/// Reads length-delimited messages. A leader surveys the node before each one, and judges the result.
///
/// # Panics
/// A connection speaks for a second node, or stays after it is closed.
pub fn run(mut input: &[u8]) {
    let identity = Identity {
        name: "origin-0".to_owned(),
        source: 1,
        is_origin: true,
        has_webhook: true,
    };
    let (mut node, mut now) = (Node::new(identity, Settings::default()), Now::default());
    let (mut roster, mut connection) = (Roster::new(now), None);
    while let Ok(message) = FromNode::decode_length_delimited(&mut input) {
        let summary = match &message.body {
            Some(from_node::Body::Report(report)) => report.summary.clone().unwrap_or_default(),
            Some(from_node::Body::Answer(_)) | None => Default::default(),
        };
        let id = *connection.get_or_insert_with(|| roster.open(summary));
        let began = now.uptime;
        roster.poll_survey(&Survey::NODES, began, now);
        now.uptime += Duration::from_secs(2);
        now.wall_ms += 2_000;
        roster.handle(id, message, &mut node, now);
        node.observe(node.inspection(now), Some(&Lead::default()));
        let view = roster.view((&Survey::NODES, began), Membership::default(), &node, now);
        assert!(view.nodes.len() <= 2);
    }
    if let Some(id) = connection {
        roster.close(id, &mut node, now);
    }
    assert!(roster.edges().is_empty());
}

#[cfg(test)]
mod tests {
    use messages::v1::{NodeActivity, NodeHealth, NodeReport, NodeSummary, ReportedEvent, Viewers};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn message() -> impl Strategy<Value = Vec<u8>> {
        let what = prop_oneof![
            Just(r#"{"type":"stream.began","name":"live/a","epoch":3}"#.to_owned()),
            ".{0,9}",
        ];
        let numbers = (0..4_u64, any::<u64>(), any::<bool>());
        ("edge-[01]", what, numbers).prop_map(|(name, what, (number, large, flag))| {
            let event = ReportedEvent {
                number: large,
                at_ms: large,
                what: what.into(),
                ..ReportedEvent::default()
            };
            let viewers = Viewers {
                count: large,
                is_guess: flag,
                ..Viewers::default()
            };
            let body = Some(from_node::Body::Report(NodeReport {
                summary: Some(NodeSummary {
                    name,
                    is_draining: flag,
                    ..NodeSummary::default()
                }),
                health: Some(NodeHealth {
                    wall_ms: large,
                    events: vec![event],
                    ..NodeHealth::default()
                }),
                activity: Some(NodeActivity {
                    viewers: vec![viewers; 2],
                    ..NodeActivity::default()
                }),
                statistics: None,
            }));
            FromNode { number, body }.encode_length_delimited_to_vec()
        })
    }

    #[test]
    fn the_corpus_is_handled() {
        run(include_bytes!("../../../fuzz/corpus/reports/edge"));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(82), ..ProptestConfig::default() })]

        #[test]
        fn any_messages_are_handled_also_with_a_changed_byte(
            messages in prop::collection::vec(message(), 1..6),
            (at, byte) in (any::<prop::sample::Index>(), any::<u8>()),
        ) {
            let mut input = messages.concat();
            run(&input);
            *at.get_mut(&mut input) = byte;
            run(&input);
        }
    }
}
