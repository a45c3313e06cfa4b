//! Live streams at the HTTP port: `GET /live/a.flv` responds with the stream `live/a` in the format `flv`.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::extract::{Extension, Path};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, abortable};
use futures_util::{Stream, StreamExt as _};
use model::{StreamKey, VhostName};
use node::task::Boxed;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::charge::{Exchange, Head, Price, charge};
use super::connection::{Bypass, Chunks};
use super::refusal::{absent, full, short};
use super::sender::Sender;
use super::sharing::{preflight, share};
use super::visits::Wanted;
use super::{FORMATS, Web, hls, page, passes, recordings, rtmpt, status, tracks, watch, webrtc};
use edge_config::prices;
use edge_egress::Reader;
use edge_transport::{Charge, web_socket};

/// A format of live streams.
pub(super) struct Format {
    /// What its paths end with, without the dot.
    pub(super) extension: &'static str,
    /// `Content-Type` of the response.
    pub(super) content_type: &'static str,
    /// Encodes what a reader finds. The response ends when the returned stream ends, and the reader is dropped when the client
    /// disconnects. Send `onMetaData` with time 0, because players built on FFmpeg take it for subtitles otherwise. Yield payloads
    /// without copying them.
    pub(super) encode: fn(Reader) -> BoxStream<'static, Bytes>,
    /// Writes the same to a socket, which costs less.
    pub(super) write: Option<fn(Reader, Chunks) -> BoxFuture<'static, ()>>,
}

/// How long a client waits for the first frame of a stream.
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(10);

/// The first segments of paths that other routes than those of live streams may match. A new route needs a fixed first segment,
/// because all other paths belong to the formats of live streams.
const RESERVED: [&str; 6] = ["selvage", "recordings", "open", "send", "idle", "close"];

/// What a port for clients answers. Clones are the same.
#[derive(Clone, derive_more::Debug)]
#[debug("{:?}", self.router)]
pub struct Routes {
    pub router: Router,
    streams: Arc<Streams>,
}

impl Routes {
    /// Answers a request for a file of HLS as the router would, if its path needs no decoding.
    pub(super) fn shortcut(
        &self,
        request: &mut Parts,
        peer: SocketAddr,
        bypass: Option<&Bypass>,
        connection: &Arc<Charge>,
    ) -> Option<Boxed<'static, Response>> {
        let path = request.uri.path().strip_prefix('/')?;
        if path.contains('%') || RESERVED.contains(&path.split_once('/')?.0) {
            return None;
        }
        let (key, folder, file) = hls::parse(path, self.streams.web.segments.jobs())?;
        let file_at = request.uri.path().len() - file.len();
        let head = Head {
            socket: peer,
            version: request.version,
            uri: &request.uri,
            headers: &request.headers,
            is_tunnel: false,
        };
        let exchange = match Exchange::begin(&self.streams.web.senders, &head, Some(connection)) {
            Ok(exchange) => exchange,
            Err(refusal) => return Some(Box::pin(std::future::ready(*refusal))),
        };
        let (uri, headers) = (
            std::mem::take(&mut request.uri),
            std::mem::take(&mut request.headers),
        );
        let (streams, bypass) = (self.streams.clone(), bypass.cloned());
        Some(Box::pin(async move {
            let web = &streams.web;
            let sender = match web.senders.identify(peer, (uri, headers), false) {
                Ok(sender) => sender,
                Err(refusal) => return *refusal,
            };
            let file = &sender.path()[file_at..];
            exchange
                .respond(hls::serve(web, (&sender, bypass.as_ref()), key, (&folder, file)).await)
        }))
    }
}

/// The pages, and the paths of all live streams that the access rules allow to play. At most `responses_max` clients
/// receive streams over HTTP-FLV at a time.
pub fn routes(web: &Web, responses_max: usize) -> Routes {
    routes_of(FORMATS, web, responses_max)
}

