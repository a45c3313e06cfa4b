//! Mistakes with the data folders of origins: another origin's folder, copies, restored
//! backups.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use selvage_cluster_tests::judge::Recorder;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::objects::{Member, PATIENT_EDGE, is_made};
use selvage_cluster_tests::lab::origins::standing;
use selvage_cluster_tests::lab::process::Process;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::until::until_costly;
use selvage_cluster_tests::lab::{Settings, http, ports};
use tempfile::TempDir;

/// The timeout for a change of the members.
const CHANGE: Duration = Duration::from_secs(60);

/// Three origins with accessible folders.
struct House {
    folder: TempDir,
    addrs: Vec<SocketAddr>,
    running: Vec<Option<Origin>>,
}

struct Origin {
    process: Process,
    http: SocketAddr,
}

impl Origin {
    fn start(name: &str, addr: SocketAddr, data: &Path, peers: &str) -> Self {
        let (addr, data) = (addr.to_string(), data.display().to_string());
        let place = ["--id", name, "--listen", &addr, "--data", &data];
        let others = ["--http", &ports::any(), "--peers", peers];
        let args = ["origin"].into_iter().chain(place).chain(others);
        let mut process = Process::selvage(name, args);
        let http = process.listening(name, "http");
        Self { process, http }
    }

    /// Why an origin is not ready; empty if it is.
    fn trouble(&self) -> String {
        match http::get(self.http, "/readyz") {
            Ok((200, _)) => String::new(),
            Ok((_, why)) => why,
            Err(error) => error.to_string(),
        }
    }

    #[track_caller]
    fn until_trouble(&self, said: &str) {
        let what = format!("it says {said:?}");
        until_costly(&what, CHANGE, || {
            let trouble = self.trouble();
            println!("{trouble}");
            trouble.contains(said).then_some(())
        });
    }
}

impl House {
    fn start() -> Self {
        let mut house = Self {
            folder: tempfile::tempdir().unwrap(),
            addrs: ports::free(3),
            running: vec![None, None, None],
        };
        (0..3).for_each(|number| house.begin(number));
        house.until_voters(&[1, 2, 3]);
        house
    }

    fn peers(&self) -> String {
        let peers = self.addrs.iter().zip(1..);
        let peers = peers.map(|(addr, number)| format!("{number}={addr}"));
        peers.collect::<Vec<_>>().join(",")
    }

    fn data(&self, number: usize) -> PathBuf {
        self.folder.path().join(format!("data-{number}"))
    }

    fn begin(&mut self, number: usize) {
        let (name, data) = (format!("origin-{number}"), self.data(number));
        let origin = Origin::start(&name, self.addrs[number], &data, &self.peers());
        self.running[number] = Some(origin);
    }

    fn kill(&mut self, number: usize) {
        if let Some(mut origin) = self.running[number].take() {
            origin.process.kill();
        }
    }

    fn origin(&self, number: usize) -> &Origin {
        self.running[number].as_ref().unwrap()
    }

    /// Waits until all origins are ready and agree that these members vote. Empty: any members.
    #[track_caller]
    fn until_voters(&self, numbers: &[u64]) -> BTreeSet<u64> {
        until_costly("three origins vote and agree", CHANGE, || {
            let all: Option<Vec<_>> = self.addrs.iter().map(|addr| standing(*addr)).collect();
            let all = all?;
            let voters: BTreeSet<u64> = all[0].members.keys().copied().collect();
            let agree = all.iter().all(|one| {
                one.members.keys().eq(voters.iter())
                    && !one.members.values().any(|role| role == "learner")
                    && (one.applied, &one.digest) == (all[0].applied, &all[0].digest)
            });
            let wanted = numbers.is_empty() || voters.iter().eq(numbers);
            let ready = (0..3).all(|number| self.origin(number).trouble().is_empty());
            (agree && wanted && ready && voters.len() == 3).then_some(voters)
        })
    }

    /// The index of a follower.
    #[track_caller]
    fn follower(&self) -> usize {
        let leader = until_costly("somebody leads", CHANGE, || {
            let leader = standing(self.addrs[0])?.leader;
            usize::try_from(leader).ok()?.checked_sub(1)
        });
        (leader + 1) % 3
    }
}

/// Copies a folder like `cp -r`.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

