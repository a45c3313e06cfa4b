//! How an edge finds the origins, and what it does when it cannot reach some or all of them.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{
    Cluster, Live, Pace, SOON, Settings, Viewer, origins, ports, until,
};

#[test]
fn an_edge_that_has_never_reached_an_origin_names_address_and_cause() {
    let nobody = ports::free(1)[0];
    let edge = Node::edge(0, &[nobody], &[]);
    let names_both = |text: &str| text.contains(&nobody.to_string()) && text.contains("refused");
    until("/readyz names them", SOON, || {
        edge.readiness().is_err_and(|why| names_both(&why))
    });
    until("a warning names them", SOON, || {
        let log = edge.process.stderr();
        log.lines()
            .any(|line| line.contains("WARN") && names_both(line))
    });
    let refusal = Raw::connect(edge.addr, "live").err().unwrap().to_string();
    assert!(refusal.contains("has not reached an origin"), "{refusal}");
}

#[test]
fn an_edge_links_to_members_that_it_does_not_list_until_they_are_removed() {
    let cluster = Cluster::start(3, 0);
    // A second address of the first origin, which must not lead to a second link.
    let listed = ports::free(1)[0];
    let _path = Path::open(listed, cluster.origins[0].addr);
    let edge = Node::edge(0, &[listed], &[]);
    until("it links to all three", SOON, || edge.links() >= 3);

    origins::command(cluster.origins[0].addr, &["remove", "origin-2"]).well("remove");
    until("it leaves the removed origin", SOON, || {
        says(&cluster.origins[2], "link closed") || says(&cluster.origins[2], "link broke")
    });
    assert_eq!(edge.links(), 3);
}

#[test]
fn an_edge_reaches_an_origin_through_another_until_the_direct_path_works() {
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "0123456789abcdef0123456789abcdef").unwrap();
    let link = format!("[link]\nsecret_file = '{}'\n", secret.display());
    let settings = Settings::new(&link);
    let cluster = Cluster::start_configured(2, &settings.args(), 1, &settings.args());
    let (first, second) = (cluster.origins[0].addr, cluster.origins[1].addr);
    let listed = ports::free(1)[0];
    let path = Path::open(listed, second);
    let edge = Node::edge(1, &[first, listed], &settings.args());
    until("it has both links", SOON, || edge.links() >= 2);

    // Rendezvous hashing places this name at the second origin.
    let pace = Pace {
        on_request: true,
        ..Pace::default()
    };
    let live = Live::publish(cluster.edges[0].addr, "live", "s0", pace);
    let viewer = Viewer::play(edge.addr, "live", "s0");
    let plays_on = || {
        live.go_on(50);
        viewer.until_got(&live.newest());
    };
    plays_on();
    until("the second origin has the stream", SOON, || {
        says(&cluster.origins[1], "granted")
    });

    drop(path);
    plays_on();
    until("the edge reports the detour", SOON, || {
        says(&edge, "using a detour")
    });
    let _path = Path::open(listed, second);
    until("the edge returns to the direct path", SOON, || {
        says(&edge, "the direct path to an origin works again")
    });
    plays_on();
    viewer.judge(&live.leave());
}

/// Forwards the connections of an address. Dropping it closes them, and the address.
struct Path {
    from: SocketAddr,
    is_closed: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Path {
    fn open(from: SocketAddr, to: SocketAddr) -> Self {
        let listener = TcpListener::bind(from).unwrap();
        let is_closed = Arc::new(AtomicBool::new(false));
        let closed = is_closed.clone();
        let thread = std::thread::spawn(move || {
            let mut clients = Vec::new();
            let accepted = listener.incoming().flatten();
            for client in accepted.take_while(|_| !closed.load(Ordering::SeqCst)) {
                let server = TcpStream::connect(to).unwrap();
                copy(&client, &server);
                copy(&server, &client);
                clients.push(client);
            }
            drop(listener);
            for client in clients {
                let _ = client.shutdown(Shutdown::Both);
            }
        });
        Self {
            from,
            is_closed,
            thread: Some(thread),
        }
    }
}

impl Drop for Path {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::SeqCst);
        // Wakes the thread.
        let _ = TcpStream::connect(self.from);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn copy(from: &TcpStream, to: &TcpStream) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    std::thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    });
}

fn says(node: &Node, text: &str) -> bool {
    node.process.stderr().contains(text)
}
