//! Every route against every mechanism of access. Each mechanism is one test, which tries all routes.

pub(super) mod routes;

use std::collections::BTreeSet;
use std::path::Path;

use selvage_cluster_tests::lab::access::{token, webhook};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{PLAYER, until, until_costly};

use self::routes::{Carrier, Route, Session, Visitor};
use super::media_cluster::{Edge, MediaCluster, secret};

/// Declares the mechanisms and their tests together, so that none is left out.
macro_rules! mechanisms {
    ($($mechanism:ident => $test:ident),* $(,)?) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        enum Mechanism { $($mechanism),* }

        mod on_every_route {
            $(#[test]
            fn $test() {
                super::$test(&super::Column::of(super::Mechanism::$mechanism));
            })*
        }
    };
}

mechanisms! {
    Key => key,
    Password => password,
    Token => signed_token,
    Network => network,
    WebOrigin => web_origin,
    Webhook => authorization_webhook,
    Script => script,
    Ban => ban,
    BanOfPublisher => ban_of_a_publisher,
    Revocation => revocation,
    Expiry => expiry,
    ShareLink => share_link,
    MemberToken => member_token,
    Quota => quota,
    Guessing => guessing,
}

/// Why a cell is not applicable.
const fn not_applicable(route: Route, mechanism: Mechanism) -> Option<&'static str> {
    use Mechanism as M;
    Some(match (route, mechanism) {
        (Route::Deletion, M::Password) => {
            "the configuration refuses a rule with `user` for deleting"
        }
        (Route::Deletion, M::Webhook | M::Script) => "only rules and tokens allow to delete",
        (Route::Deletion, M::Revocation | M::Expiry) => {
            "issued keys never allow to delete; a deletion is one request"
        }
        (Route::Objects(_), M::Webhook) => "the webhook decides about publishing and playing",
        (Route::Deletion | Route::Objects(_), M::Quota) => {
            "a quota counts streams that are published or played"
        }
        (
            Route::ChannelTexts
            | Route::ChannelPoster
            | Route::Status
            | Route::ChatReading
            | Route::ChatWriting,
            M::Quota,
        ) => "the page asks for them beside its player",
        (
            Route::Publish(_)
            | Route::SrtPublish
            | Route::Whip
            | Route::Objects(_)
            | Route::VodFile
            | Route::Deletion,
            M::ShareLink | M::MemberToken,
        ) => "a private channel limits who plays its stream and its recording",
        (Route::SrtPublish | Route::SrtPlay, M::WebOrigin) => "an SRT caller runs on no page",
        (Route::ChatWriting, M::WebOrigin) => {
            "a guest on another site also needs `http.pages`; `channels::chat` tests that"
        }
        _ => return None,
    })
}

/// Routes and protocols of an edge that are no row, and why.
const NO_ROW: &[(&str, &str)] = &[
    (
        "path",
        "pages and scripts are the same for everybody, and contain no data",
    ),
    ("&path", "the player libraries are public"),
    (
        "/selvage/pass/{pass}/{*path}",
        "only a pass opens it, and no other credential; see `crowds::status`",
    ),
    (
        "/selvage/channels",
        "it lists only what anybody may play without credentials; see `crowds::status`",
    ),
    ("rtmpe", "it only decrypts the bytes of an RTMP connection"),
    ("https", "it only decrypts the bytes of an HTTP connection"),
];