fn routes_of(formats: &'static [Format], web: &Web, responses_max: usize) -> Routes {
    let streams = Arc::new(Streams {
        web: web.clone(),
        formats,
        responses: Arc::new(Semaphore::new(responses_max)),
    });
    let routed = streams.clone();
    let serve =
        async move |sender: Sender,
                    Path(path): Path<String>,
                    bypass: Option<Extension<Bypass>>,
                    connection: Option<Extension<Arc<Charge>>>,
                    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>| {
            let bypass = bypass.map(|Extension(bypass)| bypass);
            let connection = connection.map(|Extension(connection)| connection);
            routed
                .serve(sender, &path, bypass, upgrade.ok(), connection)
                .await
        };
    let sessions = web.webrtc.clone();
    let offer = async move |sender: Sender, body: Body| {
        webrtc::post(sessions.as_ref(), &sender, body).await
    };
    let sessions = web.webrtc.clone();
    let end = async move |sender: Sender| webrtc::delete(sessions.as_ref(), &sender).await;
    let options = async |uri: axum::http::Uri| match webrtc::is_own(uri.path()) {
        true => webrtc::preflight(),
        false => preflight().await,
    };
    let methods = get(serve).post(offer).patch(webrtc::patch).delete(end);
    let recordings = recordings::Recordings::new(web);
    let router = page::routes(web)
        .merge(rtmpt::routes(&web.tunnels))
        .merge(recordings::routes(&recordings))
        .merge(passes::routes(&streams, &recordings))
        .merge(status::routes(web))
        .merge(super::channels::routes(web))
        .merge(super::chat::routes(web))
        .route("/{*path}", methods.options(options))
        .route_layer(from_fn_with_state(web.senders.clone(), charge))
        .with_state(web.senders.clone());
    Routes { router, streams }
}

/// Answers the paths that name a live stream or an application.
pub(super) struct Streams {
    pub(super) web: Web,
    formats: &'static [Format],
    responses: Arc<Semaphore>,
}

impl Streams {
    async fn serve(
        &self,
        sender: Sender,
        path: &str,
        bypass: Option<Bypass>,
        upgrade: Option<WebSocketUpgrade>,
        connection: Option<Arc<Charge>>,
    ) -> Response {
        let web = &self.web;
        if let Some(response) = self.serve_hls(&sender, path, bypass.as_ref()).await {
            return response;
        }
        match (parse(path, self.formats), upgrade) {
            (Some(wanted), upgrade) => {
                let playing = Box::pin(self.play(sender, wanted, bypass, upgrade));
                playing.await.unwrap_or_else(|refusal| *refusal)
            }
            (None, Some(upgrade)) => {
                let refusal = sender.refuse_cross_origin();
                refusal.unwrap_or_else(|| {
                    web.tunnels
                        .accept(upgrade, sender.peer, connection.as_deref())
                })
            }
            // Browsers do not tell a page why its WebSocket was refused, so the JavaScript client asks here.
            (None, None) if path == "selvage/page" => {
                let allowed = || (StatusCode::NO_CONTENT, [page::FOR_ALL]).into_response();
                sender.explain_cross_origin().unwrap_or_else(allowed)
            }
            // RFC 9725, 4.1. A session's ID is not looked up, so the answer tells nothing about it.
            (None, None) if webrtc::is_own(sender.path()) && !page::is_wanted(&sender.headers) => {
                webrtc::preflight()
            }
            (None, None) => watch::serve(web, &sender, path, bypass.is_some()),
        }
    }

    /// `None` unless the path names a file of HLS, or the list of tracks.
    pub(super) async fn serve_hls(
        &self,
        sender: &Sender,
        path: &str,
        bypass: Option<&Bypass>,
    ) -> Option<Response> {
        let web = &self.web;
        if let Some((key, folder, file)) = hls::parse(path, web.segments.jobs()) {
            return Some(hls::serve(web, (sender, bypass), key, (&folder, file)).await);
        }
        let parts = (&web.visits, &web.readers, &*self.responses);
        Some(Box::pin(tracks::serve(parts, sender, tracks::parse(path)?)).await)
    }

