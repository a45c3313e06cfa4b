//! Live streams at the HTTP port: `GET /live/a.flv` responds with the stream `live/a` in the format `flv`.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::extract::{ConnectInfo, Extension, Path, RawQuery};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, abortable};
use futures_util::{Stream, StreamExt as _};
use model::{StreamKey, VhostName};
use node::health::ClientAddr;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::admission::{Admission, Asked};
use super::hls::Hls;
use super::refusal::refuse;
use super::{FORMATS, Web, page, recordings};
use crate::egress::reader::Reader;
use crate::http::connection::{Bypass, Chunks};
use crate::transport::tunnel;

/// A format of live streams.
pub(super) struct Format {
    /// What its paths end with, without the dot.
    pub(super) extension: &'static str,
    /// `Content-Type` of the response.
    pub(super) content_type: &'static str,
    /// Encodes what a reader finds. The response ends when the returned stream ends, and the reader is
    /// dropped when the client disconnects.
    pub(super) encode: fn(Reader) -> BoxStream<'static, Bytes>,
    /// Writes the same to a socket, which costs less.
    pub(super) write: Option<fn(Reader, Chunks) -> BoxFuture<'static, ()>>,
}

/// How long a client waits for the first frame of a stream.
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_secs(10);

/// The pages, and the paths of all live streams that the access rules allow to play. At most `responses_max` clients
/// receive streams over HTTP-FLV at a time.
pub(crate) fn routes(web: &Web, responses_max: usize) -> Router {
    routes_of(FORMATS, web, responses_max)
}

fn routes_of(formats: &'static [Format], web: &Web, responses_max: usize) -> Router {
    let Web {
        access,
        readers,
        hls,
        tunnels,
        console,
        player_libraries,
        ..
    } = web.clone();
    let player = page::player(&player_libraries);
    let requests = tunnels.routes();
    let places = Arc::new(Semaphore::new(responses_max));
    let admission = Admission::new(&access);
    let serve =
        move |ConnectInfo(ClientAddr(client)): ConnectInfo<ClientAddr>,
              Path(path): Path<String>,
              RawQuery(query): RawQuery,
              headers: HeaderMap,
              bypass: Option<Extension<Bypass>>,
              web_socket: Result<WebSocketUpgrade, WebSocketUpgradeRejection>| {
            let (readers, places, admission) = (readers.clone(), places.clone(), admission.clone());
            let (hls, tunnels) = (hls.clone(), tunnels.clone());
            async move {
                let query = query.unwrap_or_default();
                if let Some((key, file)) = Hls::parse(&path) {
                    let asked = Asked {
                        client,
                        headers,
                        key,
                        query,
                    };
                    return hls.serve(asked, &file).await;
                }
                let Some((key, format)) = parse(&path, formats) else {
                    if let Ok(upgrade) = web_socket {
                        return tunnel::accept(&tunnels, upgrade, client, &headers);
                    }
                    return match page::is_wanted(&headers) {
                        true => page::html(player),
                        false => StatusCode::NOT_FOUND.into_response(),
                    };
                };
                let asked = Asked {
                    client,
                    headers,
                    key,
                    query,
                };
                let admitted = match admission.admit(asked).await {
                    Ok(admitted) => admitted,
                    Err(why) => return refuse(StatusCode::FORBIDDEN, &why),
                };
                let Ok(place) = places.try_acquire_owned() else {
                    let why = "too many clients receive streams over HTTP";
                    return refuse(StatusCode::SERVICE_UNAVAILABLE, why);
                };
                let mut reader = readers.join(admitted.key.clone());
                let begun = tokio::time::timeout(FIRST_FRAME_TIMEOUT, reader.begin()).await;
                if begun.is_err() {
                    return refuse(StatusCode::NOT_FOUND, "the stream is not published");
                }
                let alive = admitted.sign_of_life();
                if let (Some(Extension(bypass)), Some(write), Err(_)) =
                    (bypass, format.write, &web_socket)
                {
                    let body = bypass.body(alive, admitted.refused(), async move |to| {
                        write(reader, to).await;
                        drop(place);
                    });
                    return respond(format, body);
                }
                let (body, ending) = abortable((format.encode)(reader));
                // Checked in a task of its own, so that media does not pass through the check.
                let mut check = JoinSet::new();
                check.spawn(node::task::boxed(async move {
                    admitted.refused().await;
                    ending.abort();
                }));
                let body = body.map(move |bytes| {
                    // Held until the response ends.
                    let _ = (&place, &check);
                    alive.store(true, Ordering::Relaxed);
                    bytes
                });
                match web_socket {
                    Ok(upgrade) => upgrade.on_upgrade(|socket| send_all(body, socket)),
                    Err(_) => respond(format, Body::from_stream(body.map(Ok::<_, Infallible>))),
                }
            }
        };
    page::routes(console.as_ref(), &player_libraries)
        .merge(requests)
        .merge(recordings::routes(web))
        .route("/{*path}", get(serve))
}

/// Sends a stream over a WebSocket, until one of them ends.
async fn send_all(body: impl Stream<Item = Bytes> + Send, mut socket: WebSocket) {
    // What is ready together leaves in one message.
    let mut parts = std::pin::pin!(body.ready_chunks(PARTS_MAX));
    loop {
        tokio::select! {
            parts = parts.next() => {
                let Some(parts) = parts else { break };
                let message = match &parts[..] {
                    [one] => one.clone(),
                    parts => parts.concat().into(),
                };
                if socket.send(Message::Binary(message)).await.is_err() {
                    return;
                }
            }
            // Players send nothing, but the socket answers pings while it is read.
            said = socket.recv() => if !matches!(said, Some(Ok(_))) { return },
        }
    }
    let _ = socket.send(Message::Close(None)).await;
}

/// Parts of frames in one message of a WebSocket.
const PARTS_MAX: usize = 64;

/// The stream and the format that a path names.
fn parse<'a>(path: &str, formats: &'a [Format]) -> Option<(StreamKey, &'a Format)> {
    let (name, extension) = path.rsplit_once('.')?;
    let format = formats.iter().find(|it| it.extension == extension)?;
    let key = StreamKey::at_path(VhostName::default_vhost(), name).ok()?;
    Some((key, format))
}

fn respond(format: &Format, body: Body) -> Response {
    let headers = [
        (header::CONTENT_TYPE, format.content_type),
        (header::CACHE_CONTROL, "no-store"),
        // Players in browsers run on pages of other hosts.
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
    ];
    (headers, body).into_response()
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
    use crate::access::Rules;
    use crate::cluster::library::Library;
    use crate::cluster::streams::{self, Message};
    use crate::egress::reader::{Next, Readers};
    use crate::observe::trace::Spans;
    use crate::transport::tunnel::Tunnels;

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
        let access = Rules::load(crate::config::Access {
            allow: vec![crate::config::Allow {
                may: vec![crate::config::May::Play],
                key: Some(node::config::Secret::new("k")),
                ..Default::default()
            }],
            ..Default::default()
        });
        let access = access.unwrap();
        let web = Web {
            readers: Readers::new(&streams, Duration::from_secs(10)),
            hls: Hls::new(&streams, &access),
            library: Library::unreachable(),
            access,
            tunnels: Tunnels::new(None),
            console: None,
            player_libraries: super::super::PlayerLibraries::default(),
        };
        let routes = routes_of(&[PAYLOAD], &web, 8);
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
