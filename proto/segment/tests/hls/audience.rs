//! The audience that edges count by the segments that they deliver.

use selvage_segment::{Audience, Cutter, Packager};

use crate::packing::publish;

/// The sum over three edges, which get the requests in turn, after each of some segments. `lags` has an entry for each player: how many
/// segments it is behind the newest finished one. They join at the fifth segment, and load the three newest at once.
fn sums(lags: &[u64]) -> Vec<f64> {
    let (mut packager, mut edges) = (Packager::default(), [(); 3].map(|()| Audience::default()));
    let (mut numbers, mut requests, mut sums) = (Vec::new(), 0, Vec::new());
    for (at, frame) in publish(&mut Cutter::default(), 1, 800, 50) {
        packager.push(at, &frame);
        let Some(open) = packager.newest().filter(|it| numbers.last() != Some(it)) else {
            continue;
        };
        numbers.push(open);
        let burst = match numbers.len() {
            ..6 => continue,
            6 => 2,
            _ => 0,
        };
        for number in lags
            .iter()
            .flat_map(|lag| open - 1 - lag.max(&burst)..open - lag)
        {
            requests += 1;
            edges[requests % 3].note(&packager, &format!("1-{number}.m4s"));
        }
        sums.push(edges.iter().filter_map(|it| it.viewers(&packager)).sum());
    }
    sums
}

#[test]
fn the_shares_of_all_edges_add_up_to_the_audience_and_never_exceed_it() {
    let sums = sums(&[0, 0, 1, 2, 4].repeat(4));
    assert!(
        sums.len() > 5 && sums.iter().all(|it| *it <= 20.0),
        "{sums:?}"
    );
    assert!(
        sums[2..].iter().all(|it| (it - 20.0).abs() < 0.01),
        "{sums:?}"
    );
}

#[test]
fn an_edge_that_has_delivered_only_an_init_segment_has_no_share() {
    let (packager, mut audience) = (Packager::default(), Audience::default());
    audience.note(&packager, "init-1.mp4");
    assert_eq!(audience.viewers(&packager), None);
}
