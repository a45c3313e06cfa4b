//! The first request of an RTSP session, its redirects, and the messages for the library's errors.

use jobs::endpoint::{Endpoint, Scheme};
use jobs::limits::STALL;
use jobs::pull::Obstacle;
use jobs::wire::Failure;
use model::url::{Url, decode};
use retina::client::{
    Credentials, Described, Session, SessionIdPolicy, SessionOptions, TeardownPolicy,
    UnassignedChannelDataPolicy,
};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use crate::job::Job;

pub(super) const REDIRECTS_MAX: usize = 5;

/// Bytes of a response that are searched for its `Location`.
const HEAD_MAX: u64 = 8 * 1024;

const USER_AGENT: &str = concat!("Selvage/", env!("CARGO_PKG_VERSION"));

/// Describes the source, at the end of its redirects.
pub(super) async fn follow(job: &Job, endpoint: &Endpoint) -> Result<Session<Described>, Obstacle> {
    let unusual =
        |why: &str| Obstacle::Unsupported(Failure::new("refused", &format!("{endpoint} {why}")));
    let mut at = endpoint.clone();
    for _ in 0..=REDIRECTS_MAX {
        let whole = at.url(&job.stream);
        let parts = Url::parse(&whole).unwrap_or_default();
        let url = url::Url::parse(&format!("rtsp://{}{}", parts.server, parts.rest));
        let url = url.map_err(|_| unusual("has an unusual URL"))?;
        let login = parts.login.map(credentials);
        let describe = |teardown| {
            let options = SessionOptions::default()
                .creds(login.clone())
                .user_agent(USER_AGENT.to_owned())
                .session_id(SessionIdPolicy::UseFirst)
                .unassigned_channel_data(UnassignedChannelDataPolicy::Ignore)
                .teardown(teardown);
            Session::describe(url.clone(), options)
        };
        let mut described = describe(TeardownPolicy::Auto).await;
        // For these servers the library repeats `TEARDOWN` on new connections, to any host that the server has named.
        let tool = described.as_ref().ok().and_then(Session::tool);
        if tool.is_some_and(|it| it.has_live555_tcp_bug()) && job.has_host_list() {
            drop(described);
            described = describe(TeardownPolicy::Never).await;
        }
        match described {
            Ok(session) => return Ok(session),
            Err(error) if matches!(error.status_code(), Some(300..400)) => {}
            Err(error) => return Err(obstacle(&error, &at)),
        }
        let to = location(&at, &url).await;
        let to = to.ok_or_else(|| unusual("redirects only after a login"))?;
        at = redirect(job, endpoint, &at, &to)?;
        if at.scheme == Scheme::Rtsps {
            return Err(unusual("redirects to rtsps://, which only FFmpeg reads"));
        }
    }
    Err(endless_redirects(endpoint))
}

/// Where a redirect of `at` leads, if the job may go there. `endpoint` is the rule's URL.
pub(super) fn redirect(
    job: &Job,
    endpoint: &Endpoint,
    at: &Endpoint,
    location: &str,
) -> Result<Endpoint, Obstacle> {
    let next = at.redirected(&job.stream, location);
    jobs::pull::check_redirect(endpoint, next, |host| job.may_reach(host))
}

pub(super) fn endless_redirects(endpoint: &Endpoint) -> Obstacle {
    let why = format!("{endpoint} redirects more than {REDIRECTS_MAX} times");
    Obstacle::Failed(Failure::new("refused", &why))
}

pub(super) fn silence(endpoint: &Endpoint) -> Failure {
    let why = format!("{endpoint} has not answered within {} s", STALL.as_secs());
    Failure::new("unreachable", &why)
}

fn credentials(login: &str) -> Credentials {
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    Credentials {
        username: decode(user).into_owned(),
        password: decode(password).into_owned(),
    }
}

/// Asks again, without a login, for the target of a redirect. The library shows only the status of a response.
async fn location(at: &Endpoint, url: &url::Url) -> Option<String> {
    let mut socket = TcpStream::connect((at.host.name.as_str(), at.host.port))
        .await
        .ok()?;
    let request = format!(
        "DESCRIBE {url} RTSP/1.0\r\nCSeq: 1\r\nAccept: application/sdp\r\nUser-Agent: {USER_AGENT}\r\n\r\n"
    );
    socket.write_all(request.as_bytes()).await.ok()?;
    let mut lines = BufReader::new(socket.take(HEAD_MAX)).lines();
    while let Some(line) = lines.next_line().await.ok()?.filter(|it| !it.is_empty()) {
        if let Some((name, value)) = line.split_once(':')
            && name.eq_ignore_ascii_case("location")
        {
            return Some(value.trim().to_owned());
        }
    }
    None
}

/// The message for an error, without secrets. The further lines of the library's errors quote packets and addresses.
pub(super) fn explain(error: &retina::Error, endpoint: &Endpoint) -> String {
    let text = error.to_string();
    let line = text.lines().next().unwrap_or_default();
    let line = line.trim_end_matches(": Unexpected RTSP response status");
    format!(
        "{endpoint}: {}",
        endpoint.redact(line.trim_end_matches("; buffered:"))
    )
}

/// What an error before the first packet means.
pub(super) fn obstacle(error: &retina::Error, endpoint: &Endpoint) -> Obstacle {
    Obstacle::of_error(
        &explain(error, endpoint),
        error.status_code(),
        &error.to_string(),
    )
}
