//! `selvage open`: shows what a closed server would open and delete, and opens the server if the operator agrees.

use std::io::{self, IsTerminal as _, Write as _};
use std::process::ExitCode;

use api::input::{PageQuery, Reviewed};
use api::response::{Channel, Key, Opening, Rule, StoredBroadcast};
use api::routes::{GetChannel, GetOpening, ListChannels, ListJobs, ListKeys, Open};
use serde_json::json;

use crate::backup::stored::date;
use crate::columns::{optional, table, text};
use crate::operate::{Admin, Answer, Listed};
use cli_exit::{self as exit, Failure};

/// Open a server that is closed after a restore, or because its access rules are missing.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Flags {
    /// Open the server without asking.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    admin: Admin,
}

const HELP: &str = "\
The command first shows what will open and what retention will delete. All other commands work while the server is closed.
Without a terminal and without --yes, the server stays closed, and the exit code is 4.";

/// Everything that becomes available when the server opens.
struct Review {
    opening: Answer<Opening>,
    channels: Vec<Answer<Channel>>,
    /// The recorded broadcasts that are not hidden, by their stream.
    broadcasts: Vec<(String, Listed<Answer<StoredBroadcast>>)>,
    keys: Vec<Answer<Key>>,
    rules: Vec<Answer<Rule>>,
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(Box::pin(run(flags)))
}

async fn run(Flags { yes, admin }: &Flags) -> Result<(), Failure> {
    let mut opening = admin.ask(GetOpening {}).await?;
    let Some(reviewed) = opening.review.clone() else {
        opening.add("open", true);
        return admin.print(&opening.json, "The server is open.\n");
    };
    let review = Review::read(admin, opening).await?;
    if !admin.json {
        exit::print(&review.text())?;
    }
    if !(*yes || !admin.json && confirms()?) {
        admin.print(&review.json(false), "")?;
        let why = "the server stays closed; --yes opens it";
        return Err(Failure::Refused(why.to_owned()));
    }
    let body = Reviewed {
        review: reviewed.as_str().into(),
    };
    admin.ask(Open { body }).await?;
    admin.print(&review.json(true), "\nThe server is open.\n")
}

fn confirms() -> Result<bool, Failure> {
    if !io::stdin().is_terminal() {
        return Ok(false);
    }
    let mut answer = String::new();
    write!(io::stderr(), "\nOpen the server? [y/N] ")
        .and_then(|()| io::stdin().read_line(&mut answer))
        .map_err(|source| Failure::here("cannot read the answer", source))?;
    Ok(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}

impl Review {
    async fn read(admin: &Admin, opening: Answer<Opening>) -> Result<Self, Failure> {
        let route = |after| ListChannels {
            query: PageQuery::longest(after),
        };
        let listed = admin.all_pages(route, "channels", |page| {
            Listed::new(page.channels, page.paging.next, Vec::new())
        });
        let mut channels = Vec::new();
        for channel in listed.await?.items {
            let name = channel.name.parse();
            let name = name.map_err(|_| Failure::Unhealthy("a channel has no name".to_owned()))?;
            channels.push(admin.ask(GetChannel { name }).await?);
        }
        let mut broadcasts = Vec::new();
        for recording in crate::record::list(admin).await? {
            let mut all = crate::broadcast::list(&recording.stream, admin).await?;
            all.items
                .retain(|one| one.recording.is_some() && one.visibility.as_str() != "hidden");
            broadcasts.push((recording.stream.clone(), all));
        }
        let keys = admin.ask(ListKeys {}).await?;
        let rules = admin.ask(ListJobs {}).await?;
        Ok(Self {
            opening,
            channels,
            broadcasts,
            keys: keys.into_list("keys", |all| Listed::whole(all.keys)).items,
            rules: (rules.into_list("rules", |all| Listed::whole(all.rules))).items,
        })
    }

    fn json(&self, is_open: bool) -> serde_json::Value {
        let broadcasts = self.broadcasts.iter().flat_map(|(_, all)| &all.items);
        let mut all = self.opening.json.clone();
        all["open"] = json!(is_open);
        all["channels"] = json!(self.channels);
        all["broadcasts"] = json!(Vec::from_iter(broadcasts));
        all["keys"] = json!(self.keys);
        all["rules"] = json!(self.rules);
        all
    }

    /// The conclusions come last, next to the question.
    fn text(&self) -> String {
        let mut shown = section("Channels", ["NAME", "WHO MAY WATCH"], self.audiences());
        for (stream, all) in &self.broadcasts {
            if !all.items.is_empty() || !all.silent.is_empty() {
                let listing = crate::broadcast::listing(all);
                shown += &format!("Recorded broadcasts of {}\n{listing}\n", text(stream));
            }
        }
        if self.opening.restored {
            shown += &section("Share links", ["CHANNEL", "ID", "LABEL"], self.links());
            if !self.keys.is_empty() {
                shown += &format!("Keys\n{}\n", crate::key::table(&self.keys));
            }
            let heading = ["NAME", "KIND", "STREAMS", "TARGET", "STARTS"];
            shown += &section("Destinations and other jobs", heading, self.jobs());
            shown += "The server is closed, because its data is from a backup, a copy or a lost data folder. Later changes are lost:\n\
                hide or delete broadcasts, make channels private, revoke links, and replace keys and the admin token again.\n";
        }
        for expiring in &self.opening.expiring {
            let (stream, before) = (text(&expiring.stream), date(expiring.before));
            shown +=
                &format!("Retention will delete what {stream} has recorded before {before}.\n");
        }
        for action in &self.opening.unruled {
            let what = match action.as_str() {
                "play" => "play public channels, recordings and files".to_owned(),
                "read" => "read shared objects".to_owned(),
                other => text(other),
            };
            shown += &if self.opening.missing_rules.contains(action) {
                format!(
                    "ACCESS RULES ARE MISSING that have guarded this data. Without them, everybody may {what}.\n"
                )
            } else {
                format!("The configuration has no rule against it, so everybody may {what}.\n")
            };
        }
        shown
    }

    fn audiences(&self) -> impl Iterator<Item = [String; 2]> {
        let is_unruled = self.opening.unruled.iter().any(|action| action == "play");
        self.channels.iter().map(move |channel| {
            let who = if channel.summary.settings.private {
                "private: viewers with a link"
            } else if is_unruled && channel.summary.needs_key {
                "viewers with a key"
            } else if is_unruled {
                "public: everybody"
            } else {
                "public: as the access rules allow"
            };
            [text(&channel.summary.name), who.to_owned()]
        })
    }

    fn links(&self) -> impl Iterator<Item = [String; 3]> {
        self.channels.iter().flat_map(|channel| {
            let valid = channel.links.iter().filter(|link| !link.expired);
            valid.map(|link| [&channel.summary.name, &link.id, &link.label].map(|cell| text(cell)))
        })
    }

    fn jobs(&self) -> impl Iterator<Item = [String; 5]> {
        self.rules.iter().filter(|rule| !rule.off).map(|rule| {
            let starts = if rule.paused {
                "after selvage push start"
            } else {
                "at once"
            };
            [
                text(&rule.name),
                text(rule.kind.as_str()),
                text(&rule.streams),
                optional(rule.target.as_ref()),
                starts.to_owned(),
            ]
        })
    }
}

/// A table with a title, or nothing if it has no rows.
fn section<const N: usize>(
    title: &str,
    heading: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let heading = std::iter::once(heading.map(str::to_owned));
    let rows = Vec::from_iter(heading.chain(rows).map(Vec::from));
    if rows.len() == 1 {
        return String::new();
    }
    format!("{title}\n{}\n", table(&rows))
}
