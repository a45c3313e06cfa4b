//! The commands of `selvage record` about single sessions.

use std::time::Duration;

use api::input::{
    NoFields, Number, PartQuery, SessionChange, SessionId, SessionQuery, StreamQuery,
};
use api::response::Recording;
use api::routes::{
    ChangeSession, DeleteSession, GetRecording, GetSession, IssueTicket, StopSession,
};
use api::{ApiCall, Route as _};
use recording::sessions::Title;
use serde_json::Value;

use crate::operate::Admin;
use crate::progress::clock;
use cli_exit::Failure;

/// A session, as arguments.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Named {
    /// Stream, such as live/a.
    stream: String,
    /// ID of the broadcast, as `record sessions` lists it.
    id: u64,
    /// If several broadcasts have this ID: when the wanted one began, in seconds since 1970.
    #[arg(long, value_name = "SECONDS")]
    began: Option<u64>,
}

/// The flags of commands that are about the whole recording without them.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Only {
    /// Only the broadcast with this ID, as `record sessions` lists it.
    #[arg(long, value_name = "ID")]
    session: Option<u64>,
    /// If several broadcasts have this ID: when the wanted one began, in seconds since 1970.
    #[arg(long, value_name = "SECONDS", requires = "session")]
    began: Option<u64>,
}

impl Only {
    pub(super) fn of(self, stream: &str) -> Option<Named> {
        Some(Named {
            stream: stream.to_owned(),
            id: self.session?,
            began: self.began,
        })
    }
}

impl Named {
    fn address(&self) -> (SessionId, (StreamQuery, SessionQuery)) {
        let (stream, began) = (self.stream.as_str().into(), self.began.map(Number));
        (SessionId(self.id), (stream, SessionQuery { began }))
    }

    /// The request for the segments of a part of the session.
    pub(super) fn segments(&self, part: PartQuery) -> ApiCall {
        let (id, (stream, query)) = self.address();
        let query = (stream, query, part);
        GetSession { id, query }.call()
    }

    pub(super) async fn set_title(&self, title: &Title, admin: &Admin) -> Result<(), Failure> {
        let done = match title.as_str() {
            "" => "has no title".to_owned(),
            title => format!("is named {title}"),
        };
        let body = SessionChange {
            title: Some(title.as_str().to_owned()),
            hidden: None,
        };
        self.change(body, &done, admin).await
    }

    pub(super) async fn set_hidden(&self, is_hidden: bool, admin: &Admin) -> Result<(), Failure> {
        let done = match is_hidden {
            true => "is hidden from viewers",
            false => "is visible to viewers",
        };
        let body = SessionChange {
            title: None,
            hidden: Some(is_hidden),
        };
        self.change(body, done, admin).await
    }

    pub(super) async fn delete(&self, admin: &Admin) -> Result<(), Failure> {
        let (id, query) = self.address();
        let answer = admin.ask(DeleteSession { id, query }).await?;
        self.print(&answer.json, "is deleted", admin)
    }

    async fn change(&self, body: SessionChange, done: &str, admin: &Admin) -> Result<(), Failure> {
        let (id, query) = self.address();
        let shows = body.hidden == Some(false);
        let answer = admin.ask(ChangeSession { id, query, body }).await?;
        let done = match shows && answer.private {
            true => "is visible to viewers with a share link",
            false => done,
        };
        self.print(&answer.json, done, admin)
    }

    fn print(&self, answer: &Value, done: &str, admin: &Admin) -> Result<(), Failure> {
        let text = format!("session {} of {} {done}\n", self.id, self.stream);
        admin.print(answer, &text)
    }
}

pub(crate) async fn list(stream: &str, admin: &Admin) -> Result<(), Failure> {
    let stream = stream.into();
    let answer = admin.ask(GetRecording { stream }).await?;
    admin.print(&answer.json, &table(&answer))
}

pub(crate) fn table(recording: &Recording) -> String {
    let mut text = format!(
        "{:>13}  {:<19} {:>12} {:>9}  {:<7}  title\n",
        "ID", "began (UTC)", "duration", "MB", "viewers"
    );
    for session in &recording.sessions {
        let began = model::date::rfc3339(Duration::from_secs(session.began));
        let line = format!(
            "{:>13}  {} {:>12} {:>9.1}  {:<7}  {}",
            session.id,
            began[..19].replace('T', " "),
            clock(model::MediaTime(session.seconds.saturating_mul(1_000))),
            session.bytes as f64 / 1e6,
            match (session.hidden, session.private) {
                (true, _) => "hidden",
                (false, true) => "private",
                (false, false) => "visible",
            },
            session.title.as_deref().unwrap_or_default()
        );
        text += line.trim_end();
        text.push('\n');
    }
    for origin in &recording.silent {
        text += &format!("{origin} does not answer, and may have more\n");
    }
    text
}

pub(super) async fn end(stream: &str, admin: &Admin) -> Result<(), Failure> {
    let (query, body) = (stream.into(), NoFields {});
    let answer = admin.ask(StopSession { query, body }).await?;
    let text = format!(
        "the recording of session {} of {stream} has ended\n",
        answer.id
    );
    admin.print(&answer.json, &text)
}

pub(super) async fn ticket(stream: &str, admin: &Admin) -> Result<(), Failure> {
    let (query, body) = (stream.into(), NoFields {});
    let answer = admin.ask(IssueTicket { query, body }).await?;
    let page = &answer.page;
    admin.print(&answer.json, &format!("{page}\n"))
}

/// Reads the value of `--from` or `--to`.
pub(crate) fn time(text: &str) -> Result<u64, &'static str> {
    recording::sessions::parse_time(text).ok_or("expected a time such as 90, 1:30 or 1:01:30.5")
}
