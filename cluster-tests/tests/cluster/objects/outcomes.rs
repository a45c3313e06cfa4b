//! `Undecided` means that the outcome of a write is unknown. Our clients can wait for it.

use std::net::SocketAddr;
use std::time::Duration;

use amf::Value;
use client::{MultiConnection, MultiEvent, MultiEvents, SoOutcome};
use selvage_cluster_tests::lab::origins::leader_of;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::{Cluster, Process, SOON, Settings, stays, until};

const UNDECIDED: &str = "SharedObject.Undecided";

/// Writes the slot `page` when it reads a line, and prints what becomes of it.
const PAGE: &str = r#"
const { MultiConnection, SharedObject } = await import(process.argv[1]);
const connection = new MultiConnection();
connection.awaitOutcomes = true;
await connection.connect(process.argv.slice(2));
console.log(connection.uri);
const board = SharedObject.getRemote("board");
await board.connect(connection);
board.addEventListener("netStatus", ({ info }) => console.log(info.code));
board.addEventListener("sync", ({ changes }) => {
  changes.filter(({ name }) => name === "page").forEach(({ code }) => console.log(`outcome ${code}`));
});
process.stdin.once("data", () => board.setProperty("page", 1));
console.log("ready");
"#;

fn cluster(origins: usize) -> (Cluster, Settings) {
    let file = Settings::new("[objects]\nwrite_wait = '300ms'\n");
    (Cluster::start_with(origins, 1, &file.args()), file)
}

fn page(edges: &[SocketAddr]) -> Process {
    let library = concat!(env!("CARGO_MANIFEST_DIR"), "/../client/web/src/index.js");
    let mut node = program("node", "nodejs");
    node.args(["--input-type=module", "-e", PAGE, library]);
    node.args(edges.iter().map(|edge| format!("ws://{edge}/chat")));
    let page = Process::converse("page", &node);
    until("the page is ready", SOON, || {
        page.stdout().contains("ready")
    });
    page
}

/// Waits for the outcome at the page. Returns whether its write was applied.
fn is_applied(page: &Process) -> bool {
    until("the page has an outcome", SOON, || {
        page.stdout().contains("outcome")
    });
    page.stdout().contains("outcome success")
}

async fn next(events: &mut MultiEvents, is_wanted: impl Fn(&MultiEvent) -> bool) {
    let found = async { while !is_wanted(&events.next().await.unwrap()) {} };
    tokio::time::timeout(SOON, found).await.unwrap();
}

async fn join(edge: SocketAddr) -> (MultiConnection, MultiEvents) {
    let (client, mut events) = MultiConnection::new();
    client
        .await_outcomes(Duration::from_secs(500))
        .await
        .unwrap();
    client
        .connect(&[format!("rtmp://{edge}/chat")])
        .await
        .unwrap();
    client.shared_object_setup("board", false).await.unwrap();
    next(&mut events, |event| {
        matches!(event, MultiEvent::Sync { .. })
    })
    .await;
    (client, events)
}

