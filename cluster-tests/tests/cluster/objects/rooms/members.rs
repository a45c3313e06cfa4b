//! What members and visitors of a room cannot do to the others.

use selvage_cluster_tests::lab::Cluster;

use super::*;

/// A cluster whose edges verify tokens for the actions in `about`.
fn with_tokens(edges: usize, about: &str, rules: &str) -> (Cluster, impl Sized + use<>) {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, SIGNING_SECRET).unwrap();
    let path = secret.path().display();
    let rules = format!("[access.tokens]\nabout = [{about}]\nkey_file = '{path}'\n{rules}");
    let (cluster, file) = cluster(1, edges, &rules);
    (cluster, (secret, file))
}

fn member(addr: SocketAddr, claims: &str) -> Guest {
    Guest::plain(addr, &format!("show?token={}", token(claims)))
}

const VOTES: &str = "[[access.allow]]
may = ['increment']\non = 'show/*/room'\nslots = ['yes']\nstep = 1\nrate = 2\n";

#[test]
fn a_token_that_may_increment_keeps_to_the_limits_of_the_rule() {
    let (cluster, _files) = with_tokens(1, "'write'", VOTES);
    let claims = r#"{"on": "show", "may": "increment"}"#;
    let mut amy = member(cluster.edges[0].addr, claims);
    assert_eq!(amy.increment("yes", -1000), refused("NoWriteAccess"));
    assert_eq!(amy.increment("other", 1), refused("NoWriteAccess"));
    assert_eq!(amy.increment("yes", 1), Ok(number(1)));
    assert!((0..100).any(|_| amy.increment("yes", 1) == refused("TooFast")));
}

