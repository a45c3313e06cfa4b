//! How an RTMP URL is split, and how a job gets past the logins and redirects of its server.

use model::{Secret, StreamKey, url};

use super::{Endpoint, Host, Scheme};
use crate::limits::URL_MAX;
use crate::wire::Failure;

/// An application at an RTMP server. It has no `Debug`, because the application may have secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct Server {
    /// `rtmp` or `rtmps`.
    pub scheme: Scheme,
    /// Its host.
    pub host: Host,
    /// The application, with its instance and query.
    pub app: String,
}

/// The connections that it takes until a server accepts `connect`. A server rejects the first ones to ask for a login
/// (`authmod=adobe` or `authmod=llnw`), or to name another server.
pub struct Approach<'a> {
    endpoint: &'a Endpoint,
    server: Server,
    /// The parameters of the login that the next connection adds to the application.
    query: Secret,
    stage: Stage,
    redirects: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Anonymous,
    Named,
    Answered,
}

/// Redirects of one approach.
const REDIRECTS_MAX: u32 = 3;

/// Kick and Amazon IVS show their URL without the application. `rest` follows the host.
pub(super) fn with_usual_app(host: &Host, rest: &str) -> String {
    let path = rest.trim_start_matches('/');
    let lacks_app = path.is_empty() || path.starts_with("sk_") && !path.contains('/');
    match lacks_app && host.name.ends_with(".live-video.net") {
        true => format!("/app/{path}"),
        false => rest.to_owned(),
    }
}

/// A path with its query, as application and stream name.
pub(super) fn split(rest: &str) -> (&str, Option<&str>) {
    split_in_query(rest).unwrap_or_else(|| split_path(rest))
}

/// Splits `live2?backup=1/KEY`, where the name follows the query of the application. If the path has a name already, a slash
/// in the query belongs to a value such as a signature. FFmpeg would split there, too.
pub(super) fn split_in_query(rest: &str) -> Option<(&str, Option<&str>)> {
    let rest = rest.trim_start_matches('/');
    let path = url::without_query(rest);
    let instance = path.split_once('/').map_or("", |(_, instance)| instance);
    if !matches!(instance, "" | "_definst_") || path.contains("{stream}") {
        return None;
    }
    let (app, name) = rest.split_at(path.len() + rest[path.len()..].find('/')?);
    Some((app, Some(&name[1..]).filter(|it| !it.is_empty())))
}

/// The application has one or two segments, as in FFmpeg. A type prefix such as `mp4:` begins the name.
pub(super) fn split_path(rest: &str) -> (&str, Option<&str>) {
    let rest = rest.trim_start_matches('/');
    let path = url::without_query(rest);
    let Some((first, others)) = path
        .split_once('/')
        .filter(|_| !rest.ends_with('/') || path != rest)
    else {
        return (rest, None);
    };
    let instance = others.split_once('/').filter(|(it, _)| !it.contains(':'));
    let end = first.len() + instance.map_or(0, |(it, _)| it.len() + 1);
    (&rest[..end], Some(&rest[end + 1..]))
}

impl Endpoint {
    /// The RTMP server of a stream, and the stream's name there.
    #[must_use]
    pub fn server(&self, stream: &StreamKey) -> (Server, String) {
        let (app, name) = self.rtmp(stream);
        let (scheme, host) = (self.scheme, self.host.clone());
        (Server { scheme, host, app }, name)
    }

    /// The server that `from` names in a redirect or a reconnect request, with an absolute or a relative URL. That server will get
    /// the key. So it must be the rule's own host or one that `is_listed`, and must not lack the TLS that `from` has.
    ///
    /// # Errors
    /// Why the job does not follow.
    pub fn follow(
        &self,
        from: &Server,
        reference: &str,
        is_listed: &dyn Fn(&Host) -> bool,
    ) -> Result<Server, Failure> {
        let refuse = |why: &str| Failure::new("refused", &format!("{self} redirects to {why}"));
        let to = from.resolve(reference);
        let to = to.ok_or_else(|| refuse("a URL that is not one of RTMP or RTMPS"))?;
        let host = self.redact(&to.host.to_string());
        if from.scheme == Scheme::Rtmps && to.scheme != Scheme::Rtmps {
            Err(refuse(&format!("{host} without TLS")))
        } else if to.host != self.host && !is_listed(&to.host) {
            Err(refuse(&format!("{host}, which is not in jobs.hosts")))
        } else {
            Ok(to)
        }
    }
}

