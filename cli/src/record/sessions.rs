//! The commands of `selvage record` about single sessions.

use std::time::Duration;

use http::Method;
use model::url::encode;
use recording::sessions::Title;
use serde_json::{Value, json};

use crate::json::items;
use crate::operate::Admin;
use crate::progress::clock;
use cli_exit::Failure;

/// A session, as arguments.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Named {
    /// Stream, such as live/a.
    stream: String,
    /// ID of the session, as `record sessions` lists it.
    id: u64,
    /// If several sessions have this ID: when the wanted one began, in seconds since 1970.
    #[arg(long, value_name = "SECONDS")]
    began: Option<u64>,
}

/// The flags of commands that are about the whole recording without them.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Only {
    /// Only the session with this ID, as `record sessions` lists it.
    #[arg(long, value_name = "ID")]
    session: Option<u64>,
    /// If several sessions have this ID: when the wanted one began, in seconds since 1970.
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
    /// Its target in the API.
    pub(super) fn target(&self) -> String {
        let began = self.began.map(|it| format!("&began={it}"));
        let (stream, began) = (encode(&self.stream), began.unwrap_or_default());
        format!("/sessions/{}?stream={stream}{began}", self.id)
    }

    pub(super) async fn set_title(&self, title: &Title, admin: &Admin) -> Result<(), Failure> {
        let done = match title.as_str() {
            "" => "has no title".to_owned(),
            title => format!("is named {title}"),
        };
        let body = json!({"title": title.as_str()});
        self.ask(Method::POST, Some(body), &done, admin).await
    }

    pub(super) async fn set_hidden(&self, is_hidden: bool, admin: &Admin) -> Result<(), Failure> {
        let done = match is_hidden {
            true => "is hidden from viewers",
            false => "is visible to viewers",
        };
        let body = json!({ "hidden": is_hidden });
        self.ask(Method::POST, Some(body), done, admin).await
    }

    pub(super) async fn delete(&self, admin: &Admin) -> Result<(), Failure> {
        self.ask(Method::DELETE, None, "is deleted", admin).await
    }

    async fn ask(
        &self,
        method: Method,
        body: Option<Value>,
        done: &str,
        admin: &Admin,
    ) -> Result<(), Failure> {
        let answer = admin.api(method, &self.target(), body).await?;
        let text = format!("session {} of {} {done}\n", self.id, self.stream);
        admin.print(&answer, &text)
    }
}

pub(crate) async fn list(stream: &str, admin: &Admin) -> Result<(), Failure> {
    let target = format!("/recordings/{}", encode(stream));
    let answer = admin.api(Method::GET, &target, None).await?;
    let mut text = format!(
        "{:>13}  {:<19} {:>10} {:>9}  {:<7}  title\n",
        "ID", "began (UTC)", "duration", "MB", "viewers"
    );
    for session in items(&answer["sessions"]) {
        let number = |name: &str| session[name].as_u64().unwrap_or_default();
        let began = model::date::rfc3339(Duration::from_secs(number("began")));
        let line = format!(
            "{:>13}  {} {:>10} {:>9.1}  {:<7}  {}",
            number("id"),
            began[..19].replace('T', " "),
            clock(model::MediaTime(number("seconds").saturating_mul(1_000))),
            session["bytes"].as_f64().unwrap_or_default() / 1e6,
            match session["hidden"] == true {
                true => "hidden",
                false => "visible",
            },
            session["title"].as_str().unwrap_or_default()
        );
        text += line.trim_end();
        text.push('\n');
    }
    for origin in items(&answer["silent"]).filter_map(Value::as_str) {
        text += &format!("{origin} does not answer, and may have more\n");
    }
    admin.print(&answer, &text)
}

pub(super) async fn end(stream: &str, admin: &Admin) -> Result<(), Failure> {
    let target = format!("/sessions/stop?stream={}", encode(stream));
    let answer = admin.api(Method::POST, &target, None).await?;
    let text = format!("session {} of {stream} has ended\n", answer["id"]);
    admin.print(&answer, &text)
}

pub(super) async fn ticket(stream: &str, admin: &Admin) -> Result<(), Failure> {
    let target = format!("/tickets?stream={}", encode(stream));
    let answer = admin.api(Method::POST, &target, None).await?;
    let page = answer["page"].as_str().unwrap_or_default();
    admin.print(&answer, &format!("{page}\n"))
}

/// Reads the value of `--from` or `--to`.
pub(super) fn time(text: &str) -> Result<u64, &'static str> {
    recording::sessions::parse_time(text).ok_or("expected a time such as 90, 1:30 or 1:01:30.5")
}
