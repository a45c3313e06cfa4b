//! The commands about a channel's poster, links and rules.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::response::PosterFile;
use http::Method;
use model::url::encode;
use serde_json::{Value, json};

use super::{Named, TIMEOUT, show};
use crate::columns::text;
use crate::inspect::Flags;
use crate::jobs::{Arguments, Push};
use crate::operate::{seconds, time};
use cli_exit::Failure;

#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Poster {
    /// Upload a PNG, JPEG or WebP file of up to 1 MiB.
    Set {
        #[command(flatten)]
        channel: Named,
        /// The image.
        file: PathBuf,
    },
    /// Write the poster to a new file.
    Save {
        #[command(flatten)]
        channel: Named,
        /// The file to make.
        file: PathBuf,
    },
    /// Remove the poster.
    Remove(Named),
}

#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Link {
    /// Issue a link, and print it. It is not shown again.
    New {
        #[command(flatten)]
        channel: Named,
        /// Whom it is for.
        #[arg(long, value_name = "TEXT")]
        label: Option<String>,
        /// How long it is valid [default: until it is revoked].
        #[arg(long = "for", value_name = "TIME", value_parser = time)]
        time: Option<Duration>,
    },
    /// List the links.
    List(Named),
    /// Revoke a link: its viewers are disconnected.
    Revoke {
        #[command(flatten)]
        channel: Named,
        /// ID of the link, as `link list` shows it.
        id: String,
    },
}

#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Destination {
    /// Add a destination, and print its name. In place of the URL, name a preset such as youtube, with --key-file.
    Add {
        #[command(flatten)]
        channel: Named,
        #[command(flatten)]
        push: Push,
        /// Its name. A destination with this name is replaced [default: from the URL].
        #[arg(long)]
        name: Option<String>,
    },
    /// Remove a destination, and end its connection.
    Remove {
        #[command(flatten)]
        channel: Named,
        /// Name of the destination, as `channel show` lists it.
        name: String,
    },
    /// List the platforms that need only a stream key.
    Presets(Flags),
}

/// The commands about a rule of which a channel has at most one. `A` has the arguments of `set`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum One<A: clap::Args> {
    /// Set this rule of the channel, or replace the previous one.
    Set {
        #[command(flatten)]
        channel: Named,
        #[command(flatten)]
        rule: A,
    },
    /// Remove this rule of the channel.
    Remove(Named),
}

impl Poster {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Set { channel, file } => {
                let (target, body) = (channel.target("/poster"), read(file)?);
                let reply = channel
                    .admin
                    .call(TIMEOUT, Method::PUT, &target, body.into());
                let poster = reply.await?.value().map_err(Failure::Unhealthy)?;
                let line = format!(
                    "{}: the poster is {}\n",
                    channel.name,
                    show::poster(&poster)
                );
                channel.admin.print(&poster, &line)
            }
            Self::Save { channel, file } => {
                let answer = channel.ask(Method::GET, "/poster", None).await?;
                let PosterFile { poster, data } = serde_json::from_value(answer)
                    .map_err(|_| Failure::Refused("the answer has no poster".to_owned()))?;
                let written = File::create_new(file).and_then(|mut it| it.write_all(&data.0));
                written.map_err(|source| failure(file, source))?;
                channel.admin.print(&json!(poster), "")
            }
            Self::Remove(channel) => channel.remove("/poster", "the poster").await,
        }
    }
}

impl Link {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::New {
                channel,
                label,
                time,
            } => {
                let body = json!({"label": label, "seconds": time.map(seconds)});
                channel.issue("/links", body).await
            }
            Self::List(channel) => {
                let links = channel.get().await?["links"].take();
                channel
                    .admin
                    .print(&json!({ "links": links }), &show::links(&links))
            }
            Self::Revoke { channel, id } => {
                channel
                    .remove(&format!("/links/{}", encode(id)), "the link")
                    .await
            }
        }
    }
}

impl Destination {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Add {
                channel,
                push,
                name,
            } => {
                let mut body = push.fields()?;
                let is_word = |it: &str| it.bytes().all(|it| it.is_ascii_alphabetic());
                if body["url"].as_str().is_some_and(is_word) {
                    if body["key"].is_null() {
                        let why = "a preset needs --key-file with the platform's stream key";
                        return Err(Failure::Usage(why.to_owned()));
                    }
                    body["preset"] = body["url"].take();
                }
                body["name"] = json!(name);
                set(channel, "destinations", body).await
            }
            Self::Remove { channel, name } => {
                let rest = format!("/destinations/{}", encode(name));
                channel.remove(&rest, "the destination").await
            }
            Self::Presets(Flags { admin }) => {
                let answer = admin.api(Method::GET, "/presets", None).await?;
                admin.print(&answer, &show::presets(&answer["presets"]))
            }
        }
    }
}

impl<A: Arguments> One<A> {
    /// `part` is its name in the API.
    pub(super) async fn run(&self, part: &str) -> Result<(), Failure> {
        match self {
            Self::Set { channel, rule } => set(channel, part, rule.fields()?).await,
            Self::Remove(channel) => {
                channel
                    .remove(&format!("/{part}"), &format!("the {part}"))
                    .await
            }
        }
    }
}

async fn set(channel: &Named, part: &str, body: Value) -> Result<(), Failure> {
    let added = channel.post_given(&format!("/{part}"), body).await?;
    channel
        .admin
        .print(&added, &format!("{}\n", text(&added["name"])))
}

/// A file that is too large is refused here, because the server would close the connection during its upload.
fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let (mut bytes, most) = (Vec::new(), api::channels::Poster::BYTES_MAX);
    let read = File::open(path).and_then(|it| it.take(most as u64 + 1).read_to_end(&mut bytes));
    match read.map_err(|source| failure(path, source))? > most {
        true => Err(Failure::Unusable {
            path: path.display().to_string(),
            why: "a poster has at most 1 MiB: scale it down to 1280 x 720, or save it as JPEG"
                .to_owned(),
        }),
        false => Ok(bytes),
    }
}

fn failure(path: &Path, source: std::io::Error) -> Failure {
    let path = path.display().to_string();
    Failure::File { path, source }
}
