//! Checks of what viewers receive while a stream moves to another origin.

use std::time::Instant;

use super::live::is_key;
use super::raw::Message;
use super::{Cluster, Pace, SOON, until_some};

/// Real time, with small frames, because fifty viewers store everything they receive.
pub fn small() -> Pace {
    Pace::with_key_bytes(4_000)
}

/// The origin that granted the stream, according to its log.
#[track_caller]
pub fn owner_of(cluster: &Cluster, name: &str) -> usize {
    let stream = format!("live/_definst_/{name}");
    until_some("an origin says that it owns the stream", SOON, || {
        cluster.origins.iter().position(|origin| {
            let log = origin.process.stderr();
            log.lines()
                .any(|line| line.contains("granted") && line.contains(&stream))
        })
    })
}

/// Checks that from the first video frame on, messages are in order, none is repeated, and none
/// was not sent.
#[track_caller]
pub fn is_in_order(media: &[(Instant, Message)], sent: &[Message]) {
    let first = media.iter().position(|(_, message)| is_key(message));
    let mut after = 0;
    for (number, (_, message)) in media.iter().enumerate().skip(first.unwrap_or(0)) {
        let place = sent[after..]
            .iter()
            .position(|sent| (sent.kind, &sent.body) == (message.kind, &message.body));
        let place = place.unwrap_or_else(|| {
            let place = sent.iter().position(|sent| sent.body == message.body);
            panic!("message {number} is {place:?} of what was sent, and came behind {after}")
        });
        after += place + 1;
    }
}

/// The number of messages after the first key frame that a viewer did not receive.
pub fn missed(media: &[(Instant, Message)], sent: &[Message]) -> usize {
    let first = media.iter().find(|(_, message)| is_key(message));
    let first = first.and_then(|(_, key)| sent.iter().position(|message| message.body == key.body));
    let Some(first) = first else {
        return sent.len();
    };
    let got: std::collections::BTreeSet<&[u8]> =
        media.iter().map(|(_, message)| &message.body[..]).collect();
    sent[first..]
        .iter()
        .filter(|message| !got.contains(&message.body[..]))
        .count()
}
