use ledger::tables::{Outcome, Transaction};
use model::LogIndex;
use proptest::prelude::*;

use super::*;

#[allow(clippy::disallowed_methods, reason = "tests need some instant")]
fn start() -> Instant {
    Instant::now()
}

fn at(path: &str) -> AppInstance {
    AppInstance::at_path(VhostName::default_vhost(), path).unwrap()
}

#[derive(Default)]
struct Log {
    tables: Tables,
    last: u64,
}

impl Log {
    fn propose(&self, store: &Store) -> Result<(Transaction, Drafted), Superseded> {
        let mut draft = Draft::new(&self.tables);
        let drafted = store.draft(&mut draft)?;
        Ok((draft.finish().unwrap(), drafted))
    }

    fn apply(&mut self, transaction: &Transaction) -> bool {
        self.last += 1;
        self.tables.transact(transaction, LogIndex(self.last)) == Outcome::Done
    }

    /// Returns the number of transactions.
    fn commit(&mut self, store: &mut Store, now: Instant) -> Result<usize, Superseded> {
        let mut count = 0;
        while store.has_changes() {
            let (transaction, drafted) = self.propose(store)?;
            assert!(self.apply(&transaction));
            store.handle_committed(drafted, &self.tables, now);
            count += 1;
        }
        Ok(count)
    }

    fn begin(&mut self, path: &str, now: Instant) -> Store {
        self.last += 1;
        let mut store = Store::new(&at(path), self.last, &self.tables);
        self.commit(&mut store, now).unwrap();
        store
    }
}

fn set(store: &mut Store, owner: u64, text: &str) {
    let object = Some(Bytes::from(text.to_owned()));
    store.set(&[(owner, object)], &mut 0, usize::MAX).unwrap();
}

#[test]
fn an_instance_without_objects_writes_nothing() {
    let (mut log, now) = (Log::default(), start());
    let mut store = log.begin("chat/a", now);
    store.handle_enter(1, b"amy");
    store.handle_gone(1, false, now);
    store.end();
    assert_eq!(
        (log.commit(&mut store, now), store.deadline()),
        (Ok(0), None)
    );
}

#[test]
fn the_object_of_a_client_ends_with_the_client() {
    let (mut log, now) = (Log::default(), start());
    let mut store = log.begin("chat/a", now);
    let names = ["stays", "leaves", "is lost", "returns", "never returns"];
    for (client, name) in (1..).zip(names) {
        store.handle_enter(client, name.as_bytes());
        set(&mut store, client, name);
    }
    store.handle_gone(2, false, now);
    store.handle_gone(3, true, now);
    store.handle_gone(4, true, now);
    store.handle_enter(6, b"returns");
    store.handle_timeout(store.deadline().unwrap());
    log.commit(&mut store, now).unwrap();

    let mut next = log.begin("chat/a", now);
    for (client, name) in (1..).zip(&names[..4]) {
        next.handle_enter(client, name.as_bytes());
    }
    next.handle_timeout(next.deadline().unwrap());
    next.handle_enter(5, b"never returns");
    let found = [1, 2, 3, 4, 5].map(|client| next.get(client).is_some());
    assert_eq!(found, [true, false, false, true, false]);
    log.commit(&mut next, now).unwrap();
    assert_eq!(log.tables.rows::<Object>().count(), 2);
}

#[test]
fn unloading_removes_the_rows_of_this_instance_only() {
    let (mut log, now) = (Log::default(), start());
    let [mut store, mut inner] = ["chat/a", "chat/a/b"].map(|it| log.begin(it, now));
    set(&mut inner, APPLICATION, "inner");
    log.commit(&mut inner, now).unwrap();
    let before = log.tables.bytes();
    for client in 1..2_000 {
        store.handle_enter(client, &client.to_be_bytes());
        set(&mut store, client, &"x".repeat(1_000));
    }
    assert_eq!(log.commit(&mut store, now), Ok(6));
    let mut store = log.begin("chat/a", now);
    store.end();
    log.commit(&mut store, now).unwrap();
    assert_eq!(log.tables.bytes(), before);
    assert_eq!(Vec::from_iter(instances(&log.tables)), [at("chat/a/b")]);
}

#[test]
fn a_full_cluster_takes_only_changes_that_do_not_grow() {
    let mut store = Log::default().begin("chat/a", start());
    set(&mut store, APPLICATION, "abc");
    let mut used = CLUSTER_BYTES_MAX;
    let mut change = |text| {
        store.set(
            &[(APPLICATION, Some(Bytes::from(text)))],
            &mut used,
            usize::MAX,
        )
    };
    let outcomes = ["abcd", "xyz", "x", "xyz", "wxyz"].map(&mut change);
    assert_eq!(outcomes, [Err(Full), Ok(()), Ok(()), Ok(()), Err(Full)]);
    assert_eq!(store.get(APPLICATION).unwrap(), "xyz");
}

fn counter(store: &Store) -> u64 {
    let text = store.get(APPLICATION).map(|it| str::from_utf8(it).unwrap());
    text.map_or(0, |it| it.parse().unwrap())
}

proptest! {
    /// Incarnations overlap without any lease. Their transactions are applied late, twice or never.
    #[test]
    fn each_acknowledged_increment_counts_once(steps in prop::collection::vec((0..8_u8, any::<prop::sample::Index>()), 0..200)) {
        let (mut log, now) = (Log::default(), start());
        let (mut stores, mut sent) = (Vec::<Store>::new(), Vec::new());
        let (mut acknowledged, mut asked) = (0, 0);
        for (number, (step, choice)) in (1..).zip(steps) {
            if step == 0 || stores.is_empty() {
                stores.push(Store::new(&at("chat/a"), number, &log.tables));
            } else if step == 1 && !sent.is_empty() {
                log.apply(choice.get(&sent));
            } else {
                let index = choice.index(stores.len());
                let store = &mut stores[index];
                if !store.has_changes() {
                    set(store, APPLICATION, &(counter(store) + 1).to_string());
                    asked += 1;
                }
                let Ok((transaction, drafted)) = log.propose(store) else {
                    stores.remove(index);
                    continue;
                };
                if step > 3 && log.apply(&transaction) {
                    store.handle_committed(drafted, &log.tables, now);
                    prop_assert!(counter(store) >= acknowledged + drafted.rows as u64);
                    acknowledged = counter(store);
                }
                sent.push(transaction);
            }
        }
        let mut last = Store::new(&at("chat/a"), 0, &log.tables);
        log.commit(&mut last, now).unwrap();
        prop_assert!((acknowledged..=asked).contains(&counter(&last)));
    }
}
