//! `selvage app`: applications with scripts.

mod folder;
mod import;
mod tar;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use http::Method;
use model::url::encode;
use node::admin::bodies;
use serde_json::{Value, json};

use crate::json::items;
use crate::operate::Admin;
use crate::remote::warn;
use cli_exit::{self as exit, Failure};

/// List, deploy and reload applications with scripts, and read what they say.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the applications of all origins, and their instances.
    List {
        #[command(flatten)]
        admin: Admin,
    },
    /// Start the instances of an application again, with its newest files. Clients stay connected.
    Reload {
        /// Application, such as chat.
        app: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// List the features that an application uses and Selvage lacks, with file and line. Fails if there are any. Needs
    /// no server.
    Check {
        /// Folder with main.asc or main.far, such as apps/chat.
        folder: PathBuf,
        /// A host that apps.connect will list. Repeat it for more.
        #[arg(long, value_name = "HOST")]
        connect: Vec<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Store the persistent shared objects of an application's folder (.fso files) in the cluster.
    Import(import::Flags),
    /// Copy a new version of an application to all origins. Running instances keep their version.
    Deploy {
        /// Folder with main.asc or main.far, such as apps/chat; or - for a tar archive of it on standard input.
        folder: PathBuf,
        /// Application [default: the name of the folder].
        #[arg(long)]
        name: Option<String>,
        /// Start its instances again with the new version. Clients stay connected.
        #[arg(long)]
        reload: bool,
        #[command(flatten)]
        admin: Admin,
    },
    /// Go back to the version before the last deployment. A second rollback undoes the first.
    Rollback {
        /// Application, such as chat.
        app: String,
        /// Start its instances again with that version. Clients stay connected.
        #[arg(long)]
        reload: bool,
        #[command(flatten)]
        admin: Admin,
    },
    /// Show what scripts have traced, and their errors.
    Log {
        /// Only this application, such as chat, or instance, such as chat/room1.
        app: Option<String>,
        /// Wait for more.
        #[arg(short, long)]
        follow: bool,
        #[command(flatten)]
        admin: Admin,
    },
}

/// How long a deployment may take.
const DEPLOY_PATIENCE: Duration = Duration::from_secs(45);

/// How often the log is read while it is followed.
const EVERY: Duration = Duration::from_millis(500);

/// Runs the command.
pub(crate) fn main(command: &Command) -> ExitCode {
    exit::run(run(command))
}

async fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::List { admin } => {
            let answer = admin.api(Method::GET, "/apps", None).await?;
            admin.print(&answer, &table(&answer))
        }
        Command::Import(flags) => import::run(flags).await,
        Command::Check {
            folder,
            connect,
            json,
        } => {
            let name = folder.display();
            let findings = origin::check_application(folder, connect);
            let findings = findings.map_err(|why| Failure::Usage(format!("{name}: {why}")))?;
            let answer = json!({ "findings": findings });
            if findings.is_empty() {
                return exit::print_as(*json, &answer, &format!("{name}: nothing is lacking\n"));
            }
            exit::print_as(*json, &answer, &(findings.join("\n") + "\n"))?;
            Err(Failure::Refused(format!("{name} uses what Selvage lacks")))
        }
        Command::Reload { app, admin } => {
            let answer = reload(app, admin).await?;
            admin.print(&answer, &restarted(app, &answer))
        }
        Command::Deploy {
            folder,
            name,
            reload,
            admin,
        } => {
            let (name, files) = match folder.as_os_str() == "-" {
                true => folder::read_archive(std::io::stdin().lock(), name.as_deref())?,
                false => folder::read(folder, name.as_deref())?,
            };
            let body = bodies::deployment(&files).map_err(|why| Failure::Usage(why.to_string()))?;
            change(&name, Some(body), *reload, admin).await
        }
        Command::Rollback { app, reload, admin } => change(app, None, *reload, admin).await,
        Command::Log { app, follow, admin } => log(app.as_deref(), *follow, admin).await,
    }
}

async fn log(app: Option<&str>, follow: bool, admin: &Admin) -> Result<(), Failure> {
    let mut before = Value::Null;
    loop {
        let after = encode(before["next"].as_str().unwrap_or_default());
        let answer = admin
            .api(Method::GET, &format!("/apps/log?after={after}"), None)
            .await?;
        let is_new = |origin: &&Value| items(&before["silent"]).all(|it| it != *origin);
        for origin in items(&answer["silent"])
            .filter(is_new)
            .filter_map(Value::as_str)
        {
            warn(&format!("{origin} does not answer: its lines are missing"));
        }
        let lines: Vec<_> = items(&answer["lines"])
            .filter(|line| app.is_none_or(|app| is_of(app, line)))
            .collect();
        if !(follow && lines.is_empty()) {
            let text: String = lines.iter().copied().map(show).collect();
            let silent: Vec<_> = items(&answer["silent"]).collect();
            admin.print(&json!({ "lines": lines, "silent": silent }), &text)?;
        }
        if !follow {
            return Ok(());
        }
        before = answer;
        tokio::time::sleep(EVERY).await;
    }
}

