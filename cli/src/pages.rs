//! `selvage completions` and `selvage man`: files that a package installs with the command.

use std::path::PathBuf;
use std::process::ExitCode;

use clap_complete::Shell;

use cli_exit::{self as exit, Failure};

/// Print the completion script of a shell.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Completions {
    /// The shell that will run the script.
    shell: Shell,
}

/// Write manual pages, one per command.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Man {
    /// An existing folder for the pages.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

/// Runs `selvage completions`.
pub(crate) fn completions(flags: &Completions, mut command: clap::Command) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(flags.shell, &mut command, "selvage", &mut script);
    exit::report(exit::print(&String::from_utf8_lossy(&script)))
}

/// Runs `selvage man`.
pub(crate) fn man(flags: &Man, command: clap::Command) -> ExitCode {
    let written = clap_mangen::generate_to(command, &flags.dir);
    exit::report(written.map_err(|source| Failure::file(flags.dir.display(), source)))
}
