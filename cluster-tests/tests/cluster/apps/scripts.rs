//! Applications: scripts that run at the origins, with clients at several edges.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::netstream::is_picture;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::{
    Cadence, Cluster, PLAYER, SOON, Viewer, feed, http, ports, tier, until, until_some,
};

use super::{connect, with_scripts};

/// A chat that numbers what is said.
const CHAT: &str = "
application.onAppStart = function() {
    this.room = SharedObject.get('room', true);
}
application.onConnect = function(client, name) {
    if (name == 'eve') {
        this.rejectConnection(client, { why: 'not you' });
        return;
    }
    client.name = name;
    this.acceptConnection(client);
    if (!client.isContinued) this.broadcastMsg('joined', name);
}
application.onDisconnect = function(client) {
    this.broadcastMsg('left', client.name);
}
Client.prototype.say = function(text) {
    var room = application.room;
    room.lock();
    var number = (room.getProperty('said') || 0) + 1;
    room.setProperty('said', number);
    room.unlock();
    application.broadcastMsg('said', number, this.name, text);
    return number;
}
Client.prototype.whois = function(other) {
    for (var i = 0; i < application.clients.length; i++) {
        var client = application.clients[i];
        if (client.name == other) {
            client.call('who', { onResult: function(name) { trace(name); application.broadcastMsg('known', name); } });
        }
    }
}
";

fn start(origins: usize, edges: usize, apps: &[(&str, &str)]) -> Cluster {
    with_scripts(origins, edges, apps, "", "")
}

/// Scripts may connect to this host.
fn start_connected(origins: usize, edges: usize, apps: &[(&str, &str)], host: &str) -> Cluster {
    with_scripts(origins, edges, apps, &format!("connect = [{host:?}]"), "")
}

#[track_caller]
fn hears(caller: &Caller, line: &str) {
    let what = format!("{line}: {:?}", caller.heard());
    until(&what, SOON, || caller.has(line));
}

#[test]
fn clients_at_all_edges_meet_in_one_instance() {
    let cluster = start(3, 2, &[("chat", CHAT)]);
    let amy = connect(&cluster, 0, "chat/room1", "amy");
    hears(&amy, "joined \"amy\"");
    let bob = connect(&cluster, 1, "chat/room1", "bob");
    hears(&amy, "joined \"bob\"");
    bob.call("say", ["hello".into()]);
    hears(&amy, "said 1 \"bob\" \"hello\"");
    hears(&bob, "say = 1");
    amy.call("whois", ["bob".into()]);
    hears(&bob, "who");
    hears(&amy, "known \"bob\"");
    // Another instance, and an application without a script.
    let ann = connect(&cluster, 0, "chat/room2", "ann");
    ann.call("say", ["alone".into()]);
    hears(&ann, "said 1 \"ann\" \"alone\"");
    let plain = connect(&cluster, 0, "live", "x");
    plain.call("say", []);
    hears(&plain, "say failed: Method not found (say).");
    let eve = connect(&cluster, 1, "chat/room1", "eve");
    until("eve is rejected", SOON, || {
        eve.heard()
            .iter()
            .any(|line| line.starts_with("not connected"))
    });
    drop(bob);
    hears(&amy, "left \"bob\"");
    assert!(
        !amy.heard()
            .iter()
            .any(|line| line.contains("alone") || line.contains("eve"))
    );
}

/// The origin that runs the only instance, by its log.
fn home(cluster: &Cluster) -> usize {
    let mut origins = cluster.origins.iter();
    let is_home = origins.position(|it| it.process.stderr().contains("application started"));
    is_home.expect("an application has started")
}

/// Calls until there is a result: a call that is under way when a home is lost fails.
fn say_again(caller: &Caller) -> u64 {
    let answers = || {
        let heard = caller.heard().into_iter();
        let answers: Vec<_> = heard.filter(|line| line.starts_with("say ")).collect();
        answers
    };
    until_some("a call has a result", SOON, || {
        let before = answers().len();
        caller.call("say", ["again".into()]);
        until("the call is answered", SOON, || answers().len() > before);
        let answer = answers().pop().unwrap_or_default();
        Some(answer.strip_prefix("say = ")?.parse().unwrap())
    })
}

#[test]
fn clients_stay_when_the_home_of_their_application_is_killed() {
    let mut cluster = start(3, 2, &[("chat", CHAT)]);
    let amy = connect(&cluster, 0, "chat/room1", "amy");
    hears(&amy, "joined \"amy\"");
    let callers = [amy, connect(&cluster, 1, "chat/room1", "bob")];
    hears(&callers[0], "joined \"bob\"");
    callers[0].call("say", ["before".into()]);
    hears(&callers[1], "said 1 \"amy\" \"before\"");
    let home = home(&cluster);
    cluster.origins[home].process.kill();
    let first = say_again(&callers[0]);
    // The next home has learned of the other client, too, when that is answered.
    let second = say_again(&callers[1]);
    for caller in &callers {
        hears(caller, &format!("said {second} \"bob\" \"again\""));
    }
    // What the script keeps in a shared object has survived, and nobody was disconnected.
    assert!(1 < first && first < second, "{first} {second}");
    for caller in &callers {
        let heard = caller.heard();
        assert!(
            !heard.iter().any(|line| line.starts_with("closed")),
            "{heard:?}"
        );
        assert!(
            !heard.iter().any(|line| line.starts_with("left")),
            "{heard:?}"
        );
    }
}