#[test]
fn every_route_and_protocol_of_the_edge_is_in_the_matrix() {
    fn sources(folder: &Path) -> Vec<String> {
        let entries = std::fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let read = |path: std::path::PathBuf| match path.is_dir() {
            true => sources(&path),
            false if path.extension() == Some("rs".as_ref()) => {
                vec![std::fs::read_to_string(path).unwrap()]
            }
            false => Vec::new(),
        };
        entries.flat_map(read).collect()
    }
    let mut found = BTreeSet::new();
    for source in sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../edge")) {
        let code = source.split("#[cfg(test)]\nmod tests").next().unwrap();
        for call in [".route(", ".nest(", ".fallback(", ".route_service("] {
            let first = |rest: &str| {
                rest.split(',')
                    .next()
                    .unwrap()
                    .trim()
                    .trim_matches('"')
                    .to_owned()
            };
            found.extend(code.split(call).skip(1).map(first));
        }
        if let Some((_, protocols)) = code.split_once("enum Protocol {") {
            let variants = protocols.split('}').next().unwrap().lines().map(str::trim);
            let variants = variants
                .filter(|line| !line.starts_with("//"))
                .filter_map(|line| line.strip_suffix(','));
            found.extend(variants.map(str::to_lowercase));
        }
    }
    let paths = Route::all()
        .into_iter()
        .flat_map(Route::paths)
        .map(|path| (*path).to_owned());
    let protocols = Carrier::ALL.map(|carrier| format!("{carrier:?}").to_lowercase());
    let others = NO_ROW
        .iter()
        .map(|(name, _)| *name)
        .chain(["http", "srt", "webrtc"])
        .map(str::to_owned);
    assert_eq!(found, paths.chain(protocols).chain(others).collect());
}

/// The routes that a mechanism applies to.
struct Column {
    mechanism: Mechanism,
    routes: Vec<Route>,
}

const ALL: &str = "may = ['publish', 'play', 'read', 'write', 'delete']";

/// The clients of all routes share one address, so their wrong keys add up.
const ANY_GUESSES: &str = "limits.guesses_per_second = 0\n";

fn rule(conditions: &str) -> String {
    format!("{ANY_GUESSES}[[access.allow]]\n{conditions}\n")
}

impl Column {
    fn of(mechanism: Mechanism) -> Self {
        let mut routes = Route::all();
        routes.retain(|route| not_applicable(*route, mechanism).is_none());
        Self { mechanism, routes }
    }

    /// Does something for all routes at once.
    fn each<T: Send>(&self, cell: impl Fn(usize, Route) -> T + Sync) -> Vec<T> {
        std::thread::scope(|scope| {
            let (cell, routes) = (&cell, self.routes.iter().copied().enumerate());
            let threads: Vec<_> = routes
                .map(|(index, route)| scope.spawn(move || cell(index, route)))
                .collect();
            threads
                .into_iter()
                .map(|thread| thread.join().unwrap())
                .collect()
        })
    }

    /// As [`Self::each`], for cells that start an edge. Thirty at once would leave the origin too little CPU time to answer them.
    fn in_turns(&self, cell: impl Fn(usize, Route) + Sync) {
        const AT_ONCE: usize = 4;
        std::thread::scope(|scope| {
            for first in 0..AT_ONCE {
                let (cell, routes) = (&cell, self.routes.iter().enumerate());
                let own = routes.skip(first).step_by(AT_ONCE);
                scope.spawn(move || own.for_each(|(index, route)| cell(index, *route)));
            }
        });
    }

    fn allows(&self, setup: &MediaCluster, edge: &Edge, visitor: &Visitor) -> Vec<Session> {
        self.each(|_, route| allow(route, setup, edge, visitor))
    }

    fn refuses(&self, setup: &MediaCluster, edge: &Edge, visitor: &Visitor) {
        self.each(|_, route| refuse(route, setup, edge, visitor));
    }

    /// Running sessions end after `end`, and new ones are refused.
    fn ends(&self, setup: &MediaCluster, edge: &Edge, visitor: &Visitor, end: impl FnOnce()) {
        let sessions = self.allows(setup, edge, visitor);
        end();
        for (route, session) in self.routes.iter().zip(sessions) {
            session.until_ended(*route, || route.open(setup, edge, visitor).is_err());
        }
        self.refuses(setup, edge, visitor);
    }

    /// Only the first visitor is allowed.
    fn tells_apart(&self, setup: &MediaCluster, settings: &str, right: &Visitor, wrong: &Visitor) {
        let edge = setup.edge(1, settings);
        // While the sessions of the right one last, so that nobody rides on them.
        let _sessions = self.allows(setup, &edge, right);
        self.refuses(setup, &edge, wrong);
        if !matches!(self.mechanism, Mechanism::WebOrigin) {
            self.refuses(setup, &edge, &Visitor::default());
        }
    }
}

