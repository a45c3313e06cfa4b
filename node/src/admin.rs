//! The admin interface: an HTTP listener for operators.
//!
//! | path | served by |
//! |---|---|
//! | `/api/v1/node…` | this node: its status, its drain and traces of its streams (`own`) |
//! | the rest of `/api/v1` | [`Admin::api`], for the whole cluster; see `proto/api/openapi.json` |
//! | `/` | the console |
//! | `/view/SECRET/…` | [`Admin::viewers`], for the console's player (`view`) |
//! | `/status`, `/drain`, `/trace`, `/kick`, `/keys`, `/apps`, `/recordings` | adapters to `/api/v1` (`adapters`) |
//!
//! Without a token it listens on the loopback only, which [`Settings::validate`] checks, and
//! refuses requests from other web pages than the console, through proxies, and for foreign host names. With a token, each
//! request must carry it: `Authorization: Bearer …`. Wrong tokens are rate-limited by address.

mod adapters;
mod api;
pub mod bodies;
mod call;
mod console;
mod events;
mod guard;
mod keys;
mod own;
mod view;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use problems::Code;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::adapters::plain_status;
pub use self::api::{SEGMENT_MAX, VERSION};
pub use self::call::{Api, ApiCall, ApiReply, Content};
pub use self::guard::Tokens;
use self::guard::{Guard, LONG_TOKEN, is_long};
pub use self::keys::new_key;
pub use self::view::Preview;
use self::view::View;
use crate::config::{Invalid, Secret, Validate};
use crate::http::Server;
use crate::limits::TOKEN_FILE;
use crate::problems::{LastError, Problems};
use crate::shutdown::Drain;
use crate::task::Boxed;

/// The table `admin` of a configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The HTTP address of the admin port. Without an address, the node has no admin port. With port 0, the system
    /// chooses a free port.
    pub listen: Option<SocketAddr>,
    /// A file with the admin token, which each request must carry. Required with `admin.public`, or if `admin.listen`
    /// is not a loopback address. `selvage serve` uses `admin.token` in its data folder, and creates that file at its
    /// first start.
    #[serde(deserialize_with = "crate::config::secret_file")]
    pub token_file: Option<PathBuf>,
    /// A file with a second token, which may only read the [API](docs/api.md). Needs `admin.token_file`.
    #[serde(deserialize_with = "crate::config::secret_file")]
    pub read_token_file: Option<PathBuf>,
    /// Whether an edge also serves the console and the API at its ports for RTMP and RTMPS, as `/selvage/admin/`.
    /// Requests there need a token.
    pub public: bool,
    /// Whether `/selvage/admin/` refuses requests that come neither over TLS nor through a trusted proxy that names the
    /// scheme `https`. A request for which the proxy names the scheme `http` is refused, too.
    pub require_tls: bool,
    /// The URL of Jaeger's web pages, for links in the console. Only edges use this key.
    pub trace_url: Option<String>,
}

impl Settings {
    /// Reads the tokens.
    ///
    /// # Errors
    /// A file cannot be used.
    pub fn tokens(&self) -> Result<Tokens, Error> {
        let read =
            |key, path: &Option<PathBuf>| path.as_deref().map(|it| token_of(key, it)).transpose();
        let tokens = Tokens {
            admin: read("token_file", &self.token_file)?,
            reader: read("read_token_file", &self.read_token_file)?,
        };
        match (&tokens.admin, &tokens.reader, &self.read_token_file) {
            (Some(admin), Some(reader), Some(path)) if admin.is(reader.expose().as_bytes()) => {
                Err(Error::Token {
                    key: "read_token_file",
                    path: path.clone(),
                    source: io::Error::other("it has the same token as admin.token_file"),
                })
            }
            _ => Ok(tokens),
        }
    }
}

