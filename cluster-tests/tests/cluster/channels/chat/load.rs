//! A chat with many writers.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::numbered::watched;
use selvage_cluster_tests::lab::{PLAYER, SOON, Viewer, until};
use serde_json::json;

use super::{Show, members, post};

const MEMBERS: usize = 5_000;

/// Requests that are under way at a time.
const CLIENTS: usize = 48;

/// Each member votes at both edges at about the same time, with two tokens. Returns how long that took.
fn vote_twice_while_the_leader_is_killed() -> Duration {
    let mut show = Show::start(3, &json!({"private": true, "admit_tokens": true}));
    let (tokens, poll) = ([members(MEMBERS), members(MEMBERS)], show.start_poll());
    let nodes = show.api().must("GET /nodes");
    let mut origins = nodes["origins"].as_array().unwrap().iter();
    let leader = origins.find(|it| it["role"] == "leader").unwrap()["name"].clone();
    let edges = [0, 1].map(|it| show.site.public(it));
    let (next, counted, began) = (AtomicUsize::new(0), AtomicUsize::new(0), Instant::now());
    let vote = |n: usize| {
        let (member, edge) = (n / 2, n % 2);
        let command = json!({"do": "vote", "poll": poll, "option": usize::from(member % 5 == 0)});
        until("the vote is answered", PLAYER, || {
            let (status, answer) = post(edges[edge], &tokens[edge][member], "", command.clone());
            assert!([200, 429, 503].contains(&status), "{status}: {answer}");
            counted.fetch_add(usize::from(answer["is_counted"] == true), Ordering::Relaxed);
            status == 200
        });
    };
    std::thread::scope(|scope| {
        for _ in 0..CLIENTS {
            let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            scope.spawn(move || numbers.take_while(|it| *it < 2 * MEMBERS).for_each(vote));
        }
        until("a third has voted", PLAYER, || {
            counted.load(Ordering::Relaxed) > MEMBERS / 3
        });
        let mut origins = show.site.origins.iter_mut();
        origins.find(|it| leader == it.id).unwrap().process.kill();
    });
    let took = began.elapsed();
    assert!(counted.into_inner() <= MEMBERS);
    for edge in 0..2 {
        until("the edge has all votes", SOON, || {
            show.read(edge, &show.moderator)["poll"]["votes"]
                == json!([MEMBERS / 5 * 4, MEMBERS / 5])
        });
    }
    took
}

/// One address sends lines as fast as it can, each from a new browser. Returns by how many frames a viewer was behind at most.
fn flood() -> u32 {
    let show = Show::start(1, &json!({}));
    let viewer = Viewer::play(show.site.public(1), "live", "main");
    until("the viewer plays", PLAYER, || !watched(&viewer).is_empty());
    let (sent, accepted, is_over) = (
        AtomicUsize::new(0),
        AtomicUsize::new(0),
        AtomicBool::new(false),
    );
    let (edge, began, first, mut behind) =
        (show.site.public(1), Instant::now(), show.encoder.count(), 0);
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) && began.elapsed() < PLAYER {
                    let browser = sent.fetch_add(1, Ordering::Relaxed).to_string();
                    let line = json!({"do": "say", "name": "Flood", "text": "€".repeat(300)});
                    let is_accepted = post(edge, "", &browser, line).0 == 200;
                    accepted.fetch_add(usize::from(is_accepted), Ordering::Relaxed);
                }
            });
        }
        until("the flood has lasted for 40 frames", PLAYER, || {
            let count = show.encoder.count();
            behind = behind.max(count.saturating_sub(watched(&viewer).last().unwrap().number + 1));
            count > first + 40 && sent.load(Ordering::Relaxed) > 1_000
        });
        assert_eq!(
            show.say(1, &show.moderator, "Moderator", "Please stop"),
            "ok"
        );
        is_over.store(true, Ordering::Relaxed);
    });
    let allowed = 22.0 + 2.0 * began.elapsed().as_secs_f64();
    let accepted = u32::try_from(accepted.into_inner()).unwrap();
    assert!(
        (20.0..allowed).contains(&accepted.into()),
        "{accepted} of {sent:?} lines"
    );
    let frames = watched(&viewer);
    assert!(frames.windows(2).all(|it| it[1].number == it[0].number + 1));
    behind
}

#[weight(heavy)]
#[test]
fn of_5000_members_who_vote_twice_while_an_origin_is_killed_each_counts_once() {
    vote_twice_while_the_leader_is_killed();
}

#[weight(heavy)]
#[test]
fn a_flood_from_one_address_gets_two_lines_a_second_and_costs_no_frame() {
    flood();
}

mod timed {
    use selvage_cluster_tests::lab::browser::browse;
    use selvage_cluster_tests::lab::numbered::RATE;
    use selvage_cluster_tests::lab::tier::within;

    use super::*;

    #[test]
    fn all_5000_members_vote_within_20_s() {
        within(
            "the poll",
            Duration::from_secs(20),
            vote_twice_while_the_leader_is_killed(),
        );
    }

    #[test]
    fn a_flood_from_one_address_delays_no_video() {
        within(
            "the viewer's delay",
            Duration::from_millis(250),
            Duration::from_secs(1) / RATE * flood(),
        );
    }

    #[test]
    fn a_removed_line_leaves_all_pages_within_2_s_at_20_lines_a_second() {
        let show = Show::start(1, &json!({"private": true, "admit_tokens": true}));
        let settings = json!({
            "edges": [show.site.public(0), show.site.public(1)],
            "members": members(40),
            "moderator": show.moderator,
        });
        let script = json!(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/cluster/product/browser/busy-chat.js"
        ));
        let pages = browse(&format!(
            "await require({script})({{ browser }}, {settings});"
        ));
        let said = pages.wait(PLAYER * 2).well("the pages").stdout;
        let longest = said
            .lines()
            .find_map(|it| it.strip_prefix("longest ")?.parse().ok());
        within(
            "a removal",
            Duration::from_secs(2),
            Duration::from_millis(longest.unwrap()),
        );
    }
}
