//! A client of the admin API.

use std::net::SocketAddr;

use serde_json::Value;

use super::http::{Request, Response};
use super::until::{SOON, until_ok};

/// The admin token of the lab's edges and origins.
pub const TOKEN: &str = "s3cret-of-the-operator";

/// The read token of a planned cluster.
pub const READ_TOKEN: &str = "s3cret-of-the-reader";

/// The admin API of one node.
#[derive(Clone, Debug)]
pub struct Api {
    /// The admin port.
    pub addr: SocketAddr,
    /// The bearer token of all requests.
    pub token: String,
}

impl Api {
    /// A client with this token.
    pub fn new(addr: SocketAddr, token: &str) -> Self {
        let token = token.to_owned();
        Self { addr, token }
    }

    /// Sends a request with the token. The request has the whole path, and the response need not be JSON.
    #[track_caller]
    pub fn send(&self, request: Request) -> Response {
        let request = request.headers(&[format!("Authorization: Bearer {}", self.token)]);
        request.send(self.addr).unwrap()
    }

    /// `request` has a method, a target and perhaps a body, separated by spaces.
    #[track_caller]
    pub fn ask(&self, request: &str) -> (u16, Value) {
        let mut words = request.splitn(3, ' ');
        let mut word = || words.next().unwrap_or_default();
        let request = Request::new(word(), &format!("/api/v1{}", word())).body(word().as_bytes());
        let response = self.send(request);
        let value = serde_json::from_str(&response.text());
        (
            response.status,
            value.unwrap_or_else(|_| panic!("no JSON: {}", response.text())),
        )
    }

    /// The response to [`Self::ask`], which must have the status 200.
    #[track_caller]
    pub fn must(&self, request: &str) -> Value {
        let (status, value) = self.ask(request);
        assert_eq!(status, 200, "{request}: {value}");
        value
    }

    /// The first response to `GET target` that is as wanted.
    #[track_caller]
    pub fn until(&self, target: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        until_ok(SOON, || match self.ask(&format!("GET {target}")) {
            (200, value) if is_wanted(&value) => Ok(value),
            (_, value) => Err(format!("{target} is {value}")),
        })
    }

    /// Waits until a stream has `count` broadcasts with a recording. Returns them, the oldest first.
    #[track_caller]
    pub fn until_recorded(&self, stream: &str, count: usize) -> Vec<Value> {
        let recorded = |list: &Value| {
            let all = list["broadcasts"].as_array().unwrap().iter().rev();
            Vec::from_iter(all.filter(|one| one["recording"].is_object()).cloned())
        };
        let target = format!("/broadcasts?stream={stream}");
        recorded(&self.until(&target, |list| recorded(list).len() == count))
    }

    /// Waits until the recording of a stream's latest broadcast is complete, with `count` publishes. Returns their epochs.
    #[track_caller]
    pub fn until_publishes(&self, stream: &str, count: usize) -> Vec<u64> {
        let target = format!("/broadcasts/latest/segments?stream={stream}");
        epochs(&self.until(&target, |list| {
            list["recording"] == false && epochs(list).len() == count
        }))
    }
}

/// The publishes in a list of segments.
pub fn epochs(list: &Value) -> Vec<u64> {
    let names = list["segments"].as_array().unwrap().iter();
    let fields = names.map(|name| name.as_str().unwrap().split('-').nth(1).unwrap());
    let mut epochs = Vec::from_iter(fields.map(|field| field.parse::<u64>().unwrap()));
    epochs.dedup();
    epochs
}

/// The length of a JSON array, or 0 for another value.
pub fn len(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}
