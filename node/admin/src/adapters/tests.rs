use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use parking_lot::Mutex;
use tower::ServiceExt as _;

use super::*;

/// Sends a method, a path and perhaps a body. Returns the call of the API, if there was one, and the status with the body.
async fn adapt(request: &str, reply: ApiReply) -> (String, String) {
    let seen = Arc::new(Mutex::new(String::new()));
    let saw = seen.clone();
    let router = routes(Arc::new(move |call| {
        let body = String::from_utf8_lossy(&call.body);
        *saw.lock() = format!("{} {} {body}", call.method, call.target);
        Box::pin(std::future::ready(reply.clone()))
    }));
    let mut words = request.splitn(3, ' ');
    let mut word = || words.next().unwrap_or_default().to_owned();
    let request = Request::builder().method(&*word()).uri(word());
    let response = router
        .oneshot(request.body(Body::from(word())).unwrap())
        .await
        .unwrap();
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    let seen = seen.lock().clone();
    (seen, format!("{status} {}", String::from_utf8_lossy(&body)))
}

#[tokio::test]
async fn requests_become_those_of_the_api() {
    for (request, call) in [
        (
            "POST /drain?terminating=true",
            r#"POST /node/drain {"terminating":true}"#,
        ),
        (
            "POST /trace/live/a",
            r#"POST /node/traces {"frames":1,"stream":"live/a"}"#,
        ),
        (
            "POST /trace/live/%D0%BA%20b?frames=7",
            r#"POST /node/traces {"frames":7,"stream":"live/к b"}"#,
        ),
        (
            "POST /kick/10.0.0.0/8?for=6",
            r#"POST /kicks {"address":"10.0.0.0/8","seconds":6}"#,
        ),
        (
            "POST /kick/live/a",
            r#"POST /kicks {"seconds":0,"stream":"live/a"}"#,
        ),
        ("POST /kick/amy", r#"POST /kicks {"key":"amy","seconds":0}"#),
        (
            "POST /keys/amy?may=&at_once=0",
            r#"POST /keys {"name":"amy"}"#,
        ),
        (
            "POST /keys/amy?may=Play,read&as=live%2Famy&for=60",
            r#"POST /keys {"as":"live/amy","may":["play","read"],"name":"amy","seconds":60}"#,
        ),
        (
            "POST /keys/Zo%C3%AB/rotate?grace=5 \u{feff}old-Key_7\r\n",
            r#"POST /keys/Zo%C3%AB/rotate {"grace":5,"key":"old-Key_7"}"#,
        ),
        (
            r#"POST /apps/a/deploy {"b":"c"}"#,
            r#"POST /apps/a/deploy {"encoding":"latin1","files":{"b":"c"}}"#,
        ),
        (
            "GET /recordings/live/a/1.flv",
            "GET /segments/1.flv?stream=live%2Fa ",
        ),
    ] {
        assert_eq!(adapt(request, ApiReply::new(200, &json!({}))).await.0, call);
    }
}

#[tokio::test]
async fn malformed_requests_do_not_reach_the_api() {
    for (request, why) in [
        ("POST /trace/a%2", "hexadecimal"),
        ("POST /trace/a%FF", "UTF-8"),
        ("POST /trace/a?frames=", "frames=NUMBER"),
        ("POST /trace/a?n=1", "frames=NUMBER"),
        ("POST /keys/amy?for=1h", "for=SECONDS"),
        ("POST /keys/amy?until=5", "until"),
        ("POST /apps/a/deploy", "no files"),
        ("POST /recordings/live/a", "record=true"),
    ] {
        let (call, response) = adapt(request, ApiReply::new(200, &json!({}))).await;
        assert!(
            call.is_empty() && response.starts_with("400") && response.contains(why),
            "{request}: {response}"
        );
    }
}

#[tokio::test]
async fn errors_are_text_with_the_released_statuses() {
    for (code, response) in [
        (ErrorCode::NotFound, "404 no\n"),
        (ErrorCode::Refused, "400 no\n"),
        (ErrorCode::Unavailable, "504 no\n"),
    ] {
        let reply = ApiReply::error(code, "no");
        assert_eq!(adapt("POST /kick/amy", reply).await.1, response);
    }
}
