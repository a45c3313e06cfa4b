//! Scripts connect only to the hosts in `apps.connect`, however they write a URL and wherever it redirects.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use selvage_cluster_tests::lab::{SOON, ports, until};

use super::served::{Served, ask};

/// Each way reports `done` when it has succeeded or failed.
const SCRIPT: &[u8] = b"
Client.prototype.reach = function (way, url, port) {
    var client = this;
    var done = function () { client.call('done', null, way + url); };
    if (way == 'LoadVars' || way == 'XML') {
        var loader = way == 'XML' ? new XML() : new LoadVars();
        loader.onData = done;
        loader.load(url);
    } else if (way == 'WebService') {
        new WebService(url).onFault = done;
    } else if (way == 'XMLSocket') {
        var socket = new XMLSocket();
        socket.onConnect = done;
        if (!socket.connect(url, Number(port))) done();
    } else {
        var nc = new NetConnection();
        nc.onStatus = done;
        if (!nc.connect(url) || !nc.call('f', { onResult: done, onStatus: done })) done();
    }
}";

/// An HTTP server on loopback that sends the same response to every request. Returns the count of its connections.
pub(super) fn mock(response: Vec<u8>) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind(ports::any()).unwrap();
    let (addr, count) = (
        listener.local_addr().unwrap(),
        Arc::<AtomicUsize>::default(),
    );
    let (counted, response) = (count.clone(), Arc::new(response));
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            counted.fetch_add(1, Ordering::SeqCst);
            let response = response.clone();
            std::thread::spawn(move || {
                let head = BufReader::new(&socket).lines().map_while(Result::ok);
                head.take_while(|line| !line.is_empty()).for_each(drop);
                let _client_may_leave = socket.write_all(&response);
            });
        }
    });
    (addr, count)
}

#[test]
fn a_script_reaches_no_unlisted_host() {
    let (unlisted, intrusions) = mock(b"HTTP/1.0 404 Not Found\r\n\r\n".to_vec());
    let redirect = format!("HTTP/1.0 307 Moved\r\nLocation: http://{unlisted}/\r\n\r\n");
    let (listed, visits) = mock(redirect.into_bytes());
    let served = Served::start(
        &[("a/main.asc", SCRIPT)],
        &format!("connect = ['{listed}']"),
    );
    let caller = served.connect("a");
    let reach = |way: &str, url: &str| {
        ask(&caller, "reach", &[way, url, &unlisted.port().to_string()]);
        let done = format!("done {:?}", format!("{way}{url}"));
        until(&done, SOON, || caller.has(&done));
        assert_eq!(intrusions.load(Ordering::SeqCst), 0, "{way} {url}");
    };
    let ways = ["LoadVars", "XML", "WebService", "NetConnection"];
    for way in ways {
        for url in [
            format!("http://{unlisted}/?secret=s3cret"),
            format!(" http:{unlisted}/"),
            format!("http:{unlisted}/?://{listed}/"),
            format!("ht\ttp:/{unlisted}/"),
            format!("http://{unlisted}\\@{listed}/"),
            format!("http://{listed}@{unlisted}/"),
            format!("rtmp://{unlisted}/live?://{listed}/"),
            format!("http://{listed}/"),
        ] {
            reach(way, &url);
        }
    }
    reach("XMLSocket", &unlisted.ip().to_string());
    assert_eq!(visits.load(Ordering::SeqCst), ways.len());
    served.until_logged(&["a connection is refused: apps.connect does not list"]);
    served.until_logged(&["a request has failed", "redirect", "apps.connect"]);
    assert!(
        !served.cluster.origins[0]
            .process
            .stderr()
            .contains("s3cret")
    );
}
