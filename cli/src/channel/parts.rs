//! The commands about a channel's images, links and rules.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::input::{
    ChannelName, NewDestination, NewLink, Number, PushOptions, RuleOptions, Switch, Text,
};
use api::response::{AddedRule, Done};
use api::{Route, routes};
use serde_json::json;
use settings::poster::Slot;

use super::{Named, show};
use crate::columns::text;
use crate::inspect::Flags;
use crate::jobs::{Arguments, Push};
use crate::operate::{Listed, seconds, time};
use cli_exit::Failure;

#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Poster {
    /// Upload a PNG, JPEG or WebP file of up to 1 MiB. The server removes its metadata, such as a location.
    Set {
        #[command(flatten)]
        channel: Named,
        /// The image.
        file: PathBuf,
    },
    /// Write the image to a new file.
    Save {
        #[command(flatten)]
        channel: Named,
        /// The file to make.
        file: PathBuf,
    },
    /// Remove the image.
    Remove(Named),
}

#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Link {
    /// Issue a share link, and print it. It is not shown again.
    New {
        #[command(flatten)]
        channel: Named,
        /// Whom it is for.
        #[arg(long, value_name = "TEXT")]
        label: Option<String>,
        /// How long it is valid [default: until it is revoked].
        #[arg(long = "for", value_name = "TIME", value_parser = time)]
        time: Option<Duration>,
        /// The share link's holder also moderates the chat.
        #[arg(long)]
        moderator: bool,
    },
    /// List the share links.
    List(Named),
    /// Revoke a share link: its viewers are disconnected.
    Revoke {
        #[command(flatten)]
        channel: Named,
        /// ID of the share link, as `link list` shows it.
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
    Remove(Chosen),
    /// Stop sending to a destination, and keep its key.
    Off(Chosen),
    /// Send to a destination again.
    On(Chosen),
    /// List the platforms that need only a stream key.
    Presets(Flags),
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Chosen {
    #[command(flatten)]
    channel: Named,
    /// Name of the destination, as `channel show` lists it.
    name: String,
}

/// The commands about a rule of which a channel has at most one. `A` has the arguments of `set`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum One<A: clap::Args> {
    /// Add this setting to the channel, or replace the previous one.
    Set {
        #[command(flatten)]
        channel: Named,
        #[command(flatten)]
        rule: A,
    },
    /// Remove this setting from the channel.
    Remove(Named),
}

impl Poster {
    pub(super) async fn run(&self, slot: Slot) -> Result<(), Failure> {
        let what = format!("the {}", slot.name());
        match self {
            Self::Set { channel, file } => {
                let file = read(file)?.into();
                let image = match slot {
                    Slot::Poster => {
                        channel
                            .ask(|name| routes::SetChannelPoster { name, file })
                            .await?
                    }
                    Slot::Picture => {
                        channel
                            .ask(|name| routes::SetChannelPicture { name, file })
                            .await?
                    }
                };
                let line = format!("{}: {what} is {}\n", channel.name, show::poster(&image));
                channel.admin.print(&image.json, &line)
            }
            Self::Save { channel, file } => {
                let saved = match slot {
                    Slot::Poster => {
                        channel
                            .ask(|name| routes::GetChannelPoster { name })
                            .await?
                    }
                    Slot::Picture => {
                        channel
                            .ask(|name| routes::GetChannelPicture { name })
                            .await?
                    }
                };
                let written = File::create_new(file).and_then(|mut it| it.write_all(&saved.data.0));
                written.map_err(|source| failure(file, source))?;
                channel.admin.print(&json!(saved.poster), "")
            }
            Self::Remove(channel) => match slot {
                Slot::Poster => {
                    channel
                        .remove(|name| routes::RemoveChannelPoster { name }, &what)
                        .await
                }
                Slot::Picture => {
                    channel
                        .remove(|name| routes::RemoveChannelPicture { name }, &what)
                        .await
                }
            },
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
                moderator,
            } => {
                let body = NewLink {
                    moderator: *moderator,
                    label: label.clone(),
                    seconds: time.map(|it| Number(seconds(it).into())),
                };
                let issued = channel.ask(|name| routes::IssueLink { name, body }).await?;
                channel.print_url(&issued.page.clone(), issued).await
            }
            Self::List(channel) => {
                let shown = channel.ask(|name| routes::GetChannel { name }).await?;
                let links = shown.into_list("links", |it| Listed::whole(it.links)).items;
                channel
                    .admin
                    .print(&json!({ "links": links }), &show::links(&links))
            }
            Self::Revoke { channel, id } => {
                let id = id.clone();
                channel
                    .remove(|name| routes::RevokeLink { name, id }, "the link")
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
                let mut options = push.options()?;
                let is_word = |it: &str| it.bytes().all(|it| it.is_ascii_alphabetic());
                let preset = options.url.take_if(|it| is_word(it.0.expose()));
                if preset.is_some() && options.key.is_none() {
                    let why = "a preset needs --key-file with the platform's stream key";
                    return Err(Failure::Usage(why.to_owned()));
                }
                let destination = NewDestination {
                    preset: preset.map(|it| it.0.expose().into()),
                    name: name.as_deref().map(Text::from),
                };
                let body = (destination, PushOptions(options));
                add(channel, |name| routes::AddChannelDestination { name, body }).await
            }
            Self::Off(Chosen { channel, name }) | Self::On(Chosen { channel, name }) => {
                let (rule, on) = (name.clone(), matches!(self, Self::On(_)));
                let body = Switch { on };
                let route = |name| routes::SwitchChannelDestination { name, rule, body };
                let state = if on { "on" } else { "off" };
                let line = format!("{}: {} is {state}\n", channel.name, text(name));
                channel.admin.print(&channel.ask(route).await?.json, &line)
            }
            Self::Remove(Chosen { channel, name }) => {
                let rule = name.clone();
                let route = |name| routes::RemoveChannelDestination { name, rule };
                channel.remove(route, "the destination").await
            }
            Self::Presets(Flags { admin }) => {
                let answer = admin.ask(routes::ListPresets {}).await?;
                admin.print(&answer.json, &show::presets(&answer.presets))
            }
        }
    }
}

impl<A: Arguments> One<A> {
    /// `set` and `remove` make the routes, and `what` names the rule in a sentence.
    pub(super) async fn run<S: Route<Response = AddedRule>, R: Route<Response = Done>>(
        &self,
        set: fn(ChannelName, RuleOptions) -> S,
        remove: fn(ChannelName) -> R,
        what: &str,
    ) -> Result<(), Failure> {
        match self {
            Self::Set { channel, rule } => {
                let options = rule.options()?;
                add(channel, |name| set(name, options)).await
            }
            Self::Remove(channel) => channel.remove(remove, what).await,
        }
    }
}

async fn add<R: Route<Response = AddedRule>>(
    channel: &Named,
    route: impl FnOnce(ChannelName) -> R,
) -> Result<(), Failure> {
    let added = channel.ask(route).await?;
    channel
        .admin
        .print(&added.json, &format!("{}\n", text(&added.name)))
}

/// A file that is too large is refused here, because the server would close the connection during its upload.
fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let (mut bytes, most) = (Vec::new(), api::channels::poster::BYTES_MAX);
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
