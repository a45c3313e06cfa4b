//! What operators do with recordings.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use fabric::pieces;
use fabric::v1::piece_query::Purpose;
use fabric::v1::{
    RecordingNamesQuery, RecordingOrder, RecordingOrders, RecordingQuery, RecordingSummary,
};
use futures_util::future::{join_all, select_ok};
use model::{StreamKey, VhostName};
use node::admin::{NotFollowed, RecordingAnswer, RecordingCommand};
use recording::limits::FILE_BYTES_MAX;
use recording::{Content, Piece};
use serde_json::json;
use tonic::{Code, Status};

use super::{Client, Library, Missing};

/// How long origins may take to name all recordings: an object store lists a thousand pieces at a time.
const LIST_PATIENCE: Duration = Duration::from_secs(30);

/// How often an order is given again because of a newer one.
const ORDER_ATTEMPTS: usize = 3;

/// How long an origin may take for what needs the log.
const LOG_TIMEOUT: Duration = Duration::from_secs(10);

/// After this the next origin is asked for the catalog, too.
const NEXT_AFTER: Duration = Duration::from_millis(200);

/// Listed recordings: about 10 MB of JSON.
const LISTED_MAX: usize = 100_000;

impl Library {
    /// Carries out a command.
    pub(crate) async fn follow(
        &self,
        command: RecordingCommand,
    ) -> Result<RecordingAnswer, NotFollowed> {
        let library = self.clone();
        let answer = match command {
            RecordingCommand::Read { path } => {
                let read = self.run(async move { library.read(&path).await }).await;
                return read.unwrap_or_else(|| Err(ends()));
            }
            RecordingCommand::List => self.run(async move { library.list().await }).await,
            RecordingCommand::Store { path, file } => {
                self.run(async move { library.store(&path, file).await })
                    .await
            }
            RecordingCommand::Order { stream, record } => {
                let key = StreamKey::at_path(VhostName::default_vhost(), &stream);
                let key = key.map_err(|error| NotFollowed::Wrong(error.to_string()))?;
                self.run(async move { library.order(key, record).await })
                    .await
            }
            RecordingCommand::Delete { stream } => {
                let key = StreamKey::at_path(VhostName::default_vhost(), &stream);
                let key = key.map_err(|error| NotFollowed::Wrong(error.to_string()))?;
                self.run(async move { library.delete(&key).await }).await
            }
        };
        answer
            .unwrap_or_else(|| Err(ends()))
            .map(RecordingAnswer::Text)
    }

    /// The names of the parts of a recording, or the file of a part.
    async fn read(&self, path: &str) -> Result<RecordingAnswer, NotFollowed> {
        let part = path.rsplit_once('/');
        let part = part.and_then(|(stream, name)| Some((stream, name.parse::<Piece>().ok()?)));
        let stream = part.map_or(path, |(stream, _)| stream);
        let key = StreamKey::at_path(VhostName::default_vhost(), stream);
        let key = key.map_err(|error| NotFollowed::Wrong(error.to_string()))?;
        if let Some((_, piece)) = part {
            let whole = |file: BytesMut| {
                let file = file.freeze();
                Content::read(&piece, BytesMut::from(&file[..])).map(|_| file)
            };
            let file = self.fetch(&key, &piece, whole).await;
            return file
                .map(RecordingAnswer::Part)
                .map_err(|missing| match missing {
                    Missing::Gone => NotFollowed::Unknown("no origin has this part".into()),
                    Missing::Origin | Missing::Store => incomplete(),
                });
        }
        let listing = self.ask_all(&key, None, true, false).await;
        if !listing.is_complete && listing.is_short {
            return Err(incomplete());
        }
        let found = listing.found;
        let entries = found.timeline.entries();
        if entries.is_empty() {
            return Err(nothing());
        }
        let parts: Vec<_> = entries
            .iter()
            .map(|entry| entry.piece.to_string())
            .collect();
        let text = json!({ "parts": parts, "recording": found.is_growing });
        Ok(RecordingAnswer::Text(format!("{text}\n")))
    }