    /// Responds with a live stream, until it or the grant ends.
    async fn play(
        &self,
        sender: Sender,
        (key, format): (StreamKey, &Format),
        bypass: Option<Bypass>,
        upgrade: Option<WebSocketUpgrade>,
    ) -> Result<Response, Box<Response>> {
        let connection = sender.connect()?;
        let guest = self.web.visits.admit(&sender, key, Wanted::Stream).await?;
        let rendition = self
            .web
            .segments
            .jobs()
            .rendition(guest.grant.stream(), sender.query());
        let grant = guest.grant.of_rendition(rendition);
        let Ok(response) = self.responses.clone().try_acquire_owned() else {
            let response = full("too many clients receive streams over HTTP");
            guest.report(&response, "", || None);
            return Ok(response);
        };
        let tracks = flv::Tracks::of_query(sender.query());
        // A response that passes through hyper or a WebSocket fills their buffers.
        let is_direct = bypass.is_some() && format.write.is_some() && upgrade.is_none();
        let charged = grant.charge(if is_direct {
            0
        } else {
            prices::STREAMED_RESPONSE
        });
        let mut reader = match charged.and_then(|()| self.web.readers.watch(&grant)) {
            Ok(reader) => reader.with_tracks(tracks),
            Err(why) => {
                let response = short(why);
                guest.report(&response, "", || None);
                return Ok(response);
            }
        };
        let why_absent = || self.web.readers.why_absent(&grant);
        let _waiting = grant.trace().on_leave(why_absent);
        let begun = guest.unless_ended(tokio::time::timeout(FIRST_FRAME_TIMEOUT, reader.begin()));
        if begun
            .await
            .map_err(|refusal| sender.deny("play", &refusal))?
            .is_err()
        {
            let response = absent(why_absent());
            guest.report(&response, "", || None);
            return Ok(share(response, &grant, &sender));
        }
        let publish = reader.publish();
        grant.trace().start_playing(|| publish);
        let (alive, ended) = (guest.sign_of_life(), guest.ended());
        let leaving = self.web.leaving.draining();
        let ended = async move {
            tokio::select! {
                _ = ended => {}
                () = leaving => {}
            }
        };
        let held = (guest, response, connection, sender.request());
        let body = match (bypass, format.write, upgrade) {
            (Some(bypass), Some(write), None) => bypass.body(alive, ended, async move |to| {
                write(reader, to).await;
                drop(held);
            }),
            (_, _, upgrade) => {
                let (body, ending) = abortable((format.encode)(reader));
                // In a task of its own, so that media does not pass through the check.
                let mut check = JoinSet::new();
                check.spawn(node::task::boxed(async move {
                    ended.await;
                    ending.abort();
                }));
                let body = body.map(move |bytes| {
                    let _until_the_end = (&held, &check);
                    alive.store(true, Ordering::Relaxed);
                    bytes
                });
                if let Some(upgrade) = upgrade {
                    let upgrade = upgrade
                        .read_buffer_size(SAID_MAX)
                        .max_frame_size(SAID_MAX)
                        .max_message_size(SAID_MAX);
                    return Ok(upgrade.on_upgrade(|socket| serve_socket(body, socket)));
                }
                Body::from_stream(body.map(Ok::<_, !>))
            }
        };
        let headers = [
            (header::CONTENT_TYPE, format.content_type),
            (header::CACHE_CONTROL, "no-store"),
        ];
        let response = Price::of(0).on((headers, body).into_response());
        Ok(share(response, &grant, &sender))
    }
}

/// Serves a viewer over a WebSocket. The viewer has left its stream when the closing handshake begins.
async fn serve_socket(body: impl Stream<Item = Bytes> + Send, mut socket: WebSocket) {
    let frame = send_all(body, &mut socket).await;
    web_socket::close(socket, frame).await;
}

/// Sends a stream over a WebSocket, until one of them ends. Returns the client's fault, if there is one.
async fn send_all(
    body: impl Stream<Item = Bytes> + Send,
    socket: &mut WebSocket,
) -> Option<CloseFrame> {
    // What is ready together leaves in one message.
    let mut parts = std::pin::pin!(body.ready_chunks(PARTS_MAX));
    loop {
        tokio::select! {
            parts = parts.next() => {
                let mut parts = VecDeque::from(parts?);
                while let Some(message) = next_message(&mut parts) {
                    socket.send(Message::Binary(message)).await.ok()?;
                }
            }
            // Players send nothing, but the socket answers pings while it is read.
            said = socket.recv() => if said?.is_err() {
                let reason = format!("a viewer's messages have at most {SAID_MAX} bytes").into();
                return Some(CloseFrame { code: close_code::SIZE, reason });
            },
        }
    }
}

/// Removes up to [`MESSAGE_MAX`] bytes from the front of `parts`, and returns them as one WebSocket message.
fn next_message(parts: &mut VecDeque<Bytes>) -> Option<Bytes> {
    let (mut taken, mut room) = (Vec::new(), MESSAGE_MAX);
    while let Some(part) = parts.front_mut().filter(|_| room > 0) {
        let len = part.len().min(room);
        taken.push(part.split_to(len));
        room -= len;
        parts.pop_front_if(|part| part.is_empty());
    }
    match &taken[..] {
        [] => None,
        [one] => Some(one.clone()),
        several => Some(several.concat().into()),
    }
}

