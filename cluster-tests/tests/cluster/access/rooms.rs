//! Streams and shared objects of another instance than the one that a client is connected to.

use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::object::Batch;
use selvage_cluster_tests::lab::raw::{Raw, until_closed};
use selvage_cluster_tests::lab::{SOON, http};

use super::media_cluster::MediaCluster;

/// Rooms whose name ends with `vip` need a ticket, as an argument or in the URL.
const SCRIPT: &str = "
application.onConnect = function (client, ticket) {
    if (!/vip$/.test(application.name)) return true;
    if (client.uri.indexOf('guest') > 0) client.writeAccess = '';
    return ticket == 'gold' || client.uri.indexOf('gold') > 0;
};
Client.prototype.clear = function () {
    var others = 0;
    for (var i = application.clients.length - 1; i >= 0; i--)
        if (application.clients[i] != this) { others++; application.disconnect(application.clients[i]); }
    return String(others);
};";

const PLAYS: &str = "NetStream.Play.Start";

fn play(client: &mut Raw, name: &str) -> String {
    let stream = client.create_stream().unwrap();
    client.play(stream, name).unwrap()
}

fn publish(client: &mut Raw, name: &str) -> String {
    let stream = client.create_stream().unwrap();
    client.publish(stream, name).unwrap()
}

#[test]
fn the_instance_that_owns_a_stream_must_accept_the_client() {
    let setup = MediaCluster::start(SCRIPT);
    let edge = setup.edge(1, "").node;
    let connect = |app: &str| Raw::connect(edge.addr, app).unwrap();
    for (app, name) in [
        ("live", "vip/a"),
        ("live", "mp4:_definst_/vip/a.flv"),
        ("live/_definst_/vip/a", ""),
        ("live/mp4:vip/cams", "a"),
        ("live/vip/cams", "a"),
        ("live/org", "vip/a"),
    ] {
        let said = [
            play(&mut connect(app), name),
            publish(&mut connect(app), name),
        ];
        let refused = ["NetStream.Play.Failed", "NetStream.Publish.BadName"];
        assert_eq!(said, refused, "{app} {name}");
    }
    for stream in ["vip/a", "org/vip/a", "vip/cams/a", "mp4:vip/a"] {
        for path in [
            "/live/S.flv",
            "/live/S/index.m3u8",
            "/recordings/live/S.mp4",
        ] {
            let path = path.replace('S', stream);
            assert_eq!(http::get(edge.addr, &path).unwrap().0, 403, "{path}");
        }
    }
    let with_ticket = "/recordings/live/org/vip/a.mp4?gold";
    assert_eq!(http::get(edge.addr, with_ticket).unwrap().0, 404);

    let mut guest = connect("live?gold&guest");
    assert_eq!(publish(&mut guest, "vip/a"), "NetStream.Publish.BadName");
    assert_eq!(publish(&mut guest, "open/a"), "NetStream.Publish.Start");

    // An object's name does not lead into a room.
    let mut member = connect("live/vip?gold");
    let secret = Batch::new("users", 0)
        .use_it()
        .set("amy", &Amf::text("here"));
    member.ask(&secret).unwrap();
    let seen = connect("live").ask(&Batch::new("vip/users", 0).use_it());
    assert!(!seen.unwrap().bytes().windows(3).any(|it| it == b"amy"));
}

#[test]
fn a_room_sees_a_client_of_another_instance_once_and_can_disconnect_it() {
    let setup = MediaCluster::start(SCRIPT);
    let edge = setup.edge(1, "").node;
    let mut visitor = Raw::open(edge.addr).unwrap();
    let object = Amf::Object(vec![("app".into(), Amf::text("live"))]);
    visitor
        .call(0, "connect", &[object, Amf::text("gold")])
        .unwrap();
    for name in ["vip/a", "vip/b"] {
        assert_eq!(play(&mut visitor, name), PLAYS);
    }
    let rooms = (0..20).filter(|room| play(&mut visitor, &format!("{room}/a")) == PLAYS);
    assert_eq!(rooms.count(), 15);
    let mut member = Raw::connect(edge.addr, "live/vip?gold").unwrap();
    let others = member.call(0, "clear", &[]).unwrap();
    assert_eq!(others.last().and_then(Amf::as_text), Some("1"));
    until_closed(visitor.socket(), SOON);
}
