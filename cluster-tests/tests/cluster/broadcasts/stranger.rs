//! Every protocol and quality by which a client without a link may try to play the channel.

use std::net::SocketAddr;

use client::{Connection, Fallback, Options, PlayRequest, Target};
use selvage_cluster_tests::lab::camera::Camera;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{PLAYER, Process, Server, until};
use srt::{CallError, Reason};

use super::create;
use crate::srt::caller::Caller;
use crate::webrtc::caller as webrtc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Rtmp,
    Rtmfp,
    Srt,
    Whep,
    Http(&'static str),
}

/// Unless this quality is transcoded now, the path names another stream, which is not found.
const TRANSCODED: Way = Way::Http("/@120p/live.m3u8");

const WAYS: [Way; 10] = [
    Way::Rtmp,
    Way::Rtmfp,
    Way::Srt,
    Way::Whep,
    Way::Http(".flv"),
    Way::Http("/index.m3u8"),
    Way::Http("/live.m3u8"),
    Way::Http("/low.m3u8"),
    Way::Http("/@v0/live.m3u8"),
    TRANSCODED,
];

pub(super) struct Stranger {
    tcp: SocketAddr,
    rtmfp: SocketAddr,
    srt: SocketAddr,
}

impl Stranger {
    pub(super) fn at(serve: &mut Process) -> Self {
        let [tcp, rtmfp, srt] = ["rtmp", "rtmfp", "srt"].map(|it| serve.listening("edge-0", it));
        Self { tcp, rtmfp, srt }
    }

    /// The ways on which the edge does not refuse access to a stream of the application `live`.
    pub(super) fn ways_to(&self, name: &str, is_transcoded: bool) -> impl Iterator<Item = Way> {
        let ways = WAYS
            .into_iter()
            .filter(move |it| is_transcoded || *it != TRANSCODED);
        ways.filter(move |it| self.gets_in(*it, name))
    }

    fn gets_in(&self, way: Way, name: &str) -> bool {
        match way {
            Way::Rtmp => {
                let mut raw = Raw::connect(self.tcp, "live").unwrap();
                let stream = raw.create_stream().unwrap();
                raw.play(stream, name).unwrap() != "NetStream.Play.Failed"
            }
            Way::Rtmfp => self.gets_in_by_rtmfp(name),
            Way::Srt => {
                let called = Caller::call(self.srt, &format!("#!::m=request,r=live/{name}"), None);
                let refusals = [Reason::UNAUTHORIZED, Reason::FORBIDDEN].map(CallError::Refused);
                !called.is_err_and(|it| refusals.contains(&it))
            }
            Way::Whep => {
                let posted = webrtc::post(self.tcp, &format!("/live/{name}/whep"), &[]);
                let refusals = ["status 401", "status 403"];
                !posted.is_err_and(|why| refusals.iter().any(|it| why.to_string().starts_with(it)))
            }
            Way::Http(file) => {
                let request = Request::new("HEAD", &format!("/live/{name}{file}"));
                let status = request.send(self.tcp).unwrap().status;
                status != 403 && (status, way) != (404, TRANSCODED)
            }
        }
    }

    fn gets_in_by_rtmfp(&self, name: &str) -> bool {
        let target: Target = format!("rtmfp://{}/live", self.rtmfp).parse().unwrap();
        let options = Options::player()
            .with_fallback(Fallback::Never)
            .with_patience(PLAYER);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.unwrap().block_on(async {
            let connection = Connection::open(&target, &options).await.unwrap();
            let played = connection.play(name, PlayRequest::default()).await;
            !played.is_err_and(|why| format!("{why:?}").contains("NetStream.Play.Failed"))
        })
    }
}

#[test]
fn every_way_opens_with_the_channel() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("selvage.toml");
    std::fs::write(config, "access.trust_loopback = true").unwrap();
    let mut server = Server::start(folder.path());
    let stranger = Stranger::at(&mut server.process);
    create(&server.api, true);
    server
        .api
        .must(r#"POST /channels/choir/qualities {"transcode":[{"height":120,"bitrate":"100k"}]}"#);
    let _camera = Camera::start(server.rtmp, "choir");
    assert_eq!(stranger.ways_to("choir", true).next(), None);
    server.api.must(r#"POST /channels/choir {"private":false}"#);
    until("every way is open", PLAYER, || {
        stranger.ways_to("choir", true).eq(WAYS)
    });
}
