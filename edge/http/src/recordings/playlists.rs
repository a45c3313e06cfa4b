//! The HLS playlist of a recording, of one of its sessions, or of a part of either.

use std::ops::Range;
use std::sync::{Arc, Weak};

use axum::body::HttpBody as _;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use model::{Epoch, Position, StreamKey, url};
use node::budget::{Budget, Permit, SharedPermit};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use recording::sessions::{Clip, parse_time};
use recording::{Entry, Timeline};
use segment::QUERY;

use super::responses::{OMITTED, lacking, missing, nothing, set};
use crate::charge::Price;
use crate::playlist;
use crate::refusal::{refuse, short};
use crate::sender::Sender;
use edge_access::{Grant, Play};
use edge_cluster::library::{Found, Missing, cache};
use edge_config::limits::PLAYLISTS_CACHE;
use edge_config::prices;
use edge_egress::Recordings;

/// Of a part: the value of `first` that names its first segment, and the seconds of the session before that segment.
const FIRST: HeaderName = HeaderName::from_static("selvage-first");
const OFFSET: HeaderName = HeaderName::from_static("selvage-offset");

const EXPOSED: &str = "selvage-first, selvage-offset, selvage-omitted";

const GONE: &str = "the recording no longer has this part";

pub(super) struct Playlists {
    store: Recordings,
    /// By stream and whether the recording grows. Players that do not read their responses share them.
    whole: Cache<(StreamKey, bool), Template, TemplateBytes>,
}

/// A playlist without the query of a client.
#[derive(Clone)]
struct Template {
    /// The timeline that it was made of.
    of: Weak<Timeline>,
    text: Bytes,
    in_use: Arc<SharedPermit>,
    is_growing: bool,
}

#[derive(Clone)]
struct TemplateBytes;

impl Weighter<(StreamKey, bool), Template> for TemplateBytes {
    fn weight(&self, _: &(StreamKey, bool), template: &Template) -> u64 {
        template.text.len() as u64
    }
}

impl Template {
    fn new(of: &Arc<Timeline>, listed: &Timeline, is_growing: bool) -> Self {
        Self {
            of: Arc::downgrade(of),
            text: recording::playlist(listed, is_growing, QUERY).into(),
            in_use: Arc::default(),
            is_growing,
        }
    }
}

/// The first frame of a part, as `EPOCH-NUMBER`. Unlike a time, it stays the same when older segments expire.
fn first_frame(query: &str) -> Option<Position> {
    url::values(query, "first").find_map(|it| {
        let (epoch, seq) = it.split_once('-')?;
        let (epoch, seq) = (Epoch(epoch.parse().ok()?), seq.parse().ok()?);
        Some(Position { epoch, seq })
    })
}

impl Playlists {
    pub(super) fn new(store: Recordings, budget: &Budget) -> Self {
        Self {
            store,
            whole: cache(budget, PLAYLISTS_CACHE, TemplateBytes),
        }
    }

