//! `selvage --help`, with the commands in groups.

use std::fmt::Write as _;

use clap::Command;

const GROUPS: &[(&str, &[&str])] = &[
    ("Run a server", &["serve", "init", "dev", "origin", "edge"]),
    (
        "Manage",
        &[
            "channel", "doctor", "streams", "clients", "audience", "kick", "key", "record", "app",
            "backup", "restore",
        ],
    ),
    (
        "Relay and transcode",
        &["push", "pull", "transcode", "fallback", "jobs"],
    ),
    (
        "Operate a cluster",
        &["nodes", "status", "cluster", "drain", "probe", "trace"],
    ),
    (
        "Act as a client",
        &["publish", "play", "so", "call", "peer", "group"],
    ),
];

/// clap has no headings for commands. Those that no group names are listed as `Other`.
pub(crate) fn grouped(command: Command) -> Command {
    let shown = || command.get_subcommands().filter(|it| !it.is_hide_set());
    let is_grouped = |name: &&str| GROUPS.iter().any(|(_, names)| names.contains(name));
    let others: Vec<_> = shown()
        .map(Command::get_name)
        .filter(|it| !is_grouped(it))
        .collect();
    let (mut text, style) = (String::new(), command.get_styles().get_header());
    for (heading, names) in GROUPS.iter().copied().chain([("Other", &others[..])]) {
        let _ = writeln!(text, "{style}{heading}:{style:#}");
        for found in names
            .iter()
            .filter_map(|name| command.find_subcommand(name))
        {
            let about = found
                .get_about()
                .map(ToString::to_string)
                .unwrap_or_default();
            let _ = writeln!(text, "  {:<12} {about}", found.get_name());
        }
        text.push('\n');
    }
    let options = format!("{style}Options:{style:#}\n{{options}}");
    let start = "Start with `selvage serve`. `selvage COMMAND --help` explains a command.";
    command.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{text}{options}\n\n{start}\n"
    ))
}