/// Two clients write between `fail` and `repair`. What they are told afterwards must be what the object has.
async fn check_outcomes(
    mut cluster: Cluster,
    fail: impl Fn(&mut Cluster),
    repair: impl Fn(&mut Cluster),
) {
    let edge = cluster.edges[0].addr;
    let mut page = page(&[edge]);
    let (client, mut events) = join(edge).await;
    fail(&mut cluster);
    page.say("write");
    let writer = client.clone();
    let write =
        tokio::spawn(async move { writer.set_so_value("board.data.rust", 1.0.into()).await });
    let is_undecided = |event: &MultiEvent| matches!(event, MultiEvent::SoStatus { code, .. } if code == UNDECIDED);
    next(&mut events, is_undecided).await;
    until("the page's write is undecided", SOON, || {
        page.stdout().contains(UNDECIDED)
    });
    assert!(!write.is_finished() && !page.stdout().contains("outcome"));
    drop(events);
    repair(&mut cluster);

    let outcome = tokio::time::timeout(SOON, write)
        .await
        .unwrap()
        .unwrap()
        .unwrap();
    let is_written = matches!(outcome, SoOutcome::Success { .. });
    let code = "SharedObject.Unavailable".to_owned();
    assert!(
        is_written || outcome == SoOutcome::Refused { code },
        "{outcome:?}"
    );
    let told = (is_written, is_applied(&page));
    let slots = join(edge).await.0.so_data("board").await.unwrap().slots;
    assert_eq!(
        told,
        (slots.contains_key("rust"), slots.contains_key("page"))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_learn_the_outcome_when_the_followers_wake() {
    let (cluster, _file) = cluster(3);
    let freeze = |cluster: &mut Cluster| {
        let leader = leader_of(&cluster.origins);
        for after in [1, 2] {
            cluster.origins[(leader + after) % 3].process.freeze();
        }
    };
    let thaw = |cluster: &mut Cluster| {
        for origin in &mut cluster.origins {
            origin.process.thaw();
        }
    };
    check_outcomes(cluster, freeze, thaw).await;
}

/// No origin has received these writes, so usually they are not applied.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_learn_the_outcome_when_the_only_origin_returns() {
    let (cluster, _file) = cluster(1);
    let kill = |cluster: &mut Cluster| cluster.origins[0].process.kill();
    check_outcomes(cluster, kill, |cluster| cluster.origins[0].start_again()).await;
}

/// The majority is away for longer than an edge waits to open an object for a new client.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_that_loses_its_edge_without_a_majority_goes_on_with_the_majority() {
    let settings = "[objects]\nwrite_wait = '300ms'\n";
    let mut cluster = Cluster::with_config(1, "", 2, settings);
    let edges = [0, 1].map(|edge| cluster.edges[edge].addr);
    let mut page = page(&edges);
    let used = usize::from(page.stdout().contains(&format!("{}/", edges[1])));
    cluster.origins[0].process.freeze();
    page.say("write");
    until("the write is undecided", SOON, || {
        page.stdout().contains(UNDECIDED)
    });
    cluster.edges[used].process.kill();
    stays("the page waits", Duration::from_secs(12), || {
        let mut said = page.stdout();
        said.retain(|it| it != '\n');
        said.replace(UNDECIDED, "").ends_with("ready")
    });
    cluster.origins[0].process.thaw();
    let is_told = is_applied(&page);
    let data = join(edges[1 - used]).await.0.so_data("board").await;
    assert_eq!(is_told, data.unwrap().slots.contains_key("page"));
}

/// A write that waits for a lock is in the Raft log already, so it is certain to be applied after `Undecided`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undecided_write_is_applied_later_and_clients_that_wait_are_told() {
    let (cluster, _file) = cluster(1);
    let edge = cluster.edges[0].addr;
    let url = format!("rtmp://{edge}/chat");
    let options = client::Options::player();
    let target = client::Target::connection(&url).unwrap();
    let (holder, _) = client::NetConnection::connect(&target, &options)
        .await
        .unwrap();
    let kind = client::ObjectKind::Temporary;
    let (board, _) = client::SharedObject::connect(&holder, "board", kind)
        .await
        .unwrap();
    // On a busy machine the lock, too, may be undecided. The edge then gives it back.
    let lock = || holder.call("selvage.lock", [Value::from("board"), 60_000.0.into()]);
    let locked = async { while lock().await.is_err() {} };
    tokio::time::timeout(SOON, locked).await.unwrap();

    let mut page = page(&[edge]);
    page.say("write");
    let waiting = [
        "so",
        "set",
        "--await-outcome",
        "500",
        &url,
        "board",
        "waiting=1",
    ];
    let waiting = Process::selvage("waiting", waiting);
    let hasty = Process::selvage("hasty", ["so", "set", &url, "board", "hasty=1"]).wait(SOON);
    assert_eq!(hasty.status.code(), Some(5), "{}", hasty.stderr);
    assert!(hasty.stderr.contains("it may still be"), "{}", hasty.stderr);
    until("both writes were repeated", SOON, || {
        [page.stdout(), waiting.stderr()]
            .iter()
            .all(|said| said.matches(UNDECIDED).count() >= 2)
    });
    // An unlock that is undecided takes effect all the same.
    let _ = board.unlock().await;

    assert!(is_applied(&page), "{}", page.stdout());
    let said = waiting.wait(SOON).well("waiting").stdout;
    assert!(said.contains("success waiting"), "{said}");
    let slots = join(edge).await.0.so_data("board").await.unwrap().slots;
    assert!(
        slots.contains_key("page") && slots.contains_key("waiting"),
        "{slots:?}"
    );
}
