//! The audience that edges count by the segments that they deliver.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use selvage_segment::{Audience, Cutter, Packager};

use crate::packing::publish;

/// The step at which players join; there is one for each segment.
const JOIN: usize = 8;

/// A player, in numbers of segments behind the newest finished one.
#[derive(Clone, Copy, Debug)]
struct Player {
    /// Where it begins.
    start: u64,
    /// The newest segment that the player downloads.
    lag: u64,
    /// The player downloads nothing in this step and the next one, and then catches up.
    stall: Option<usize>,
}

const fn steady(start: u64, lag: u64) -> Player {
    Player {
        start,
        lag,
        stall: None,
    }
}

/// The sum over all edges, which get the requests in turn, after each step from the join on.
fn sums(players: &[Player], edges: usize) -> Vec<f64> {
    let mut packager = Packager::default();
    let mut edges: Vec<_> = (0..edges).map(|_| Audience::default()).collect();
    let mut next = vec![None; players.len()];
    let (mut numbers, mut requests, mut sums) = (Vec::new(), 0, Vec::new());
    for (at, frame) in publish(&mut Cutter::default(), 1, 1_500, 50) {
        packager.push(at, &frame);
        let Some(open) = packager.newest().filter(|it| numbers.last() != Some(it)) else {
            continue;
        };
        numbers.push(open);
        let step = numbers.len();
        if step < JOIN {
            continue;
        }
        for (player, next) in players.iter().zip(&mut next) {
            if player.stall.is_some_and(|it| (it..it + 2).contains(&step)) {
                continue;
            }
            let from = next.replace(open - player.lag);
            for number in from.unwrap_or(open - 1 - player.start)..open - player.lag {
                requests += 1;
                let edge = requests % edges.len();
                edges[edge].note(&packager, &format!("1-{number}.m4s"));
            }
        }
        let counts = edges.iter().filter_map(|it| it.count(&packager));
        sums.push(counts.map(|it| it.viewers).sum());
    }
    sums
}

#[test]
fn the_shares_of_all_edges_add_up_to_the_audience_and_never_exceed_it() {
    let players = [0, 0, 1, 2, 4].map(|lag| steady(lag.max(2), lag));
    let sums = sums(&players.repeat(4), 3);
    assert!(
        sums.len() > 15 && sums.iter().all(|it| *it <= 20.0),
        "{sums:?}"
    );
    assert!(sums[4..].iter().all(|it| *it == 20.0), "{sums:?}");
}

/// A playlist may be one segment old when its player loads the last three, and some players load the whole playlist.
#[test]
fn players_that_join_at_once_are_never_counted_twice() {
    for start in 0..=5 {
        let sums = sums(&[steady(start, 0); 15], 1);
        assert!(sums.iter().all(|it| *it <= 15.0), "{start}: {sums:?}");
        assert!(sums[4..].iter().all(|it| *it == 15.0), "{start}: {sums:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(56), ..ProptestConfig::default() })]

    #[test]
    fn late_and_stalled_players_count_once(
        players in prop::collection::vec((0..6_u64, 0..6_u64, prop::option::of(JOIN + 1..JOIN + 8)), 1..12),
    ) {
        let player = |(start, lag, stall): &(u64, u64, _)| Player { start: *start.max(lag), lag: *lag, stall: *stall };
        let players: Vec<_> = players.iter().map(player).collect();
        let (sums, all) = (sums(&players, 1), players.len() as f64);
        prop_assert!(sums.iter().all(|it| *it <= all), "{:?}", sums);
        prop_assert_eq!(sums.last(), Some(&all), "{:?}", sums);
    }
}

#[test]
fn an_edge_that_has_delivered_only_an_init_segment_has_no_share() {
    let (packager, mut audience) = (Packager::default(), Audience::default());
    audience.note(&packager, "init-1.mp4");
    assert_eq!(audience.count(&packager), None);
}