/// Opens a route. A slow machine may need another try, but a refusal by the gate fails the test.
fn allow(route: Route, setup: &MediaCluster, edge: &Edge, visitor: &Visitor) -> Session {
    until_costly(&format!("{route:?} delivers"), PLAYER, || {
        let opened = route.open(setup, edge, visitor);
        let early = [
            "status 404",
            "nothing can be played yet",
            "reason 1404",
            "does not know the channel yet",
            "status 409",
            "being converted",
        ];
        let is_early = |why: &str| early.iter().any(|text| why.contains(text));
        opened
            .inspect_err(|why| assert!(is_early(why), "{route:?} refuses {visitor:?}: {why}"))
            .ok()
    })
}

/// Returns what the client is told.
fn refuse(route: Route, setup: &MediaCluster, edge: &Edge, visitor: &Visitor) -> String {
    let Err(why) = route.open(setup, edge, visitor) else {
        panic!("{route:?} allows {visitor:?}");
    };
    let words = [
        "status 401",
        "status 403",
        "status 429",
        "reason 1401",
        "reason 1402",
        "reason 1403",
        "not listed",
        "Rejected",
        "Refused",
        "NoReadAccess",
    ];
    assert!(
        words.iter().any(|word| why.contains(word)),
        "{route:?} fails in another way: {why}"
    );
    why
}

fn key(column: &Column) {
    let (right, wrong) = (Visitor::with("key=right"), Visitor::with("key=wrong"));
    column.tells_apart(
        &MediaCluster::with_channels(""),
        &rule(&format!("{ALL}\nkey = 'right'")),
        &right,
        &wrong,
    );
}

fn password(column: &Column) {
    let [right, wrong] = ["right", "wrong"].map(|password| Visitor {
        password: Some(password),
        ..Visitor::default()
    });
    let settings =
        rule("may = ['publish', 'play', 'read', 'write']\nuser = 'amy'\npassword = 'right'");
    column.tells_apart(&MediaCluster::with_channels(""), &settings, &right, &wrong);
}

fn signed_token(column: &Column) {
    let may = r#""may":["publish","play","read","write","delete"]"#;
    let [right, wrong] = [
        r#""on":["live","vod"]"#,
        r#""on":["live","vod"],"exp":1000"#,
    ]
    .map(|claims| Visitor::with(format!("token={}", token(&format!("{{{may},{claims}}}")))));
    let about = ALL.replace("may", "about");
    let settings = format!("[access.tokens]\n{about}\nkey_file = 'FOLDER/tokens.key'");
    column.tells_apart(&MediaCluster::with_channels(""), &settings, &right, &wrong);
}

