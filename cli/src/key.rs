//! `selvage key`: keys with which clients publish, play, read and write, at all edges.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::input::{NewKey, Number, OwnSecret, PathQuery, Rotation, Text, Verbs};
use api::response::{ClosedPath, Key, SrtKey};
use api::routes::{IssueKey, ListKeys, OpenPath, RevokeKey, RotateKey};
use serde_json::json;

use crate::columns::{optional, text};
use crate::operate::{Admin, Answer, Listed, seconds, time};
use crate::site::Site;
use cli_exit::{self as exit, Failure};

/// Issue and revoke keys for publishers and players, for all edges.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Issue a key, and print it. The cluster keeps only its hash.
    ///
    /// A key for play, read or peer closes what it covers to clients without a key, unless an access rule lists that action.
    #[command(after_help = EXAMPLES)]
    New {
        /// Name of the key, to revoke it later.
        name: String,
        /// Actions that the key allows: publish, play, read, write, increment, append and presence (shared objects), and peer (RTMFP), separated by commas.
        #[arg(long, value_name = "WHAT", default_value = "publish")]
        may: String,
        /// Streams or objects that the key covers, such as live or live/cam* [default: all].
        #[arg(long, value_name = "PATH")]
        on: Option<String>,
        /// Public name of the stream, such as live/amy: the key is the stream key in OBS, and viewers never see it.
        #[arg(long = "as", value_name = "STREAM")]
        public: Option<String>,
        /// How long it is valid [default: until it is revoked].
        #[arg(long = "for", value_name = "TIME", value_parser = time)]
        time: Option<Duration>,
        /// How many streams may be published and played with it at a time, over all edges [default: any number].
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
        at_once: Option<u32>,
        /// File with the key to use, such as one that your encoders have already; - is standard input. A stream key of fewer than 16
        /// characters can appear in logs.
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
        #[command(flatten)]
        admin: Admin,
    },
    /// Let clients without a key use a path that keys have closed. Revoking the keys does not open the path.
    Open {
        /// The path as `selvage key list` shows it [default: that of the keys that cover everything].
        path: Option<String>,
        #[command(flatten)]
        admin: Admin,
    },
    /// List the keys, and the paths that they have closed.
    List {
        #[command(flatten)]
        admin: Admin,
    },
    /// Revoke a key, and disconnect the clients that use it.
    Revoke {
        /// Name of the key.
        name: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Replace a key with a new one, and print the new key.
    Rotate {
        /// Name of the key.
        name: String,
        /// How long the old key stays valid [default: not at all].
        #[arg(long, value_name = "TIME", value_parser = time)]
        grace: Option<Duration>,
        #[command(flatten)]
        admin: Admin,
    },
}

const EXAMPLES: &str = "\
Examples:
  selvage key new studio                  publishes any stream, with ?key=KEY after its name
  selvage key new amy --as live/amy       a stream key for one channel
  selvage key new club --may play --on live/club --for 30d
  selvage key new zoe --may play --on live/club --at-once 2     two viewers at a time";

/// Bytes of a file with a key.
const KEY_FILE_MAX: u64 = 4096;

/// Runs the command.
pub(crate) fn main(command: &Command) -> ExitCode {
    exit::run(run(command))
}

async fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::New {
            name,
            may,
            on,
            public,
            time,
            at_once,
            key_file,
            admin,
        } => {
            let own = key_file.as_deref().map(read).transpose()?;
            let body = NewKey {
                name: name.as_str().into(),
                may: Verbs::split(may),
                on: Text::given(on.as_deref()),
                public: Text::given(public.as_deref()),
                seconds: time.map(seconds),
                at_once: at_once.map(|it| Number(it.into())),
                key: own.map(|it| OwnSecret(it.into())),
            };
            let issued = admin.ask(IssueKey { body }).await?;
            let key = &issued.key;
            admin.print(&issued.json, &format!("{key}\n"))?;
            if !admin.json {
                let is_publisher = may.to_ascii_lowercase().contains("publish");
                let site = Site::of(admin).await;
                let srt = (site.srt.as_ref().filter(|_| is_publisher)).zip(issued.srt.as_ref());
                let srt = srt.map(|(server, srt)| {
                    srt.url(server, &before_key(on.as_deref(), public.as_deref()))
                });
                let site = Some(&site).filter(|it| is_publisher && it.is_configured);
                let server = site.map_or("rtmp://HOST", |it| &it.rtmp);
                say(&hint(
                    server,
                    key,
                    on.as_deref(),
                    public.as_deref(),
                    is_publisher,
                ));
                if let Some(url) = srt {
                    say(&format!("SRT     {url}"));
                }
                site.and_then(Site::encoders_note).into_iter().for_each(say);
                closing(may, on.as_deref())
                    .as_deref()
                    .into_iter()
                    .for_each(say);
            }
            Ok(())
        }
        Command::Rotate { name, grace, admin } => {
            let body = Rotation {
                key: None,
                grace: grace.map(seconds),
            };
            let name = name.clone();
            let issued = admin.ask(RotateKey { name, body }).await?;
            admin.print(&issued.json, &format!("{}\n", issued.key))?;
            if let Some(SrtKey { key, passphrase }) = issued.srt.as_ref().filter(|_| !admin.json) {
                say(&format!(
                    "If the key may publish, an SRT encoder uses {key} in its place, with the passphrase {passphrase}"
                ));
            }
            Ok(())
        }
        Command::Open { path, admin } => {
            let on = Text::given(path.as_deref());
            let answer = admin
                .ask(OpenPath {
                    query: PathQuery { on },
                })
                .await?;
            let path = path.as_deref().unwrap_or("everything");
            admin.print(&answer.json, &format!("opened {path}\n"))
        }
        Command::Revoke { name, admin } => {
            let answer = admin.ask(RevokeKey { name: name.clone() }).await?;
            admin.print(&answer.json, &format!("revoked {name}\n"))
        }
        Command::List { admin } => {
            let answer = admin.ask(ListKeys {}).await?;
            let closed = String::from_iter(answer.closed.iter().map(show_closed));
            let keys = answer.into_list("keys", |it| Listed::whole(it.keys)).items;
            admin.print(&json!(keys), &(table(&keys) + &closed))
        }
    }
}

