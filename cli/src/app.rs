//! `selvage app`: applications with scripts.

mod folder;
mod import;
mod tar;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use api::input::{Files, LogQuery, NoFields};
use api::response::{Applications, Deployment, Instance, Log, LogLine, Reloaded};
use api::routes;
use serde_json::json;

use crate::operate::{Admin, Answer, Listed};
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
    #[command(
        after_help = "If the script was removed, the command ends the instances and disconnects their clients."
    )]
    Reload {
        /// Application, such as chat.
        app: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// List the features that an application uses and Selvage lacks, with file and line. Fails if there are any. Needs
    /// no server.
    #[command(after_help = "\
        The check also reports the prefixes f4f:, raw:, mp3: and id3:, hosts that apps.connect must list, elements of \
        Application.xml without effect, and unused files. Hints about variables that a restart loses do not fail the check.")]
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
    #[command(after_help = "\
        The command takes .asc, .js, .as, .far and Application.xml, up to 4 MiB. An archive must be uncompressed, and its scripts \
        must not be links. The command waits up to 5 s for all origins, and names those that have not confirmed.")]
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
    #[command(
        after_help = "A rollback of the first version returns to the application in apps.folder, or to no script. Without a script, the application refuses new clients, and --reload disconnects the others."
    )]
    Rollback {
        /// Application, such as chat.
        app: String,
        /// Start its instances again with that version. Clients stay connected.
        #[arg(long)]
        reload: bool,
        #[command(flatten)]
        admin: Admin,
    },
    /// Let an application whose script is gone admit everybody whom the access rules allow.
    Forget {
        /// Application, such as chat.
        app: String,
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
            let answer = admin.ask(routes::ListApplications {}).await?;
            admin.print(&answer.json, &table(&answer))
        }
        Command::Import(flags) => import::run(flags).await,
        Command::Check {
            folder,
            connect,
            json,
        } => {
            let name = folder.display();
            let checked = origin::check_application(folder, connect);
            let checked = checked.map_err(|why| Failure::Usage(format!("{name}: {why}")))?;
            let (findings, hints) = (checked.findings, checked.hints);
            let answer = json!({ "findings": findings, "hints": hints });
            for hint in hints.iter().filter(|_| !*json) {
                crate::remote::warn(&format!("hint: {hint}"));
            }
            if findings.is_empty() {
                return exit::print_as(*json, &answer, &format!("{name}: nothing is lacking\n"));
            }
            exit::print_as(*json, &answer, &(findings.join("\n") + "\n"))?;
            Err(Failure::Refused(format!("{name} uses what Selvage lacks")))
        }
        Command::Reload { app, admin } => {
            let answer = reload(app, admin).await?;
            admin.print(&answer.json, &restarted(app, &answer))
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
            let body = Files::of_bytes(&files).map_err(|why| Failure::Usage(why.to_string()))?;
            let route = routes::DeployApplication {
                name: name.clone(),
                body,
            };
            let deployed = admin.ask_within(DEPLOY_PATIENCE, route).await?;
            finish(&name, deployed, *reload, admin).await
        }
        Command::Rollback { app, reload, admin } => {
            let route = routes::RollBackApplication {
                name: app.clone(),
                body: NoFields {},
            };
            let deployed = admin.ask_within(DEPLOY_PATIENCE, route).await?;
            finish(app, deployed, *reload, admin).await
        }
        Command::Forget { app, admin } => {
            let (name, body) = (app.clone(), NoFields {});
            let answer = admin.ask(routes::ForgetScript { name, body }).await?;
            let said = format!("{app} admits clients without a script\n");
            admin.print(&answer.json, &said)
        }
        Command::Log { app, follow, admin } => log(app.as_deref(), *follow, admin).await,
    }
}