async fn set(member: &Member, value: u32) {
    let answer = member.set("count", &value.to_string()).await;
    assert!(is_made(&answer), "{answer:?}");
}

fn count(member: &Member) -> Option<u32> {
    member.slot("count")?.parse().ok()
}

#[test]
fn an_origin_with_the_name_of_a_running_one_is_refused() {
    let mut house = House::start();
    // Like a copied service file with another port and folder.
    let data = house.folder.path().join("second");
    let second = Origin::start("origin-1", ports::free(1)[0], &data, &house.peers());
    second.until_trouble("the name origin-1 is taken by an origin that is running at");
    house.until_voters(&[1, 2, 3]);
    // It does not replace an origin that restarts, either.
    house.kill(1);
    house.begin(1);
    house.until_voters(&[1, 2, 3]);
    // An origin that has lost its disk returns.
    house.kill(1);
    fs::remove_dir_all(house.data(1)).unwrap();
    house.begin(1);
    house.until_voters(&[1, 3, 4]);
    second.until_trouble("the name origin-1 is taken");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_copy_of_one_data_folder_loses_no_write() {
    let mut house = House::start();
    let patient = Settings::new(PATIENT_EDGE);
    let edge = Node::edge(0, &house.addrs, &patient.args());
    let recorder = Recorder::new("old copy", 0);
    let member = Member::join_kept(edge.addr, "kept", 0, &recorder).await;
    let member = member.unwrap();
    set(&member, 1).await;
    let victim = house.follower();
    let old = house.folder.path().join("copy");
    copy(&house.data(victim), &old);
    for value in 2..50 {
        set(&member, value).await;
    }
    house.until_voters(&[1, 2, 3]);
    house.kill(victim);
    fs::remove_dir_all(house.data(victim)).unwrap();
    copy(&old, &house.data(victim));
    house.begin(victim);
    let voters = house.until_voters(&[]);
    assert!(voters.contains(&4), "it joined anew: {voters:?}");
    let said = house.origin(victim).process.stderr();
    assert!(said.contains("its data folder is an old copy"), "{said}");
    assert_eq!(count(&member), Some(49));
    set(&member, 50).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_one_running_origin_restores_all() {
    let mut house = House::start();
    let (patient, admin) = (Settings::new(PATIENT_EDGE), ports::any());
    let flags = [&patient.args()[..], &["--admin", &admin]].concat();
    let edge = Node::edge(0, &house.addrs, &flags);
    let recorder = Recorder::new("restored", 0);
    let member = Member::join_kept(edge.addr, "kept", 0, &recorder).await;
    let member = member.unwrap();
    set(&member, 1).await;
    let kept = house.folder.path().join("copy");
    house.until_voters(&[1, 2, 3]);
    let (from, to) = (house.data(2), kept.clone());
    let copying = tokio::task::spawn_blocking(move || copy(&from, &to));
    for value in 2..50 {
        set(&member, value).await;
    }
    copying.await.unwrap();
    (0..3).for_each(|number| house.kill(number));

    // Alone it does nothing, and reports why.
    house.begin(2);
    let silent = "no connection to origin-0, origin-1";
    house.origin(2).until_trouble(silent);
    house.kill(2);

    for number in 0..3 {
        fs::remove_dir_all(house.data(number)).unwrap();
    }
    copy(&kept, &house.data(2));
    fs::write(house.data(2).join("restore"), "").unwrap();
    (0..3).for_each(|number| house.begin(number));
    let voters = house.until_voters(&[]);
    assert!(voters.contains(&3), "{voters:?}");
    assert!(!house.data(2).join("restore").exists());
    let api = edge.api();
    let review = api.until("/opening", |review| review["restored"] == true)["review"].take();
    until_costly("the edge is closed", CHANGE, || {
        Raw::connect(edge.addr, "live").err()
    });
    api.must(&format!(r#"POST /opening {{"review":{review}}}"#));
    until_costly("the edge is open", CHANGE, || {
        Raw::connect(edge.addr, "live").ok()
    });
    // The edge has seen more of the log than the copy contains.
    let again = Member::join_kept(edge.addr, "kept", 1, &recorder).await;
    let again = again.unwrap();
    let restored = until_costly("the copy's value is there", CHANGE, || count(&again));
    println!("restored {restored}");
    assert!((1..50).contains(&restored), "{restored}");
    set(&again, 100).await;
    house.kill(0);
    set(&again, 101).await;
}
