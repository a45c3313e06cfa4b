//! Who may connect to the gRPC port of an origin.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::origins::command;
use selvage_cluster_tests::lab::process::{Launch, PLANTED};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::supplied::NOTHING;
use selvage_cluster_tests::lab::{
    Finished, Live, Pace, Process, SOON, Settings, Viewer, ports, until, until_costly,
};
use tempfile::NamedTempFile;

/// A file with a secret for each of these names.
struct Secrets(NamedTempFile);

impl Secrets {
    fn new(names: &[&str]) -> Self {
        let secrets = Self(NamedTempFile::new().unwrap());
        secrets.set(names);
        secrets
    }

    fn set(&self, names: &[&str]) {
        let line = |name| format!("{PLANTED}-of-the-links-{name}\n");
        std::fs::write(&self.0, names.iter().map(line).collect::<String>()).unwrap();
    }

    fn path(&self) -> &str {
        self.0.path().to_str().unwrap()
    }

    fn key(&self) -> String {
        format!("link.secret_file = {:?}\n", self.path())
    }
}

/// The previous release with its own defaults, and so without a secret.
fn without_secret() -> Launch {
    Launch {
        variables: vec![(NOTHING.0, NOTHING.1.to_owned())],
        ..Launch::earlier()
    }
}

fn operate(node: &mut Node, words: &[&str]) -> Finished {
    let admin = node.listener("admin").to_string();
    Process::selvage(words[0], words.iter().chain(&["--admin", &admin])).wait(SOON)
}

fn until_logged(process: &Process, text: &str) {
    until(text, SOON, || process.stderr().contains(text));
}

#[test]
fn a_node_without_the_secret_cannot_issue_keys_deploy_publish_or_join() {
    let (ours, theirs) = (Secrets::new(&["ours"]), Secrets::new(&["theirs"]));
    let admin = format!("admin.listen = {:?}\n", ports::any());
    let settings = Settings::new(&format!("{admin}{}", ours.key()));
    let mut origin = Node::founding(0, &ports::free(1), &settings.args());
    let app = tempfile::tempdir().unwrap();
    std::fs::write(app.path().join("main.asc"), "trace('here');").unwrap();
    let deploy = ["app", "deploy", app.path().to_str().unwrap(), "--name", "a"];

    std::thread::scope(|scope| {
        for (number, launch, key, why) in [
            (
                1,
                without_secret(),
                String::new(),
                "the origin requires the link secret",
            ),
            (2, Launch::default(), theirs.key(), "wrong link secret"),
        ] {
            let (origin, admin) = (&origin, &admin);
            scope.spawn(move || {
                let settings = Settings::new(&format!("{admin}{key}"));
                let mut stranger =
                    Node::lasting_edge_as(&launch, number, &[origin.addr], &settings.args());
                until_logged(&stranger.process, why);
                until_logged(&origin.process, why);
                for words in [&["key", "new", "eve"][..], &deploy] {
                    assert!(!operate(&mut stranger, words).status.success(), "{words:?}");
                }
                let answer = Raw::connect(stranger.addr, "live").and_then(|mut raw| {
                    let stream = raw.create_stream()?;
                    raw.publish(stream, "a")
                });
                assert_ne!(answer.ok().as_deref(), Some("NetStream.Publish.Start"));
                assert_eq!(stranger.links(), 0);
                let join = ["--join", &origin.addr.to_string()];
                let args = [settings.args(), join].concat();
                let joining = Node::founding_as(&launch, number, &ports::free(1), &args);
                until_logged(&joining.process, why);
            });
        }
    });
    for (flags, why) in [
        (&[][..], "--secret-file"),
        (&["--secret-file", theirs.path()], "wrong link secret"),
    ] {
        let refused = command(origin.addr, &[&["status"], flags].concat());
        assert!(refused.stderr.contains(why), "{}", refused.stderr);
        assert!(!refused.status.success());
    }
    let keys = operate(&mut origin, &["key", "list"]).well("key list");
    assert!(!keys.stdout.contains("eve"), "{}", keys.stdout);

    command(origin.addr, &["status", "--secret-file", ours.path()]).well("status");
    let mut edge = Node::edge(0, &[origin.addr], &settings.args());
    until("the edge is ready", SOON, || edge.is_ready());
    operate(&mut edge, &["key", "new", "amy"]).well("key new");
    operate(&mut edge, &deploy).well("deploy");
    Live::publish(edge.addr, "live", "a", Pace::default()).go_on(5);
}

/// A stream from a publisher to a viewer at one edge.
struct Watched {
    live: Live,
    viewer: Viewer,
    edge: Node,
}

impl Watched {
    fn start(launch: &Launch, number: usize, origins: &[SocketAddr], settings: &Settings) -> Self {
        let edge = Node::lasting_edge_as(launch, number, origins, &settings.args());
        until("the edge has all links", SOON, || {
            edge.links() >= origins.len()
        });
        // An edge can repeat 8 s of media, which a faster publisher uses up during a slow handover.
        let live = Live::publish(edge.addr, "live", &edge.id, Pace::real());
        let viewer = Viewer::play(edge.addr, "live", &edge.id);
        until("the viewer watches", SOON, || viewer.count() > 5);
        Self { live, viewer, edge }
    }

