//! A whole recording as an MP4 or FLV file, of which clients may request any range.
//!
//! A recording that grows has another file every few seconds, and ranges of two files do not fit together. So a request for a
//! range gets the version that its validator names. Without a validator, it gets the version of which this edge has
//! [sent](Sent) the client that many bytes. If that version is not certain, only a player gets the newest one: a player does not
//! join ranges into a file.
//!
//! A range of an uncertain version gets 428, so behind a load balancer, clients should resume with `If-Range`. If MP4 needs several
//! files, the response is 300 and lists `?file=1`, `?file=2` and so on. If MP4 can carry no track, it is 406.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use model::{StreamKey, url};
use node::budget::{CHECK_EVERY, Permit};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use recording::sessions::{Clip, Which, content_disposition, file_name, parse_time};
use recording::{EntityTag, Entry, File, Format, Reel, Sent, Timeline};
use tokio::time::Instant;
use tracing::warn;

use super::conditions::{self, Validator, Wanted, cut, wanted};
use super::responses::{OMITTED, lacking, missing, nothing, respond, set};
use crate::charge::{Price, keeping};
use crate::refusal::{refuse, short};
use crate::sender::Sender;
use crate::visits::Guest;
use edge_access::{Grant, Play};
use edge_cluster::library::{Exported, Found, Loaded, Missing};
use edge_config::limits::{FILES_BEGUN, WRITE_STALL};
use edge_config::prices;
use edge_egress as egress;

/// The headers that scripts of other web origins may read.
const EXPOSED: &str =
    "Accept-Ranges, Content-Disposition, Content-Range, ETag, Link, Selvage-Omitted";

/// Bytes of all `Link` headers. Proxies refuse long headers, and the body lists all.
const LINKS_BYTES: usize = 2_048;

const UNREADABLE: &str = "no origin has the segments of this recording";

/// Serves the files of recordings.
pub(super) struct Downloads {
    store: egress::Recordings,
    /// The files that clients have begun to download.
    begun: Cache<Client, Arc<Mutex<Sent>>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Client {
    address: IpAddr,
    /// A hash of `User-Agent`, which tells programs at one address apart. `None` stands for all of them.
    program: Option<u64>,
    stream: StreamKey,
    format: Format,
    number: usize,
    session: Option<Which>,
    clip: Option<Clip>,
}

/// A request for a file.
struct Download<'a> {
    sender: &'a Sender,
    grant: &'a Grant<Play>,
    format: Format,
    /// The value of `file` in the query: which of several files, from 1 on.
    number: Option<usize>,
    /// The values of `from` and `to`.
    clip: Option<Clip>,
    range: Option<&'a HeaderValue>,
}

impl Downloads {
    pub(super) fn new(store: egress::Recordings) -> Self {
        Self {
            store,
            begun: Cache::new(FILES_BEGUN),
        }
    }

    /// A whole recording, or a range of the file.
    pub(super) async fn file(
        &self,
        sender: &Sender,
        guest: &Arc<Guest>,
        format: Format,
    ) -> Response {
        let (Ok(mut response) | Err(mut response)) = self.serve(sender, guest, format).await;
        set(
            &mut response,
            header::ACCESS_CONTROL_EXPOSE_HEADERS,
            EXPOSED,
        );
        *response
    }

