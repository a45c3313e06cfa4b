//! The admin interface: an HTTP listener for operators.
//!
//! | path | served by |
//! |---|---|
//! | `/api/v1/node…` | this node: its status, its drain and traces of its streams (`own`) |
//! | the rest of `/api/v1` | [`Admin::api`], for the whole cluster; see `proto/control/api/openapi.json` |
//! | `/` | the console |
//! | `/docs/…` | the manual, for the console's link *Help* |
//! | `/view/SECRET/…` | [`Admin::viewers`], for the console's player (`view`) |
//!
//! Each request must carry a token: `Authorization: Bearer …`. Wrong tokens are rate-limited by address. Only the port of
//! `selvage dev` is [open](Settings::is_open). That port refuses requests from other web pages than the console, through
//! proxies, and for foreign host names.
//!
//! The admin port is a crate of its own, so that `node` and the client library do not depend on `api`.

mod console;
mod events;
mod guard;
mod http;
mod own;
mod port;
mod view;

use std::sync::Arc;

use api::response::NodeDetails;
use api::{ApiCall, ApiReply};
use axum::Router;
use node::admin::{Error, Settings};
use node::http::Server;
use node::shutdown::Drain;
use node::task::Boxed;

use self::guard::Guard;
pub use self::http::respond;
pub use self::view::Preview;
use self::view::View;

/// Answers the API.
pub type Api = Arc<dyn Fn(ApiCall) -> Boxed<'static, ApiReply> + Send + Sync>;

/// Returns the status of a process, or why it has none yet.
pub type Status = Arc<dyn Fn() -> Boxed<'static, Result<NodeDetails, String>> + Send + Sync>;

/// Traces so many of the next key frames of a stream through the cluster.
pub type Trace = Arc<dyn Fn(String, u32) -> Boxed<'static, ApiReply> + Send + Sync>;

/// Returns how much work is left.
pub type Left = Arc<dyn Fn() -> usize + Send + Sync>;

/// What the admin interface serves.
#[derive(Clone, derive_more::Debug)]
#[debug("Admin")]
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

impl Admin {
    /// Binds the listener, if one is configured.
    ///
    /// # Errors
    /// The token's file cannot be read, or the system refuses the address.
    pub async fn bind(self, settings: &Settings) -> Result<Option<Server>, Error> {
        let Some(addr) = settings.listen else {
            return Ok(None);
        };
        let router = self.router(Guard::of_port(settings)?);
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
        let api = port::routes(PREFIX, &self.node, None, own::refuse(self.api.clone()));
        let guarded = Guard::new(settings.tokens()?).protect(api);
        Ok(Some(guarded.merge(console::routes(PREFIX))))
    }

    fn router(mut self, guard: Guard) -> Router {
        let view = self.viewers.take().and_then(View::new);
        let view_path = view.as_ref().map(View::path);
        let (node, api) = (self.node.clone(), own::serve(self));
        let api = port::routes("", &node, view_path, api);
        console::routes("")
            .merge(guard.protect(api))
            .merge(view.map_or_else(Router::new, View::routes))
    }
}

#[cfg(test)]
mod tests {
    use api::ErrorCode;
    use api::response::Done;
    use axum::body::Body;
    use axum::extract::Request;
    use axum::http::{HeaderValue, StatusCode};
    use node::admin::Tokens;
    use node::config::Secret;
    use tower::ServiceExt as _;

    use super::*;

    fn guard() -> Guard {
        Guard::new(Tokens {
            admin: Some(Secret::new("open")),
            reader: Some(Secret::new("look")),
        })
    }