#[test]
fn a_rule_can_require_a_token_for_its_object() {
    let (cluster, _files) = with_tokens(1, "", &format!("{VOTES}token = true\n"));
    let addr = cluster.edges[0].addr;
    let mut strangers = vec![Guest::plain(addr, "show")];
    let unfit = [
        r#"{"on": "other"}"#,
        r#"{"on": "show/*/lobby"}"#,
        r#"{"on": "show", "may": "read"}"#,
        r#"{"on": "show", "exp": 1}"#,
    ];
    strangers.extend(unfit.map(|claims| member(addr, claims)));
    for stranger in &mut strangers {
        assert_eq!(stranger.increment("yes", 1), refused("NoWriteAccess"));
    }
    let mut amy = member(addr, r#"{"on": "show"}"#);
    assert_eq!(amy.increment("yes", 2), refused("NoWriteAccess"));
    assert_eq!(amy.increment("yes", 1), Ok(number(1)));
}

#[test]
fn an_operator_bans_one_member_at_all_edges() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, SIGNING_SECRET).unwrap();
    let path = secret.path().display();
    let rules = format!("[access.tokens]\nabout = ['write']\nkey_file = '{path}'\n");
    let site = Cluster::plan(1, 2).start_with(&rules);
    let (api, addr) = (&site.api(0), site.public(1));
    let join = |name: &str| member(addr, &format!(r#"{{"on": "show", "sub": "{name}"}}"#));
    let (mut amy, mut bob) = (join("club/amy"), join("bob"));
    assert_eq!(amy.increment("n", 1), Ok(number(1)));
    site.command(api, "kick sub=club/amy --for 30d");
    assert_eq!(join("club/amy").increment("n", 1), refused("NoWriteAccess"));
    until("the open connection loses its right", SOON, || {
        amy.increment("other", 1) == refused("NoWriteAccess")
    });
    assert_eq!(bob.increment("n", 1), Ok(number(2)));
    api.must("DELETE /bans/sub=club/amy");
    assert_eq!(join("club/amy").increment("n", 1), Ok(number(3)));
}

#[test]
fn large_items_do_not_push_out_the_lines_that_a_rule_keeps() {
    let rules = "[[access.allow]]\nmay = ['append']\nslots = ['chat']\nkeep = 100
[[access.allow]]\nmay = ['append']\nslots = ['essays']\nkeep = 100\nitem_bytes = 9000\n";
    let (cluster, _file) = cluster(1, 1, &format!("[access]\ntrust_loopback = false\n{rules}"));
    let mut eve = Guest::plain(cluster.edges[0].addr, "show");
    let mut append = |slot, item| eve.operate("append", &[Amf::text(slot), item, number(100)]);
    let line = |bytes| Amf::text(&"x".repeat(bytes));
    for large in [line(16_000), line(653), Amf::Array(vec![Amf::Null; 600])] {
        assert_eq!(append("chat", large), refused("BadRequest"));
    }
    for length in 1..=101 {
        assert_eq!(append("chat", line(652)), Ok(number(length.min(100))));
    }
    assert_eq!(append("essays", line(8_000)), Ok(number(1)));
}

#[test]
fn a_reader_does_not_decide_the_kind_of_an_object() {
    let (cluster, _files) = with_tokens(2, "'write'", "");
    let addrs = [0, 1].map(|edge| cluster.edges[edge].addr);
    let writer = token(r#"{"on": "show"}"#);
    // The writer is at the edge of one reader, and then at neither.
    for (instance, readers) in [("both", &addrs[..]), ("other", &addrs[1..])] {
        let app = format!("show/{instance}");
        let squat = |addr: &SocketAddr| {
            let mut raw = Raw::connect(*addr, &app).unwrap();
            assert!(raw.ask(&Batch::new("room", 0).use_it()).unwrap().has(USED));
            raw
        };
        let squatters: Vec<_> = readers.iter().map(squat).collect();
        let mut amy = Guest::plain(addrs[0], &format!("{app}?token={writer}"));
        assert_eq!(amy.increment("n", 1), Ok(number(1)));
        for mut squatter in squatters {
            let status = squatter.hear().unwrap().status();
            assert_eq!(status.unwrap(), "SharedObject.BadPersistence");
        }
        assert_eq!(Guest::plain(addrs[1], &app).slot("n"), Some(&number(1)));
    }
}

#[test]
fn readers_that_come_first_get_everything_and_leave_room_for_writers() {
    let (cluster, _files) = with_tokens(2, "'write'", "");
    let addrs = [0, 1].map(|edge| cluster.edges[edge].addr);
    let mut readers = addrs.map(|addr| Guest::plain(addr, "show"));
    let invent = |visitor: usize| {
        let mut raw = Raw::connect(addrs[1], "show").unwrap();
        for name in 0..250 {
            raw.say(&Batch::new(&format!("{visitor}-{name}"), 0).use_it())
                .unwrap();
        }
        for _ in 0..250 {
            raw.hear().unwrap();
        }
        raw
    };
    let _visitors: Vec<_> = (0..80).map(invent).collect();
    let mut amy = member(addrs[0], r#"{"on": "show"}"#);
    amy.send(0..3, 0);
    assert_eq!(amy.increment("n", 1), Ok(number(1)));
    for reader in &mut readers {
        reader.until(|it| it.messages.len() == 3 && it.slot("n") == Some(&number(1)));
    }
    let answer = amy.raw.ask(&Batch::new("new", 0).use_it()).unwrap();
    assert!(answer.has(USED), "{answer:?}");
}

#[test]
fn a_writer_removes_lines_once_while_others_append() {
    let rules = "[[access.allow]]\nmay = ['append']\nkeep = 200\n";
    let (cluster, _files) = with_tokens(2, "'write'", rules);
    let addrs = [0, 1].map(|edge| cluster.edges[edge].addr);
    let remove =
        |guest: &mut Guest, line: i32| guest.operate("remove", &[Amf::text("chat"), number(line)]);
    let mut moderator = member(addrs[1], r#"{"on": "show"}"#);
    assert_eq!(remove(&mut moderator, 0), Ok(number(0)));
    assert_eq!(moderator.slot("chat"), None);
    let chatter = std::thread::spawn(move || {
        let mut eve = Guest::plain(addrs[0], "show");
        for line in 0..100 {
            eve.append("chat", line, 200).unwrap();
        }
        remove(&mut eve, 1)
    });
    for line in (0..100).step_by(2) {
        moderator.until(
            |it| matches!(it.slot("chat"), Some(Amf::Array(all)) if all.contains(&number(line))),
        );
        assert_eq!(remove(&mut moderator, line), Ok(number(1)));
    }
    assert_eq!(chatter.join().unwrap(), refused("NoWriteAccess"));
    let odd = Amf::Array((1..100).step_by(2).map(number).collect());
    assert_eq!(Guest::plain(addrs[0], "show").slot("chat"), Some(&odd));
}
