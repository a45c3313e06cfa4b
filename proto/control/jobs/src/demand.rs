//! Which of its viewers' requests for pulls on demand an edge reports.
//!
//! Viewers can invent any number of names, and each report goes to every origin. So an edge reports all streams that are
//! served, and of the others a bounded share for each address.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Instant;

use crate::limits::{WAITING_MAX, WAITING_PER_ADDRESS};

/// Stands for the viewers whose address is not known.
pub(crate) const UNKNOWN: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// A stream that is pulled on demand, and has viewers at this edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The path of the stream.
    pub path: String,
    /// The addresses of some of its viewers.
    pub viewers: Vec<IpAddr>,
    /// When the newest of those addresses first asked for the stream.
    pub asked: Instant,
}

/// The streams to report. `served` is [`Plan::served`](crate::wire::Plan::served). The addresses take turns, each with its
/// newest request first, so that names which never deliver cannot keep a later request out.
#[must_use]
pub fn select(wanted: Vec<Wanted>, served: &BTreeSet<String>) -> Vec<Wanted> {
    let is_served = |it: &Wanted| served.contains(&it.path);
    let (mut selected, mut waiting): (Vec<_>, Vec<_>) = wanted.into_iter().partition(is_served);
    waiting.sort_by_key(|it| Reverse(it.asked));
    let (mut counts, mut turns) = (BTreeMap::new(), Vec::new());
    for it in waiting {
        let count = counts.entry(least(&it.viewers, &counts)).or_default();
        if *count < WAITING_PER_ADDRESS {
            *count += 1;
            turns.push((*count, it));
        }
    }
    turns.sort_by_key(|(turn, _)| *turn);
    selected.extend(turns.into_iter().take(WAITING_MAX).map(|(_, it)| it));
    selected
}

/// The viewer with the lowest count. A stream is charged to that one, so a flood does not delay a stream that others want, too.
pub(crate) fn least(viewers: &[IpAddr], counts: &BTreeMap<IpAddr, usize>) -> IpAddr {
    let count = |viewer: &IpAddr| counts.get(viewer).copied().unwrap_or(0);
    viewers.iter().copied().min_by_key(count).unwrap_or(UNKNOWN)
}