    async fn list(&self) -> Result<String, NotFollowed> {
        let asked = self
            .all_origins()
            .into_iter()
            .zip(0..)
            .map(|(origin, nth)| {
                node::task::boxed(async move {
                    tokio::time::sleep(NEXT_AFTER * nth).await;
                    let all = tokio::time::timeout(LOG_TIMEOUT, summaries(origin)).await;
                    all.ok().and_then(Result::ok).ok_or(())
                })
            });
        let asked: Vec<_> = asked.collect();
        let listed = match asked.is_empty() {
            true => None,
            false => select_ok(asked).await.ok().map(|(all, _)| all),
        };
        let all = match listed {
            Some(all) => all,
            None => self.list_stores().await?,
        };
        let recordings = all.iter().take(LISTED_MAX).map(api::recordings::summary);
        let mut list = json!({ "recordings": recordings.collect::<Vec<_>>() });
        if all.len() > LISTED_MAX {
            list["left_out"] = (all.len() - LISTED_MAX).into();
        }
        Ok(format!("{list}\n"))
    }

    /// Without a complete catalog, every origin is asked about every recording.
    async fn list_stores(&self) -> Result<Vec<RecordingSummary>, NotFollowed> {
        let all = self.everywhere(LIST_PATIENCE, names).await?;
        let mut keys: Vec<StreamKey> = all.into_iter().flatten().collect();
        keys.sort();
        keys.dedup();
        let mut recordings = Vec::new();
        for key in keys {
            let found = self.ask_all(&key, None, true, false).await.found;
            let first = found.timeline.entries().first();
            recordings.extend(first.map(|first| RecordingSummary {
                stream: key.path(),
                began_ms: first.piece.wall_ms,
                duration_ms: found.timeline.duration_ms(),
                bytes: found.timeline.bytes(),
                recording: found.is_recorded,
            }));
        }
        Ok(recordings)
    }

    /// Stores a piece at as many origins as keep those that they make.
    async fn store(&self, path: &str, file: Bytes) -> Result<String, NotFollowed> {
        let invalid = || {
            let expected = "expected the path of a stream, and the name and the file of a part";
            NotFollowed::Wrong(expected.into())
        };
        let (stream, name) = path.rsplit_once('/').ok_or_else(invalid)?;
        let key = StreamKey::at_path(VhostName::default_vhost(), stream);
        let key = key.map_err(|error| NotFollowed::Wrong(error.to_string()))?;
        let piece: Piece = name.parse().map_err(|_| invalid())?;
        if piece.bytes > FILE_BYTES_MAX || Content::read(&piece, BytesMut::from(&file[..])).is_err()
        {
            return Err(invalid());
        }
        let store = |mut origin: Client| {
            let (name, data) = (piece.to_string(), std::slice::from_ref(&file));
            let messages = pieces::store(&key, name, data, Purpose::Unspecified);
            async move { origin.store(futures_util::stream::iter(messages)).await }
        };
        match pieces::store_copies(self.origins(&key), super::PIECE_TIMEOUT, store).await {
            Ok(copies) => Ok(format!("{}\n", json!({ "copies": copies }))),
            Err(why) => Err(NotFollowed::Late(format!(
                "it was not stored: {}",
                why.message()
            ))),
        }
    }