/// Bytes of a message to a viewer. The WebSocket copies each into a buffer that never shrinks, so the price of the response must
/// cover two of them.
const MESSAGE_MAX: usize = 32 * 1024;

/// Bytes of a message from a viewer of WebSocket-FLV. Some players send a word now and then to keep the connection open. A longer
/// message closes the connection with the code 1009.
const SAID_MAX: usize = 1024;

/// Parts of frames that a WebSocket takes at a time. It keeps them until they are sent.
const PARTS_MAX: usize = 8;

/// The stream and the format that a path names.
fn parse<'a>(path: &str, formats: &'a [Format]) -> Option<(StreamKey, &'a Format)> {
    let (name, extension) = path.rsplit_once('.')?;
    let format = formats.iter().find(|it| it.extension == extension)?;
    let key = StreamKey::at_path(VhostName::default_vhost(), name).ok()?;
    Some((key, format))
}

#[cfg(test)]
mod tests {
    use model::{Class, Epoch, FourCc, Frame, Kind, MediaTime, Position, Sequenced, Slot};
    use node::health::Server;
    use relay::stream::Item;
    use relay::{Stream, SubscriptionId};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;
    use edge_cluster::streams::{self, Message};
    use edge_egress::reader::Next;
    use edge_observe::trace::Spans;

    /// The payload of one frame.
    const PAYLOAD: Format = Format {
        extension: "raw",
        content_type: "application/octet-stream",
        write: None,
        encode: |mut reader| {
            let payload = async move {
                match reader.next().await {
                    Next::Frame { frame, .. } => frame.payload,
                    Next::Skipped | Next::Unpublished => Bytes::new(),
                }
            };
            futures_util::stream::once(payload).boxed()
        },
    };

    #[tokio::test]
    async fn a_stream_is_served_in_the_format_that_the_path_names() {
        let (streams, mut requests) = streams::channel();
        let web = Web::with_rules(&streams, "[[allow]]\nmay = ['play']\nkey = 'k'");
        let routes = routes_of(&[PAYLOAD], &web, 8).router;
        let server = Server::bind(([127, 0, 0, 1], 0).into(), routes)
            .await
            .unwrap();
        let addr = server.addr();
        tokio::spawn(server.run(std::future::pending()));
        let ask = async |path: &str| {
            let mut io = TcpStream::connect(addr).await.unwrap();
            let request = format!("GET {path} HTTP/1.0\r\n\r\n");
            io.write_all(request.as_bytes()).await.unwrap();
            let mut response = String::new();
            io.read_to_string(&mut response).await.unwrap();
            response
        };
        for unknown in ["/live/a", "/live/a.mp3", "/.raw"] {
            assert!(ask(unknown).await.contains(" 404 "), "{unknown}");
        }
        for wrong in ["/live/a.raw", "/live/a.raw?key=other"] {
            assert!(ask(wrong).await.contains(" 403 "), "{wrong}");
        }
        let publish = async {
            let Some(Message::Subscribe {
                key, id, output, ..
            }) = requests.recv().await
            else {
                panic!("no subscription");
            };
            let stream = Stream::<Spans>::new(SubscriptionId(1), key);
            stream.attach(id, output);
            stream.handle_published(Epoch(1), None, None);
            let frame = Frame {
                kind: Kind::Video,
                class: Class::Key,
                codec: FourCc(*b"avc1"),
                slot: Slot(0),
                time: MediaTime(0),
                payload: Bytes::from_static(b"picture"),
            };
            let (epoch, seq) = (Epoch(1), 0);
            let at = Position { epoch, seq };
            let item = Item::Frame(Sequenced { at, frame });
            let credit: Arc<dyn Send + Sync> = Arc::new(());
            let now = std::time::Instant::now();
            stream.push(vec![item], Vec::new(), 0, &credit, now);
            stream.key().to_string()
        };
        let (response, key) = tokio::join!(ask("/live/room/a.raw?a=b&key=k"), publish);
        assert_eq!(key, "live/room/a", "the instance is room");
        assert!(response.contains("content-type: application/octet-stream"));
        assert!(response.ends_with("\r\n\r\npicture"), "{response}");
        let left = requests.recv().await;
        assert!(matches!(left, Some(Message::Unsubscribe { .. })));
    }
}
