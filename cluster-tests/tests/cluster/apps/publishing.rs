//! How the streams of scripts enter the cluster: as frames, or by RTMP if a node is of the previous release.

use selvage_cluster_tests::lab::api::TOKEN;
use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::live::{Live, Pace, is_key};
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::raw::kind::VIDEO;
use selvage_cluster_tests::lab::{Process, SOON, Viewer, ports, until};

use super::APPS;

/// Plays `cam` as `copy`, and tries to take the name of `cam` itself.
const COPY: &str = "
application.onConnect = function (client) {
    this.acceptConnection(client);
    if (this.copy || !client.uri.match(/start/)) return;
    var nc = this.nc = new NetConnection();
    nc.onStatus = function () {
        var taken = application.taken = new NetStream(nc);
        taken.onStatus = function (info) { application.broadcastMsg('taken', info.code); };
        taken.attach(Stream.get('cam'));
        taken.publish('cam');
    };
    nc.connect('rtmp://localhost/a');
    this.copy = Stream.get('copy');
    this.copy.play('cam', -1);
};
Client.prototype.stop = function () { application.copy.play(false); };
";

fn publish_copy(origin: &Launch, edge: &Launch) {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, content: &str| {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, content).unwrap();
        path.to_str().unwrap().to_owned()
    };
    write("apps/a/main.asc", COPY);
    let (admin, token) = (ports::free(1)[0].to_string(), write("token", TOKEN));
    let apps = format!("{APPS}folder = {:?}", folder.path().join("apps"));
    let settings =
        format!("play.republish_wait = '1s'\n[admin]\nlisten = '{admin}'\ntoken_file = {token:?}");
    let [apps, settings] = [write("origin.toml", &apps), write("edge.toml", &settings)];
    let origin = Node::founding_as(origin, 0, &ports::free(1), &["--config", &apps]);
    let edge = Node::lasting_edge_as(edge, 0, &[origin.addr], &["--config", &settings]);
    until("the edge is ready", SOON, || edge.is_ready());

    let _camera = Live::publish(edge.addr, "a", "cam", Pace::real());
    let caller = Caller::connect(&format!("rtmp://{}/a?start", edge.addr), "amy");
    until("the name is refused", SOON, || {
        caller.has("taken \"NetStream.Publish.BadName\"")
    });
    let watch = || {
        let viewer = Viewer::play(edge.addr, "a", "copy");
        until("the copy has a key frame", SOON, || {
            viewer.look(|seen| seen.media.iter().any(|(_, it)| is_key(it)))
        });
        viewer
    };
    let _first = watch();
    let publishes = || {
        let log = edge.process.stderr();
        let of_copy = log.lines().filter(|it| it.contains("/copy "));
        of_copy.filter(|it| it.contains(" publishing ")).count()
    };
    assert!(publishes() > 0);
    let kick = ["kick", "a/copy", "--admin", &admin, "--token-file", &token];
    Process::selvage("kick", kick).wait(SOON).well("kick");
    until("the script publishes again", SOON, || publishes() > 1);
    let viewer = watch();
    let first = viewer.look(|seen| {
        let mut messages = seen.media.iter().map(|(_, it)| it);
        messages.find(|it| it.kind == VIDEO).unwrap().body.clone()
    });
    assert_eq!(first[..2], [0x17, 0], "video begins with its configuration");
    caller.call("stop", []);
    until("the copy ends", SOON, || {
        viewer.was_told("NetStream.Play.UnpublishNotify")
    });
}

#[test]
fn a_script_publishes_frames_and_continues_with_its_configuration() {
    publish_copy(&Launch::default(), &Launch::default());
}

#[test]
fn a_script_publishes_while_origin_or_edge_is_of_the_previous_release() {
    let (current, earlier) = (Launch::default(), Launch::earlier());
    publish_copy(&current, &earlier);
    publish_copy(&earlier, &current);
}
