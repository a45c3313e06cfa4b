//! Keys and bans that hold at all edges, with FFmpeg.

use std::net::SocketAddr;
use std::process::Command;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::field::network;
use selvage_cluster_tests::lab::origins::leader_of;
use selvage_cluster_tests::lab::peer::publish;
use selvage_cluster_tests::lab::process::{Finished, Process, selvage};
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, Viewer, ports, until, until_costly};

/// Three origins and two edges, at which nobody can publish without a key.
struct Keyed {
    cluster: Cluster,
    admins: Vec<SocketAddr>,
    _config: tempfile::TempDir,
}

impl Keyed {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("edge.toml");
        // Without a rule, clients on this machine need no key.
        let rules = "[[access.allow]]\nmay = ['publish']\nkey = 's3cret-file'\n";
        std::fs::write(&config, rules).unwrap();
        let config = [
            "--config",
            config.to_str().unwrap(),
            "--admin",
            &ports::any(),
        ];
        let mut cluster = Cluster::start_with(3, 2, &config);
        let admin = |(number, edge): (usize, &mut Node)| {
            edge.process.listening(&format!("edge-{number}"), "admin")
        };
        let admins = cluster.edges.iter_mut().enumerate().map(admin).collect();
        Self {
            cluster,
            admins,
            _config: folder,
        }
    }

    /// Runs a command at the admin port of an edge.
    fn tell(&self, edge: usize, words: &str) -> Finished {
        tell(selvage(), words, self.admins[edge])
    }

    fn publish(&self, edge: usize, path: &str) -> Process {
        publish(
            Fixture::H264,
            &format!("rtmp://{}/{path}", self.cluster.edges[edge].addr),
        )
    }
}

fn tell(mut selvage: Command, words: &str, admin: SocketAddr) -> Finished {
    selvage.args(words.split(' '));
    selvage.args(["--admin", &admin.to_string()]);
    Process::spawn(words, &selvage).wait(PLAYER)
}

#[track_caller]
fn refused(mut ffmpeg: Process, why: &str) {
    until(why, PLAYER, || ffmpeg.ended().is_some());
    let said = ffmpeg.stderr();
    assert!(said.contains(why), "{said}");
}

#[test]
fn a_key_is_revoked_everywhere_while_the_leader_dies() {
    let mut keyed = Keyed::start();
    let issued = keyed.tell(0, "key new amy --as live/amy").well("key new");
    let key = issued.stdout.trim().to_owned();
    let mut amy = keyed.publish(1, &format!("live/{key}"));
    let viewer = Viewer::play(keyed.cluster.edges[0].addr, "live", "amy");
    until("amy is on air", PLAYER, || viewer.count() > 50);
    let listed = keyed.tell(1, "key list").well("key list").stdout;
    assert!(listed.contains("amy   publish  -   live/amy"), "{listed}");
    assert!(!listed.contains(&key));

    let leader = leader_of(&keyed.cluster.origins);
    keyed.cluster.origins[leader].process.kill();
    // Until there is another leader, the command may fail, even if it has its effect later.
    until_costly("the key is revoked", PLAYER, || {
        let is_revoked = keyed.tell(0, "key revoke amy").status.success();
        (is_revoked || amy.ended().is_some()).then_some(())
    });
    until("amy is closed", SOON, || amy.ended().is_some());
    let wrong = "The key is not valid";
    refused(keyed.publish(0, &format!("live/{key}")), "A key is needed");
    refused(keyed.publish(1, &format!("live/b?key={key}")), wrong);

    // The origin has missed the entry, and has the state that the others have.
    keyed.cluster.origins[leader].start_again();
    let again = keyed.tell(1, "key new amy --for 1h").well("key new");
    let _amy = keyed.publish(0, &format!("live/a?key={}", again.stdout.trim()));
    let viewer = Viewer::play(keyed.cluster.edges[1].addr, "live", "a");
    until("amy is on air again", PLAYER, || viewer.count() > 50);
    for node in keyed.cluster.edges.iter().chain(&keyed.cluster.origins) {
        let said = node.process.stdout() + &node.process.stderr();
        assert!(!said.contains(&key), "{} prints a key", node.id);
    }
}

