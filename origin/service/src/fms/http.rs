//! Calls over HTTP: `GET /admin/METHOD?auser=NAME&apswd=PASSWORD&ARGUMENT=VALUE`.

use std::net::SocketAddr;
use std::time::SystemTime;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use http::{HeaderValue, Method, Response, StatusCode, header, request};
use model::url;
use node::config::Secret;
use node::http::ClientAddr;
use tracing::info;

use super::arguments::Arguments;
use super::info::{Code, Info, REJECTED};
use super::listener::Service;
use super::methods::Caller;

pub(super) fn router(service: Service) -> Router {
    Router::new().fallback(
        async move |ConnectInfo(ClientAddr(peer)): ConnectInfo<ClientAddr>, request: Request| {
            answer(&request.into_parts().0, peer, &service).await
        },
    )
}

async fn answer(request: &request::Parts, peer: SocketAddr, service: &Service) -> Response<Body> {
    let path = request.uri.path().trim_matches('/');
    let method = path.strip_prefix("admin/");
    let (status, body, kind) = match (&request.method, method) {
        (&Method::GET | &Method::HEAD, Some(method)) => {
            let query = request.uri.query().unwrap_or_default();
            let info = call((method, query), peer, service).await;
            (
                StatusCode::OK,
                info.into_xml(SystemTime::now()),
                "text/xml; charset=utf-8",
            )
        }
        (&Method::GET | &Method::HEAD, None) => {
            let text = "expected /admin/METHOD?auser=NAME&apswd=PASSWORD\n";
            (StatusCode::NOT_FOUND, text.into(), "text/plain")
        }
        _ => {
            let text = "the administration API takes GET only\n";
            (StatusCode::METHOD_NOT_ALLOWED, text.into(), "text/plain")
        }
    };
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

async fn call((method, query): (&str, &str), peer: SocketAddr, service: &Service) -> Info {
    let (mut name, mut password) = (String::new(), String::new());
    let mut arguments = Vec::new();
    for (key, value) in url::pairs(query) {
        let (key, value) = (url::decode_form(key), url::decode_form(value));
        match key.to_ascii_lowercase().as_str() {
            "auser" => name = value,
            "apswd" => password = value,
            _ => arguments.push((key, value)),
        }
    }
    match service
        .users
        .log_in(name.clone(), Secret::new(password))
        .await
    {
        None => {
            info!(%peer, "administration API: wrong user or password");
            Info::error(Code::Rejected, REJECTED)
        }
        Some(rights) => {
            let caller = Caller { name, rights };
            let arguments = Arguments::named(arguments);
            service.methods.call(&caller, method, &arguments).await
        }
    }
}
