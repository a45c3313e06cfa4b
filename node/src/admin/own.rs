//! `/api/v1/node`: what a node answers about itself. These routes need no other node.

use std::sync::Arc;

use model::url;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::{Admin, Api, ApiCall, ApiReply, VERSION};
use crate::task::boxed;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DrainBody {
    #[serde(default)]
    terminating: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TraceBody {
    stream: String,
    #[serde(default = "one")]
    frames: u32,
}

const fn one() -> u32 {
    1
}

/// The whole API: these routes, and [`Admin::api`] for the others.
pub(super) fn serve(admin: Admin) -> Api {
    let admin = Arc::new(admin);
    Arc::new(move |call| {
        let Some(allowed) = methods(&call) else {
            return (admin.api)(call);
        };
        let admin = admin.clone();
        boxed(async move {
            let reply = answer(&admin, &call, allowed).await;
            reply.unwrap_or_else(|why| ApiReply::invalid(&why))
        })
    })
}

/// Wraps the API for public ports, where the routes below `/node` are refused.
pub(super) fn refuse(api: Api) -> Api {
    Arc::new(move |call| match methods(&call) {
        Some(_) => {
            let why = "only the admin port of a node has /node";
            boxed(async { ApiReply::error(403, "forbidden", why) })
        }
        None => api(call),
    })
}

/// The methods of the call's path, if it is one of these routes.
fn methods(call: &ApiCall) -> Option<&'static str> {
    match url::without_query(&call.target) {
        "/node" => Some("GET"),
        "/node/drain" => Some("GET, POST"),
        "/node/traces" => Some("POST"),
        _ => None,
    }
}

async fn answer(admin: &Admin, call: &ApiCall, allowed: &str) -> Result<ApiReply, String> {
    let (path, query) = url::split_query(&call.target);
    let progress = || json!({"draining": admin.drain.is_draining(), "left": (admin.left)()});
    let value = match (call.method.as_str(), path) {
        _ if !query.is_empty() => return Err("this path takes no parameters".into()),
        ("GET" | "HEAD", "/node") => {
            let mut status = (admin.status)().await;
            status["version"] = VERSION.into();
            status
        }
        ("GET" | "HEAD", "/node/drain") => progress(),
        ("POST", "/node/drain") => {
            match read::<DrainBody>(&call.body)?.terminating {
                true => admin.drain.start_terminating(),
                false => admin.drain.start(),
            }
            progress()
        }
        ("POST", "/node/traces") => {
            let TraceBody { stream, frames } = read(&call.body)?;
            let elsewhere = "frames are traced from the edge where they are published";
            return match &admin.trace {
                _ if stream.is_empty() => Err("stream: expected one such as live/a".into()),
                Some(trace) => Ok(trace(stream, frames).await),
                None => Ok(ApiReply::error(409, "refused", elsewhere)),
            };
        }
        _ => return Ok(ApiReply::only(allowed)),
    };
    Ok(ApiReply::new(200, &value))
}

/// An empty body is an empty object.
fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    // serde would also fill a struct from an array.
    let fields = match body
        .strip_prefix(b"\xef\xbb\xbf")
        .unwrap_or(body)
        .trim_ascii()
    {
        [] => Ok(Map::new()),
        body => serde_json::from_slice(body),
    };
    let read = fields.and_then(|fields| T::deserialize(Value::Object(fields)));
    read.map_err(|why| format!("the body: {why}"))
}