    async fn serve(
        &self,
        sender: &Sender,
        guest: &Arc<Guest>,
        format: Format,
    ) -> Result<Box<Response>, Box<Response>> {
        // Anything but a number may be meant for an authorization webhook.
        let number = url::values(sender.query(), "file").find_map(|it| it.parse().ok());
        let time =
            |name| url::values(sender.query(), name).find_map(|it| parse_time(&url::decode(it)));
        let download = Download {
            sender,
            grant: &guest.grant,
            format,
            number,
            clip: Clip::new(time("from"), time("to")),
            // Only `GET` has ranges (RFC 9110, 14.2).
            range: sender
                .headers
                .get(header::RANGE)
                .filter(|_| !sender.is_head),
        };
        let found = self.store.find_newest(download.grant).await;
        let found = sender.session().into_iter().fold(found, Found::of_session);
        if found.timeline.entries().is_empty() {
            return Err(nothing(&found).into());
        }
        let name = download.file_name(&found);
        let (found, _permits) = self.unfolded(&download, found).await?;
        let found = self.clipped(&download, found).await?;
        let exported = match self.continued(&download, &found).await? {
            Some(earlier) => earlier,
            None => {
                let newest = self.store.export(download.grant, format, &found).await;
                newest.map_err(|why| missing(why, UNREADABLE))?
            }
        };
        let index = download.choose(&exported)?;
        let permit = exported.permit(download.grant.account()).map_err(short)?;
        let response = self.send(&download, guest, &exported, index).await;
        let mut response = Price::of(prices::STREAMED_RESPONSE)
            .with(permit)
            .on(response);
        if response.status().is_success() {
            // Browsers ignore the attribute `download` of a link to another web origin.
            let is_saved = url::pairs(sender.query()).any(|(name, _)| name == "download");
            let disposition = content_disposition(&name, is_saved);
            set(&mut response, header::CONTENT_DISPOSITION, &disposition);
        }
        let lost = exported
            .lost
            .map(|(count, _)| format!("{count} lost segments"));
        let omitted = exported.export.omissions().into_iter().chain(lost);
        let omitted = omitted.chain(found.lack.map(lacking));
        if let Some(omitted) = omitted.reduce(|all, next| format!("{all}, {next}")) {
            set(&mut response, OMITTED, &omitted);
        }
        Ok(response.into())
    }

    /// The recording with the segments that the request needs.
    async fn unfolded(
        &self,
        download: &Download<'_>,
        mut found: Found,
    ) -> Result<(Found, Vec<Permit>), Box<Response>> {
        let part = download.clip.map_or(0..u64::MAX, |it| it.range());
        let (is_one, mut permits) = (Arc::ptr_eq(&found.newest, &found.timeline), Vec::new());
        let mut unfold = async |timeline: Arc<Timeline>, price| {
            let unfolded = self
                .store
                .unfold(download.grant, &timeline, part.clone(), price);
            let (timeline, permit) = unfolded.await.map_err(|why| missing(why, UNREADABLE))?;
            permits.extend(permit);
            Ok::<_, Box<Response>>(timeline)
        };
        found.newest = unfold(found.newest, prices::ANSWERED_SEGMENT).await?;
        found.timeline = match is_one {
            true => found.newest.clone(),
            false => unfold(found.timeline, 0).await?,
        };
        Ok((found, permits))
    }

    /// The part of a recording between the times that a request names.
    async fn clipped(&self, download: &Download<'_>, found: Found) -> Result<Found, Box<Response>> {
        let Some(clip) = download.clip else {
            return Ok(found);
        };
        let first = clip.first(&found.newest);
        let first = first.map_err(|why| refuse(StatusCode::BAD_REQUEST, &why))?;
        let content = match self.store.load_part(download.grant, first).await {
            Ok(content) => Some(content),
            Err(Missing::Gone) => None,
            Err(why) => return Err(missing(why, UNREADABLE).into()),
        };
        Ok(Found {
            // Without finished segments, the clip's index does not replace the one that is kept for the growing recording.
            timeline: Arc::default(),
            newest: Arc::new(clip.cut(&found.newest, content.as_deref())),
            is_growing: found.is_growing && !clip.is_within(&found.timeline),
            ..found
        })
    }

    /// The version of which a request continues a file. `None` stands for the newest.
    async fn continued(
        &self,
        download: &Download<'_>,
        found: &Found,
    ) -> Result<Option<Arc<Exported>>, Box<Response>> {
        if download.range.is_none() {
            return Ok(None);
        }
        let offset = download.offset();
        match conditions::validator(&download.sender.headers) {
            Validator::Tag(tag) => return self.earlier(download, tag, found).await,
            Validator::Foreign => return Ok(None),
            Validator::Absent if offset == 0 => return Ok(None),
            Validator::Absent => {}
        }
        let [program, address] = download.clients().map(|it| self.begun.get(&it));
        // An import or a VOD file has one version.
        let mut entries = found.newest.entries().iter();
        let may_guess = download.is_of_player() || entries.all(|it| it.segment.is_imported());
        let begun = match may_guess {
            true => program.or(address).map(|it| it.lock().tag),
            false => program.and_then(|it| it.lock().version_with(offset)),
        };
        if let Some(tag) = begun
            && let Some(earlier) = self.earlier(download, tag, found).await?
        {
            return Ok(Some(earlier));
        }
        let is_replaced = begun.is_some() && !download.is_of_player();
        if may_guess && !found.is_growing && !is_replaced {
            return Ok(None);
        }
        // Status 200 would not do: wget skips the bytes that it has, and appends the rest.
        let why = "the recording changes, and this edge does not know which version the range belongs to: \
                   send If-Range with the ETag of the first response, or download from the beginning";
        Err(refuse(StatusCode::PRECONDITION_REQUIRED, why).into())
    }

