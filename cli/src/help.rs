//! `selvage --help`, with the commands in groups.

use std::fmt::Write as _;

use clap::Command;

pub(crate) const GROUPS: &[(&str, &[&str])] = &[
    (
        "Broadcast",
        &["serve", "channel", "broadcast", "record", "doctor"],
    ),
    (
        "Manage a server",
        &[
            "init", "streams", "clients", "kick", "key", "app", "backup", "restore", "open",
        ],
    ),
    (
        "Relay and transcode",
        &["push", "pull", "transcode", "fallback", "jobs"],
    ),
    (
        "Run a cluster",
        &[
            "origin", "edge", "dev", "nodes", "status", "cluster", "drain", "probe", "trace",
        ],
    ),
    (
        "Act as a client",
        &["publish", "play", "so", "call", "peer", "group"],
    ),
    ("Tools", &["bench", "completions", "man"]),
];

/// clap has no headings for commands.
pub(crate) fn grouped(command: Command) -> Command {
    let (mut text, style) = (String::new(), command.get_styles().get_header());
    for (heading, names) in GROUPS {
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