impl Server {
    fn resolve(&self, reference: &str) -> Option<Self> {
        if reference.len() > URL_MAX || reference.contains(char::is_control) {
            return None;
        }
        let absolute = match reference.starts_with("//") {
            true => format!("{}:{reference}", self.scheme.entry().0),
            false => reference.to_owned(),
        };
        let (mut to, path) = match url::Url::parse(&absolute) {
            Some(parts) => {
                let is_named = |it: &Scheme| parts.scheme.eq_ignore_ascii_case(it.entry().0);
                let scheme = [Scheme::Rtmp, Scheme::Rtmps].into_iter().find(is_named)?;
                let host = Host::of(parts, scheme.entry().1, false);
                let (host, app) = (host.filter(|_| parts.login.is_none())?, self.app.clone());
                (Self { scheme, host, app }, parts.rest)
            }
            None => (self.clone(), reference),
        };
        let parent = url::without_query(&self.app).rsplit_once('/');
        match (path.trim_matches('/'), parent) {
            ("", _) => {}
            (query, _) if query.starts_with('?') => {
                to.app = format!("{}{query}", url::without_query(&self.app));
            }
            (app, Some((parent, _))) if !path.starts_with('/') => {
                to.app = format!("{parent}/{app}");
            }
            (app, _) => app.clone_into(&mut to.app),
        }
        Some(to)
    }
}

impl<'a> Approach<'a> {
    /// Begins at `server`, with the login of `endpoint`.
    #[must_use]
    pub fn new(endpoint: &'a Endpoint, server: Server) -> Self {
        Self {
            endpoint,
            server,
            query: Secret::default(),
            stage: Stage::Anonymous,
            redirects: 0,
        }
    }

    /// The server of the next connection.
    #[must_use]
    pub const fn server(&self) -> &Server {
        &self.server
    }

    /// The application in its `connect`, with the parameters of the login.
    #[must_use]
    pub fn app(&self) -> String {
        let (app, query) = (&self.server.app, self.query.expose());
        match (query.is_empty(), app.contains('?')) {
            (true, _) => app.clone(),
            (false, true) => format!("{app}&{query}"),
            (false, false) => format!("{app}?{query}"),
        }
    }

    /// The server has rejected `connect` and named another one. See [`Endpoint::follow`].
    ///
    /// # Errors
    /// Why no further connection follows.
    pub fn handle_redirect(
        &mut self,
        reference: &str,
        is_listed: &dyn Fn(&Host) -> bool,
    ) -> Result<(), Failure> {
        if self.redirects == REDIRECTS_MAX {
            return Err(self.refusal("redirects again and again"));
        }
        let server = self.endpoint.follow(&self.server, reference, is_listed)?;
        *self = Self {
            redirects: self.redirects + 1,
            ..Self::new(self.endpoint, server)
        };
        Ok(())
    }

    /// The server has rejected `connect` with this description. Returns whether that is a step of a login, so that another
    /// connection follows. `random` must be unpredictable.
    ///
    /// # Errors
    /// The login has failed.
    pub fn handle_rejection(&mut self, description: &str, random: u32) -> Result<bool, Failure> {
        let is_named = |mode: &&str| description.contains(&format!("authmod={mode}"));
        let Some(mode) = ["adobe", "llnw"].into_iter().find(is_named) else {
            return Ok(false);
        };
        let Some((user, password)) = self.endpoint.login.expose().split_once(':') else {
            return Err(self.refusal("asks for a login: write USER:PASSWORD@ before the host"));
        };
        let (user, password) = (url::decode(user), url::decode(password));
        let asked = description
            .split_once("?reason=needauth")
            .map(|it| it.1.trim());
        let named = format!("authmod={mode}&user={user}");
        let (stage, query) = match (self.stage, asked) {
            (Stage::Anonymous, None) => (Stage::Named, named),
            (Stage::Anonymous | Stage::Named, Some(asked)) => {
                let login = (&*user, &*password);
                let answer = self.answer(mode, login, asked, &format!("{random:08x}"));
                (Stage::Answered, format!("{named}&{answer}"))
            }
            (Stage::Named, None) | (Stage::Answered, _) => {
                return Err(self.refusal("has refused the user or the password"));
            }
        };
        (self.stage, self.query) = (stage, query.into());
        Ok(true)
    }

    /// The parameters that answer the challenge `asked`. Servers expect them unescaped. `own` is the client's challenge.
    fn answer(&self, mode: &str, (user, password): (&str, &str), asked: &str, own: &str) -> String {
        let value = |name| url::values(asked, name).next();
        if mode == "llnw" {
            let (nonce, count) = (value("nonce").unwrap_or_default(), "00000001");
            let app = url::without_query(&self.server.app);
            let response = access::login::llnw_at(app, (user, password), nonce, (count, own));
            return format!("nonce={nonce}&cnonce={own}&nc={count}&response={response}");
        }
        let salted = (user, value("salt").unwrap_or_default(), password);
        let theirs = value("opaque").or(value("challenge")).unwrap_or_default();
        let response = access::login::adobe_salted(salted, (theirs, own));
        let opaque = value("opaque").map_or_else(String::new, |it| format!("&opaque={it}"));
        format!("challenge={own}&response={response}{opaque}")
    }

    fn refusal(&self, why: &str) -> Failure {
        Failure::new("refused", &format!("{} {why}", self.endpoint))
    }
}
