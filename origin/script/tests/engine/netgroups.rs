//! Groups as scripts know them.

use crate::open::Open;
use amf::Value;
use selvage_script::{Action, Event, Isolate, Scripts};

fn start(source: &str) -> Isolate {
    let setup = crate::setup("hall/room", Scripts::single(source));
    let mut isolate = Isolate::start(setup, Box::new(Open)).unwrap_or_else(|why| panic!("{why}"));
    isolate.handle(Event::Start, 0);
    isolate
}

fn actions(isolate: &mut Isolate) -> Vec<Action> {
    std::iter::from_fn(|| isolate.poll_action()).collect()
}

/// What was traced, and the joins and ends of memberships.
fn told(isolate: &mut Isolate) -> Vec<String> {
    let told = |action: Action| {
        if let Action::Trace(text) = action {
            Some(text)
        } else if let Action::Join { spec, .. } = action {
            Some(format!("joins {spec}"))
        } else {
            matches!(action, Action::Leave { .. }).then(|| "leaves".to_owned())
        }
    };
    actions(isolate).into_iter().filter_map(told).collect()
}

/// The number of the membership that the script has begun, and of the stream that it plays or publishes there.
fn places(isolate: &mut Isolate) -> (u32, Vec<(u32, String, u32, u32)>) {
    let (mut joined, mut played) = (Vec::new(), Vec::new());
    for action in actions(isolate) {
        if let Action::Join { group, .. } = action {
            joined.push(group);
        } else if let Action::Play {
            stream,
            source,
            from,
            to,
            ..
        } = action
        {
            played.push((stream, source, from, to));
        }
    }
    assert_eq!(joined.len(), 1, "one membership for all who use the group");
    (joined[0], played)
}

fn status(group: u32, code: &str, more: [(&str, Value); 1]) -> Event {
    let code = [("code", Value::from(code))];
    let info = Value::object(code.into_iter().chain(more));
    Event::Group { group, info }
}

#[test]
fn a_script_posts_and_hears_what_others_post() {
    let mut isolate = start(
        "var nc = new NetConnection();
         var group = new NetGroup(nc, 'G:1');
         group.onStatus = function (info) { trace(info.code, info.message, group.post('hi')); };
         group.receiveMode = 5;
         trace(group.sendToAllNeighbors(1), group.neighborCount, group.receiveMode);
         application.onDisconnect = null;
         application.onAppStop = function () { group.close(); trace(group.post('late'), group.neighborCount); };",
    );
    let first = actions(&mut isolate);
    // What has no effect keeps its value.
    let traced = Action::Trace("sendToAllNeighbors neighborCount 5".to_owned());
    assert!(first.contains(&traced), "{first:?}");
    let joined = first.iter().find_map(|action| {
        if let Action::Join { group, .. } = action {
            Some(*group)
        } else {
            None
        }
    });
    let group = joined.unwrap();
    isolate.handle(
        status(
            group,
            "NetGroup.Posting.Notify",
            [("message", "hello".into())],
        ),
        0,
    );
    assert_eq!(told(&mut isolate), ["NetGroup.Posting.Notify hello post"]);
    isolate.handle(Event::Stop("x"), 0);
    assert_eq!(told(&mut isolate), ["leaves", "null 0"]);
}

#[test]
fn a_script_leaves_a_group_that_it_cannot_join() {
    let mut isolate = start(
        "var nc = new NetConnection();
         function join() { new NetGroup(nc, 'G:1').onStatus = function (info) { trace(info.code); join(); }; }
         join();",
    );
    let (group, _) = places(&mut isolate);
    let failed = status(
        group,
        "NetGroup.Connect.Failed",
        [("level", "error".into())],
    );
    isolate.handle(failed, 0);
    assert_eq!(
        told(&mut isolate),
        ["leaves", "NetGroup.Connect.Failed", "joins G:1"]
    );
}

#[test]
fn streams_come_from_groups_and_go_to_them() {
    let mut isolate = start(
        "var nc = new NetConnection();
         var group = new NetGroup(nc, 'G:1');
         var ingest = group.getMulticastStreamIngest('home');
         var shown = Stream.get('shown');
         shown.playFromGroup(ingest);
         var out = new NetStream(nc, 'G:1');
         out.onStatus = function (info) { trace(info.code, nc.nearID); };
         out.attach(Stream.get('cam'));
         out.publish('far');
         application.onAppStop = function () {
             trace(ingest.ingesting);
             group.close();
             out.close();
             trace(ingest.ingesting);
         };",
    );
    let (group, played) = places(&mut isolate);
    let ends: Vec<_> = played
        .iter()
        .map(|(_, source, from, to)| (source.as_str(), *from, *to))
        .collect();
    assert_eq!(ends, [("home", group, 0), ("cam", 0, group)]);
    isolate.handle(
        status(group, "NetGroup.Connect.Success", [("nearID", "a5".into())]),
        0,
    );
    assert_eq!(told(&mut isolate), ["NetStream.Connect.Success a5"]);
    isolate.handle(Event::Stop("x"), 0);
    assert_eq!(told(&mut isolate), ["true", "leaves", "false"]);
}

#[test]
fn a_group_needs_a_connection_and_a_groupspec() {
    let mut isolate = start(
        "function tried(make) { try { make(); } catch (error) { trace(error.message); } }
         tried(function () { new NetGroup(new NetConnection()); });
         tried(function () { new NetGroup('rtmfp:', 'G:1'); });
         tried(function () { Stream.get('a').playFromGroup('b'); });",
    );
    let needed = "a group needs a NetConnection and a groupspec";
    let ingest = "playFromGroup needs what NetGroup.getMulticastStreamIngest returns";
    assert_eq!(told(&mut isolate), [needed, needed, ingest]);
}