    /// Restarts an origin with this release, and checks that the viewer has missed no frame.
    fn survives_restart_of(&self, origin: &mut Node) {
        let links = self.edge.links();
        origin.process.terminate();
        until("it has ended", SOON, || origin.process.ended().is_some());
        origin.start_again_as(&Launch::default());
        until("it is ready and linked", SOON, || {
            origin.is_ready() && self.edge.links() > links
        });
        self.live.go_on(5);
        self.viewer.until_got(&self.live.newest());
        self.viewer.judge(&self.live.sent());
    }
}

#[test]
fn the_secret_is_introduced_by_a_rolling_update_and_rotated_without_interrupting_a_stream() {
    let secrets = Secrets::new(&["old"]);
    let admin = format!("admin.listen = {:?}\n", ports::any());
    let settings = Settings::new(&admin);
    let configure = |keys: &str| std::fs::write(settings.args()[1], admin.clone() + keys).unwrap();
    let addrs = ports::free(3);
    let found = |number| Node::founding_as(&without_secret(), number, &addrs, &settings.args());
    let mut origins: Vec<Node> = (0..3).map(found).collect();
    until("all are ready", SOON, || origins.iter().all(Node::is_ready));
    let has_only_secret_links = |origin: &mut Node| {
        let status = operate(origin, &["status"]).well("status").stdout;
        status.contains("links_without_secret=0\n")
    };

    let earlier = Watched::start(&without_secret(), 0, &addrs, &settings);
    configure(&(secrets.key() + "link.secret_optional = true\n"));
    for origin in &mut origins {
        earlier.survives_restart_of(origin);
    }
    let later = Watched::start(&Launch::default(), 1, &addrs, &settings);
    assert!(!has_only_secret_links(&mut origins[0]));
    drop(earlier);
    until_costly("all links have the secret", SOON, || {
        origins.iter_mut().all(has_only_secret_links).then_some(())
    });

    configure(&secrets.key());
    secrets.set(&["new", "old"]);
    later.survives_restart_of(&mut origins[0]);
    secrets.set(&["new"]);
    for origin in &mut origins[1..] {
        later.survives_restart_of(origin);
    }
    let (old, addr) = (Secrets::new(&["old"]), origins[0].addr);
    until_costly("the old secret is refused", SOON, || {
        let status = command(addr, &["status", "--secret-file", old.path()]);
        status.stderr.contains("wrong link secret").then_some(())
    });
}

mod needs_system {
    use selvage_cluster_tests::lab::field::network;
    use selvage_cluster_tests::lab::process::selvage;

    use super::*;

    #[test]
    fn an_optional_secret_is_optional_at_public_addresses_only_with_link_open() {
        let lab = network(1);
        let [server, client] = lab.hosts_named(["origin", "client"]).unwrap();
        // A range for documentation, which exists only between these two namespaces.
        for (host, public) in [(&server, "203.0.113.1/24"), (&client, "203.0.113.2/24")] {
            let mut add = host.command("ip");
            add.args(["addr", "add", public, "dev", host.interface()]);
            Process::spawn("ip", &add).wait(SOON).well("ip");
        }
        let run = |host: &netlab::Host, words: &[&str]| {
            let mut command = selvage();
            // The lab would give `selvage cluster` a secret.
            command
                .args(words)
                .envs((words[0] == "cluster").then_some(NOTHING));
            Process::spawn(words[0], &host.place(&command))
        };
        let secrets = Secrets::new(&["ours"]);
        let private = format!("{}:9350", server.addr());
        let with_secret = ["--secret-file", secrets.path()];
        let optional = secrets.key() + "link.secret_optional = true\n";
        for (keys, flags, is_accepted, warning) in [
            (
                optional.clone(),
                &[][..],
                false,
                Some("every host in a private network"),
            ),
            (
                optional + "link.open = true",
                &[],
                true,
                Some("every host that"),
            ),
            (secrets.key(), &with_secret, true, None),
        ] {
            let data = tempfile::tempdir().unwrap();
            let own = format!("data = {:?}\nadmin.listen = '127.0.0.1:9352'", data.path());
            let settings = Settings::new(&format!("{own}\n{keys}"));
            let origin = run(&server, &["origin", "--config", settings.args()[1]]);
            let ask = |at: &str| {
                let words = [&["cluster", "status", "--origin", at], flags].concat();
                run(&client, &words).wait(SOON)
            };
            until_costly("a private address is accepted", SOON, || {
                ask(&private).stdout.contains("role=leader").then_some(())
            });
            let answer = ask("203.0.113.1:9350");
            assert_eq!(answer.status.success(), is_accepted, "{}", answer.stderr);
            if !is_accepted {
                assert!(answer.stderr.contains("link.open"), "{}", answer.stderr);
                until_logged(&origin, "refuses links from public addresses");
            }
            let status = run(&server, &["status"]).wait(SOON).well("status").stdout;
            for text in [status, origin.stderr()] {
                assert_eq!(text.contains("need no authentication"), warning.is_some());
                assert!(text.contains(warning.unwrap_or_default()), "{text}");
            }
        }
    }
}