#[test]
fn the_log_says_why_a_token_opens_no_shared_object() {
    let setup = MediaCluster::start("");
    let edge = setup.edge(
        1,
        "[access.tokens]\nabout = ['read']\nkey_file = 'FOLDER/tokens.key'",
    );
    let expired = token(r#"{"may":["read"],"on":["live"],"exp":1000}"#);
    for (token, why) in [(&*expired, "has expired"), ("page", "is no JSON Web Token")] {
        let visitor = Visitor::with(format!("token={token}"));
        refuse(Route::Objects(Carrier::Rtmp), &setup, &edge, &visitor);
        until(why, PLAYER, || edge.node.process.stderr().contains(why));
    }
}

fn network(column: &Column) {
    let (setup, from) = (MediaCluster::with_channels(""), |network| {
        rule(&format!("{ALL}\nfrom = ['{network}']"))
    });
    let edge = setup.edge(1, &from("127.0.0.0/8"));
    column.ends(&setup, &edge, &Visitor::default(), || {
        edge.replace(&from("10.0.0.0/8"));
    });
}

fn web_origin(column: &Column) {
    let [right, wrong] = ["https://www.example.com", "https://evil.example"].map(|page| Visitor {
        page: page.to_owned(),
        ..Visitor::default()
    });
    let settings = rule(&format!("{ALL}\npage = ['https://www.example.com']"));
    column.tells_apart(&MediaCluster::with_channels(""), &settings, &right, &wrong);
}

fn authorization_webhook(column: &Column) {
    let (url, _) = webhook();
    let ask = format!(
        "url = '{url}'\nstyle = 'nginx-rtmp'\nabout = ['publish', 'play']\ntimeout = '60s'"
    );
    let (right, wrong) = (Visitor::with("pass=right"), Visitor::with("pass=wrong"));
    column.tells_apart(
        &MediaCluster::with_channels(""),
        &format!("{ANY_GUESSES}[access.ask]\n{ask}"),
        &right,
        &wrong,
    );
}

fn script(column: &Column) {
    let setup = MediaCluster::with_channels(
        "application.onConnect = function (client) { return client.uri.indexOf('ok=1') > 0; };",
    );
    column.tells_apart(&setup, "", &Visitor::with("ok=1"), &Visitor::with("ok=0"));
}

#[test]
fn on_publish_decides_about_the_publishers_of_every_protocol() {
    let setup = MediaCluster::start(
        "var last;
        application.onPublish = function (client, stream) {
            last = { client: client, name: stream.name };
            trace('began ' + client.protocol + ' ' + stream.name);
        };
        application.onConnect = function (client) {
            if (client.uri.indexOf('end=client') > 0) application.disconnect(last.client);
            if (client.uri.indexOf('end=stream') > 0) Stream.get(last.name).play(false);
            return true;
        };
        application.onUnpublish = function (client) { trace('ended ' + client.protocol); };",
    );
    let edge = setup.edge(1, "access.open = true\naccess.http_without_script = ['*']");
    let until_logged = |line: &str, times: usize| {
        until_costly(line, PLAYER, || {
            (setup.tell("app log").matches(line).count() == times).then_some(())
        });
    };
    until_logged("began rtmp a", 1);
    for (route, protocol) in [(Route::SrtPublish, "srt"), (Route::Whip, "webrtc")] {
        for (times, app) in [(1, "live?end=client"), (2, "live?end=stream")] {
            let session = allow(route, &setup, &edge, &Visitor::default());
            until_logged(&format!("began {protocol} own-"), times);
            let _trigger = Raw::connect(edge.node.addr, app).unwrap();
            session.until_ended(route, || false);
            until_logged(&format!("ended {protocol}"), times);
        }
    }
}

fn ban(column: &Column) {
    let setup = MediaCluster::with_channels("");
    let edge = setup.edge(1, &rule(ALL));
    column.ends(&setup, &edge, &Visitor::default(), || {
        drop(setup.tell("kick 127.0.0.1 --for 1h"));
    });
}

/// The publisher is at another edge than the other sessions of its address.
fn ban_of_a_publisher(column: &Column) {
    let setup = MediaCluster::with_channels("");
    let edge = setup.edge(1, &rule(ALL));
    column.ends(&setup, &edge, &Visitor::default(), || {
        let mut publisher = Raw::connect(setup.cluster.edges[0].addr, "live").unwrap();
        let stream = publisher.create_stream().unwrap();
        publisher.publish(stream, "banned").unwrap();
        setup.tell("kick live/banned --for 1h");
    });
}

/// Ends the sessions of an issued key with a command.
fn ends_with(column: &Column, command: &str) {
    let setup = MediaCluster::with_channels("");
    let edge = setup.edge(1, &rule(&format!("{ALL}\nkey = 'other'")));
    setup.issue(&edge, "amy");
    let visitor = Visitor::with(format!("key={}", secret("amy")));
    column.ends(&setup, &edge, &visitor, || drop(setup.tell(command)));
}

fn revocation(column: &Column) {
    ends_with(column, "key revoke amy");
}

fn expiry(column: &Column) {
    // The old secret stays valid for two seconds, after which only the clock ends it.
    ends_with(column, "key rotate amy --grace 2s");
}

/// The rule would let everybody in.
fn share_link(column: &Column) {
    let setup = MediaCluster::with_channels("");
    let edge = setup.edge(1, &rule(ALL));
    let tell_both = |command: &str| {
        ["a", "rec"].map(|name| {
            let said = setup.tell(&format!("channel {command} {name} --json"));
            serde_json::from_str::<serde_json::Value>(&said).unwrap()
        })
    };
    column.ends(&setup, &edge, &Visitor::default(), || {
        drop(tell_both("set --private"));
    });
    let links = tell_both("link new");
    let [live, recorded] = links.each_ref().map(|it| it["key"].as_str().unwrap());
    let invited = Visitor::with(format!("key={live}&key={recorded}"));
    column.ends(&setup, &edge, &invited, || {
        // Checked while the link's sessions are open, to show that other visitors cannot use them.
        for query in ["", "key=wrong"] {
            column.refuses(&setup, &edge, &Visitor::with(query));
        }
        for (name, link) in ["a", "rec"].into_iter().zip(&links) {
            setup.tell(&format!(
                "channel link revoke {name} {}",
                link["id"].as_str().unwrap()
            ));
        }
    });
}

/// An access rule allows everything, so only the private channels refuse.
fn member_token(column: &Column) {
    let setup = MediaCluster::with_channels("");
    let tokens = "[access.tokens]\nabout = ['play']\nkey_file = 'FOLDER/tokens.key'";
    let edge = setup.edge(1, &(rule(ALL) + tokens));
    let set = |flags: &str| {
        for name in ["a", "rec"] {
            setup.tell(&format!("channel set {name} {flags}"));
        }
    };
    let [member, other] = [r#"["live/a","live/rec"]"#, r#"["live/other"]"#].map(|on| {
        let claims = format!(r#"{{"may":["play"],"on":{on}}}"#);
        Visitor::with(format!("token={}", token(&claims)))
    });
    set("--private --admit-tokens");
    column.ends(&setup, &edge, &member, || {
        column.refuses(&setup, &edge, &other);
        column.refuses(&setup, &edge, &Visitor::default());
        set("--no-admit-tokens");
    });
}

fn quota(column: &Column) {
    let setup = MediaCluster::with_channels("");
    let keys = (0..column.routes.len())
        .map(|index| format!("[[access.allow]]\n{ALL}\nat_once = 1\nkey = 'k{index}'\n"));
    let settings = format!("publish.timeout = '60s'\n{}", keys.collect::<String>());
    let (here, there) = (setup.edge(1, &settings), setup.edge(2, &settings));
    column.each(|index, route| {
        let visitor = Visitor::with(format!("key=k{index}"));
        let holder = allow(Route::Play(Carrier::Rtmp), &setup, &there, &visitor).keep_reading();
        let why = refuse(route, &setup, &here, &visitor);
        assert!(
            why.contains("streams already")
                || why.contains("count in time")
                || why.contains("reason 1402"),
            "{route:?}: {why}"
        );
        holder.abort();
        until_costly("the slot is free", PLAYER, || {
            route.open(&setup, &here, &visitor).ok()
        });
    });
}

fn guessing(column: &Column) {
    let setup = MediaCluster::with_channels("");
    let rules = ["first", "second"].map(|key| format!("[[access.allow]]\n{ALL}\nkey = '{key}'\n"));
    let settings = format!(
        "shards = 1\nlimits.guesses_per_second = 1\n{}",
        rules.concat()
    );
    column.in_turns(|index, route| {
        // An edge of its own shows that the guesses of this route count, and that they limit it.
        let edge = setup.edge(1 + index, &settings);
        drop(allow(route, &setup, &edge, &Visitor::with("key=first")));
        let mut round = 0;
        let why = until_costly("the right key is not compared", PLAYER, || {
            round += 1;
            let wrong: String = (0..30)
                .map(|number| format!("key={round}-{number}&"))
                .collect();
            refuse(route, &setup, &edge, &Visitor::with(wrong));
            route
                .open(
                    &setup,
                    &edge,
                    &Visitor::with(format!("key=second&round={round}")),
                )
                .err()
        });
        assert!(
            why.contains("too many wrong keys") || why.contains("reason 1402"),
            "{route:?}: {why}"
        );
    });
}