    /// The version with this tag, if the requested range of its file can still be made.
    async fn earlier(
        &self,
        download: &Download<'_>,
        tag: EntityTag,
        found: &Found,
    ) -> Result<Option<Arc<Exported>>, Box<Response>> {
        let which = (download.format, tag.version);
        let exported = match self
            .store
            .export_earlier(download.grant, which, found)
            .await
        {
            Ok(exported) => exported,
            Err(Missing::Gone) => return Ok(None),
            Err(why) => return Err(missing(why, UNREADABLE).into()),
        };
        let Ok(index) = download.choose(&exported) else {
            return Ok(None);
        };
        // An index in memory outlives segments that are deleted, replaced, or removed for their age.
        let file = &exported.export.files[index];
        let first = match download.range.map(|range| wanted(range, file.len())) {
            Some(Wanted::Part(range)) => reels(file, &range).first(),
            Some(Wanted::Whole | Wanted::Nothing) | None => None,
        };
        let exists = |reel: &Reel| {
            let (segment, mut all) = (reel.entry.segment, found.newest.entries().iter());
            all.any(|it| (it.segment.epoch, it.segment.first) == (segment.epoch, segment.first))
        };
        let is_there = first.into_iter().chain(file.reels.last()).all(exists);
        let (decisions, audience) = (&found.grouping.decisions, download.grant.audience());
        let is_withheld = |reel: &Reel| {
            let part = decisions.part_for(&reel.entry.segment, audience);
            part.and_then(|it| it.of_entry(reel.entry)) != Some(reel.entry)
        };
        let is_there = is_there && !file.reels.iter().any(is_withheld);
        Ok((exported.tags[index] == tag && is_there).then_some(exported))
    }

    /// The response with the file that has this index.
    async fn send(
        &self,
        download: &Download<'_>,
        guest: &Arc<Guest>,
        exported: &Arc<Exported>,
        index: usize,
    ) -> Response {
        let (sender, tag) = (download.sender, exported.tags[index]);
        let (text, len) = (tag.to_string(), exported.export.files[index].len());
        let kind = match download.format {
            Format::Flv => "video/x-flv",
            Format::Mp4 => "video/mp4",
        };
        let mut response = respond((kind, "no-cache"), Body::empty());
        set(&mut response, header::ETAG, &text);
        set(&mut response, header::ACCEPT_RANGES, "bytes");
        match conditions::failed(&sender.headers, &text) {
            None => {}
            Some(StatusCode::NOT_MODIFIED) => {
                *response.status_mut() = StatusCode::NOT_MODIFIED;
                response.headers_mut().remove(header::CONTENT_TYPE);
                // The router would say 0, which is wrong for this status (RFC 9110, 8.6).
                set(&mut response, header::CONTENT_LENGTH, &len.to_string());
                return response;
            }
            Some(status) => return refuse(status, "the recording has changed"),
        }
        let range = download.range;
        let range = range.filter(|_| conditions::is_range_valid(&sender.headers, &text));
        let range = match range.map(|range| wanted(range, len)) {
            None | Some(Wanted::Whole) => 0..len,
            Some(Wanted::Part(range)) => {
                *response.status_mut() = StatusCode::PARTIAL_CONTENT;
                let part = format!("bytes {}-{}/{len}", range.start, range.end - 1);
                set(&mut response, header::CONTENT_RANGE, &part);
                range
            }
            Some(Wanted::Nothing) => {
                let why = "the file ends before this";
                let mut response = refuse(StatusCode::RANGE_NOT_SATISFIABLE, why);
                set(
                    &mut response,
                    header::CONTENT_RANGE,
                    &format!("bytes */{len}"),
                );
                return response;
            }
        };
        // A refusal is possible only before the head of the response.
        let mut first = None;
        if let Some(reel) = reels(&exported.export.files[index], &range)
            .first()
            .filter(|_| !sender.is_head)
        {
            match self.store.load_part(download.grant, &reel.entry).await {
                Err(Missing::Memory(why)) => return short(why),
                loaded => first = Some(loaded),
            }
        }
        let sent = download.clients().map(|client| {
            let new = || Ok::<_, !>(Arc::new(Mutex::new(Sent::new(tag))));
            let Ok(sent) = self.begun.get_or_insert_with(&client, new);
            sent
        });
        let mut offset = range.start;
        let length = (range.end - range.start).to_string();
        set(&mut response, header::CONTENT_LENGTH, &length);
        let held = (guest.clone(), sender.request());
        // A body that is shorter than its `Content-Length` ends the connection, so the client notices.
        let parts = self.parts(
            download.grant.clone(),
            (exported.clone(), index),
            range,
            first,
        );
        let parts = parts.take_until(guest.ended()).inspect(move |part| {
            let bytes = part.as_ref().map_or(0, |it| it.len() as u64);
            held.0.grant.trace().count(bytes);
            for sent in &sent {
                sent.lock().note(tag, &(offset..offset + bytes));
            }
            offset += bytes;
            let _until_the_end = &held;
        });
        *response.body_mut() = Body::from_stream(parts);
        response
    }