async fn log(app: Option<&str>, follow: bool, admin: &Admin) -> Result<(), Failure> {
    let (mut after, mut warned) = (None, Vec::new());
    loop {
        let query = LogQuery { after };
        let answer = admin.ask(routes::GetLog { query }).await?;
        let listed = |it: Log| Listed::new(it.lines, Some(it.next), it.silent);
        let mut log = answer.into_list("lines", listed);
        for origin in log.silent.iter().filter(|it| !warned.contains(*it)) {
            warn(&format!("{origin} does not answer: its lines are missing"));
        }
        log.items
            .retain(|line| app.is_none_or(|app| is_of(app, line)));
        if !(follow && log.items.is_empty()) {
            let text: String = log.items.iter().map(|it| show(it)).collect();
            admin.print(&json!({"lines": log.items, "silent": log.silent}), &text)?;
        }
        if !follow {
            return Ok(());
        }
        (after, warned) = (log.next, log.silent);
        tokio::time::sleep(EVERY).await;
    }
}

async fn reload(app: &str, admin: &Admin) -> Result<Answer<Reloaded>, Failure> {
    let name = app.to_owned();
    admin.ask(routes::ReloadApplication { name }).await
}

fn restarted(app: &str, answer: &Reloaded) -> String {
    let counted = |count| format!("{count} instance{}", if count == 1 { "" } else { "s" });
    match answer.ended {
        0 => format!("{app}: {} started again\n", counted(answer.instances)),
        ended => format!(
            "{app}: {} without a script ended; their clients are disconnected\n",
            counted(ended)
        ),
    }
}

/// Prints the result of a deployment or a rollback, and reloads the application if that is wanted.
async fn finish(
    app: &str,
    mut answer: Answer<Deployment>,
    is_reloaded: bool,
    admin: &Admin,
) -> Result<(), Failure> {
    let deployed = Some(&answer.version).filter(|it| !it.is_empty());
    if deployed.is_none() {
        warn(&format!(
            "{app} has no deployed version now, and so refuses clients unless apps.folder has its script. Another rollback undoes this"
        ));
    }
    let (origins, without) = (answer.origins.join(", "), answer.without.join(", "));
    let mut text = match deployed {
        None => format!("{app}: the deployment is removed at {origins}\n"),
        Some(version) => format!("{app}: version {version} is at {origins}\n"),
    };
    if !without.is_empty() {
        text += &format!("{app}: not at {without} yet\n");
    }
    let silent = answer.silent.join(", ");
    if !silent.is_empty() {
        text += &format!(
            "{app}: no answer from {silent}; an origin gets the version when it returns\n"
        );
    }
    if !is_reloaded {
        text += &format!("instances that run change with: selvage app reload {app}\n");
        return admin.print(&answer.json, &text);
    }
    // The new version is in force even if the reload fails.
    let reloaded = reload(app, admin).await;
    if let Ok(reloaded) = &reloaded {
        answer.add("instances", reloaded.instances);
        text += &restarted(app, reloaded);
    }
    admin.print(&answer.json, &text)?;
    reloaded.map(drop)
}

/// Whether a line is of an application, or of an instance.
fn is_of(app: &str, line: &LogLine) -> bool {
    let rest = line.instance.strip_prefix(app.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// A line of the log. Control characters of scripts do not reach the terminal.
fn show(line: &LogLine) -> String {
    let text = line.text.replace(char::is_control, " ");
    let seconds = line.at_ms / 1000 % 86_400;
    let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
    let instance = &line.instance;
    let mark = if line.failure { "error: " } else { "" };
    format!(
        "{hours:02}:{minutes:02}:{:02} {instance} {mark}{text}\n",
        seconds % 60
    )
}

fn table(answer: &Applications) -> String {
    let mut text = String::new();
    if answer.applications.is_empty() {
        text.push_str("no application has a script\n");
    }
    for app in &answer.applications {
        let name = &app.name;
        match &app.version {
            Some(version) => text.push_str(&format!("{name}, version {version}\n")),
            None => text.push_str(&format!("{name}\n")),
        }
        if let Some(failure) = &app.failure {
            text.push_str(&format!("  error: {}\n", failure.error));
        }
        for Instance {
            name,
            origin,
            clients,
        } in &app.instances
        {
            text.push_str(&format!("  {name}: {clients} clients, at {origin}\n"));
        }
    }
    for origin in &answer.silent {
        text.push_str(&format!(
            "{origin} does not answer: its instances are missing\n"
        ));
    }
    text
}
