//! The applications in `apps/`, with clients at three edges: all see one order of events.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use selvage_cluster_tests::judge::{Event, Recorder};
use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::live::{Live, Pace};
use selvage_cluster_tests::lab::objects::Member;
use selvage_cluster_tests::lab::{Cluster, SOON, until, until_async};

use super::{APPS, connect};

const EDGES: usize = 3;

fn start() -> Cluster {
    let apps = Path::new(env!("CARGO_MANIFEST_DIR")).join("../apps");
    let config = format!("{APPS}folder = {apps:?}");
    Cluster::with_config(3, &config, EDGES, "")
}

/// Kills the origin that runs the only application.
fn lose_home(cluster: &mut Cluster) {
    let mut origins = cluster.origins.iter_mut();
    let home = origins.find(|it| it.process.stderr().contains("application started"));
    home.expect("an application has started").process.kill();
}

/// What was said, in the order in which a client has heard it.
fn said(caller: &Caller) -> Vec<String> {
    let heard = caller.heard().into_iter();
    heard.filter(|line| line.starts_with("said ")).collect()
}

/// All clients say `words` at the same time, and hear the same.
fn talk(callers: &[Caller], words: usize) {
    let before: Vec<usize> = callers.iter().map(|caller| said(caller).len()).collect();
    for word in 0..words {
        for caller in callers {
            caller.call("say", [format!("w{word}").as_str().into()]);
        }
    }
    let new = |caller: usize| said(&callers[caller]).split_off(before[caller]);
    for caller in 0..callers.len() {
        until("all has been said", SOON, || {
            new(caller).len() >= words * callers.len()
        });
        assert_eq!(new(caller), new(0), "one order for all");
    }
    let numbers: Vec<u64> = new(0)
        .iter()
        .map(|line| line.split(' ').nth(1).unwrap().parse().unwrap())
        .collect();
    assert!(
        numbers.windows(2).all(|pair| pair[1] == pair[0] + 1),
        "{numbers:?}"
    );
    for name in ["amy", "bob", "eve"] {
        let own = new(0).into_iter().filter(|line| line.contains(name));
        let own: Vec<String> = own
            .map(|line| line.split('"').nth(3).unwrap().to_owned())
            .collect();
        assert_eq!(
            own,
            (0..words)
                .map(|word| format!("w{word}"))
                .collect::<Vec<_>>(),
            "{name}"
        );
    }
}

#[test]
fn a_chat_has_one_order_also_after_the_loss_of_its_origin() {
    let mut cluster = start();
    let names = ["amy", "bob", "eve"];
    let callers: Vec<Caller> = (0..EDGES)
        .map(|edge| connect(&cluster, edge, "chat/room", names[edge]))
        .collect();
    for caller in &callers {
        until("all have joined", SOON, || {
            caller
                .heard()
                .iter()
                .any(|line| line.starts_with("history"))
        });
    }
    talk(&callers, 20);
    lose_home(&mut cluster);
    // A call that is under way fails. Edges present their clients one after the other.
    for (name, caller) in names.iter().zip(&callers) {
        until(name, SOON, || {
            let answers = || {
                caller
                    .heard()
                    .iter()
                    .filter(|line| line.starts_with("say "))
                    .count()
            };
            let before = answers();
            caller.call("say", ["again".into()]);
            until("an answer", SOON, || answers() > before);
            caller
                .heard()
                .iter()
                .rev()
                .find(|line| line.starts_with("say "))
                .unwrap()
                .starts_with("say = ")
        });
    }
    let last = said(&callers[EDGES - 1]).pop();
    for caller in &callers {
        until("all hear the last", SOON, || said(caller).pop() == last);
    }
    talk(&callers, 20);
    let all = callers.iter().flat_map(Caller::heard);
    let disturbed = all.filter(|line| line.starts_with("left") || line.starts_with("closed"));
    assert_eq!(disturbed.collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn a_lobby_pairs_clients_that_come_at_the_same_time() {
    const CLIENTS: usize = 12;
    let cluster = start();
    let callers: BTreeMap<String, Caller> = (0..CLIENTS)
        .map(|client| {
            (
                format!("c{client}"),
                connect(&cluster, client % EDGES, "lobby", &format!("c{client}")),
            )
        })
        .collect();
    let mut rooms = BTreeMap::<String, BTreeSet<(String, String)>>::new();
    for (name, caller) in &callers {
        let matched = || {
            caller
                .heard()
                .into_iter()
                .find(|line| line.starts_with("match "))
        };
        until("everybody has an opponent", SOON, || matched().is_some());
        let line = matched().unwrap();
        let [_, room, _, opponent, ..] = line.split('"').collect::<Vec<_>>()[..] else {
            panic!("{line}");
        };
        rooms
            .entry(room.to_owned())
            .or_default()
            .insert((name.clone(), opponent.to_owned()));
    }
    assert_eq!(rooms.len(), CLIENTS / 2);
    for pair in rooms.values() {
        let turned: BTreeSet<_> = pair
            .iter()
            .map(|(one, other)| (other.clone(), one.clone()))
            .collect();
        assert_eq!((pair, pair.len()), (&turned, 2));
    }
}

#[test]
fn the_list_of_live_streams_changes_in_one_order() {
    let cluster = start();
    let edges = &cluster.edges;
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let recorder = Recorder::new("live", 0);
    runtime.block_on(async {
        let mut members = Vec::new();
        for (number, edge) in edges.iter().enumerate() {
            let client = u32::try_from(number).unwrap();
            members.push(
                Member::join(edge.addr, "live", client, &recorder)
                    .await
                    .unwrap(),
            );
        }
        let streams: Vec<String> = (0..9).map(|stream| format!("s{stream}")).collect();
        let published = streams.iter().enumerate().map(|(number, name)| {
            Live::publish(edges[number % EDGES].addr, "live", name, Pace::default())
        });
        let published: Vec<Live> = published.collect();
        for member in &members {
            until_async("all streams are listed", SOON, || {
                streams.iter().all(|name| member.slot(name).is_some())
            })
            .await;
        }
        for live in published {
            live.leave();
        }
        for member in &members {
            until_async("no stream is listed", SOON, || {
                streams.iter().all(|name| member.slot(name).is_none())
            })
            .await;
        }
        let order = |member: &Member| -> Vec<Event> {
            member.look(|seen| {
                seen.events
                    .iter()
                    .flat_map(|(_, _, events)| events.clone())
                    .collect()
            })
        };
        let first = order(&members[0]);
        assert!(first.len() >= 2 * streams.len(), "{first:?}");
        for member in &members {
            assert_eq!(order(member), first);
        }
    });
}
