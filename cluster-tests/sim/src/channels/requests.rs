//! The life of one channel: every kind of request, in an order in which each one changes something.

use bytes::Bytes;
use jobs::{Definition, Kind};
use ledger::tables::{Tables, Transaction};
use model::Secret;
use settings::channel::{Changes, ChannelName, Settings};
use settings::key::{self, Key, Named, SecretHash};
use settings::link::Link;
use settings::poster::{Poster, Slot};
use settings::request::{Change, NewSecret};
use settings::upload::{Chunk, Upload};
use settings::{Draft, record, rule};

pub(super) const NOW_MS: u64 = 1_800_000_000_000;

/// Bytes of a poster: three chunks.
const POSTER_BYTES: usize = 130 << 10;

/// The rows that are written before a request's transaction. Each byte of a poster is the poster's width.
pub(super) fn chunks(request: &Change) -> Vec<(String, Chunk)> {
    let Change::SetImage(_, Some(poster)) = request else {
        return Vec::new();
    };
    let file = Bytes::from(vec![poster.width as u8; poster.bytes]);
    poster.upload().chunks(&file).collect()
}

pub(super) fn name() -> ChannelName {
    "choir".parse().unwrap()
}

/// A key, a rule and a recording command for the channel's stream, which the new channel takes over.
pub(super) fn before_the_channel() -> Transaction {
    let empty = Tables::default();
    let mut draft = Draft::new(&empty);
    let key = Key {
        may: key::PUBLISH,
        public: name().path(),
        ..Key::default()
    };
    let name = "studio".to_owned();
    key::change(&mut draft, &key::Change::Issue(Named { name, key }), 0).unwrap();
    rule::add(
        &mut draft,
        &rule::check(definition(Kind::Pull, "door")).unwrap(),
    )
    .unwrap();
    let command = record::Command::after(None, false, 1);
    record::merge(&mut draft, &self::name().stream(), command);
    settings::finish(draft).unwrap()
}

pub(super) fn all() -> Vec<Change> {
    let secret = |byte| NewSecret {
        hash: SecretHash([byte; 32]),
        id: "1".to_owned(),
    };
    let settings = |title: &str, private| Changes {
        title: Some(title.to_owned()),
        private: Some(private),
        record: Some(private),
        ..Changes::default()
    };
    let link = |id: &str, is_preview| Change::AddLink {
        id: id.to_owned(),
        link: Link {
            is_preview,
            ..Link::default()
        },
    };
    let rule = |kind| Change::SetRule {
        definition: Box::new(definition(kind, "")),
        platform: None,
    };
    let switch = |is_on| Change::SwitchDestination {
        name: "destination".to_owned(),
        is_on,
    };
    let stage = |rehearsal, starting_soon| {
        Change::Set(Changes {
            rehearsal: Some(rehearsal),
            starting_soon: Some(starting_soon),
            ..Changes::default()
        })
    };
    vec![
        Change::Create {
            settings: settings("Rehearsal", true),
            secret: secret(1),
        },
        Change::Set(settings("Concert", false)),
        Change::NewKey {
            secret: secret(2),
            grace: 60,
        },
        poster(1),
        poster(2),
        Change::SetImage(Slot::Poster, None),
        poster(3),
        link("a", false),
        link("b", false),
        link("c", true),
        Change::RevokeLink("a".to_owned()),
        rule(Kind::Push),
        rule(Kind::Pull),
        switch(false),
        stage(true, false),
        stage(false, true),
        stage(false, false),
        switch(true),
        Change::RemoveDestination("destination".to_owned()),
        rule(Kind::Push),
        Change::RemoveRules(Kind::Pull),
        Change::Delete {
            with_recording: false,
            checked: settings("Concert", false).apply(Settings::default()),
        },
    ]
}

fn poster(number: u32) -> Change {
    let Upload { id, bytes } = Upload::new(POSTER_BYTES, NOW_MS / 1_000, number.into());
    Change::SetImage(
        Slot::Poster,
        Some(Poster {
            id,
            media_type: "image/png".to_owned(),
            bytes,
            width: number,
            height: 1,
        }),
    )
}

fn definition(kind: Kind, rule_name: &str) -> Definition {
    Definition {
        name: rule_name.to_owned(),
        kind,
        streams: name().path(),
        urls: vec![Secret::new("rtmp://example.com/live/a")],
        ..Definition::default()
    }
}
