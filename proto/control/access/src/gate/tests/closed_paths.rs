//! Keys close the actions that are open by default.

use super::*;

/// A gate without rules, where the key `issued` has closed a path.
fn closed(on: &str, verb: Verb) -> Gate {
    let mut gate = running(Policy::default());
    gate.learn_suffixes(vec![Suffixes {
        of: "tv".parse().unwrap(),
        suffixes: vec!["_low".to_owned()],
    }]);
    gate.issued().insert(IssuedKey {
        name: "club".to_owned(),
        may: vec![verb],
        on: on.parse().unwrap_or(Pattern::everything()),
        public: None,
        secrets: vec![(hash("issued"), Some(at(9_000).unix))],
        at_once: None,
        link: None,
    });
    gate.set_closed(on, &[verb]);
    gate
}

fn plays(gate: &mut Gate, path: &str, query: &str) -> bool {
    let viewer = caller(FAR, query);
    let step = gate.admit(Request::play(viewer.clone(), stream(path)), at(0));
    let is_granted = word(&step) == "granted";
    let listed = gate.playable(&viewer, [&stream(path)], at(0));
    assert_eq!(listed.len(), usize::from(is_granted), "{path}");
    is_granted
}

#[test]
fn a_key_closes_its_streams_in_every_spelling_and_no_others() {
    for (on, path, is_closed) in [
        ("tv/club", "tv/club", true),
        ("tv/club", "tv/mp4:club.flv", true),
        ("tv/club", "tv/club/b", true),
        ("tv/club", "tv/club_low", true),
        ("tv/club", "tv/_definst_/_definst_/club", true),
        ("tv/club", "tv/club2", false),
        ("tv/club", "live/club", false),
        ("*/cl*", "live/club", true),
        ("tv/cl*", "tv/other", false),
        ("", "live/a", true),
        ("vod/film.mp4", "vod/film", true),
        ("vod/film", "vod/film.MP4", true),
        ("vod/priv\u{e9}", "vod/prive\u{301}/a", true),
    ] {
        let mut gate = closed(on, Verb::Play);
        assert_eq!(plays(&mut gate, path, ""), !is_closed, "{on} {path}");
        gate.set_closed(on, &[]);
        assert!(plays(&mut gate, path, ""), "{on} {path}");
    }
}

#[test]
fn a_closed_stream_needs_a_valid_key_also_of_viewers_that_came_earlier() {
    let mut gate = running(Policy::default());
    let mut stranger = granted(gate.admit(play(FAR, ""), at(0)));
    gate.set_closed("live/a", &[Verb::Play]);
    assert!(gate.review(&mut stranger, at(0)).is_err());

    let mut gate = closed("tv/club", Verb::Play);
    assert!(plays(&mut gate, "tv/club_low", "key=issued"));
    let request = Request::play(caller(FAR, "key=issued"), stream("tv/club"));
    let mut member = granted(gate.admit(request, at(0)));
    assert_eq!(member.sharing(), Sharing::Private);
    assert_eq!(member.review_at(), Some(at(9_000).uptime));
    assert!(gate.review(&mut member, at(9_000)).is_err());
    gate.issued().revoke("club");
    assert!(!plays(&mut gate, "tv/club", "key=issued") && !plays(&mut gate, "tv/club", ""));
}

#[test]
fn guesses_at_the_key_of_a_closed_stream_are_limited() {
    let mut gate = closed("live/a", Verb::Play);
    let mut guess = |number| word(&gate.admit(play(FAR, &format!("key={number}")), at(0)));
    assert!((0..100).any(|number| guess(number) != "Denied"));
}

#[test]
fn keys_close_reading_and_introductions() {
    let all = ["/".to_owned()];
    let mut gate = closed("live/*/board", Verb::Read);
    let mut readable = |query| granted(gate.admit(connect(query), at(0))).folders(Verb::Read, &all);
    assert!(readable("").is_empty());
    assert_eq!(readable("key=issued"), ["board"]);
    let stranger = granted(closed("live/other", Verb::Read).admit(connect(""), at(0)));
    assert_eq!(stranger.folders(Verb::Read, &all), all);

    let mut gate = closed("live", Verb::Peer);
    assert!(gate.restricts_peers());
    let mut may_peer = |query| granted(gate.admit(connect(query), at(0))).may_peer();
    assert!(may_peer("").is_err() && may_peer("key=issued").is_ok());
}

#[test]
fn nobody_passes_before_the_closed_paths_are_known() {
    let mut gate = starting(Policy::default());
    gate.learn_scripts(BTreeSet::new());
    let film = Request::play(caller(FAR, ""), stream("vod/film"));
    let (viewer, reader) = (gate.admit(film, at(0)), gate.admit(connect(""), at(0)));
    assert_eq!(
        word(&gate.resume(waiting(viewer), at(7_000))),
        "Unavailable"
    );
    assert_eq!(
        word(&gate.resume(waiting(reader), at(7_000))),
        "Unavailable"
    );
}

#[test]
fn a_key_closes_its_streams_to_groups_scripts_and_the_fallbacks_of_other_streams() {
    let (club, lobby) = (stream("tv/club"), stream("tv/lobby"));
    let outlets = [Outlet::Public, Outlet::Fallback(lobby.clone())];
    let mut gate = running(Policy::default());
    gate.learn_suffixes(Vec::new());
    let mut grants = outlets
        .clone()
        .map(|outlet| gate.play_for(outlet, club.clone(), at(0)));
    let mut script = granted(gate.admit(Request::play(Caller::server(), club.clone()), at(0)));
    gate.set_closed("tv/club", &[Verb::Play]);
    for grant in grants.iter_mut().chain([&mut script]) {
        assert!(gate.review(grant, at(0)).is_err());
    }

    let fallback_gets_club = |gate: &Gate| {
        let is_live = !gate
            .play_for(outlets[1].clone(), club.clone(), at(0))
            .is_withheld();
        assert_eq!(
            gate.replay_for(&lobby, club.clone(), at(0)).is_some(),
            is_live
        );
        is_live
    };
    assert!(!fallback_gets_club(&gate));
    gate.set_closed("tv", &[Verb::Play]);
    assert!(fallback_gets_club(&gate));
    gate.set_closed("tv/lobby", &[Verb::Play]);
    assert!(!fallback_gets_club(&gate));
}

#[test]
fn a_stream_that_is_closed_by_itself_is_no_quality_of_an_open_stream() {
    use crate::channel::Visibility::{Private, Public};

    let is_quality = |channels: &[(&str, _)], closed: &str| {
        let mut gate = running(Policy::default());
        gate.learn_suffixes(vec![Suffixes {
            of: "live".parse().unwrap(),
            suffixes: vec!["_low".to_owned()],
        }]);
        for (name, visibility) in channels {
            gate.set_channel(name.parse().unwrap(), Some(*visibility), at(0));
        }
        gate.set_closed(closed, &[Verb::Play]);
        let outlet = Outlet::Rendition(stream("live/a"));
        !gate
            .play_for(outlet, stream("live/a_low"), at(0))
            .is_withheld()
    };
    assert!(is_quality(&[], "other") && is_quality(&[], "live/a") && is_quality(&[], "live"));
    assert!(is_quality(&[("a", Private)], "other"));
    assert!(!is_quality(&[], "live/a_low") && !is_quality(&[("a", Public)], "live/a_low"));
    assert!(!is_quality(&[("a_low", Private)], "other"));
    assert!(!is_quality(&[("a", Private), ("a_low", Private)], "other"));
}
