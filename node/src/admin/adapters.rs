//! The routes outside `/api`, which commands up to 0.3.0 and scripts of operators use. Each one translates its request into one
//! of the API, and the response back. Their errors are plain text.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Path, Query, RawQuery, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use model::url::{self, encode};
use model::{StreamKey, VhostName};
use serde_json::{Value, json};

use super::api::{FILES_MAX, SEGMENT_MAX};
use super::{Api, ApiCall, ApiReply, bodies};

/// Bytes of a secret that an operator brings.
const SECRET_MAX: usize = 1024;

/// Listed recordings: about 10 MB of JSON.
const LISTED_MAX: u64 = 100_000;

/// A response of the API that is no success.
struct Refused(ApiReply);

type Answer = Result<ApiReply, Refused>;

/// The status of an error outside `/api`, for that of the API.
#[must_use]
pub const fn plain_status(status: u16) -> StatusCode {
    match status {
        404 => StatusCode::NOT_FOUND,
        500.. => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::BAD_REQUEST,
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let message = self.0.value().err().unwrap_or_default();
        (plain_status(self.0.status), message + "\n").into_response()
    }
}

pub(super) fn routes(api: Api) -> Router {
    let keys = Router::new()
        .route("/keys", get(list_keys))
        .route("/keys/{name}", post(issue_key).delete(revoke_key))
        .route("/keys/{name}/rotate", post(rotate_key))
        .layer(DefaultBodyLimit::max(SECRET_MAX));
    let apps = Router::new()
        .route("/apps", get(list_apps))
        .route("/apps/log", get(app_log))
        .route("/apps/{app}/reload", post(reload_app))
        .route("/apps/{app}/deploy", post(deploy_app))
        .route("/apps/{app}/rollback", post(roll_back_app))
        .layer(DefaultBodyLimit::max(FILES_MAX));
    let recording = get(read_recording)
        .post(record)
        .put(store_segment)
        .delete(delete_recording);
    let recordings = Router::new()
        .route("/recordings", get(list_recordings))
        .route("/recordings/{*stream}", recording)
        .layer(DefaultBodyLimit::max(SEGMENT_MAX));
    Router::new()
        .route("/status", get(status))
        .route("/drain", get(drain_progress).post(drain))
        .route("/trace/{*stream}", post(trace))
        .route("/kick/{*what}", post(kick))
        .merge(keys)
        .merge(apps)
        .merge(recordings)
        .with_state(api)
}

async fn status(State(api): State<Api>) -> Answer {
    let mut status = value(&send(&api, "GET", "/node", "").await?);
    if let Some(fields) = status.as_object_mut() {
        fields.remove("version");
    }
    respond(&status)
}

async fn drain_progress(State(api): State<Api>) -> Answer {
    send(&api, "GET", "/node/drain", "").await
}

async fn drain(State(api): State<Api>, uri: Uri) -> Result<impl IntoResponse, Refused> {
    let terminating = only_parameter(uri.query(), "terminating").is_some_and(|it| it == "true");
    let body = json!({ "terminating": terminating });
    send(&api, "POST", "/node/drain", body.to_string()).await?;
    Ok((StatusCode::ACCEPTED, "draining\n"))
}

async fn trace(State(api): State<Api>, uri: Uri) -> Answer {
    let stream = rest_of(&uri, "/trace/")?;
    let body = json!({"stream": stream, "frames": number(&uri, "frames")?.unwrap_or(1)});
    send(&api, "POST", "/node/traces", body.to_string()).await
}

async fn kick(State(api): State<Api>, uri: Uri) -> Answer {
    let what = rest_of(&uri, "/kick/")?;
    let body = bodies::kick(&what, number(&uri, "for")?.unwrap_or_default().into());
    match send(&api, "POST", "/kicks", body.to_string()).await {
        Ok(reply) => respond(&json!({"closed": value(&reply)["closed"], "everywhere": true})),
        Err(refused) => match value(&refused.0) {
            partly if partly["closed"].is_number() => respond(
                &json!({"closed": partly["closed"], "everywhere": false, "why": partly["why"]}),
            ),
            _ => Err(refused),
        },
    }
}

