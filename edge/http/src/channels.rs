//! What viewers are shown of a channel: `GET /selvage/channel/live/NAME` has its texts, and `/selvage/poster/live/NAME` its poster.
//! Both need the right to play the stream.

use std::sync::Arc;

use access::channel::ChannelName;
use access::gate::Channel;
use api::channels::{Poster, Texts};
use axum::Router;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use model::{StreamKey, VhostName, url};
use serde_json::json;

use super::Web;
use super::refusal::refuse;
use super::sender::{Sender, Senders};
use super::sharing::{preflight, share};
use super::visits::Visits;
use edge_access::{Gate, Grant, Play};
use edge_cluster::cards::Cards;

/// A poster that is opened as a document loads nothing and runs nothing, and has no web origin.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; sandbox";

/// Serves the texts and posters of channels to viewers. Clones share their state.
#[derive(Clone)]
pub struct ChannelPages {
    gate: Gate,
    cards: Arc<Cards>,
}

/// A channel, for a viewer who may play it.
pub(super) struct Card {
    pub(super) name: ChannelName,
    pub(super) is_private: bool,
    pub(super) is_low_latency: bool,
    pub(super) texts: Texts,
    pub(super) poster: Option<Poster>,
}

#[derive(Clone, Copy)]
enum Part {
    Texts,
    Poster,
}

pub(super) fn routes(web: &Web) -> Router<Senders> {
    let route = |part: Part| {
        let (pages, visits) = (web.channels.clone(), web.visits.clone());
        let serve = async move |sender: Sender, Path(path): Path<String>| {
            let response = Box::pin(pages.serve(&visits, &sender, &path, part)).await;
            response.unwrap_or_else(|refusal| *refusal)
        };
        get(serve).options(preflight)
    };
    Router::new()
        .route("/selvage/channel/{*path}", route(Part::Texts))
        .route("/selvage/poster/{*path}", route(Part::Poster))
}

impl ChannelPages {
    pub fn new(gate: Gate, cards: Cards) -> Self {
        let cards = Arc::new(cards);
        Self { gate, cards }
    }

    /// The channel of a stream, for its page. This asks neither the webhook nor a script, and takes no quota slot. `None` if there is
    /// no channel, the request may not play it, or no origin answers in time.
    pub(super) async fn card_for(&self, sender: &Sender, stream: &StreamKey) -> Option<Card> {
        let stream = access::spelling::canonical(stream.clone());
        if self.gate.channel(&stream) == Channel::Absent {
            return None;
        }
        self.card(&sender.allowed(&self.gate, &stream)?).await.ok()
    }

    async fn card(&self, grant: &Grant<Play>) -> Result<Card, Box<Response>> {
        let (name, revision, is_private) = match self.gate.channel(grant.stream()) {
            Channel::Absent => return Err(no_channel()),
            Channel::Unknown => return Err(unavailable()),
            Channel::Known {
                name,
                revision,
                is_private,
            } => (name, revision, is_private),
        };
        let card = self
            .cards
            .card(&name, revision)
            .await
            .ok_or_else(unavailable)?;
        // The channel may have become private during the fetch, and the texts may be newer than that.
        let is_revoked = grant.watch().review(&self.gate).is_err();
        if is_revoked {
            return Err(unavailable());
        }
        Ok(Card {
            name,
            is_private,
            is_low_latency: card.low_latency,
            texts: card.texts,
            poster: card.poster,
        })
    }

    async fn serve(
        &self,
        visits: &Visits,
        sender: &Sender,
        path: &str,
        part: Part,
    ) -> Result<Response, Box<Response>> {
        let stream = StreamKey::at_path(VhostName::default_vhost(), path);
        let stream = access::spelling::canonical(stream.map_err(|_| no_channel())?);
        if self.gate.channel(&stream) == Channel::Absent {
            return Err(no_channel());
        }
        let grant = visits.admit_page(sender, stream, "channel").await?;
        let card = self.card(&grant).await?;
        let response = match part {
            Part::Texts => texts(&card),
            Part::Poster => self.poster(&card, sender).await?,
        };
        Ok(share(response, &grant, sender))
    }

    async fn poster(&self, card: &Card, sender: &Sender) -> Result<Response, Box<Response>> {
        let missing = || Box::new(refuse(StatusCode::NOT_FOUND, "this channel has no poster"));
        let poster = card.poster.as_ref().ok_or_else(missing)?;
        let file = self.cards.poster(&card.name, poster).await;
        // The cache lifetime is short, because the channel may become private.
        let cached = match url::values(sender.query(), "v").any(|it| it == poster.id) {
            true => "max-age=60",
            false => "no-cache",
        };
        let headers = [
            (header::CONTENT_TYPE, poster.media_type()),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::CACHE_CONTROL, cached),
        ];
        Ok((headers, file.ok_or_else(unavailable)?).into_response())
    }
}

fn texts(card: &Card) -> Response {
    let mut shown = json!(card.texts);
    shown["name"] = card.name.as_str().into();
    shown["private"] = card.is_private.into();
    shown["poster"] = json!(card.poster);
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, format!("{shown}\n")).into_response()
}

fn no_channel() -> Box<Response> {
    refuse(StatusCode::NOT_FOUND, "this stream has no channel").into()
}

fn unavailable() -> Box<Response> {
    let why = "this server does not know the channel yet; try again";
    refuse(StatusCode::SERVICE_UNAVAILABLE, why).into()
}
