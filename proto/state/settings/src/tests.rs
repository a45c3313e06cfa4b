//! The functions of this crate on a real ledger.

mod changes;
mod chats;
mod closures;
mod events;
mod following;
mod migration;
mod outlets;
mod shows;
mod stages;
mod withdrawals;

use jobs::{Definition, Kind};
use ledger::tables::Outcome;
use ledger::{Command, Effect, Ledger};
use model::{LogIndex, Secret};

use crate::channel::{Changes, Channel, ChannelName};
use crate::key::{self, Key, Named, SecretHash};
use crate::request::{self, Change, Changed, NewSecret};
use crate::{Draft, Refusal, Tables, rule};

/// Seconds since 1970.
const NOW: u64 = 1_800_000_000;

#[derive(Clone, Default)]
struct Log(Ledger);

impl Log {
    fn migrated() -> Self {
        let mut log = Self::default();
        log.migrate(usize::MAX);
        log
    }

    /// Commits the first steps of the migration.
    fn migrate(&mut self, steps: usize) {
        let all = crate::migration::steps(&self.0.freeze()).unwrap();
        for step in all.into_iter().take(steps) {
            assert_eq!(self.commit(step), Outcome::Done);
        }
    }

    fn apply(&mut self, command: &Command) -> Vec<Effect> {
        let command = Command::decode(&command.encode()).unwrap();
        self.0
            .apply(LogIndex(self.0.applied().0 + 1), &command)
            .effects
    }

    fn commit(&mut self, transaction: ledger::tables::Transaction) -> Outcome {
        let number = self.0.applied().0;
        match self.apply(&Command::Transaction(transaction.numbered(number)))[..] {
            [Effect::Tables(ledger::tables::Effect::Transacted { outcome, .. })] => outcome,
            _ => unreachable!(),
        }
    }

    fn transact<T>(
        &mut self,
        plan: impl FnOnce(&mut Draft<'_>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut draft = Draft::new(self.tables());
        let planned = plan(&mut draft)?;
        assert_eq!(self.commit(crate::finish(draft)?), Outcome::Done);
        Ok(planned)
    }

    fn tables(&self) -> &Tables {
        self.0.tables()
    }

    fn change(&mut self, channel: &str, change: &Change) -> Result<Changed, Refusal> {
        self.transact(|it| request::change(it, &name(channel), change, NOW * 1_000))
    }

    fn create(&mut self, channel: &str, private: bool) -> Changed {
        self.change(channel, &creation(channel, private)).unwrap()
    }

    fn delete(&mut self, channel: &str) {
        let checked = self.row(channel).settings;
        self.change(channel, &deletion(checked)).unwrap();
    }

    fn row(&self, channel: &str) -> Channel {
        self.tables().get(channel).row.unwrap()
    }

    fn issue(&mut self, name: &str, public: &str) -> Result<(), Refusal> {
        self.transact(|it| key::change(it, &issue(name, public), NOW))
    }

    fn add_rule(&mut self, definition: Definition) {
        let rule = rule::check(definition).unwrap();
        self.transact(|it| rule::add(it, &rule)).unwrap();
    }
}

fn name(channel: &str) -> ChannelName {
    channel.parse().unwrap()
}

fn hash(secret: &str) -> SecretHash {
    SecretHash(access::issued::hash(secret))
}

/// The stream key's secret is the channel's name.
fn creation(channel: &str, private: bool) -> Change {
    Change::Create {
        settings: Changes {
            private: Some(private),
            ..Changes::default()
        },
        secret: NewSecret {
            hash: hash(channel),
            id: "1f".to_owned(),
        },
    }
}

const fn deletion(checked: crate::channel::Settings) -> Change {
    Change::Delete {
        checked,
        with_recording: false,
    }
}

/// The key's secret is its name.
fn issue(name: &str, public: &str) -> key::Change {
    let key = Key {
        hash: hash(name),
        may: key::PUBLISH,
        public: public.to_owned(),
        issued: NOW,
        ..Key::default()
    };
    let name = name.to_owned();
    key::Change::Issue(Named { name, key })
}

fn push(name: &str, streams: &str, key: &str) -> Definition {
    Definition {
        name: name.to_owned(),
        kind: Kind::Push,
        streams: streams.to_owned(),
        urls: vec![Secret::new("rtmp://example.com/live")],
        key: Secret::new(key),
        ..Definition::default()
    }
}

fn key_names(tables: &Tables) -> Vec<String> {
    key::all(tables).into_iter().map(|it| it.name).collect()
}

/// The name and the stream of each rule, with a mark if the rule is paused.
fn rules(tables: &Tables) -> Vec<String> {
    let line = |rule::Stored { rule, is_paused }| {
        let paused = if is_paused { " paused" } else { "" };
        format!(
            "{} {}{paused}",
            rule.about.name,
            rule.about.streams.as_str()
        )
    };
    rule::all(tables).into_iter().map(line).collect()
}