async fn list_keys(State(api): State<Api>) -> Answer {
    respond(&value(&send(&api, "GET", "/keys", "").await?)["keys"])
}

type Parameters = BTreeMap<String, String>;

async fn issue_key(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(mut query): Query<Parameters>,
    secret: Bytes,
) -> Answer {
    let at_once = query
        .remove("at_once")
        .map(|it| it.parse::<u32>())
        .transpose();
    let at_once = at_once.map_err(|_| invalid("expected at_once=NUMBER"))?;
    let body = json!({
        "name": name,
        "may": query.remove("may").as_deref().and_then(bodies::verbs),
        "on": query.remove("on"),
        "as": query.remove("as"),
        "seconds": seconds(&mut query, "for")?,
        "at_once": at_once.filter(|most| *most > 0),
    });
    change_key(&api, "/keys", body, &query, &secret).await
}

async fn rotate_key(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(mut query): Query<Parameters>,
    secret: Bytes,
) -> Answer {
    let body = json!({"grace": seconds(&mut query, "grace")?});
    let target = format!("/keys/{}/rotate", encode(&name));
    change_key(&api, &target, body, &query, &secret).await
}

/// `unused` has the parameters that `body` has not taken.
async fn change_key(
    api: &Api,
    target: &str,
    mut body: Value,
    unused: &Parameters,
    secret: &[u8],
) -> Answer {
    if let Some(unknown) = unused.keys().next() {
        return Err(invalid(&format!("unknown parameter: {unknown}")));
    }
    let secret = str::from_utf8(secret).map_err(|_| invalid("the key is not UTF-8"))?;
    body["key"] = secret
        .trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
        .into();
    let changed = send(api, "POST", target, bodies::given(body).to_string()).await?;
    respond(&json!({"key": value(&changed)["key"]}))
}

async fn revoke_key(State(api): State<Api>, Path(name): Path<String>) -> Answer {
    send(&api, "DELETE", &format!("/keys/{}", encode(&name)), "").await
}

async fn list_apps(State(api): State<Api>) -> Answer {
    send(&api, "GET", "/apps", "").await
}

async fn app_log(State(api): State<Api>, uri: Uri) -> Answer {
    let after = only_parameter(uri.query(), "after").unwrap_or_default();
    send(
        &api,
        "GET",
        &format!("/apps/log?after={}", encode(&after)),
        "",
    )
    .await
}

async fn reload_app(State(api): State<Api>, Path(app): Path<String>) -> Answer {
    send(&api, "POST", &format!("/apps/{}/reload", encode(&app)), "").await
}

async fn deploy_app(State(api): State<Api>, Path(app): Path<String>, files: String) -> Answer {
    if files.is_empty() {
        return Err(invalid("there are no files"));
    }
    let body = bodies::deployment(&files).map_err(|why| invalid(&why.to_string()))?;
    send(
        &api,
        "POST",
        &format!("/apps/{}/deploy", encode(&app)),
        body.to_string(),
    )
    .await
}

async fn roll_back_app(State(api): State<Api>, Path(app): Path<String>) -> Answer {
    send(
        &api,
        "POST",
        &format!("/apps/{}/rollback", encode(&app)),
        "",
    )
    .await
}

async fn list_recordings(State(api): State<Api>) -> Answer {
    let target = format!("/recordings?limit={LISTED_MAX}&scan=true");
    let page = value(&send(&api, "GET", &target, "").await?);
    let mut list = json!({"recordings": page["recordings"]});
    if let Some(total) = page["total"].as_u64().filter(|total| *total > LISTED_MAX) {
        list["left_out"] = (total - LISTED_MAX).into();
    }
    respond(&list)
}

/// The path names a segment or a stream. Only the API knows the names of segments.
async fn read_recording(State(api): State<Api>, Path(path): Path<String>) -> Answer {
    if let Some((stream, name)) = path
        .rsplit_once('/')
        .filter(|(_, name)| name.ends_with(".flv"))
    {
        match export(&api, &bodies::segments(stream, Some(name))).await {
            Err(Refused(reply)) if reply.status == 400 => {}
            answer => return answer,
        }
    }
    let list = value(&export(&api, &bodies::segments(stream(&path)?, None)).await?);
    respond(&json!({"parts": list["segments"], "recording": list["recording"]}))
}

