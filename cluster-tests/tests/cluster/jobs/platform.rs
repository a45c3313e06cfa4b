//! An RTMP server that notes what publishers send, and answers as a test wants.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use parking_lot::Mutex;
use selvage_cluster_tests::lab::ports;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::{Message, Raw};

pub(super) struct Platform {
    pub(super) addr: SocketAddr,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
struct Shared {
    visits: Vec<Visit>,
    /// The `tcUrl` of the next reconnect request, and whether the connection is closed after it.
    request: Option<(String, bool)>,
}

/// One connection.
#[derive(Clone, Debug, Default)]
pub(super) struct Visit {
    pub(super) app: String,
    pub(super) name: Option<String>,
    pub(super) media: Vec<Message>,
}

/// Returns the fields of a rejection for the application in `connect`; none if it is accepted.
type Judge = dyn Fn(&str) -> Vec<(&'static str, Amf)> + Send + Sync;

impl Platform {
    pub(super) fn start() -> Self {
        Self::start_with(Arc::new(|_| Vec::new()))
    }

    pub(super) fn start_with(judge: Arc<Judge>) -> Self {
        let listener = TcpListener::bind(ports::any()).unwrap();
        let (addr, shared) = (listener.local_addr().unwrap(), Arc::<Mutex<_>>::default());
        let all = shared.clone();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let (all, judge) = (all.clone(), judge.clone());
                std::thread::spawn(move || serve(Raw::accept(socket)?, &all, &*judge));
            }
        });
        Self { addr, shared }
    }

    pub(super) fn visits(&self) -> Vec<Visit> {
        self.shared.lock().visits.clone()
    }

    /// The connections that have published.
    pub(super) fn publishes(&self) -> Vec<Visit> {
        let visits = self.visits().into_iter();
        visits.filter(|it| it.name.is_some()).collect()
    }

    /// Asks the next client that sends media to reconnect.
    pub(super) fn request(&self, tc_url: &str, closes: bool) {
        self.shared.lock().request = Some((tc_url.to_owned(), closes));
    }
}

fn status(level: &str, code: &str, more: Vec<(&str, Amf)>) -> [Amf; 2] {
    let fields = [("level", Amf::text(level)), ("code", Amf::text(code))];
    let fields = fields.into_iter().chain(more);
    let fields = fields.map(|(name, value)| (name.to_owned(), value));
    [Amf::Null, Amf::Object(fields.collect())]
}

fn serve(mut raw: Raw, shared: &Mutex<Shared>, judge: &Judge) -> std::io::Result<()> {
    let index = {
        let visits = &mut shared.lock().visits;
        visits.push(Visit::default());
        visits.len() - 1
    };
    let note = |change: &dyn Fn(&mut Visit)| change(&mut shared.lock().visits[index]);
    let mut may_reconnect = false;
    loop {
        let message = raw.read()?;
        if message.is_media() {
            note(&|it| it.media.push(message.clone()));
            let request = shared.lock().request.take_if(|_| may_reconnect);
            if let Some((tc_url, closes)) = request {
                let more = vec![("tcUrl", Amf::text(&tc_url))];
                let request = status("status", "NetConnection.Connect.ReconnectRequest", more);
                raw.command(0, "onStatus", 0.0, &request)?;
                if closes {
                    raw.socket().shutdown(std::net::Shutdown::Write)?;
                }
            }
        }
        let command = message.command().unwrap_or_default();
        let [Amf::Text(name), Amf::Number(call), object, rest @ ..] = &command[..] else {
            continue;
        };
        match name.as_str() {
            "connect" => {
                let app = object.get("app").and_then(Amf::as_text).unwrap();
                note(&|it| app.clone_into(&mut it.app));
                let capabilities = object.get("capsEx").and_then(Amf::as_number);
                may_reconnect = capabilities.is_some_and(|it| it % 2.0 > 0.5);
                let rejection = judge(app);
                if !rejection.is_empty() {
                    let rejection = status("error", "NetConnection.Connect.Rejected", rejection);
                    return raw.command(0, "_error", *call, &rejection);
                }
                let success = status("status", "NetConnection.Connect.Success", Vec::new());
                raw.command(0, "_result", *call, &success)?;
            }
            "createStream" => raw.command(0, "_result", *call, &[Amf::Null, Amf::Number(1.0)])?,
            "publish" => {
                note(&|it| it.name = rest[0].as_text().map(str::to_owned));
                let start = status("status", "NetStream.Publish.Start", Vec::new());
                raw.command(1, "onStatus", 0.0, &start)?;
            }
            _ => {}
        }
    }
}
