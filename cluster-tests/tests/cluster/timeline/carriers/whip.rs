//! An encoder that publishes the video of a case by WHIP, in real time. The cases have no Opus.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::raw::kind::VIDEO;

use super::{presented, ticks};
use crate::timeline::cases::Case;
use crate::webrtc::caller::post;

/// Time for the edge to ask for lost packets before the session ends.
const LINGER: Duration = Duration::from_secs(1);

pub(super) fn publish(edge: SocketAddr, Case { name, encoder }: &Case) {
    let answered = post(edge, &format!("/live/{name}/whip"), &[]).unwrap();
    let (mut caller, began) = (answered.connect(), Instant::now());
    let (sets, first) = (
        encoder.parameter_sets().unwrap(),
        encoder.frames(VIDEO).next(),
    );
    let mut due = began;
    for sent in encoder.frames(VIDEO) {
        due = began + Duration::from_millis((sent.sent - first.unwrap().sent).cast_unsigned());
        caller.until("a frame is due", |_| Instant::now() >= due);
        let sets = sets
            .into_iter()
            .filter(|_| sent.body[0] == 0x17 && !sent.lacks_picture());
        let units = sets.chain(sent.units()).flat_map(|it| [&[0, 0, 0, 1], it]);
        let stamp = ticks(presented(sent), 90_000) + (1 << 40);
        caller.send(stamp.cast_unsigned(), units.flatten().copied().collect());
    }
    caller.until("the end", |_| Instant::now() >= due + LINGER);
}
