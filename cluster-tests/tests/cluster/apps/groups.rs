//! The script of an application as a member of a group.

use std::path::Path;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, until};

use super::APPS;

/// Answers what members post, shows a stream of theirs to clients, and shows them a stream of a client.
const HALL: &str = "
var spec = 'SPEC';
application.onAppStart = function () {
    var nc = new NetConnection();
    nc.connect('rtmfp://localhost/hall');
    var group = new NetGroup(nc, spec);
    // A file that is shared begins with an object that describes it.
    group.addWantObjects(0, 0);
    function say(text) {
        group.post({ name: 'script', text: text, number: new Date().getTime() });
    }
    group.onStatus = function (info) {
        if (info.code == 'NetGroup.Posting.Notify') say(application.peer + ' says ' + info.message.text);
        if (info.code == 'NetGroup.Replication.Fetch.Result') say('a file of ' + info.object.size + ' bytes');
    };
    Stream.get('shown').playFromGroup(group.getMulticastStreamIngest('home'));
    var out = new NetStream(nc, spec);
    out.attach(Stream.get('cam'));
    out.publish('far');
};
application.onConnect = function (client) {
    if (client.farID) this.peer = client.farID;
    return true;
};
";

#[test]
fn a_script_talks_to_members_and_exchanges_streams_with_them() {
    let mut make = selvage();
    make.args(["group", "make", "hall"]);
    let made = Process::spawn("make", &make).wait(SOON).well("make");
    let spec = made.stdout.trim();

    let folder = tempfile::tempdir().unwrap();
    let app = folder.path().join("apps/hall");
    std::fs::create_dir_all(&app).unwrap();
    std::fs::write(app.join("main.asc"), HALL.replace("SPEC", spec)).unwrap();
    let apps = folder.path().join("apps");
    let config = format!("{APPS}folder = {apps:?}\n");
    let mut cluster = Cluster::with_config(1, &config, 2, "");
    let edge = &mut cluster.edges[1];
    let door = edge.listener("rtmfp");
    let member = |words: &[&str], file: &Path, name: &str| {
        let mut command = selvage();
        command.args(words).arg(file).args(["--group", spec]);
        Process::spawn(words[0], command.arg(format!("rtmfp://{door}/hall/{name}")))
    };

    // The first client starts the application.
    let _encoder = peer::publish(Fixture::H264, &cluster.url(0, "hall", "cam"));
    let mut join = selvage();
    join.args(["group", "join", "--name", "amy", spec]);
    let mut amy = Process::converse("amy", join.arg(format!("rtmfp://{door}/hall")));
    until("amy meets the script", SOON, || {
        amy.stdout().contains("neighbour ")
    });
    amy.say("hello");
    let said = amy.stdout();
    let id = said.lines().find_map(|line| line.strip_prefix("id "));
    let answer = format!("script: {} says hello", id.expect("amy is told her ID"));
    until("the script answers, and knows who amy is", SOON, || {
        amy.stdout().contains(&answer)
    });

    let shared = folder.path().join("shared");
    std::fs::write(&shared, [7; 12_345]).unwrap();
    let mut share = selvage();
    share.args(["group", "share", spec]).arg(&shared);
    let _sharer = Process::spawn("share", share.arg(format!("rtmfp://{door}/hall")));
    until("the script gets an object of a member", SOON, || {
        amy.stdout().contains("script: a file of 12345 bytes")
    });

    let whole = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    let file = folder.path().join("far.flv");
    let mut player = member(&["play", "-o"], &file, "far");
    let _publisher = member(&["publish", "--loop"], &Fixture::H264.path(), "home");
    let shown = peer::decode(Ffmpeg::Legacy, &cluster.url(1, "hall", "shown"), 3);
    shown.shows(&whole);
    assert!(shown.video.len() >= 50, "{shown:?}");
    until("a member plays the stream of a client", PLAYER, || {
        std::fs::metadata(&file).is_ok_and(|file| file.len() > 200_000)
    });
    player.terminate();
    player.wait(PLAYER);
    // The last pictures depend on some that are not there.
    let played = peer::decode_file(Ffmpeg::Legacy, &file).but_the_last(3);
    played.shows(&whole);
}