/// Publishes every stream under a second name, and in another application.
const MIRROR: &str = "
application.onPublish = function(client, stream) {
    if (stream.name != 'cam') return;
    trace('publish ' + stream.name + '?' + stream.publishQueryString);
    var copy = Stream.get('copy');
    copy.onStatus = function(info) { application.broadcastMsg('copy', info.code); };
    copy.play('cam', -1);
    nc = new NetConnection();
    nc.onStatus = function(info) {
        if (info.code != 'NetConnection.Connect.Success') return;
        ns = new NetStream(nc);
        ns.attach(stream);
        ns.publish('far', 'live');
    };
    nc.connect('rtmp://localhost/other');
    stream.send('onCue', 'begin');
}
application.onUnpublish = function(client, stream) {
    if (stream.name != 'cam') return;
    Stream.get('copy').play(false);
    ns.publish(false);
}
";

#[test]
fn a_script_publishes_what_a_client_publishes_elsewhere() {
    let cluster = start(1, 2, &[("mirror", MIRROR)]);
    let whole = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path()).video;
    let listener = connect(&cluster, 0, "mirror", "amy");
    hears(&listener, "connected");
    let urls = [
        cluster.url(1, "mirror", "copy"),
        cluster.url(1, "other", "far"),
    ];
    let viewers =
        urls.map(|url| std::thread::spawn(move || peer::decode(Ffmpeg::Legacy, &url, 3600)));
    let edge = &cluster.edges[1];
    until("FFmpeg waits for both streams", PLAYER, || {
        let (_, page) = http::get(edge.http, "/metrics").unwrap();
        page.lines().any(|line| line == "selvage_viewers 2")
    });
    let witnesses = [("mirror", "copy"), ("other", "far")]
        .map(|(app, name)| Viewer::play(edge.addr, app, name));
    let mut raw = Raw::connect(cluster.edges[0].addr, "mirror").unwrap();
    let stream = raw.create_stream().unwrap();
    assert_eq!(
        raw.publish(stream, "cam").unwrap(),
        "NetStream.Publish.Start"
    );
    let tags = feed::tags(&std::fs::read(Fixture::H264.path()).unwrap());
    // The rest of the stream is sent when the script has joined it.
    let (first, rest) = tags.split_at(tags.partition_point(|tag| tag.time < 1500));
    for part in [first, rest] {
        let mut cadence = Cadence::every(Duration::from_millis(3));
        for tag in part {
            cadence.tick();
            raw.send(tag.kind, stream, tag.time, &tag.body).unwrap();
        }
        let last = &part.iter().rfind(|tag| is_picture(tag)).unwrap().body;
        until("both copies have what was sent", SOON, || {
            witnesses.iter().all(|witness| {
                witness.look(|seen| seen.media.iter().any(|(_, got)| got.body == *last))
            })
        });
    }
    hears(&listener, "copy \"NetStream.Publish.Start\"");
    raw.command(
        0,
        "deleteStream",
        0.0,
        &[Amf::Null, Amf::Number(stream.into())],
    )
    .unwrap();
    for viewer in viewers {
        let seen = viewer.join().unwrap().video;
        // The script has joined a moment after the beginning.
        assert!(
            seen.len() > whole.len() / 2,
            "{} of {}",
            seen.len(),
            whole.len()
        );
        assert!(
            whole.ends_with(&seen),
            "the last {} pictures differ",
            seen.len()
        );
    }
}

/// Asks a web server and another application.
const CURIOUS: &str = "
application.onConnect = function(client, name) {
    var vars = new LoadVars();
    vars.user = name;
    var reply = new LoadVars();
    reply.onLoad = function(ok) {
        if (ok && reply.allowed == '1') application.acceptConnection(client);
        else application.rejectConnection(client, { msg: 'no' });
    };
    vars.sendAndLoad('http://WEB/check', reply, 'POST');
}
Client.prototype.relay = function(text) {
    var client = this;
    var nc = new NetConnection();
    nc.onStatus = function(info) {
        if (info.code == 'NetConnection.Connect.Success') nc.call('say', { onResult: function(n) { client.call('told', null, n); } }, text);
    };
    nc.connect('rtmp://localhost/chat/room1', 'relay');
}
";

#[test]
fn a_script_asks_a_web_server_and_another_application() {
    let web = TcpListener::bind(ports::any()).unwrap();
    let host = web.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        while let Ok((mut socket, _)) = web.accept() {
            let mut request = Vec::new();
            let mut part = [0; 1024];
            while !String::from_utf8_lossy(&request).contains("user=") {
                let read = socket.read(&mut part).unwrap();
                request.extend_from_slice(&part[..read]);
            }
            let allowed = u8::from(String::from_utf8_lossy(&request).ends_with("user=amy"));
            let body = format!("allowed={allowed}&x=%C3%A4");
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
            socket.write_all((head + &body).as_bytes()).unwrap();
        }
    });
    let script = CURIOUS.replace("WEB", &host);
    let apps = [("chat", CHAT), ("curious", script.as_str())];
    let cluster = start_connected(1, 1, &apps, &host);
    let amy = connect(&cluster, 0, "curious", "amy");
    hears(&amy, "connected");
    let bob = connect(&cluster, 0, "curious", "bob");
    until("bob is rejected", SOON, || {
        let heard = bob.heard();
        heard.iter().any(|line| line.starts_with("not connected"))
    });
    let ann = connect(&cluster, 0, "chat/room1", "ann");
    hears(&ann, "joined \"ann\"");
    amy.call("relay", ["hello".into()]);
    hears(&ann, "said 1 \"relay\" \"hello\"");
    hears(&amy, "told 1");
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn another_origin_continues_an_application_within_seconds() {
        let mut cluster = start(3, 1, &[("chat", CHAT)]);
        let amy = connect(&cluster, 0, "chat/room1", "amy");
        hears(&amy, "joined \"amy\"");
        let home = home(&cluster);
        cluster.origins[home].process.kill();
        let killed = Instant::now();
        say_again(&amy);
        tier::within("the takeover", Duration::from_secs(4), killed.elapsed());
    }
}
