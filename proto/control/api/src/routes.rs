//! The routes of `/api/v1`. One table, in `routes/table.rs`, serves routing, the methods of a 405, the limits of bodies, typed
//! calls and the OpenAPI document.
//!
//! Each route is a struct with the parameters of its path, its `query` and its `body`:
//!
//! ```
//! use selvage_api::Route as _;
//! use selvage_api::input::RecordSwitch;
//! use selvage_api::routes::Record;
//!
//! let call = Record { stream: "live/a".into(), body: RecordSwitch { record: true } }.call();
//! assert_eq!((&*call.method, &*call.target), ("POST", "/recordings/live%2Fa"));
//! ```

#[cfg(test)]
mod document;
#[cfg(test)]
mod released;
mod table;

use bytes::Bytes;
use model::url;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::table::*;
use crate::{ApiCall, ApiReply, Error, Request, read_json};

/// Bytes of a request's body, unless its route names another limit.
pub const BODY_MAX: usize = 16 << 10;

/// Bytes of the files of a deployment, as JSON. Origins refuse more.
pub const FILES_MAX: usize = 8 << 20;

/// Bytes of a recording segment.
#[allow(
    clippy::cast_possible_truncation,
    reason = "a segment is kept in memory"
)]
pub const SEGMENT_MAX: usize = recording::limits::FILE_BYTES_MAX as usize;

/// A request for one route.
pub trait Route: Sized {
    /// The body of a successful response.
    type Response;

    /// The HTTP method.
    const METHOD: Method;

    /// The path below `/api/v1`. `{name}` stands for one segment, and `{*name}` for all the rest.
    const PATH: &str;

    /// Writes the request.
    fn call(self) -> ApiCall;

    /// Reads a request whose method and path are those of this route.
    ///
    /// # Errors
    /// A parameter or a field is unknown, missing or invalid.
    fn read(call: &ApiCall) -> Result<Self, Error>;

    /// Whether `path` is that of this route, whatever the method is.
    #[must_use]
    fn is_at(path: &str) -> bool {
        parameters(Self::PATH, path).is_some()
    }

    /// Writes a successful response.
    fn reply(response: Self::Response) -> ApiReply
    where
        Self::Response: Serialize,
    {
        ApiReply::ok(response)
    }

    /// Reads a response.
    ///
    /// # Errors
    /// The message of a response that is no success.
    fn response(reply: &ApiReply) -> Result<Self::Response, String>
    where
        Self::Response: DeserializeOwned,
    {
        read_json(&reply.value()?)
    }
}

/// The methods that routes have, in the order of a 405's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, clippy::upper_case_acronyms, reason = "HTTP names them")]
pub enum Method {
    GET,
    POST,
    PUT,
    DELETE,
}

/// A row of the table.
#[derive(Debug)]
pub struct Entry {
    method: Method,
    path: &'static str,
    body_max: usize,
    /// `None` for a route that the receiving node answers by itself.
    request: Option<Parse>,
    #[cfg(test)]
    describe: fn(&mut document::Operation<'_>),
}

type Parse = fn(&ApiCall) -> Result<Request, Error>;

impl Method {
    const fn name(self) -> &'static str {
        match self {
            Self::GET => "GET",
            Self::POST => "POST",
            Self::PUT => "PUT",
            Self::DELETE => "DELETE",
        }
    }
}

impl Entry {
    /// Finds the route of a request. `HEAD` counts as `GET`.
    ///
    /// # Errors
    /// No route has the path, or none of those has the method.
    pub fn find(method: &str, target: &str) -> Result<&'static Self, Error> {
        let path = url::without_query(target);
        let fitting = TABLE
            .iter()
            .filter_map(|it| Some((parameters(it.path, path)?.len(), it.path)));
        // A literal part of a path takes precedence over a parameter.
        let (_, template) = fitting.min().ok_or_else(|| no_route(path))?;
        let at_path = || TABLE.iter().filter(move |it| it.path == template);
        let method = if method == "HEAD" { "GET" } else { method };
        at_path()
            .find(|it| it.method.name() == method)
            .ok_or_else(|| {
                let mut methods: Vec<_> = at_path().map(|it| it.method).collect();
                methods.sort();
                Error::Method(Vec::from_iter(methods.into_iter().map(Method::name)).join(", "))
            })
    }

    /// Whether this is the route `R`.
    #[must_use]
    pub fn is<R: Route>(&self) -> bool {
        (self.method, self.path) == (R::METHOD, R::PATH)
    }
}

/// The most bytes that the body of a request may have.
#[must_use]
pub fn body_max(method: &str, target: &str) -> usize {
    Entry::find(method, target).map_or(BODY_MAX, |it| it.body_max)
}

impl Request {
    /// Reads a request about the cluster.
    ///
    /// # Errors
    /// There is no such route, or a parameter is unknown, missing or invalid.
    pub fn parse(call: &ApiCall) -> Result<Self, Error> {
        let parse = Entry::find(&call.method, &call.target)?.request;
        parse.ok_or_else(|| no_route(url::without_query(&call.target)))?(call)
    }
}