impl Settings {
    /// A sentence for each setting that weakens the tokens.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let Tokens { admin, reader } = self.tokens().unwrap_or_default();
        let short = [("token_file", admin), ("read_token_file", reader)].into_iter();
        let short = short.filter(|(_, token)| token.as_ref().is_some_and(|it| !is_long(it)));
        let advice = "and can be guessed; make one with `openssl rand -hex 16`";
        let mut all: Vec<_> = short
            .map(|(key, _)| {
                format!("admin.{key}: the token has fewer than {LONG_TOKEN} characters, {advice}")
            })
            .collect();
        if self.require_tls && self.listen.is_some_and(|addr| !addr.ip().is_loopback()) {
            all.push("admin.require_tls does not apply to admin.listen, which has no TLS and is not on the loopback".to_owned());
        }
        all
    }

    /// Whether a token is short enough to be guessed.
    #[must_use]
    pub fn has_short_token(&self) -> bool {
        let Tokens { admin, reader } = self.tokens().unwrap_or_default();
        [admin, reader].iter().flatten().any(|it| !is_long(it))
    }

    /// Reports token files that no longer have the tokens in use: they are read only at the start. Must be called within a tokio
    /// runtime. The future runs until it is dropped.
    pub fn watch_tokens(&self, problems: &Problems) -> impl Future<Output = ()> + use<> {
        let (settings, error) = (self.clone(), LastError::default());
        let (started, is_used) = (self.tokens().ok(), self.listen.is_some() || self.public);
        problems.watch_error(
            Code::ConfigNotApplied,
            "admin.token_file".to_owned(),
            error.clone(),
        );
        async move {
            while is_used && settings.token_file.is_some() {
                tokio::time::sleep(TOKEN_CHECK).await;
                let reading = settings.clone();
                let now = crate::task::spawn_blocking(move || reading.tokens().ok()).await;
                let cause = "A file with an admin token has changed or is gone. The old token stays valid until a restart.";
                error.set(
                    now.is_ok_and(|now| now != started)
                        .then(|| cause.to_owned()),
                );
            }
        }
    }
}

/// How often the files of the tokens are compared with the tokens in use.
const TOKEN_CHECK: std::time::Duration = std::time::Duration::from_secs(3);

