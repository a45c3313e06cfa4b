//! What clients and scripts may do to an application without harm to others.

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::raw::amf::{self, Amf};
use selvage_cluster_tests::lab::raw::{Raw, until_closed};
use selvage_cluster_tests::lab::{SOON, until};

use super::served::Served;

const SCRIPT: &str = "
application.onAppStart = function() {
    this.first = SharedObject.get('rooms/1', true);
    this.second = SharedObject.get('other', true);
    this.first.setProperty('x', 1);
    this.second.setProperty('x', 1);
}
Client.prototype.measure = function(it) {
    if (typeof it == 'string') return it.length;
    return it.self === it ? 'a cycle' : 'no cycle';
}
Client.prototype.echo = function(it) { return it; }
Client.prototype.clear = function(path) { return application.clearSharedObjects(path) ? 'cleared' : 'none'; }
Client.prototype.sizes = function() { return application.first.size() + ' ' + application.second.size(); }
";

fn start() -> Served {
    Served::start(&[("chat/main.asc", SCRIPT.as_bytes())], "")
}

#[track_caller]
fn hears(caller: &Caller, line: &str) {
    until(line, SOON, || caller.has(line));
}

/// A call of this method, with an argument that is encoded already.
fn call(method: &str, argument: &[u8]) -> Vec<u8> {
    let mut body = amf::bytes(&[Amf::text(method), Amf::Number(9.0), Amf::Null]);
    body.extend_from_slice(argument);
    body
}

/// The bytes of the answer to the call with the number 9: it may have what our reader does not know.
fn answer(client: &mut Raw) -> String {
    let number = 9_f64.to_be_bytes();
    loop {
        let message = client.read().expect("an answer");
        if message.body.windows(8).any(|bytes| bytes == number) {
            return String::from_utf8_lossy(&message.body).into_owned();
        }
    }
}

#[test]
fn cycles_and_huge_arguments_do_not_disturb_an_application() {
    let served = start();
    let amy = served.connect("chat");
    let edge = served.cluster.edges[0].addr;
    let mut client = Raw::connect(edge, "chat").unwrap();
    // { self: the object itself }
    let cycle = b"\x03\x00\x04self\x07\x00\x00\x00\x00\x09";
    client.send(20, 0, 0, &call("measure", cycle)).unwrap();
    let measured = answer(&mut client);
    assert!(measured.contains("_result") && measured.contains("a cycle"));
    client.send(20, 0, 0, &call("echo", cycle)).unwrap();
    assert!(answer(&mut client).contains("_result"));
    for bytes in [1 << 20, 10_000_000_u32] {
        let mut client = Raw::connect(edge, "chat").unwrap();
        let text = vec![b'x'; bytes as usize];
        let argument = [&[0x0c], &bytes.to_be_bytes()[..], &text].concat();
        // The edge may close the connection before it has read all.
        let _closed = client.send(20, 0, 0, &call("measure", &argument));
        until_closed(client.socket(), SOON);
    }
    amy.call("measure", ["abc".into()]);
    hears(&amy, "measure = 3");
    client.send(20, 0, 0, &call("measure", cycle)).unwrap();
    assert!(answer(&mut client).contains("_result"));
}

#[test]
fn a_script_removes_shared_objects_by_a_pattern() {
    let served = start();
    let amy = served.connect("chat");
    let sizes = |expected: &str| {
        until(expected, SOON, || {
            amy.call("sizes", []);
            amy.has(&format!("sizes = {expected:?}"))
        });
    };
    sizes("1 1");
    amy.call("clear", ["/nothing*".into()]);
    hears(&amy, "clear = \"none\"");
    amy.call("clear", ["/rooms/*".into()]);
    hears(&amy, "clear = \"cleared\"");
    sizes("0 1");
    amy.call("clear", ["/".into()]);
    sizes("0 0");
}