#[test]
fn a_new_secret_replaces_the_old_one_after_a_time() {
    let keyed = Keyed::start();
    let issued = keyed.tell(0, "key new studio").well("key new");
    let old = format!("live/a?key={}", issued.stdout.trim());
    let mut first = keyed.publish(1, &old);
    let viewer = Viewer::play(keyed.cluster.edges[0].addr, "live", "a");
    until("it is on air", PLAYER, || viewer.count() > 50);
    let rotated = keyed.tell(1, "key rotate studio --grace 2s").well("rotate");
    let new = format!("live/b?key={}", rotated.stdout.trim());
    let _second = keyed.publish(0, &new);
    let viewer = Viewer::play(keyed.cluster.edges[1].addr, "live", "b");
    until("the new secret counts", PLAYER, || viewer.count() > 50);
    until("the old one has ended", PLAYER, || first.ended().is_some());
    refused(keyed.publish(0, &old), "The key is not valid");
}

#[test]
fn an_operator_disconnects_clients_wherever_they_are() {
    let keyed = Keyed::start();
    let on_air = |edge: usize| {
        let publisher = keyed.publish(edge, "live/a?key=s3cret-file");
        let viewer = Viewer::play(keyed.cluster.edges[0].addr, "live", "a");
        until("the stream is on air", PLAYER, || viewer.count() > 50);
        publisher
    };
    let mut publisher = on_air(1);
    keyed.tell(0, "kick live/a").well("kick");
    until("the publisher is closed", SOON, || {
        publisher.ended().is_some()
    });
    let mut publisher = on_air(1);
    let unknown = keyed.tell(0, "kick live/b");
    assert!(unknown.stderr.contains("nobody publishes live/b"));
    keyed.tell(0, "kick 127.0.0.1 --for 1m").well("kick");
    until("the publisher is closed", SOON, || {
        publisher.ended().is_some()
    });
    for edge in [0, 1] {
        refused(
            keyed.publish(edge, "live/a?key=s3cret-file"),
            "Clients from this address are refused",
        );
    }
}

mod needs_system {
    use super::*;

    #[test]
    fn clients_from_other_machines_need_a_key_by_default() {
        let lab = network(1);
        let (host, here) = (lab.host("server").unwrap(), lab.here().unwrap());
        let data = tempfile::tempdir().unwrap();
        let start = |name: &str, words: &str| {
            let mut command = selvage();
            command.args(words.split(' '));
            Process::spawn(name, &host.place(&command))
        };
        let data = data.path().join("data");
        let origin = format!(
            "origin --listen 127.0.0.1:9350 --http 127.0.0.1:0 --data {}",
            data.display()
        );
        let _origin = start("origin", &origin);
        let edge = "edge --id edge-0 --origins 127.0.0.1:9350 --rtmp 0.0.0.0:1935 --http 127.0.0.1:0 \
                    --admin 127.0.0.1:9352";
        let mut edge = start("edge", edge);
        let admin = edge.listening("edge-0", "admin");
        let publish_from = |place: &netlab::Host, path: &str| {
            let url = format!("rtmp://{}:1935/{path}", host.addr());
            let mut ffmpeg = Fixture::H264.ffmpeg().command();
            ffmpeg.args([
                "-v",
                "warning",
                "-nostdin",
                "-re",
                "-stream_loop",
                "-1",
                "-i",
            ]);
            ffmpeg.arg(Fixture::H264.path());
            ffmpeg.args(["-map", "0", "-c", "copy", "-f", "flv", &url]);
            Process::spawn("ffmpeg", &place.place(&ffmpeg))
        };
        refused(publish_from(&here, "live/a"), "A key is needed to publish");
        until("the log names the setting", SOON, || {
            edge.stderr().contains("access.open")
        });

        let key = until_costly("a key is issued", PLAYER, || {
            let issued = tell(host.place(&selvage()), "key new studio", admin);
            issued.status.success().then_some(issued.stdout)
        });
        let mut publisher = publish_from(&here, &format!("live/a?key={}", key.trim()));
        let at = SocketAddr::from((host.addr(), 1935));
        let viewer = Viewer::play(at, "live", "a");
        until("it is on air, and everybody can play", PLAYER, || {
            viewer.count() > 50
        });
        assert!(publisher.ended().is_none());
    }
}
