//! Applications with clients and servers that are not ours.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::collector::{Collector, Span};
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::{Cluster, Process, SOON, ports, until};
use selvage_cluster_tests::target::target_dir;

use super::with_scripts;

/// One application, `chat`, whose script may connect to this host.
fn start(script: &str, host: &str) -> Cluster {
    start_with(script, host, "")
}

/// The same, with further configuration of all servers.
fn start_with(script: &str, host: &str, more: &str) -> Cluster {
    with_scripts(
        1,
        2,
        &[("chat", script)],
        &format!("connect = [{host:?}]"),
        more,
    )
}

/// A client made with the `rtmp-client` of npm.
fn old_client(
    cluster: &Cluster,
    edge: usize,
    args: &str,
    offered: &str,
    calls: &[&str],
) -> Process {
    let peers = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers/node/caller.js");
    let mut node = program("node", "node");
    node.env("NODE_PATH", target_dir().join("peers/node/node_modules"));
    let url = format!("rtmp://{}/chat", cluster.edges[edge].addr);
    node.arg(peers).args([&url, args, offered]).args(calls);
    Process::spawn("rtmp-client", &node)
}

#[track_caller]
fn prints(client: &Process, line: &str) {
    until(line, SOON, || client.stdout().lines().any(|it| it == line));
}

const CHAT: &str = "
function Card(name) { this.name = name; }
application.registerClass('Card', Card);
application.onConnect = function(client, name, more) {
    if (name == 'eve') {
        this.rejectConnection(client, { why: 'not you', since: 2007 });
        return;
    }
    client.name = name;
    client.tags = more.tags;
    this.acceptConnection(client);
    client.call('hello', { onResult: function(both) { application.broadcastMsg('answered', name, both); } }, { to: name });
}
Client.prototype.add = function(a, b) { return { sum: a + b, of: this.name, tags: this.tags, card: new Card(this.name) }; }
Client.prototype.ask = function(text) {
    // The answer to this call is on its way while the client is called.
    this.call('asked', { onResult: function(both) { application.broadcastMsg('heard', both[1]); } }, text);
    return text.length;
}
";

#[test]
fn an_old_client_library_calls_an_application_and_is_called() {
    let cluster = start(CHAT, "none");
    let bob = old_client(
        &cluster,
        1,
        r#"["bob",{"tags":[]}]"#,
        "hello,answered,heard",
        &[],
    );
    prints(&bob, r#"{"called":"hello","values":[{"to":"bob"}]}"#);
    // The script calls this client while its own first call is open. It would take a call with the same number for the answer.
    let calls = [r#"ask=["é\ud83d\ude00"]"#, "add=[1,2]", "none=[]"];
    let offered = "hello,answered,asked,heard";
    let amy = old_client(
        &cluster,
        0,
        r#"["amy",{"tags":["x",null]}]"#,
        offered,
        &calls,
    );
    prints(&amy, r#"{"net":"NetConnection.Connect.Success"}"#);
    let sum =
        r#"{"method":"add","result":{"sum":3,"of":"amy","tags":["x",null],"card":{"name":"amy"}}}"#;
    prints(&amy, sum);
    prints(&amy, r#"{"called":"asked","values":["é😀"]}"#);
    prints(&amy, r#"{"method":"ask","result":3}"#);
    prints(
        &amy,
        r#"{"method":"none","failed":"Method not found (none)."}"#,
    );
    // Both learn what the other has answered.
    for client in [&amy, &bob] {
        let answered = r#"{"called":"answered","values":["amy",[{"to":"amy"},{"to":"amy"}]]}"#;
        prints(client, answered);
        prints(client, r#"{"called":"heard","values":["é😀"]}"#);
    }
    let eve = old_client(&cluster, 0, r#"["eve"]"#, "hello", &[]);
    let refused =
        r#"{"net":"NetConnection.Connect.Rejected","application":{"why":"not you","since":2007}}"#;
    prints(&eve, refused);
}

/// Passes on what a server sends over an `XMLSocket`.
const RELAY: &str = "
application.onAppStart = function() {
    this.socket = new XMLSocket();
    this.socket.onConnect = function(isOpen) { application.isOpen = isOpen; this.send(new XML('<hello n=\"1\"/>')); }
    this.socket.onXML = function(xml) { application.broadcastMsg('said', xml.firstChild.firstChild.nodeValue); }
    this.socket.onClose = function() { application.broadcastMsg('closed by the server'); }
    this.socket.connect('HOST', PORT);
}
Client.prototype.say = function(text) { return application.socket.send('<say>' + text + '</say>'); }
";

#[test]
fn a_script_talks_with_a_server_over_an_xml_socket() {
    let listener = TcpListener::bind(ports::any()).unwrap();
    let host = listener.local_addr().unwrap();
    let script = RELAY.replace("HOST", &host.ip().to_string());
    let script = script.replace("PORT", &host.port().to_string());
    let cluster = start(&script, &host.to_string());
    let url = format!("rtmp://{}/chat", cluster.edges[0].addr);
    let amy = Caller::connect(&url, "amy");
    let (mut socket, _) = listener.accept().unwrap();
    let mut texts = BufReader::new(socket.try_clone().unwrap()).split(0);
    assert_eq!(texts.next().unwrap().unwrap(), b"<hello n=\"1\" />");
    amy.call("say", ["ä".into()]);
    assert_eq!(texts.next().unwrap().unwrap(), "<say>ä</say>".as_bytes());
    // One text in two parts, and two in one.
    socket.write_all("<a>\u{e4}".as_bytes()).unwrap();
    socket.write_all(b"1</a>\0<a>2</a>\0").unwrap();
    for line in ["said \"ä1\"", "said \"2\""] {
        until(line, SOON, || amy.has(line));
    }
    drop((socket, texts));
    let closed = "closed by the server";
    until(closed, SOON, || amy.has(closed));
}

#[test]
fn a_collector_sees_what_a_script_traces_in_a_call() {
    let collector = Collector::start();
    let more = std::fs::read_to_string(collector.config()).unwrap();
    let script = "Client.prototype.add = function(a, b) { trace('adding'); return a + b; }
        Client.prototype.fail = function() { no.such.thing; }";
    let cluster = start_with(script, "none", &more);
    let amy = Caller::connect(&format!("rtmp://{}/chat", cluster.edges[0].addr), "amy");
    amy.call("add", [1.0.into(), 2.0.into()]);
    amy.call("fail", []);
    for status in ["UNSET", "ERROR"] {
        let is_wanted = |span: &Span| span.name == "app.call" && span.status == status;
        let inner = collector.until(status, is_wanted);
        assert_eq!(inner.says("selvage.app.instance"), "chat/_definst_");
        let outer = collector.until("call", |span| span.name == "call" && inner.is_part_of(span));
        assert_eq!((&*outer.node, &*outer.status), ("edge-0", status));
    }
}
