//! `selvage key`: keys with which clients publish, play, read and write, at all edges.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::Method;
use model::url::encode;
use node::admin::bodies;
use serde_json::{Value, json};

use crate::operate::{Admin, seconds, time};
use cli_exit::{self as exit, Failure};

/// Issue and revoke keys for publishers and players, for all edges.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Issue a key, and print it. The cluster keeps only its hash.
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
        /// File with the key to use, such as one that your encoders have already; - is standard input.
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
        #[command(flatten)]
        admin: Admin,
    },
    /// List the keys.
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
  selvage key new zoe --may play --at-once 2     two viewers at a time";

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
            let body = json!({
                "name": name,
                "may": bodies::verbs(may),
                "on": on,
                "as": public,
                "seconds": time.map(seconds),
                "at_once": at_once,
                "key": key_file.as_deref().map(read).transpose()?,
            });
            let key = new_secret(admin, "/keys", bodies::given(body)).await?;
            if !admin.json {
                let is_publisher = may.to_ascii_lowercase().contains("publish");
                say(&hint(&key, on.as_deref(), public.as_deref(), is_publisher));
            }
            Ok(())
        }
        Command::Rotate { name, grace, admin } => {
            let target = format!("/keys/{}/rotate", encode(name));
            let body = json!({"grace": seconds(grace.unwrap_or_default())});
            new_secret(admin, &target, body).await.map(drop)
        }
        Command::Revoke { name, admin } => {
            let target = format!("/keys/{}", encode(name));
            let answer = admin.api(Method::DELETE, &target, None).await?;
            admin.print(&answer, &format!("revoked {name}\n"))
        }
        Command::List { admin } => {
            let keys = &admin.api(Method::GET, "/keys", None).await?["keys"];
            admin.print(keys, &table(keys))
        }
    }
}

/// Issues or rotates a key. Prints and returns its secret.
async fn new_secret(admin: &Admin, target: &str, body: Value) -> Result<String, Failure> {
    let answer = admin.api(Method::POST, target, Some(body)).await?;
    let key = answer["key"].as_str();
    let key = key.ok_or_else(|| Failure::Refused("the answer has no key".to_owned()))?;
    admin.print(&answer, &format!("{key}\n"))?;
    Ok(key.to_owned())
}

/// Reads the first line that is no comment.
fn read(path: &Path) -> Result<String, Failure> {
    let is_input = path.as_os_str() == "-";
    let text = match is_input {
        true => node::text::read_from(std::io::stdin().lock(), KEY_FILE_MAX),
        false => node::text::read(path, KEY_FILE_MAX),
    };
    let text = text.map_err(|source| Failure::File {
        path: format!("--key-file {}", node::config::nameable(path).display()),
        source,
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
fn hint(key: &str, on: Option<&str>, public: Option<&str>, is_publisher: bool) -> String {
    if let Some(public) = public {
        let app = public
            .trim_matches('/')
            .split('/')
            .next()
            .unwrap_or_default();
        return format!(
            "OBS     server  rtmp://HOST/{app}    stream key  {key}\n\
             FFmpeg  rtmp://HOST/{app}/{key}\n\
             It is not shown again. Viewers play {public}."
        );
    }
    let stream = match on {
        Some(on) if on.contains('/') && !on.contains('*') => on.trim_matches('/').to_owned(),
        Some(on) => format!("{}/NAME", on.split('/').next().unwrap_or_default()),
        None => "live/NAME".to_owned(),
    };
    let (app, name) = stream.split_once('/').unwrap_or(("live", "NAME"));
    let obs = match is_publisher {
        true => format!("OBS     server  rtmp://HOST/{app}    stream key  {name}?key={key}\n"),
        false => String::new(),
    };
    format!("{obs}Others  rtmp://HOST/{stream}?key={key}\nIt is not shown again.")
}

/// The keys, in columns.
fn table(keys: &Value) -> String {
    let mut rows = vec![
        ["NAME", "ALLOWS", "ON", "AS", "EXPIRES"]
            .map(str::to_owned)
            .to_vec(),
    ];
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default().as_secs();
    for key in keys.as_array().into_iter().flatten() {
        let text = |field: &str| key[field].as_str().unwrap_or("-").to_owned();
        let may = key["may"].as_array().into_iter().flatten();
        let may: Vec<&str> = may.filter_map(Value::as_str).collect();
        let expires = match key["until"].as_u64() {
            None => "-".to_owned(),
            Some(until) if until <= now => "expired".to_owned(),
            Some(until) => {
                let left = Duration::from_secs(until - now);
                format!("in {}", node::config::format_duration(left))
            }
        };
        rows.push(vec![
            text("name"),
            may.join(","),
            text("on"),
            text("as"),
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