impl Validate for Settings {
    fn validate(&self) -> Result<(), Invalid> {
        if self.token_file.is_none() && self.public {
            return Err(Invalid::new(
                "public",
                true,
                "false, unless admin.token_file is set",
            ));
        }
        if let (None, Some(path)) = (&self.token_file, &self.read_token_file) {
            let expected = "none, unless admin.token_file is set";
            return Err(Invalid::new("read_token_file", path.display(), expected));
        }
        if let Some(url) = &self.trace_url {
            crate::config::check_web_address("trace_url", url)?;
        }
        let open = self.listen.filter(|addr| !addr.ip().is_loopback());
        match open {
            Some(addr) if self.token_file.is_none() => {
                let expected = "a loopback address, unless admin.token_file is set";
                Err(Invalid::new("listen", addr, expected))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Why the admin interface cannot be served.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file of the token cannot be read.
    #[error("admin.{key} {}", .path.display())]
    Token {
        /// The setting.
        key: &'static str,
        /// The file.
        path: PathBuf,
        /// Why it is refused.
        source: io::Error,
    },
    /// The system refuses the address.
    #[error("cannot listen on {addr} for the admin interface")]
    Listen {
        /// The address.
        addr: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
}

/// Returns the status of a process, as a JSON object.
pub type Status = Arc<dyn Fn() -> Boxed<'static, Value> + Send + Sync>;

/// Traces so many of the next key frames of a stream through the cluster.
pub type Trace = Arc<dyn Fn(String, u32) -> Boxed<'static, ApiReply> + Send + Sync>;

/// Returns how much work is left.
pub type Left = Arc<dyn Fn() -> usize + Send + Sync>;

/// What the admin interface serves.
#[derive(Clone)]
pub struct Admin {
    /// The name of this node.
    pub node: String,
    /// Answers the requests about the whole cluster.
    pub api: Api,
    /// Started by `POST /node/drain`.
    pub drain: Drain,
    /// The work left, for `/node/drain`.
    pub left: Left,
    /// Answers `GET /node`.
    pub status: Status,
    /// Answers `POST /node/traces`, at edges.
    pub trace: Option<Trace>,
    /// The pages and streams for viewers, at edges.
    pub viewers: Option<Router>,
}

impl std::fmt::Debug for Admin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}

impl Admin {
    /// Binds the listener, if one is configured.
    ///
    /// # Errors
    /// The token's file cannot be read, or the system refuses the address.
    pub async fn bind(self, settings: &Settings) -> Result<Option<Server>, Error> {
        let Some(addr) = settings.listen else {
            return Ok(None);
        };
        let router = self.router(settings.tokens()?);
        match Server::bind(addr, router).await {
            Ok(server) => Ok(Some(server)),
            Err(source) => Err(Error::Listen { addr, source }),
        }
    }

    /// The console and the API for the public ports of an edge, if that is configured. They lack `/node`: a load balancer
    /// chooses the edge that a request reaches.
    ///
    /// # Errors
    /// The file of a token cannot be read.
    pub fn public_routes(&self, settings: &Settings) -> Result<Option<Router>, Error> {
        const PREFIX: &str = "/selvage/admin";
        if !settings.public || settings.token_file.is_none() {
            return Ok(None);
        }
        let api = api::routes(PREFIX, &self.node, None, own::refuse(self.api.clone()));
        let guarded = Guard::new(settings.tokens()?).protect(api, true);
        Ok(Some(guarded.merge(console::routes(PREFIX))))
    }

    fn router(mut self, tokens: Tokens) -> Router {
        let view = self.viewers.take().and_then(View::new);
        let view_path = view.as_ref().map(View::path);
        let (node, api) = (self.node.clone(), own::serve(self));
        let guard = Guard::new(tokens);
        console::routes("")
            .merge(guard.protect(api::routes("", &node, view_path, api.clone()), true))
            .merge(view.map_or_else(Router::new, View::routes))
            .merge(guard.protect(adapters::routes(api), false))
    }
}

/// Reads a token and trims surrounding space, such as the final newline that editors add.
///
/// # Errors
/// The file cannot be read, is too large for a token, empty, or has several lines.
pub fn token(path: &Path) -> Result<Secret, Error> {
    token_of("token_file", path)
}

fn token_of(key: &'static str, path: &Path) -> Result<Secret, Error> {
    let wrong = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what);
    let read = || {
        let text = crate::text::read(path, TOKEN_FILE)?;
        match text.trim() {
            "" => Err(wrong("it is empty")),
            // An HTTP header cannot hold them.
            token if token.contains(|c: char| c.is_control() && c != '\t') => Err(wrong(
                "it has several lines or control characters; a token is one line of text",
            )),
            token => Ok(Secret::new(token)),
        }
    };
    read().map_err(|source| {
        // It may be the token itself, configured instead of its file.
        if !crate::config::is_nameable(path) {
            return Error::Token {
                key,
                path: crate::config::REDACTED.into(),
                source: wrong(
                    "there is no such file; set the path of a file that contains the token",
                ),
            };
        }
        Error::Token {
            key,
            path: path.to_owned(),
            source,
        }
    })
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::extract::Request;
    use axum::http::{HeaderValue, StatusCode};
    use serde_json::json;
    use tower::ServiceExt as _;

    use super::*;

    fn tokens() -> Tokens {
        Tokens {
            admin: Some(Secret::new("open")),
            reader: Some(Secret::new("look")),
        }
    }

    fn admin(drain: &Drain) -> Admin {
        Admin {
            node: "edge-0".into(),
            api: Arc::new(|_| Box::pin(std::future::ready(ApiReply::new(200, &().into())))),
            drain: drain.clone(),
            left: Arc::new(|| 3),
            status: Arc::new(|| Box::pin(std::future::ready(json!({})))),
            viewers: None,
            trace: Some(Arc::new(|stream, frames| {
                Box::pin(std::future::ready(match frames {
                    0 => ApiReply::error(404, "not_found", &stream),
                    _ => ApiReply::new(200, &json!({ "stream": stream })),
                }))
            })),
        }
    }

    #[tokio::test]
    async fn the_public_ports_have_no_routes_of_the_node() {
        let (drain, folder) = (Drain::new(), tempfile::tempdir().unwrap());
        let token_file = folder.path().join("token");
        std::fs::write(&token_file, "open").unwrap();
        let settings = Settings {
            token_file: Some(token_file),
            public: true,
            ..Settings::default()
        };
        let router = admin(&drain).public_routes(&settings).unwrap().unwrap();
        let bearing = &[("authorization", "Bearer open")];
        for (method, path, status) in [
            ("GET", "nodes", 200),
            ("GET", "node", 403),
            ("POST", "node/drain", 403),
        ] {
            let path = format!("/selvage/admin/api/v1/{path}");
            assert_eq!(ask(&router, method, &path, bearing).await, status, "{path}");
        }
        assert!(!drain.is_draining());
    }

    #[tokio::test]
    async fn tracing_frames_needs_the_token() {
        let router = admin(&Drain::new()).router(tokens());
        assert_eq!(ask(&router, "POST", "/trace/live/a", &[]).await, 401);
        let bearing = &[("authorization", "Bearer open")];
        let path = "/trace/live/a?frames=2";
        assert_eq!(ask(&router, "POST", path, bearing).await, 200);
        assert_eq!(ask(&router, "GET", path, bearing).await, 405);
        let none = "/trace/live/a?frames=0";
        assert_eq!(ask(&router, "POST", none, bearing).await, 404);
    }

    async fn ask(router: &Router, method: &str, path: &str, with: &[(&str, &str)]) -> StatusCode {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in with {
            request = request.header(*name, HeaderValue::from_str(value).unwrap());
        }
        let request = request.body(Body::empty()).unwrap();
        router.clone().oneshot(request).await.unwrap().status()
    }

    #[tokio::test]
    async fn starting_a_drain_needs_the_token() {
        let drain = Drain::new();
        let router = admin(&drain).router(tokens());
        for with in [
            &[][..],
            &[("authorization", "Bearer opem")],
            &[("authorization", "Bearer opens")],
            &[("authorization", "open")],
        ] {
            let answered = ask(&router, "POST", "/drain", with).await;
            assert_eq!(answered, StatusCode::UNAUTHORIZED, "{with:?}");
        }
        assert!(!drain.is_draining());
        let bearing = &[("authorization", "Bearer open")];
        assert_eq!(ask(&router, "GET", "/status", bearing).await, 200);
        assert_eq!(ask(&router, "POST", "/drain", bearing).await, 202);
        assert!(drain.is_draining());
    }

    #[tokio::test]
    async fn the_second_token_only_reads_the_api() {
        let router = admin(&Drain::new()).router(tokens());
        let reader = &[("authorization", "Bearer look")];
        for (method, path, status) in [
            ("GET", "/api/v1/keys", 200),
            ("POST", "/api/v1/keys", 403),
            ("DELETE", "/api/v1/keys/a", 403),
            ("POST", "/drain", 403),
            ("GET", "/api/v1/node/drain", 200),
            ("POST", "/api/v1/node/drain", 403),
            ("POST", "/api/v1/node/traces", 403),
            ("POST", "/api/v1/apps/chat/deploy", 403),
            ("PUT", "/api/v1/segments/a.flv?stream=live/a", 403),
            ("GET", "/keys", 200),
            ("GET", "/recordings/live/api/v1/a", 403),
        ] {
            assert_eq!(ask(&router, method, path, reader).await, status, "{path}");
            assert_eq!(ask(&router, method, path, &[]).await, 401, "{path}");
        }
        assert_eq!(ask(&router, "GET", "/", &[]).await, 200);
    }

    #[tokio::test]
    async fn a_page_on_the_same_machine_cannot_ask() {
        let drain = Drain::new();
        let router = admin(&drain).router(Tokens::default());
        let page = &[("origin", "http://example.org")];
        let answered = ask(&router, "POST", "/drain", page).await;
        assert_eq!(answered, StatusCode::FORBIDDEN);
        assert!(!drain.is_draining());
        assert_eq!(ask(&router, "POST", "/drain", &[]).await, 202);
    }

    #[test]
    fn who_listens_to_all_needs_a_token() {
        let open = Settings {
            listen: Some(([0, 0, 0, 0], 9090).into()),
            ..Settings::default()
        };
        assert_eq!(open.validate().unwrap_err().key, "listen");
        let guarded = Settings {
            token_file: Some("/token".into()),
            ..open
        };
        guarded.validate().unwrap();
        let near = Settings {
            listen: Some(([127, 0, 0, 1], 9090).into()),
            ..Settings::default()
        };
        near.validate().unwrap();
    }

    #[test]
    fn a_token_is_a_line_of_a_small_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        std::fs::write(&path, "open\n").unwrap();
        assert_eq!(token(&path).unwrap().expose(), "open");
        std::fs::write(&path, "\n").unwrap();
        assert!(token(&path).is_err());
        std::fs::write(&path, vec![b'x'; 5000]).unwrap();
        assert!(token(&path).is_err());
        let error = token(&folder.path().join("none")).expect_err("there is no file");
        assert!(error.to_string().ends_with("/none"), "{error}");
        for itself in ["s3same", "s3/same=="] {
            let error = token(Path::new(itself)).expect_err("it is no file");
            assert!(!format!("{error} {error:?}").contains("s3"), "{error:?}");
        }
        for untidy in [
            &b"\xef\xbb\xbfopen\r\n"[..],
            b"\n open \n\n",
            b"o\0p\0e\0n\0\r\0\n\0",
        ] {
            std::fs::write(&path, untidy).unwrap();
            assert_eq!(token(&path).unwrap().expose(), "open");
        }
        std::fs::write(&path, "open\nsesame\n").unwrap();
        let error = token(&path).expect_err("it has two lines");
        let told = crate::failure::chain(&error);
        assert!(told.contains("one line of text"), "{told}");
        assert!(!told.contains("sesame"), "{told}");
    }
}