async fn reload(app: &str, admin: &Admin) -> Result<Value, Failure> {
    let target = format!("/apps/{}/reload", encode(app));
    admin.api(Method::POST, &target, None).await
}

fn restarted(app: &str, answer: &Value) -> String {
    let count = answer["instances"].as_u64().unwrap_or_default();
    let instances = if count == 1 { "instance" } else { "instances" };
    format!("{app}: {count} {instances} started again\n")
}

/// Puts another version of an application in force: a deployment, or without one the version before.
async fn change(
    app: &str,
    deployment: Option<Value>,
    is_reloaded: bool,
    admin: &Admin,
) -> Result<(), Failure> {
    let action = if deployment.is_some() {
        "deploy"
    } else {
        "rollback"
    };
    let target = format!("/apps/{}/{action}", encode(app));
    let mut answer = admin
        .api_within(DEPLOY_PATIENCE, Method::POST, &target, deployment)
        .await?;
    let deployed = answer["version"].as_str().filter(|it| !it.is_empty());
    if deployed.is_none() {
        warn(&format!(
            "{app} has no deployed version now, and so no script unless apps.folder has one. Another rollback undoes this"
        ));
    }
    let version = match deployed {
        None => "the version in apps.folder".to_owned(),
        Some(version) => format!("version {version}"),
    };
    let names = |list: &str| {
        let names = answer[list].as_array().map_or(&[][..], Vec::as_slice);
        let names: Vec<&str> = names.iter().filter_map(Value::as_str).collect();
        names.join(", ")
    };
    let (origins, without) = (names("origins"), names("without"));
    let mut text = format!("{app}: {version} is at {origins}\n");
    if !without.is_empty() {
        text += &format!("{app}: not at {without}, which may be of an earlier release\n");
    }
    let silent = names("silent");
    if !silent.is_empty() {
        text += &format!(
            "{app}: no answer from {silent}; an origin gets the version when it returns\n"
        );
    }
    if !is_reloaded {
        text += &format!("instances that run change with: selvage app reload {app}\n");
        return admin.print(&answer, &text);
    }
    // The new version is in force even if the reload fails.
    let reloaded = reload(app, admin).await;
    if let Ok(reloaded) = &reloaded {
        answer["instances"] = reloaded["instances"].clone();
        text += &restarted(app, reloaded);
    }
    admin.print(&answer, &text)?;
    reloaded.map(drop)
}

/// Whether a line is of an application, or of an instance.
fn is_of(app: &str, line: &Value) -> bool {
    let instance = line["instance"].as_str().unwrap_or_default();
    let rest = instance.strip_prefix(app.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// A line of the log. Control characters of scripts do not reach the terminal.
fn show(line: &Value) -> String {
    let text = line["text"].as_str().unwrap_or_default();
    let text: String = text
        .chars()
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect();
    let seconds = line["at_ms"].as_u64().unwrap_or_default() / 1000 % 86_400;
    let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
    let instance = line["instance"].as_str().unwrap_or_default();
    let mark = match line["failure"].as_bool() {
        Some(true) => "error: ",
        Some(false) | None => "",
    };
    format!(
        "{hours:02}:{minutes:02}:{:02} {instance} {mark}{text}\n",
        seconds % 60
    )
}

fn table(answer: &Value) -> String {
    let apps = answer["applications"].as_array();
    let apps = apps.map_or(&[][..], Vec::as_slice);
    let mut text = String::new();
    if apps.is_empty() {
        text.push_str("no application has a script\n");
    }
    for app in apps {
        let name = app["name"].as_str().unwrap_or_default();
        match app["version"].as_str() {
            Some(version) => text.push_str(&format!("{name}, version {version}\n")),
            None => text.push_str(&format!("{name}\n")),
        }
        if let Some(error) = app["failure"]["error"].as_str() {
            text.push_str(&format!("  error: {error}\n"));
        }
        for instance in app["instances"].as_array().map_or(&[][..], Vec::as_slice) {
            let field = |name: &str| instance[name].as_str().unwrap_or_default().to_owned();
            let clients = instance["clients"].as_u64().unwrap_or_default();
            let (instance, origin) = (field("name"), field("origin"));
            text.push_str(&format!("  {instance}: {clients} clients, at {origin}\n"));
        }
    }
    let silent = answer["silent"].as_array().into_iter().flatten();
    for origin in silent.filter_map(Value::as_str) {
        text.push_str(&format!(
            "{origin} does not answer: its instances are missing\n"
        ));
    }
    text
}