/// The parameters in `path`, still percent-encoded, if it fits the template.
fn parameters<'a>(template: &str, path: &'a str) -> Option<Vec<&'a str>> {
    let mut rest = Some(path.strip_prefix('/').unwrap_or(path));
    let mut found = Vec::new();
    for wanted in template.split('/').skip(1) {
        let segment;
        (segment, rest) = match rest?.split_once('/') {
            Some((segment, after)) if !wanted.starts_with("{*") => (segment, Some(after)),
            Some(_) | None => (rest?, None),
        };
        match wanted.starts_with('{') {
            true if !segment.is_empty() => found.push(segment),
            false if segment == wanted => {}
            true | false => return None,
        }
    }
    rest.is_none().then_some(found)
}

/// Fills the parameters into the template. `query` is empty, or begins with `?`.
fn write_call(
    method: Method,
    template: &str,
    parameters: &[String],
    query: &str,
    body: Bytes,
) -> ApiCall {
    let (mut target, mut parameters) = (String::new(), parameters.iter());
    for segment in template.split('/').skip(1) {
        target.push('/');
        match segment
            .starts_with('{')
            .then(|| parameters.next())
            .flatten()
        {
            Some(parameter) => target += &url::encode(parameter),
            None => target += segment,
        }
    }
    ApiCall::new(method.name(), &(target + query), body)
}

fn no_route(path: &str) -> Error {
    let path: String = path
        .strip_prefix('/')
        .unwrap_or(path)
        .chars()
        .take(100)
        .collect();
    Error::NotFound(format!(
        "there is no route /{path}; /api/v1/openapi.json lists all"
    ))
}

/// The first of the values, which lets a macro give an optional part a default.
macro_rules! first {
    ($value:expr $(, $other:expr)*) => {
        $value
    };
}

/// Declares a struct for each row, and `TABLE`. `routes/table.rs` describes the syntax.
macro_rules! routes {
    ($(
        $(#[doc = $doc:literal])+
        $method:ident $path:literal $name:ident {
            $(path($($(#[doc = $about:literal])? $parameter:ident: $kind:ty),+))?
            $(header($header:literal, $header_about:literal))?
            $(query($query:ty))?
            $(body($body:ty $(, max = $body_max:expr)?))?
            $(file(max = $file_max:expr))?
        } -> $response:ty $(, csv($csv:literal))? $(=> $request:expr)?;
    )*) => {
        $(
            $(#[doc = $doc])+
            #[derive(Debug)]
            #[allow(missing_docs, reason = "the types of the fields are documented")]
            pub struct $name {
                $($($(#[doc = $about])? pub $parameter: $kind,)+)?
                $(pub query: $query,)?
                $(pub body: $body,)?
                $(
                    #[doc = concat!("At most `", stringify!($file_max), "` bytes.")]
                    pub file: Bytes,
                )?
            }

            impl Route for $name {
                type Response = $response;
                const METHOD: Method = Method::$method;
                const PATH: &str = $path;

                fn call(self) -> ApiCall {
                    let parameters = [$($(self.$parameter.to_string()),+)?];
                    let query = first!($(write_query(json_of::<$query>(&self.query)),)? String::new());
                    let body = first!(
                        $(write_body(json_of::<$body>(&self.body)).into(),)?
                        $(first!(self.file, $file_max),)?
                        Bytes::new()
                    );
                    write_call(Self::METHOD, $path, &parameters, &query, body)
                }

                fn read(call: &ApiCall) -> Result<Self, Error> {
                    let (_path, query) = url::split_query(&call.target);
                    $(
                        let mut found = parameters($path, _path).unwrap_or_default().into_iter();
                        $(let $parameter = InPath::read(found.next().unwrap_or_default())?;)+
                    )?
                    let _query = first!($(read_query::<$query>(query)?,)? read_query::<NoFields>(query)?);
                    Ok(Self {
                        $($($parameter,)+)?
                        $(query: first!(_query, None::<$query>),)?
                        $(body: read_body::<$body>(&call.body)?,)?
                        $(file: first!(call.body.clone(), $file_max),)?
                    })
                }
            }
        )*

        pub(super) static TABLE: &[Entry] = &[$(Entry {
            method: Method::$method,
            path: $path,
            body_max: first!($($($body_max,)?)? $($file_max,)? BODY_MAX),
            request: first!(
                $(Some(|call| {
                    let convert: fn($name) -> Result<Request, Error> = $request;
                    convert($name::read(call)?)
                }),)?
                None
            ),
            #[cfg(test)]
            describe: |it| {
                it.name(stringify!($name), &[$($doc),+]);
                $($(it.path::<$kind>(stringify!($parameter), first!($($about,)? ""));)+)?
                $(it.header($header, $header_about);)?
                $(it.query::<$query>();)?
                $(it.body::<$body>();)?
                $(first!(it.file(), $file_max);)?
                it.response::<$response>();
                $(it.csv($csv);)?
            },
        }),*];
    };
}
use {first, routes};