    pub(super) async fn respond(&self, grant: &Grant<Play>, sender: &Sender) -> Response {
        let found = self.store.find(grant).await;
        let mut found = sender.session().into_iter().fold(found, Found::of_session);
        let entries = found.timeline.entries();
        if entries.is_empty() {
            return nothing(&found);
        }
        if !entries.iter().any(|it| it.segment.has_media()) {
            let why = "this recording has neither audio nor video: download it as .flv";
            return refuse(StatusCode::NOT_ACCEPTABLE, why);
        }
        // Players must not take the end of what was found for the end of the recording.
        found.is_growing |= found.lack.is_some_and(|it| it.is_at_end);
        let query = sender.query();
        let time = |name| url::values(query, name).find_map(|it| parse_time(&url::decode(it)));
        let made = match (first_frame(query), Clip::new(time("from"), time("to"))) {
            (None, None) => self.whole(grant, sender, &found).await.map(|it| (it, None)),
            (first, clip) => {
                if let Some(Err(why)) = clip.map(|it| it.first(&found.timeline)) {
                    return refuse(StatusCode::BAD_REQUEST, &why);
                }
                let range = clip.map_or(0..u64::MAX, |it| it.range());
                self.part(grant, &found, first, range).await
            }
        };
        let (template, first) = match made {
            Ok(made) => made,
            Err(why) => return missing(why, GONE),
        };
        let bytes = template.text.len() as u64;
        let permit = match template.in_use.take(grant.account(), bytes) {
            Ok(permit) => permit,
            Err(why) => return short(why),
        };
        let cached = match template.is_growing || found.lack.is_some() {
            true => "max-age=1",
            false => "max-age=60",
        };
        let suffix = segment::suffix(query);
        let mut response = playlist::respond(template.text, suffix, cached, &sender.headers);
        if let Some(first) = first {
            let (seconds, millis) = (first.position_ms / 1_000, first.position_ms % 1_000);
            set(
                &mut response,
                FIRST,
                &format!("{}-{}", first.segment.epoch.0, first.from),
            );
            set(&mut response, OFFSET, &format!("{seconds}.{millis:03}"));
        }
        if let Some(lack) = found.lack {
            set(&mut response, OMITTED, &lacking(lack));
        }
        set(
            &mut response,
            header::ACCESS_CONTROL_EXPOSE_HEADERS,
            EXPOSED,
        );
        let own = response.body().size_hint().exact();
        Price::of(own.unwrap_or(prices::STREAMED_RESPONSE))
            .with(permit)
            .on(response)
    }

    async fn whole(
        &self,
        grant: &Grant<Play>,
        sender: &Sender,
        found: &Found,
    ) -> Result<Template, Missing> {
        let (key, of) = (
            (grant.stream().clone(), found.is_growing),
            Arc::downgrade(&found.timeline),
        );
        if let Some(known) = self.whole.get(&key).filter(|it| it.of.ptr_eq(&of)) {
            return Ok(known);
        }
        let unfolded = self.store.unfold(
            grant,
            &found.timeline,
            0..u64::MAX,
            prices::ANSWERED_SEGMENT,
        );
        let (listed, _permit) = unfolded.await?;
        let template = Template::new(&found.timeline, &listed, found.is_growing);
        // The timeline of a session is made for each request.
        if sender.session().is_none() && !grant.is_operator() {
            // No request can match a playlist whose timeline is gone.
            self.whole.retain(|_, it| it.of.strong_count() > 0);
            self.whole.insert(key, template.clone());
        }
        Ok(template)
    }

    /// `range` counts from the segment with the `first` frame, or else from the beginning. Also returns the part's first entry.
    async fn part(
        &self,
        grant: &Grant<Play>,
        found: &Found,
        first: Option<Position>,
        range: Range<u64>,
    ) -> Result<(Template, Option<Entry>), Missing> {
        let mut start_ms = 0;
        if let Some(first) = first {
            let has_frame = |it: &&Entry| {
                it.segment.epoch == first.epoch && (it.from..it.segment.next).contains(&first.seq)
            };
            let entry = found.timeline.entries().iter().rfind(has_frame);
            let entry = entry.ok_or(Missing::Gone)?;
            let part = entry.position_ms..entry.position_ms + 1;
            let (timeline, _permit) = self.unfold(grant, found, part).await?;
            let entry = timeline.entries().iter().rfind(has_frame);
            start_ms = entry.ok_or(Missing::Gone)?.position_ms;
        }
        let range = range.start.saturating_add(start_ms)..range.end.saturating_add(start_ms);
        if range.is_empty() || range.start >= found.timeline.duration_ms() {
            return Err(Missing::Gone);
        }
        let (timeline, _permit) = self.unfold(grant, found, range.clone()).await?;
        let is_growing = found.is_growing && timeline.duration_ms() <= range.end;
        let first = timeline.entries().get(timeline.find(range.start)).copied();
        Ok((
            Template::new(&timeline, &timeline.part(&range), is_growing),
            first,
        ))
    }

    async fn unfold(
        &self,
        grant: &Grant<Play>,
        found: &Found,
        part: Range<u64>,
    ) -> Result<(Arc<Timeline>, Option<Permit>), Missing> {
        self.store
            .unfold(grant, &found.timeline, part, prices::ANSWERED_SEGMENT)
            .await
    }
}
