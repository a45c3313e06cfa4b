//! Answers tails in place of an origin of 0.3.0, which closes its link at an unknown message.
//!
//! Last needed for release 0.3.0.

use fabric::v1;
use relay::{LinkId, OnLink};

use super::LinkEvent;

/// Such an origin is trusted to have stored the end of a publish that it carried, and cannot store another origin's.
pub(super) fn answer_tail(link: LinkId, messages: &[v1::Tail]) -> Option<LinkEvent> {
    let first = messages.first()?;
    Some(LinkEvent::TailAnswer {
        at: OnLink { link, id: first.id },
        is_stored: first.frames.is_empty(),
    })
}
