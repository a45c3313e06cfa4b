//! The fuzz target: cursors of clients, and events of other nodes.

use std::time::Duration;

use crate::{Cursor, Event, Identity, Lead, Node, Now, Report, Settings};

/// Reads each line as a cursor and as a reported event, and lets a leader judge the result.
///
/// # Panics
/// A cursor changes when it is printed and read again, or events do not come after their cursor.
pub fn run(input: &[u8]) {
    let identity = Identity {
        name: "origin-0".to_owned(),
        source: 1,
        is_origin: true,
        has_webhook: true,
    };
    let (mut node, mut now) = (Node::new(identity, Settings::default()), Now::default());
    for line in input.split(|it| *it == b'\n') {
        now.uptime += Duration::from_secs(4);
        now.wall_ms += 4_000;
        if let Ok(event) = serde_json::from_slice::<Event>(line) {
            let report = Report {
                node: event.node.clone(),
                source: event.source,
                wall_ms: event.at_ms,
                events: vec![event],
                ..Report::default()
            };
            node.handle_report(report, now);
        }
        node.observe(node.inspection(now), Some(&Lead::default()));
        if let Ok(cursor) = String::from_utf8_lossy(line).parse::<Cursor>() {
            assert_eq!(cursor.to_string().parse(), Ok(cursor.clone()));
            for event in node.events(&cursor, 100).events {
                assert!(event.number > cursor.of(event.source));
                assert!(event.show().is_object());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(49), ..ProptestConfig::default() })]

        #[test]
        fn any_cursor_and_any_numbers_in_a_report_are_handled(
            cursor in "([0-9a-fA-F+]{0,9}-[0-9+]{0,21}_?){0,4}|.{0,20}",
            (source, number, wall_ms) in (0..4_u32, any::<u64>(), any::<u64>()),
        ) {
            let what = serde_json::json!({"type": "stream.ended", "name": "live/a", "epoch": number, "reason": "lost"});
            let event = serde_json::json!({"source": source, "number": number, "node": "e", "at_ms": wall_ms, "what": what});
            super::run(format!("{event}\n{cursor}\n0\n\n0").as_bytes());
        }
    }
}