    /// The bytes of a file in this range. `first` is the first segment of the range, if that is loaded.
    fn parts(
        &self,
        grant: Grant<Play>,
        (exported, index): (Arc<Exported>, usize),
        range: Range<u64>,
        mut first: Option<Result<Loaded, Missing>>,
    ) -> impl Stream<Item = Result<Bytes, io::Error>> + Send + use<> {
        let file = &exported.export.files[index];
        let head = cut(vec![file.head.clone()], 0, &range);
        let (store, count) = (self.store.clone(), reels(file, &range).len());
        let bodies = stream::iter(0..count).then(move |nth| {
            let (store, grant) = (store.clone(), grant.clone());
            let (exported, range, first) = (exported.clone(), range.clone(), first.take());
            async move {
                let file = &exported.export.files[index];
                let reel = &reels(file, &range)[nth];
                let (stream, segment) = (grant.stream(), &reel.entry.segment);
                // After an error, the client cannot take what it has for the whole file.
                let loaded = match first {
                    Some(loaded) => loaded,
                    None => load_patiently(&store, &grant, &reel.entry).await,
                };
                let Ok(content) = loaded.inspect_err(|why| grant.trace().fail((*why).into())) else {
                    return vec![Err(io::Error::other("a segment was lost"))];
                };
                let Some(body) = file.body(reel, &content) else {
                    warn!(%stream, %segment, "a download ends: a segment does not fit the file's index");
                    return vec![Err(io::Error::other("a segment does not fit"))];
                };
                if body.unforeseen > 0 {
                    warn!(%stream, %segment, frames = body.unforeseen, "the MP4 file lacks frames of an unannounced track: use `selvage record export`");
                }
                let mut parts = cut(body.parts, file.head.len() as u64 + reel.at, &range);
                if let Some(last) = parts.pop() {
                    parts.push(keeping(last, content.permit));
                }
                parts.into_iter().map(Ok).collect()
            }
        });
        let head = stream::iter(head.into_iter().map(Ok));
        head.chain(bodies.flat_map(stream::iter))
    }
}

/// Loads a segment of a download that has begun. It waits for memory, as it would for a slow origin.
async fn load_patiently(
    store: &egress::Recordings,
    grant: &Grant<Play>,
    entry: &Entry,
) -> Result<Loaded, Missing> {
    let until = Instant::now() + WRITE_STALL;
    loop {
        match store.load_part(grant, entry).await {
            Err(Missing::Memory(_)) if Instant::now() < until => {
                tokio::time::sleep(CHECK_EVERY).await;
            }
            loaded => return loaded,
        }
    }
}

/// The segments that have bytes in a range of a file.
fn reels<'a>(file: &'a File, range: &Range<u64>) -> &'a [Reel] {
    let (head, all) = (file.head.len() as u64, &file.reels[..]);
    let begun = &all[..all.partition_point(|reel| head + reel.at < range.end)];
    &begun[begun.partition_point(|reel| head + reel.at + reel.len <= range.start)..]
}

