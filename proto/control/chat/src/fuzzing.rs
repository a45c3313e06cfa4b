//! The entry point of the fuzz target.

use std::net::Ipv4Addr;
use std::time::Duration;

use access::gate::{Now, Standing};
use ledger::room::Action;

use crate::{Message, Page, Room, Writer};

/// Reads each line of the input as a moderator's request, and applies the slots that the request sets.
///
/// # Panics
/// An operation is too large for the Raft log, or the document cannot be written.
pub fn run(input: &[u8]) {
    let Ok(channel) = "main".parse() else { return };
    let standing = Standing {
        is_moderator: true,
        ..Standing::default()
    };
    let (mut room, time) = (Room::default(), Duration::from_secs(1));
    let now = Now {
        uptime: time,
        unix: time,
    };
    for message in input.split(|it| *it == b'\n').flat_map(Message::parse) {
        let address = Ipv4Addr::LOCALHOST.into();
        let writer = Writer::new(
            (&channel, &[7; 32]),
            standing.clone(),
            &message.browser,
            address,
        );
        let plan = writer.and_then(|it| room.decide(&it, &message.command, false, now));
        for (part, action) in plan.unwrap_or_default() {
            if let Action::Put { slot, value } = action {
                assert!(value.as_ref().is_none_or(|it| it.0.len() < 8 << 10));
                room.set(part, &slot, value.as_ref());
            }
        }
        assert!(serde_json::to_vec(&room.document(false)).is_ok());
    }
    let page = serde_json::from_slice::<Page>(input).unwrap_or_else(|_| room.unsaved());
    assert!(page.lines().count() <= input.len());
}
