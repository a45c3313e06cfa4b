//! The streams of a `MultiConnection` in both languages, while it changes its connection.
//!
//! One test has a connection for each kind of stream, and another with that kind and a second stream.

mod program;

use selvage_cluster_tests::lab::live::Viewer;
use selvage_cluster_tests::lab::numbered::{self, Encoder, FrameId, Manual, RATE};
use selvage_cluster_tests::lab::valve::{Flow, Valve};
use selvage_cluster_tests::lab::{Cluster, PLAYER, until, until_ok};

use self::program::{Kind, Program, Stream};
use super::program::Language;

/// The frames of the recording `film`, which no test plays to its end.
const FILM_FRAMES: u32 = 240 * RATE;

/// The plays of `film` ask for the middle of the second that begins with this frame.
const FILM_FIRST: u32 = 20 * RATE;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Renewal,
    Cut,
    Drain,
}

/// The streams of each connection.
fn table(language: Language, change: Change) -> Vec<Vec<Stream>> {
    use Kind::{Data, Film, Live, Paused, Player, Publish, Record};
    let is_rust = matches!(language, Language::Rust);
    let mut rows = Vec::new();
    for kind in [Live, Film, Paused, Publish, Record, Data] {
        // A Rust `MultiConnection` has one publish.
        let second = if is_rust && kind.publishes() {
            Live
        } else {
            kind
        };
        rows.extend([vec![kind], vec![kind, second]]);
    }
    if is_rust && change == Change::Drain {
        rows.push(vec![Player]);
    }
    let mut count = 0;
    let mut stream = |kind: Kind| {
        count += 1;
        let name = format!("{kind:?}{count}");
        Stream { kind, name }
    };
    let rows = rows.into_iter();
    rows.map(|row| row.into_iter().map(&mut stream).collect())
        .collect()
}

fn numbers(frames: &[FrameId]) -> Vec<u32> {
    frames.iter().map(|it| it.number).collect()
}

fn check(stream: &Stream, frames: &[u32], change: Change) {
    let is_film = matches!(stream.kind, Kind::Film | Kind::Paused | Kind::Player);
    let may_have_gaps = change == Change::Cut && !is_film;
    let follows = |it: &[u32]| it[1] == it[0] + 1 || (may_have_gaps && it[1] > it[0]);
    assert!(frames.windows(2).all(follows), "{stream:?}: {frames:?}");
    if matches!(stream.kind, Kind::Film | Kind::Paused) {
        assert_eq!(frames[0], FILM_FIRST, "{stream:?}");
    }
}

fn run(language: Language, change: Change) {
    let origin = "record.streams = ['live/film']";
    let edges = "drain_grace = '1h'\npublish.timeout = '60s'";
    let mut cluster = Cluster::with_config(1, origin, 2, edges);
    let stays = cluster.edges[1].addr;
    let mut film = Manual::publish(stays, "film");
    film.send(1, 0..FILM_FRAMES);
    film.finish();
    let whole = numbered::frames_of(1, FILM_FRAMES);
    until_ok(PLAYER, || numbered::has_frames(stays, "film", &whole));
    let _source = Encoder::start(stays, "source", "live", 1);

    let rows = table(language, change);
    let streams = rows.concat();
    let viewer = |it: &Stream| (it.kind.publishes()).then(|| Viewer::play(stays, "live", &it.name));
    let viewers: Vec<_> = streams.iter().map(viewer).collect();
    // All connections begin at the first edge.
    let valves = [0, 1].map(|edge| Valve::before(cluster.edges[edge].addr));
    valves[1].set(Flow::Closed);
    let urls = [0, 1].map(|edge| format!("rtmp://{}/live", valves[edge].addr));
    let mut program = Program::start(language, &urls, &rows, change == Change::Renewal);
    let frames = |program: &Program| -> Vec<Vec<u32>> {
        let of = |(stream, viewer): (&Stream, &Option<Viewer>)| match viewer {
            Some(viewer) => numbers(&numbered::watched(viewer)),
            None => program.reports("got", &stream.name),
        };
        streams.iter().zip(&viewers).map(of).collect()
    };
    // Waits for so many seconds of each stream that is meant, and returns all frames.
    let go_on = |program: &Program, seconds: u32, is_meant: fn(Kind) -> bool| {
        let before = frames(program);
        until_ok(PLAYER, || {
            let now = frames(program);
            let mut all = streams.iter().zip(before.iter().zip(&now));
            let more = (seconds * RATE) as usize;
            match all.find(|(it, (old, new))| is_meant(it.kind) && new.len() < old.len() + more) {
                Some(late) => Err(format!("too few frames: {late:?}")),
                None => Ok(now),
            }
        })
    };
    let is_running = |kind| kind != Kind::Paused;
    for stream in streams.iter().filter(|it| it.kind == Kind::Paused) {
        until("the play is paused", PLAYER, || {
            !program.reports("paused", &stream.name).is_empty()
        });
    }
    // An edge skips to the position of a recording only if that is more than 6 s after what it has sent.
    let before = go_on(&program, 8, is_running);

    match change {
        Change::Renewal => {}
        Change::Cut => {
            valves[0].set(Flow::Closed);
            valves[1].set(Flow::Open);
        }
        Change::Drain => {
            valves[1].set(Flow::Open);
            cluster.edges[0].process.terminate();
            until("all clients have left the edge", PLAYER, || {
                cluster.edges[0].process.ended().is_some()
            });
        }
    }
    for row in rows.iter().filter(|row| row[0].kind != Kind::Player) {
        until("the connection has changed", PLAYER, || {
            program.reports("uses", &row[0].name).len() > 1
        });
    }
    let after = go_on(&program, 2, is_running);
    program.resume();
    let resumed = go_on(&program, 1, |_| true);

    for (index, stream) in streams.iter().enumerate() {
        check(stream, &resumed[index], change);
        if stream.kind == Kind::Paused {
            assert_eq!(before[index], after[index], "{stream:?} has played");
        } else if matches!(stream.kind, Kind::Record | Kind::Data) {
            let recorded = until_ok(PLAYER, || {
                let recorded = numbered::recorded(stays, &stream.name);
                let recorded = numbers(&recorded.map_err(|error| error.to_string())?);
                match recorded.last() >= after[index].last() {
                    true => Ok(recorded),
                    false => Err(format!("{stream:?} has recorded {recorded:?}")),
                }
            });
            assert_eq!(recorded[0], 0, "{stream:?} has erased its beginning");
            check(stream, &recorded, change);
        }
    }
}

#[test]
fn rust_streams_continue_after_a_cut() {
    run(Language::Rust, Change::Cut);
}

mod needs_system {
    use super::*;

    #[test]
    fn javascript_streams_continue_after_a_cut() {
        run(Language::JavaScript, Change::Cut);
    }
}

/// A planned change loses nothing only while no connection is silent for some seconds.
mod timed {
    use super::*;

    #[test]
    fn rust_streams_lose_nothing_in_a_token_renewal() {
        run(Language::Rust, Change::Renewal);
    }

    #[test]
    fn rust_streams_lose_nothing_in_a_drain() {
        run(Language::Rust, Change::Drain);
    }

    #[test]
    fn javascript_streams_lose_nothing_in_a_token_renewal() {
        run(Language::JavaScript, Change::Renewal);
    }

    #[test]
    fn javascript_streams_lose_nothing_in_a_drain() {
        run(Language::JavaScript, Change::Drain);
    }
}