/// Reads the first line that is no comment.
fn read(path: &Path) -> Result<String, Failure> {
    let is_input = path.as_os_str() == "-";
    let text = match is_input {
        true => node::text::read_from(std::io::stdin().lock(), KEY_FILE_MAX),
        false => node::text::read(path, KEY_FILE_MAX),
    };
    let text = text.map_err(|source| {
        Failure::file(
            format!("--key-file {}", node::config::nameable(path).display()),
            source,
        )
    })?;
    let mut lines = text.lines().map(str::trim);
    let key = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
    key.map(str::to_owned).ok_or_else(|| {
        Failure::Usage(format!(
            "--key-file {}: there is no key in it",
            path.display()
        ))
    })
}

/// How the key is used.
fn hint(
    server: &str,
    key: &str,
    on: Option<&str>,
    public: Option<&str>,
    is_publisher: bool,
) -> String {
    if let Some(public) = public {
        let app = public
            .trim_matches('/')
            .split('/')
            .next()
            .unwrap_or_default();
        return format!(
            "OBS     server  {server}/{app}    stream key  {key}\n\
             FFmpeg  {server}/{app}/{key}\n\
             It is not shown again. Viewers play {public}."
        );
    }
    let stream = example_stream(on);
    let (app, name) = stream.split_once('/').unwrap_or(("live", "NAME"));
    let obs = if is_publisher {
        format!("OBS     server  {server}/{app}    stream key  {name}?key={key}\n")
    } else {
        String::new()
    };
    format!("{obs}Others  {server}/{stream}?key={key}\nIt is not shown again.")
}

/// A stream that a key covers.
fn example_stream(on: Option<&str>) -> String {
    match on {
        Some(on) if on.contains('/') && !on.contains('*') => on.trim_matches('/').to_owned(),
        Some(on) => format!("{}/NAME", on.split('/').next().unwrap_or_default()),
        None => "live/NAME".to_owned(),
    }
}

/// The path and query that an encoder writes before its key.
fn before_key(on: Option<&str>, public: Option<&str>) -> String {
    match public.and_then(|public| public.trim_matches('/').split('/').next()) {
        Some(app) => format!("{app}/"),
        None => format!("{}?key=", example_stream(on)),
    }
}

/// What a new key closes to other clients.
fn closing(may: &str, on: Option<&str>) -> Option<String> {
    let may = may.to_ascii_lowercase();
    let open_by_default = ["play", "read", "peer"].into_iter();
    let closed = Vec::from_iter(open_by_default.filter(|verb| may.contains(verb)));
    let (verbs, path) = (closed.join(" and "), on.unwrap_or("all paths"));
    (!closed.is_empty()).then(|| {
        format!("Clients now need a key to {verbs} at {path}, unless an access rule admits them.")
    })
}

fn show_closed(ClosedPath { on, may }: &ClosedPath) -> String {
    let path = text(on.as_deref().unwrap_or("all paths"));
    format!("Closed to {} without a key: {path}\n", text(&may.join(",")))
}

/// The keys, in columns.
pub(crate) fn table(keys: &[Answer<Key>]) -> String {
    let mut rows = vec![
        ["NAME", "ALLOWS", "ON", "AS", "EXPIRES"]
            .map(str::to_owned)
            .to_vec(),
    ];
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default().as_secs();
    for key in keys {
        let expires = match key.until {
            None => "-".to_owned(),
            Some(until) if until <= now => "expired".to_owned(),
            Some(until) => {
                let left = Duration::from_secs(until - now);
                format!("in {}", node::config::format_duration(left))
            }
        };
        rows.push(vec![
            text(&key.name),
            key.may.join(","),
            optional(key.on.as_ref()),
            optional(key.public.as_ref()),
            expires,
        ]);
    }
    crate::columns::table(&rows)
}

#[allow(
    clippy::print_stderr,
    reason = "standard output has only the key, for programs"
)]
fn say(text: &str) {
    eprintln!("{text}");
}
