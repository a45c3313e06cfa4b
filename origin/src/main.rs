//! `selvage-origin`: one origin, configured by file, environment and flags.

use std::process::ExitCode;

use clap::Parser;
use selvage_origin as origin;

#[derive(Parser)]
#[command(version, about = "A Selvage origin")]
struct Arguments {
    #[command(flatten)]
    flags: origin::Flags,
}

fn main() -> ExitCode {
    node_allocator::configure();
    match Arguments::try_parse() {
        Ok(arguments) => origin::main(&arguments.flags, &[]),
        Err(error) => node::process::usage(&error),
    }
}
