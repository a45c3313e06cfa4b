//! The console: a page at `/` that shows what is live in the whole cluster.
//!
//! It shows a visitor the streams that the visitor may play, and no others. Neither the webhook nor a script is
//! asked, since that would be once for each stream, so the streams that they decide are left out.

mod cluster;
mod trials;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use bytes::Bytes;
use model::{Class, Kind, StreamKey, VhostName};
use node::origins::OriginList;
use serde_json::{Value, json};

use self::cluster::{Live, Observer};
pub use self::trials::Trials;
use super::charge::Price;
use super::refusal::{refuse, short};
use super::sender::{Sender, Senders};
use edge_access::Gate;
use edge_egress::reader::{Next, Reader, Readers};

/// See the [module](self). Clones are the same.
#[derive(Clone)]
pub struct Console(Arc<Inner>);

struct Inner {
    id: String,
    observer: Observer,
    gate: Gate,
    readers: Readers,
    trials: OnceLock<Trials>,
}

/// How long a picture may take. A stream with key frames has one at once.
const PICTURE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a browser shows a picture before it asks for the next one.
const PICTURE_CACHED: &str = "private, max-age=4";

impl Console {
    pub fn new(id: &str, origins: OriginList, gate: &Gate, readers: &Readers) -> Self {
        Self(Arc::new(Inner {
            id: id.to_owned(),
            observer: Observer::new(origins),
            gate: gate.clone(),
            readers: readers.clone(),
            trials: OnceLock::new(),
        }))
    }

    /// Lets visitors try what happens when an origin fails.
    pub fn set_trials(&self, trials: Trials) {
        // This is called once.
        let _ = self.0.trials.set(trials);
    }

    /// What the page asks for.
    pub(super) fn routes(&self) -> Router<Senders> {
        let (cluster, pictures) = (self.clone(), self.clone());
        let show = async move |sender: Sender| cluster.show(&sender).await;
        let picture = async move |sender: Sender, Path(path): Path<String>| {
            pictures.picture(&sender, &path).await
        };
        let router = Router::new()
            .route("/selvage/cluster", get(show))
            .route("/selvage/pictures/{*path}", get(picture));
        match self.0.trials.get() {
            Some(trials) => router.merge(trials.routes()),
            None => router,
        }
    }

    /// The cluster as JSON.
    async fn show(&self, sender: &Sender) -> Response {
        let seen = self.0.observer.look().await;
        let grants = self
            .0
            .gate
            .playable(sender.caller(sender.query()), seen.streams.keys());
        let streams = grants
            .iter()
            .filter_map(|grant| seen.streams.get_key_value(grant.stream()));
        let origins = seen
            .origins
            .iter()
            .map(|it| json!({"name": it.name, "role": it.role, "answers": it.answers}));
        let edges = seen.edges.iter().map(|(name, load)| {
            json!({
                "name": name,
                "connections": load.connections,
                "viewers": load.viewers,
                "published": load.published,
            })
        });
        let text = json!({
            "edge": self.0.id,
            "origins": origins.collect::<Vec<_>>(),
            "edges": edges.collect::<Vec<_>>(),
            "streams": streams.map(|(key, live)| describe(key, live)).collect::<Vec<_>>(),
            "trials": self.0.trials.get().map(Trials::describe),
        });
        let headers = [
            (header::CONTENT_TYPE, "application/json"),
            (header::CACHE_CONTROL, "no-store"),
        ];
        (headers, text.to_string()).into_response()
    }

    /// The newest key frame of a stream, as a file that browsers show.
    async fn picture(&self, sender: &Sender, path: &str) -> Response {
        let key = StreamKey::at_path(VhostName::default_vhost(), path);
        let Ok(key) = key else {
            return refuse(StatusCode::NOT_FOUND, "this is no name of a stream");
        };
        let Some(grant) = sender.allowed(&self.0.gate, &key) else {
            return refuse(StatusCode::FORBIDDEN, "you may not play this stream");
        };
        let reader = match self.0.readers.watch(&grant) {
            Ok(reader) => reader,
            Err(why) => return short(why),
        };
        let picture = tokio::time::timeout(PICTURE_TIMEOUT, Self::newest(reader)).await;
        let Some(segments) = picture.ok().flatten() else {
            return refuse(StatusCode::NOT_FOUND, "the stream has no picture now");
        };
        let headers = [
            (header::CONTENT_TYPE, "video/mp4"),
            (header::CACHE_CONTROL, PICTURE_CACHED),
        ];
        let price = Price::of(segments.iter().map(|it| it.len() as u64).sum());
        let segments = segments.into_iter().map(Ok::<_, !>);
        let body = Body::from_stream(futures_util::stream::iter(segments));
        price.on((headers, body).into_response())
    }

    async fn newest(mut reader: Reader) -> Option<Vec<Bytes>> {
        let mut configs = Vec::new();
        loop {
            let Next::Frame { frame, .. } = reader.next().await else {
                continue;
            };
            match frame.class {
                Class::Key if frame.kind == Kind::Video => {
                    return segment::picture(&configs, &frame);
                }
                Class::Config => {
                    // The newer one of a track applies.
                    configs
                        .retain(|it: &model::Frame| (it.kind, it.slot) != (frame.kind, frame.slot));
                    configs.push(frame);
                }
                Class::Clear
                | Class::Cut
                | Class::Key
                | Class::Delta
                | Class::Audio
                | Class::Data => {}
            }
        }
    }
}

fn describe(key: &StreamKey, live: &Live) -> Value {
    let codecs: Vec<String> = live.codecs.iter().map(ToString::to_string).collect();
    let uncarried = live.codecs.iter().filter(|it| !segment::is_carried(**it));
    let uncarried: Vec<String> = uncarried.copied().map(flv::codec_name).collect();
    json!({
        "name": key.path(),
        "edge": live.edge,
        "origin": live.origin,
        "viewers": live.viewers,
        "codecs": codecs,
        "not_in_hls": uncarried,
        "bitrate": live.bitrate,
    })
}