    /// Records a stream from now on, or no longer. The answer says whether it is published, and recorded now.
    async fn order(&self, key: StreamKey, record: bool) -> Result<String, NotFollowed> {
        let mut order = RecordingOrder {
            key: Some((&key).into()),
            record,
            at_ms: node::clock::now_ms(),
        };
        let mut why = String::from("there is no origin");
        for _ in 0..ORDER_ATTEMPTS {
            let asked = self.all_origins().into_iter().map(|mut origin| {
                let orders = vec![order.clone()];
                let told = async move { origin.order(RecordingOrders { orders }).await };
                tokio::time::timeout(super::PATIENCE, told)
            });
            let mut known = Vec::new();
            for answer in join_all(asked).await {
                match answer {
                    Ok(Ok(all)) => {
                        let all = all.into_inner().orders.into_iter();
                        known.extend(all.filter(|it| it.key == order.key));
                    }
                    Ok(Err(status)) if status.code() == Code::Unimplemented => {
                        "the origins are of an earlier release".clone_into(&mut why);
                    }
                    Ok(Err(status)) => status.message().clone_into(&mut why),
                    Err(_) => "an origin takes too long".clone_into(&mut why),
                }
            }
            let newest = known.into_iter().max_by_key(|it| (it.at_ms, it.record));
            let Some(newest) = newest else { break };
            if newest == order {
                let found = self.ask_all(&key, None, true, false).await.found;
                let answer = json!({ "live": found.is_live, "recording": found.is_recorded });
                return Ok(format!("{answer}\n"));
            }
            // Another edge has given it, whose clock is ahead.
            order.at_ms = newest.at_ms + 1;
        }
        Err(NotFollowed::Late(format!("no origin follows: {why}")))
    }

    async fn delete(&self, key: &StreamKey) -> Result<String, NotFollowed> {
        // An origin that is paused would carry out the request when it wakes, and delete a later recording.
        let removed = match self.ask_all(key, None, true, false).await.keeper {
            Some(origin) => match tokio::time::timeout(LOG_TIMEOUT, delete(origin, key)).await {
                Ok(Ok(pieces)) => vec![pieces],
                Ok(Err(why)) => return Err(NotFollowed::Late(why.message().to_owned())),
                Err(_) => {
                    return Err(NotFollowed::Late(
                        "the origins take too long: try again".into(),
                    ));
                }
            },
            None => {
                self.everywhere(super::PATIENCE, |origin| delete(origin, key))
                    .await?
            }
        };
        super::lock(&self.0.known).remove(key);
        // Whoever knows the address of a segment must not get it from here any more.
        self.0.pieces.forget(key);
        match removed.iter().sum::<u64>() {
            0 => Err(nothing()),
            pieces => Ok(format!("{}\n", json!({ "pieces": pieces }))),
        }
    }

    /// Asks all origins.
    async fn everywhere<T, A: Future<Output = Result<T, Status>>>(
        &self,
        patience: Duration,
        ask: impl Fn(Client) -> A,
    ) -> Result<Vec<T>, NotFollowed> {
        let asked = self.all_origins().into_iter().map(|origin| {
            let answer = ask(origin);
            async move { tokio::time::timeout(patience, answer).await }
        });
        let mut answers = Vec::new();
        for answer in join_all(asked).await {
            match answer {
                Ok(Ok(answer)) => answers.push(answer),
                Ok(Err(status)) if status.code() == Code::Unimplemented => {}
                Ok(Err(_)) | Err(_) => return Err(incomplete()),
            }
        }
        Ok(answers)
    }
}

fn ends() -> NotFollowed {
    NotFollowed::Late("this edge ends".into())
}

fn incomplete() -> NotFollowed {
    let why = "an origin or the object store does not answer, and may have a segment: try again";
    NotFollowed::Late(why.into())
}

async fn summaries(mut origin: Client) -> Result<Vec<RecordingSummary>, Status> {
    let mut messages = origin.summaries(RecordingNamesQuery {}).await?.into_inner();
    let mut all = Vec::new();
    while let Some(message) = messages.message().await? {
        all.extend(message.recordings);
    }
    Ok(all)
}

fn nothing() -> NotFollowed {
    NotFollowed::Unknown("nothing is recorded of it".into())
}

async fn names(mut origin: Client) -> Result<Vec<StreamKey>, Status> {
    let mut messages = origin.names(RecordingNamesQuery {}).await?.into_inner();
    let mut keys = Vec::new();
    while let Some(message) = messages.message().await? {
        let keys_in = message.keys.into_iter();
        keys.extend(keys_in.filter_map(|key| StreamKey::try_from(key).ok()));
    }
    Ok(keys)
}

async fn delete(mut origin: Client, key: &StreamKey) -> Result<u64, Status> {
    let query = RecordingQuery {
        key: Some(key.into()),
        ..RecordingQuery::default()
    };
    Ok(origin.delete(query).await?.into_inner().pieces)
}