async fn store_segment(State(api): State<Api>, Path(path): Path<String>, file: Bytes) -> Answer {
    let expected = || invalid("expected the path of a stream, and the name and the file of a part");
    let (stream, name) = path
        .rsplit_once('/')
        .filter(|(_, name)| !name.is_empty())
        .ok_or_else(expected)?;
    match send(&api, "PUT", &bodies::segments(stream, Some(name)), file).await {
        Err(Refused(reply)) if reply.status == 400 => Err(expected()),
        answer => answer,
    }
}

async fn record(
    State(api): State<Api>,
    Path(path): Path<String>,
    RawQuery(query): RawQuery,
) -> Answer {
    let record = only_parameter(query.as_deref(), "record").and_then(|it| it.parse::<bool>().ok());
    let record = record.ok_or_else(|| invalid("expected ?record=true or ?record=false"))?;
    let target = format!("/recordings/{}", encode(stream(&path)?));
    send(
        &api,
        "POST",
        &target,
        json!({ "record": record }).to_string(),
    )
    .await
}

async fn delete_recording(State(api): State<Api>, Path(path): Path<String>) -> Answer {
    let target = format!("/recordings/{}", encode(stream(&path)?));
    let deleted = send(&api, "DELETE", &target, "").await?;
    respond(&json!({"pieces": value(&deleted)["segments"]}))
}

async fn send(api: &Api, method: &str, target: &str, body: impl Into<Bytes>) -> Answer {
    successful(api(ApiCall::new(method, target, body)).await)
}

/// The guard admits only the admin token to the route that calls this.
async fn export(api: &Api, target: &str) -> Answer {
    let call = ApiCall {
        may_export: true,
        ..ApiCall::get(target)
    };
    successful(api(call).await)
}

fn successful(reply: ApiReply) -> Answer {
    match reply.status {
        200 => Ok(reply),
        _ => Err(Refused(reply)),
    }
}

fn value(reply: &ApiReply) -> Value {
    serde_json::from_slice(&reply.body).unwrap_or_default()
}

fn respond(value: &Value) -> Answer {
    Ok(ApiReply::new(200, value))
}

fn invalid(why: &str) -> Refused {
    Refused(ApiReply::invalid(why))
}

/// These routes answer an invalid name with 400, and the API with 404.
fn stream(path: &str) -> Result<&str, Refused> {
    let key = StreamKey::at_path(VhostName::default_vhost(), path);
    key.map(|_| path).map_err(|why| invalid(&why.to_string()))
}

/// The path after `prefix`, without percent-encoding.
fn rest_of(uri: &Uri, prefix: &str) -> Result<String, Refused> {
    let rest = url::decode_strict(uri.path().strip_prefix(prefix).unwrap_or_default());
    rest.map(String::from)
        .ok_or_else(|| invalid("expected UTF-8, and two hexadecimal digits after each %"))
}

/// The number in a query that has nothing else.
fn number(uri: &Uri, name: &str) -> Result<Option<u32>, Refused> {
    let number = only_parameter(uri.query(), name).and_then(|number| number.parse().ok());
    match (number, uri.query()) {
        (None, Some(_)) => Err(invalid(&format!("expected ?{name}=NUMBER"))),
        (number, _) => Ok(number),
    }
}

/// The decoded value of `name`, if the query has no other parameter.
fn only_parameter(query: Option<&str>, name: &str) -> Option<String> {
    let query = query?;
    let value = url::values(query, name).next()?;
    (url::pairs(query).count() == 1).then(|| url::decode_form(value))
}

fn seconds(query: &mut Parameters, name: &str) -> Result<Option<u32>, Refused> {
    let seconds = query
        .remove(name)
        .map(|text| text.parse().map(bodies::duration));
    seconds
        .transpose()
        .map_err(|_| invalid(&format!("expected {name}=SECONDS")))
}