impl Download<'_> {
    /// The title and the date of the session. A file of several sessions, or of one without a title, is named after the stream.
    fn file_name(&self, found: &Found) -> String {
        let (sessions, path) = (
            found.grouping.sessions(&found.newest),
            self.grant.stream().path(),
        );
        let first = sessions.first();
        let title = first
            .and_then(|it| it.title)
            .filter(|_| sessions.len() == 1);
        let stem = file_name(title.unwrap_or(&path), first.map_or(0, |it| it.began_ms()));
        let number = self.number.map(|it| format!(" ({it})")).unwrap_or_default();
        match self.format {
            Format::Flv => format!("{stem}{number}.flv"),
            Format::Mp4 => format!("{stem}{number}.mp4"),
        }
    }

    /// Where the requested range begins.
    fn offset(&self) -> u64 {
        match self.range.map(|range| wanted(range, u64::MAX)) {
            None | Some(Wanted::Whole) => 0,
            Some(Wanted::Part(range)) => range.start,
            Some(Wanted::Nothing) => u64::MAX,
        }
    }

    /// Programs that resume a download ask for all the rest. FFmpeg, VLC and browsers do so to seek, and send one of these headers.
    fn is_of_player(&self) -> bool {
        let headers = &self.sender.headers;
        let destination = headers.get("sec-fetch-dest");
        self.range.is_some_and(|it| !it.as_bytes().ends_with(b"-"))
            || headers.contains_key("icy-metadata")
            || destination.is_some_and(|it| it == "video" || it == "audio")
    }

    /// The client as this program, and as any program at its address.
    fn clients(&self) -> [Client; 2] {
        let mut program = DefaultHasher::new();
        self.sender
            .headers
            .get(header::USER_AGENT)
            .hash(&mut program);
        [Some(program.finish()), None].map(|program| Client {
            session: self.sender.session(),
            clip: self.clip,
            address: self.sender.peer.ip(),
            program,
            stream: self.grant.stream().clone(),
            format: self.format,
            number: self.number.unwrap_or(1),
        })
    }

    /// The index of the requested file, or the response that says which files there are.
    fn choose(&self, Exported { export, .. }: &Exported) -> Result<usize, Box<Response>> {
        let (status, text, links) = match (export.files.len(), self.number) {
            (1, None) => return Ok(0),
            (count, Some(number)) if (1..=count).contains(&number) => return Ok(number - 1),
            (0, _) => {
                let flv = self.url("flv", None);
                let text = format!("{}: download {flv}", export.refusal());
                (StatusCode::NOT_ACCEPTABLE, text, vec![flv])
            }
            (count, Some(_)) => {
                let text = format!("the files of this recording have the numbers 1 to {count}");
                (StatusCode::NOT_FOUND, text, Vec::new())
            }
            (count, None) => {
                let urls = (1..=count).map(|number| self.url("mp4", Some(number)));
                let urls: Vec<String> = urls.collect();
                let text = format!(
                    "the format of a track changes, so this recording is {count} MP4 files:\n{}\nor one FLV file:\n{}",
                    urls.join("\n"),
                    self.url("flv", None)
                );
                (StatusCode::MULTIPLE_CHOICES, text, urls)
            }
        };
        let (mut response, mut len) = (refuse(status, &text), 0);
        for link in links {
            let link = format!("<{link}>; rel=\"alternate\"");
            len += link.len();
            if let Some(link) = HeaderValue::try_from(link)
                .ok()
                .filter(|_| len <= LINKS_BYTES)
            {
                response.headers_mut().append(header::LINK, link);
            }
        }
        if let Some(omitted) = export.omissions() {
            set(&mut response, OMITTED, &omitted);
        }
        Err(response.into())
    }

    /// The URL of another file of the recording, with the client's credentials.
    fn url(&self, ending: &str, number: Option<usize>) -> String {
        let is_number = |pair: &str| {
            let value = pair.strip_prefix("file=");
            value.is_some_and(|value| value.parse::<usize>().is_ok())
        };
        let number = number.map(|number| format!("file={number}"));
        let others = url::parameters(self.sender.query()).filter(|pair| !is_number(pair));
        let query: Vec<&str> = number.as_deref().into_iter().chain(others).collect();
        let (path, query) = (self.grant.stream().path(), query.join("&"));
        let (path, query) = (url::encode_path(&path), segment::suffix(&query));
        format!("/recordings/{path}.{ending}{query}")
    }
}