    fn admin(drain: &Drain) -> Admin {
        Admin {
            node: "edge-0".into(),
            api: Arc::new(|_| Box::pin(std::future::ready(ApiReply::ok(Done {})))),
            drain: drain.clone(),
            left: Arc::new(|| 3),
            status: Arc::new(|| Box::pin(std::future::ready(Err("it starts".to_owned())))),
            viewers: None,
            trace: Some(Arc::new(|stream, frames| {
                Box::pin(std::future::ready(match frames {
                    9 => ApiReply::error(ErrorCode::NotFound, &stream),
                    _ => ApiReply::ok(Done {}),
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
        let router = admin(&Drain::new()).router(guard());
        let (path, bearing) = ("/api/v1/node/traces", &[("authorization", "Bearer open")]);
        let trace = async |with, frames: u32| {
            let body = format!(r#"{{"stream":"live/a","frames":{frames}}}"#);
            send(&router, "POST", path, with, body.into()).await
        };
        assert_eq!(trace(&[], 2).await, 401);
        assert_eq!(trace(bearing, 2).await, 200);
        assert_eq!(trace(bearing, 9).await, 404);
        assert_eq!(ask(&router, "GET", path, bearing).await, 405);
    }

    async fn ask(router: &Router, method: &str, path: &str, with: &[(&str, &str)]) -> StatusCode {
        send(router, method, path, with, Body::empty()).await
    }

    async fn send(
        router: &Router,
        method: &str,
        path: &str,
        with: &[(&str, &str)],
        body: Body,
    ) -> StatusCode {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in with {
            request = request.header(*name, HeaderValue::from_str(value).unwrap());
        }
        let request = request.body(body).unwrap();
        router.clone().oneshot(request).await.unwrap().status()
    }

    #[tokio::test]
    async fn starting_a_drain_needs_the_token() {
        let drain = Drain::new();
        let router = admin(&drain).router(guard());
        for with in [
            &[][..],
            &[("authorization", "Bearer opem")],
            &[("authorization", "Bearer opens")],
            &[("authorization", "open")],
        ] {
            let answered = ask(&router, "POST", "/api/v1/node/drain", with).await;
            assert_eq!(answered, StatusCode::UNAUTHORIZED, "{with:?}");
        }
        assert!(!drain.is_draining());
        let bearing = &[("authorization", "Bearer open")];
        assert_eq!(ask(&router, "GET", "/api/v1/node", bearing).await, 200);
        assert_eq!(
            ask(&router, "POST", "/api/v1/node/drain", bearing).await,
            200
        );
        assert!(drain.is_draining());
    }

    #[tokio::test]
    async fn the_second_token_only_reads_the_api() {
        let router = admin(&Drain::new()).router(guard());
        let reader = &[("authorization", "Bearer look")];
        for (method, path, status) in [
            ("GET", "/api/v1/keys", 200),
            ("POST", "/api/v1/keys", 403),
            ("DELETE", "/api/v1/keys/a", 403),
            ("GET", "/api/v1/node/drain", 200),
            ("POST", "/api/v1/node/drain", 403),
            ("POST", "/api/v1/node/traces", 403),
            ("POST", "/api/v1/apps/chat/deploy", 403),
            ("PUT", "/api/v1/segments/a.flv?stream=live/a", 403),
        ] {
            assert_eq!(ask(&router, method, path, reader).await, status, "{path}");
            assert_eq!(ask(&router, method, path, &[]).await, 401, "{path}");
        }
        assert_eq!(ask(&router, "GET", "/", &[]).await, 200);
    }

    #[tokio::test]
    async fn a_page_on_the_same_machine_cannot_ask() {
        let drain = Drain::new();
        let open = Settings {
            listen: Some(([127, 0, 0, 1], 9352).into()),
            is_open: true,
            ..Settings::default()
        };
        let router = admin(&drain).router(Guard::of_port(&open).unwrap());
        let page = &[("origin", "http://example.org")];
        let answered = ask(&router, "POST", "/api/v1/node/drain", page).await;
        assert_eq!(answered, StatusCode::FORBIDDEN);
        assert!(!drain.is_draining());
        assert_eq!(ask(&router, "POST", "/api/v1/node/drain", &[]).await, 200);
    }
}
