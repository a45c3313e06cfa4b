//! The reference of commands, from the tree that parses the command line.

use clap::{Arg, Command, CommandFactory as _};

use super::markdown::{codes, described, escaped, table};

const INTRODUCTION: &str = "\
# Command reference

`selvage COMMAND --help` prints the same texts.
[Configuration and commands](../configuration.md#commands) explains how commands reach a server, and their exit codes.

";

const HEAD: [&str; 4] = ["argument", "default", "variable", "meaning"];

type Row = [String; 4];

pub(super) fn page() -> String {
    let mut selvage = crate::Arguments::command();
    selvage.build();
    // `selvage status` has only the flags that all admin commands share.
    let admin = arguments(selvage.find_subcommand("status").unwrap());
    let mut commands = shown(&selvage);
    commands.sort_by_key(|it| it.get_name());

    let mut page = INTRODUCTION.to_owned() + &index(&commands);
    page += "## Admin flags\n\nEvery command that uses the [admin API](../api.md) has these flags.\n\
        These commands apply to the whole cluster, except `status`, `drain` and `trace`, which apply to the node that they ask.\n\n";
    page += &table(HEAD, admin.clone());
    for command in commands {
        page += &section(command, "##", &admin);
    }
    page
}

/// A command and the commands below it.
fn section(command: &Command, level: &str, admin: &[Row]) -> String {
    let mut text = format!("{level} {}\n\n", path(command));
    let about = command.get_long_about().or(command.get_about());
    text += &format!("{}\n\n", sentence(&about.cloned().unwrap_or_default()));
    if command.has_subcommands() {
        let below = shown(command);
        let sections = below.iter().map(|it| section(it, "###", admin));
        return text + &index(&below) + &sections.collect::<String>();
    }
    let usage = command.clone().render_usage().to_string();
    text += &format!("`{}`\n\n", usage.trim_start_matches("Usage: "));
    let mut rows = arguments(command);
    if admin.iter().all(|row| rows.contains(row)) {
        rows.retain(|row| !admin.contains(row));
        text += "This command takes the [admin flags](#admin-flags).\n\n";
    }
    if !rows.is_empty() {
        text += &table(HEAD, rows);
    }
    if let Some(more) = command.get_after_help() {
        text += &format!("```text\n{more}\n```\n\n");
    }
    text
}

/// A table with links to the sections of these commands.
fn index(commands: &[&Command]) -> String {
    let rows = commands.iter().map(|command| {
        let path = path(command);
        let about = command.get_about().cloned().unwrap_or_default();
        described(path, &about.to_string());
        let link = format!("[`{path}`](#{})", path.replace(' ', "-"));
        [link, sentence(&about)]
    });
    table(["command", "purpose"], rows)
}

fn shown(command: &Command) -> Vec<&Command> {
    let all = command.get_subcommands();
    all.filter(|it| !it.is_hide_set() && it.get_name() != "help")
        .collect()
}

/// The words that run a command, such as `selvage key new`.
fn path(command: &Command) -> &str {
    command.get_bin_name().unwrap()
}

/// The positional arguments and then the flags, without `--help`.
fn arguments(command: &Command) -> Vec<Row> {
    let flags = command.get_arguments().filter(|it| !it.is_positional());
    let all = command.get_positionals().chain(flags);
    all.filter(|it| !it.is_hide_set() && it.get_id() != "help")
        .map(|argument| row(command, argument))
        .collect()
}

fn row(command: &Command, argument: &Arg) -> Row {
    let help = argument.get_long_help().or(argument.get_help());
    let help = help.map(ToString::to_string).unwrap_or_default();
    described(&format!("{} {argument}", path(command)), &help);
    // A default that clap does not apply is written at the end of the help.
    let written = help.trim_end_matches('.').strip_suffix(']');
    let (help, default) = match written.and_then(|it| it.rsplit_once(" [default: ")) {
        Some((help, default)) => (help, escaped(default)),
        None if argument.get_action().takes_values() => {
            let values = argument.get_default_values().iter();
            (&*help, codes(values.map(|it| it.to_string_lossy())))
        }
        None => (&*help, String::new()),
    };
    let mut meaning = sentence(&help);
    let values = argument.get_possible_values();
    if !values.is_empty() && !argument.is_hide_possible_values_set() {
        meaning += &format!(" Values: {}.", codes(values.iter().map(|it| it.get_name())));
    }
    let short = argument.get_long().and(argument.get_short());
    let names = (short.map(|it| format!("-{it}")).into_iter()).chain([argument.to_string()]);
    let variable = argument.get_env().map(|it| it.to_string_lossy());
    [codes(names), default, codes(variable), meaning]
}

/// A help text with the full stop that clap has removed.
fn sentence(help: &impl ToString) -> String {
    let text = escaped(&help.to_string());
    if text.ends_with('.') {
        text
    } else {
        text + "."
    }
}
